//! The shop's tax rates. One that is limited to a state is *regional*: its percentage doesn't
//! identify it, so an order also carries its id and its label.

use connector::shop::ChargedTaxes;
use model::json::Json;
use model::order::Tax;

use super::read::{id, id_in, list, number, text};

/// The `rateId` of a rate, which is unique among all of a tenant's shops.
pub(super) fn rate_id(channel: &str, id: &str) -> String {
    format!("{channel}#{id}")
}

/// The label of the order's rate with this id, if that rate is regional. `has_twin` says that its
/// line has another tax with the same percentage, which makes it regional too.
///
/// An order doesn't state a rate's region. Its code joins the country, the state, the label and the
/// priority with hyphens, and drops those that are empty: `US-NY-STATE TAX-1`.
pub(super) fn regional_label(order: &Json, id: &str, has_twin: bool) -> Option<String> {
    let mut rates = list(order, "tax_lines").into_iter();
    let rate = rates.find(|rate| id_in(rate, "rate_id").as_deref() == Some(id))?;

    let label = text(rate, "label")?;
    let hyphens = |text: &str| text.matches('-').count();
    let has_state = hyphens(rate.text("rate_code")?) >= hyphens(&label) + 3;
    (has_state || has_twin).then(|| label.into_owned())
}

/// What lines can be charged under the rates that the shop's API lists. Rates of one class add up
/// if their priorities differ.
pub(super) fn charged(rates: &[Json], channel: &str) -> Vec<ChargedTaxes> {
    let with_rates_of_region = |rate: &Json| {
        let is_added = |other: &&Json| {
            let is_same = |field| text(other, field) == text(rate, field);
            is_regional(other)
                && !is_local(other)
                && ["country", "state", "class"].into_iter().all(is_same)
                && !is_same("priority")
        };
        let of_line = rates.iter().filter(is_added).chain([rate]);

        ChargedTaxes {
            country: text(rate, "country").map(String::from),
            region: text(rate, "state").map(String::from),
            taxes: of_line.map(|rate| tax(rate, channel)).collect(),
        }
    };
    rates.iter().map(with_rates_of_region).collect()
}

/// Whether a listed rate is limited to some postcodes or cities.
pub(super) fn is_local(rate: &Json) -> bool {
    !list(rate, "postcodes").is_empty() || !list(rate, "cities").is_empty()
}

fn is_regional(rate: &Json) -> bool {
    text(rate, "country").is_some() && text(rate, "state").is_some()
}

fn tax(rate: &Json, channel: &str) -> Tax {
    let id = id(rate).filter(|_| is_regional(rate));
    Tax {
        rate: number(rate, "rate"),
        amount: None,
        category: None,
        label: id.as_ref().and(text(rate, "name")).map(String::from),
        rate_id: id.map(|id| rate_id(channel, &id)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_rate_with_a_country_and_a_state_is_regional() {
        for (code, label, is_regional) in [
            ("US-NY-STATE TAX-1", "State tax", true),
            ("US-FL-MIAMI-DADE-2", "Miami-Dade", true),
            ("DE-VAT DE 19%-1", "VAT DE 19%", false),
            ("SK-DPH-23-1", "DPH-23", false),
            ("VAT-1", "VAT", false),
        ] {
            let order = json!({"tax_lines": [{"rate_id": 7, "rate_code": code, "label": label}]});
            let order = model::json::parse(order.to_string().as_bytes()).unwrap();

            let found = regional_label(&order, "7", false);
            assert_eq!(found.as_deref(), is_regional.then_some(label), "{code}");
            assert_eq!(regional_label(&order, "7", true).as_deref(), Some(label));
        }
    }
}
