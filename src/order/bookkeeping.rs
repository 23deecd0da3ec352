//! Decides when the ERP is asked to do an order's bookkeeping: its invoices, credit notes and
//! payouts.
//!
//! The trigger is the comparison with the ERP, and not an event of the order. Whenever the figures
//! of either side have changed, one message lets the connector book what is missing. So the service
//! follows what staff do in the ERP in the same way as what happens in the shop.

use diesel::prelude::*;
use model::body::Body;
use model::ledger::{Books, Comparison, DocumentKind, Ledger};
use sha2::{Digest, Sha256};

use super::lifecycle;
use crate::connectors::bookkeeping::{Bookkeeping, BookkeepingRequest, has_shipped};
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
use crate::store::{payment, refund, shipment};
use crate::{json, on_db};

/// The kind of the message that carries a [`BookkeepingRequest`].
const BOOKKEEPING: Kind = Kind::Erp(MessageType::BookkeepingDue);

/// The command name of that message's operation. It is stored, so it keeps its older wording.
const COMMAND: &str = "orders.settle";

/// When the service recorded an order and its refunds.
///
/// A bookkeeping option covers only what was recorded after the option was switched on. If
/// invoicing is switched on in March, an order that shipped in February stays with staff.
#[derive(Clone, Debug)]
pub struct RecordingTimes {
    /// The time that counts for the order's invoice: that of its last shipment of ordered goods,
    /// else that of its first payment, else that of the order itself.
    pub order_at: Timestamp,
    /// The order's refunds.
    pub refunds: Vec<RecordedRefund>,
}

/// A refund in [`RecordingTimes`].
#[derive(Clone, Debug)]
pub struct RecordedRefund {
    /// Our id of the refund.
    pub id: String,
    /// When the refund was recorded.
    pub at: Timestamp,
    /// Whether the shop made the refund. If an operator returned the money in another way, it did
    /// not leave the payment's journal, so the service books no payout.
    pub is_of_shop: bool,
}

/// Which of an order's bookings the service is responsible for now. `None` if there are none, or if
/// the ERP has reported no books. This function has no I/O and no clock.
#[must_use]
pub fn plan(
    options: Bookkeeping,
    recorded: &RecordingTimes,
    ledger: &Ledger,
    comparison: &Comparison,
) -> Option<BookkeepingRequest> {
    let books = comparison.books.as_ref()?;
    let is_invoiced = has_posted(books, DocumentKind::Invoice);
    let is_invoice_due = options.is_invoice_due(ledger);

    // An invoice that staff have posted before it was due still has to be matched with the payment.
    let is_invoiced_and_has_payment = is_invoiced && !ledger.paid().is_zero();
    let invoices =
        options.invoices_at(recorded.order_at) && (is_invoice_due || is_invoiced_and_has_payment);

    // A credit note needs a posted invoice, and a payout needs a payment that the service has
    // booked.
    let has_booked_payment = !comparison.payments.is_empty();
    let mut credit_notes = Vec::new();
    let mut payouts = Vec::new();
    for refund in &recorded.refunds {
        if is_invoiced && options.invoices_at(refund.at) {
            credit_notes.push(refund.id.clone());
        }
        if has_booked_payment && refund.is_of_shop && options.pays_out_at(refund.at) {
            payouts.push(refund.id.clone());
        }
    }

    if !invoices && credit_notes.is_empty() && payouts.is_empty() {
        return None;
    }

    // The digest makes this request differ from the previous one whenever a figure has changed.
    let digest = Sha256::digest(format!(
        "{is_invoice_due} {} {}",
        ledger.fulfilment(),
        comparison.to_json()
    ));
    Some(BookkeepingRequest {
        invoices,
        credit_notes,
        payouts,
        figures: hex::encode(&digest[..16]),
    })
}

/// The issue of the invoicing that is left for staff, after the ERP has booked what it can of
/// `request`. `None` if the invoicing is complete, not due yet, or not the service's task.
#[must_use]
pub fn left_undone(
    options: Bookkeeping,
    request: &BookkeepingRequest,
    ledger: &Ledger,
    books: &Books,
) -> Option<Issue> {
    if !request.invoices || !options.is_invoice_due(ledger) {
        return None;
    }

    // What staff have reversed on purpose does not count as missing. The comparison reports that.
    let not_invoiced = books.to_invoice - books.reversed;
    let lacks_invoice = not_invoiced.abs() > books.tolerance(ledger.order().minor_digits());
    let has_posted_invoice = has_posted(books, DocumentKind::Invoice);

    let detail = if has_draft(books, DocumentKind::Invoice) {
        "Its invoice is a draft that does not give the net sale, or that staff are working on. \
         Correct and post it."
    } else if lacks_invoice && has_posted_invoice {
        "It is no longer invoiced in full. If the shop has deleted a refund, reverse its credit \
         note. Otherwise invoice the rest in the ERP."
    } else if lacks_invoice && has_shipped(ledger) {
        "It has shipped, and its sale has no invoice. If staff have written one apart from the \
         sale, accept this. Otherwise check the delivered quantities, and invoice it in the ERP."
    } else if has_draft(books, DocumentKind::CreditNote) && has_posted_invoice {
        "A credit note that staff have made or reset is still a draft. Post or cancel it."
    } else {
        return None;
    };

    Some(Issue::new(IssueCode::InvoicingIncomplete).detail(detail))
}

/// Whether the books have a posted document of this kind.
fn has_posted(books: &Books, kind: DocumentKind) -> bool {
    let mut documents = books.documents.iter();
    documents.any(|document| document.kind == kind && document.posted)
}

/// Whether the books have a draft of this kind.
fn has_draft(books: &Books, kind: DocumentKind) -> bool {
    let mut documents = books.documents.iter();
    documents.any(|document| document.kind == kind && !document.posted)
}

/// Where the bookkeeping of an order stands.
#[derive(Debug)]
pub enum BookkeepingProgress {
    /// A request has just been queued.
    Queued,
    /// An earlier message to the ERP has yet to end.
    Waiting,
    /// The service has nothing more to book. The issue, if any, says what is left for staff.
    Done(Option<Box<Issue>>),
}

impl BookkeepingProgress {
    /// Raises or ends the issue of incomplete invoicing. While the bookkeeping is still under way,
    /// that issue stays as it is.
    pub fn review(&self, issues: &mut IssueList, verdict: Verdict) {
        let BookkeepingProgress::Done(left_for_staff) = self else {
            return;
        };

        let issue = match verdict {
            Verdict::Agrees | Verdict::Accepted => left_for_staff.as_deref().cloned(),
            // A difference or a dead letter is why invoicing is incomplete, and has its own issue.
            Verdict::Differs | Verdict::NotChecked => None,
        };
        issues.set(IssueCode::InvoicingIncomplete, issue);
    }
}

/// A locked order that has just been compared with its sale.
#[derive(Clone, Copy, Debug)]
pub struct ComparedOrder<'a> {
    /// The order's tenant.
    pub tenant_id: &'a TenantId,
    /// The order's row.
    pub order: &'a OrderRow,
    /// The order's ledger.
    pub ledger: &'a Ledger,
    /// The result of the comparison.
    pub comparison: &'a Comparison,
}

impl ComparedOrder<'_> {
    /// Queues a bookkeeping request for the ERP, if the service has something to book and has not
    /// already asked for it with the same figures.
    pub fn queue_bookkeeping(
        self,
        db: &mut Db,
        options: Bookkeeping,
        retention: Retention,
    ) -> Result<BookkeepingProgress, DbError> {
        const NOTHING_TO_DO: BookkeepingProgress = BookkeepingProgress::Done(None);

        if options.is_off() {
            return Ok(NOTHING_TO_DO);
        }
        let Some(books) = &self.comparison.books else {
            return Ok(NOTHING_TO_DO);
        };

        let recorded = self.recording_times(db)?;
        let Some(request) = plan(options, &recorded, self.ledger, self.comparison) else {
            return Ok(NOTHING_TO_DO);
        };

        // An open message may still change the sale, and with it the figures.
        if self.waits_for_message(db)? {
            return Ok(BookkeepingProgress::Waiting);
        }

        // The same request would book nothing new, so whatever is still missing needs staff.
        let last_request = self.last_request(db)?;
        if last_request.as_ref() == Some(&request) {
            let issue = left_undone(options, &request, self.ledger, books);
            return Ok(BookkeepingProgress::Done(issue.map(Box::new)));
        }

        // The new request replaces any that has failed, and gets an operation of its own.
        let now = db.now()?;
        self.withdraw_failed_requests(db, retention, now)?;

        let operation_id = lifecycle::new_operation_id();
        let trace_id = uuid::Uuid::new_v4().simple().to_string();
        let cause = Cause {
            tenant_id: self.tenant_id,
            operation_id: &operation_id,
            trace_id: &trace_id,
            now,
            has_erp: true,
        };
        let is_queued = enqueue_notice(db, cause, self.order, Notice::BookkeepingDue(&request))?;
        if !is_queued {
            return Ok(NOTHING_TO_DO);
        }

        lifecycle::begin_command(db, cause, COMMAND, &self.order.order_id, "erp/poll")?;
        Ok(BookkeepingProgress::Queued)
    }

    /// Whether the order has an open message to the ERP. A bookkeeping request that has become a
    /// dead letter does not count, because a new request replaces it.
    fn waits_for_message(self, db: &mut Db) -> Result<bool, DbError> {
        let is_failed_request = outbox::kind
            .eq(BOOKKEEPING)
            .and(outbox::state.eq(State::DeadLetter));
        let open_messages: i64 = on_db!(db, conn => outbox::table
            .filter(outbox::tenant_id.eq(self.tenant_id))
            .filter(outbox::order_id.eq(&self.order.order_id))
            .filter(outbox::destination.eq_any(Destination::Erp.sharing()))
            .filter(outbox::state.eq_any(State::open()))
            .filter(diesel::dsl::not(is_failed_request))
            .count()
            .get_result(conn))?;

        Ok(open_messages > 0)
    }

    /// The order's newest bookkeeping request in the outbox, whatever has become of it. `None` if
    /// there is none, or if its payload cannot be read.
    fn last_request(self, db: &mut Db) -> Result<Option<BookkeepingRequest>, DbError> {
        let payload: Option<String> = on_db!(db, conn => outbox::table
            .filter(outbox::tenant_id.eq(self.tenant_id))
            .filter(outbox::order_id.eq(&self.order.order_id))
            .filter(outbox::kind.eq(BOOKKEEPING))
            .order((outbox::position.desc(), outbox::message_id.desc()))
            .select(outbox::payload)
            .first(conn)
            .optional())?;

        let Some(payload) = payload else {
            return Ok(None);
        };
        let Ok(payload) = json::parse(payload.as_bytes()) else {
            return Ok(None);
        };
        Ok(Content::read(&payload).bookkeeping)
    }

    /// Withdraws the order's bookkeeping requests that are dead letters, and completes their
    /// operations.
    fn withdraw_failed_requests(
        self,
        db: &mut Db,
        retention: Retention,
        now: Timestamp,
    ) -> Result<(), DbError> {
        let operation_ids: Vec<String> = on_db!(&mut *db, conn => diesel::update(outbox::table
            .filter(outbox::tenant_id.eq(self.tenant_id))
            .filter(outbox::order_id.eq(&self.order.order_id))
            .filter(outbox::kind.eq(BOOKKEEPING).and(outbox::state.eq(State::DeadLetter))))
            .set(outbox::state.eq(State::Withdrawn))
            .returning(outbox::operation_id)
            .get_results(conn))?;

        operation::update(
            db,
            self.tenant_id,
            &operation_ids,
            operation::Status::Succeeded,
            None,
            retention,
            now,
        )
    }

    /// Loads when the order and its refunds were recorded.
    fn recording_times(self, db: &mut Db) -> Result<RecordingTimes, DbError> {
        let order = self.order;
        let shipped_at = self.shipped_at(db)?;
        let payments = payment::of_order(db, self.tenant_id, &order.order_id)?;
        let first_payment = payments.iter().min_by_key(|payment| payment.created_at);
        let paid_at = first_payment.map(|payment| payment.created_at);

        let mut refunds = Vec::new();
        for refund in refund::of_order(db, self.tenant_id, &order.order_id)? {
            // The desk gives a refund no external id, and records neither orders nor first
            // payments. So any of these three facts shows that the refund came from the shop.
            let has_external_id = refund.external_refund_id.is_some();
            let is_from_client_of_order = refund.client_id == order.client_id;
            let is_from_client_of_payment =
                first_payment.is_some_and(|payment| payment.client_id == refund.client_id);

            refunds.push(RecordedRefund {
                id: refund.refund_id,
                at: refund.created_at,
                is_of_shop: has_external_id || is_from_client_of_order || is_from_client_of_payment,
            });
        }

        Ok(RecordingTimes {
            order_at: shipped_at.or(paid_at).unwrap_or(order.created_at),
            refunds,
        })
    }

    /// When the order's last shipment of ordered goods was recorded. `None` if nothing has shipped.
    fn shipped_at(self, db: &mut Db) -> Result<Option<Timestamp>, DbError> {
        let rows = shipment::of_orders(db, self.tenant_id, &[&self.order.order_id])?;
        let shipments = shipment::read(&rows)?;

        // A shipment that only replaces lost or broken goods lists no items, and does not count.
        let last_with_items = rows
            .iter()
            .zip(shipments)
            .filter(|(_, shipment)| !shipment.items.is_empty())
            .map(|(row, _)| row.created_at)
            .max();

        // If the order's lines have no ids, no shipment lists items. The first one counts then.
        let first = rows.iter().map(|row| row.created_at).min();
        Ok(last_with_items.or(first))
    }
}
