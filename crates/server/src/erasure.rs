//! Erases personal data from the orders and from every feature that stores some, in one transaction.

use inbox::queries::retention;
use order_service::connections::shop::OrderKey;
use order_service::db::{Db, LOCK_WAIT};
use order_service::id::TenantId;
use order_service::orders::erase::{
    EraseError, EraseTarget, UNPROCESSED_EVENT, erase_orders, is_email_address,
};

/// Erases the personal data of the selected orders, and writes the reason to the audit log. Returns
/// the number of orders. Erasing an order again does no harm.
///
/// # Errors
/// An [`EraseError`]; nothing has changed. One order that is still in progress keeps all of them
/// from being erased.
pub fn erase(
    db: &mut Db,
    tenant_id: &TenantId,
    target: EraseTarget<'_>,
    reason: &str,
) -> Result<usize, EraseError> {
    // Only a database error has anything to roll back. The other errors come before the first write.
    db.transaction(LOCK_WAIT, |db| {
        match erase_everywhere(db, tenant_id, target, reason) {
            Err(EraseError::Database(error)) => Err(error),
            answer => Ok(answer),
        }
    })?
}

fn erase_everywhere(
    db: &mut Db,
    tenant_id: &TenantId,
    target: EraseTarget<'_>,
    reason: &str,
) -> Result<usize, EraseError> {
    // The inbox may hold an order of this customer that has not been imported yet.
    if let EraseTarget::Customer(customer) = target
        && is_email_address(customer)
        && let Some(order_id) = retention::find_in_progress(db, tenant_id, customer)?
    {
        return Err(EraseError::Open {
            order_id,
            why: UNPROCESSED_EVENT.to_owned(),
        });
    }

    let orders = erase_orders(db, tenant_id, target, reason)?;

    for order in &orders {
        if let Some(key) = OrderKey::of(tenant_id, order) {
            retention::erase(db, &key)?;
        }
    }

    Ok(orders.len())
}
