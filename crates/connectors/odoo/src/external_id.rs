//! External ids, by which Odoo knows our records. A database constraint keeps them unique, which is
//! what prevents duplicate sales. The format must never change.

use std::fmt::{self, Write};

/// The prefix of every external id. It must not be the name of an Odoo module.
pub(crate) const MODULE: &str = "order_service";

/// Cannot occur in an escaped part, where every underscore is followed by hex digits.
const SEPARATOR: &str = "__";

/// An external id, without [`MODULE`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ExternalId(String);

impl ExternalId {
    /// Joins the parts unambiguously. Bytes other than ASCII letters and digits become `_XX`.
    pub(crate) fn of(parts: &[&str]) -> ExternalId {
        ExternalId(
            parts
                .iter()
                .map(|part| escaped(part))
                .collect::<Vec<_>>()
                .join(SEPARATOR),
        )
    }

    /// The id of an order's sale.
    pub(crate) fn of_sale(tenant: &str, reference: &str) -> ExternalId {
        ExternalId::of(&[tenant, "order", reference])
    }

    /// The id of the sale's line for a `lineId`. By this id the line is found even after its product
    /// was archived or renamed, or staff have rearranged the lines.
    pub(crate) fn of_line(tenant: &str, reference: &str, line_id: &str) -> ExternalId {
        ExternalId::of(&[tenant, "line", reference, line_id])
    }

    /// Whether a qualified external id, as Odoo returns it, is one of this tenant's.
    pub(crate) fn is_of_tenant(qualified: &str, tenant: &str) -> bool {
        qualified.starts_with(&ExternalId::of(&[tenant, ""]).to_string())
    }

    /// The next part of a qualified external id that begins with `parts`.
    pub(crate) fn part_after(qualified: &str, parts: &[&str]) -> Option<String> {
        let escaped =
            qualified.strip_prefix(&ExternalId::of(&[parts, &[""]].concat()).to_string())?;
        let mut pieces = escaped.split(SEPARATOR).next()?.split('_');
        let mut bytes = pieces.next()?.as_bytes().to_vec();
        for piece in pieces {
            let (hex, rest) = piece.split_at_checked(2)?;
            bytes.push(u8::from_str_radix(hex, 16).ok()?);
            bytes.extend(rest.bytes());
        }
        String::from_utf8(bytes).ok()
    }

    /// The id without the module prefix.
    pub(crate) fn name(&self) -> &str {
        &self.0
    }
}

/// The qualified form that an import expects.
impl fmt::Display for ExternalId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{MODULE}.{}", self.0)
    }
}

fn escaped(part: &str) -> String {
    part.bytes()
        .fold(String::with_capacity(part.len()), |mut text, byte| {
            if byte.is_ascii_alphanumeric() {
                text.push(byte.into());
            } else {
                write!(text, "_{byte:02X}").expect("a string takes any text");
            }
            text
        })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::ExternalId;

    /// The inverse of [`ExternalId::of`]. Its existence proves that the encoding is injective.
    fn parts(name: &str) -> Vec<String> {
        let mut parts = vec![Vec::new()];
        let mut rest = name;
        while let Some(letter) = rest.bytes().next() {
            let last = parts.last_mut().expect("there is always one");
            if letter != b'_' {
                last.push(letter);
                rest = &rest[1..];
            } else if let Some(after) = rest.strip_prefix("__") {
                parts.push(Vec::new());
                rest = after;
            } else {
                last.push(u8::from_str_radix(&rest[1..3], 16).expect("two digits follow"));
                rest = &rest[3..];
            }
        }
        parts
            .into_iter()
            .map(|part| String::from_utf8(part).expect("it was text"))
            .collect()
    }

    proptest! {
        #[test]
        fn external_ids_never_collide(reference in prop_oneof![".*", "[_/ .%2Fa]{0,8}"], tenant in "[_a-z5F-]{0,6}") {
            let id = ExternalId::of(&[&tenant, "order", &reference]);
            prop_assert_eq!(ExternalId::part_after(&id.to_string(), &[&tenant, "order"]), Some(reference.clone()));
            prop_assert_eq!(ExternalId::part_after(&id.to_string(), &[]), Some(tenant.clone()));
            prop_assert_eq!(parts(id.name()), [tenant, "order".to_owned(), reference]);
            prop_assert!(id.name().bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_'));
        }
    }

    #[test]
    fn external_id_format_is_stable() {
        let id = ExternalId::of(&["acme", "order", "web/48211"]);
        assert_eq!(id.to_string(), "order_service.acme__order__web_2F48211");
        assert_eq!(ExternalId::of(&["a_b", "", "č"]).name(), "a_5Fb_____C4_8D");
    }
}
