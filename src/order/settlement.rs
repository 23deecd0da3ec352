//! When the ERP is told to settle an order's books.
//!
//! The comparison with the ERP occasions it, not an event of the order: whenever either side's
//! figures have changed, one message lets the gateway book what is missing. So what staff do in the
//! ERP is followed like anything else.

use diesel::prelude::*;
use model::body::Body;
use model::ledger::{Books, Comparison, DocumentKind, Ledger};
use sha2::{Digest, Sha256};

use super::lifecycle;
use crate::connectors::settlement::{Bookkeeping, Settlement, has_shipped};
use crate::connectors::{Content, MessageType, Notice};
use crate::db::schema::outbox;
use crate::db::{Db, DbError, Timestamp};
use crate::id::TenantId;
use crate::idempotency::{Retention, operation};
use crate::issues::{Issue, IssueCode, IssueList};
use crate::outbox::{Cause, Kind, State, enqueue_notice};
use crate::store::connection::Destination;
use crate::store::order::OrderRow;
use crate::store::order_check::Verdict;
use crate::store::refund::{self, RefundRow};
use crate::store::{payment, shipment};
use crate::{json, on_db};

const KIND: Kind = Kind::Erp(MessageType::OrderSettled);

/// When the parts of an order were recorded. What precedes an option stays with staff.
#[derive(Clone, Debug)]
pub struct History {
    /// The order's last parcel of ordered goods, else its first payment, else the order itself.
    pub began_at: Timestamp,
    /// Its refunds.
    pub refunds: Vec<RecordedRefund>,
}

/// A refund in a [`History`].
#[derive(Clone, Debug)]
pub struct RecordedRefund {
    /// Our id of it.
    pub id: String,
    /// When it was recorded.
    pub at: Timestamp,
    /// Money that an operator has returned outside the shop did not leave the payment's journal.
    pub is_of_shop: bool,
}

/// What there is to settle of an order, if anything. No I/O and no clock.
#[must_use]
pub fn plan(
    options: Bookkeeping,
    history: &History,
    ledger: &Ledger,
    comparison: &Comparison,
) -> Option<Settlement> {
    let books = comparison.books.as_ref()?;
    let refund_ids = |is_meant: &dyn Fn(&RecordedRefund) -> bool| -> Vec<String> {
        history
            .refunds
            .iter()
            .filter(|refund| is_meant(refund))
            .map(|refund| refund.id.clone())
            .collect()
    };
    let is_invoiced = books
        .documents
        .iter()
        .any(|document| document.kind == DocumentKind::Invoice && document.posted);
    let is_due = options.is_invoice_due(ledger);
    let invoices = options.invoices_at(history.began_at)
        && (is_due || (is_invoiced && !ledger.paid().is_zero()));
    let credit_notes = refund_ids(&|refund| is_invoiced && options.invoices_at(refund.at));
    let payouts = refund_ids(&|refund| {
        !comparison.payments.is_empty() && refund.is_of_shop && options.pays_out_at(refund.at)
    });
    if !invoices && credit_notes.is_empty() && payouts.is_empty() {
        return None;
    }
    let digest = Sha256::digest(format!(
        "{is_due} {} {}",
        ledger.fulfilment(),
        comparison.to_json()
    ));
    Some(Settlement {
        invoices,
        credit_notes,
        payouts,
        figures: hex::encode(&digest[..16]),
    })
}

/// The issue of what a settlement has left undone.
#[must_use]
pub fn left_undone(
    options: Bookkeeping,
    settlement: &Settlement,
    ledger: &Ledger,
    books: &Books,
) -> Option<Issue> {
    if !settlement.invoices || !options.is_invoice_due(ledger) {
        return None;
    }
    let has = |kind, posted| {
        books
            .documents
            .iter()
            .any(|document| (document.kind, document.posted) == (kind, posted))
    };
    let lacks_invoice =
        (books.to_invoice - books.reversed).abs() > books.tolerance(ledger.order().minor_digits());
    let detail = if has(DocumentKind::Invoice, false) {
        "Its invoice is a draft that does not give the net sale, or that staff are working on. Correct and post it."
    } else if lacks_invoice && has(DocumentKind::Invoice, true) {
        "It is no longer invoiced in full. If the shop has deleted a refund, reverse its credit note. Otherwise \
         invoice the rest in the ERP."
    } else if lacks_invoice && has_shipped(ledger) {
        "It has shipped, and its sale has no invoice. If staff have written one apart from the sale, accept this. \
         Otherwise check the delivered quantities, and invoice it in the ERP."
    } else if has(DocumentKind::CreditNote, false) && has(DocumentKind::Invoice, true) {
        "A credit note that staff have made or reset is still a draft. Post or cancel it."
    } else {
        return None;
    };
    Some(Issue::new(IssueCode::InvoicingIncomplete).detail(detail))
}

/// Where the settlement of an order stands.
#[derive(Debug)]
pub enum Progress {
    /// A message has been queued.
    Queued,
    /// An earlier message has yet to end.
    Waiting,
    /// The ERP has booked what it can, and staff have this left to do.
    Done(Option<Box<Issue>>),
}

impl Progress {
    /// Raises or ends the issue. A difference or a dead letter is its cause, and has an issue already.
    pub fn review(&self, issues: &mut IssueList, verdict: Verdict) {
        if let Progress::Done(issue) = self {
            let is_unexplained = matches!(verdict, Verdict::Agrees | Verdict::Accepted);
            issues.set(
                IssueCode::InvoicingIncomplete,
                issue.as_deref().filter(|_| is_unexplained).cloned(),
            );
        }
    }
}

/// A locked order that has just been compared with its sale.
#[derive(Clone, Copy, Debug)]
pub struct Compared<'a> {
    /// Its tenant.
    pub tenant_id: &'a TenantId,
    /// Its row.
    pub order: &'a OrderRow,
    /// Its ledger.
    pub ledger: &'a Ledger,
    /// The result.
    pub comparison: &'a Comparison,
}

impl Compared<'_> {
    /// Queues a settlement, unless the last one was for the same figures.
    pub fn settle(
        self,
        db: &mut Db,
        options: Bookkeeping,
        retention: Retention,
    ) -> Result<Progress, DbError> {
        let Compared {
            tenant_id,
            order,
            ledger,
            comparison,
        } = self;
        let Some(books) = comparison.books.as_ref().filter(|_| !options.is_off()) else {
            return Ok(Progress::Done(None));
        };
        let Some(settlement) = plan(options, &self.history(db)?, ledger, comparison) else {
            return Ok(Progress::Done(None));
        };
        let messages = || {
            outbox::table
                .filter(outbox::tenant_id.eq(tenant_id))
                .filter(outbox::order_id.eq(&order.order_id))
        };
        let has_failed = || {
            outbox::kind
                .eq(KIND)
                .and(outbox::state.eq(State::DeadLetter))
        };
        let open: i64 = on_db!(&mut *db, conn => messages()
            .filter(outbox::destination.eq_any(Destination::Erp.sharing()))
            .filter(outbox::state.eq_any(State::open()))
            .filter(diesel::dsl::not(has_failed()))
            .count()
            .get_result(conn))?;
        if open > 0 {
            return Ok(Progress::Waiting);
        }
        let last: Option<String> = on_db!(&mut *db, conn => messages()
            .filter(outbox::kind.eq(KIND))
            .order((outbox::position.desc(), outbox::message_id.desc()))
            .select(outbox::payload)
            .first(conn)
            .optional())?;
        let last = last
            .and_then(|payload| Content::read(&json::parse(payload.as_bytes()).ok()?).settlement);
        if last.as_ref() == Some(&settlement) {
            return Ok(Progress::Done(
                left_undone(options, &settlement, ledger, books).map(Box::new),
            ));
        }

        let now = db.now()?;
        let replaced: Vec<String> = on_db!(&mut *db, conn => diesel::update(messages().filter(has_failed()))
            .set(outbox::state.eq(State::Withdrawn))
            .returning(outbox::operation_id)
            .get_results(conn))?;
        operation::update(
            db,
            tenant_id,
            &replaced,
            operation::Status::Succeeded,
            None,
            retention,
            now,
        )?;
        let operation_id = &lifecycle::new_operation_id();
        let trace_id = &uuid::Uuid::new_v4().simple().to_string();
        let cause = Cause {
            tenant_id,
            operation_id,
            trace_id,
            now,
            has_erp: true,
        };
        if !enqueue_notice(db, cause, order, Notice::OrderSettled(&settlement))? {
            return Ok(Progress::Done(None));
        }
        lifecycle::begin_command(db, cause, "orders.settle", &order.order_id, "erp/poll")?;
        Ok(Progress::Queued)
    }

    fn history(self, db: &mut Db) -> Result<History, DbError> {
        let Compared {
            tenant_id, order, ..
        } = self;
        let shipments = shipment::of_orders(db, tenant_id, &[&order.order_id])?;
        let payments = payment::of_order(db, tenant_id, &order.order_id)?;
        let first_payment = payments.iter().min_by_key(|payment| payment.created_at);
        // A replacement lists no goods, and nor does any parcel of an order without line ids.
        let with_goods = shipments
            .iter()
            .zip(shipment::read(&shipments)?)
            .filter(|(_, parcel)| !parcel.items.is_empty());
        let first = shipments.iter().map(|row| row.created_at).min();
        let shipped_at = with_goods.map(|(row, _)| row.created_at).max().or(first);
        let recorded = |row: RefundRow| RecordedRefund {
            // The desk records neither a refund's external id nor a first payment.
            is_of_shop: row.external_refund_id.is_some()
                || row.client_id == order.client_id
                || first_payment.is_some_and(|payment| payment.client_id == row.client_id),
            id: row.refund_id,
            at: row.created_at,
        };
        Ok(History {
            began_at: shipped_at
                .or(first_payment.map(|payment| payment.created_at))
                .unwrap_or(order.created_at),
            refunds: refund::of_order(db, tenant_id, &order.order_id)?
                .into_iter()
                .map(recorded)
                .collect(),
        })
    }
}
