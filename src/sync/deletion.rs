//! An order that the shop has deleted. A deletion calls nothing off, and takes no money back: the payment, the refunds and the cancel
//! that the shop had of the order still count, in whatever order their deliveries come.

use super::prior::Prior;
use super::{Task, both, is_open};
use crate::order::rows::OrderRow;
use crate::order::{Fulfilment, Order};
use crate::problem::Problem;
use crate::shop::delivery::{self, Processed};
use crate::shop::woocommerce::{Snapshot, Stage};

const DELETED: &str =
    "The shop has deleted the order, and it is on its way here. If nobody is to get it, cancel it here.";

const HIDDEN: &str = "The order is refunded in the shop, and in its trash, where the shop hides refunds. Restore it there, so that the ERP gets the credit notes.";

impl Task<'_> {
    /// Deals with a deletion that `is_newest`, or with a delivery that a deletion has outdated.
    pub(super) async fn deleted(
        &self,
        snapshot: &Snapshot,
        (row, order): (&OrderRow, &Order),
        prior: &Prior,
        is_newest: bool,
    ) -> Result<Processed, Problem> {
        let money = &self.with_most_money(snapshot, prior).await?;
        let mut refunds = self.refunds(money, row).await?;
        let former = snapshot.stage_before_trash(self.settings);
        let said = prior.last_named().map(|said| said.stage_before_trash(self.settings));
        // What the shop said is forgotten after a while. By then people have dealt with an order whose goods have left.
        let is_news = is_newest && said.map_or(row.fulfilment == Fulfilment::Open, |said| said != former);
        let is_refunded = former == Stage::Refunded && money.shows_whole_refund();
        if is_news && former == Stage::Refunded && !is_refunded && row.refunded_amount.parse().ok() < order.gross() {
            refunds.tell("hidden", HIDDEN);
        }
        let is_called_off = is_news && (former == Stage::Cancelled || (is_refunded && !snapshot.was_completed()));
        let reason = if !is_open(row) {
            self.pay_late(money, row, prior, &refunds).await?
        } else if is_called_off && (former == Stage::Cancelled || refunds.has_commands) {
            self.go_on(&money.at(former), (row, order), prior, &refunds).await?
        } else {
            // Shops tidy up what is shipped. But goods that have left since the deletion end no line, and spare none.
            let is_told =
                self.delivery.reason.iter().any(|own| !own.starts_with(delivery::FAILED)) || prior.has_told(DELETED);
            let matters = is_newest
                && (row.fulfilment != Fulfilment::Shipped || is_told || !self.came_after_goods(row, &[]).await?);
            let unpaid =
                if self.is_payment_new(money, row, prior) { self.pay(money, row, &refunds).await? } else { None };
            both(matters.then(|| DELETED.to_owned()), unpaid)
        };
        // The refunds of an order may go into the trash with it. So it says nothing that one is missing.
        let refunds = self.refund(money, refunds, reason.as_deref()).await?;
        Ok(Processed { reason, is_newest, refunds, may_lack_refunds: true, about: None })
    }

    /// The last thing that the shop said of the order's money. What is in the trash has no date, but money only grows.
    async fn with_most_money(&self, snapshot: &Snapshot, prior: &Prior) -> Result<Snapshot, Problem> {
        let of = self.delivery.clone();
        let dated = self.inbox.read(move |db| delivery::newest_dated(db, &of)).await?;
        let dated = dated.and_then(|dated| Snapshot::read(&dated, self.settings).ok()?);
        let deletion = Some(snapshot).filter(|snapshot| snapshot.stage == Stage::Deleted);
        let said = [deletion, prior.last_named(), dated.as_ref()].into_iter().flatten();
        let said = said.filter(|said| prior.mix_up(said).is_none());
        let is_whole =
            |said: &Snapshot| said.refunds().is_some() && said.order(&self.delivery.channel, self.settings).is_ok();
        Ok(said
            .max_by_key(|said| (said.refund_ids().len(), said.is_paid(), is_whole(said)))
            .unwrap_or(snapshot)
            .clone())
    }
}
