//! The fiscal position of a sale, which selects its revenue accounts and the legal note on its
//! invoice.
//!
//! Odoo chooses a position by the customer, and not by what the shop has charged. A company in
//! Austria pays 19 % in a German shop, and Odoo would book that as a tax-free supply. Nor does Odoo
//! apply the position for exports by itself. So the sale gets the position that its taxes belong to.

use std::collections::BTreeSet;

use connector::Failure;
use connector::erp::options::Named;
use connector::erp::tax::{self, Tax};
use connector::outcome::shortened;
use ledger::tax::country;
use model::order::Order;
use serde_json::{Value, json};

use super::catalogue::Catalogue;
use super::company;
use crate::record::{ids, linked_id};
use crate::session::Session;

const FISCAL_POSITION: &str = "account.fiscal.position";

/// The position that fits the taxes of an order. `None` leaves the choice to Odoo.
pub(crate) async fn of_order(session: &Session<'_>, order: &Order) -> Result<Option<i64>, Failure> {
    let catalogue = Catalogue::for_order(session, order).await?;

    // A line whose tax cannot be found is reported when that line is mapped.
    let taxes: Vec<&Tax> = {
        let resolver = catalogue.resolver(order, session.options);
        let of_lines = order.items.iter().map(|line| resolver.of_line(line));
        of_lines.flat_map(Result::unwrap_or_default).collect()
    };

    let tax_ids: BTreeSet<i64> = taxes.iter().map(|tax| tax.id).collect();
    let positions = with_taxes(session, &tax_ids).await?;
    let charges_tax = taxes.iter().any(|tax| !tax.rate.is_zero());
    if !positions.is_empty() || !charges_tax {
        return Ok(only(&positions));
    }

    // Before Odoo 19, the domestic taxes belong to no position. At home Odoo finds the domestic
    // position by itself.
    let Some(destination) = country(order) else {
        return Ok(None);
    };
    let company = company::read(session).await?;
    match company.text("country_code") {
        Some(home) if home != destination => domestic(session, home).await,
        _ => Ok(None),
    }
}

/// The only position that has all of these taxes.
pub(crate) async fn of_taxes(
    session: &Session<'_>,
    tax_ids: &BTreeSet<i64>,
) -> Result<Option<i64>, Failure> {
    Ok(only(&with_taxes(session, tax_ids).await?))
}

/// Whether ordinary sales in the company's own country get this position.
pub(crate) async fn is_domestic(session: &Session<'_>, position: i64) -> Result<bool, Failure> {
    let company = company::read(session).await?;

    let standard_tax = BTreeSet::from_iter(linked_id(&company, "account_sale_tax_id"));
    if with_taxes(session, &standard_tax)
        .await?
        .contains(&position)
    {
        return Ok(true);
    }

    let Some(home) = company.text("country_code") else {
        return Ok(false);
    };
    Ok(domestic(session, home).await? == Some(position))
}

/// Whether a German company charges these taxes for another country, as under the One Stop Shop.
///
/// Only their position shows that, because Odoo gives such a tax the company's own country. Other
/// countries' charts are left out: an account there may serve domestic and foreign sales alike.
pub(crate) async fn is_foreign(
    session: &Session<'_>,
    tax_ids: &BTreeSet<i64>,
) -> Result<bool, Failure> {
    let company = company::read(session).await?;
    let Some(home @ "DE") = company.text("country_code") else {
        return Ok(false);
    };
    let Some(position) = of_taxes(session, tax_ids).await? else {
        return Ok(false);
    };

    let domain = json!([
        ["id", "=", position],
        ["country_id", "!=", false],
        ["country_id.code", "!=", home]
    ]);
    let abroad = session.api.search(FISCAL_POSITION, domain, &["id"]).await?;
    Ok(!abroad.is_empty() && !is_domestic(session, position).await?)
}

/// What operators know a position by.
pub(crate) async fn name(session: &Session<'_>, position: i64) -> Result<String, Failure> {
    let domain = json!([["id", "=", position]]);
    let found = session
        .api
        .search(FISCAL_POSITION, domain, &["name"])
        .await?;

    let name = found.first().and_then(|position| position.text("name"));
    Ok(shortened(name.unwrap_or_default()))
}

/// Names the chosen taxes of tax-free orders that lead to no fiscal position.
pub(crate) async fn advice(session: &Session<'_>) -> Result<Vec<String>, Failure> {
    let chosen_taxes = &session.options.sales.taxes;
    let exempt_taxes: BTreeSet<i64> = chosen_taxes
        .iter()
        .filter(|Named(name, _)| matches!(tax::key(name), (Some(_), "0")))
        .map(|Named(_, id)| i64::from(*id))
        .collect();

    let mut advice = Vec::new();
    for id in exempt_taxes {
        if of_taxes(session, &BTreeSet::from([id])).await?.is_none() {
            advice.push(format!(
                "assign the tax with ID {id} to exactly one fiscal position; otherwise its \
                 tax-free orders may be booked as domestic revenue"
            ));
        }
    }
    Ok(advice)
}

async fn with_taxes(session: &Session<'_>, tax_ids: &BTreeSet<i64>) -> Result<Vec<i64>, Failure> {
    if tax_ids.is_empty() {
        return Ok(Vec::new());
    }

    let domain: Value = tax_ids
        .iter()
        .map(|id| json!(["tax_ids", "in", [id]]))
        .collect();
    let found = session.api.search(FISCAL_POSITION, domain, &["id"]).await?;
    Ok(ids(&found))
}

/// The only position that Odoo applies to customers in the company's own country.
async fn domestic(session: &Session<'_>, home: &str) -> Result<Option<i64>, Failure> {
    let domain = json!([["country_id.code", "=", home], ["auto_apply", "=", true]]);
    let found = session.api.search(FISCAL_POSITION, domain, &["id"]).await?;
    Ok(only(&ids(&found)))
}

fn only(positions: &[i64]) -> Option<i64> {
    match positions {
        [only] => Some(*only),
        _ => None,
    }
}
