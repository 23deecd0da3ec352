//! The lines of an address, with the parts that checkout plugins keep in `meta_data`.

use model::json::Json;

use super::read::{list, text};
use super::{Settings, checkout};

/// The names of common checkout fields, as [`split_key`] returns them.
const HOUSE_NUMBER: &[&str] = &[
    "house_number",
    "housenumber",
    "house_no",
    "street_number",
    "building_number",
    "number",
    "numero",
    "numero_direccion",
    "numero_civico",
    "hausnummer",
    "huisnummer",
];
const HOUSE_NUMBER_SUFFIX: &[&str] = &[
    "house_number_suffix",
    "house_number_addition",
    "street_number_suffix",
];
const DETAILS: &[&str] = &[
    "address_3",
    "building",
    "floor",
    "apartment",
    "district",
    "neighborhood",
    "neighbourhood",
    "bairro",
    "barrio",
    "colonia",
    "comuna",
];

/// One of an order's two addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Billing,
    Shipping,
}

impl Role {
    fn name(self) -> &'static str {
        match self {
            Role::Billing => "billing",
            Role::Shipping => "shipping",
        }
    }

    fn field(self, order: &Json, name: &str) -> Option<String> {
        text(order.get(self.name())?, name).map(String::from)
    }
}

/// The lines in WooCommerce's own fields.
pub(super) fn standard_lines(order: &Json, role: Role) -> Vec<String> {
    ["address_1", "address_2"]
        .into_iter()
        .filter_map(|name| role.field(order, name))
        .collect()
}

/// All lines. Some plugins also copy their fields into the standard ones, and nothing is repeated.
pub(super) fn lines(order: &Json, role: Role, settings: &Settings) -> Vec<String> {
    let mut lines = standard_lines(order, role);
    if lines.is_empty() {
        return lines;
    }
    let Fields {
        number,
        suffix,
        details,
    } = Fields::of_address(order, role, settings);
    let house: Vec<String> = number.into_iter().chain(suffix).collect();
    let present = (1..=house.len())
        .rfind(|count| has_house(&lines, &house[..*count].concat()))
        .unwrap_or(0);
    lines[0] = [&lines[..1], &house[present..]].concat().join(" ");
    let details: Vec<String> = details
        .into_iter()
        .filter(|detail| !lines.contains(detail))
        .collect();
    if !details.is_empty() {
        lines.push(details.join(", "));
    }
    lines
}

/// Whether [`lines`] reads the checkout field with this key.
pub(super) fn reads(key: &str, settings: &Settings) -> bool {
    let (owner, name) = split_key(key);

    let mut configured = settings
        .house_number
        .iter()
        .chain(&settings.address_details);
    let is_configured = configured.any(|key| split_key(key).1 == name);

    let is_known = [HOUSE_NUMBER, HOUSE_NUMBER_SUFFIX, DETAILS]
        .iter()
        .any(|names| names.contains(&name.as_str()));

    is_configured || (is_known && owner.is_some())
}

/// The checkout fields of one address.
struct Fields {
    number: Option<String>,
    suffix: Option<String>,
    details: Vec<String>,
}

impl Fields {
    /// For an order that ships to its billing address, WooCommerce copies only its own fields.
    fn of_address(order: &Json, role: Role, settings: &Settings) -> Fields {
        let own = Fields::read(order, role, settings);
        let is_copied =
            |name| Role::Billing.field(order, name) == Role::Shipping.field(order, name);
        if role == Role::Billing
            || own.number.is_some()
            || !["address_1", "postcode", "city"].into_iter().all(is_copied)
        {
            return own;
        }
        let mut fields = Fields::read(order, Role::Billing, settings);
        fields
            .details
            .retain(|detail| !own.details.contains(detail));
        fields.details.extend(own.details);
        fields
    }

    fn read(order: &Json, role: Role, settings: &Settings) -> Fields {
        Fields {
            number: values(order, role, &settings.house_number, HOUSE_NUMBER)
                .into_iter()
                .next(),
            suffix: values(order, role, &[], HOUSE_NUMBER_SUFFIX)
                .into_iter()
                .next(),
            details: values(order, role, &settings.address_details, DETAILS),
        }
    }
}

/// The values of the configured fields, then of the known ones. The order of `meta_data` must not
/// matter, because it differs between a webhook and the API.
fn values(order: &Json, role: Role, configured: &[String], known: &[&str]) -> Vec<String> {
    let mut wanted: Vec<String> = configured.iter().map(|key| split_key(key).1).collect();
    wanted.extend(known.iter().map(|name| (*name).to_owned()));
    let ranked = |key: &str, value: &str| {
        let (owner, name) = split_key(key);
        let rank = wanted.iter().position(|wanted| *wanted == name)?;
        // A key that names no address, such as `number`, can mean anything unless it is configured.
        let owner = owner.or((rank < configured.len()).then_some(Role::Shipping))?;
        let value = value.trim().to_owned();
        (owner == role && !value.is_empty()).then_some((rank, value))
    };
    let mut found: Vec<(usize, String)> = list(order, "meta_data")
        .into_iter()
        .filter_map(|entry| ranked(entry.text("key")?, &text(entry, "value")?))
        .collect();
    for (key, value) in checkout::values_in_records(order, configured) {
        found.extend(ranked(&key, &value));
    }

    found.sort();
    found.dedup();
    found.into_iter().map(|(_, value)| value).collect()
}

/// The address and the name in `_billing_house_number` or `_wc_billing/a-plugin/house-number`.
fn split_key(key: &str) -> (Option<Role>, String) {
    let key = key.replace('-', "_").to_lowercase();
    let key = key.trim_start_matches('_').trim_start_matches("wc_");
    let strip = |role: Role| {
        Some((
            Some(role),
            key.strip_prefix(role.name())?.strip_prefix(['_', '/'])?,
        ))
    };
    let (role, rest) = strip(Role::Billing)
        .or(strip(Role::Shipping))
        .unwrap_or((None, key));
    (role, rest.rsplit('/').next().unwrap_or(rest).to_owned())
}

/// Whether the street ends with this house, or the second line is nothing else. In doubt it is
/// repeated: a parcel with a doubled number arrives.
fn has_house(lines: &[String], house: &str) -> bool {
    const MAX_WORDS: usize = 4;
    let words = |text: &str| -> Vec<String> {
        let words = text.split(|character: char| !character.is_alphanumeric());
        words
            .filter(|word| !word.is_empty())
            .map(str::to_lowercase)
            .collect()
    };
    let street = words(&lines[0]);
    let house = words(house).concat();
    let ends_street = (1..=street.len().min(MAX_WORDS))
        .any(|count| street[street.len() - count..].concat() == house);
    ends_street
        || lines
            .get(1)
            .is_some_and(|line| words(line).concat() == house)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn checkout_fields_complete_the_shipping_address() {
        let settings =
            Settings::parse(r#"{"houseNumber":["_billing_nr"],"addressDetails":["gate"]}"#)
                .unwrap();
        let with_suffix =
            json!({"_shipping_house_number": "7", "_shipping_house_number_suffix": "a"});
        for (street, fields, expected) in [
            (
                "Elm St",
                json!({"_shipping_comuna": "Centro", "_shipping_Numero_Direccion": 7}),
                "Elm St 7|Centro",
            ),
            (
                "Elm St",
                json!({"_wc_shipping/plugin/house-number": "7"}),
                "Elm St 7",
            ),
            (
                "Elm St",
                json!({"_shipping_nr": "7", "gate": "B", "floor": "oak"}),
                "Elm St 7|B",
            ),
            ("Elm St", with_suffix.clone(), "Elm St 7 a"),
            ("Elm St 7", with_suffix.clone(), "Elm St 7 a"),
            ("Elm St 7-A", with_suffix.clone(), "Elm St 7-A"),
            ("7 de Mayo", with_suffix.clone(), "7 de Mayo 7 a"),
            ("Elm St|7a", with_suffix.clone(), "Elm St|7a"),
            (
                "Elm St|7. OG, Block A",
                with_suffix,
                "Elm St 7 a|7. OG, Block A",
            ),
            ("Route 17", json!({"_shipping_number": "7"}), "Route 17 7"),
            (
                "Elm St",
                json!({"_billing_number": "7", "number": "8"}),
                "Elm St",
            ),
            (
                "Home St",
                json!({"_billing_number": "7", "gate": "B"}),
                "Home St 7|B",
            ),
            (
                "Home St",
                json!({"_billing_number": "7", "_shipping_number": "8"}),
                "Home St 8",
            ),
            ("", json!({"_shipping_number": "7"}), ""),
        ] {
            let (first, second) = street.split_once('|').unwrap_or((street, ""));
            let shipping = json!({"address_1": first, "address_2": second});
            let entries = fields.as_object().unwrap().iter();
            let meta: Value = entries
                .map(|(key, value)| json!({"key": key, "value": value}))
                .collect();
            let order = json!({"billing": {"address_1": "Home St"}, "shipping": shipping, "meta_data": meta});
            let order = model::json::parse(order.to_string().as_bytes()).unwrap();
            assert_eq!(
                lines(&order, Role::Shipping, &settings).join("|"),
                expected,
                "{fields}"
            );
        }
    }
}
