//! `order-service erase`: removes a customer's personal data.

use std::io::{Write, stdout};

use clap::Args;
use order_service::config::Config;
use order_service::id::{OrderId, TenantId};
use order_service::orders::erase::EraseTarget;

use super::{CliError, open_existing};
use crate::erasure;

#[derive(Args)]
pub(crate) struct Erase {
    /// The tenant that owns the orders.
    #[arg(long)]
    tenant: TenantId,
    #[command(flatten)]
    selection: Selection,
    /// The reason, for the audit log. Do not name the person.
    #[arg(long)]
    reason: String,
}

#[derive(Args)]
#[group(required = true, multiple = false)]
struct Selection {
    /// Erase one order, by its id.
    #[arg(long)]
    order: Option<OrderId>,
    /// Erase all orders of a customer, by the shop's customerId or by email address.
    #[arg(long)]
    customer: Option<String>,
}

/// Erases the orders and prints their number.
pub(crate) fn run(config: &Config, args: &Erase) -> Result<(), CliError> {
    let target = match (&args.selection.order, &args.selection.customer) {
        (Some(order_id), _) => EraseTarget::Order(order_id),
        (None, customer) => EraseTarget::Customer(customer.as_deref().unwrap_or_default()),
    };
    let orders = erasure::erase(
        &mut open_existing(config)?,
        &args.tenant,
        target,
        &args.reason,
    )?;
    writeln!(
        stdout(),
        "{orders} orders erased; backups, logs, the shop and the ERP may still hold the data"
    )?;
    Ok(())
}
