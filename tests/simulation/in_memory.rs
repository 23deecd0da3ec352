//! The service with its tables in memory. The planners, the ledger and the decisions are its own;
//! this module only stands in for storage, idempotency keys and the relay.

mod erp_side;
mod shipping;

use std::time::Duration;

use connector::erp::bookkeeping::{Bookkeeping, BookkeepingRequest};
use connector::erp::{Capabilities, MessageType};
use connector::shop::{ShopRefund, Snapshot, Stage};
use inbox::plan::{
    self, EventFacts, EventKind, InboxAction, InboxCommand, InboxFacts, NextTask, OurOrder,
    ShopFacts,
};
use ledger::comparison::{Comparison, RecordedPayment};
use ledger::{
    CancelledBy, Ledger, LedgerEvent, LedgerRejection, OrderState, RefundEntry, ReversedPayment,
    StateEvent,
};
use model::body::Body;
use model::payment::Reversal;
use model::time::Timestamp;
use order_service::id::OrderId;
use order_service::issues::{Answer, Issue, IssueCode, IssueList, IssueState};
use order_service::orders::rows::manual_booking::{ManualBooking, subject_of_deletion};
use order_service::orders::{booked_by_hand, decision, questions};
use order_service::outbox::State;
use order_service::problem::Code;

use crate::generator::{Erp, Setup};
use crate::shop::Shop;
use crate::snapshot::PAYMENT_NAME;

pub fn read<T: Body>(text: &str) -> T {
    T::read(&model::json::parse(text.as_bytes()).unwrap()).unwrap()
}

/// A fault that is planted to show that the simulation finds it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// Every refund gets a credit note, also after the sale was reduced.
    CreditsRepayments,
    /// The shop's status `refunded` cancels the sale, and counts as settled.
    CancelsWhenMarkedRefunded,
    /// A shop that cancels is assumed to have returned the money.
    KeepsMoneyOfCancelledOrder,
    /// A payout whose response was lost is booked again, without reading the sale first.
    PaysOutTwice,
    /// Only the first refund of an order is paid out.
    MissesPayout,
    /// The check before posting ignores the tax.
    PostsWrongTax,
    /// A refund that has bypassed the gateway is paid out without a question.
    PaysOutManualRefund,
    /// A chargeback is never set off against an unreturned refund.
    SetsOffNoChargeback,
    /// A chargeback is set off against an unreturned refund even if its dispute was won.
    SetsOffEveryChargeback,
}

/// A message to the ERP.
struct Message {
    kind: MessageType,
    /// The ledger from which it was written.
    ledger: Ledger,
    releases_hold: bool,
    /// The sequence of its desired state. `None` if it has no such state.
    sequence: Option<i64>,
    money: Option<Money>,
}

/// The money that a message reports.
enum Money {
    Payment(RecordedPayment),
    Refund(Box<RefundEntry>),
    /// The id of the refund.
    WithdrawnRefund(String),
    Reversal(Reversal),
}

#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct Service {
    pub ledger: Ledger,
    pub issues: IssueList,
    pub comparison: Option<Comparison>,
    /// The last snapshot that was applied.
    pub snapshot: Snapshot,
    /// Whether the shop has yet to be told of a cancellation.
    pub announces_cancellation: bool,
    /// Whether the shop has yet to be told of a payment in the ERP.
    pub announces_payment: bool,
    /// Whether the service can write to the shop, and so follows the ERP's payments.
    pub follows_erp_payments: bool,
    pub version: i64,
    /// The version for which the inbox has last planned.
    pub checked_version: i64,
    /// Whether an answer has left it to the inbox to end the order.
    is_recheck_queued: bool,
    pub now: Timestamp,
    pub erp: Capabilities,
    pub shipping: shipping::Shipping,
    bookkeeping: Bookkeeping,
    books_payments: bool,
    payments: Vec<RecordedPayment>,
    manual_bookings: Vec<ManualBooking>,
    /// The open messages, apart from a bookkeeping request.
    outbox: Vec<Message>,
    /// The bookkeeping request that is still open. It is older than all of `outbox`.
    open_request: Option<BookkeepingRequest>,
    /// A request that has been delivered, and that is going to arrive once more.
    repeated_request: Option<BookkeepingRequest>,
    /// The newest message, if that is a bookkeeping request.
    last_request: Option<(BookkeepingRequest, State)>,
    /// The sequence of the newest desired state.
    sequence: i64,
    is_exported: bool,
    reopened_version: Option<i64>,
    shipped_at: Option<Timestamp>,
    used_keys: Vec<InboxCommand>,
    bug: Option<Bug>,
}

impl Service {
    pub fn new(shop: &Shop, setup: Setup, bug: Option<Bug>) -> Service {
        let mut bookkeeping = Bookkeeping::default();
        let (erp, books_payments) = match setup.erp {
            Erp::FollowsMessages => {
                let reopens = Capabilities {
                    reopens: true,
                    ..Capabilities::default()
                };
                (reopens, false)
            }
            Erp::FollowsDesiredState => {
                let accepts_all = Capabilities {
                    follows_desired_state: true,
                    ..Capabilities::ALL
                };
                (accepts_all, true)
            }
            Erp::FollowsLedger => {
                bookkeeping.invoice = setup.invoice;
                bookkeeping.pay_out_refunds = setup.pays_out;
                let like_odoo = Capabilities {
                    reverses_payments: false,
                    validates_deliveries: true,
                    ..Capabilities::ALL
                };
                (like_odoo, setup.books_payments)
            }
        };

        let snapshot = shop.snapshot();
        let mut service = Service {
            ledger: Ledger::new(snapshot.order.clone().unwrap()),
            issues: IssueList::default(),
            comparison: None,
            snapshot,
            announces_cancellation: false,
            announces_payment: false,
            follows_erp_payments: false,
            version: 1,
            checked_version: 0,
            is_recheck_queued: false,
            now: Timestamp::default(),
            erp,
            bookkeeping,
            shipping: shipping::Shipping::default(),
            books_payments,
            payments: Vec::new(),
            manual_bookings: Vec::new(),
            outbox: Vec::new(),
            open_request: None,
            repeated_request: None,
            last_request: None,
            sequence: 0,
            is_exported: false,
            reopened_version: None,
            shipped_at: None,
            used_keys: Vec::new(),
            bug,
        };
        service.export();
        service.recheck(shop);
        service
    }

    /// Queues a message that has the current ledger, and returns it for further details.
    fn enqueue(&mut self, kind: MessageType) -> &mut Message {
        self.last_request = None;
        self.sequence += 1;
        self.outbox.push(Message {
            kind,
            ledger: self.ledger.clone(),
            releases_hold: false,
            sequence: Some(self.sequence),
            money: None,
        });
        self.outbox.last_mut().unwrap()
    }

    /// Executes a command.
    pub fn apply(&mut self, event: &LedgerEvent) -> Result<(), LedgerRejection> {
        let decision = decision::decide(&self.ledger, event, self.erp)?;
        let before = std::mem::replace(&mut self.ledger, decision.ledger.clone());
        decision.update_issues(&mut self.issues, &before, event, self.version, self.erp);
        self.version += 1;

        let state = self.ledger.state();
        if state.is_cancelled() != before.state().is_cancelled() {
            self.announces_cancellation = state
                .cancelled_by()
                .is_some_and(|by| by != CancelledBy::Shop);
        }

        self.announces_payment |=
            self.ledger.is_to_be_marked_paid() && !before.is_to_be_marked_paid();
        if before.awaits_shop() && matches!(event, LedgerEvent::Held(_)) {
            self.announces_payment = false;
        }

        let money = self.money_of(event);
        if let Some(Money::Payment(payment)) = &money {
            self.payments.push(payment.clone());
        }

        match decision.message {
            _ if state.is_cancelled() && !self.is_exported => self.outbox.clear(),
            Some(MessageType::OrderCreated) => self.export(),
            Some(kind) => {
                let message = self.enqueue(kind);
                message.releases_hold = decision.releases_hold;
                message.money = money;
                if kind == MessageType::PaymentReceived && !decision.releases_hold {
                    message.sequence = None;
                }
            }
            None => {}
        }
        if decision.needs_hold_message
            && let Some(kind) = decision::message_of_state(&self.ledger, self.erp)
        {
            self.enqueue(kind);
        }

        self.plant_bugs_in_issues();
        self.ledger
            .succession()
            .map_or(Ok(()), |event| self.apply(&event))
    }

    /// The money of an event that the ledger has just accepted.
    fn money_of(&self, event: &LedgerEvent) -> Option<Money> {
        let money = match event {
            LedgerEvent::Paid(name, payment) | LedgerEvent::Overpaid(name, payment) => {
                Money::Payment(RecordedPayment {
                    name: name.clone(),
                    amount: payment.amount,
                })
            }
            LedgerEvent::Refunded(id, _) | LedgerEvent::RefundCompared { key: id, .. } => {
                Money::Refund(self.ledger.refund(id)?.clone().into())
            }
            LedgerEvent::RefundDeleted(id) => Money::WithdrawnRefund(id.clone()),
            LedgerEvent::PaymentReversed(_, reversal) => Money::Reversal(reversal.clone()),
            _ => return None,
        };
        Some(money)
    }

    /// Withdraws the refund whose deletion has this subject, because staff have undone it.
    fn undo_refund(&mut self, deletion: &str) {
        for booking in &mut self.manual_bookings {
            booking.is_withdrawn |= subject_of_deletion(&booking.subject) == deletion;
        }

        let mut stored = self.ledger.clone().into_stored();
        stored.refunds.retain(|entry| match &entry.id {
            Some(id) => Issue::refund_deleted("", "1", id).subject != deletion,
            None => subject_of_deletion(entry.key()) != deletion,
        });
        self.ledger = Ledger::from_stored(stored);
    }

    /// The shop's payment, if the service has recorded it.
    pub fn shops_payment(&self) -> Option<ReversedPayment> {
        let payment = self.payments.iter().find(|one| one.name == PAYMENT_NAME)?;

        Some(ReversedPayment {
            id: Some(payment.name.clone()),
            reference: None,
            amount: payment.amount,
        })
    }

    /// Closes a question with this answer.
    pub fn answer(&mut self, question: &Issue, answer: Answer) {
        assert!(question.answers().contains(&answer), "{answer}");
        self.mark_as_closed(question);

        if let Some(event) = questions::event_of_answer(question, answer) {
            self.is_recheck_queued |= question.code == IssueCode::RefundMayBeDuplicate;
            self.apply(&event).unwrap();
            return;
        }
        self.version += 1;
        self.review();
    }

    fn mark_as_closed(&mut self, issue: &Issue) {
        for (stored, state) in &mut self.issues.0 {
            if stored == issue {
                *state = IssueState::Closed;
            }
        }
    }

    /// Queues the order in place of its unsent messages, with its payments and refunds behind it.
    fn export(&mut self) {
        self.outbox.clear();
        self.enqueue(MessageType::OrderCreated);

        let payments = self.payments.iter().cloned().map(Money::Payment);
        let refunds = self.ledger.refunds().iter().filter(|one| one.id.is_some());
        let refunds = refunds.map(|entry| Money::Refund(entry.clone().into()));
        let reversals = self.ledger.reversals().iter();
        let reversals = reversals.map(|entry| Money::Reversal(entry.reversal.clone()));

        let all: Vec<Money> = payments.chain(refunds).chain(reversals).collect();
        for money in all {
            let kind = match money {
                Money::Payment(_) => MessageType::PaymentReceived,
                Money::Reversal(_) if self.erp.reverses_payments => MessageType::PaymentReversed,
                Money::Reversal(_) | Money::WithdrawnRefund(_) => continue,
                Money::Refund(_) => MessageType::RefundCreated,
            };

            // These messages are older than the export, and so are their desired states.
            let message = self.enqueue(kind);
            message.sequence = None;
            message.money = Some(money);
        }
    }

    fn review(&mut self) {
        decision::review(&mut self.issues, &self.ledger, self.erp);
        self.plant_bugs_in_issues();
    }

    /// Changes the issues as the planted bug would have raised them.
    fn plant_bugs_in_issues(&mut self) {
        const NOT_RETURNED: IssueCode = IssueCode::RefundNotReturned;

        let Some(bug) = self.bug else {
            return;
        };
        let balance = self.ledger.balance();
        let stage = &self.snapshot.stage;

        match bug {
            Bug::KeepsMoneyOfCancelledOrder
                if balance.is_cancelled && *stage == Stage::Cancelled =>
            {
                self.issues.set(IssueCode::PaidNotRefunded, None);
            }
            Bug::CancelsWhenMarkedRefunded if balance.is_cancelled && *stage == Stage::Refunded => {
                self.issues.set(IssueCode::PaidNotRefunded, None);
            }
            Bug::SetsOffEveryChargeback if balance.reversed >= balance.unreturned => {
                self.issues.set(NOT_RETURNED, None);
            }
            Bug::SetsOffNoChargeback => {
                let mut stored = self.ledger.clone().into_stored();
                stored.reversals.clear();

                let mut issues = IssueList::default();
                decision::review(&mut issues, &Ledger::from_stored(stored), self.erp);
                let questions = issues.open(NOT_RETURNED).cloned().collect();
                self.issues.replace(&[NOT_RETURNED], questions);
            }
            _ => {}
        }
    }

    pub fn cancel(&mut self, by: CancelledBy) -> Result<(), LedgerRejection> {
        let event = if self.is_exported {
            StateEvent::CancelRequested(by)
        } else {
            StateEvent::Withdrawn(by)
        };
        self.apply(&LedgerEvent::State(event))
    }

    /// Processes a webhook. After one that is out of date, the order is fetched.
    pub fn receive(&mut self, snapshot: Snapshot, shop: &Shop) {
        if snapshot.modified_at < self.snapshot.modified_at {
            self.process(
                self.snapshot.clone(),
                EventKind::Stale(Box::new(snapshot)),
                shop,
            );
        } else {
            self.process(snapshot, EventKind::Updated, shop);
        }
    }

    pub fn recheck(&mut self, shop: &Shop) {
        self.process(self.snapshot.clone(), EventKind::Recheck, shop);
    }

    fn process(&mut self, current: Snapshot, kind: EventKind, shop: &Shop) {
        let key_retention = Duration::from_hours(1_000);
        let mut facts = InboxFacts {
            shop: ShopFacts {
                has_api: true,
                shipped: self.shipping.statuses.clone(),
                key_retention,
                ..ShopFacts::default()
            },
            erp: self.erp,
            event: EventFacts {
                id: self.version.to_string(),
                external_order_id: "1".to_owned(),
                kind,
            },
            previous: Some(std::mem::replace(&mut self.snapshot, current.clone())),
            current,
            received_at: self.now,
            shipment: self.shipping.shipment,
            now: self.now,
            ..InboxFacts::default()
        };
        let raised = loop {
            if facts
                .ours
                .as_ref()
                .is_none_or(|ours| ours.version != self.version)
            {
                facts.ours = Some(self.our_order());
            }
            facts.issues.clone_from(&self.issues.0);
            let action = match plan::next_task(plan::plan(&facts)) {
                NextTask::Perform(action) => action,
                NextTask::Commit(raised) => break raised,
            };
            match action {
                InboxAction::Submit(step, body) => {
                    let rejection = self.submit(&step, &body).err();
                    let rejection = rejection.map(|why| plan::CommandRejection {
                        code: matches!(why, LedgerRejection::Overpayment(_))
                            .then_some(Code::Overpayment),
                        detail: format!("{why:?}"),
                    });
                    facts.results.commands.push((step, rejection));
                    assert!(facts.results.commands.len() < 100, "the plan does not end");
                }
                InboxAction::FetchRefunds => {
                    facts.results.refunds = Some(Ok(self.fetch_refunds(shop)));
                }
                InboxAction::Refetch => facts.results.refetch = Some(Ok(())),
                other => panic!("an imported order needs no {other:?}"),
            }
        };
        self.shipping.decide(facts.shipment_after_event());
        self.store_issues(raised);
        self.checked_version = self.version;
        self.is_recheck_queued = false;
        if self.bug == Some(Bug::CancelsWhenMarkedRefunded)
            && self.snapshot.stage == Stage::Refunded
        {
            let _ = self.submit(&InboxCommand::Cancel(self.reopened_version), "");
        }
        if facts.results.refetch.is_some() {
            self.process(shop.snapshot(), EventKind::Fetched, shop);
        }
    }

    fn fetch_refunds(&self, shop: &Shop) -> Vec<ShopRefund> {
        let mut refunds = shop.fetch_refunds();
        if self.bug == Some(Bug::PaysOutManualRefund) {
            for refund in &mut refunds {
                refund.returned_via = None;
            }
        }
        refunds
    }

    fn store_issues(&mut self, raised: Vec<Issue>) {
        let is_raised = |issue: &Issue| raised.iter().any(|other| other.is(issue));
        self.issues.0.retain(|(issue, state)| {
            !issue.code.is_of_inbox()
                || is_raised(issue)
                || (*state == IssueState::Closed && issue.code.is_permanent())
        });
        for issue in raised {
            self.issues.raise(issue);
        }
        self.review();
    }

    fn our_order(&self) -> OurOrder {
        let of_shop = self
            .ledger
            .refunds()
            .iter()
            .chain(self.ledger.repeats())
            .filter_map(|entry| entry.refund.external_refund_id.clone());
        OurOrder {
            order_id: OrderId::from("1"),
            identity: None,
            ledger: self.ledger.clone(),
            erased: false,
            version: self.version,
            erp_reference: None,
            reopened_version: self.reopened_version,
            refunds: of_shop.map(|id| (id, true)).collect(),
            created_at: Timestamp::default(),
            shipped_at: self.shipped_at,
            corrected_at: None,
            has_corrected_address: false,
            manual_bookings: self.manual_bookings.clone(),
        }
    }

    fn submit(&mut self, step: &InboxCommand, body: &str) -> Result<(), LedgerRejection> {
        if self.used_keys.contains(step) {
            return Ok(());
        }
        match step {
            InboxCommand::Create => unreachable!("the order is imported"),
            InboxCommand::Replace(_) => self.apply(&LedgerEvent::Replaced(Box::new(read(body))))?,
            InboxCommand::Amend(_) => self.apply(&LedgerEvent::Amended(Box::new(read(body))))?,
            InboxCommand::Pay if self.ledger.is_paid_in_erp() => {
                self.apply(&LedgerEvent::Overpaid(PAYMENT_NAME.to_owned(), read(body)))?;
            }
            InboxCommand::Pay | InboxCommand::PayAgain(_) => {
                self.apply(&LedgerEvent::Paid(PAYMENT_NAME.to_owned(), read(body)))?;
            }
            InboxCommand::Refund(id) => {
                self.apply(&LedgerEvent::Refunded(id.clone(), read(body)))?;
            }
            InboxCommand::WithdrawRefund(id) => {
                let was_sent = self.ledger.refund(id).is_some();
                self.apply(&LedgerEvent::RefundDeleted(id.clone()))?;
                if was_sent && !self.erp.withdraws_refunds {
                    self.issues.raise(Issue::refund_deleted("", "1", id));
                }
            }
            InboxCommand::ReturnRefund(_) => unreachable!("no refund changes in the shop"),
            InboxCommand::Hold(_) => self.apply(&LedgerEvent::Held(true))?,
            InboxCommand::Release(_) => self.apply(&LedgerEvent::Held(false))?,
            InboxCommand::Fulfil(_) => self.apply(&LedgerEvent::Fulfilled)?,
            InboxCommand::Cancel(_) => self.cancel(CancelledBy::Shop)?,
            InboxCommand::Reopen(_) => {
                self.apply(&LedgerEvent::State(StateEvent::Reopened {
                    is_exported: self.is_exported,
                }))?;
                self.reopened_version = Some(self.version);
            }
        }
        self.used_keys.push(step.clone());
        Ok(())
    }

    /// Closes an issue, as an operator does with *Done*.
    pub fn close(&mut self, issue: &Issue) {
        self.mark_as_closed(issue);

        if let Some(booking) = booked_by_hand::booked_by_closing(issue, self.now) {
            booked_by_hand::count(&mut self.ledger, &booking);
            self.manual_bookings.push(booking);
        }
        if issue.code == IssueCode::RefundDeleted {
            self.undo_refund(&issue.subject);
        }
        let chosen = decision::chosen_by_closing(issue, &self.ledger);
        if let Some(event) = chosen.or_else(|| self.ledger.succession()) {
            self.apply(&event).unwrap();
        }
        self.version += 1;
        self.review();
    }

    pub fn differs(&self) -> bool {
        self.comparison
            .as_ref()
            .is_some_and(|comparison| !comparison.differences.is_empty())
    }

    pub fn open_issues(&self) -> Vec<Issue> {
        self.issues
            .0
            .iter()
            .filter(|(_, state)| *state == IssueState::Open)
            .map(|(issue, _)| issue.clone())
            .collect()
    }

    /// Whether the service would evaluate the order again after a change on our side.
    pub fn wants_recheck(&self) -> bool {
        let mut issues = self.issues.0.iter();
        issues.any(|(_, state)| *state == IssueState::Open)
            || self.is_recheck_queued
            || matches!(self.ledger.state(), OrderState::CancelDeclined(_))
    }
}
