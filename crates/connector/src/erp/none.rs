//! The kind `none`, for a tenant without an ERP. Its commands enqueue no messages, and those that
//! were already waiting end here without being sent.

use model::time::Timestamp;

use super::{Access, Driver, Failure, Gateway, MessageType, Outgoing, Pending, Receipt, Verification};
use crate::Settings;

/// The connection kind of a tenant without an ERP. Without any connection, messages wait instead.
pub const KIND: &str = "none";

/// The driver of the kind `none`.
pub struct NoErpDriver;

impl Driver for NoErpDriver {
    fn name(&self) -> &'static str {
        KIND
    }

    fn is_remote(&self) -> bool {
        false
    }

    fn open(&self, _: Settings<'_>, _: &Access) -> Result<Box<dyn Gateway>, Failure> {
        Ok(Box::new(NoErp))
    }
}

struct NoErp;

impl Gateway for NoErp {
    fn verification(&self, _: MessageType) -> Verification {
        Verification::Manual
    }

    fn ping(&self, _: Timestamp) -> Pending<'_, String> {
        Box::pin(async { Ok("this tenant is configured without an ERP; its orders are not exported".to_owned()) })
    }

    fn find<'a>(&'a self, _: &'a Outgoing) -> Pending<'a, Option<Receipt>> {
        Box::pin(async { Ok(None) })
    }

    fn send<'a>(&'a self, _: &'a Outgoing) -> Pending<'a, Receipt> {
        Box::pin(async { Err(Failure::NoDestination) })
    }
}
