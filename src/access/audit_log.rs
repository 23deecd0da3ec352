//! The audit log: who decided what, when and why, and the [`security`] events.

use diesel::prelude::*;

use crate::connections::shop::OrderKey;
use crate::db::schema::audit_log;
use crate::db::{self, Db, DbError};
use crate::id::{ClientId, TenantId};
use crate::on_db;

pub mod security;

/// An operator's decision.
#[derive(Clone, Copy, Debug)]
pub struct Entry<'a> {
    /// The tenant whose audit log gets the entry.
    pub tenant_id: &'a TenantId,
    /// The decision's operation id, or another unique id.
    pub decision_id: &'a str,
    /// What the decision is about: the id of an operation, order, issue, connection or mapping.
    pub target: &'a str,
    /// The order that the decision concerns, by [`OrderKey::of_issues`]. An erasure finds the
    /// reason by it, because an entry outlives the operation or the issue that is its target.
    pub order: Option<&'a OrderKey>,
    /// The client, or the component of this service.
    pub who: &'a ClientId,
    /// The decision, as one word.
    pub decision: &'static str,
    /// The ERP's number for an order that was found there, the target of a mapping, or an amount.
    pub erp_reference: Option<&'a str>,
    /// The reason that the operator gave.
    pub reason: Option<&'a str>,
    /// The W3C trace of the decision.
    pub trace_id: &'a str,
    /// When the operator decided.
    pub now: db::Timestamp,
}

/// Records a decision in the transaction that applies it.
pub fn record(db: &mut Db, entry: &Entry<'_>) -> Result<(), DbError> {
    let row = (
        audit_log::tenant_id.eq(entry.tenant_id),
        audit_log::operation_id.eq(entry.decision_id),
        audit_log::target_operation_id.eq(entry.target),
        audit_log::channel.eq(entry.order.map(|key| key.channel.as_str())),
        audit_log::external_order_id.eq(entry.order.map(|key| key.external_order_id.as_str())),
        audit_log::client_id.eq(entry.who),
        audit_log::decision.eq(entry.decision),
        audit_log::erp_reference.eq(entry.erp_reference),
        audit_log::reason.eq(entry.reason),
        audit_log::trace_id.eq(entry.trace_id),
        audit_log::created_at.eq(entry.now),
    );
    on_db!(db, |conn| diesel::insert_into(audit_log::table)
        .values(row)
        .execute(conn))?;
    Ok(())
}

/// A recorded decision.
#[derive(Clone, Debug, PartialEq, Eq, Queryable, Selectable)]
#[diesel(table_name = audit_log)]
pub struct Decision {
    /// The decision's operation id, or another unique id if it was made with the CLI.
    #[diesel(column_name = operation_id)]
    pub decision_id: String,
    /// Who decided.
    pub client_id: ClientId,
    /// The decision, such as `retry`, `delivered`, `abandoned` or `hand over`.
    pub decision: String,
    /// The ERP's number for the order, if it was found there.
    pub erp_reference: Option<String>,
    /// The reason, if one was given.
    pub reason: Option<String>,
    /// When the operator decided.
    #[diesel(column_name = created_at)]
    pub at: db::Timestamp,
}

/// The decisions about these operations, orders or issues, oldest first, each with its target's id.
pub fn about(
    db: &mut Db,
    tenant_id: &TenantId,
    targets: &[String],
) -> Result<Vec<(String, Decision)>, DbError> {
    let decisions = on_db!(db, |conn| audit_log::table
        .filter(audit_log::tenant_id.eq(tenant_id))
        .filter(audit_log::target_operation_id.eq_any(targets))
        .order((audit_log::created_at, audit_log::operation_id))
        .select((audit_log::target_operation_id, Decision::as_select()))
        .load(conn));
    Ok(decisions?)
}
