//! What a body may hold. One declaration, [`body!`](crate::body!), reads like a struct and makes everything of it: the Rust type, the
//! rules, what of a body is content, the form that is stored, and the schema in the contract document.
//!
//! The declaration becomes a table, an [`Object`]. The table normalises ([`Object::normal`]) and validates ([`Object::check`]),
//! and the edge shows it. Only the stored form is read and written by the types of the fields ([`Field`]), which know no rule.

mod country;
mod decimal;
mod declare;
mod field;
mod instant;
mod normal;
mod rule;
mod token_enum;
mod validate;
mod violation;

pub use country::is_country;
pub use decimal::{DecimalRule, Sign};
pub use declare::{Body, JoinedRules};
pub use field::Field;
pub use rule::{
    Bag, CountryCode, CurrencyCode, Instant, List, PositiveDecimal, Rule, SignedDecimal, Text, UnitCode,
    UnsignedDecimal,
};
pub use validate::valid;
pub use violation::{Violation, Violations, code};

use crate::json::Json;

/// The members that an object may have, in the order in which they are stored and given back.
#[derive(Debug)]
pub struct Object {
    /// What one such object is called in the contract document, such as `Address`.
    pub name: &'static str,
    /// The members; any other is refused, so that nothing is silently dropped.
    pub members: &'static [Member],
}

/// One member of an object.
#[derive(Debug)]
pub struct Member {
    /// The name in the JSON text.
    pub name: &'static str,
    /// What values it takes.
    pub kind: Kind,
    /// Whether it may be left out, and what that means.
    pub presence: Presence,
    /// What it means, for the reader of the API's documentation.
    pub doc: &'static str,
}

/// Whether a member may be left out. For every member `null` is the same as absent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Presence {
    /// It must be there.
    Required,
    /// It may be absent; `""` and `{}` are content.
    Optional,
    /// Absent means this value, written as normalised text (`true` or `false` for a [`Kind::Bool`]).
    Default(&'static str),
}

/// What values a member takes. Lengths of text are in characters (Unicode scalar values), not bytes.
#[derive(Debug)]
pub enum Kind {
    /// Text, compared and stored as sent: no trimming, no Unicode normalisation.
    Text {
        /// The fewest characters.
        min: usize,
        /// The most characters.
        max: usize,
    },
    /// One of these texts, in exactly this case.
    Token(&'static [&'static str]),
    /// An exact decimal, as a number or as text; stored as text without trailing zeros.
    Decimal(DecimalRule),
    /// An ISO 4217 currency code, in either case; stored in upper case.
    Currency,
    /// An ISO 3166-1 alpha-2 country code, in either case; stored in upper case.
    Country,
    /// An RFC 3339 date and time with offset; stored in UTC.
    Instant,
    /// A unit of measure of UN/ECE Recommendation 20 or 21: one to three capital letters and digits.
    Unit,
    /// `true` or `false`.
    Bool,
    /// An array whose order is content.
    List {
        /// What every element is.
        of: &'static Kind,
        /// The fewest elements. Where that is 0, an empty array is the same as no array.
        min: usize,
        /// The most elements.
        max: usize,
    },
    /// An object with a table of its own.
    Object(&'static Object),
    /// An object of any content, kept as sent: in it `null` is content, and `2` is not `"2"`.
    Bag {
        /// The most bytes of its canonical text.
        max_bytes: usize,
    },
}

crate::body! {
    /// The body of a command whose path says everything.
    pub struct Nothing {}
}

impl Kind {
    /// A default as a normalised value.
    #[must_use]
    pub fn default_value(&self, text: &str) -> Json {
        match self {
            Kind::Bool => Json::Bool(text == "true"),
            _ => Json::Text(text.to_owned()),
        }
    }
}

impl Object {
    /// The member called `name`.
    #[must_use]
    pub fn member(&self, name: &str) -> Option<&'static Member> {
        self.members.iter().find(|member| member.name == name)
    }
}

impl Member {
    /// Reads the member of a stored object. A default is what a document says that is older than the member.
    #[must_use]
    pub fn load<T: Field>(&self, object: Option<&Json>) -> Option<T> {
        let members = object.map_or(Some(&[][..]), Json::as_object)?;
        let stored = members.iter().find(|(name, value)| name == self.name && !value.is_null()).map(|(_, value)| value);
        match (stored, self.presence) {
            (None, Presence::Default(text)) => T::load(Some(&self.kind.default_value(text))),
            _ => T::load(stored),
        }
    }

    /// Whether a normalised value says no more than its absence: `null`, the default, and `[]` where a list may be empty.
    fn counts_as_absent(&self, value: &Json) -> bool {
        match (&self.kind, value) {
            (_, Json::Null) => true,
            (Kind::List { min: 0, .. }, Json::Array(elements)) if elements.is_empty() => true,
            (kind, value) => matches!(self.presence, Presence::Default(text) if kind.default_value(text) == *value),
        }
    }
}
