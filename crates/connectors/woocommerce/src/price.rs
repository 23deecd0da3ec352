//! The prices of products, and the settings that say what those prices mean.

use connector::price_sync::{PriceBasis, ShopPrice, TaxRates};
use model::json::Json;
use model::money::Currency;
use rust_decimal::Decimal;
use serde_json::json;

use super::read::{number, text};
use super::tax_rates::is_local;
use super::{api, stock};

/// The path that lists a group of settings, such as `general` or `tax`.
pub(super) fn settings(group: &str) -> String {
    let nonce = api::nonce();
    format!("/wp-json/wc/v3/settings/{group}?_fields=id,value&_={nonce}")
}

/// Parses the group `general`: the shop's currency, and whether the shop charges taxes.
pub(super) fn currency_and_taxes(body: &str) -> Option<(Currency, bool)> {
    let group = api::read(body)?;
    let currency = Currency::from_code(value_of(&group, "woocommerce_currency")?)?;
    let charges_taxes = value_of(&group, "woocommerce_calc_taxes")? == "yes";
    Some((currency, charges_taxes))
}

/// Parses the group `tax` of a shop that charges taxes.
pub(super) fn basis(body: &str) -> Option<PriceBasis> {
    let group = api::read(body)?;
    if value_of(&group, "woocommerce_prices_include_tax")? == "yes" {
        Some(PriceBasis::Gross)
    } else {
        Some(PriceBasis::Net)
    }
}

/// Parses the group `general`: where the shop is based, such as `AT` or `DE:DE-BE`.
pub(super) fn home(body: &str) -> Option<String> {
    value_of(&api::read(body)?, "woocommerce_default_country").map(str::to_owned)
}

/// The path of one page of the shop's tax rates.
pub(super) fn tax_rates(page: u32) -> String {
    let (size, nonce) = (stock::PAGE, api::nonce());
    format!("/wp-json/wc/v3/taxes?per_page={size}&page={page}&_={nonce}")
}

/// Parses such a page.
pub(super) fn rates(body: &str) -> Option<Vec<Json>> {
    Some(api::read(body)?.as_array()?.to_vec())
}

/// The rate of each class at the shop's [`home`]. A rate that names the country replaces one for all
/// countries. An exception from the country's rate for some postcodes doesn't count.
pub(super) fn rates_at(home: &str, rates: &[Json]) -> TaxRates {
    let (country, state) = home.split_once(':').unwrap_or((home, ""));
    let covers = |rate: &Json, field: &str, place: &str| {
        text(rate, field).is_none_or(|named| *named == *place)
    };

    let mut at_home: Vec<&Json> = rates.iter().collect();
    at_home.retain(|rate| covers(rate, "country", country) && covers(rate, "state", state));

    let of_class = |class: &str| {
        let mut found = at_home.clone();
        found.retain(|rate| rate.text("class") == Some(class));

        // Of the rates with one priority, the shop charges only the one that fits best.
        let is_nationwide = |rate: &&&Json| !is_local(rate) && text(rate, "state").is_none();
        let nationwide = found.iter().filter(is_nationwide);
        let priorities: Vec<_> = nationwide
            .filter(|rate| text(rate, "country").is_some())
            .map(|rate| number(rate, "priority"))
            .collect();
        found.retain(|rate| !is_local(rate) || !priorities.contains(&number(rate, "priority")));
        if found.len() > 1 {
            found.retain(|rate| text(rate, "country").is_some());
        }

        let rate = match found[..] {
            [only] if !is_local(only) => number(only, "rate"),
            _ => None,
        };
        (class.to_owned(), rate)
    };
    let classes = at_home.iter().filter_map(|rate| rate.text("class"));
    classes.map(of_class).collect()
}

/// The tax class of a product or a variation. Its rates call the empty one `standard`.
pub(super) fn tax_class(entry: &Json) -> Option<String> {
    if matches!(entry.text("tax_status"), Some("none" | "shipping")) {
        return None;
    }
    Some(text(entry, "tax_class").map_or("standard".to_owned(), String::from))
}

fn value_of<'a>(group: &'a Json, id: &str) -> Option<&'a str> {
    let mut settings = group.as_array()?.iter();
    settings
        .find(|setting| setting.text("id") == Some(id))?
        .text("value")
}

/// The prices of a product or a variation.
pub(super) fn of_product(entry: &Json) -> ShopPrice {
    let kind = entry.text("type").unwrap_or_default();
    if kind.starts_with("variable") || kind == "grouped" {
        return ShopPrice::Derived;
    }

    let fields = ["regular_price", "sale_price"];
    if !fields.iter().all(|field| is_readable(entry, field)) {
        return ShopPrice::Unreadable;
    }

    let [regular, sale] = fields.map(|field| number(entry, field));
    ShopPrice::Own { regular, sale }
}

/// Whether a price is a number, or empty. A missing field must not pass for an empty one, because
/// a write could then delete a sale price that we have not seen.
fn is_readable(entry: &Json, field: &str) -> bool {
    if entry.get(field).is_none() {
        return false;
    }
    text(entry, field).is_none() || number(entry, field).is_some()
}

/// The body of a batch. Each price is a text with a decimal point: the shop reads `12,50` as 1250.
pub(super) fn batch(prices: &[(i64, Decimal)]) -> String {
    let update: Vec<_> = prices
        .iter()
        .map(|(id, price)| json!({"id": id, "regular_price": price.to_string()}))
        .collect();
    json!({ "update": update }).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_class_has_a_rate_if_exactly_one_applies_where_the_shop_is() {
        let listed = r#"[
            {"class":"standard","country":"","state":"","rate":"0.0000"},
            {"class":"standard","country":"DE","state":"","rate":"19.0000"},
            {"class":"standard","country":"AT","state":"","rate":"20.0000"},
            {"class":"books","country":"","state":"","rate":"7.0000"},
            {"class":"local","country":"DE","state":"","rate":"0.0000","postcodes":["27498"]},
            {"class":"two","country":"DE","state":"","rate":"5.0000"},
            {"class":"two","country":"DE","state":"DE-BE","rate":"2.0000"}]"#;

        let expected = [
            ("books", Some(7)),
            ("local", None),
            ("standard", Some(19)),
            ("two", None),
        ];
        let expected = expected.map(|(class, rate)| (class.to_owned(), rate.map(Decimal::from)));
        assert_eq!(
            rates_at("DE:DE-BE", &rates(listed).unwrap()),
            expected.into()
        );
    }

    #[test]
    fn a_price_is_a_number_or_empty_or_unreadable() {
        let own = |regular: Option<i32>, sale: Option<i32>| ShopPrice::Own {
            regular: regular.map(Decimal::from),
            sale: sale.map(Decimal::from),
        };

        for (entry, expected) in [
            (
                r#"{"regular_price":"10.00","sale_price":""}"#,
                own(Some(10), None),
            ),
            (
                r#"{"regular_price":10,"sale_price":"8"}"#,
                own(Some(10), Some(8)),
            ),
            (r#"{"regular_price":"","sale_price":""}"#, own(None, None)),
            (r#"{"regular_price":"10"}"#, ShopPrice::Unreadable),
            (
                r#"{"regular_price":"10","sale_price":"8,50"}"#,
                ShopPrice::Unreadable,
            ),
            (
                r#"{"type":"variable","regular_price":""}"#,
                ShopPrice::Derived,
            ),
            (
                r#"{"type":"grouped","regular_price":""}"#,
                ShopPrice::Derived,
            ),
        ] {
            assert_eq!(of_product(&api::read(entry).unwrap()), expected, "{entry}");
        }
    }
}
