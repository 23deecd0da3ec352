//! `orders.amend`: replaces the content of an order that the ERP already has, and queues the
//! change. If the ERP rejects it, because goods have shipped for example, the order keeps the new
//! content and gets the issue `change_rejected` with both values.
//!
//! This command has no route. Like `orders.put`, it takes the whole order and needs `If-Match`.

use model::order::Order;
use model::order::id::ORDER_ID;

use super::create_order::new_order;
use super::{Command, Method, Spec, cause, check_message_limit, lock_order, order_output};
use crate::body::Body;
use crate::commands::precondition::Precondition;
use crate::connectors::{self, Notice};
use crate::id::OrderId;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::issues::of_erp;
use crate::order::lifecycle;
use crate::outbox;
use crate::problem::{Code, Problem};
use crate::store::order::{self, Change, Fulfilment, OrderRow, Status};
use crate::store::shipment::Ledger;

/// The new content of an exported order, and the version that it is based on.
#[derive(Clone, Debug)]
pub struct AmendOrder {
    pub(super) order_id: OrderId,
    pub(super) precondition: Precondition,
    pub(super) order: Box<Order>,
}

impl Command for AmendOrder {
    const SPEC: Spec = Spec {
        name: "orders.amend",
        method: Method::Post,
        route: "/v1/orders/{orderId}/amend",
        scope: "orders:write",
        body: Order::SCHEMA,
        body_may_be_empty: false,
    };

    fn parse(intent: &Intent) -> Result<AmendOrder, Problem> {
        let precondition = Precondition::read(intent.if_match.as_deref(), intent.if_none_match.as_deref())?;
        Ok(AmendOrder {
            order_id: OrderId::from(intent.parameter(ORDER_ID)),
            precondition,
            order: Box::new(intent.parse()?),
        })
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let tenant_id = &tx.request.tenant_id;
        let row = lock_order(tx, &self.order_id)?;
        self.check_amendable(tx, &row)?;
        check_message_limit(tx, &row)?;
        let previous = order::whole(tx.db, tenant_id, &row)?;
        let ledger = Ledger::load(tx.db, tenant_id, &row.order_id)?;

        let has_refunded_goods =
            ledger.has_refunded_goods() || lifecycle::has_pending_withdrawal(tx.db, tenant_id, &row)?;
        let held = row.held && self.order.waits_for_payment();
        let releases_hold = row.held && !held;
        let notice =
            Notice::OrderAmended { order: &self.order, previous: &previous, has_refunded_goods, releases_hold };
        let has_message = outbox::enqueue_notice(tx.db, cause(tx), &row, notice)?;
        order::replace(tx.db, &row, &new_order(tx, &row.order_id, &self.order))?;
        // An order of virtual products may have goods now. If not, the next poll finishes it again.
        let has_new_lines = self.order.items.len() > previous.items.len();
        let fulfilment = (has_new_lines && ledger.shipments.is_empty()).then_some(Fulfilment::Open);
        let change = Change { status: Some(Status::Confirmed), held: Some(held), fulfilment, ..Change::default() };
        order::change(tx.db, tenant_id, &row, &change, tx.now)?;
        of_erp::review_money(tx.db, tenant_id, &row.order_id)?;
        Ok(order_output(row.order_id, Status::Confirmed, has_message))
    }
}

impl AmendOrder {
    fn check_amendable(&self, tx: &mut Tx<'_>, old: &OrderRow) -> Result<(), CommandError> {
        let is_current =
            matches!(&self.precondition, Precondition::Version(tags) if tags.contains(&old.version.to_string()));
        let (code, detail) = if !is_current {
            (Code::PreconditionFailed, "The order has changed since you read it.")
        } else if old.channel != self.order.channel_or_empty() || old.external_order_id != self.order.external_order_id
        {
            (Code::OrderIdentityFixed, "The order has a different channel or externalOrderId.")
        } else if old.status != Status::Confirmed {
            (Code::OrderNotReplaceable, "Only an order that the ERP has can be amended.")
        } else if old.erased_at.is_some() {
            (Code::OrderNotReplaceable, "The order's personal data was erased, so it can no longer change.")
        } else if old.currency != self.order.currency {
            (Code::CurrencyMismatch, "The currency of an exported order cannot change.")
        } else if !connectors::capabilities(tx.db, &tx.request.tenant_id)?.amends {
            (Code::OrderNotReplaceable, "This kind of ERP cannot change an order.")
        } else {
            return Ok(());
        };
        Err(Problem::about_order(code, detail, &old.order_id).into())
    }
}
