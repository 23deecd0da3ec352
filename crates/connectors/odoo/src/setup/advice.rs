//! Advice on a setup: what only some orders need, or what is a matter of taste.

use std::collections::BTreeSet;

use connector::Failure;
use connector::erp::options::Named;
use rust_decimal::Decimal;
use serde_json::json;

use super::{bookkeeping, revenue_accounts};
use crate::api::records;
use crate::master_data::catalogue::Catalogue;
use crate::master_data::company;
use crate::options::Options;
use crate::record::PRODUCT;
use crate::session::Session;

/// All advice, as sentences for an operator.
pub(crate) async fn advice(session: &Session<'_>) -> Result<Vec<String>, Failure> {
    let mut advice = session.api.version_advice().await?;
    advice.extend(on_companies(session).await?);
    advice.extend(open_choices(session).await?);

    if !has_product_for("rounding", session.options) {
        let text = "set a product for rounding lines with --rounding-sku; without one, an order \
                    needs attention whenever the ERP rounds it differently from the shop";
        advice.push(text.to_owned());
    }
    if !has_product_for("shipping", session.options) {
        let text = "set a product for shipping with --shipping-sku; without one, orders with \
                    shipping are rejected";
        advice.push(text.to_owned());
    }

    advice.extend(bookkeeping::advice(session).await?);
    advice.extend(revenue_accounts::advice(session).await?);

    let company = company::read(session).await?;
    if company.text("tax_calculation_rounding_method") == Some("round_globally") {
        let text = "Odoo rounds tax once per order; if the shop rounds it per line, the two can \
                    differ by a cent: in Invoicing > Configuration > Settings, set Rounding Method \
                    to 'Round per Line'";
        advice.push(text.to_owned());
    }
    Ok(advice)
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
             company, '{name}'"
        )
    }))
}

/// The taxes and price lists among which an operator has to choose.
///
/// A chart of accounts has many rates that a shop never charges. So taxes are listed only for the
/// rates that a product or an option has.
async fn open_choices(session: &Session<'_>) -> Result<Vec<String>, Failure> {
    let mut catalogue = Catalogue::fetch(&session.api).await?;
    catalogue.taxes.retain(|tax| !tax.is_group());
    if session.options.seller_charges_no_tax {
        catalogue.taxes.clear();
    }

    let mut rates: BTreeSet<Decimal> = catalogue.taxes.iter().map(|tax| tax.rate).collect();
    rates.remove(&Decimal::ZERO);

    let mut unused_rates = Vec::new();
    for rate in rates {
        let taxes: Vec<i64> = catalogue
            .taxes
            .iter()
            .filter(|tax| tax.rate == rate)
            .map(|tax| tax.id)
            .collect();
        if taxes.len() > 1 && !uses_any(session, &taxes).await? {
            catalogue.taxes.retain(|tax| tax.rate != rate);
            unused_rates.push(rate.to_string());
        }
    }

    let mut choices = catalogue.choices(session.options);
    if !unused_rates.is_empty() {
        choices.push(format!(
            "no product has a tax of {} %; if an order does, the desk asks which one is meant",
            unused_rates.join(", ")
        ));
    }
    Ok(choices)
}

/// Whether an option or a product has one of these taxes.
async fn uses_any(session: &Session<'_>, taxes: &[i64]) -> Result<bool, Failure> {
    let chosen = &session.options.sales.taxes;
    let is_chosen = chosen
        .iter()
        .any(|Named(_, id)| taxes.contains(&i64::from(*id)));
    if is_chosen {
        return Ok(true);
    }

    let query = json!({"domain": [["taxes_id", "in", taxes]], "fields": ["id"], "limit": 1});
    let reply = session.api.call_read_only(PRODUCT, "search_read", &query);
    Ok(!records(reply.await?, PRODUCT)?.is_empty())
}
