//! The carrier of an order, which Odoo calls a delivery method. Odoo copies it from the sale to every
//! delivery order.

use connector::Failure;
use model::order::Order;
use serde_json::json;

use crate::instructions::shipping_method;
use crate::record::{SALE, ids};
use crate::session::Session;

/// The id of the carrier that has the name of the order's shipping line.
pub(crate) async fn of_order(session: &Session<'_>, order: &Order) -> Result<Option<i64>, Failure> {
    let api = &session.api;
    let Some(method) = shipping_method(order).map(str::to_lowercase) else {
        return Ok(None);
    };

    let are_carriers_enabled = api.field(SALE, "carrier_id").await?.is_some();
    if !are_carriers_enabled {
        return Ok(None);
    }

    let mut carriers = api.search("delivery.carrier", json!([]), &["name"]).await?;
    carriers.retain(|carrier| {
        carrier
            .text("name")
            .is_some_and(|name| name.trim().to_lowercase() == method)
    });
    Ok(ids(&carriers).first().copied())
}
