//! What is known of an order when the shop tells of it, and whether a purchase that is not known becomes an order.

use std::time::Duration;

use super::{Reason, Task, asked, changes, is_open};
use crate::body::Body;
use crate::commands::create_order::CreateOrder;
use crate::connection;
use crate::db::Db;
use crate::order::Order;
use crate::order::rows::OrderRow;
use crate::problem::Problem;
use crate::shop::delivery::{self, ASKED_AGAIN, Delivery, DeliveryState, ID_GIVEN_AGAIN, TAKE_IT, WAS_IT_BOUGHT};
use crate::shop::woocommerce::{self, ShopRefund, Snapshot, Stage};
use crate::{shipment, shop};

/// What people are told of a purchase that the shop deleted before it was taken here.
const DELETED_BEFORE: &str = "This was bought, and the shop deleted it before it was taken here. If it is to be delivered, restore it in the shop or make it anew there.";

/// What people are told of an order that is over in the shop, and unknown here after a restore.
const LOST_IN_A_RESTORE: &str = "The shop has cancelled, refunded or deleted this order, and the backup that was restored does not know it. If the ERP has it, cancel it or write the credit note there.";

/// What people are told of a new purchase with an old date.
const DATED_BACK: &str = "The shop tells of this as a new purchase, but dates it before the day from which on orders are taken. Is its clock behind?";

/// The most outdated deliveries that are read for what they tell of the past. Each may have a megabyte.
const MOST_EARLIER: usize = 10;

/// A body with so many bytes is no bare deletion.
const MORE_THAN_AN_ID: i32 = 256;

/// What is known of an order when a delivery about it comes.
pub(super) struct Prior {
    /// What the newest other delivery about it says.
    pub(super) before: Option<Snapshot>,
    /// What the other deliveries have left to people.
    pub(super) left: Vec<String>,
    /// Whether `before` is newer than this one.
    pub(super) is_outdated: bool,
    /// Whether it came later, too. Then no clock is needed to explain that it says something else.
    came_later: bool,
    /// Whether it is of the same second, so that nobody can tell which was first.
    is_as_old: bool,
    /// What the shop said when the order was last taken here, or dealt with by a person.
    pub(super) last_done: Option<Snapshot>,
    /// Where `last_done` is a deletion, which says only the id: the last one before it that says more, such as the `order_key`.
    last_named: Option<Snapshot>,
    /// The order as it stands here.
    pub(super) order: Option<(OrderRow, Order)>,
}

impl Prior {
    pub(super) fn has_told(&self, words: &str) -> bool {
        self.left.iter().any(|left| left.starts_with(words))
    }

    /// The last delivery that is done and says more than an id.
    pub(super) fn last_named(&self) -> Option<&Snapshot> {
        self.last_named.as_ref().or(self.last_done.as_ref())
    }

    /// That the delivery is not about the order that is here: its cancel or its refund would hit another customer.
    pub(super) fn mix_up(&self, snapshot: &Snapshot) -> Reason {
        let is_another = self.last_named().is_some_and(|known| snapshot.is_another_order_than(known));
        let is_told = self.has_told(ID_GIVEN_AGAIN);
        // Other words make a new line, also after a person has closed that of the checkout.
        let news = if snapshot.stage == Stage::Bought { " The new order is bought." } else { "" };
        (self.order.is_some() && (is_another || is_told)).then(|| format!("{ID_GIVEN_AGAIN}{news}"))
    }

    /// Why nobody can say whether a purchase that is not known here is still to be delivered.
    fn doubt(&self, snapshot: &Snapshot) -> Reason {
        match (snapshot.stage, self.before.as_ref()?.stage) {
            (Stage::Bought, Stage::Deleted) if self.is_outdated => Some(DELETED_BEFORE.to_owned()),
            (Stage::Bought, Stage::Open) if self.is_outdated => Some(format!(
                "The shop had this as bought, and under a later date as not bought. Was its clock put back? {TAKE_IT}"
            )),
            (Stage::Bought, Stage::Cancelled) if self.is_as_old => {
                Some(format!("The shop had this as bought and as cancelled within one second. {TAKE_IT}"))
            }
            _ => None,
        }
    }
}

impl Task<'_> {
    pub(super) async fn prior(&self) -> Result<Prior, Problem> {
        let delivery = self.delivery.clone();
        let read = move |db: &mut Db| {
            let name = (delivery.channel.as_str(), delivery.external_order_id.as_deref().unwrap_or_default());
            let order = shop::order(db, &delivery.tenant_id, name)?;
            let before = delivery::newest(db, &delivery, true)?;
            let left = delivery::reasons(db, &delivery.tenant_id, (name.0, Some(name.1)))?;
            Ok((before, delivery::last_done(db, &delivery, 0, &[])?, left, order))
        };
        let (mut before, last_done, left, order) = self.inbox.read(read).await?;
        if before.as_ref().zip(order.as_ref()).is_some_and(|(later, (row, _))| self.goes_before(later, row)) {
            let delivery = self.delivery.clone();
            before = self.inbox.read(move |db| delivery::newest(db, &delivery, false)).await?;
        }
        let is_outdated = before.as_ref().is_some_and(|before| before.outdates(self.delivery));
        let is_as_old = before.as_ref().is_some_and(|before| before.modified_at == self.delivery.modified_at);
        let came_later = before.as_ref().is_some_and(|before| before.delivery_id > self.delivery.delivery_id);
        // What was erased, or was no order, says nothing.
        let snapshot = |delivery: Option<Delivery>| Snapshot::read(&delivery?, self.settings).ok()?;
        let (last_done, mut last_named) = (snapshot(last_done), None);
        if last_done.as_ref().is_some_and(|last_done| last_done.stage == Stage::Deleted) {
            let delivery = self.delivery.clone();
            last_named =
                snapshot(self.inbox.read(move |db| delivery::last_done(db, &delivery, MORE_THAN_AN_ID, &[])).await?);
        }
        Ok(Prior { before: snapshot(before), left, is_outdated, came_later, is_as_old, last_done, last_named, order })
    }

    /// Whether this delivery is dealt with in full, though a later one waits behind it: then an outage changes nothing. It gives way only
    /// where the shop still wants an open order delivered, so that no cancel is carried out that was taken back.
    fn goes_before(&self, later: &Delivery, row: &OrderRow) -> bool {
        let is_bought = || matches!(Snapshot::read(later, self.settings), Ok(Some(it)) if it.stage == Stage::Bought);
        later.state == DeliveryState::Waiting && !(is_open(row) && is_bought())
    }

    /// Whether a line of this order begins with these words, also that of this delivery.
    pub(super) fn has_told(&self, prior: &Prior, words: &str) -> bool {
        prior.has_told(words) || self.delivery.reason.iter().any(|own| own.starts_with(words))
    }

    /// The last delivery that is done and is not at this stage.
    pub(super) async fn done_before(&self, stage: Stage) -> Result<Option<Snapshot>, Problem> {
        let mut passed = Vec::new();
        while passed.len() < MOST_EARLIER {
            let (of, but) = (self.delivery.clone(), passed.clone());
            let read = move |db: &mut Db| delivery::last_done(db, &of, MORE_THAN_AN_ID, &but);
            let Some(done) = self.inbox.read(read).await? else { break };
            match Snapshot::read(&done, self.settings).ok().flatten() {
                Some(snapshot) if snapshot.stage == stage => passed.push(done.delivery_id),
                other => return Ok(other),
            }
        }
        Ok(None)
    }

    /// Whether a look has brought what is so old that its first delivery is forgotten, and the order has changed here since. Each look
    /// brings the last order of a shop that sells nothing.
    pub(super) fn is_read_again(&self, row: &OrderRow) -> bool {
        let Delivery { topic, modified_at, received_at, .. } = self.delivery;
        topic == woocommerce::api::CHANGED
            && *modified_at + self.inbox.keep_for <= *received_at
            && *modified_at < row.updated_at
    }

    /// That a delivery looks old, and yet tells what the newer one does not know. Only the shop can say which is true.
    pub(super) fn hidden_news(&self, snapshot: &Snapshot, prior: &Prior) -> Reason {
        let newer = prior.before.as_ref().filter(|before| prior.is_outdated && before.stage != Stage::Deleted)?;
        let known = newer.refund_ids();
        let has_more =
            (snapshot.is_paid() && !newer.is_paid()) || snapshot.refund_ids().iter().any(|id| !known.contains(id));
        // Money only grows, but a change may well be the older one. So that needs a shop to ask, or a date that cannot be.
        let is_suspect = self.shop.url.is_some() || self.delivery.modified_at < snapshot.begun_at(self.delivery);
        let what = if has_more {
            "a payment or a refund"
        } else if is_suspect && !prior.came_later && self.says_otherwise(snapshot, newer) {
            "a cancel or a change"
        } else {
            return None;
        };
        let advice =
            if self.shop.url.is_some() { ASKED_AGAIN } else { "Save the order there when the clock is right." };
        Some(format!("The shop has {what} that it lacks under a later date. Was its clock put back? {advice}"))
    }

    /// Whether it cancels or changes what `newer` has as bought.
    fn says_otherwise(&self, snapshot: &Snapshot, newer: &Snapshot) -> bool {
        let read = |snapshot: &Snapshot| snapshot.order(&self.delivery.channel, self.settings).ok();
        match (snapshot.stage, newer.stage) {
            (Stage::Cancelled, Stage::Bought) => true,
            (Stage::Bought, Stage::Bought) => read(newer)
                .zip(read(snapshot))
                .is_some_and(|(one, other)| !changes::between(&one, &other, true).is_empty()),
            _ => false,
        }
    }

    /// Whether the shop has told of it as a new purchase with an old date. A later change does not show that any more.
    async fn is_dated_back(&self, snapshot: &Snapshot, prior: &Prior) -> Result<bool, Problem> {
        // Before the first day that is as it should be, unless our clock has fallen back, too.
        let came_at = self.delivery.received_at;
        let is_odd = !self.settings.is_before(came_at - Duration::from_hours(1)) || came_at < self.shop.created_at;
        let is_told = self.has_told(prior, DATED_BACK);
        if !self.settings.is_before(snapshot.begun_at(self.delivery)) {
            return Ok(false);
        }
        if is_told || !is_odd || !self.settings.is_before(self.delivery.modified_at) {
            return Ok(is_told);
        }
        let is_checkout = |snapshot: &Snapshot| snapshot.stage == Stage::Open;
        let is_new = self.delivery.topic == woocommerce::CREATED || prior.before.as_ref().is_some_and(is_checkout);
        Ok(is_new || self.earlier().await?.iter().any(is_checkout))
    }

    /// Whether the last status with a known meaning was a purchase, whose delivery has waited until a newer one outdated it.
    async fn was_bought(&self, prior: &Prior) -> Result<bool, Problem> {
        let mut stages = self.earlier().await?.into_iter().map(|earlier| earlier.stage);
        Ok(prior.left.is_empty() && stages.rfind(|stage| *stage != Stage::Unknown) == Some(Stage::Bought))
    }

    /// Whether goods of the order were known to have left when the shop made the last of these refunds; without one, when it made this
    /// change. What has left since is no reason to keep quiet.
    pub(super) async fn came_after_goods(&self, row: &OrderRow, refunds: &[ShopRefund]) -> Result<bool, Problem> {
        let (tenant_id, order_id) = (self.shop.tenant_id.clone(), row.order_id.clone());
        let read = move |db: &mut Db| {
            let rows = shipment::of_orders(db, &tenant_id, &[&order_id])?;
            Ok((shipment::read(&rows)?, rows, db.now()?))
        };
        let (shipments, rows, now) = self.inbox.read(read).await?;
        // The order may have been saved again since, such as for the parcel.
        let refunded_at = refunds.iter().filter_map(|refund| refund.refunded_at).max();
        let changed_at = refunded_at.unwrap_or(self.delivery.modified_at).min(self.delivery.received_at);
        Ok(shipments.iter().zip(rows).any(|(shipment, row)| {
            // Our clock may have been behind, so the ERP's counts, too. A time in the future is from a clock that was ahead, some time ago.
            let by_the_erp = shipment.shipped_at.filter(|at| *at <= now).unwrap_or(row.created_at);
            by_the_erp.max(row.created_at) <= changed_at || row.created_at > now
        }))
    }

    /// What the last deliveries say that this one outdates, in the order of their arrival.
    pub(super) async fn earlier(&self) -> Result<Vec<Snapshot>, Problem> {
        let of = self.delivery.clone();
        let earlier = self.inbox.read(move |db| delivery::earlier(db, &of, MOST_EARLIER)).await?;
        Ok(earlier.iter().filter_map(|one| Snapshot::read(one, self.settings).ok()?).collect())
    }

    /// Whether it was bought before the day from which on orders are taken.
    ///
    /// # Errors
    /// That nobody can tell, for people.
    async fn is_from_before(&self, snapshot: &Snapshot, prior: &Prior) -> Result<bool, String> {
        if let Some(is_before) = snapshot.is_from_before(self.delivery, prior.before.as_ref(), self.settings) {
            return Ok(is_before);
        }
        // Without a way to ask the shop, a purchase of today still comes with its own topic.
        let (Some(_), Some(order_id)) = (&self.shop.url, &self.delivery.external_order_id) else { return Ok(true) };
        let doubt = "The checkout was opened before the day from which on orders are taken, and the shop does not say when this was bought";
        match self.inbox.asker.first_note(self.shop, order_id).await {
            Ok(Some(noted)) => Ok(self.settings.is_before(noted)),
            Ok(None) => Err(format!("{doubt}. {TAKE_IT}")),
            Err(error) => Err(format!("{doubt}: {error}. {TAKE_IT} {ASKED_AGAIN}")),
        }
    }

    /// Makes an order of a purchase that is not known here.
    pub(super) async fn begin(&self, snapshot: &Snapshot, prior: &Prior, counts: bool) -> Result<Reason, Problem> {
        let is_told = prior.has_told(DELETED_BEFORE) || self.delivery.reason.as_deref() == Some(DELETED_BEFORE);
        if snapshot.stage == Stage::Deleted && is_told {
            return Ok(Some(DELETED_BEFORE.to_owned()));
        }
        // What came back after it was completed was sold all the same: the ERP needs the sale, the payment and the credit note.
        let is_sale_at = |stage| stage == Stage::Bought || (stage == Stage::Refunded && snapshot.was_completed());
        let is_sale = is_sale_at(snapshot.stage) || snapshot.stage == Stage::Unknown;
        if self.delivery.topic == delivery::TAKEN && is_sale {
            return self.create(snapshot).await;
        }
        if counts && !is_sale && matches!(snapshot.stage, Stage::Cancelled | Stage::Refunded | Stage::Deleted) {
            let was_bought = is_sale_at(snapshot.stage_before_trash(self.settings))
                && snapshot.is_from_before(self.delivery, prior.before.as_ref(), self.settings) == Some(false);
            let lost = self.lost_in_a_restore(snapshot, prior).await?;
            return Ok(lost.or_else(|| was_bought.then(|| DELETED_BEFORE.to_owned())));
        }
        if is_sale && self.is_dated_back(snapshot, prior).await? {
            return Ok(Some(format!("{DATED_BACK} {TAKE_IT}")));
        }
        let doubt = prior.doubt(snapshot);
        if !is_sale || (doubt.is_none() && !counts) {
            return Ok(None);
        }
        match self.is_from_before(snapshot, prior).await {
            Ok(true) => return Ok(None),
            Ok(false) if doubt.is_some() => return Ok(doubt),
            Ok(false) => {}
            Err(reason) => return Ok(Some(reason)),
        }
        if snapshot.stage == Stage::Unknown && !self.was_bought(prior).await? {
            return Ok(Some(format!(
                "{WAS_IT_BOUGHT} The shop has a status '{}' of its own. {TAKE_IT} If not, press 'Done'. 'shop set \
                 --settings' tells the service what this status means.",
                snapshot.status()
            )));
        }
        self.create(snapshot).await
    }

    /// An order that is over was no purchase here, unless the backup lacks it. Then the ERP may have it, and would deliver it.
    async fn lost_in_a_restore(&self, snapshot: &Snapshot, prior: &Prior) -> Result<Reason, Problem> {
        let (tenant_id, window) = (self.shop.tenant_id.clone(), self.inbox.keep_for);
        let restored_at = self.inbox.read(move |db| connection::restored_within(db, &tenant_id, window)).await?;
        let may_be_lost = restored_at.is_some_and(|at| snapshot.begun_at(self.delivery) < at)
            && snapshot.is_from_before(self.delivery, prior.before.as_ref(), self.settings) != Some(true);
        // A deletion for good has no dates.
        let is_told = prior.has_told(LOST_IN_A_RESTORE) || self.delivery.reason.as_deref() == Some(LOST_IN_A_RESTORE);
        Ok((may_be_lost || is_told).then(|| LOST_IN_A_RESTORE.to_owned()))
    }

    async fn create(&self, snapshot: &Snapshot) -> Result<Reason, Problem> {
        match snapshot.order(&self.delivery.channel, self.settings) {
            Ok(order) => self.submit::<CreateOrder>("create", asked(&order.to_json())).await,
            Err(reason) => Ok(Some(reason)),
        }
    }
}
