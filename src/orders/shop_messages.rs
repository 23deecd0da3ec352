//! Lists and discards the messages that a shop has yet to receive, when that shop is removed.

use std::slice;

use connector::Failure;
use diesel::prelude::*;
use diesel::sql_types::Text;

use super::rows::order;
use super::transition::{self, Transition};
use crate::connections::connection::Destination;
use crate::db::schema::outbox;
use crate::db::{Db, DbError, Timestamp};
use crate::id::{MessageId, OperationId, OrderId, TenantId};
use crate::idempotency::Retention;
use crate::on_db;
use crate::outbox::attempt::{self, Ending};
use crate::outbox::{Kind, State};

/// A message that is waiting, in flight, or a dead letter.
#[derive(Debug, QueryableByName)]
#[diesel(table_name = outbox)]
pub struct OpenMessage {
    message_id: MessageId,
    operation_id: OperationId,
    order_id: OrderId,
    trace_id: String,
    /// What it announces.
    pub kind: Kind,
    /// When it was queued.
    pub created_at: Timestamp,
    /// The reference of its order, such as `web/1042`.
    #[diesel(sql_type = Text)]
    pub order_reference: String,
}

/// Dead letters have no index, so they are found through their operations.
const OPEN: &str = "\
    SELECT m.message_id, m.operation_id, m.order_id, m.trace_id, m.kind, m.created_at, \
    o.reference AS order_reference FROM ( \
        SELECT tenant_id, message_id FROM outbox \
        WHERE tenant_id = $1 AND destination = $2 AND state IN ('waiting', 'leased') \
        UNION ALL SELECT d.tenant_id, d.message_id FROM operations AS p CROSS JOIN outbox AS d \
        WHERE p.tenant_id = $1 AND p.status = 'unresolved' AND d.tenant_id = p.tenant_id \
        AND d.operation_id = p.operation_id AND d.destination = $2 AND d.state = 'dead_letter' \
    ) AS unsent CROSS JOIN outbox AS m CROSS JOIN orders AS o \
    WHERE m.tenant_id = $1 AND m.tenant_id = unsent.tenant_id AND m.message_id = unsent.message_id \
    AND o.tenant_id = m.tenant_id AND o.order_id = m.order_id ORDER BY m.order_id, m.position";

/// The open messages to a shop, sorted by order id.
pub fn open(
    db: &mut Db,
    tenant_id: &TenantId,
    shop: Destination,
) -> Result<Vec<OpenMessage>, DbError> {
    Ok(on_db!(db, |conn| diesel::sql_query(OPEN)
        .bind::<Text, _>(tenant_id)
        .bind::<Text, _>(shop)
        .load(conn))?)
}

/// Withdraws a message and completes its operation, in the caller's transaction. Returns `false` if
/// the message was no longer open.
///
/// Discard several messages in the sequence of [`open`], which is the one in which orders are locked.
pub fn discard(
    db: &mut Db,
    tenant_id: &TenantId,
    shop: Destination,
    message: &OpenMessage,
    retention: Retention,
    now: Timestamp,
) -> Result<bool, DbError> {
    let Some(order) = order::lock(db, tenant_id, &message.order_id)? else {
        return Ok(false);
    };

    // A shop that doesn't respond nearly always has a probe in flight. Without its lease, that
    // attempt can no longer record a result.
    let still_open = outbox::table
        .find((tenant_id, &message.message_id))
        .filter(outbox::state.eq_any(State::open()));
    let withdraw = diesel::update(still_open).set((
        outbox::state.eq(State::Withdrawn),
        outbox::lease_token.eq(None::<String>),
    ));
    if on_db!(&mut *db, |conn| withdraw.execute(conn))? == 0 {
        return Ok(false);
    }

    let cut_short = Failure::Unknown("the shop was removed during this attempt".to_owned());
    let ending = Ending::of(&Err(cut_short), None);
    attempt::end(
        db,
        tenant_id,
        slice::from_ref(&message.message_id),
        &ending,
        now,
    )?;

    let transition = Transition {
        tenant_id,
        order: &order,
        operation_id: &message.operation_id,
        message_id: &message.message_id,
        kind: message.kind,
        destination: shop,
        state: State::Withdrawn,
        erp_reference: None,
        trace_id: &message.trace_id,
        failure: None,
        may_be_unread: true,
    };
    transition::apply(db, &[transition], retention, now)?;
    Ok(true)
}
