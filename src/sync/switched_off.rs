//! A shop that has switched its webhooks off. A few purchases during our outage make it do so, and only a person switches them on.

use std::time::Duration;

use super::ask::{Asker, NoAnswer, hooks};
use super::looks::update;
use crate::db::{Db, DbError, Pools};
use crate::shop::delivery::{self, Delivery};
use crate::shop::{self, Shop, Way};

/// How often such a shop is asked. Each look costs it five questions or more, and it may go on for days.
const INTERVAL: Duration = Duration::from_secs(30);

/// How often the same answer about an order is kept meanwhile.
const KEPT_AGAIN_AFTER: Duration = Duration::from_mins(5);

fn is_off(shop: &Shop) -> bool {
    shop.webhook_fault.as_ref().is_some_and(|known| known.starts_with(shop::WEBHOOK_OFF))
}

/// Writes down whether the shop has switched a webhook off.
pub(super) async fn check(pools: &Pools, asker: &Asker, shop: &Shop) -> Result<(), NoAnswer> {
    let hooks = match hooks(asker, shop).await {
        Ok(hooks) => hooks,
        // It may have switched them off just now.
        Err(error) if is_off(shop) || error.is_of_a_slow_shop() => {
            // A shop that says how long to wait gets that time.
            let Some(pause) = error.pause(Duration::ZERO) else { return Ok(()) };
            return Ok(update(pools, shop, move |db, shop| shop::look_after(db, shop, pause.max(INTERVAL))).await?);
        }
        // A key that may read orders need not see webhooks.
        Err(_) => return Ok(()),
    };
    let off: Vec<String> = hooks.into_iter().filter(|(_, status)| status != "active").map(|(topic, _)| topic).collect();
    let fault = (!off.is_empty()).then(|| {
        format!(
            "{} for {}. Switch it on in WooCommerce > Settings > Advanced > Webhooks.",
            shop::WEBHOOK_OFF,
            off.join(", ")
        )
    });
    if fault.is_some() || is_off(shop) {
        let write = move |db: &mut Db, shop: &Shop| {
            shop::set_fault(db, shop, Way::Webhook, fault.as_deref())?;
            if fault.is_some() { shop::look_after(db, shop, INTERVAL) } else { Ok(()) }
        };
        update(pools, shop, write).await?;
    }
    Ok(())
}

/// Says whether one of these frequent looks has fetched an order as it was just before: to keep each copy would use up the shop's quota.
/// The last copy then asks its open question again.
pub(super) fn use_last_copy(db: &mut Db, shop: &Shop, id: &str, body: &str) -> Result<bool, DbError> {
    if !is_off(shop) {
        return Ok(false);
    }
    let now = db.now()?;
    let of = Delivery {
        external_order_id: Some(id.to_owned()),
        ..Delivery::new(shop, delivery::PRESENT, String::new(), now)
    };
    let is_young = |last: &Delivery| (now - KEPT_AGAIN_AFTER..=now).contains(&last.received_at);
    let last =
        delivery::newest_kept(db, &of)?.filter(|last| last.topic == of.topic && last.body == body && is_young(last));
    let Some(last) = last else { return Ok(false) };
    if delivery::is_unanswered(db, &last)? {
        delivery::wake(db, &last.tenant_id, &last.delivery_id, now)?;
    }
    Ok(true)
}
