//! The shop, the service and the ERP, and the unreliable ways between them.

use std::fmt;

use connector::erp::Capabilities;
use connector::shop::Snapshot;
use model::ledger::CancelledBy;

use crate::erp::Sale;
use crate::generator::{Event, PRODUCTS, Setup, Step, Webhook};
use crate::in_memory::{Bug, Service};
use crate::shop::{Shop, Status};
use crate::snapshot::time;

pub struct World {
    pub shop: Shop,
    pub service: Service,
    /// `None` until the order is exported.
    pub sale: Option<Sale>,
    pub tick: i64,
    late: Vec<Snapshot>,
    /// The order's version and its sale when the workers last came to rest.
    at_rest: (i64, Option<Sale>),
}

impl World {
    pub fn new(setup: Setup, bug: Option<Bug>) -> World {
        let shop = Shop::new(setup);
        let erp = if setup.erp_amends {
            Capabilities::ALL
        } else {
            Capabilities {
                reopens: true,
                ..Capabilities::default()
            }
        };
        let invoice = if setup.erp_amends {
            setup.invoice
        } else {
            None
        };

        World {
            service: Service::new(&shop, erp, invoice, bug),
            shop,
            sale: None,
            tick: 0,
            late: Vec::new(),
            at_rest: (0, None),
        }
    }

    pub fn play(
        &mut self,
        Step {
            event,
            webhook,
            erp_lags,
        }: Step,
    ) {
        if !erp_lags {
            self.run_workers();
        }
        // No snapshot has the amount paid, so nobody can demand it after an unseen change of it.
        let is_payment_unseen =
            self.shop.paid_at.is_some() && self.service.snapshot.payment.is_none();
        if is_payment_unseen && matches!(event, Event::Edit(..) | Event::DeleteRefund) {
            self.poll_shop();
        }
        self.in_shop(webhook, |shop, tick| shop.play(event, tick));
        match (event, &mut self.sale) {
            (Event::CancelAtDesk, _) => drop(self.service.cancel(CancelledBy::Operator)),
            (Event::CancelInErp, Some(sale)) => sale.is_cancelled |= sale.invoiced == 0,
            (Event::ShipAll, Some(sale)) => sale.ship(sale.ready()),
            (Event::ShipPiece(one), Some(sale)) => {
                sale.ship(
                    PRODUCTS.map(|product| sale.ready()[product].min(i64::from(product == one))),
                );
            }
            (Event::Return(product), Some(sale)) => {
                sale.returned[product] += sale.kept(product).min(1);
            }
            (Event::Invoice, Some(sale)) => sale.invoice(),
            (Event::EditInErp(edit), Some(sale)) if self.service.erp.amends => {
                sale.edit_by_staff(edit);
            }
            _ => {}
        }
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

    /// Runs the relay, the poll of the ERP and the inbox's rechecks until they find nothing to do.
    fn run_workers(&mut self) {
        if self.at_rest.0 == self.service.version && self.at_rest.1 == self.sale {
            return;
        }
        for _ in 0..20 {
            let version = self.service.version;
            let had_issues = self.service.wants_recheck();
            self.service.relay(&mut self.sale);
            if let Some(sale) = &mut self.sale {
                self.service.poll(sale);
                self.service.do_bookkeeping(sale);
            }
            if std::mem::take(&mut self.service.announces_cancellation) {
                self.in_shop(Webhook::Once, |shop, _| {
                    if shop.is_active() {
                        shop.status = Status::Cancelled;
                    }
                });
                // A reopening cannot be seen without a snapshot of the cancellation before it.
                self.poll_shop();
            }
            if self.service.checked_version != self.service.version
                && (had_issues || self.service.wants_recheck())
            {
                self.service.recheck(&self.shop);
            }
            if self.service.version == version {
                self.at_rest = (version, self.sale.clone());
                return;
            }
        }
        panic!("the service does not come to rest:\n{self}");
    }

    /// Lets everything arrive. The poll of the shop finds its last state.
    pub fn catch_up(&mut self) {
        self.poll_shop();
        self.run_workers();
        // An order that differs is checked again, although nothing has changed.
        if let Some(sale) = &self.sale
            && self.service.differs()
        {
            self.service.poll(sale);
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
        self.service
            .issues
            .0
            .iter()
            .try_for_each(|(issue, state)| writeln!(f, "  {state}: {}", issue.text()))
    }
}
