//! A tenant that sells through the API, and whose connection is made with `erp set`.

use rust_decimal::Decimal;
use serde_json::{Value, json};

use crate::odoo::server::Odoo;
use crate::odoo::tenant::Tenant;
use crate::odoo::wording::stored_text;
use support::world::World;

/// A product for each invoicing policy.
pub const ON_ORDER: &str = "MUG-01";
pub const ON_DELIVERY: &str = "BULK";

/// So many pieces for 11.90 each, with shipping for 5.95.
pub fn order(sku: &str, qty: i64) -> Value {
    let goods =
        json!({"lineId": "a", "sku": sku, "qty": qty, "unitPrice": "10", "taxes": [{"rate": 19}]});
    let shipping = json!({"lineId": "s", "kind": "shipping", "name": "Post", "qty": 1, "unitPrice": "5", "taxes": [{"rate": 19}]});
    json!({"items": [goods, shipping], "totals": {"gross": Decimal::new(11_90 * qty + 5_95, 2).to_string()}})
}

/// Completes an order as [`Tenant::order`] does.
pub fn named(number: &str, mut order: Value) -> Value {
    for (field, text) in [
        ("channel", "web"),
        ("externalOrderId", number),
        ("customerId", "c"),
        ("currency", "EUR"),
    ] {
        order[field] = json!(text);
    }
    order
}

pub struct Firm<'a> {
    pub world: &'a World,
    pub tenant: Tenant<'a>,
}

impl<'a> Firm<'a> {
    pub fn open(world: &'a World) -> Self {
        let tenant = Tenant::of(world);
        tenant.create_product(ON_DELIVERY, "delivery");
        Self { world, tenant }
    }

    /// Runs `erp set` with these further options, and `erp check`. Returns what the check prints.
    pub fn connect(&self, options: &[&str]) -> String {
        self.tenant.connect(options)
    }

    /// A tax for exports, with a fiscal position that Odoo does not apply by itself, as in the German
    /// charts. Returns the ids of the tax and of the position's revenue account.
    pub fn prepare_exports(&self) -> (Value, Value) {
        let tenant = &self.tenant;
        let revenue = tenant
            .odoo
            .lines("id", "account_account WHERE account_type = 'income'");
        let account = tenant.create(
            "account.account",
            &json!({"name": "Exports", "code": "8120", "account_type": "income"}),
        );
        let tax = tenant.create(
            "account.tax",
            &json!({"name": "Export", "amount": 0, "type_tax_use": "sale"}),
        );
        let mapping = |id: &String| json!([0, 0, {"account_src_id": id.parse::<i64>().ok(), "account_dest_id": account}]);
        let pair = json!([0, 0, {"tax_src_id": tenant.odoo.id("account_tax WHERE amount = 19"), "tax_dest_id": tax}]);
        let link = if Odoo::version() < 19 { &pair } else { &tax };
        let accounts: Value = revenue.iter().map(mapping).collect();
        tenant.create(
            "account.fiscal.position",
            &json!({"name": "Export", "tax_ids": [link], "account_ids": accounts}),
        );
        (tax, account)
    }

    /// A customer orders this, and pays by card. Returns the order's id.
    pub async fn buy(&self, number: &str, order: Value) -> String {
        let order_id = self.tenant.order(number, order.clone()).await;
        self.pay(
            &order_id,
            order["totals"]["gross"].as_str().expect("an amount"),
        )
        .await;
        order_id
    }

    /// Sells three pieces for 41.65, and lets Odoo have the order.
    pub async fn sell(&self, number: &str, sku: &str) -> String {
        let order_id = self.buy(number, order(sku, 3)).await;
        self.settle().await;
        order_id
    }

    pub async fn pay(&self, order_id: &str, amount: &str) {
        self.pay_by("card", order_id, amount).await;
    }

    pub async fn pay_by(&self, method: &str, order_id: &str, amount: &str) {
        let payment =
            json!({"orderId": order_id, "amount": amount, "currency": "EUR", "method": method});
        self.tenant
            .shop
            .post("/v1/payments", &format!("{order_id}-{amount}"), &payment)
            .await
            .expect(201);
    }

    pub async fn refund(&self, order_id: &str, name: &str, amount: &str, pieces: i64) {
        let items = Vec::from_iter((pieces > 0).then(|| json!({"lineId": "a", "qty": pieces})));
        let refund = json!({"orderId": order_id, "externalRefundId": name, "amount": amount, "currency": "EUR", "items": items});
        self.tenant
            .shop
            .post("/v1/refunds", &format!("{order_id}-{name}"), &refund)
            .await
            .expect(201);
    }

    /// The id of the customer who has paid.
    pub fn customer(&self) -> i64 {
        self.tenant
            .odoo
            .id("res_partner WHERE id IN (SELECT partner_id FROM account_payment)")
    }

    /// The accountant books a payment to the customer.
    pub fn pay_out_by_hand(&self, amount: u32, memo: &str) {
        let payment = json!({"payment_type": "outbound", "partner_id": self.customer(), "amount": amount, "memo": memo});
        self.tenant.create("account.payment", &payment);
        self.tenant.press("account.payment", "action_post");
    }

    /// The accountant posts the newest credit note, and presses *Pay*.
    pub fn post_and_pay_credit_note(&self) {
        let odoo = &self.tenant.odoo;
        let id = odoo.id("account_move WHERE move_type = 'out_refund'");
        odoo.staff("account.move/action_post", &json!({"ids": [id]}));
        self.register_payment(id);
    }

    /// The accountant presses *Pay* on the posted document with this id.
    pub fn register_payment(&self, document: i64) {
        let context = json!({"active_model": "account.move", "active_ids": [document]});
        self.tenant.odoo.staff(
            "account.payment.register/create",
            &json!({"vals_list": [{}], "context": context}),
        );
        self.tenant
            .press("account.payment.register", "action_create_payments");
    }

    /// The accountant matches the receivable items that meet an SQL condition. Returns how many those are.
    pub fn match_receivables(&self, condition: &str) -> usize {
        const ACCOUNTS: &str =
            "SELECT id FROM account_account WHERE account_type = 'asset_receivable'";
        let odoo = &self.tenant.odoo;
        let items = odoo.lines(
            "id",
            &format!("account_move_line WHERE account_id IN ({ACCOUNTS}) AND ({condition})"),
        );
        let items: Vec<i64> = items.iter().map(|id| id.parse().expect("an id")).collect();
        odoo.staff("account.move.line/reconcile", &json!({"ids": items}));
        items.len()
    }

    pub async fn ship(&self, number: &str, qty: u32) {
        self.tenant.ship(number, qty, "JD1");
        self.settle().await;
    }

    /// Lets the relay and the poll work until neither has anything left.
    pub async fn settle(&self) {
        for _ in 0..10 {
            self.tenant.relay.drain(self.world).await;
            assert_eq!(self.tenant.poll().await, None);
            if self.world.count("outbox WHERE state = 'waiting'") == 0 {
                return;
            }
        }
        panic!("the poll keeps finding work: {}", self.failures());
    }

    /// Asserts the newest sale's documents and our payments, and its order's issues and dead letters.
    #[track_caller]
    pub fn expect(&self, books: &str, issues: &[&str]) {
        const SALE: &str = "(SELECT max(name) FROM sale_order)";
        const ORDER: &str = "FROM orders ORDER BY created_at DESC LIMIT 1";
        let documents = self.tenant.odoo.lines(
            "round(amount_total_signed, 2), CASE WHEN state = 'draft' THEN state WHEN amount_residual = 0 THEN 'matched' ELSE 'open' END",
            &format!("account_move WHERE state <> 'cancel' AND invoice_origin = {SALE}"),
        );
        let payments = self.tenant.odoo.lines(
            "round(amount_company_currency_signed, 2)",
            &format!("account_payment WHERE move_id IN (SELECT id FROM account_move WHERE state = 'posted' AND ref LIKE {SALE} || ' %')"),
        );
        let open = self.world.rows(&format!(
            "SELECT code FROM issues WHERE state = 'open' AND external_order_id = (SELECT external_order_id {ORDER}) \
             UNION ALL SELECT kind FROM outbox WHERE state = 'dead_letter' AND order_id = (SELECT order_id {ORDER})"
        ));
        let open: Vec<&str> = open.iter().filter_map(|row| row["code"].as_str()).collect();
        let found = format!("{} | {}", documents.join(", "), payments.join(", "));
        assert_eq!(
            (found.as_str(), open.as_slice()),
            (books, issues),
            "{}",
            self.failures()
        );
    }

    /// The [`stored_text`] of the newest open issue with this code.
    pub fn issue_text(&self, code: &str) -> String {
        let issues = self.world.rows(&format!(
            "SELECT params FROM issues WHERE state = 'open' AND code = '{code}' ORDER BY created_at DESC"
        ));
        stored_text(issues[0]["params"].as_str().expect("text"))
    }

    /// What has gone wrong, for the message of an assertion.
    pub fn failures(&self) -> String {
        let attempts = self.world.rows("SELECT DISTINCT detail FROM attempts");
        format!(
            "{attempts:?} {:?}",
            self.world
                .rows("SELECT external_order_id, code, params FROM issues")
        )
    }
}
