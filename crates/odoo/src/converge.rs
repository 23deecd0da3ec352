//! Brings a sale into line with the order's ledger.
//!
//! An amendment, a reopening, a refund, its deletion and the end of a hold all take the same steps.
//! Each step compares Odoo's records with the ledger and writes what is missing, so a message may
//! come late or twice. A step that Odoo rejects does not keep the others from running.

use connector::erp::line_taxes::restated;
use connector::erp::{MessageType, Outgoing};
use connector::outcome::FailureKind;
use connector::{Failure, Receipt};
use model::ledger::{Ledger, RefundEntry, Split, Stop, StoredLedger};
use model::order::{Order, OrderLine};
use model::refund::Refund;
use model::tolerance;
use rust_decimal::Decimal;

use super::{SALE, Session, gone, is_draft, not_visible};

mod bookkeeping;
mod books;
mod bundles;
mod correction;
mod credit_notes;
mod credits;
mod details;
mod invoice;
mod lines;
mod outflows;
mod payouts;
mod position;
mod snapshot;
mod stop;
#[cfg(test)]
mod story;
mod warning;

pub(super) use books::{DOCUMENT, JOURNAL_ITEM, number_of, share};
pub(super) use credit_notes::of_credit_note;
pub(super) use outflows::{RECEIVABLE, has_number, outflow_domain};
use snapshot::Sale;
pub(super) use snapshot::{Price, figure, id_list, is_open};
pub(super) use warning::Warning;

/// What a sale is to become, and the message that triggers the change.
struct Goal<'a> {
    delivery: &'a Outgoing,
    ledger: Ledger,
    /// The ledger's order, with its taxes restated.
    order: Order,
    /// The order before an amendment, likewise.
    previous: Option<Order>,
}

impl<'a> Goal<'a> {
    fn of(delivery: &'a Outgoing) -> Result<Goal<'a>, Failure> {
        let ledger = delivery
            .ledger
            .as_deref()
            .cloned()
            .map_or_else(|| stated_ledger(delivery), Ok)?;
        let previous = delivery.content.previous.clone().map(restated);
        Ok(Goal {
            delivery,
            order: restated(ledger.order().clone()),
            ledger,
            previous,
        })
    }

    fn is(&self, message_type: MessageType) -> bool {
        self.delivery.message_type == message_type
    }

    /// Whether the message is about all lines. A refund is only about the goods that it names.
    fn covers_all_lines(&self) -> bool {
        self.is(MessageType::OrderAmended) || self.is(MessageType::OrderReopened)
    }

    fn reopens(&self) -> bool {
        self.is(MessageType::OrderReopened) && self.ledger.stop() != Some(Stop::Cancelled)
    }

    /// Whether an amendment leaves a line as it was, and so keeps any price that staff have given it.
    fn keeps_price(&self, line: &OrderLine) -> bool {
        let figures = |line: &OrderLine| (line.qty, line.unit_price, line.total);
        let mut before = self.previous.iter().flat_map(|previous| &previous.items);
        before.any(|old| {
            old.line_id == line.line_id && old.name == line.name && figures(old) == figures(line)
        })
    }

    /// The refund that the message creates or withdraws.
    fn refund_id(&self) -> Option<&str> {
        self.delivery.content.refund_id.as_deref()
    }

    /// That refund, if the ledger has a credit for it.
    fn own_credit(&self) -> Option<&RefundEntry> {
        self.ledger
            .refund(self.refund_id()?)
            .filter(|entry| entry.credit().is_some())
    }

    /// Amounts this close count as equal.
    fn tolerance(&self) -> Decimal {
        tolerance::booking(self.order.minor_unit())
    }
}

/// The ledger as far as the message itself tells it.
fn stated_ledger(delivery: &Outgoing) -> Result<Ledger, Failure> {
    let content = &delivery.content;
    let entry = |id: Option<String>, credit: &Refund| {
        let items = credit.items.clone();
        let split = Split {
            repaid: Decimal::ZERO,
            waived: Decimal::ZERO,
            items,
            returns: Vec::new(),
            assumed_unshipped: Vec::new(),
        };
        RefundEntry {
            id,
            refund: credit.clone(),
            split,
        }
    };
    let mut stated = StoredLedger::new(delivery.order()?);
    stated.refunds.extend(
        content
            .earlier_refunds
            .iter()
            .flatten()
            .map(|credit| entry(None, credit)),
    );
    stated.awaits_payment &= !content.releases_hold;
    match (delivery.message_type, &content.refund) {
        (MessageType::RefundCreated, Some(credit)) => stated
            .refunds
            .push(entry(content.refund_id.clone(), credit)),
        (MessageType::OrderReopened, _) => stated.awaits_payment = content.held,
        _ => {}
    }
    Ok(Ledger::from_stored(stated))
}

/// What could not be applied, in words for a clerk.
#[derive(Default)]
struct Problems(Vec<String>);

impl Problems {
    fn add(&mut self, problem: String) {
        if !self.0.contains(&problem) {
            self.0.push(problem);
        }
    }

    /// Records a failure that a retry would not mend, and passes on any other. A conflict is
    /// recorded too, because it would hold up the order's later messages.
    fn catch<T>(&mut self, result: Result<T, Failure>) -> Result<Option<T>, Failure> {
        match result {
            Err(failure)
                if matches!(
                    failure.kind(),
                    FailureKind::Rejected | FailureKind::Conflict
                ) =>
            {
                self.add(failure.to_string());
                Ok(None)
            }
            other => other.map(Some),
        }
    }

    fn text(&self) -> Option<String> {
        (!self.0.is_empty()).then(|| self.0.join(". Also, "))
    }
}

impl Session<'_> {
    /// Applies an amendment, a reopening, a refund or its deletion.
    pub(super) async fn converge(&self, delivery: &Outgoing) -> Result<Receipt, Failure> {
        let goal = Goal::of(delivery)?;
        let mut sale = self.sale_of(&goal).await?;
        let mut problems = Problems::default();
        if goal.reopens() {
            self.reopen(&goal, &mut sale).await?;
        }
        // A quotation may have been refunded in full until now.
        if goal.reopens() || !(sale.is_confirmed() || credit_notes::is_void(&goal, &sale)) {
            problems.catch(self.restore_credit_notes(&goal, &mut sale).await)?;
        }
        // Before the goods, so that a new delivery gets the new address.
        self.follow_details(&goal, &mut sale, &mut problems).await?;
        self.follow_goods(&goal, &mut sale, &mut problems).await?;
        details::check_address(&goal, &sale, &mut problems);
        self.check_bundles(&goal, &sale, &mut problems);

        // Last, so that finding a refund's credit note proves the other steps.
        let credited = self.follow_credits(&goal, &sale, &mut problems).await;
        // A refund keeps its kind of failure, so that the desk can offer a mapping and a retry.
        let receipt = if delivery.message_type.is_refund() {
            Some(credited?)
        } else {
            problems.catch(credited)?
        };
        if goal.is(MessageType::RefundWithdrawn) {
            self.check_payout(&goal, &sale, &mut problems).await?;
        }

        let problem = problems.text();
        // Goods that differ fail no message: the poll reports them, and sees when they are put right.
        for difference in self
            .positions(&goal, &sale)
            .await?
            .iter()
            .filter_map(lines::difference)
        {
            problems.add(difference);
        }
        let warning = problems.text();
        if warning.is_some() || goal.covers_all_lines() {
            self.warn(sale.open_deliveries(), Warning::Differs, warning.as_deref())
                .await?;
        }
        self.log_change(&goal, &sale, problem.as_deref()).await?;
        match (problem, receipt) {
            (Some(problem), _) => Err(Failure::Rejected(problem)),
            (None, Some(receipt)) if goal.is(MessageType::RefundCreated) => Ok(receipt),
            (None, _) => Ok(Receipt::created(
                goal.reopens().then(|| sale.name().to_owned()),
            )),
        }
    }

    /// Lets the goods go, if this payment ends their wait.
    pub(super) async fn release_hold(&self, delivery: &Outgoing) -> Result<(), Failure> {
        if !delivery.content.releases_hold {
            return Ok(());
        }
        let goal = Goal::of(delivery)?;
        let mut problems = Problems::default();
        self.follow_goods(&goal, &mut self.sale_of(&goal).await?, &mut problems)
            .await?;

        // The message that began a stop has reported its problems.
        if goal.ledger.stop().is_some() {
            return Ok(());
        }

        problems
            .text()
            .map_or(Ok(()), |problem| Err(Failure::Conflict(problem)))
    }

    async fn sale_of(&self, goal: &Goal<'_>) -> Result<Sale, Failure> {
        if goal.own_credit().is_some() {
            self.check_may_credit().await?;
        }
        let id = self
            .id_of(&goal.delivery.reference)
            .await?
            .ok_or_else(gone)?;
        let mut sale = self.read_sale(id, &goal.delivery.reference).await?;
        sale.books = self.read_books(goal, &sale).await?;
        Ok(sale)
    }

    /// Resets a cancelled sale to a quotation.
    async fn reopen(&self, goal: &Goal<'_>, sale: &mut Sale) -> Result<(), Failure> {
        if sale.is_cancelled() {
            self.press(SALE, "action_draft", &[sale.id], "reopen the sale")
                .await?;
            self.refresh(goal, sale).await?;
        }
        if sale.is_cancelled() {
            Err(not_visible())
        } else {
            Ok(())
        }
    }

    /// Makes the lines and the open deliveries those of the ledger. A cancelled sale stays as it is:
    /// the poll follows or reports its cancellation.
    async fn follow_goods(
        &self,
        goal: &Goal<'_>,
        sale: &mut Sale,
        problems: &mut Problems,
    ) -> Result<(), Failure> {
        if sale.is_cancelled() {
            return Ok(());
        }
        problems.catch(self.follow_stop(goal, sale).await)?;
        let written = self.follow_lines(goal, sale, problems).await;
        let is_written = problems.catch(written)?.is_some();
        if goal.ledger.stop().is_some() {
            // More goods on a finished sale have made a new delivery.
            return problems.catch(self.follow_stop(goal, sale).await).map(drop);
        }
        let confirmed = self
            .confirm(
                sale.id,
                sale.record.clone(),
                goal.delivery,
                &goal.order,
                false,
            )
            .await;
        let is_confirmed = problems.catch(confirmed)?.is_some();
        let was_draft = is_draft(&sale.record);
        if was_draft {
            self.refresh(goal, sale).await?;
        } else {
            self.refresh_deliveries(sale).await?;
        }
        if was_draft && sale.is_confirmed() && is_written {
            // Confirming also orders goods that are returned, or credited and still on their line.
            problems.catch(self.write_quantities(goal, sale, true).await)?;
        }
        if is_written && is_confirmed && sale.is_stopped() {
            self.warn(sale.deliveries.iter().collect(), Warning::Stopped, None)
                .await?;
            self.refresh_deliveries(sale).await?;
        }
        Ok(())
    }
}
