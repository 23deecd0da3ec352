//! Compares orders with the ERP's books as the poll does, but stores nothing.

use std::collections::HashMap;

use connector::erp::changes::PAGE;

use super::{ReconcileError, Reconciler};
use crate::connectors::{self, ChangedSale};
use crate::issues::Issue;
use crate::order::differences;
use crate::store::connection::{self, Destination};
use crate::store::order_check::Verdict;
use crate::workers::erp_sync::check::Ours;
use crate::workers::erp_sync::plan;

impl Reconciler {
    /// Describes the differences of these orders, by reference. `None` if the ERP does not report
    /// its books.
    pub(super) async fn compare_books(
        &self,
        references: &[String],
    ) -> Result<Option<HashMap<String, String>>, ReconcileError> {
        let erp = self.with_db(|db, tenant, _| connection::find(db, tenant, Destination::Erp)).await?;
        let Some(erp) = erp.filter(connectors::reports_books) else { return Ok(None) };
        let mut found = HashMap::new();
        for references in references.chunks(PAGE) {
            let read_at = self.with_db(|db, _, _| db.now()).await?;
            for sale in self.gateway.sales(references).await? {
                let erp = erp.clone();
                let described = self.with_db(move |db, _, _| {
                    let ours = Ours::load(db, &erp, &sale.reference, read_at)?;
                    Ok(ours.and_then(|ours| describe(&sale, &ours)).map(|text| (sale.reference, text)))
                });
                found.extend(described.await?);
            }
        }
        Ok(Some(found))
    }
}

/// Leaves out what an operator has accepted.
fn describe(sale: &ChangedSale, ours: &Ours) -> Option<String> {
    let actions = plan::plan(sale, &ours.facts);
    let comparison = plan::comparison(&actions)?;
    let accepted = ours.check.as_ref().filter(|check| check.verdict == Verdict::Accepted);
    if accepted
        .and_then(|check| check.comparison.as_ref())
        .is_some_and(|last| last.differences == comparison.differences)
    {
        return None;
    }
    let texts: Vec<String> = differences::issues_of(comparison, &ours.facts.ledger).iter().map(Issue::text).collect();
    (!texts.is_empty()).then(|| texts.join(" "))
}
