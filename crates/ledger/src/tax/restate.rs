//! Restates an order's taxes in the form that an ERP needs: every rate applies to a whole line, and
//! a tax-free order says why it is tax-free.

use model::json::Json;
use model::money::{Currency, sum};
use model::order::{LineKind, Order, OrderLine, Tax};
use rust_decimal::Decimal;

use super::{is_left_to_erp, lacks_taxes_of_lines, line_amount, rounded};
use crate::tolerance;

/// The tax category of a supply to a business in another EU member state (UN/ECE 5305).
pub const INTRA_EU: &str = "K";

/// The tax category of an export (UN/ECE 5305).
pub const EXPORT: &str = "G";

const EU: [&str; 27] = [
    "AT", "BE", "BG", "CY", "CZ", "DE", "DK", "EE", "ES", "FI", "FR", "GR", "HR", "HU", "IE", "IT",
    "LT", "LU", "LV", "MT", "NL", "PL", "PT", "RO", "SE", "SI", "SK",
];

/// Whether a country is a member state of the EU.
#[must_use]
pub fn is_in_eu(country: &str) -> bool {
    EU.contains(&country)
}

/// The country to which the goods go: the shipping address's, or else the billing address's.
#[must_use]
pub fn country(order: &Order) -> Option<&str> {
    let addresses = [&order.shipping_address, &order.billing_address];
    addresses
        .into_iter()
        .flatten()
        .find_map(|address| address.country.as_deref())
}

/// The country whose tax the shop has charged. That is the [`country`] of the address, unless the
/// shop names the `seller`'s or that of another of the order's addresses.
///
/// Any other name may be a state or a label. If the seller's country isn't known, the name is
/// trusted for a collected order, which shops tax where they are.
#[must_use]
pub fn charged_country<'a>(order: &'a Order, seller: Option<&str>) -> Option<&'a str> {
    let Some(named) = named_country(order) else {
        return country(order);
    };

    let addresses = [&order.shipping_address, &order.billing_address];
    let mut addresses = addresses.into_iter().flatten();
    let is_of_address = addresses.any(|address| address.country.as_deref() == Some(named));
    let is_of_seller = seller.map_or(is_collected(order), |seller| seller == named);

    if is_of_address || is_of_seller {
        Some(named)
    } else {
        country(order)
    }
}

/// The country in the name of the shop's tax rates. A shop connector states it only if it isn't the
/// [`country`] of the address.
#[must_use]
pub fn named_country(order: &Order) -> Option<&str> {
    fact_of_shop(order, "taxCountry")?.as_text()
}

/// Whether the customer collects the goods from the seller.
#[must_use]
pub fn is_collected(order: &Order) -> bool {
    fact_of_shop(order, "collected") == Some(&Json::Bool(true))
}

/// The order's extensions with nothing but the facts on which its tax depends.
#[must_use]
pub fn facts_only(order: &Order) -> Option<Json> {
    let mut facts = Vec::new();
    if is_collected(order) {
        facts.push(("collected".into(), Json::Bool(true)));
    }
    if let Some(country) = named_country(order).filter(|code| code.len() == 2) {
        facts.push(("taxCountry".into(), country.into()));
    }

    (!facts.is_empty()).then(|| Json::object([("shop", Json::Object(facts))]))
}

/// These facts are extensions, so that an order which was imported without them doesn't look edited.
fn fact_of_shop<'a>(order: &'a Order, name: &str) -> Option<&'a Json> {
    order.extensions.as_ref()?.get("shop")?.get(name)
}

/// Splits lines that are taxed in proportion, and gives untaxed lines the rate 0.
#[must_use]
pub fn restated(mut order: Order) -> Order {
    if is_left_to_erp(&order) || lacks_taxes_of_lines(&order) {
        return order;
    }
    let category = exemption(&order);
    let items = std::mem::take(&mut order.items);
    order.items = items
        .into_iter()
        .flat_map(|line| split(&line, &order).unwrap_or_else(|| vec![line]))
        .collect();
    // A gift card is a payment, and rounding is no turnover.
    for line in order
        .items
        .iter_mut()
        .filter(|line| !matches!(line.kind, LineKind::GiftCard | LineKind::Rounding))
    {
        if line.taxes.is_empty() {
            line.taxes.push(Tax {
                rate: None,
                amount: Some(Decimal::ZERO),
                category: None,
                rate_id: None,
                label: None,
                region: None,
            });
        }
        if line.taxes.iter().all(is_zero)
            && line
                .taxes
                .iter()
                .any(|tax| tax.rate.or(tax.amount).is_some())
        {
            let stated = line.taxes.iter().find_map(|tax| tax.category.clone());
            let category = stated.or_else(|| category.map(str::to_owned));
            line.taxes = vec![Tax {
                rate: Some(Decimal::ZERO),
                amount: Some(Decimal::ZERO),
                category,
                rate_id: None,
                label: None,
                region: None,
            }];
        }
    }
    order
}

pub(super) fn is_zero(tax: &Tax) -> bool {
    [tax.rate, tax.amount]
        .into_iter()
        .flatten()
        .all(|figure| figure.is_zero())
}

/// Why the whole order is tax-free, as far as its destination and buyer show: [`INTRA_EU`] or
/// [`EXPORT`].
#[must_use]
pub fn exemption(order: &Order) -> Option<&'static str> {
    if !order.items.iter().flat_map(|line| &line.taxes).all(is_zero) {
        return None;
    }
    if !is_in_eu(country(order)?) {
        return Some(EXPORT);
    }
    let vat_number = order
        .customer
        .as_ref()?
        .business
        .as_ref()?
        .vat_number
        .as_deref()?;
    (!vat_number.trim().is_empty()).then_some(INTRA_EU)
}

/// Whether [`restated`] may split this line.
pub(super) fn may_be_split(line: &OrderLine) -> bool {
    line.kind != LineKind::Product && line.taxes.len() > 1
}

/// One line per tax, if each tax applies to a part of the line only, as with shipping that is taxed
/// like the goods. The first part keeps the line's id, and the others name it as their parent.
///
/// Goods are never split, because the ERP would ship every part.
fn split(line: &OrderLine, order: &Order) -> Option<Vec<OrderLine>> {
    if !may_be_split(line) {
        return None;
    }
    let currency = Currency::from_code(&order.currency)?;
    let whole = line_amount(line)?;
    let minor_unit = currency.minor_unit();
    let mut parts = Vec::new();
    let mut allowed_error = minor_unit;
    for tax in &line.taxes {
        let rate = tax.rate? / Decimal::ONE_HUNDRED;
        let tax_amount = tax.amount?;
        if !tax_amount.is_zero() {
            let included = if order.prices_include_tax {
                tax_amount
            } else {
                Decimal::ZERO
            };
            parts.push((tax, tax_amount.checked_div(rate)?.checked_add(included)?));
            allowed_error += tolerance::base_of_tax(minor_unit, rate)?;
        }
    }
    // Taxes that each apply to the whole line add up to a multiple of it.
    let bases = sum(parts.iter().map(|(_, base)| Some(*base)))?;
    let error_if_stacked = bases
        .checked_sub(whole.checked_mul(Decimal::from(parts.len().max(2)))?)?
        .abs();
    let error = bases.checked_sub(whole)?.abs();
    if parts.is_empty() || error > allowed_error || error >= error_if_stacked {
        return None;
    }
    // An error in the base matters least at the lowest rate, so that part takes the remainder.
    parts.sort_by_key(|(tax, _)| std::cmp::Reverse(tax.rate));
    let mut lines = Vec::new();
    let mut rest = whole;
    for (index, (tax, base)) in parts.iter().enumerate() {
        let total = if index + 1 == parts.len() {
            rest
        } else {
            rounded(*base, currency.minor_digits())
        };
        rest -= total;
        let mut part = OrderLine {
            unit_price: None,
            total: Some(total),
            taxes: vec![(*tax).clone()],
            ..line.clone()
        };
        if index > 0 {
            part.parent_line_id = part.line_id.take();
        }
        lines.push(part);
    }
    Some(lines)
}

/// The line with this id, and the other parts that [`restated`] has split it into.
#[must_use]
pub fn parts<'a>(order: &'a Order, line_id: &str) -> Vec<&'a OrderLine> {
    let mut lines = order
        .items
        .iter()
        .skip_while(|line| line.line_id.as_deref() != Some(line_id));
    let Some(first) = lines.next() else {
        return Vec::new();
    };
    let is_part = |line: &&OrderLine| {
        first.kind != LineKind::Product
            && (line.kind, &line.line_id, line.parent_line_id.as_deref())
                == (first.kind, &None, Some(line_id))
    };
    [first]
        .into_iter()
        .chain(lines.take_while(is_part))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::body::Body;
    use model::json;

    /// Each line as `total rate category`, with all its taxes.
    fn lines(fields: &str) -> Vec<String> {
        let text = format!(r#"{{"customerId":"c","currency":"EUR",{fields}}}"#);
        let order =
            Order::read(&json::parse(text.as_bytes()).expect("JSON")).expect("it is an order");
        let describe = |line: OrderLine| {
            let tax = |tax: &Tax| {
                format!(
                    " {}{}",
                    tax.rate.unwrap_or_default(),
                    tax.category.as_deref().unwrap_or("")
                )
            };
            format!(
                "{}{}",
                line.total.unwrap_or_default().normalize(),
                line.taxes.iter().map(tax).collect::<String>()
            )
        };
        restated(order).items.into_iter().map(describe).collect()
    }

    #[test]
    fn only_a_line_that_is_taxed_in_proportion_is_split() {
        for (kind, includes_tax, total, (high, low), expected) in [
            (
                "shipping",
                false,
                "5",
                ("0.633333", "0.116667"),
                &["3.33 19", "1.67 7"][..],
            ),
            (
                "shipping",
                false,
                "5",
                ("0.63", "0.12"),
                &["3.32 19", "1.68 7"],
            ),
            (
                "shipping",
                true,
                "5.75",
                ("0.63", "0.12"),
                &["3.95 19", "1.8 7"],
            ),
            (
                "discount",
                false,
                "-5",
                ("-0.63", "-0.12"),
                &["-3.32 19", "-1.68 7"],
            ),
            ("shipping", false, "5", ("0.95", "0"), &["5 19"]),
            // Both taxes apply to the whole line, as state and city taxes do.
            ("shipping", false, "5", ("0.95", "0.35"), &["5 19 7"]),
            ("shipping", false, "0.1", ("0.02", "0.01"), &["0.1 19 7"]),
            ("product", false, "5", ("0.63", "0.12"), &["5 19 7"]),
        ] {
            let taxes =
                format!(r#"[{{"rate":19,"amount":"{high}"}},{{"rate":7,"amount":"{low}"}}]"#);
            let line = format!(
                r#"{{"kind":"{kind}","name":"n","qty":1,"total":"{total}","taxes":{taxes}}}"#
            );
            assert_eq!(
                lines(&format!(
                    r#""pricesIncludeTax":{includes_tax},"items":[{line}]"#
                )),
                expected,
                "{line}"
            );
        }
    }

    #[test]
    fn the_country_of_a_rate_counts_if_it_is_the_sellers_or_that_of_an_address() {
        for (shop, seller, expected) in [
            ("{}", Some("AT"), "FR"),
            (r#"{"taxCountry":"AT"}"#, Some("AT"), "AT"),
            (r#"{"taxCountry":"DE"}"#, Some("AT"), "DE"),
            (r#"{"taxCountry":"CA","collected":true}"#, Some("AT"), "FR"),
            (r#"{"taxCountry":"AT"}"#, None, "FR"),
            (r#"{"taxCountry":"AT","collected":true}"#, None, "AT"),
        ] {
            let text = format!(
                r#"{{"customerId":"c","currency":"EUR","items":[{{"sku":"A","qty":1}}],"extensions":{{"shop":{shop}}},
                "shippingAddress":{{"country":"FR"}},"billingAddress":{{"country":"DE"}}}}"#
            );
            let order = Order::read(&json::parse(text.as_bytes()).unwrap()).unwrap();
            assert_eq!(charged_country(&order, seller), Some(expected), "{shop}");
        }
    }

    #[test]
    fn a_tax_free_order_has_the_rate_zero_and_its_reason() {
        let order = |country: &str, vat: &str, more: &str| {
            lines(&format!(
                r#""customer":{{"business":{{"vatNumber":"{vat}"}}}},"shippingAddress":{{"country":"{country}"}},
                "totals":{{"gross":"9"}},"items":[{{"sku":"A","qty":1,"total":"9"}}{more}]"#
            ))
        };
        assert_eq!(order("AT", "ATU12345675", ""), ["9 0K"]);
        assert_eq!(order("AT", "", ""), ["9 0"]);
        assert_eq!(
            order("CH", "", r#",{"kind":"gift_card","qty":1,"total":"-1"}"#),
            ["9 0G", "-1"]
        );
        let taxed = r#",{"sku":"B","qty":1,"total":"1","taxes":[{"rate":20}]}"#;
        assert_eq!(order("AT", "ATU12345675", taxed), ["9 0", "1 20"]);
        // Without totals, the ERP applies its own taxes.
        assert_eq!(lines(r#""items":[{"sku":"A","qty":1,"total":"9"}]"#), ["9"]);
    }
}
