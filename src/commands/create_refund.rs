//! `refunds.create`: records money returned to the customer. The refund, the order's refunded
//! amount and the outbox message for the ERP commit together.

use model::order::Order;
use rust_decimal::Decimal;
use sha2::{Digest, Sha256};

use super::{Command, Method, Spec, cause, lock_order};
use crate::body::{Body, Violations, code};
use crate::connectors::{Notice, RefundNotice};
use crate::db::DbError;
use crate::id::{OrderId, TenantId};
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::issues::{IssueCode, of_erp};
use crate::json::Json;
use crate::money::{exact, sum};
use crate::outbox;
use crate::problem::{Code, Links, Problem};
use crate::store::order::{self, Change, Fulfilment, OrderRow, Status};
use crate::store::refund::{self, Refund, RefundRow};
use crate::store::shipment::{self, Ledger};

/// Limits per order, because each message to the ERP repeats all earlier refunds.
const MAX_REFUNDS: usize = 100;
const MAX_REFUNDED_LINES: usize = 2_000;

/// The limit on an order's refund messages, in MiB. Each contains the whole order, and a
/// cancellation rewrites them all.
const MAX_MESSAGES_MIB: i64 = 8;

/// The refund to record.
#[derive(Clone, Debug)]
pub struct CreateRefund(Refund);

impl Command for CreateRefund {
    const SPEC: Spec = Spec {
        name: "refunds.create",
        method: Method::Post,
        route: "/v1/refunds",
        scope: "payments:write",
        body: Refund::SCHEMA,
        body_may_be_empty: false,
    };

    fn parse(intent: &Intent) -> Result<CreateRefund, Problem> {
        intent.parse().map(CreateRefund)
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        // The lock serializes the refunds of one order, so each sees the earlier ones.
        let order = lock_order(tx, &OrderId::from(&self.0.order_id))?;
        let known = refund::of_order(tx.db, &tx.request.tenant_id, &order.order_id)?;
        self.reject_duplicate(&order, &known)?;
        let earlier = self.earlier(&order, &known)?;
        reject_large_messages(tx, &order)?;
        self.reject_other_currency(&order)?;
        self.reject_unknown_lines(tx, &order)?;
        let refunded = self.refunded_with(&order)?;
        let refund_id = self.refund_id(&tx.request.tenant_id, &order);
        let row = RefundRow {
            tenant_id: tx.request.tenant_id.clone(),
            refund_id: refund_id.clone(),
            order_id: order.order_id.clone(),
            client_id: tx.request.client_id.clone(),
            operation_id: tx.request.operation_id.clone(),
            external_refund_id: self.0.external_refund_id.clone(),
            document: self.0.to_json().to_string(),
            created_at: tx.now,
        };
        refund::insert(tx.db, row)?;
        self.update_order(tx, &order, &known, refunded)?;
        let whole = order::whole(tx.db, &tx.request.tenant_id, &order)?;
        let notice = RefundNotice { refund_id: &refund_id, refund: &self.0, earlier: &earlier, order: &whole };
        let has_message = outbox::enqueue_refund(tx.db, cause(tx), &order, Notice::RefundCreated(notice))?;
        Ok(CommandOutput {
            status: 201,
            state: "refunded",
            id_field: "refundId",
            path: refund_path(&refund_id),
            id: refund_id,
            order_id: Some(order.order_id),
            has_message,
        })
    }
}

/// The path of a refund.
#[must_use]
pub fn refund_path(refund_id: &str) -> String {
    format!("/v1/refunds/{refund_id}")
}

fn reject_large_messages(tx: &mut Tx<'_>, OrderRow { order_id, .. }: &OrderRow) -> Result<(), CommandError> {
    if outbox::bytes_of_refunds(tx.db, &tx.request.tenant_id, order_id)? < MAX_MESSAGES_MIB << 20 {
        return Ok(());
    }
    let detail =
        format!("This order's refund messages have reached {MAX_MESSAGES_MIB} MiB. Create the credit note in the ERP.");
    Err(Problem::about_order(Code::RefundTooHigh, detail, order_id).into())
}

impl CreateRefund {
    /// Stores the new sum. Refunding the rest of a partly shipped order finishes it, and a refund
    /// ends the issues that asked for one.
    fn update_order(
        &self,
        tx: &mut Tx<'_>,
        order: &OrderRow,
        known: &[RefundRow],
        refunded: Decimal,
    ) -> Result<(), DbError> {
        let tenant_id = &tx.request.tenant_id;
        let gross = order::read::<Order>(&order.document)?.gross();
        let is_in_full = gross == Some(refunded);
        let has_nothing_open = order.fulfilment != Fulfilment::Open && {
            let shipments = shipment::read(&shipment::of_orders(tx.db, tenant_id, &[&order.order_id])?)?;
            let refunds = [refund::read(known)?, vec![self.0.clone()]].concat();
            Ledger { shipments, refunds }.has_nothing_open(&order::whole(tx.db, tenant_id, order)?)
        };
        // An order that is refunded in full is called off, not finished.
        let fulfilment = (has_nothing_open && !is_in_full).then_some(Fulfilment::Shipped);
        let refunded = refunded.normalize().to_string();
        let change = Change { refunded_amount: Some(&refunded), fulfilment, ..Change::default() };
        order::change(tx.db, tenant_id, order, &change, tx.now)?;

        if is_in_full {
            let ended = [IssueCode::ShortDelivery, IssueCode::GoodsReturned, IssueCode::CancelledAfterShipping];
            of_erp::set(tx.db, tenant_id, order, &ended, &[])?;
        } else if has_nothing_open {
            of_erp::set(tx.db, tenant_id, order, &[IssueCode::ShortDelivery], &[])?;
        }
        let (paid, _) = order.paid_and_refunded()?;
        if order.status == Status::Cancelled || gross.is_some_and(|gross| paid > gross) {
            of_erp::review_money(tx.db, tenant_id, &order.order_id)?;
        }
        Ok(())
    }

    /// The ERP identifies a refund by this id. It is derived from `externalRefundId` if there is
    /// one, so that a resubmission after a restore creates no second credit note.
    fn refund_id(&self, tenant_id: &TenantId, order: &OrderRow) -> String {
        let Some(external_id) = &self.0.external_refund_id else {
            return format!("ref_{}", uuid::Uuid::now_v7().simple());
        };
        let name = Json::Array([tenant_id.as_str(), &order.reference, external_id].map(Json::from).into());
        format!("ref_{}", hex::encode(&Sha256::digest(name.to_string())[..16]))
    }

    /// Checked before the amount, so that a duplicate is not reported as too high.
    fn reject_duplicate(&self, order: &OrderRow, known: &[RefundRow]) -> Result<(), CommandError> {
        let Some(external_id) = &self.0.external_refund_id else { return Ok(()) };
        let existing = known.iter().find(|known| known.external_refund_id.as_ref() == Some(external_id));
        let Some(existing) = existing else { return Ok(()) };
        let detail = "A refund with this externalRefundId was recorded with another idempotency key.";
        let problem = Problem::about_order(Code::DuplicateRefund, detail, &order.order_id);
        let links: Links = problem.links.clone().with("refund", refund_path(&existing.refund_id));
        Err(Problem { links, ..problem }.into())
    }

    /// The earlier refunds. Rejects this refund if the order has reached its limits.
    fn earlier(&self, order: &OrderRow, known: &[RefundRow]) -> Result<Vec<Refund>, CommandError> {
        let earlier = refund::read(known)?;
        let lines: usize = earlier.iter().chain([&self.0]).map(|refund| refund.items.len()).sum();
        if earlier.len() >= MAX_REFUNDS || lines > MAX_REFUNDED_LINES {
            let detail = format!(
                "An order can have {MAX_REFUNDS} refunds with {MAX_REFUNDED_LINES} lines in total. Create the credit note in the ERP."
            );
            return Err(Problem::about_order(Code::RefundTooHigh, detail, &order.order_id).into());
        }
        Ok(earlier)
    }

    fn reject_other_currency(&self, order: &OrderRow) -> Result<(), CommandError> {
        if order.currency == self.0.currency {
            return Ok(());
        }
        let detail = format!("The order is in {}, the refund in {}.", order.currency, self.0.currency);
        Err(Problem::about_order(Code::CurrencyMismatch, detail, &order.order_id).into())
    }

    fn reject_unknown_lines(&self, tx: &mut Tx<'_>, order: &OrderRow) -> Result<(), CommandError> {
        if self.0.items.is_empty() {
            return Ok(());
        }
        let Order { items, .. } = order::whole(tx.db, &tx.request.tenant_id, order)?;
        let mut violations = Violations::default();
        for (index, refunded) in self.0.items.iter().enumerate() {
            if items.iter().all(|line| line.line_id.as_ref() != Some(&refunded.line_id)) {
                let message = "The order has no line with this lineId.";
                violations.add(format!("/items/{index}/lineId"), code::UNKNOWN_LINE, message);
            }
        }
        if violations.is_empty() { Ok(()) } else { Err(Problem::invalid(violations.into_vec()).into()) }
    }

    /// The order's refunded amount including this refund. Rejects more than the gross total, or
    /// more than the paid amount if the order has no total.
    fn refunded_with(&self, order: &OrderRow) -> Result<Decimal, CommandError> {
        let unreadable = || DbError::Bug("the amounts of a stored order cannot be read".to_owned());
        let before = exact(&order.refunded_amount).ok_or_else(unreadable)?;
        let refunded = sum([Some(before), Some(self.0.amount)]).ok_or_else(unreadable)?;
        let (limit, what) = match order::read::<Order>(&order.document)?.gross() {
            Some(gross) => (gross, "the order's total"),
            None => (exact(&order.paid_amount).ok_or_else(unreadable)?, "the paid amount"),
        };
        if refunded <= limit {
            return Ok(refunded);
        }
        let rest = (limit - before).max(Decimal::ZERO).normalize();
        let detail = format!("Only {rest} {} of {what} can still be refunded.", order.currency);
        Err(Problem::about_order(Code::RefundTooHigh, detail, &order.order_id).into())
    }
}
