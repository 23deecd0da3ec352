//! The tables of an order: one module for each, with its row and its queries.
//!
//! A command changes an order's state through [`Update`](super::Update), and not through these.

use crate::db::Timestamp;
use crate::id::{ClientId, OperationId, TenantId};

pub(crate) mod condition;
pub mod correction;
pub mod manual_booking;
pub mod order;
pub mod order_check;
pub mod payment;
pub mod refund;
pub mod shipment;

/// Who records an entry about an order's money, and when.
#[derive(Clone, Copy, Debug)]
pub struct Author<'a> {
    /// The tenant that owns the order.
    pub tenant_id: &'a TenantId,
    /// The client or the operator.
    pub client_id: &'a ClientId,
    /// The operation that records the entry.
    pub operation_id: &'a OperationId,
    /// When the entry is recorded.
    pub now: Timestamp,
}
