//! Asks a shop whether it was restored from a backup, before the next poll has found that out.
//!
//! A restore loses the refund of order 7, and that order is completed a minute later. Its snapshot
//! has a new date and no refund, exactly as if staff had deleted the refund. Only the shop's other
//! orders tell the two apart: after a restore, some of them have vanished or have an earlier date.

use connector::shop::ShopResult;
use order_service::connections::shop::{Shop, snapshots};
use order_service::db::{Db, DbError, Timestamp};

use super::queries::{applied_snapshots, event_queue};
use super::{Inbox, connector_of};

/// How many of the orders that the shop has changed last are compared. They fit one request.
const COMPARED_ORDERS: i64 = 100;

/// An order as it was last applied.
struct KnownOrder {
    order_id: String,
    modified_at: Option<Timestamp>,
}

impl Inbox {
    /// Whether the shop has lost an order, or a change of an order, other than `order_id`.
    ///
    /// A shop that does not respond counts as not restored, because an outage of its API must not
    /// hold up the changes that its webhook events bring.
    pub(super) async fn has_lost_other_orders(
        &self,
        shop: &Shop,
        order_id: &str,
    ) -> Result<bool, DbError> {
        let mut others = self.read(shop, last_changed_orders).await?;
        others.retain(|other| other.order_id != order_id);
        if others.is_empty() {
            return Ok(false);
        }

        match self.has_lost_any(shop, &others).await {
            Ok(has_lost_any) => Ok(has_lost_any),
            Err(error) => {
                log::warn!(tenant = shop.tenant_id.as_str(), shop = shop.channel.as_str(), error:% = error; "shop could not be checked for a restore");
                Ok(false)
            }
        }
    }

    /// Whether one of these orders has vanished from the shop, or has an earlier date there.
    async fn has_lost_any(&self, shop: &Shop, known: &[KnownOrder]) -> ShopResult<bool> {
        let connector = connector_of(shop)?;
        let api = self.apis.open(shop)?;

        let order_ids: Vec<String> = known.iter().map(|one| one.order_id.clone()).collect();
        let listed = api.stages(&order_ids).await?;

        for order in known {
            if let Some(in_shop) = listed.iter().find(|one| one.order_id == order.order_id) {
                if in_shop.modified_at.is_some() && in_shop.modified_at < order.modified_at {
                    return Ok(true);
                }
                continue;
            }

            // The shop does not list an order in its trash either, but still returns its status.
            let Some(payload) = api.order(&order.order_id).await? else {
                // The shop's database is failing, which proves nothing.
                return Ok(false);
            };
            let fetched = connector.snapshot(&payload, &shop.channel, &shop.settings);
            if fetched.is_ok_and(|snapshot| snapshot.deleted && snapshot.status.is_empty()) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// The orders that the shop has changed last. An order with a later webhook event is left out,
/// because that event may announce its deletion.
fn last_changed_orders(db: &mut Db, shop: &Shop) -> Result<Vec<KnownOrder>, DbError> {
    let mut known = Vec::new();

    for order_id in applied_snapshots::last_changed(db, shop, 0, COMPARED_ORDERS)? {
        let key = shop.order_key(&order_id);
        let Some(row) = snapshots::find(db, &key)? else {
            continue;
        };

        if !event_queue::has_webhook_after(db, &key, row.received_at)? {
            known.push(KnownOrder {
                order_id,
                modified_at: row.modified_at,
            });
        }
    }
    Ok(known)
}
