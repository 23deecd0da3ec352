//! The prices of products, and the settings that say what those prices mean.

use connector::price_sync::{PriceBasis, ShopPrice};
use model::json::Json;
use model::money::Currency;
use rust_decimal::Decimal;
use serde_json::json;

use super::api;
use super::read::{number, text};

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
