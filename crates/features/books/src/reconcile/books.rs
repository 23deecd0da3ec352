//! Compares orders with the ERP's books as the poll does, but stores nothing.

use std::collections::HashMap;

use connector::Failure;
use connector::erp::changes::PAGE;
use connector::erp::{Report, ReportRequest};
use ledger::comparison::{Comparison, DifferenceKind};
use ledger::sale::Sale;
use order_service::connections::connection::{self, Connection, Destination};
use order_service::connections::connectors;
use order_service::issues::Issue;
use order_service::orders::rows::order_check::Verdict;

use super::local::Order;
use super::lost_money::LostMoney;
use super::{ReconcileError, Reconciler};
use crate::checks::check::Ours;
use crate::checks::plan;
use crate::differences;

/// The result for one sale.
pub(super) struct ComparedSale {
    pub(super) cancelled: bool,
    /// What differs, in the words of the issues.
    pub(super) difference: Option<String>,
    /// The part of the difference that can be mended by sending money again.
    pub(super) lost_money: Option<LostMoney>,
}

impl Reconciler {
    /// The sales of these orders, by reference. Empty if the ERP does not report its books.
    pub(super) async fn compare_books(
        &self,
        orders: &[Order],
    ) -> Result<HashMap<String, ComparedSale>, ReconcileError> {
        let mut found = HashMap::new();
        let erp = self
            .with_db(|db, tenant, _| connection::find(db, tenant, Destination::Erp))
            .await?;
        let Some(erp) = erp.filter(connectors::reports_books) else {
            return Ok(found);
        };

        if !connectors::is_polled(&erp) {
            for order in orders {
                let compared = self.compare_report(&erp, &order.reference).await?;
                found.extend(compared.map(|compared| (order.reference.clone(), compared)));
            }
            return Ok(found);
        }

        let references: Vec<String> = orders.iter().map(|order| order.reference.clone()).collect();
        for references in references.chunks(PAGE) {
            let read_at = self.with_db(|db, _, _| db.now()).await?;

            for sale in self.gateway.sales(references).await? {
                let erp = erp.clone();
                let reference = sale.reference.clone();
                let compared = self.with_db(move |db, _, _| {
                    let ours = Ours::load(db, &erp, &sale.reference, Some(&sale), read_at)?;
                    Ok(compare(&sale, ours.as_ref()))
                });
                found.insert(reference, compared.await?);
            }
        }

        Ok(found)
    }

    /// Asks the ERP about one sale. `None` if the ERP describes none.
    async fn compare_report(
        &self,
        erp: &Connection,
        reference: &str,
    ) -> Result<Option<ComparedSale>, ReconcileError> {
        let read_at = self.with_db(|db, _, _| db.now()).await?;
        let request = ReportRequest {
            reference,
            delivered_messages: 0,
            now: read_at,
        };

        let sale = match self.gateway.report(request).await {
            Ok(Report::Sale(sale)) => sale,
            Ok(Report::NoSale | Report::NotReported) => return Ok(None),
            Ok(Report::Invalid(detail)) | Err(Failure::Crashed(detail)) => {
                return Ok(Some(ComparedSale {
                    cancelled: false,
                    difference: Some(format!("The ERP's report cannot be used: {detail}")),
                    lost_money: None,
                }));
            }
            Err(failure) => return Err(failure.into()),
        };

        let erp = erp.clone();
        let compared = self.with_db(move |db, _, _| {
            let ours = Ours::load(db, &erp, &sale.reference, Some(&sale), read_at)?;
            Ok(compare(&sale, ours.as_ref()))
        });
        Ok(Some(compared.await?))
    }
}

fn compare(sale: &Sale, ours: Option<&Ours>) -> ComparedSale {
    let equal = ComparedSale {
        cancelled: sale.is_cancelled(),
        difference: None,
        lost_money: None,
    };
    let Some(ours) = ours else {
        return equal;
    };

    let actions = plan::plan(sale, &ours.facts);
    let Some(comparison) = plan::comparison(&actions) else {
        return equal;
    };
    if comparison.differences.is_empty() || is_accepted(ours, comparison) {
        return equal;
    }

    let lost_money = LostMoney::find(sale, ours, comparison);
    let issues = differences::issues_of(comparison, &ours.facts.ledger);

    let mut sentences = Vec::new();
    sentences.extend(lost_money.as_ref().map(LostMoney::describe));
    sentences.extend(issues.iter().map(Issue::text));
    if comparison.has(DifferenceKind::OutstandingReturn) {
        sentences.push("Goods have come back, and are neither refunded nor sent again.".to_owned());
    }

    ComparedSale {
        difference: Some(sentences.join(" ")),
        lost_money,
        ..equal
    }
}

/// Whether an operator has accepted exactly these differences.
fn is_accepted(ours: &Ours, comparison: &Comparison) -> bool {
    let Some(check) = &ours.check else {
        return false;
    };

    let last = check.comparison.as_ref();
    let is_unchanged = last.is_some_and(|last| last.differences == comparison.differences);
    check.verdict == Verdict::Accepted && is_unchanged
}
