//! `/desk/differences.csv`: one row for each difference of a period's orders, for the accountant.

use actix_web::HttpResponse;
use actix_web::web::Bytes;
use ledger::comparison::DifferenceKind;
use order_service::db::{self, Cursor, Db, DbError};
use order_service::id::{OrderId, TenantId};
use order_service::orders::rows::order;
use order_service::orders::rows::order_check::{self, Verdict};
use order_service::orders::verdicts::{self, Window};
use order_service::problem::Problem;

use super::queries::{self, Entry};
use super::request::DeskContext;
use super::{audit_log, check, csv, orders};

const COLUMNS: &[&str] = &[
    "order",
    "number",
    "customer",
    "erpReference",
    "documents",
    "createdAt",
    "checkedAt",
    "verdict",
    "acceptedBy",
    "reason",
    "kind",
    "item",
    "currency",
    "shop",
    "erp",
    "difference",
];

/// An order that awaits another check is exported with its last known differences.
const VERDICTS: &[Verdict] = &[Verdict::Differs, Verdict::NotChecked, Verdict::Accepted];

/// Orders per batch. Each takes several queries.
const BATCH_SIZE: i64 = 100;

/// `GET /desk/differences.csv?from=2027-01-01&to=2027-01-31`.
pub async fn download(context: DeskContext) -> Result<HttpResponse, Problem> {
    let window = orders::window(&context)?;
    audit_log::record_export(&context, "differences.csv", &["from", "to"]).await?;

    let begin = Download {
        window,
        verdicts: VERDICTS,
        context,
    };
    csv::download("differences.csv", COLUMNS, begin, Download::next_batch).await
}

/// An export in progress.
struct Download {
    context: DeskContext,
    window: Window,
    /// The current verdict, and those that follow. Never empty.
    verdicts: &'static [Verdict],
}

impl Download {
    async fn next_batch(mut self) -> Result<(Bytes, Option<Download>), Problem> {
        let verdict = self.verdicts[0];
        let window = self.window.clone();
        let read = move |db: &mut Db, tenant_id: &TenantId| {
            let mut found = verdicts::list(db, tenant_id, verdict, &window, BATCH_SIZE + 1)?;
            let next = Cursor::cut(&mut found, BATCH_SIZE, Cursor::clone);
            let ids: Vec<OrderId> = found
                .into_iter()
                .map(|position| position.id.into())
                .collect();
            let mut table = String::new();
            for entry in queries::listed(db, tenant_id, &ids)? {
                append_order(db, tenant_id, &entry, &mut table)?;
            }
            Ok((table, next))
        };
        let (table, next) = self.context.read(read).await?;
        if next.is_none() {
            self.verdicts = &self.verdicts[1..];
        }
        self.window.after = next;
        Ok((table.into(), (!self.verdicts.is_empty()).then_some(self)))
    }
}

fn append_order(
    db: &mut Db,
    tenant_id: &TenantId,
    entry: &Entry,
    table: &mut String,
) -> Result<(), DbError> {
    let check = order_check::of_order(db, tenant_id, &entry.order_id)?;
    let Some(comparison) = &check.comparison else {
        return Ok(());
    };
    let Some(row) = order::find(db, tenant_id, &entry.order_id)? else {
        return Ok(());
    };
    let acceptance = check::acceptance(db, tenant_id, &row, &check)?;
    let documents = comparison.books.iter().flat_map(|books| &books.documents);
    let numbers: Vec<&str> = documents
        .filter_map(|document| document.number.as_deref())
        .collect();
    let of_order = [
        entry.order_id.as_str(),
        &entry.number,
        &entry.customer,
        entry.erp_reference.as_deref().unwrap_or_default(),
        &numbers.join(" "),
        &db::rfc3339(entry.created_at),
        &check.checked_at.map(db::rfc3339).unwrap_or_default(),
        check.verdict.as_str(),
        acceptance
            .as_ref()
            .map_or("", |decision| decision.client_id.as_str()),
        acceptance
            .as_ref()
            .and_then(|decision| decision.reason.as_deref())
            .unwrap_or_default(),
    ];
    for difference in &comparison.differences {
        let is_money = matches!(
            difference.kind,
            DifferenceKind::NetSale
                | DifferenceKind::Tax
                | DifferenceKind::RefundTax
                | DifferenceKind::NetPaid
                | DifferenceKind::Payment
                | DifferenceKind::Payer
                | DifferenceKind::LostInvoice
        );
        let currency = if is_money { row.currency.as_str() } else { "" };
        let cells = [
            difference.kind.as_str(),
            difference.name.as_deref().unwrap_or_default(),
            currency,
        ];
        let figures = [
            difference.shop,
            difference.erp,
            difference.erp.map(|_| difference.gap()),
        ];
        csv::row_with_numbers(table, &[&of_order[..], &cells].concat(), &figures);
    }
    // The figures agree, but something that the shop has done is in neither of them.
    if comparison.differences.is_empty() && check.verdict == Verdict::Differs {
        csv::row_with_numbers(
            table,
            &[&of_order[..], &["open_issue", "", ""]].concat(),
            &[None; 3],
        );
    }
    Ok(())
}
