//! Calls to a remote system while an operator waits. Each must be safe to abandon and to repeat.

use std::fmt::Display;
use std::time::Duration;

use connector::Failure;
use connector::erp::Gateway;
use order_service::connections::connection::{self, Destination};
use order_service::problem::Problem;

use super::request::DeskContext;

/// Shorter than the usual timeout of a reverse proxy, so that the operator gets our error message.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Waits for a call. The error is a message for the operator.
pub async fn call<T, E: Display>(call: impl Future<Output = Result<T, E>>) -> Result<T, String> {
    match tokio::time::timeout(TIMEOUT, call).await {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(_) => Err(format!("no response within {} seconds", TIMEOUT.as_secs())),
    }
}

/// Calls the tenant's ERP. The outer error is the database's, and the inner one the ERP's.
pub async fn ask_erp<T>(
    context: &DeskContext,
    ask: impl AsyncFnOnce(&dyn Gateway) -> Result<T, Failure>,
) -> Result<Result<T, String>, Problem> {
    let erp = context
        .read(|db, tenant_id| connection::find(db, tenant_id, Destination::Erp))
        .await?;
    let Some(erp) = erp else {
        return Ok(Err("no ERP is connected".to_owned()));
    };
    Ok(call(async { ask(&*context.gateways().open(&erp)?).await }).await)
}
