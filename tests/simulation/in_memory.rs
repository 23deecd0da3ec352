//! The service with its tables in memory. The planners, the ledger and the decisions are its own;
//! this file only stands in for storage, idempotency keys and the relay.

use std::time::Duration;

use connector::erp::bookkeeping::{Bookkeeping, BookkeepingRequest, InvoiceWhen};
use connector::erp::mapping::Mappings;
use connector::erp::{Capabilities, MessageType};
use connector::shop::{Snapshot, Stage};
use model::body::Body;
use model::ledger::{
    CancelledBy, Comparison, Ledger, LedgerEvent, LedgerRejection, OrderState, StateEvent,
    StoredLedger,
};
use model::time::Timestamp;
use order_service::id::OrderId;
use order_service::issues::{Issue, IssueCode, IssueList, IssueState};
use order_service::order::bookkeeping::{self, RecordingTimes};
use order_service::order::decision::{self, OrderDecision};
use order_service::order::differences;
use order_service::problem::Code;
use order_service::workers::erp_sync::plan as erp_plan;
use order_service::workers::inbox::plan::{
    self, EventFacts, EventKind, InboxAction, InboxCommand, InboxFacts, OurOrder, ShopFacts,
};
use rust_decimal::Decimal;

use crate::erp::Sale;
use crate::shop::Shop;

pub fn read<T: Body>(text: &str) -> T {
    T::read(&model::json::parse(text.as_bytes()).unwrap()).unwrap()
}

/// A fault of version 0.2, planted to show that the simulation finds it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// Every refund gets a credit note, also after the sale was reduced.
    CreditsRepayments,
    /// The shop's status `refunded` cancels the sale, and counts as settled.
    CancelsWhenMarkedRefunded,
    /// A shop that cancels is assumed to have returned the money.
    KeepsMoneyOfCancelledOrder,
}

pub struct Service {
    pub ledger: Ledger,
    pub issues: IssueList,
    pub comparison: Option<Comparison>,
    /// The last snapshot that was applied.
    pub snapshot: Snapshot,
    /// The messages to the ERP, each with the ledger from which it was written.
    pub outbox: Vec<OrderDecision>,
    /// Whether the shop has yet to be told of a cancellation.
    pub announces_cancellation: bool,
    pub version: i64,
    /// The version for which the inbox has last planned.
    pub checked_version: i64,
    pub now: Timestamp,
    pub erp: Capabilities,
    pub bookkeeping: Bookkeeping,
    last_bookkeeping: Option<BookkeepingRequest>,
    is_exported: bool,
    reopened_version: Option<i64>,
    shipped_at: Option<Timestamp>,
    used_keys: Vec<InboxCommand>,
    bug: Option<Bug>,
}

impl Service {
    pub fn new(
        shop: &Shop,
        erp: Capabilities,
        invoice: Option<InvoiceWhen>,
        bug: Option<Bug>,
    ) -> Service {
        let snapshot = shop.snapshot();
        let mut service = Service {
            ledger: Ledger::new(snapshot.order.clone().unwrap()),
            issues: IssueList::default(),
            comparison: None,
            snapshot,
            outbox: Vec::new(),
            announces_cancellation: false,
            version: 1,
            checked_version: 0,
            now: Timestamp::default(),
            erp,
            bookkeeping: Bookkeeping {
                invoice,
                ..Bookkeeping::default()
            },
            last_bookkeeping: None,
            is_exported: false,
            reopened_version: None,
            shipped_at: None,
            used_keys: Vec::new(),
            bug,
        };
        service.enqueue(MessageType::OrderCreated, service.ledger.clone());
        service.recheck(shop);
        service
    }

    fn enqueue(&mut self, message: MessageType, ledger: Ledger) {
        self.outbox.push(OrderDecision {
            ledger,
            message: Some(message),
            releases_hold: false,
            by_hand: None,
        });
    }

    /// Executes a command.
    pub fn apply(&mut self, event: &LedgerEvent) -> Result<(), LedgerRejection> {
        let mut decision = decision::decide(&self.ledger, event, self.erp)?;
        self.version += 1;
        if decision.ledger.state().is_cancelled() != self.ledger.state().is_cancelled() {
            self.announces_cancellation = decision
                .ledger
                .state()
                .cancelled_by()
                .is_some_and(|by| by != CancelledBy::Shop);
        }
        self.ledger = decision.ledger.clone();
        if let Some(issue) = decision.by_hand.take() {
            decision::ask_operator(&mut self.issues, issue.subject(&self.version.to_string()));
        }
        match decision.message {
            _ if self.ledger.state().is_cancelled() && !self.is_exported => self.outbox.clear(),
            Some(MessageType::OrderCreated) => self.export(),
            Some(_) => self.outbox.push(decision),
            None => {}
        }
        self.review();
        Ok(())
    }

    /// Queues the order in place of its unsent messages, with its refunds behind it.
    fn export(&mut self) {
        self.outbox.clear();
        self.enqueue(MessageType::OrderCreated, self.ledger.clone());
        let whole = self.ledger.clone().into_stored();
        for entry in &whole.refunds {
            let with_one_refund = Ledger::from_stored(StoredLedger {
                refunds: vec![entry.clone()],
                ..whole.clone()
            });
            self.enqueue(MessageType::RefundCreated, with_one_refund);
        }
    }

    pub fn review(&mut self) {
        decision::review(&mut self.issues, &self.ledger, self.erp);
        let is_silent = match self.bug {
            Some(Bug::KeepsMoneyOfCancelledOrder) => self.snapshot.stage == Stage::Cancelled,
            Some(Bug::CancelsWhenMarkedRefunded) => self.snapshot.stage == Stage::Refunded,
            _ => false,
        };
        if is_silent && self.ledger.state().is_cancelled() {
            self.issues.set(IssueCode::PaidNotRefunded, None);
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
            let actions = plan::plan(&facts);
            match actions
                .iter()
                .find(|action| !matches!(action, InboxAction::Raise(_)))
            {
                Some(InboxAction::Submit(step, body)) => {
                    let rejection = self.submit(step, body).err();
                    let rejection = rejection.map(|why| plan::CommandRejection {
                        code: matches!(why, LedgerRejection::Overpayment(_))
                            .then_some(Code::Overpayment),
                        detail: format!("{why:?}"),
                    });
                    facts.results.commands.push((step.clone(), rejection));
                    assert!(facts.results.commands.len() < 100, "the plan does not end");
                }
                Some(InboxAction::FetchRefunds) => {
                    facts.results.refunds = Some(Ok(shop.fetch_refunds()));
                }
                Some(InboxAction::Refetch) => facts.results.refetch = Some(Ok(())),
                Some(other) => panic!("an imported order needs no {other:?}"),
                None => break actions,
            }
        };
        self.store_issues(raised);
        self.checked_version = self.version;
        if self.bug == Some(Bug::CancelsWhenMarkedRefunded)
            && self.snapshot.stage == Stage::Refunded
        {
            let _ = self.submit(&InboxCommand::Cancel(self.reopened_version), "");
        }
        if facts.results.refetch.is_some() {
            self.process(shop.snapshot(), EventKind::Fetched, shop);
        }
    }

    fn store_issues(&mut self, raised: Vec<InboxAction>) {
        let is_raised = |issue: &Issue| {
            raised
                .iter()
                .any(|action| matches!(action, InboxAction::Raise(other) if other.is(issue)))
        };
        self.issues.0.retain(|(issue, state)| {
            !issue.code.is_of_inbox()
                || is_raised(issue)
                || (*state == IssueState::Closed && issue.code.is_permanent())
        });
        for action in raised {
            if let InboxAction::Raise(issue) = action {
                self.issues.raise(issue);
            }
        }
        self.review();
    }

    fn our_order(&self) -> OurOrder {
        let of_shop = self
            .ledger
            .refunds()
            .iter()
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
            has_only_old_refunds: false,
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
            InboxCommand::Pay => self.apply(&LedgerEvent::Paid(String::new(), read(body)))?,
            InboxCommand::Refund(id) => {
                self.apply(&LedgerEvent::Refunded(id.clone(), read(body)))?;
            }
            InboxCommand::WithdrawRefund(id) => {
                self.apply(&LedgerEvent::RefundDeleted(id.clone()))?;
                if !self.erp.withdraws_refunds {
                    self.issues.raise(Issue::refund_deleted("", "1", id));
                }
            }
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

    /// Delivers the outbox. Refunds have a queue of their own, so other messages overtake them.
    pub fn relay(&mut self, sale: &mut Option<Sale>) {
        let mut outbox = std::mem::take(&mut self.outbox);
        outbox.sort_by_key(|queued| queued.message.is_some_and(MessageType::is_refund));
        for queued in outbox {
            let sale = sale.get_or_insert_with(|| Sale::new(queued.ledger.order()));
            self.deliver(&queued, sale);
        }
    }

    fn deliver(&mut self, queued: &OrderDecision, sale: &mut Sale) {
        let message = queued.message.unwrap();
        match message {
            MessageType::OrderCreated => {
                self.is_exported = true;
                self.apply(&LedgerEvent::State(StateEvent::Exported))
                    .unwrap();
                sale.is_stopped = queued.ledger.awaits_payment()
                    || (self.erp.amends && self.ledger.stop().is_some());
                return;
            }
            MessageType::OrderCancelled => {
                let outcome = sale
                    .cancel(self.bookkeeping.invoice == Some(InvoiceWhen::Paid))
                    .map_or(StateEvent::CancelDeclined, |()| StateEvent::CancelConfirmed);
                sale.is_stopped |= self.erp.amends;
                return self.apply(&LedgerEvent::State(outcome)).unwrap();
            }
            MessageType::OrderReopened => {
                sale.is_cancelled = false;
                sale.is_stopped = queued.ledger.awaits_payment();
            }
            MessageType::PaymentReceived if !queued.releases_hold => return,
            MessageType::PaymentReceived => sale.is_stopped = false,
            MessageType::RefundCreated => {
                sale.refund(self.as_sent(&queued.ledger).refunds().last().unwrap());
            }
            _ => {}
        }
        if self.erp.amends {
            sale.is_stopped = self.ledger.stop().is_some();
            sale.follow(&self.as_sent(&self.ledger));
        }
    }

    fn as_sent(&self, ledger: &Ledger) -> Ledger {
        if self.bug != Some(Bug::CreditsRepayments) {
            return ledger.clone();
        }

        let mut stored = ledger.clone().into_stored();
        for entry in &mut stored.refunds {
            entry.split.repaid = Decimal::ZERO;
        }
        Ledger::from_stored(stored)
    }

    pub fn poll(&mut self, sale: &Sale) {
        let facts = erp_plan::SaleFacts {
            order_id: OrderId::from("1"),
            ledger: self.ledger.clone(),
            mappings: Mappings::default(),
            erased: false,
            is_current: self.outbox.is_empty(),
            payments: Vec::new(),
        };
        for action in erp_plan::plan(&sale.report(self.erp.amends), &facts) {
            let event = match action {
                erp_plan::Action::Ship(shipment) => {
                    self.shipped_at.get_or_insert(self.now);
                    LedgerEvent::Shipped(shipment)
                }
                erp_plan::Action::Return(returns) => LedgerEvent::Returned(returns),
                erp_plan::Action::Fulfil => LedgerEvent::Fulfilled,
                erp_plan::Action::Cancel => LedgerEvent::State(StateEvent::CancelledInErp),
                erp_plan::Action::Track(..) => unreachable!("parcels have no tracking numbers"),
                erp_plan::Action::Raise(_) => unreachable!("every parcel is recorded"),
                erp_plan::Action::Compare(comparison) => {
                    differences::review(
                        &mut self.issues,
                        &comparison,
                        &self.ledger,
                        self.erp,
                        false,
                    );
                    self.comparison = Some(*comparison);
                    continue;
                }
            };
            self.apply(&event).unwrap();
        }
        self.review();
    }

    /// Sends the bookkeeping request that the last comparison calls for, and compares again.
    pub fn do_bookkeeping(&mut self, sale: &mut Sale) {
        let history = RecordingTimes {
            order_at: self.now,
            refunds: Vec::new(),
        };
        if !self.outbox.is_empty() {
            return;
        }

        let Some(comparison) = &self.comparison else {
            return;
        };
        let planned = bookkeeping::plan(self.bookkeeping, &history, &self.ledger, comparison);
        if planned.is_none() || planned == self.last_bookkeeping {
            return;
        }
        self.last_bookkeeping = planned;
        if self.bookkeeping.is_invoice_due(&self.ledger)
            && Some(sale.net().into()) == self.ledger.balance().net_sale()
        {
            sale.post();
            self.poll(sale);
        }
    }

    pub fn differs(&self) -> bool {
        self.comparison
            .as_ref()
            .is_some_and(|comparison| !comparison.differences.is_empty())
    }

    pub fn open_issues(&self) -> Vec<&Issue> {
        self.issues
            .0
            .iter()
            .filter(|(_, state)| *state == IssueState::Open)
            .map(|(issue, _)| issue)
            .collect()
    }

    /// Whether the service would evaluate the order again after a change on our side.
    pub fn wants_recheck(&self) -> bool {
        !self.open_issues().is_empty()
            || matches!(self.ledger.state(), OrderState::CancelDeclined(_))
    }
}
