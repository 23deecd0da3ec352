//! What a command has done, where its name does not say.
//!
//! `orders.put` creates an order or edits it, and `orders.hold` begins a hold or ends it. The
//! command's operation and its message tell which, and what an edit has changed.

use std::collections::HashMap;

use connector::erp::{Content, MessageType};
use diesel::prelude::*;
use inbox::plan::InboxCommand;
use model::json;
use model::order::diff::{self, OrderChange};
use order_service::db::schema::{operations, outbox};
use order_service::db::{Db, DbError, Unprepared};
use order_service::id::{MessageId, OperationId, TenantId};
use order_service::on_db;
use order_service::orders::history::{EventData, HistoryEvent};
use order_service::outbox::Kind;

use crate::queries::MessageSummary;

/// Only this many of the newest versions of an order are compared, because each can be a megabyte.
const MAX_VERSIONS: usize = 20;

/// What a command has done.
pub enum Effect {
    /// It has created the order.
    Created,
    /// It has ended a hold.
    Resumed,
    /// It has edited the order. The list is not empty.
    Changed(Vec<OrderChange>),
}

/// The effects that are known, by operation id.
pub type Effects = HashMap<OperationId, Effect>;

/// Finds the effects of an order's commands. `messages` are those of the events' operations.
pub fn read(
    db: &mut Db,
    tenant_id: &TenantId,
    events: &[HistoryEvent],
    messages: &[MessageSummary],
) -> Result<Effects, DbError> {
    let mut effects = Effects::new();

    let ambiguous = operations_of(events, &["orders.put", "orders.hold"]);
    let found: Vec<(OperationId, String, i32, String)> = on_db!(&mut *db, |conn| Unprepared(
        operations::table
            .filter(operations::tenant_id.eq(tenant_id))
            .filter(operations::operation_id.eq_any(&ambiguous))
            .select((
                operations::operation_id,
                operations::command,
                operations::response_status,
                operations::idempotency_key,
            ))
    )
    .load(conn))?;

    for (operation_id, command, response_status, key) in found {
        let has_released = messages.iter().any(|message| {
            message.operation_id == operation_id
                && message.kind == Kind::Erp(MessageType::OrderReleased)
        });

        let is_release = matches!(InboxCommand::of_key(&key), Some(InboxCommand::Release(_)));

        if response_status == 201 {
            effects.insert(operation_id, Effect::Created);
        } else if command == "orders.hold" && (has_released || is_release) {
            effects.insert(operation_id, Effect::Resumed);
        }
    }

    if !operations_of(events, &["orders.put", "orders.amend"]).is_empty() {
        effects.extend(edits(db, tenant_id, messages)?);
    }
    Ok(effects)
}

fn operations_of<'a>(events: &'a [HistoryEvent], commands: &[&str]) -> Vec<&'a OperationId> {
    let mut operation_ids = Vec::new();
    for event in events {
        if let EventData::Command { name, .. } = &event.data
            && commands.contains(&name.as_str())
        {
            operation_ids.push(&event.operation_id);
        }
    }
    operation_ids
}

/// Compares the versions of the order that its messages carry. An edit that the ERP is not sent has
/// no message, and neither has an erased order a content.
fn edits(
    db: &mut Db,
    tenant_id: &TenantId,
    messages: &[MessageSummary],
) -> Result<Effects, DbError> {
    let amendment = Kind::Erp(MessageType::OrderAmended);
    let mut versions: Vec<&MessageSummary> = messages
        .iter()
        .filter(|message| message.kind.is_export() || message.kind == amendment)
        .collect();
    versions.sort_by_key(|message| message.created_at);

    let mut edits = Effects::new();
    let mut last_version = None;
    for message in &versions[versions.len().saturating_sub(MAX_VERSIONS)..] {
        let Some(content) = content_of(db, tenant_id, &message.message_id)? else {
            continue;
        };

        // An amendment has the order before the edit. An export replaces the export before it.
        let before = content.previous.or(last_version);
        if let (Some(before), Some(after)) = (&before, &content.order) {
            let changes = diff::between(before, after);
            if !changes.is_empty() {
                edits.insert(message.operation_id.clone(), Effect::Changed(changes));
            }
        }
        last_version = content.order;
    }
    Ok(edits)
}

fn content_of(
    db: &mut Db,
    tenant_id: &TenantId,
    message_id: &MessageId,
) -> Result<Option<Content>, DbError> {
    let query = outbox::table
        .filter(outbox::tenant_id.eq(tenant_id))
        .filter(outbox::message_id.eq(message_id))
        .select(outbox::payload);
    let payload: Option<String> = on_db!(db, |conn| query.first(conn).optional())?;

    let payload = payload.and_then(|payload| json::parse(payload.as_bytes()).ok());
    Ok(payload.as_ref().map(Content::read))
}
