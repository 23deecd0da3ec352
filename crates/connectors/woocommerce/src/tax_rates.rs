//! The shop's tax rates. One that is limited to a state is *regional*: its percentage doesn't
//! identify it, so an order also carries its id, its label and its state.

use connector::shop::ChargedTaxes;
use model::json::Json;
use model::order::Tax;

use super::read::{id, id_in, list, number, text};

/// The `rateId` of a rate, which is unique among all of a tenant's shops.
pub(super) fn rate_id(channel: &str, id: &str) -> String {
    format!("{channel}#{id}")
}

/// The label and the state of the order's rate with this id, if that rate is regional. `has_twin`
/// says that its line has another tax with the same percentage, which makes it regional too.
///
/// An order has a rate's state only in its code. That joins the country, the state, the label and
/// the priority with hyphens, and drops those that are empty: `US-NY-STATE TAX-1`.
pub(super) fn regional(order: &Json, id: &str, has_twin: bool) -> Option<(String, Option<String>)> {
    let mut rates = list(order, "tax_lines").into_iter();
    let rate = rates.find(|rate| id_in(rate, "rate_id").as_deref() == Some(id))?;

    let label = text(rate, "label")?;
    let parts: Vec<&str> = rate.text("rate_code")?.split('-').collect();
    let start_of_label = parts.len().saturating_sub(label.split('-').count() + 1);
    let state = (start_of_label > 1).then(|| parts[1..start_of_label].join("-"));
    (state.is_some() || has_twin).then(|| (label.into_owned(), state))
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
        region: id.as_ref().and(text(rate, "state")).map(String::from),
        rate_id: id.map(|id| rate_id(channel, &id)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_rate_with_a_country_and_a_state_is_regional() {
        for (code, label, state) in [
            ("US-NY-STATE TAX-1", "State tax", Some("NY")),
            ("US-FL-MIAMI-DADE-2", "Miami-Dade", Some("FL")),
            ("CL-CL-AI-IVA-1", "IVA", Some("CL-AI")),
            ("DE-VAT DE 19%-1", "VAT DE 19%", None),
            ("SK-DPH-23-1", "DPH-23", None),
            ("VAT-1", "VAT", None),
        ] {
            let order = json!({"tax_lines": [{"rate_id": 7, "rate_code": code, "label": label}]});
            let order = model::json::parse(order.to_string().as_bytes()).unwrap();

            let expected = (label.to_owned(), state.map(str::to_owned));
            assert_eq!(
                regional(&order, "7", false),
                state.map(|_| expected.clone())
            );
            assert_eq!(regional(&order, "7", true), Some(expected));
        }
    }
}
