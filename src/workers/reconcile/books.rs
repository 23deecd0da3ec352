//! Compares orders with the ERP's books as the poll does, but stores nothing.

use std::collections::HashMap;

use connector::erp::changes::PAGE;
use model::ledger::DifferenceKind;

use super::local::Order;
use super::{ReconcileError, Reconciler};
use crate::connectors::{self, ChangedSale};
use crate::issues::Issue;
use crate::order::differences;
use crate::store::connection::{self, Destination};
use crate::store::order_check::Verdict;
use crate::workers::erp_sync::check::Ours;
use crate::workers::erp_sync::plan;

/// The result for one sale.
pub(super) struct Sale {
    pub(super) cancelled: bool,
    pub(super) difference: Option<String>,
}

impl Reconciler {
    /// The sales of these orders, by reference. Empty if the ERP does not report its books.
    pub(super) async fn compare_books(
        &self,
        orders: &[Order],
    ) -> Result<HashMap<String, Sale>, ReconcileError> {
        let mut found = HashMap::new();
        let erp = self
            .with_db(|db, tenant, _| connection::find(db, tenant, Destination::Erp))
            .await?;
        let Some(erp) = erp.filter(connectors::reports_books) else {
            return Ok(found);
        };
        let references: Vec<String> = orders.iter().map(|order| order.reference.clone()).collect();
        for references in references.chunks(PAGE) {
            let read_at = self.with_db(|db, _, _| db.now()).await?;
            for sale in self.gateway.sales(references).await? {
                let erp = erp.clone();
                let reference = sale.reference.clone();
                let ours = self
                    .with_db(move |db, _, _| Ours::load(db, &erp, &reference, read_at))
                    .await?;
                let difference = ours.and_then(|ours| describe(&sale, &ours));
                found.insert(
                    sale.reference,
                    Sale {
                        cancelled: sale.cancelled,
                        difference,
                    },
                );
            }
        }
        Ok(found)
    }
}

/// Leaves out what an operator has accepted.
fn describe(sale: &ChangedSale, ours: &Ours) -> Option<String> {
    let actions = plan::plan(sale, &ours.facts);
    let comparison = plan::comparison(&actions)?;
    let accepted = ours
        .check
        .as_ref()
        .filter(|check| check.verdict == Verdict::Accepted);
    if accepted
        .and_then(|check| check.comparison.as_ref())
        .is_some_and(|last| last.differences == comparison.differences)
    {
        return None;
    }
    let mut texts: Vec<String> = differences::issues_of(comparison, &ours.facts.ledger)
        .iter()
        .map(Issue::text)
        .collect();
    if comparison
        .differences
        .iter()
        .any(|difference| difference.kind == DifferenceKind::OutstandingReturn)
    {
        texts.push("Goods have come back, and are neither refunded nor sent again.".to_owned());
    }
    (!texts.is_empty()).then(|| texts.join(" "))
}
