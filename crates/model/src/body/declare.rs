//! The `body!` macro, and the trait that it implements.

use super::{Field, Object, Violation, Violations};
use crate::json::Json;

/// Declares request bodies as structs.
///
/// A field's type is a [`Rule`](crate::body::Rule), which names the real type: a `Text<1, 64>` is a
/// `String`. Field names are camel case in JSON, and doc comments appear in the OpenAPI spec.
///
/// `= value` gives a default. `= required` is for a field that became required later: requests must
/// have it, but it stays an `Option`, because older documents lack it.
///
/// ```
/// use model::body::{Body, PositiveDecimal, Text};
/// use model::json::parse;
///
/// model::body! {
///     /// A parcel to ship.
///     pub struct Parcel {
///         /// The weight in kilograms.
///         weight: PositiveDecimal<5, 3>,
///         /// Whether a signature is required.
///         signature: bool = false,
///         /// The name of the recipient.
///         recipient_name: Option<Text<1, 100>> = required,
///     }
/// }
///
/// let sent = parse(br#"{"weight": 2.50, "recipientName": "Novak"}"#).unwrap();
/// assert_eq!(Parcel::parse(&sent).unwrap().recipient_name.as_deref(), Some("Novak"));
/// let without_name = parse(br#"{"weight": "2.5"}"#).unwrap();
/// assert_eq!(Parcel::parse(&without_name).unwrap_err()[0].pointer, "/recipientName");
/// assert_eq!(Parcel::read(&without_name).unwrap().recipient_name, None);
/// ```
#[macro_export]
macro_rules! body {
    (@presence $rule:ty) => { <$rule as $crate::body::Rule>::PRESENCE };
    (@presence $rule:ty = required) => { $crate::body::Presence::Required };
    (@presence $rule:ty = $default:literal) => { $crate::body::Presence::Default(concat!($default)) };
    ($(
        $(#[doc = $about:literal])+
        $(#[rules($rules:path)])?
        $vis:vis struct $name:ident {
            $($(#[doc = $doc:literal])+ $field:ident: $rule:ty $(= $absent:tt)?,)*
        }
    )+) => {$(
        $(#[doc = $about])+
        #[derive(Clone, Debug, PartialEq, Eq)]
        $vis struct $name {
            $($(#[doc = $doc])+ pub $field: <$rule as $crate::body::Rule>::Field,)*
        }

        impl $crate::body::Body for $name {
            const SCHEMA: &'static $crate::body::Object = &$crate::body::Object {
                name: stringify!($name),
                fields: &[$($crate::body::FieldSchema {
                    name: $crate::const_str::convert_ascii_case!(lower_camel, stringify!($field)),
                    kind: <$rule as $crate::body::Rule>::KIND,
                    presence: $crate::body!(@presence $rule $(= $absent)?),
                    doc: concat!($($doc),+).trim_ascii(),
                }),*],
            };
            $(const CROSS_FIELD_RULES: ::std::option::Option<$crate::body::CrossFieldRules> = Some($rules);)?
            const FIELDS: &'static [fn(&$name) -> ::std::option::Option<$crate::json::Json>] =
                &[$(|body| $crate::body::Field::store(&body.$field)),*];
        }

        impl $crate::body::Rule for $name {
            type Field = $name;
            const KIND: $crate::body::Kind = $crate::body::Kind::Object(<$name as $crate::body::Body>::SCHEMA);
        }

        impl $crate::body::Field for $name {
            #[allow(unused_mut, unused_variables, reason = "a body may have no fields")]
            fn load(stored: ::std::option::Option<&$crate::json::Json>) -> ::std::option::Option<$name> {
                let mut fields = <$name as $crate::body::Body>::SCHEMA.fields.iter();
                Some($name { $($field: fields.next()?.load(stored)?,)* })
            }

            fn store(&self) -> ::std::option::Option<$crate::json::Json> {
                Some($crate::body::Body::to_json(self))
            }
        }
    )+};
}

/// Cross-field validation. It runs on the normal form of any body, valid or not.
pub type CrossFieldRules = fn(&Json, &mut Violations);

/// A struct declared with [`body!`](crate::body!).
pub trait Body: Field + 'static {
    /// Its schema.
    const SCHEMA: &'static Object;

    /// The serialiser of each field, in schema order.
    const FIELDS: &'static [fn(&Self) -> Option<Json>];

    /// Its cross-field validation.
    const CROSS_FIELD_RULES: Option<CrossFieldRules> = None;

    /// Parses and validates a request body.
    ///
    /// # Errors
    /// All violations, with JSON Pointers. The list is never empty.
    fn parse(body: &Json) -> Result<Self, Vec<Violation>> {
        Self::parse_normalised(body, &Self::SCHEMA.normal(body))
    }

    /// Like [`parse`](Body::parse), for a body that is already normalised.
    fn parse_normalised(body: &Json, normal: &Json) -> Result<Self, Vec<Violation>> {
        let mut violations = Violations::default();
        Self::SCHEMA.check(body, &mut violations);
        if let Some(check) = Self::CROSS_FIELD_RULES {
            check(normal, &mut violations);
        }
        if !violations.is_empty() {
            return Err(violations.into_vec());
        }
        Ok(Self::read(normal).expect("a valid body has every field"))
    }

    /// Reads a stored document without validation, so that it stays readable when limits change.
    /// `None` if its shape is wrong.
    #[must_use]
    fn read(stored: &Json) -> Option<Self> {
        Self::load(Some(stored))
    }

    /// The stored and returned form: decimals as strings, timestamps in UTC, codes in upper case,
    /// defaults filled in.
    #[must_use]
    fn to_json(&self) -> Json {
        let fields = Self::SCHEMA.fields.iter().zip(Self::FIELDS);
        let mut stored = Vec::with_capacity(Self::FIELDS.len());
        stored.extend(fields.filter_map(|(field, store)| Some((field.name.into(), store(self)?))));
        Json::Object(stored)
    }
}
