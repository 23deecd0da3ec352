//! Reading sales prices.
//!
//! The price is `lst_price`, because `list_price` is the template's, and lacks a variant's
//! surcharge. All prices are read each time: a changed surcharge does not move `write_date`.

use connector::Failure;
use connector::erp::tax::Tax;
use connector::erp::value::quantity;
use connector::price_sync::{ErpPrice, ErpPrices, PriceTax, SalesPrice};
use connector::stock::Progress;
use model::json::Json;
use model::money::Currency;
use rust_decimal::Decimal;
use serde_json::json;

use crate::master_data::catalogue::taxes_with_archived;
use crate::record::{PRODUCT, id_list, linked_name};
use crate::session::Session;
use crate::stock::{next_page, read_page};

const PRODUCT_FIELDS: &[&str] = &["default_code", "lst_price", "currency_id", "taxes_id"];

/// The price that Odoo gives a new product.
const DEFAULT_PRICE: Decimal = Decimal::ONE;

/// Reads the price of every product that has a code.
pub(crate) async fn read(
    session: &Session<'_>,
    progress: Progress<'_>,
) -> Result<ErpPrices, Failure> {
    let taxes = taxes_with_archived(&session.api).await?;

    let mut prices = ErpPrices::new();
    let mut after = Some(0);
    while let Some(last) = after {
        let domain = json!([["id", ">", last], ["default_code", "!=", false]]);
        let products = read_page(session, PRODUCT, domain, PRODUCT_FIELDS).await?;

        for product in &products {
            let Some(sku) = product.text("default_code") else {
                continue;
            };

            let price = if prices.contains_key(sku) {
                ErpPrice::Ambiguous
            } else {
                sales_price(product, &taxes).map_or(ErpPrice::Unreadable, ErpPrice::Known)
            };
            prices.insert(sku.to_owned(), price);
        }

        progress(prices.len());
        after = next_page(&products, last)?;
    }
    Ok(prices)
}

fn sales_price(product: &Json, taxes: &[Tax]) -> Option<SalesPrice> {
    let amount = quantity(product, "lst_price")?;

    Some(SalesPrice {
        amount,
        currency: Currency::from_code(linked_name(product, "currency_id")?)?,
        tax: combined(&id_list(product, "taxes_id"), taxes),
        is_default: amount == DEFAULT_PRICE,
    })
}

/// The taxes with these ids as one. `known` has only the taxes that are a percentage of the price.
///
/// Returns `None` if a tax is not among those, if it is a withholding tax, or if the price includes
/// only some of the taxes.
fn combined(ids: &[i64], known: &[Tax]) -> Option<PriceTax> {
    let mut taxes = Vec::new();
    for id in ids {
        taxes.push(known.iter().find(|tax| tax.id == *id)?);
    }

    let is_included = taxes.iter().any(|tax| tax.included);
    let is_mixed = taxes.iter().any(|tax| tax.included != is_included);
    let has_withholding = taxes.iter().any(|tax| tax.rate < Decimal::ZERO);
    if is_mixed || has_withholding {
        return None;
    }

    // A missing tax is not a tax of 0 %: staff may have forgotten it.
    let rate: Decimal = taxes.iter().map(|tax| tax.rate).sum();
    Some(PriceTax {
        rate: (!taxes.is_empty()).then_some(rate),
        is_included,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_taxes_of_a_product_are_one_rate_or_unknown() {
        let known = [
            (1, 19, false),
            (2, 19, true),
            (3, 7, false),
            (4, -20, false),
            (5, 0, false),
        ]
        .map(|(id, rate, included)| Tax::new(id, String::new(), rate.into(), included));

        for (ids, expected) in [
            (vec![], Some((None, false))),
            (vec![5], Some((Some(0), false))),
            (vec![1], Some((Some(19), false))),
            (vec![2], Some((Some(19), true))),
            (vec![1, 3], Some((Some(26), false))),
            (vec![2, 3], None),
            (vec![1, 4], None),
            (vec![1, 99], None),
        ] {
            let expected = expected.map(|(rate, is_included)| PriceTax {
                rate: rate.map(Decimal::from),
                is_included,
            });
            assert_eq!(combined(&ids, &known), expected, "{ids:?}");
        }
    }
}
