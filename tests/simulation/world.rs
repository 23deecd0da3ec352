//! The shop, the service and the ERP, and the unreliable ways between them.

mod facts;
mod tasks;
mod transfers;

use std::fmt;

use connector::shop::Snapshot;
use ledger::{CancelledBy, LedgerEvent};

use crate::erp::{ErpSale, Movement};
use crate::generator::{BookingFault, Dispute, Event, Setup, Step, Webhook};
use crate::in_memory::{Bug, Service, read};
use crate::shop::{Shop, Status};
use crate::snapshot::{PAYMENT_NAME, name_of_payout, time};
use crate::tax::whole;

pub struct World {
    pub setup: Setup,
    pub shop: Shop,
    /// Money that has moved apart from the shop's payment and refunds: by bank transfer, or by a
    /// chargeback.
    pub transfers: Vec<Movement>,
    /// The chargeback of which only the shop's hold tells, so far.
    pub unrecorded_chargeback: Option<Movement>,
    pub service: Service,
    /// `None` until the order is exported.
    pub sale: Option<ErpSale>,
    has_operator_cancelled: bool,
    /// The ticks of the manual refunds of which an operator has said how their money went back.
    explained_refunds: Vec<i64>,
    /// What the clerk has done, for the report of a failure.
    clerks_work: Vec<String>,
    /// The sale as it was before each event, oldest first.
    backups: Vec<ErpSale>,
    tick: i64,
    late: Vec<Snapshot>,
    /// The order's version and its sale when the workers last came to rest.
    at_rest: (i64, Option<ErpSale>),
}

impl World {
    pub fn new(setup: Setup, bug: Option<Bug>) -> World {
        let shop = Shop::new(setup);

        World {
            setup,
            service: Service::new(&shop, setup, bug),
            shop,
            transfers: Vec::new(),
            unrecorded_chargeback: None,
            sale: None,
            has_operator_cancelled: false,
            explained_refunds: Vec::new(),
            clerks_work: Vec::new(),
            backups: Vec::new(),
            tick: 0,
            late: Vec::new(),
            at_rest: (0, None),
        }
    }

    pub fn play(&mut self, step: Step) {
        let event = step.event;

        // The service can miss only what it has seen, so it is up to date before a restore.
        if matches!(event, Event::RestoreBackup(_)) {
            self.run_workers(BookingFault::None);
        } else if !step.erp_lags {
            self.run_workers(step.booking_fault);
        }

        // No snapshot has the amount paid, so nobody can demand it after an unseen change of it.
        let is_payment_unseen =
            self.shop.paid_at.is_some() && self.service.snapshot.payment.is_none();
        if is_payment_unseen && event.changes_amount_to_pay() {
            self.poll_shop();
        }

        self.in_shop(step.webhook, |shop, tick| shop.play(event, tick));
        match event {
            Event::CancelAtDesk => {
                // The desk rejects the cancellation of an order that is cancelled already.
                self.has_operator_cancelled |= self.service.cancel(CancelledBy::Operator).is_ok();
            }
            Event::Chargeback(at_most, dispute) => self.charge_back(at_most, dispute, step.webhook),
            Event::WinDispute => self.win_dispute(),
            Event::Answer => {
                self.poll_shop();
                self.answer_questions();
            }
            _ => {}
        }
        self.in_erp(event);
    }

    /// Lets the bank take money of the shop's payment back. One dispute is open at a time.
    fn charge_back(&mut self, at_most: i64, dispute: Dispute, webhook: Webhook) {
        // A chargeback comes days after its payment.
        self.poll_shop();
        let Some(payment) = self.service.shops_payment() else {
            return;
        };
        let reversible = whole(self.service.ledger.reversible(&payment));
        let amount = at_most.min(self.shop.cash).min(reversible);
        if amount <= 0 || self.shop.charged_back > 0 {
            return;
        }

        let chargeback = Movement {
            name: format!("reversal {}", self.tick),
            amount: -amount,
        };
        self.shop.cash -= amount;
        self.shop.charged_back = amount;
        self.transfers.push(chargeback.clone());
        self.unrecorded_chargeback = Some(chargeback);

        if dispute == Dispute::OnHold && self.shop.is_active() && self.shop.rest() > 0 {
            self.in_shop(webhook, |shop, _| shop.status = Status::OnHold);
        } else {
            self.record_chargeback();
        }
    }

    /// Records the reversal at the desk, if there is one to record.
    fn record_chargeback(&mut self) {
        let Some(chargeback) = self.unrecorded_chargeback.take() else {
            return;
        };

        let reference = chargeback.name.trim_start_matches("reversal ");
        let amount = -chargeback.amount;
        let reversal = read(&format!(
            r#"{{"reference":"{reference}","amount":{amount}}}"#
        ));
        let payment = self.service.shops_payment().unwrap();
        let event = LedgerEvent::PaymentReversed(payment, reversal);
        self.service.apply(&event).unwrap();
    }

    /// Brings the money of the chargeback back, as a further payment.
    fn win_dispute(&mut self) {
        let amount = self.shop.charged_back;
        if amount == 0 {
            return;
        }
        self.poll_shop();
        self.record_chargeback();

        // The desk takes no payment beyond what is unpaid, so a business that has since reduced the
        // order has to keep that money out of it.
        if self.service.ledger.balance().payable() >= Some(amount.into()) {
            self.shop.charged_back = 0;
            self.record_transfer(amount);
            if self.shop.status == Status::OnHold {
                self.in_shop(Webhook::Once, |shop, _| shop.reopen());
            }
        }
    }

    /// Collects money by bank transfer, or returns an `amount` below zero, and records that at the
    /// desk.
    fn record_transfer(&mut self, amount: i64) {
        let id = format!("desk {}", self.service.version);
        let body = format!(
            r#"{{"orderId":"1","amount":"{}","currency":"EUR","method":"transfer"}}"#,
            amount.abs()
        );
        let (name, event) = if amount > 0 {
            (id.clone(), LedgerEvent::Paid(id, read(&body)))
        } else {
            (name_of_payout(&id), LedgerEvent::Refunded(id, read(&body)))
        };

        self.shop.cash += amount;
        self.transfers.push(Movement { name, amount });
        if let Err(rejection) = self.service.apply(&event) {
            panic!("the desk rejects a transfer of {amount}: {rejection:?}\n{self}");
        }
    }

    /// Does nothing if the event happens elsewhere.
    fn in_erp(&mut self, event: Event) {
        let movements = self.movements();
        let Some(sale) = &mut self.sale else {
            return;
        };
        let before = sale.clone();

        match event {
            Event::CancelInErp if sale.books.invoiced() == 0 => sale.cancel_by_staff(),
            Event::ShipAll => sale.ship(sale.ready()),
            Event::ShipPiece(product) => sale.ship_piece(product),
            Event::Return(product) => sale.returned[product] += sale.kept(product).min(1),
            Event::Invoice if !sale.is_stopped && !sale.is_cancelled => sale.invoice(),
            _ if !self.setup.erp.shows_books() => {}
            Event::EditInErp(edit) => sale.edit(edit),
            Event::BookMoney(direction, link, accuracy) => {
                sale.book_money(&movements, direction, link, accuracy);
            }
            Event::EnterPaymentAgain(link) => sale.enter_payment_again(link),
            Event::RestoreBackup(age) => {
                let place = self.backups.len().saturating_sub(age);
                if let Some(backup) = self.backups.get(place) {
                    sale.restore(backup);
                }
            }
            _ => {}
        }

        self.backups.push(before);
    }

    /// The money that the shop has received and paid out, as its bank statements show it.
    fn movements(&self) -> Vec<Movement> {
        let mut movements = vec![Movement {
            name: PAYMENT_NAME.to_owned(),
            amount: self.shop.paid,
        }];
        for refund in &self.shop.refunds {
            movements.push(Movement {
                name: name_of_payout(&refund.tick.to_string()),
                amount: -refund.paid_out,
            });
        }
        movements.extend_from_slice(&self.transfers);

        movements.retain(|movement| movement.amount != 0);
        movements
    }

    /// Whether all of the sale's money is as the service has booked it, for refunds that still exist.
    fn has_only_service_booked(&self, sale: &ErpSale) -> bool {
        let past = &sale.past;
        !past.have_staff_booked_money && !past.was_restored && self.shop.deleted_payouts == 0
    }

    /// Changes the shop's order, which sends a webhook.
    fn in_shop(&mut self, webhook: Webhook, change: impl FnOnce(&mut Shop, i64)) {
        self.tick += 1;
        self.service.now = time(self.tick);

        let before = self.shop.clone();
        change(&mut self.shop, self.tick);
        if self.shop == before {
            return;
        }
        self.shop.modified_at = self.tick;

        // Whoever ends the hold of a dispute, or the whole sale, knows of its chargeback.
        if self.shop.status != Status::OnHold || self.shop.rest() <= 0 {
            self.record_chargeback();
        }

        let overtaken = std::mem::take(&mut self.late);
        let mut arriving = Vec::new();
        match webhook {
            Webhook::Once => arriving.push(self.shop.snapshot()),
            Webhook::Twice => arriving.resize(2, self.shop.snapshot()),
            Webhook::Late => self.late.push(self.shop.snapshot()),
            Webhook::Lost => {}
        }

        for snapshot in arriving.into_iter().chain(overtaken) {
            self.service.receive(snapshot, &self.shop);
        }
    }

    fn poll_shop(&mut self) {
        if self.service.snapshot.modified_at != Some(time(self.shop.modified_at)) {
            self.service.receive(self.shop.snapshot(), &self.shop);
        }
    }

    /// Runs the relay, the poll of the ERP and the inbox's rechecks until they find nothing to do,
    /// or until the `fault` loses a response.
    fn run_workers(&mut self, fault: BookingFault) {
        let is_unchanged = self.at_rest.0 == self.service.version && self.at_rest.1 == self.sale;
        let is_busy = self.service.has_request_under_way() || self.service.shipping.is_busy();
        if is_unchanged && !is_busy {
            return;
        }

        if let Some(sale) = &mut self.sale {
            self.service.repeat_request(sale);
        }

        for _ in 0..20 {
            let version = self.service.version;
            let had_issues = self.service.wants_recheck();

            if let Some(sale) = &mut self.sale {
                self.service.relay_request(sale, fault);
            }
            let mut has_lost_response = self.service.has_open_request();
            if !has_lost_response {
                self.service.relay(&mut self.sale);
                has_lost_response = !self.service.relay_validation(self.sale.as_mut(), fault);
            }
            if let Some(sale) = &self.sale {
                self.service.poll(sale);
            }

            self.announce_cancellation();
            let has_changed = self.service.checked_version != self.service.version;
            if has_changed && (had_issues || self.service.wants_recheck()) {
                self.service.recheck(&self.shop);
            }

            if has_lost_response {
                return;
            }
            let is_busy = self.service.has_open_request() || self.service.shipping.is_busy();
            if self.service.version == version && !is_busy {
                self.at_rest = (version, self.sale.clone());
                return;
            }
        }

        panic!("the service does not come to rest:\n{self}");
    }

    /// Tells the shop of a cancellation that has happened elsewhere, if there is one.
    fn announce_cancellation(&mut self) {
        if !std::mem::take(&mut self.service.announces_cancellation) {
            return;
        }

        self.in_shop(Webhook::Once, |shop, _| {
            if shop.is_active() {
                shop.status = Status::Cancelled;
            }
        });

        // A reopening cannot be seen without a snapshot of the cancellation before it.
        self.poll_shop();
    }

    /// Lets everything arrive. The poll of the shop finds its last state.
    pub fn catch_up(&mut self) {
        self.poll_shop();
        self.run_workers(BookingFault::None);

        while self.report_unasked_refunds() {
            self.run_workers(BookingFault::None);
        }

        // An order that differs is checked again, although nothing has changed.
        if let Some(sale) = &self.sale
            && self.service.differs()
        {
            self.service.poll(sale);
            self.run_workers(BookingFault::None);
        }
    }
}

impl fmt::Display for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ledger = &self.service.ledger;
        writeln!(f, "  {:?}\n  {:?}", self.shop, self.sale)?;
        writeln!(
            f,
            "  {:?}, {}, stop {:?}, {:?}",
            ledger.state(),
            ledger.fulfilment(),
            ledger.stop(),
            ledger.balance()
        )?;

        writeln!(f, "  clerk: {:?}", self.clerks_work)?;
        for (issue, state) in &self.service.issues.0 {
            writeln!(f, "  {state} {}: {}", issue.code, issue.text())?;
        }
        Ok(())
    }
}
