//! Money that staff book beside the service, and what a restored backup has lost of it. The service
//! invoices shipped orders, and pays refunds out. A mug costs 12.90, and shipping 4.90.

use chrono::TimeDelta;
use insta::assert_snapshot;
use serde_json::{Value, json};

use super::shop::{MUG, Shop};
use super::wording::lines_with;
use support::db_test;
use support::world::World;

/// SQL for the posted items on customers' accounts that are not matched in full.
const OPEN_ITEMS: &str = "account_move_line WHERE parent_state = 'posted' AND amount_residual <> 0 \
    AND account_id IN (SELECT id FROM account_account WHERE account_type = 'asset_receivable')";

impl<'a> Shop<'a> {
    pub fn with_bookkeeping(world: &'a World) -> Self {
        let shop = Shop::open(world);
        shop.tenant.keep_books();
        shop
    }

    /// A customer of this name buys mugs, and pays by `method`. Only `card` has a journal.
    async fn sell(&mut self, name: &str, mugs: i64, method: &str) {
        self.begin_order();
        self.order["billing"]["email"] = json!(format!("{name}@example.com"));
        self.order["payment_method"] = json!(method);
        self.edit(&[(MUG, mugs)]).await;
    }

    /// The id of the customer who gets the newest sale's invoice.
    pub fn customer(&self) -> i64 {
        self.tenant.odoo.id(
            "res_partner WHERE id = (SELECT commercial_partner_id FROM res_partner WHERE id = \
             (SELECT partner_invoice_id FROM sale_order ORDER BY id DESC LIMIT 1))",
        )
    }

    /// Staff post a payment on the account of that customer.
    pub fn book_on_customer(&self, mut payment: Value) {
        payment["partner_id"] = json!(self.customer());
        self.tenant.create("account.payment", &payment);
        self.tenant.press("account.payment", "action_post");
    }

    /// The amounts of the posted payments and payouts that name a sale, oldest first.
    fn named_money(&self) -> Vec<String> {
        self.tenant.odoo.lines(
            "round(amount_company_currency_signed, 2)",
            "account_payment WHERE move_id IN \
             (SELECT id FROM account_move WHERE state = 'posted' AND ref LIKE 'S0%')",
        )
    }

    pub fn open_items(&self) -> Vec<String> {
        self.tenant
            .odoo
            .lines("round(amount_residual, 2)", OPEN_ITEMS)
    }

    /// The open issues of all orders, each as the order's number and the code.
    fn all_issues(&self) -> Vec<String> {
        let rows = self.world.rows(
            "SELECT concat_ws(' ', external_order_id, code) AS text FROM issues \
             WHERE state = 'open' ORDER BY 1",
        );
        rows.iter()
            .map(|row| row["text"].as_str().expect("text").to_owned())
            .collect()
    }
}

#[db_test(postgres)]
async fn a_chargeback_is_one_issue_on_the_order_of_its_customer(world: World) {
    let mut shop = Shop::with_bookkeeping(&world);
    // The refunds equal a mug and its shipping, so they'd be asked about if that mug were unshipped.
    shop.sell("refunded-before", 2, "card").await;
    shop.ship(2).await;
    shop.refund("17.80", &[]).await;

    shop.sell("disputes", 1, "card").await;
    shop.book_on_customer(json!({"payment_type": "outbound", "amount": 17.8, "memo": "Dispute"}));
    shop.settle().await;
    assert_snapshot!(shop.only_issue("payment_differs"), @"The net amount paid is 17.80 EUR in the shop and 0.00 EUR in the ERP. The ERP's amount includes PBNK1/[number], a payment of 17.80 EUR to this customer that isn't linked to an order. What is that entry?");
    let disputed = format!("{} payment_differs", shop.order["id"]);

    // Another customer's refund of the same amount is paid out, and the earlier one stays right
    // when its daily check comes.
    shop.sell("refunded-after", 2, "card").await;
    shop.ship(2).await;
    world
        .database()
        .execute("UPDATE order_checks SET due_at = ordered_at");
    shop.refund("17.80", &[]).await;
    assert_eq!(
        shop.named_money(),
        ["30.70", "-17.80", "17.80", "30.70", "-17.80"]
    );
    assert_eq!(shop.all_issues(), [disputed]);
}

#[db_test(postgres)]
async fn too_little_or_too_much_money_on_an_invoice_is_a_difference(world: World) {
    let mut shop = Shop::with_bookkeeping(&world);

    // The shop is told that a transfer has paid the order, but only 15.00 have arrived.
    shop.sell("transfers", 1, "bacs").await;
    shop.ship(1).await;
    shop.expect_agreement();
    shop.book_on_customer(json!({"amount": 15}));
    let items: Vec<i64> = shop
        .tenant
        .odoo
        .lines("id", OPEN_ITEMS)
        .iter()
        .map(|id| id.parse().expect("an id"))
        .collect();
    shop.tenant
        .odoo
        .staff("account.move.line/reconcile", &json!({"ids": items}));
    shop.settle().await;
    assert_snapshot!(shop.only_issue("payment_differs"), @"The net amount paid is 17.80 EUR in the shop and 15.00 EUR in the ERP. The ERP has payment PBNK1/[number] (15.00 EUR). Why is 2.80 EUR missing from the ERP?");

    // The card statement is booked on the customer, beside our payment.
    shop.sell("pays-by-card", 1, "card").await;
    shop.ship(1).await;
    shop.expect_agreement();
    shop.tenant.grant_full_accounting();
    let line = json!({
        "journal_id": shop.tenant.odoo.card_journal(), "payment_ref": "Card", "amount": 17.8,
        "partner_id": shop.customer(), "counterpart_account_id": shop.tenant.receivable_account(),
    });
    shop.tenant.create("account.bank.statement.line", &line);
    shop.settle().await;
    assert_snapshot!(shop.only_issue("payment_differs"), @"The payment of 17.80 EUR was booked twice, as payment PBNK1/[number] and as statement line BNK1/[number]. Reverse the journal entry of payment PBNK1/[number] in the ERP, then match statement line BNK1/[number] with this order's invoice.");
}

#[db_test(postgres)]
async fn a_deleted_refund_is_one_issue_that_identifies_its_documents(world: World) {
    let mut shop = Shop::with_bookkeeping(&world);
    shop.sell("ines", 1, "card").await;
    shop.ship(1).await;
    shop.refund("5.00", &[]).await;
    shop.delete_refund().await;

    let odoo = &shop.tenant.odoo;
    let payout = odoo.lines("name", "account_payment WHERE payment_type = 'outbound'");
    let text = shop.only_issue("net_sale_differs");
    assert!(shop.issue_details().contains(&payout.concat()), "{text}");
    assert_snapshot!(text, @"The refund of 5.00 EUR was deleted in the shop. If the customer didn't receive the money, reverse credit note RINV/[number] and the journal entry of payment PBNK1/[number] in the ERP. If they did, enter the refund in the shop again without sending the money a second time.");
}

#[db_test(postgres)]
async fn a_journal_entry_moves_a_payment_to_the_company_that_gets_the_invoice(world: World) {
    let mut shop = Shop::with_bookkeeping(&world);
    shop.sell("ines", 1, "card").await;
    let buyer = shop.customer();
    shop.order["billing"]["company"] = json!("Ines KG");
    shop.order["billing"]["email"] = json!("office@ines.example");
    shop.save().await;
    assert_snapshot!(shop.only_issue("payment_differs"), @"Payment 1 (17.80 EUR) is booked to a different customer from the invoice. Ask your accountant to post a journal entry that moves this amount to the receivable account of the invoice's customer. The entry's reference must be the sales order number.");

    let account = shop.tenant.receivable_account();
    let debit = json!({"account_id": account, "partner_id": buyer, "debit": 17.8});
    let credit = json!({"account_id": account, "partner_id": shop.customer(), "credit": 17.8});
    let number = shop.tenant.odoo.lines("name", "sale_order").concat();
    shop.tenant.create(
        "account.move",
        &json!({"ref": number, "line_ids": [[0, 0, debit], [0, 0, credit]]}),
    );
    shop.tenant.press("account.move", "action_post");
    shop.settle().await;
    shop.expect_agreement();

    shop.ship(1).await;
    shop.refund("5.00", &[]).await;
    shop.expect_agreement();
    assert_eq!(shop.tenant.documents(), "17.80 -5.00");
    assert_eq!(shop.named_money(), ["17.80", "-5.00"]);
    assert_eq!(shop.open_items(), [""; 0]);
}

#[db_test(postgres)]
async fn a_refund_is_paid_out_once_although_it_is_entered_again_on_either_side(world: World) {
    let mut shop = Shop::with_bookkeeping(&world);
    shop.sell("ines", 3, "card").await;

    // The shop replaces a refund of 10 with one of 30. The first payout fits no refund any more,
    // so the rest is left to staff.
    shop.refund("10.00", &[]).await;
    shop.delete_refund().await;
    shop.refund("30.00", &[]).await;
    assert_eq!(shop.named_money(), ["43.60", "-10.00"]);
    assert_snapshot!(shop.only_issue("payout_stopped"), @"The service can't match outgoing payment PBNK1/[number] to a refund, so it has stopped booking this order's payouts. Correct any payment that's wrong. Book an outgoing payment of 20.00 EUR to the customer in the journal it was paid from, with the memo 'S00001'.");

    let number = shop.tenant.odoo.lines("name", "sale_order").concat();
    let journal = shop.tenant.odoo.card_journal();
    shop.book_on_customer(
        json!({"payment_type": "outbound", "amount": 20, "journal_id": journal, "memo": number}),
    );
    shop.settle().await;
    assert_eq!(shop.named_money(), ["43.60", "-10.00", "-20.00"]);
    shop.expect_agreement();

    // Six weeks later the daily checks have ended, and staff book that refund again.
    world.database().execute(
        "UPDATE orders SET updated_at = updated_at - interval '42 days'; UPDATE order_checks SET due_at = NULL",
    );
    let day = (shop.now() + TimeDelta::weeks(6)).date();
    shop.book_on_customer(json!({"payment_type": "outbound", "amount": 30, "date": day}));
    shop.settle().await;
    assert_snapshot!(shop.only_issue("payment_differs"), @"The net amount paid is 13.60 EUR in the shop and -16.40 EUR in the ERP. The ERP's amount includes PBNK1/[number], a payment of 30.00 EUR to this customer that isn't linked to an order. What is that entry?");
}

#[db_test(postgres)]
async fn a_restored_odoo_gets_its_money_back_and_neither_ships_nor_invoices_again(world: World) {
    let mut shop = Shop::with_bookkeeping(&world);
    shop.sell("ships", 1, "card").await;
    let shipped = shop.order["id"].to_string();
    shop.sell("is-refunded", 1, "card").await;
    shop.tenant.odoo.back_up();

    // The backup lacks a shipment with its invoice, a refund with its payout, and a paid order.
    let delivery = shop
        .tenant
        .odoo
        .id("stock_picking WHERE origin = (SELECT min(name) FROM sale_order)");
    shop.tenant.validate(delivery, 1, "JD1");
    shop.refund("5.00", &[]).await;
    shop.sell("is-lost", 2, "card").await;
    shop.tenant.odoo.restore();
    assert_eq!(shop.named_money(), ["17.80", "17.80"]);

    // The first run resends the order and the refund, and the second the payment of that order.
    let mut losses = Vec::new();
    for sale in ["S00002", "S00003"] {
        let output = shop.tenant.reconcile_with(&["--fix"]);
        let line = lines_with(sale, &String::from_utf8_lossy(&output.stdout));
        let text = line.rsplit('\t').next().unwrap_or_default();
        losses.extend(text.split(". ").next().map(str::to_owned));
        shop.settle().await;
    }
    assert_snapshot!(losses.join("\n"), @"
    The ERP has lost refund 3 (5.00 EUR)
    The ERP has lost payment 4 (30.70 EUR)
    ");

    shop.tenant.reconcile_with(&["--fix"]);
    shop.settle().await;

    let odoo = &shop.tenant.odoo;
    assert_eq!(shop.named_money(), ["17.80", "17.80", "-5.00", "30.70"]);
    let documents = odoo.lines(
        "round(amount_total_signed, 2)",
        "account_move WHERE move_type <> 'entry'",
    );
    assert_eq!(documents, ["-5.00"]);
    assert_eq!(
        shop.all_issues(),
        [
            format!("{shipped} invoice_missing"),
            format!("{shipped} shipment_missing")
        ]
    );
    let note = odoo
        .lines("note", &format!("stock_picking WHERE id = {delivery}"))
        .concat();
    // Odoo 20 wraps the second part in another element than 19.
    assert_snapshot!(note.replace("span>", "p>"), @"<p><strong>Check before shipping, the order in the shop differs: 1 of 'MUG-01' have already shipped, but the ERP shows only 0 as shipped; do not ship those goods again.</strong></p><p>Payment: card<br>Shipping: DHL Paket</p>");

    // The warehouse marks the goods as shipped. The invoice is still left to staff.
    shop.tenant.validate(delivery, 1, "JD1");
    shop.settle().await;
    assert_eq!(shop.all_issues(), [format!("{shipped} invoice_missing")]);
    assert_eq!(
        (
            world.count("shipments"),
            odoo.database
                .count("account_move WHERE move_type = 'out_invoice'")
        ),
        (1, 0)
    );
}
