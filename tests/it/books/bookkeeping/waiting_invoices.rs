//! Invoices that wait for their payment, purchases on account, and the list *Not booked yet*.

use chrono::Days;
use insta::assert_snapshot;
use support::html;
use support::process;

use super::*;

impl PaidOrder<'_> {
    /// Has the service send invoices. No method has a journal, and `on_account` is that option.
    fn send_invoices(&self, on_account: &[&str]) {
        let erp = connection::find(&mut self.load(None).0, TENANT, Destination::Erp);
        let mut erp = erp.expect("the database works").expect("it has an ERP");

        let bookkeeping = json!({"invoice": "paid", "sendInvoices": true, "onAccount": on_account});
        erp.options = json!({"database": "db", "bookkeeping": bookkeeping}).to_string();
        set(self.world, &erp);
    }

    /// A sale without the payment, whose invoice is so many days old and hasn't been sent.
    fn unpaid_sale(&self, days: u64) -> Sale {
        let today = self.load(None).0.now().expect("it has a clock").date();

        let mut sale = self.sale();
        money(&mut sale).bookings.clear();
        let invoice = &mut books(&mut sale).documents[0];
        invoice.mail = Some(MailStatus::AsksForPayment { open: 30.into() });
        invoice.day = Some(today - Days::new(days));
        sale
    }

    async fn listed_text(&self) -> String {
        let operator = self.world.caller(TENANT, "reader", &["operations:read"]);
        let page = operator.get("/v1/issues").await.expect(200).json();
        page["issues"][0]["detail"].as_str().unwrap().to_owned()
    }
}

#[db_test(either)]
async fn an_invoice_waits_visibly_while_its_payment_is_not_booked_yet(world: World) {
    let order = PaidOrder::new(&world).await;
    let operator = Operator::new(&world).await;
    order.send_invoices(&[]);

    assert_eq!(order.check(&order.unpaid_sale(40)), "agrees");
    let page = operator.page("/desk/unbooked").await;
    assert!(page.contains("INV/1"), "{page}");
    assert_snapshot!(html::text(&page, ".unbooked .badge"), @"Not sent until booked");

    assert_eq!(
        order.check(&order.unpaid_sale(45)),
        "agrees invoice_not_sent"
    );

    // Staff send it themselves.
    let mut sale = order.unpaid_sale(45);
    books(&mut sale).documents[0].mail = Some(MailStatus::Sent);
    assert_eq!(order.check(&sale), "agrees");
    let page = operator.page("/desk/unbooked").await;
    assert!(page.contains("INV/1"), "{page}");
    assert!(html::select(&page, ".unbooked .badge").is_empty(), "{page}");
    assert_eq!(order.messages(BOOKKEEPING), [] as [serde_json::Value; 0]);
}

#[db_test(either)]
async fn the_longer_wait_does_not_reopen_a_closed_issue(world: World) {
    let order = PaidOrder::new(&world).await;
    order.send_invoices(&[]);

    // The ERP has the payment, and nobody has matched it with the invoice.
    let mut sale = order.unpaid_sale(14);
    sale.money = order.sale().money;
    assert_eq!(order.check(&sale), "agrees invoice_not_sent");
    order.close_issues();

    // Staff's own payment is deleted again.
    world
        .database()
        .execute("UPDATE order_checks SET comparison = NULL");
    for days in [20, 50] {
        assert_eq!(order.check(&order.unpaid_sale(days)), "agrees", "{days}");
    }
}

#[db_test(either)]
async fn listing_a_method_as_on_account_sends_its_withheld_invoices(world: World) {
    let order = PaidOrder::new(&world).await;
    let sale = order.unpaid_sale(3);
    order.send_invoices(&["cheque"]);
    assert_eq!(order.check(&sale), "agrees");
    assert_eq!(order.messages(BOOKKEEPING), [] as [serde_json::Value; 0]);
    world
        .database()
        .execute("UPDATE order_checks SET due_at = NULL");

    let change = format!("erp change --tenant {TENANT} --on-account card");
    let arguments: Vec<&str> = change.split(' ').collect();
    let settings = [("ORDERS_ERP_ALLOW_PRIVATE", "on"), support::relay::SECRET];
    let output = process::run(world.database().url(), &arguments, &settings);
    assert!(output.status.success(), "{output:?}");
    assert_eq!(world.count("order_checks WHERE due_at IS NOT NULL"), 1);

    order.check(&sale);
    assert_eq!(order.messages(BOOKKEEPING), ["waiting"]);
    let page = Operator::new(&world).await.page("/desk/unbooked").await;
    assert_snapshot!(html::text(&page, ".unbooked .badge.neutral"), @"On account");
}

#[db_test(either)]
async fn advice_to_return_money_on_account_says_to_check_the_payment_first(world: World) {
    let order = PaidOrder::new(&world).await;
    let refund =
        json!({"amount": 10, "currency": "EUR", "externalRefundId": "7", "returnedVia": "none"});
    let refund = order.record("/v1/refunds", refund).await;
    let paid = order.credited_sale(refund["refundId"].as_str().expect("an id"));
    let mut unpaid = paid.clone();
    money(&mut unpaid).bookings.clear();

    let mut texts = Vec::new();
    for (on_account, sale) in [("cheque", &unpaid), ("card", &unpaid), ("card", &paid)] {
        order.send_invoices(&[on_account]);
        assert_eq!(order.check(sale), "agrees refund_not_returned");
        texts.push(order.listed_text().await);
    }

    // Only the unpaid purchase on account gets the warning.
    assert_eq!(texts[0], texts[2]);
    assert_snapshot!(texts[0], @"Refund 7 (10.00 EUR) hasn't been paid to the customer. Return the money by bank transfer or in the payment provider's dashboard, then choose how it was returned. Don't create a second refund in the shop.");
    assert_snapshot!(texts[1], @"Refund 7 (10.00 EUR) hasn't been paid to the customer. Before you return any money, check that the customer has paid: this order is on account, and the ERP doesn't show its payment. Return the money by bank transfer or in the payment provider's dashboard, then choose how it was returned. Don't create a second refund in the shop.");
}

#[db_test]
async fn the_list_has_totals_further_pages_and_an_export(world: World) {
    let ids = exported(&world, ["Ada"; 101]).await;
    for id in ids {
        let order = PaidOrder::pay(&world, id).await;
        order.check(&order.unpaid_sale(0));
    }

    // Equal dates must not make a page skip an order. The newest order has another currency.
    world.database().execute(
        "UPDATE order_checks SET unbooked_since = '2020-01-15 12:00:00'; \
         UPDATE orders SET currency = 'CHF' WHERE order_id = (SELECT max(order_id) FROM orders)",
    );

    let operator = Operator::new(&world).await;
    let first = operator.page("/desk/unbooked").await;
    assert_eq!(first.matches("<td>Payment pi_1</td>").count(), 100);
    for text in ["3000.00 EUR", "30.00 CHF", ">card<", "INV/1"] {
        assert!(first.contains(text), "{text}: {first}");
    }

    let (_, link) = first.split_once("/desk/unbooked?after=").expect("a link");
    let (cursor, _) = link.split_once('"').expect("it is quoted");
    let second = operator
        .page(&format!("/desk/unbooked?after={cursor}"))
        .await;
    assert_eq!(second.matches("<td>Payment pi_1</td>").count(), 1);
    assert!(!second.contains("?after="), "{second}");

    let export = operator.page("/desk/unbooked.csv").await;
    let row = r#""INV/1","","no","Payment pi_1","card","no","#;
    assert_eq!(export.matches(row).count(), 101, "{export}");
}
