//! One sequence in progress: its order in the shop, and the webhooks that this sends.

use std::panic::{AssertUnwindSafe, catch_unwind};

use chrono::TimeDelta;
use model::time::Timestamp;
use order_service::db::Db;
use order_service::issues::{Issue, IssueCode};
use serde_json::{Value, json};

use super::Site;
use super::clerk::OrderPage;
use super::generator::{ErpEdit, Event, Method, PRODUCTS, Product, Sequence, Step, Webhook};
use super::money::{Movement, StaffMemory};
use super::oracle::Violation;
use super::oracle::facts::Facts;
use super::sale::{self, Sale};
use super::shop::{SHIPPING, Shop, Status};
use crate::odoo::shop::{Article, add_refund, new_order, recalculate};
use support::relay::relay_config;
use support::woocommerce::CHANNEL;
use support::world::TENANT;

pub struct Play<'a> {
    pub site: &'a Site<'a>,
    pub seed: u64,
    pub sequence: Sequence,
    pub shop: Shop,
    /// Money that has moved by bank transfer, apart from the shop's payment and refunds.
    pub transfers: Vec<Movement>,
    pub staff: StaffMemory,
    pub has_failed: bool,
    /// What the clerk has worked on.
    pub followed: Vec<String>,
    played: usize,
    /// The shop's ticks are the seconds since then.
    began: Timestamp,
    /// The newest state of the order that a webhook has delivered.
    delivered: Shop,
    late: Option<Shop>,
    was_cancelled: bool,
}

impl<'a> Play<'a> {
    pub fn new(site: &'a Site<'a>, seed: u64) -> Play<'a> {
        let sequence = super::sequence_of(seed);
        let shop = Shop::new(sequence.setup);
        Play {
            site,
            seed,
            sequence,
            delivered: shop.clone(),
            shop,
            transfers: Vec::new(),
            staff: StaffMemory::default(),
            has_failed: false,
            followed: Vec::new(),
            played: 0,
            began: site.now(),
            late: None,
            was_cancelled: false,
        }
    }

    /// The order's id in the shop.
    fn number(&self) -> u64 {
        self.seed + 1
    }

    fn is_invoiced_by_delivery(&self) -> bool {
        self.seed.is_multiple_of(4)
    }

    pub async fn buy(&mut self) {
        self.store();
        self.deliver(self.shop.clone()).await;
        self.play_while_erp_lags().await;
    }

    pub fn has_steps(&self) -> bool {
        self.played < self.sequence.steps.len()
    }

    /// Plays the steps up to the next run of the workers.
    pub async fn advance(&mut self) {
        if self.has_steps() {
            self.play_step().await;
            self.play_while_erp_lags().await;
        }
    }

    async fn play_while_erp_lags(&mut self) {
        while self
            .sequence
            .steps
            .get(self.played)
            .is_some_and(|step| step.erp_lags)
        {
            self.play_step().await;
        }
    }

    async fn play_step(&mut self) {
        let Step { event, webhook, .. } = self.sequence.steps[self.played];
        self.played += 1;
        // No snapshot has the amount paid, so nobody can demand it after an unseen change of it.
        if self.shop.paid_at != self.delivered.paid_at && event.changes_amount_to_pay() {
            self.poll_shop().await;
        }
        self.in_shop(webhook, |shop, tick| shop.play(event, tick))
            .await;
        self.play_in_odoo(event);
        if matches!(event, Event::CancelAtDesk) {
            let path = format!("/v1/orders/{}/cancel", self.order_id());
            self.site
                .tenant
                .shop
                .post(&path, &format!("{}-{}", self.seed, self.played), &json!({}))
                .await;
        }
    }

    fn play_in_odoo(&mut self, event: Event) {
        let movements = self.movements();

        match event {
            Event::BookMoney(direction, link, accuracy) => self.in_accounts(|sale, staff| {
                sale.book_money(staff, &movements, (direction, link, accuracy));
            }),
            Event::EnterPaymentAgain(link) => {
                self.in_accounts(|sale, staff| sale.enter_payment_again(staff, link));
            }
            Event::RestoreBackup(_) => {
                let seed = self.seed;
                println!("seed {seed} skips {event:?}, because other sequences share its Odoo");
            }
            _ => self.in_odoo(|sale| sale.play(event)),
        }
    }

    /// The money that the shop has received and paid out, as its bank statements show it.
    pub fn movements(&self) -> Vec<Movement> {
        let mut movements = vec![Movement {
            name: self.number().to_string(),
            amount: 100 * self.shop.paid,
        }];
        for refund in &self.shop.refunds {
            movements.push(Movement {
                name: format!("refund {}", refund.tick),
                amount: -100 * refund.paid_out,
            });
        }
        movements.extend_from_slice(&self.transfers);

        movements.retain(|movement| movement.amount != 0);
        movements
    }

    /// Lets the shop's last state arrive. Only the daily pass finds a deleted credit note.
    pub async fn finish(&mut self) {
        self.poll_shop().await;
        if self
            .sequence
            .steps
            .iter()
            .any(|step| matches!(step.event, Event::EditInErp(ErpEdit::DeleteCreditNote)))
        {
            let due = format!(
                "UPDATE order_checks SET due_at = ordered_at WHERE order_id = '{}'",
                self.order_id()
            );
            self.site.world.database().execute(&due);
        }
    }

    /// Invoices and posts. Goods that may ship leave first, if the invoice depends on that.
    pub fn close_books(&mut self) {
        if self.is_invoiced_by_delivery() && self.open_issues().is_empty() {
            self.in_odoo(|sale| sale.play(Event::ShipAll));
        }
        self.in_odoo(|sale| sale.play(Event::Invoice));
    }

    /// Cancels the shop's order as the service's notification would. Returns whether one was due.
    pub async fn follow_cancellation(&mut self) -> bool {
        let order = self.rows("status, cancelled_by", "orders WHERE").remove(0);
        let was_cancelled =
            std::mem::replace(&mut self.was_cancelled, order["status"] == "cancelled");
        let is_due = self.was_cancelled && !was_cancelled && order["cancelled_by"] != "shop";
        if is_due {
            if self.shop.is_active() {
                self.in_shop(Webhook::Once, |shop, _| shop.status = Status::Cancelled)
                    .await;
            }
            self.poll_shop().await;
        }
        is_due
    }

    /// Changes the shop's order, and returns whether it differs now.
    pub async fn in_shop(&mut self, webhook: Webhook, change: impl FnOnce(&mut Shop, i64)) -> bool {
        let before = self.shop.clone();
        let tick = (self.site.now() - self.began)
            .num_seconds()
            .max(before.modified_at)
            + 1;
        change(&mut self.shop, tick);
        if self.shop == before {
            return false;
        }
        self.shop.modified_at = tick;
        self.store();
        let overtaken = self.late.take();
        let mut arriving = Vec::new();
        match webhook {
            Webhook::Once => arriving.push(self.shop.clone()),
            Webhook::Twice => arriving.resize(2, self.shop.clone()),
            Webhook::Late => self.late = Some(self.shop.clone()),
            Webhook::Lost => {}
        }
        for state in arriving.into_iter().chain(overtaken) {
            self.deliver(state).await;
        }
        true
    }

    /// Lets staff work on the sale, if there is one. An error of Odoo fails only this sequence.
    pub fn in_odoo(&mut self, work: impl FnOnce(&Sale<'a>)) {
        self.in_accounts(|sale, _| work(sale));
    }

    /// Like [`Play::in_odoo`], for work on the sale's money.
    pub fn in_accounts(&mut self, work: impl FnOnce(&Sale<'a>, &mut StaffMemory)) {
        let Some(sale) = self.sale() else {
            return;
        };

        if catch_unwind(AssertUnwindSafe(|| work(&sale, &mut self.staff))).is_err() {
            self.judge("in Odoo", |_, _| Err(Violation::Panic));
        }
    }

    pub fn sale(&self) -> Option<Sale<'a>> {
        Sale::read(&self.site.tenant, &format!("{CHANNEL}/{}", self.number()))
    }

    async fn poll_shop(&mut self) {
        if self.delivered.modified_at != self.shop.modified_at {
            self.deliver(self.shop.clone()).await;
        }
    }

    async fn deliver(&mut self, state: Shop) {
        self.site.send(&self.payload(&state).0).await;
        self.was_cancelled &= !self
            .rows("status", "orders WHERE status = 'cancelled' AND")
            .is_empty();
        if state.modified_at > self.delivered.modified_at {
            self.delivered = state;
        }
    }

    fn store(&self) {
        let (order, refunds) = self.payload(&self.shop);
        self.site.store(&order, &refunds);
    }

    /// The order and its refunds as WooCommerce has them.
    fn payload(&self, shop: &Shop) -> (Value, Vec<Value>) {
        let time = |tick: i64| {
            json!(
                (self.began + TimeDelta::seconds(tick))
                    .format("%FT%T")
                    .to_string()
            )
        };
        let skus = if self.is_invoiced_by_delivery() {
            sale::BY_DELIVERY
        } else {
            sale::BY_ORDER
        };
        let article = |product: Product| Article {
            line_id: [1, 2][product],
            sku: skus[product],
            cents: 100 * shop.prices[product],
            rate: [19, 7][product],
        };
        let mut order = new_order(self.number());
        let ordered = PRODUCTS
            .into_iter()
            .filter(|&product| shop.ordered[product] > 0);
        order["line_items"] = ordered
            .map(|product| article(product).line(shop.ordered[product]))
            .collect();
        order["shipping_lines"][0] = Article {
            line_id: 3,
            sku: "Post",
            cents: 100 * SHIPPING,
            rate: 19,
        }
        .line(1);
        if shop.discount > 0 {
            let negative_fee = Article {
                line_id: 4,
                sku: "Discount",
                cents: -100 * shop.discount,
                rate: 19,
            };
            order["fee_lines"] = json!([negative_fee.line(1)]);
        }
        recalculate(&mut order);
        order["billing"]["email"] = json!(format!("buyer{}@example.com", self.number()));
        order["status"] = json!(match shop.status {
            Status::Processing => "processing",
            Status::OnHold => "on-hold",
            Status::Completed => "completed",
            Status::Cancelled => "cancelled",
            Status::Refunded => "refunded",
        });
        order["payment_method"] = json!(match shop.method {
            Method::Card => "card",
            Method::Transfer => "bacs",
            Method::CashOnDelivery => "cod",
        });
        order["shipping"]["address_1"] = json!(sale::street(shop));
        order["date_created_gmt"] = time(0);
        order["date_modified_gmt"] = time(shop.modified_at);
        order["date_paid_gmt"] = shop.paid_at.map(time).into();
        order["date_completed_gmt"] = shop.was_completed.then(|| time(shop.modified_at)).into();
        let refunds = shop.refunds.iter().map(|refund| {
            // The price may have changed since the refund.
            let cents = 100 * refund.amount;
            let piece = refund.piece.map(article);
            let goods = Vec::from_iter(piece.map(|piece| (Article { cents, ..piece }, 1)));
            add_refund(
                &mut order,
                refund.tick,
                &time(refund.tick),
                &refund.amount.to_string(),
                &goods,
            )
        });
        let refunds = refunds.collect();
        (order, refunds)
    }

    /// The order's rows in a table of the service. `table` ends in `WHERE` or `AND`.
    pub fn rows(&self, columns: &str, table: &str) -> Vec<Value> {
        self.site.world.rows(&format!(
            "SELECT {columns} FROM {table} external_order_id = '{}' ORDER BY 1",
            self.number()
        ))
    }

    pub fn order_id(&self) -> String {
        self.rows("order_id", "orders WHERE")[0]["order_id"]
            .as_str()
            .expect("text")
            .to_owned()
    }

    /// The codes of the open issues, and the kinds of the dead letters.
    pub fn open_issues(&self) -> Vec<String> {
        let issues = self.rows("code", "issues WHERE state = 'open' AND");
        let dead = self.rows(
            "kind AS code",
            "outbox JOIN orders USING (order_id) WHERE outbox.state = 'dead_letter' AND",
        );
        issues
            .iter()
            .chain(&dead)
            .map(|row| row["code"].as_str().expect("text").to_owned())
            .collect()
    }

    /// What the desk shows of the order.
    pub fn order_page(&self) -> OrderPage {
        let config = relay_config(self.site.world.database(), &[]);
        let mut db = Db::open(&config.database).expect("it opens");
        OrderPage::load(&mut db, TENANT, &self.order_id())
    }

    /// The open issues for the oracle. A dead letter counts as the issue that says the same. Any
    /// other than that of a deleted refund excuses no difference.
    fn issues_to_judge(&self) -> Vec<Issue> {
        let code_of = |name: &String| match IssueCode::from_text(name) {
            Some(code) => code,
            None if name == "refund.withdrawn" => IssueCode::RefundDeleted,
            None => IssueCode::InternalError,
        };
        let names = self.open_issues();
        names.iter().map(code_of).map(Issue::new).collect()
    }

    /// Prints the sequence's first violation, with both sides.
    pub fn judge(&mut self, when: &str, check: fn(&Facts, &[Issue]) -> Result<(), Violation>) {
        let Err(violation) = check(&super::facts::of(self), &self.issues_to_judge()) else {
            return;
        };
        if self.has_failed {
            return;
        }

        self.has_failed = true;
        println!(
            "SEED={} SEQUENCES=1: {violation:?} {when}\n{}",
            self.seed,
            self.describe()
        );
    }

    fn describe(&self) -> String {
        let attempts = "attempts JOIN outbox USING (message_id) JOIN orders USING (order_id) WHERE";
        let attempts = self.rows(
            "ended_at, concat_ws(' ', kind, attempts.outcome, attempts.detail) AS text",
            attempts,
        );
        let issues = self.rows(
            "concat_ws(' ', code, state, params) AS text",
            "issues WHERE",
        );
        let rows: Vec<&str> = attempts
            .iter()
            .chain(&issues)
            .filter_map(|row| row["text"].as_str())
            .collect();
        let sale = self.sale().map_or_default(|sale| sale.to_string());
        format!(
            "{}  clerk: {:?}\n  {:?}\n  {:?}\n{sale}  {}",
            self.sequence,
            self.followed,
            self.staff,
            self.shop,
            rows.join("\n  ")
        )
    }
}
