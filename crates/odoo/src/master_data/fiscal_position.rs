//! The fiscal position of a tax-free order. It selects the revenue accounts, and Odoo does not apply
//! the one for exports by itself.

use std::collections::BTreeSet;

use connector::Failure;
use connector::erp::line_taxes::{EXPORT, INTRA_EU};
use connector::erp::options::Named;
use connector::erp::tax::{self, TaxResolver};
use model::order::{Order, OrderLine};
use serde_json::json;

use super::catalogue::Catalogue;
use crate::record::ids;
use crate::session::Session;

/// The only fiscal position with the tax of an export or an intra-EU supply. `None` leaves the choice
/// to Odoo.
pub(crate) async fn of_order(session: &Session<'_>, order: &Order) -> Result<Option<i64>, Failure> {
    let Some(line) = order.items.iter().find(|line| is_exempt(line)) else {
        return Ok(None);
    };

    let catalogue = Catalogue::fetch(&session.api).await?;
    let resolver = TaxResolver::new(order, &catalogue.taxes, &session.options.sales.taxes);
    match resolver.of_line(line)?.as_slice() {
        [tax] => of_tax(session, tax.id).await,
        _ => Ok(None),
    }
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
        if of_tax(session, id).await?.is_none() {
            advice.push(format!(
                "assign the tax with the id {id} to exactly one fiscal position; otherwise its \
                 tax-free orders may be booked as domestic revenue"
            ));
        }
    }
    Ok(advice)
}

fn is_exempt(line: &OrderLine) -> bool {
    line.taxes
        .iter()
        .any(|tax| matches!(tax.category.as_deref(), Some(EXPORT | INTRA_EU)))
}

async fn of_tax(session: &Session<'_>, tax_id: i64) -> Result<Option<i64>, Failure> {
    let domain = json!([["tax_ids", "in", [tax_id]]]);
    let found = session
        .api
        .search("account.fiscal.position", domain, &["id"])
        .await?;

    let is_unique = found.len() == 1;
    if !is_unique {
        return Ok(None);
    }
    Ok(ids(&found).pop())
}
