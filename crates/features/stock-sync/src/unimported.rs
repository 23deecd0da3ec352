//! The purchases that a round imports before it reads the ERP. A preview stores nothing, so it has
//! to count them itself.

use std::collections::BTreeMap;

use connector::shop::{ShopApi, ShopConnector, ShopResult, Stage};
use order_service::connections::shop::{self, Shop, snapshots};
use order_service::connections::time_zone;
use order_service::db::{Db, DbError};
use order_service::orders::rows::order;

/// The most pages of changed orders that a preview reads. With more, it only lowers quantities.
const MAX_PAGES: u32 = 20;

/// The orders that the shop has changed since its last poll.
pub(super) struct Fetched {
    /// The orders as the shop's API has returned them.
    pub(super) payloads: Vec<String>,
    /// Whether these are all of them.
    pub(super) is_complete: bool,
}

/// Fetches the shop's changed orders, without queueing them and without moving the poll's cursor.
pub(super) async fn fetch(shop: &Shop, api: &dyn ShopApi) -> ShopResult<Fetched> {
    let since = api.safe_cursor(shop.seen_until).await?;

    let mut fetched = Fetched {
        payloads: Vec::new(),
        is_complete: false,
    };
    for page in 1..=MAX_PAGES {
        let changed = api.changed_orders(since, shop::MAX_PAGE, page).await?;
        let count = i32::try_from(changed.entries());
        fetched.is_complete = count.is_ok_and(|count| count < shop::MAX_PAGE);
        fetched.payloads.extend(changed.payloads);

        if fetched.is_complete {
            break;
        }
    }
    Ok(fetched)
}

/// Those of these payloads that a round would import, by the shop's id of the order. Of several
/// payloads of one order, the last counts.
pub(super) fn purchases<'a>(
    db: &mut Db,
    shop: &Shop,
    connector: &dyn ShopConnector,
    payloads: impl Iterator<Item = &'a String>,
) -> Result<BTreeMap<String, &'a String>, DbError> {
    let latest: BTreeMap<String, &String> = payloads
        .filter_map(|payload| Some((connector.order_id(payload)?, payload)))
        .collect();

    let mut purchases = BTreeMap::new();
    for (order_id, payload) in latest {
        if is_purchase(shop, connector, payload) && !is_counted(db, shop, &order_id)? {
            purchases.insert(order_id, payload);
        }
    }
    Ok(purchases)
}

/// Whether a payload is a purchase from the shop's first day of imports or later.
fn is_purchase(shop: &Shop, connector: &dyn ShopConnector, payload: &str) -> bool {
    let Ok(snapshot) = connector.snapshot(payload, &shop.channel, &shop.settings) else {
        return false;
    };

    let first_day = connector.first_day(&shop.settings).ok().flatten();
    let start = first_day.map(|day| time_zone::start_of(shop.zone_of_first_day(), day));
    let is_too_old = snapshot
        .created_at
        .zip(start)
        .is_some_and(|(created_at, start)| created_at < start);
    snapshot.stage == Stage::Purchased && !snapshot.deleted && !is_too_old
}

/// Whether the goods of an order are subtracted anyway, because it is imported or holds stock.
fn is_counted(db: &mut Db, shop: &Shop, order_id: &str) -> Result<bool, DbError> {
    if order::by_shop_id(db, &shop.tenant_id, &shop.channel, order_id)?.is_some() {
        return Ok(true);
    }

    let row = snapshots::find(db, &shop.order_key(order_id))?;
    Ok(row.is_some_and(|row| row.holds_stock))
}
