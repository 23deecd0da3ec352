//! Where a message goes. The ERP, the mail server and each shop have their own connection and circuit breaker. Refunds share those of the
//! ERP.

use std::fmt;

use arrayvec::ArrayString;
use diesel::deserialize::FromSqlRow;
use diesel::expression::AsExpression;
use diesel::sql_types::Text;

use crate::text_column;

/// How the text of a shop's destination begins. The channel of its orders follows.
const SHOP: &str = "shop:";

/// Where a message goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, AsExpression, FromSqlRow)]
#[diesel(sql_type = Text)]
pub enum Destination {
    /// The tenant's ERP.
    Erp,
    /// The customer, by e-mail.
    Mail,
    /// The tenant's ERP, for refunds alone: an ERP that takes no credit notes takes orders all the same. They go by its
    /// connection.
    Refunds,
    /// One of the tenant's shops, such as `shop:woocommerce/sk`.
    Shop(ArrayString<{ SHOP.len() + 64 }>),
}

text_column!(Destination);

impl Destination {
    /// Those that every tenant has.
    pub const FIXED: &[Destination] = &[Destination::Erp, Destination::Mail, Destination::Refunds];

    /// Those of them that people connect.
    pub const CONNECTED: &[Destination] = &[Destination::Erp, Destination::Mail];

    /// The shop that sells on this channel. `None`: the channel has more than 64 bytes.
    #[must_use]
    pub fn shop(channel: &str) -> Option<Destination> {
        Destination::from_text(&format!("{SHOP}{channel}"))
    }

    /// Whether it is a shop.
    #[must_use]
    pub fn is_shop(self) -> bool {
        matches!(self, Destination::Shop(_))
    }

    /// The text in the database, in answers and in metrics.
    #[must_use]
    pub fn as_str(&self) -> &str {
        match self {
            Destination::Erp => "erp",
            Destination::Mail => "mail",
            Destination::Refunds => "erp.refund",
            Destination::Shop(text) => text,
        }
    }

    /// The destination that has this text.
    #[must_use]
    pub fn from_text(text: &str) -> Option<Destination> {
        if text.starts_with(SHOP) {
            return ArrayString::from(text).ok().map(Destination::Shop);
        }
        Destination::FIXED.iter().copied().find(|fixed| fixed.as_str() == text)
    }

    /// The destination whose connection leads there.
    #[must_use]
    pub fn connection(self) -> Destination {
        if self == Destination::Refunds { Destination::Erp } else { self }
    }

    /// All destinations that share this connection.
    #[must_use]
    pub fn sharing(self) -> Vec<Destination> {
        if self.connection() == Destination::Erp { vec![Destination::Erp, Destination::Refunds] } else { vec![self] }
    }
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
