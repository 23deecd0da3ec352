//! Advice on a setup: what this shop still has to do, although its first order may succeed.
//!
//! A chart of accounts has dozens of rates and countries that a shop never charges. So the advice
//! covers only what an option or a product uses. Another rate gets its issue with its first order.

use std::collections::BTreeSet;

use connector::Failure;
use rust_decimal::Decimal;
use serde_json::json;

use super::{bookkeeping, revenue_accounts, taxes};
use crate::api::records;
use crate::master_data::catalogue::Catalogue;
use crate::master_data::{company, fiscal_position};
use crate::options::Options;
use crate::rights;
use crate::session::Session;

/// All advice, the most important first. Each sentence has one remedy.
pub(crate) async fn advice(session: &Session<'_>) -> Result<Vec<String>, Failure> {
    // What concerns every order.
    let mut advice = session.api.version_advice().await?;
    advice.extend(on_companies(session).await?);

    // What keeps some orders out of Odoo.
    advice.extend(open_choices(session).await?);
    if !has_product_for("shipping", session.options) {
        let text = "run 'erp create-products' or set --shipping-sku; without a product for \
                    shipping, orders with shipping are rejected";
        advice.push(text.to_owned());
    }
    if !has_product_for("rounding", session.options) {
        let text = "run 'erp create-products' or set --rounding-sku; without a product for \
                    rounding, an order needs attention if the ERP rounds it differently";
        advice.push(text.to_owned());
    }
    advice.extend(rights::on_creating_products(session).await?);

    // What puts revenue on a wrong account, or holds an invoice back.
    advice.extend(taxes::for_tax_free_orders(session).await?);
    advice.extend(taxes::exceptions_to_choices(session).await?);
    advice.extend(revenue_accounts::advice(session).await?);
    advice.extend(fiscal_position::advice(session).await?);
    advice.extend(bookkeeping::delays(session).await?);

    // What leaves a detail wrong: a date, a language or a cent.
    advice.extend(bookkeeping::details(session).await?);
    advice.extend(on_rounding_method(session).await?);
    Ok(advice)
}

async fn on_rounding_method(session: &Session<'_>) -> Result<Option<String>, Failure> {
    let company = company::read(session).await?;
    if company.text("tax_calculation_rounding_method") != Some("round_globally") {
        return Ok(None);
    }

    let text = "Odoo rounds tax once per order; if the shop rounds it per line, the two can differ \
                by a cent: in Invoicing > Configuration > Settings, set Rounding Method to 'Round \
                per Line'";
    Ok(Some(text.to_owned()))
}

fn has_product_for(line_kind: &str, options: &Options) -> bool {
    options.sales.skus.all().any(|(kind, _)| kind == line_kind)
}

/// Names the company, if the API user has several.
async fn on_companies(session: &Session<'_>) -> Result<Option<String>, Failure> {
    let (reply, _) = session
        .api
        .call_in_any_company("res.company", "search_read", json!({"fields": ["id"]}))
        .await?;
    let count = records(reply, "res.company")?.len();

    let company = company::read(session).await?;
    let name = company.text("name").unwrap_or_default();
    Ok((count > 1).then(|| {
        format!(
            "the API user has {count} companies; orders, taxes and stock are those of its default \
             company, '{name}': if that is the wrong one, change it in the user's settings"
        )
    }))
}

/// The price lists among which an operator has to choose, and the taxes for the rates that products
/// have in the company's own country.
async fn open_choices(session: &Session<'_>) -> Result<Vec<String>, Failure> {
    let options = session.options;
    let catalogue = Catalogue::at_home(session).await?;

    let mut choices = catalogue.pricelist_choices(options);
    if options.seller_charges_no_tax {
        return Ok(choices);
    }

    let rates: BTreeSet<Decimal> = catalogue.taxes.iter().map(|tax| tax.rate).collect();
    for rate in rates {
        choices.extend(taxes::open_choice(session, &catalogue, rate).await?);
    }
    Ok(choices)
}
