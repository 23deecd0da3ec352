//! An order that the shop has changed becomes `orders.put`, for as long as the ERP does not have it. After that a person changes it there.

use super::{Reason, Task, about, changes};
use crate::body::Body;
use crate::commands::create_order::CreateOrder;
use crate::commands::put_order::PutOrder;
use crate::commands::{Command, CommandRequest};
use crate::db::{self, Db};
use crate::order::rows::OrderRow;
use crate::order::{Order, Status};
use crate::problem::Problem;
use crate::shop::delivery::{self, Delivery};
use crate::shop::woocommerce::{Snapshot, Stage};

/// Why a change of the shop is left to people.
const CORRECTED_MEANWHILE: &str = "People have corrected it here while that change waited.";

/// Why that is so once the ERP has the order.
const AS_BEFORE: &str = "The ERP has it as it was before.";

impl Task<'_> {
    /// Replaces the order, if the shop has changed it so that the ERP would do something else. What people have corrected here stays,
    /// as long as the shop says the same as when it was last dealt with.
    pub(super) async fn revise(
        &self,
        snapshot: &Snapshot,
        (row, order): (&OrderRow, &Order),
        last_done: Option<&Snapshot>,
    ) -> Result<Reason, Problem> {
        let read = |snapshot: &Snapshot| snapshot.order(&self.delivery.channel, self.settings);
        let now = match read(snapshot) {
            Ok(now) => now,
            Err(reason) => return Ok(Some(reason)),
        };
        if changes::between(order, &now, true).is_empty() {
            let was_other =
                last_done.and_then(|it| read(it).ok()).is_some_and(|it| !changes::between(&it, &now, true).is_empty());
            return if was_other && row.erased_at.is_none() { self.changed_back().await } else { Ok(None) };
        }
        let taken = self.last_taken(row).await?;
        // A later one has written the order, and is not done yet.
        if taken.as_ref().is_some_and(|taken| taken.delivery_id > self.delivery.delivery_id) {
            return Ok(None);
        }
        let taken = taken.and_then(|taken| Snapshot::read(&taken, self.settings).ok()?);
        // Nobody has looked at a change that came with a cancel.
        let last_done = match taken.as_ref().or(last_done) {
            Some(cancel) if cancel.stage == Stage::Cancelled => {
                self.done_before(Stage::Cancelled).await?.as_ref().map(read)
            }
            last_done => last_done.map(read),
        };
        let last_done = last_done.and_then(Result::ok);
        let changes = changes::between(order, &now, last_done.is_some());
        let is_news = last_done.map(|last_done| !changes::between(&last_done, &now, true).is_empty());
        // What was erased for a customer does not come back.
        if changes.is_empty() || is_news == Some(false) || row.erased_at.is_some() {
            return Ok(None);
        }
        let if_match = Some(format!("\"{}\"", row.version));
        let asked = CommandRequest { if_match, ..about(row, &now.to_json()) };
        let (of, here) = (self.delivery.clone(), row.clone());
        let read = move |db: &mut Db| {
            Ok((
                delivery::is_overtaken_here(db, &of, &here, PutOrder::SPEC.name)?,
                delivery::stuck_and_decided(db, &of)?,
            ))
        };
        let (is_overtaken, [stuck, decided]) = self.inbox.read(read).await?;
        // Who corrected the order has not seen this change, and the shop does not know the correction.
        let is_told = stuck.iter().chain(&self.delivery.reason).any(|it| it.contains(CORRECTED_MEANWHILE));
        let refused = if is_overtaken || is_told {
            Some(CORRECTED_MEANWHILE.to_owned())
        } else {
            self.submit::<PutOrder>(&format!("change-{}", row.version), asked).await?
        };
        Ok(refused.map(|refusal| {
            let changes = changes.join("; ");
            let refusal = if row.status == Status::Confirmed { AS_BEFORE } else { &refusal };
            let words = format!(
                "The shop has changed the order: {changes}. {refusal} Change it in the ERP by hand, or cancel it here."
            );
            // The words name no values, and the same ones would count as decided.
            if is_news == Some(true) && decided.iter().any(|decided| decided.contains(&words)) {
                return format!("{words} This is a further change, of {}.", db::rfc3339(self.delivery.modified_at));
            }
            words
        }))
    }

    /// The shop has the order as it is here again. The ERP may not: people say that they have made the change between.
    async fn changed_back(&self) -> Result<Reason, Problem> {
        let of = self.delivery.clone();
        let [_, decided] = self.inbox.read(move |db| delivery::stuck_and_decided(db, &of)).await?;
        let at = db::rfc3339(self.delivery.modified_at);
        let words =
            format!("The shop has taken its change of the order back, at {at}. Take it back in the ERP by hand, too.");
        Ok(decided.iter().any(|decided| decided.contains(AS_BEFORE)).then_some(words))
    }

    /// The delivery that has last written the order here, where no later one is done.
    async fn last_taken(&self, row: &OrderRow) -> Result<Option<Delivery>, Problem> {
        let (of, order_id) = (self.delivery.clone(), row.order_id.clone());
        let commands = [CreateOrder::SPEC.name, PutOrder::SPEC.name];
        self.inbox.read(move |db| delivery::last_taken(db, &of, &order_id, commands)).await
    }
}
