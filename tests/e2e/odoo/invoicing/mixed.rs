//! Mixed card orders through lost responses and a killed relay. Staff only move goods, and the books
//! must come out right. `PURCHASES` sets how many there are.

use std::time::Duration;

use fastrand::Rng;
use order_service::commands::amend_order::AmendOrder;
use rust_decimal::Decimal;
use serde_json::{Value, json};

use super::fixture::{Firm, ON_DELIVERY, ON_ORDER, named};
use crate::odoo::variable::number_or;
use support::database::Dialect;
use support::lossy_proxy::NetworkFault;
use support::process::Process;
use support::relay::{end_leases, make_due};
use support::world::{World, prove_within};

/// What happens to an order of three pieces.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Story {
    Plain,
    PieceRefundedBeforeShipping,
    ReducedAndRepaid,
    CalledOff,
    TwoGoodwillRefunds,
    PieceReturned,
    AllReturned,
}

const STORIES: [Story; 7] = [
    Story::Plain,
    Story::PieceRefundedBeforeShipping,
    Story::ReducedAndRepaid,
    Story::CalledOff,
    Story::TwoGoodwillRefunds,
    Story::PieceReturned,
    Story::AllReturned,
];

const WRITES: [&str; 7] = [
    "/load",
    "/write",
    "/create",
    "/action_",
    "/button_",
    "/reconcile",
    "/message_post",
];

struct Purchase {
    number: String,
    order_id: String,
    story: Story,
    sku: &'static str,
    /// Including tax.
    price: Decimal,
    rate: u32,
    net_paid: Decimal,
}

impl Purchase {
    fn total(&self, qty: i64) -> Decimal {
        self.price * Decimal::from(qty) + Decimal::new(4_90, 2)
    }

    fn order(&self, qty: i64) -> Value {
        let price = self.price.to_string();
        json!({"pricesIncludeTax": true, "totals": {"gross": self.total(qty).to_string()}, "items": [
            {"lineId": "a", "sku": self.sku, "qty": qty, "unitPrice": price, "taxes": [{"rate": self.rate}]},
            {"lineId": "s", "kind": "shipping", "name": "Post", "qty": 1, "unitPrice": "4.90", "taxes": [{"rate": 19}]},
        ]})
    }

    async fn refund(&mut self, firm: &Firm<'_>, amount: Decimal, pieces: i64) {
        self.net_paid -= amount;
        firm.refund(
            &self.order_id,
            &self.net_paid.to_string(),
            &amount.to_string(),
            pieces,
        )
        .await;
    }

    async fn before_shipping(&mut self, firm: &Firm<'_>) {
        match self.story {
            Story::PieceRefundedBeforeShipping => self.refund(firm, self.price, 1).await,
            Story::ReducedAndRepaid => {
                firm.tenant
                    .submit::<AmendOrder>(&self.order_id, &named(&self.number, self.order(2)))
                    .await;
                self.refund(firm, self.price, 0).await;
            }
            Story::CalledOff => {
                firm.tenant.cancel(&self.order_id).await;
                self.refund(firm, self.net_paid, 3).await;
            }
            _ => {}
        }
    }

    fn ship(&self, firm: &Firm<'_>) {
        match self.story {
            Story::CalledOff => {}
            Story::PieceRefundedBeforeShipping | Story::ReducedAndRepaid => {
                firm.tenant.ship(&self.number, 2, "JD1");
            }
            _ => firm.tenant.ship(&self.number, 3, "JD1"),
        }
    }

    async fn after_shipping(&mut self, firm: &Firm<'_>) {
        match self.story {
            Story::TwoGoodwillRefunds => {
                self.refund(firm, Decimal::new(2_50, 2), 0).await;
                self.refund(firm, Decimal::new(99, 2), 0).await;
            }
            Story::PieceReturned => {
                self.take_back(firm, 1);
                self.refund(firm, self.price, 1).await;
            }
            Story::AllReturned => {
                self.take_back(firm, 3);
                self.refund(firm, self.net_paid, 3).await;
            }
            _ => {}
        }
    }

    fn take_back(&self, Firm { tenant, .. }: &Firm<'_>, qty: u32) {
        let sale = tenant
            .odoo
            .id(&format!("sale_order WHERE origin = 'web/{}'", self.number));
        let parcel = tenant
            .odoo
            .id(&format!("stock_picking WHERE sale_id = {sale}"));
        let shipped = tenant
            .odoo
            .id(&format!("stock_move WHERE picking_id = {parcel}"));
        tenant.announce_partial_return(shipped, qty.into());
        tenant.validate(tenant.odoo.id("stock_picking"), qty, "BACK");
    }
}

/// Kills a relay whose request for an invoice is on its way. Odoo gets that request afterwards.
async fn kill_while_invoicing(Firm { world, tenant }: &Firm<'_>) {
    assert_eq!(tenant.poll().await, None);
    make_due(world);
    tenant.proxy.hold("create_invoices");
    let relay = Process::relay(
        world.database().url(),
        &[&tenant.process_settings()[..], &support::relay::FAST[3..]].concat(),
    );
    tenant.proxy.until_held().await;
    relay.kill();
    end_leases(world);
    tenant.proxy.release();
}

async fn trade(world: &World, mode: &str, count: usize) {
    let firm = &Firm::open(world);
    firm.connect(&["--invoice", mode, "--pay-out-refunds"]);
    let mut random = Rng::with_seed(1);
    let mut network = random.fork();
    firm.tenant.proxy.set_policy(move |request| {
        let is_write = WRITES.iter().any(|method| request.word(1).contains(method));
        (is_write && network.u8(..100) < 15).then(|| (NetworkFault::ResponseLost, network.fork()))
    });
    let mut purchases = Vec::new();
    for (number, story) in STORIES.into_iter().cycle().take(count).enumerate() {
        let mut purchase = Purchase {
            number: number.to_string(),
            order_id: String::new(),
            story,
            sku: if number % 4 == 1 {
                ON_DELIVERY
            } else {
                ON_ORDER
            },
            price: Decimal::new(random.i64(3_00..60_00), 2),
            rate: if random.bool() { 7 } else { 19 },
            net_paid: Decimal::ZERO,
        };
        purchase.net_paid = purchase.total(3);
        purchase.order_id = firm.buy(&purchase.number, purchase.order(3)).await;
        purchases.push(purchase);
    }
    firm.settle().await;
    for purchase in &mut purchases {
        purchase.before_shipping(firm).await;
    }
    firm.settle().await;
    for purchase in &purchases {
        purchase.ship(firm);
    }
    kill_while_invoicing(firm).await;
    firm.settle().await;
    for purchase in &mut purchases {
        purchase.after_shipping(firm).await;
    }
    firm.settle().await;
    audit(firm, mode, &purchases);
}

fn audit(firm: &Firm<'_>, mode: &str, purchases: &[Purchase]) {
    let Firm { world, tenant } = firm;
    let odoo = &tenant.odoo;
    let open = world.rows(
        "SELECT code AS text FROM issues UNION ALL SELECT state FROM outbox WHERE state <> 'delivered' \
         UNION ALL SELECT comparison FROM order_checks WHERE verdict <> 'agrees'",
    );
    let mut wrong: Vec<String> = open.iter().map(|row| row["text"].to_string()).collect();
    for Purchase {
        number,
        story,
        sku,
        net_paid,
        ..
    } in purchases
    {
        let invoices = u8::from(*story != Story::CalledOff || (mode, *sku) == ("paid", ON_ORDER));
        let found = odoo.lines(
            "(SELECT count(*) FROM account_move WHERE invoice_origin = sale.name AND move_type = 'out_invoice'), \
             (SELECT round(sum(item.balance), 2) FROM account_move_line item JOIN account_payment ON account_payment.id = payment_id \
              WHERE account_id = outstanding_account_id AND item.ref LIKE sale.name || ' %')",
            &format!("sale_order sale WHERE origin = 'web/{number}'"),
        );
        let expected = format!("{invoices} {net_paid:.2}");
        if found.concat() != expected {
            wrong.push(format!(
                "order {number} has {found:?} as invoices and card journal, not {expected}"
            ));
        }
    }
    let receivable = "account_move_line WHERE parent_state = 'posted' AND amount_residual <> 0 \
        AND account_id IN (SELECT id FROM account_account WHERE account_type = 'asset_receivable')";
    wrong.extend(odoo.lines("move_name, ref, amount_residual", receivable));
    let service = odoo.id("res_users WHERE login = 'service'");
    wrong.extend(odoo.lines(
        "ref",
        &format!("account_move WHERE state = 'draft' OR create_uid <> {service}"),
    ));
    assert!(tenant.proxy.faults() > 0);
    let entries = odoo.database.count("account_move WHERE state = 'posted'");
    println!(
        "{mode}: {} orders, {entries} posted entries, {} lost responses",
        purchases.len(),
        tenant.proxy.faults()
    );
    assert_eq!(wrong, [""; 0], "{}", firm.failures());
}

fn prove(mode: &str) {
    let count = number_or("PURCHASES", STORIES.len());
    let limit = Duration::from_mins(15 + count as u64);
    prove_within(limit, Dialect::Postgres, async |world| {
        trade(&world, mode, count).await;
    });
}

#[test]
fn the_books_are_right_when_invoicing_on_shipment() {
    prove("shipped");
}

#[test]
fn the_books_are_right_when_invoicing_on_payment() {
    prove("paid");
}
