//! `orders.amend`: replaces the content of an order that the ERP already has, and queues the
//! change. If the ERP rejects it, or cannot change a sale at all, the order keeps the new content
//! and gets the issue `change_rejected` with both values.
//!
//! This command has no route. Like `orders.put`, it takes the whole order and needs `If-Match`.

use model::ledger::LedgerEvent;
use model::order::Order;
use model::order::id::ORDER_ID;

use super::create_order::new_order;
use super::{Command, Method, Spec, cause, check_message_limit, lock_order, order_output};
use crate::body::Body;
use crate::commands::precondition::Precondition;
use crate::id::OrderId;
use crate::idempotency::fingerprint::Intent;
use crate::idempotency::response::{CommandError, CommandOutput};
use crate::idempotency::tx::Tx;
use crate::order::Update;
use crate::problem::{Code, Problem};
use crate::store::order::{self, OrderRow};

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
        let precondition =
            Precondition::read(intent.if_match.as_deref(), intent.if_none_match.as_deref())?;
        Ok(AmendOrder {
            order_id: OrderId::from(intent.parameter(ORDER_ID)),
            precondition,
            order: Box::new(intent.parse()?),
        })
    }

    fn execute(self, tx: &mut Tx<'_>) -> Result<CommandOutput, CommandError> {
        let row = lock_order(tx, &self.order_id)?;
        self.check_amendable(&row)?;
        let update = Update::new(
            tx.db,
            &tx.request.tenant_id,
            &row,
            LedgerEvent::Amended(self.order),
        )?;
        check_message_limit(tx, &row)?;
        let has_message = update.notify_erp(tx.db, cause(tx))?;
        order::replace(
            tx.db,
            &row,
            &new_order(tx, &row.order_id, update.after().order()),
        )?;
        update.save(tx.db, tx.now)?;
        Ok(order_output(self.order_id, update.status(), has_message))
    }
}

impl AmendOrder {
    fn check_amendable(&self, old: &OrderRow) -> Result<(), CommandError> {
        let is_current = matches!(&self.precondition, Precondition::Version(tags) if tags.contains(&old.version.to_string()));
        let (code, detail) = if !is_current {
            (
                Code::PreconditionFailed,
                "The order has changed since you read it.",
            )
        } else if old.channel != self.order.channel_or_empty()
            || old.external_order_id != self.order.external_order_id
        {
            (
                Code::OrderIdentityFixed,
                "The order has a different channel or externalOrderId.",
            )
        } else if old.erased_at.is_some() {
            (
                Code::OrderNotReplaceable,
                "The order's personal data was erased, so it can no longer change.",
            )
        } else {
            return Ok(());
        };
        Err(Problem::about_order(code, detail, &old.order_id).into())
    }
}
