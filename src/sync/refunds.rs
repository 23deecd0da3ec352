//! A refund in the shop becomes `refunds.create`, once. A refund that people were asked to book stays theirs: they may have written
//! its credit note already.

use std::time::Duration;

use serde_json::json;

use super::{NoAnswer, Reason, Task, asked};
use crate::commands::create_refund::CreateRefund;
use crate::db::{self, Db};
use crate::money::Currency;
use crate::order::Status;
use crate::order::rows::OrderRow;
use crate::problem::Problem;
use crate::refund::{self, RefundedLine};
use crate::shop::delivery::{self, ASKED_AGAIN, Delivery, DeliveryState};
use crate::shop::woocommerce::{ShopRefund, Snapshot, Stage};

/// The most refunds of an order that are dealt with one by one.
const MAX_REFUNDS: usize = 20;

/// For how long a refund without lines waits while its order cannot be read.
const LINES_ARE_AWAITED: Duration = Duration::from_mins(15);

/// What its line says meanwhile.
const NO_LINES: &str = "the order cannot be read either";

/// The advice about a refund that the service still wants to send.
const OR_WAIT: &str = "Choose Done only if you write the credit note yourself.";

/// The refunds of an order, compared with those that are known here.
#[derive(Default)]
pub(super) struct Refunds {
    /// Those that are to become commands, the oldest first.
    pub(super) new: Vec<ShopRefund>,
    /// The others: the id of each, and why a person has to look.
    others: Vec<(String, Reason)>,
    /// The ids of those that are recorded here, and that the order does not show.
    missing: Vec<String>,
    /// Whether one of them is a command, or is to become one. If none is, people have dealt with the order.
    pub(super) has_commands: bool,
    /// Whether the shop owes the lines and the date of one of them.
    pub(super) is_unanswered: bool,
}

impl Refunds {
    /// Adds a line for people under a name that no refund has.
    pub(super) fn tell(&mut self, name: &str, words: &str) {
        self.others.push((name.to_owned(), Some(words.to_owned())));
    }
}

impl Task<'_> {
    /// Finds the new refunds of an order, and asks the shop for their lines.
    pub(super) async fn refunds(&self, snapshot: &Snapshot, row: &OrderRow) -> Result<Refunds, Problem> {
        let ids = snapshot.refund_ids();
        let Some(in_shop) = snapshot.refunds().filter(|refunds| refunds.len() <= MAX_REFUNDS) else {
            if self.shop.url.is_some() && ids.len() <= MAX_REFUNDS {
                return self.unreadable_refunds(ids, row).await;
            }
            let words = format!(
                "The shop has {} refunds of this order: too many, or one that nobody can read. Look at them there, and see that the ERP \
                 has a credit note for each.",
                ids.len()
            );
            return Ok(Refunds { others: vec![(ids.join(","), Some(words))], ..Refunds::default() });
        };
        let (delivery, order_id) = (self.delivery.clone(), row.order_id.clone());
        let names: Vec<String> = in_shop.iter().map(|refund| delivery::refund::name(&delivery, &refund.id)).collect();
        let read = move |db: &mut Db| {
            let recorded = refund::of_order(db, &delivery.tenant_id, &order_id)?;
            Ok((delivery::refund::rows(db, &delivery, &names)?, recorded))
        };
        let (told, recorded) = self.inbox.read(read).await?;
        let mut refunds = Refunds { has_commands: !recorded.is_empty(), ..Refunds::default() };
        // A refund of nothing only puts goods back into the shop's stock.
        for refund in in_shop.into_iter().rev().filter(|refund| !refund.amount.is_zero()) {
            let name = delivery::refund::name(self.delivery, &refund.id);
            let is_recorded = recorded.iter().any(|recorded| recorded.external_refund_id.as_ref() == Some(&refund.id));
            match told.iter().find(|told| told.delivery_id == name).map(|told| (told.state, &told.reason)) {
                _ if is_recorded => refunds.others.push((refund.id, None)),
                Some((DeliveryState::Stuck, Some(reason))) if reason.ends_with(ASKED_AGAIN) => refunds.new.push(refund),
                Some((_, reason)) => refunds.others.push((refund.id, reason.clone())),
                None => refunds.new.push(refund),
            }
        }
        let of_shop = recorded.into_iter().filter(|recorded| recorded.client_id == self.shop.channel);
        refunds.missing =
            of_shop.filter_map(|recorded| recorded.external_refund_id).filter(|id| !ids.contains(id)).collect();
        let has_commands = |new: &[ShopRefund]| new.iter().any(|refund| !self.is_forgotten(refund, row));
        refunds.has_commands |= has_commands(&refunds.new);
        if !refunds.new.is_empty() && self.shop.url.is_some() {
            self.ask_for_lines(snapshot, &mut refunds, &told).await;
            // Only now a refund has a date of its own: its order may be much older.
            refunds.has_commands |= has_commands(&refunds.new);
        }
        Ok(refunds)
    }

    /// A shop whose database fails shows refunds without their amounts. The new ones wait until it is asked again.
    async fn unreadable_refunds(&self, ids: Vec<String>, row: &OrderRow) -> Result<Refunds, Problem> {
        let delivery = self.delivery.clone();
        let names: Vec<String> = ids.iter().map(|id| delivery::refund::name(&delivery, id)).collect();
        let told = self.inbox.read(move |db| delivery::refund::rows(db, &delivery, &names)).await?;
        let line = |id: String| {
            let known = told.iter().find(|told| told.delivery_id == delivery::refund::name(self.delivery, &id));
            let words = format!("The shop has a refund {id}, and nobody can read its refunds. {OR_WAIT} {ASKED_AGAIN}");
            (id, known.map_or(Some(words), |known| known.reason.clone()))
        };
        let others: Vec<(String, Reason)> = ids.into_iter().map(line).collect();
        // A whole refund stops the goods now. People who take it over are asked for the credit note alone.
        let is_new =
            |(_, reason): &(String, Reason)| reason.as_ref().is_some_and(|reason| reason.ends_with(ASKED_AGAIN));
        let has_commands =
            others.iter().any(is_new) && self.delivery.received_at <= row.created_at + self.inbox.key_memory;
        Ok(Refunds { others, has_commands, is_unanswered: true, ..Refunds::default() })
    }

    /// Tells people of the refunds that the shop has deleted. Says whether it may have one that its order does not show: an order can come
    /// without a part.
    pub(super) async fn tell_of_missing(&self, snapshot: &Snapshot, refunds: &mut Refunds) -> bool {
        if !refunds.missing.is_empty() && self.shop.url.is_some() {
            let order_id = self.delivery.external_order_id.as_deref().unwrap_or_default();
            match self.inbox.asker.refunds(self.shop, order_id).await {
                Ok(answer) if refunds.missing.iter().all(|id| snapshot.refund_in(&answer, id).is_none()) => {}
                Ok(_) => return true,
                Err(error) => {
                    let words = format!(
                        "The order shows one of its refunds no more. Nobody knows whether it is deleted: {error}. {ASKED_AGAIN}"
                    );
                    refunds.tell("missing", &words);
                    return true;
                }
            }
        }
        for id in std::mem::take(&mut refunds.missing) {
            let words = format!(
                "The shop has deleted its refund {id}. Delete the credit note for it in the ERP. If the refund still waits at the desk, give it up there."
            );
            refunds.tell(&format!("{id}/deleted"), &words);
        }
        false
    }

    /// Without its lines a credit note could have the wrong tax: so a refund waits until the shop answers.
    async fn ask_for_lines(&self, snapshot: &Snapshot, refunds: &mut Refunds, told: &[Delivery]) {
        let order_id = self.delivery.external_order_id.as_deref().unwrap_or_default();
        let answer = self.inbox.asker.refunds(self.shop, order_id).await;
        for refund in std::mem::take(&mut refunds.new) {
            let why = match answer.as_ref().map(|answer| snapshot.refund_in(answer, &refund.id)) {
                Ok(Some(it)) if it.amount.is_zero() => "its answer has the refund without its amount".to_owned(),
                Ok(Some(it)) if self.may_lack_lines(snapshot, &it, told) => NO_LINES.to_owned(),
                Ok(Some(with_lines)) => {
                    refunds.new.push(with_lines);
                    continue;
                }
                Ok(None) => "its answer has no such refund that can be read; if the order is in the trash, restore it"
                    .to_owned(),
                Err(error @ NoAnswer::NoOrder) => format!("{error}; if it is deleted for good, no answer will come"),
                Err(error) => error.to_string(),
            };
            let words = format!(
                "{} It does not say for which lines: {why}. {OR_WAIT} {ASKED_AGAIN}",
                snapshot.tell_of(&refund)
            );
            refunds.others.push((refund.id, Some(words)));
            refunds.is_unanswered = true;
        }
    }

    /// A database that has lost the lines of the order for a moment has lost those of its refund, too. But people can remove lines for good.
    fn may_lack_lines(&self, snapshot: &Snapshot, refund: &ShopRefund, told: &[Delivery]) -> bool {
        let name = delivery::refund::name(self.delivery, &refund.id);
        // Other words make a new row, so an outage before does not count.
        let waiting =
            told.iter().find(|row| row.delivery_id == name && row.reason.iter().any(|it| it.contains(NO_LINES)));
        refund.lines.is_empty()
            && waiting.is_none_or(|row| self.delivery.received_at < row.received_at + LINES_ARE_AWAITED)
            && snapshot.order(&self.delivery.channel, self.settings).is_err()
    }

    /// Makes a command of each new refund. Returns all refunds: the id of each, and why a person has to look. `None`: the `reason`
    /// of the delivery says that their payment waits. They do not overtake it, and its amount depends on their dates.
    pub(super) async fn refund(
        &self,
        snapshot: &Snapshot,
        Refunds { new, others: mut all, .. }: Refunds,
        reason: Option<&str>,
    ) -> Result<Option<Vec<(String, Reason)>>, Problem> {
        if reason.is_some_and(|reason| reason.ends_with(delivery::PAYMENT_FOLLOWS)) {
            return Ok(None);
        }
        for refund in new {
            let refusal = self.create_refund(snapshot, &refund).await?;
            let words =
                |refusal| format!("{} {refusal} See that the ERP has a credit note for it.", snapshot.tell_of(&refund));
            all.push((refund.id.clone(), refusal.map(words)));
        }
        Ok(Some(all))
    }

    /// Whether a refund may be so old that nobody remembers whether a person has booked it.
    fn is_forgotten(&self, refund: &ShopRefund, row: &OrderRow) -> bool {
        refund.refunded_at.unwrap_or(row.created_at) + self.inbox.key_memory < self.delivery.received_at
    }

    async fn create_refund(&self, snapshot: &Snapshot, refund: &ShopRefund) -> Result<Reason, Problem> {
        // The same delivery may just have changed the order.
        let (row, order) = self.prior().await?.order.expect("no order is ever removed");
        if self.is_forgotten(refund, &row) {
            let goes_on =
                snapshot.stage == Stage::Refunded && matches!(row.status, Status::Accepted | Status::Confirmed);
            let advice =
                if goes_on { " The order is not cancelled here: if nobody is to get it, cancel it." } else { "" };
            return Ok(Some(format!("A person may have booked it long ago.{advice}")));
        }
        let is_here = |line_id| order.items.iter().any(|line| line.line_id.as_ref() == Some(line_id));
        if !refund.lines.iter().all(|line| is_here(&line.line_id)) {
            return Ok(Some("It is for a line that the order here does not have.".to_owned()));
        }
        let line = |line: &RefundedLine| json!({ "lineId": line.line_id, "qty": line.qty.to_string(), "amount": line.amount.map(|it| it.to_string()) });
        let body = json!({
            "orderId": row.order_id,
            "amount": refund.amount.to_string(),
            "currency": snapshot.currency().map(Currency::code),
            "externalRefundId": refund.id,
            // What was erased for a customer does not come back.
            "reason": refund.reason.as_ref().filter(|_| row.erased_at.is_none()),
            "items": refund.lines.iter().map(line).collect::<Vec<_>>(),
            "refundedAt": refund.refunded_at.map(db::rfc3339),
        });
        self.submit::<CreateRefund>(&format!("refund-{}", refund.id), asked(&body)).await
    }
}
