//! The issues that commands, the outbox and the poll of the ERP raise. Unlike those of the inbox
//! they need no snapshot, so orders of any client have them, however old.

use connector::shop::Summary;
use diesel::prelude::*;
use model::order::Order;
use rust_decimal::Decimal;

use super::stored::{Row, delete, evaluate_again, insert, is_open, rows_of_order, to_json};
use super::{Issue, IssueCode, State};
use crate::db::schema::issues;
use crate::db::{Db, DbError};
use crate::id::{OrderId, TenantId};
use crate::money::Currency;
use crate::on_db;
use crate::store::order::{self, CancelledBy, OrderRow, Status};
use crate::store::shop::OrderKey;
use crate::store::shop::events::{Event, Source};

/// Raises `raised`, and ends the other open issues with one of the codes `replaced`. An issue that
/// an operator has closed stays closed. The order's row must be locked.
pub fn set(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
    replaced: &[IssueCode],
    raised: &[Issue],
) -> Result<(), DbError> {
    let key = OrderKey::of_issues(tenant_id, order);
    let stored = rows_of_order(db, &key)?;
    for issue in raised {
        let issue = issue.clone().erp_reference(order.erp_reference.as_deref());
        if let Some(row) = stored.iter().find(|row| row.is(&issue)) {
            let open = issues::table.find((tenant_id, &row.issue_id)).filter(is_open());
            let params = issues::params.eq(to_json(&issue.params));
            on_db!(&mut *db, conn => diesel::update(open).set(params).execute(conn))?;
        } else {
            let now = db.now()?;
            let event = Event::new(tenant_id, &key.channel, Source::Recheck, now);
            let event = Event { external_order_id: Some(key.external_order_id.clone()), ..event };
            insert(db, &Row { summary: Some(to_json(&summary(order)?)), ..Row::new(&event, &issue, now) })?;
        }
    }
    let has_ended = |row: &&Row| {
        row.state == State::Open && replaced.contains(&row.code) && !raised.iter().any(|issue| row.is(issue))
    };
    let ended: Vec<&Row> = stored.iter().filter(has_ended).collect();
    for row in &ended {
        delete(db, row)?;
    }
    // The inbox keeps a snapshot for as long as its order has an open issue.
    if ended.is_empty() { Ok(()) } else { evaluate_again(db, &key, Source::Recheck) }
}

fn summary(order: &OrderRow) -> Result<Summary, DbError> {
    let content: Order = order::read(&order.document)?;
    let total = content.gross().zip(Currency::from_code(&order.currency));
    Ok(Summary {
        customer: Some(connector::erp::text::customer_name(&content)),
        amount: total.map(|(gross, currency)| currency.format_amount(gross)),
        number: content.external_order_number,
        link: None,
    })
}

/// Raises or ends [`IssueCode::PaidNotRefunded`], after a change of the order in this transaction.
///
/// A shop that cancels a paid order has decided about the money itself.
pub fn review_money(db: &mut Db, tenant_id: &TenantId, order_id: &OrderId) -> Result<(), DbError> {
    let Some(order) = order::lock(db, tenant_id, order_id)? else { return Ok(()) };
    let (paid, refunded) = order.paid_and_refunded()?;
    let gross = order::read::<Order>(&order.document)?.gross().unwrap_or(paid);
    let is_cancelled = order.status == Status::Cancelled
        && matches!(order.cancelled_by, Some(CancelledBy::Operator | CancelledBy::Erp));
    let (due, subject, detail) = if is_cancelled {
        let subject = format!("cancelled-{}", order.reopened_version.unwrap_or_default());
        (Decimal::ZERO, subject, "The order is cancelled. Refund it in the shop, or reopen it there.")
    } else {
        let detail = "The order was reduced after its payment. Return the difference. If you refund it in the \
                      shop, delete that credit note in the ERP, because the sale is already reduced.";
        (gross, format!("reduced-{}", gross.normalize()), detail)
    };
    let kept = paid - refunded - due;
    let issue = Currency::from_code(&order.currency)
        .filter(|_| kept > Decimal::ZERO)
        .map(|currency| Issue::new(IssueCode::PaidNotRefunded).subject(&subject).amount(kept, currency).detail(detail));
    set(db, tenant_id, &order, &[IssueCode::PaidNotRefunded], issue.as_slice())
}
