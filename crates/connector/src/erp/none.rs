//! The kind `none`, for a tenant without an ERP. Its commands enqueue no messages, and those that
//! were already waiting end here without being sent.

use async_trait::async_trait;
use model::time::Timestamp;

use super::{Access, Driver, Failure, Gateway, MessageType, Outgoing, Receipt, Verification};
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

#[async_trait]
impl Gateway for NoErp {
    fn verification(&self, _: MessageType) -> Verification {
        Verification::Manual
    }

    async fn ping(&self, _: Timestamp) -> Result<String, Failure> {
        Ok("this tenant is configured without an ERP; its orders are not exported".to_owned())
    }

    async fn find(&self, _: &Outgoing) -> Result<Option<Receipt>, Failure> {
        Ok(None)
    }

    async fn send(&self, _: &Outgoing) -> Result<Receipt, Failure> {
        Err(Failure::NoDestination)
    }
}
