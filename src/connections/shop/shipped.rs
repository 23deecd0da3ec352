//! Orders that their shop calls shipped, and whose goods are still open here.
//!
//! A status counts only if the order reached it after the shop [said](ShippedStatuses) what it
//! means. Staff may have dealt with earlier orders in some other way, so an operator decides.

use connector::shop::ShippedStatuses;
use diesel::dsl::sql;
use diesel::prelude::*;
use diesel::sql_types::Bool;
use ledger::Fulfilment;

use super::{OrderKey, Shop};
use crate::db::schema::{orders, shop_orders, shops};
use crate::db::{Db, DbError, Timestamp};
use crate::id::TenantId;
use crate::orders::rows::order::OrderRow;
use crate::{of_order, on_db, text_enum};

text_enum! {
    /// What has been decided about the goods of an order that its shop calls shipped.
    pub enum ShopShipment {
        /// They have left, and the ERP is to record that.
        Confirmed = "confirmed",
        /// They have left, but more were added before the ERP had recorded that.
        Raised = "raised",
        /// The ERP's records are left to staff.
        LeftToStaff = "left_to_staff",
    }
}

/// A shop's statement that the open goods of an order have left, or may have.
#[derive(Clone, Debug)]
pub struct Claim {
    /// The order's shop.
    pub shop: Shop,
    /// `None` until an operator has decided.
    pub decision: Option<ShopShipment>,
    /// When the shop last changed the order.
    pub changed_at: Timestamp,
    /// When that change arrived here.
    pub received_at: Timestamp,
}

/// Finds the claim about an order, if there is one.
pub fn claim(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
) -> Result<Option<Claim>, DbError> {
    type Row = (
        Option<String>,
        Option<ShopShipment>,
        Option<Timestamp>,
        Timestamp,
    );

    let Some(key) = OrderKey::of(tenant_id, order) else {
        return Ok(None);
    };
    if order.fulfilment == Fulfilment::Shipped {
        return Ok(None);
    }

    let found: Option<Row> = on_db!(&mut *db, |conn| of_order!(shop_orders, key)
        .filter(shop_orders::deleted_at.is_null())
        .select((
            shop_orders::status,
            shop_orders::shipment,
            shop_orders::modified_at,
            shop_orders::received_at
        ))
        .first(conn)
        .optional())?;
    let Some((Some(status), decision, modified_at, received_at)) = found else {
        return Ok(None);
    };
    let Some(shop) = super::find(db, tenant_id, &order.channel)? else {
        return Ok(None);
    };

    let statuses = ShippedStatuses::read(&shop.settings);
    let has_status = match decision {
        // The inbox withdraws a decision if the shop takes it back, and a later status doesn't.
        Some(_) => !statuses.candidates().is_empty(),
        // After a shipment, the status may be from that one, and the goods were added since.
        None => {
            order.fulfilment == Fulfilment::Open && statuses.candidates().contains(&status.as_str())
        }
    };

    Ok(has_status.then(|| Claim {
        shop,
        decision,
        changed_at: modified_at.unwrap_or(received_at).min(received_at),
        received_at,
    }))
}

/// Call this with a locked order as it was before the ERP's shipment. Returns whether its shop has
/// announced that shipment already. The last shipment uses the claim up, so it can't cover goods
/// that are added later.
pub(crate) fn settle(
    db: &mut Db,
    tenant_id: &TenantId,
    order: &OrderRow,
    is_last: bool,
) -> Result<bool, DbError> {
    let Some(claim) = claim(db, tenant_id, order)? else {
        return Ok(false);
    };

    if is_last && claim.decision.is_some() {
        decide(db, &OrderKey::of_issues(tenant_id, order), None)?;
    }
    Ok(ShippedStatuses::read(&claim.shop.settings).is_known())
}

/// What has been decided about an order.
pub fn decision(db: &mut Db, key: &OrderKey) -> Result<Option<ShopShipment>, DbError> {
    let found: Option<Option<ShopShipment>> = on_db!(db, |conn| of_order!(shop_orders, key)
        .select(shop_orders::shipment)
        .first(conn)
        .optional())?;
    Ok(found.flatten())
}

/// Stores or withdraws the decision about an order.
pub fn decide(db: &mut Db, key: &OrderKey, decision: Option<ShopShipment>) -> Result<(), DbError> {
    on_db!(db, |conn| diesel::update(of_order!(shop_orders, key))
        .set(shop_orders::shipment.eq(decision))
        .execute(conn))?;
    Ok(())
}

/// A paid order with a [`Claim`] that nobody has decided about.
#[derive(Clone, Debug, Queryable)]
pub(crate) struct Undecided {
    pub(crate) external_order_id: String,
    pub(crate) reference: String,
    pub(crate) created_at: Timestamp,
}

/// The undecided orders of a shop, oldest first.
pub(crate) fn undecided(db: &mut Db, shop: &Shop) -> Result<Vec<Undecided>, DbError> {
    let statuses = ShippedStatuses::read(&shop.settings);
    let its_snapshot = shop_orders::tenant_id
        .eq(orders::tenant_id)
        .and(shop_orders::channel.eq(orders::channel))
        .and(orders::external_order_id.eq(shop_orders::external_order_id.nullable()));

    Ok(on_db!(db, |conn| orders::table
        .inner_join(shop_orders::table.on(its_snapshot))
        .filter(orders::tenant_id.eq(&shop.tenant_id))
        .filter(sql::<Bool>("orders.to_ship_since IS NOT NULL"))
        .filter(orders::channel.eq(&shop.channel))
        .filter(orders::fulfilment.eq(Fulfilment::Open.as_str()))
        .filter(shop_orders::status.eq_any(statuses.candidates()))
        .filter(shop_orders::shipment.is_null())
        .filter(shop_orders::deleted_at.is_null())
        .order(orders::created_at)
        .select((
            shop_orders::external_order_id,
            orders::reference,
            orders::created_at
        ))
        .load(conn))?)
}

/// Stores in a locked shop's settings whether its staff ship from there.
pub(crate) fn set_ships(db: &mut Db, shop: &Shop, ships: bool) -> Result<(), DbError> {
    let row = shops::table.find((&shop.tenant_id, &shop.channel));
    let settings = shops::settings.eq(ShippedStatuses::answer(&shop.settings, ships));
    on_db!(db, |conn| diesel::update(row).set(settings).execute(conn))?;
    Ok(())
}
