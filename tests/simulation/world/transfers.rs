//! The accountant books the customer's transfer in the ERP, in any order with the shop's own payment,
//! edits, refunds, holds, cancellations and shipments from the shop. No money is counted twice, nothing
//! ships unpaid or twice, and paid goods never wait in silence.
//!
//! These sequences have a generator of their own, so that the seeds of the others keep their meaning.

use fastrand::Rng;
use order_service::issues::{Answer, Issue, IssueCode};

use super::World;
use crate::erp::Movement;
use crate::erp::books::Journal;
use crate::generator::{BookingFault, Erp, Event, Link, Method, Sequence, Setup, Step, Webhook};
use crate::shop::{Shop, Status};
use crate::tax::whole;
use crate::{MAX_OF_ONE_FLOW, option, oracle};

#[derive(Clone, Copy, Debug)]
enum Action {
    /// The customer transfers what the order costs, and so much more. The accountant books it.
    BookTransfer(i64, Link),
    /// A clerk has seen a transfer on the statement, and sets the order to Processing.
    MarkAsPaid,
    /// Staff print a label in the shop, which also marks an order with a transfer as paid.
    ShipFromShop,
    /// The customer pays by card, whether or not there has been a transfer.
    PayByCard,
    /// An operator presses the button that records what the ERP has.
    Record,
    /// The service's message reaches the shop.
    Announce,
    /// Any event of the other simulation.
    Other(Event),
}

/// An action, with the disturbances of its `Step`.
type Turn = (Action, Step);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    CountedTwice,
    BookedTwiceInSilence,
    ShipsUnpaid,
    ShipsTwice,
    ShipsWhileHeld,
    WaitsInSilence,
    NeedsNobodyButHasIssue,
    Other(oracle::Violation),
}

/// A world, and the money that has really reached the business.
struct Bank {
    world: World,
    transferred: i64,
    /// Whether the transfer's entry names the sale, or a check has counted it for the order.
    is_known: bool,
    /// What the order cost when a clerk marked it as paid. That is the same money as the transfer.
    claimed: i64,
    by_card: i64,
}

fn generate(seed: u64) -> (Setup, Vec<Turn>) {
    let others = Sequence::generate_with(seed, |event| {
        use Event as E;
        matches!(
            event,
            E::Edit(..)
                | E::ChangePrice(..)
                | E::RefundAmount(_)
                | E::RefundPiece(_)
                | E::RefundRest
                | E::Hold
                | E::CancelInShop
                | E::CancelAtDesk
                | E::CancelInErp
                | E::Reopen
                | E::ShipAll
        )
    });

    let rng = &mut Rng::with_seed(!seed);
    let erps = [
        Erp::FollowsLedger,
        Erp::FollowsLedger,
        Erp::FollowsDesiredState,
    ];
    let setup = Setup {
        method: Method::Transfer,
        erp: erps[rng.usize(..erps.len())],
        ..others.setup
    };

    let turns = others.steps.into_iter().map(|step| {
        let action = match rng.u8(..16) {
            0..=2 => Action::BookTransfer(0, Link::NamesSale),
            3 => Action::BookTransfer(0, Link::Unnamed),
            4 => Action::BookTransfer(if rng.bool() { 3 } else { -3 }, Link::NamesSale),
            5 => Action::MarkAsPaid,
            6 => Action::PayByCard,
            7 => Action::Record,
            8..=9 => Action::Announce,
            10 if setup.erp == Erp::FollowsLedger => Action::ShipFromShop,
            _ => Action::Other(step.event),
        };
        (action, step)
    });
    (setup, turns.collect())
}

impl Bank {
    fn new(setup: Setup) -> Bank {
        let mut world = World::new(setup, None);
        world.service.follows_erp_payments = true;
        world.service.shipping.answer(true);
        world.run_workers(BookingFault::None);

        Bank {
            world,
            transferred: 0,
            is_known: false,
            claimed: 0,
            by_card: 0,
        }
    }

    fn received(&self) -> i64 {
        self.transferred.max(self.claimed) + self.by_card
    }

    fn play(&mut self, (action, step): Turn) {
        if let Action::Other(event) = action {
            return self.world.play(Step { event, ..step });
        }
        if !step.erp_lags {
            self.world.run_workers(BookingFault::None);
        }

        let shop = &self.world.shop;
        let is_payable = shop.paid_at.is_none() && shop.is_active() && shop.rest() > 0;
        match action {
            Action::BookTransfer(more, link) if self.transferred == 0 && shop.rest() > 3 => {
                self.book_transfer(shop.rest() + more, link);
            }
            Action::MarkAsPaid if is_payable && self.transferred > 0 => {
                self.claimed = shop.rest();
                self.world.in_shop(step.webhook, Shop::pay);
            }
            Action::ShipFromShop if !is_payable || self.transferred > 0 => {
                if is_payable {
                    self.claimed = shop.rest();
                }
                let event = Event::ShipFromShop;
                self.world.play(Step { event, ..step });
            }
            Action::PayByCard if is_payable => {
                self.by_card = shop.rest();
                self.world.in_shop(step.webhook, |shop, tick| {
                    shop.pay(tick);
                    shop.has_transaction = true;
                });
            }
            Action::Record => {
                let open = self.world.service.open_issues();
                if let Some(issue) = open.iter().find(|issue| self.is_offer(issue)) {
                    self.world.service.answer(issue, Answer::RecordPayment);
                }
            }
            Action::Announce => self.announce(step.webhook),
            _ => {}
        }
    }

    /// Whether the issue has the button, and the order would still take its payment.
    fn is_offer(&self, issue: &Issue) -> bool {
        issue.offers_payment() && self.world.service.ledger.awaited_in_erp().is_some()
    }

    fn book_transfer(&mut self, amount: i64, link: Link) {
        let transfer = Movement {
            name: "transfer".to_owned(),
            amount,
        };
        let sale = self.world.sale.as_mut().expect("the order is exported");
        sale.enter(&transfer, Journal::Bank, link);
        self.transferred = amount;
        self.is_known = matches!(link, Link::NamesSale);
    }

    /// Does what the connector does: reads the shop's order, and marks it as paid if it still waits.
    /// The inbox then fetches that order.
    fn announce(&mut self, webhook: Webhook) {
        let is_due = std::mem::take(&mut self.world.service.announces_payment);
        let shop = &self.world.shop;

        if is_due && shop.status == Status::OnHold && shop.paid_at.is_none() {
            let paid = self.transferred;
            self.world.in_shop(webhook, |shop, tick| {
                (shop.status, shop.paid_at) = (Status::Processing, Some(tick));
                (shop.paid, shop.cash) = (paid, paid);
            });
        }
        if is_due {
            self.world.poll_shop();
        }
    }

    fn catch_up(&mut self) {
        self.world.catch_up();
        while self.world.service.announces_payment {
            self.announce(Webhook::Once);
            self.world.catch_up();
        }
    }

    /// What must hold at every moment.
    fn check_money(&mut self) -> Result<(), Fault> {
        let last = self.world.service.comparison.as_ref();
        self.is_known |= last.is_some_and(|last| !last.unassigned.is_empty());

        let sale = self.world.sale.as_ref().expect("the order is exported");
        let is_released = sale.ready() != [0, 0] || !sale.parcels.is_empty();

        if whole(self.world.service.ledger.paid()) > self.received() {
            return Err(Fault::CountedTwice);
        }
        if is_released && self.world.shop.paid_at.is_none() {
            return Err(Fault::ShipsUnpaid);
        }

        let validations = &self.world.service.shipping.validations;
        if validations.iter().any(|one| !one.was_paid) {
            return Err(Fault::ShipsUnpaid);
        }
        if validations.len() > self.world.shop.labels.len() {
            return Err(Fault::ShipsTwice);
        }
        Ok(())
    }

    /// What must hold once everything has arrived.
    fn check_result(&self) -> Result<(), Fault> {
        let World { shop, service, .. } = &self.world;
        let sale = self.world.sale.as_ref().expect("the order is exported");
        let open = service.open_issues();
        let is_leaving = sale.ready() != [0, 0];

        if is_leaving && shop.rest() > self.received() {
            return Err(Fault::ShipsUnpaid);
        }

        // A shop calls an order Refunded even if only an overpayment has gone back.
        let paid_out: i64 = shop.refunds.iter().map(|refund| refund.paid_out).sum();
        let is_still_paid = self.received() - paid_out >= shop.total();
        let is_repaid = shop.status == Status::Refunded && is_still_paid;
        let may_leave = matches!(shop.status, Status::Processing | Status::Completed);
        if is_leaving && !may_leave && !is_repaid {
            return Err(Fault::ShipsWhileHeld);
        }

        // Nothing ties an entry to the order if no check could see it with the name or the amount.
        let is_traceable = self.is_known || self.claimed == self.transferred;
        let incoming = sale.books.posted_money().map(|entry| entry.amount.max(0));
        if is_traceable && incoming.sum::<i64>() > self.received() && open.is_empty() {
            return Err(Fault::BookedTwiceInSilence);
        }

        // An entry that names no order is the order's only while it has the amount due.
        let mut entries = sale.books.posted_money();
        let is_linked = entries.any(|entry| sale.books.unassigned(entry) == 0);
        let has_money =
            self.transferred > 0 && (is_linked || self.is_known || self.transferred == shop.rest());
        let waits = shop.is_active() && shop.rest() > 0 && sale.is_stopped && sale.open != [0, 0];
        if has_money && waits && open.is_empty() {
            return Err(Fault::WaitsInSilence);
        }

        let is_misbooked = self
            .world
            .facts()
            .sale
            .and_then(|sale| sale.books?.misbooking);
        is_misbooked.map_or(Ok(()), |violation| Err(Fault::Other(violation)))
    }
}

fn play(setup: Setup, turns: &[Turn]) -> (Bank, Result<(), Fault>) {
    let mut bank = Bank::new(setup);

    let mut result = turns.iter().try_for_each(|turn| {
        bank.play(*turn);
        bank.check_money()
    });
    if result.is_ok() {
        bank.catch_up();
        result = bank.check_money().and_then(|()| bank.check_result());
    }

    // An exact transfer that nothing else disturbs needs nobody.
    let is_plain = |(action, _): &Turn| {
        matches!(
            action,
            Action::BookTransfer(0, Link::NamesSale) | Action::Announce | Action::Record
        )
    };
    let has_issue = !bank.world.service.open_issues().is_empty();
    if result.is_ok() && turns.iter().all(is_plain) && has_issue {
        result = Err(Fault::NeedsNobodyButHasIssue);
    }
    (bank, result)
}

/// Leaves out turns for as long as the sequence has the same fault.
fn shrink(setup: Setup, mut turns: Vec<Turn>, fault: Fault) -> Vec<Turn> {
    let without = |turns: &[Turn], place: usize| [&turns[..place], &turns[place + 1..]].concat();

    while let Some(shorter) = (0..turns.len())
        .map(|place| without(&turns, place))
        .find(|shorter| play(setup, shorter).1 == Err(fault))
    {
        turns = shorter;
    }
    turns
}

#[test]
fn a_transfer_in_the_erp_counts_once_and_nothing_ships_unpaid() {
    let first = option("SEED", 0);
    let (mut failures, mut found_in_erp, mut questioned, mut validated) = (0, 0, 0, 0);

    for seed in first..first + option("SEQUENCES", 1_000).min(MAX_OF_ONE_FLOW) {
        let (setup, turns) = generate(seed);
        let (bank, result) = play(setup, &turns);

        let service = &bank.world.service;
        found_in_erp += u32::from(service.ledger.is_paid_in_erp());
        let has_validated = !service.shipping.validations.is_empty();
        validated += u32::from(service.ledger.is_paid_in_erp() && has_validated);
        questioned += u32::from(service.issues.has_open(&[IssueCode::PaymentMayBeDuplicate]));

        let Err(fault) = result else { continue };
        failures += 1;
        if failures <= 12 {
            let turns = shrink(setup, turns, fault);
            println!("SEED={seed} SEQUENCES=1: {fault:?}\n  {setup:?}");
            for (action, step) in &turns {
                println!(
                    "  {action:?}, webhook {:?}, ERP lags: {}",
                    step.webhook, step.erp_lags
                );
            }
            println!("{}", play(setup, &turns).0.world);
        }
    }

    println!(
        "{found_in_erp} orders were paid in the ERP, {questioned} of them by card too, and {validated} shipped from the shop"
    );
    assert_eq!(failures, 0, "see the sequences above");
}
