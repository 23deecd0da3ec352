//! The arithmetic of an order's goods.

use rust_decimal::Decimal;

use crate::body::{List, Text};
use crate::order::MAX_LINES;
use crate::shipment::ShippedLine;
use crate::token_enum;

/// The quantities of one product line, in its unit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Goods {
    /// What the order has now.
    pub ordered: Decimal,
    /// What refunds name, as far as they are credits.
    pub credited: Decimal,
    /// The part of `credited` that had come back before its refund.
    pub credited_returns: Decimal,
    /// What has left the warehouse, without replacements.
    pub shipped: Decimal,
    /// What has come back, and was not sent again.
    pub returned: Decimal,
}

impl Goods {
    /// What the customer is to have in the end.
    #[must_use]
    pub fn due(&self) -> Decimal {
        (self.ordered - self.credited).max(Decimal::ZERO)
    }

    /// What the customer has.
    #[must_use]
    pub fn kept(&self) -> Decimal {
        self.shipped - self.returned
    }

    /// What has never left, whether or not it is credited.
    #[must_use]
    pub fn unshipped(&self) -> Decimal {
        (self.ordered - self.shipped).max(Decimal::ZERO)
    }

    /// What is still to ship. A credited piece is one that had come back, otherwise an unshipped
    /// one, and only then one that the customer keeps. A later return does not change that.
    #[must_use]
    pub fn open(&self) -> Decimal {
        let taken_off = (self.credited - self.credited_returns).max(Decimal::ZERO);
        (self.unshipped() - taken_off)
            .max(Decimal::ZERO)
            .min(self.missing())
    }

    /// What has come back, and is neither credited nor sent again.
    #[must_use]
    pub fn outstanding_return(&self) -> Decimal {
        self.missing() - self.open()
    }

    fn missing(&self) -> Decimal {
        (self.due() - self.kept()).max(Decimal::ZERO)
    }
}

token_enum! {
    /// How much of an order has left the warehouse.
    pub enum Fulfilment {
        /// Nothing.
        Open = "open",
        /// A part.
        Partly = "partly",
        /// Nothing is left to ship.
        Shipped = "shipped",
    }
}

crate::body! {
    /// What the ERP has received back.
    pub struct Returns {
        /// The ERP's number of the latest return.
        latest: Text<0, 255>,
        /// The quantities of all returns, less what was sent again.
        items: List<ShippedLine, 0, MAX_LINES>,
    }
}
