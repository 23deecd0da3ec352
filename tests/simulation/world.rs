//! The shop, the service and the ERP, and the unreliable ways between them.

use std::fmt;

use connector::shop::Snapshot;
use model::ledger::CancelledBy;

use crate::erp::{ErpSale, Movement};
use crate::generator::{BookingFault, Event, Setup, Step, Webhook};
use crate::in_memory::{Bug, Service};
use crate::shop::{Shop, Status};
use crate::snapshot::{PAYMENT_NAME, name_of_payout, time};

pub struct World {
    pub setup: Setup,
    pub shop: Shop,
    /// Money that has moved by bank transfer, apart from the shop's payment and refunds.
    pub transfers: Vec<Movement>,
    pub service: Service,
    /// `None` until the order is exported.
    pub sale: Option<ErpSale>,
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
            sale: None,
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
        if matches!(event, Event::CancelAtDesk) {
            // The desk rejects the cancellation of an order that is cancelled already.
            let _ = self.service.cancel(CancelledBy::Operator);
        }
        self.in_erp(event);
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
            _ if !self.setup.erp_amends => {}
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
    pub fn movements(&self) -> Vec<Movement> {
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

    /// Changes the shop's order, which sends a webhook.
    pub fn in_shop(&mut self, webhook: Webhook, change: impl FnOnce(&mut Shop, i64)) {
        self.tick += 1;
        self.service.now = time(self.tick);

        let before = self.shop.clone();
        change(&mut self.shop, self.tick);
        if self.shop == before {
            return;
        }
        self.shop.modified_at = self.tick;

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
        if is_unchanged && !self.service.has_request_under_way() {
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
            let has_lost_response = self.service.has_open_request();
            if !has_lost_response {
                self.service.relay(&mut self.sale);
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
            if self.service.version == version && !self.service.has_open_request() {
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

        for (issue, state) in &self.service.issues.0 {
            writeln!(f, "  {state} {}: {}", issue.code, issue.text())?;
        }
        Ok(())
    }
}
