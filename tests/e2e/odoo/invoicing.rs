//! Automatic invoices and payouts, and the period and accounts that they are booked in. A mug costs
//! 11.90, and shipping 5.95.

use insta::assert_snapshot;
use order_service::commands::amend_order::AmendOrder;
use order_service::commands::withdraw_refund::WithdrawShopRefund;
use serde_json::{Value, json};

use super::wording::lines_with;
use crate::odoo::server::Odoo;
use support::db_test;
use support::world::{TENANT, World};

pub mod fixture;
mod lost_responses;
mod mails;
mod mixed;

use fixture::{Firm, ON_DELIVERY, ON_ORDER, order};

#[db_test(postgres)]
async fn a_shipped_order_is_invoiced_once_and_its_refunds_are_paid_out(world: World) {
    let firm = Firm::open(&world);
    let earlier = firm.sell("earlier", ON_ORDER).await;
    firm.ship("earlier", 3).await;
    firm.refund(&earlier, "1", "5.00", 0).await;
    firm.connect(&["--invoice", "shipped", "--pay-out-refunds"]);
    firm.settle().await;
    firm.expect("-5.00 draft | 41.65", &[]);

    for sku in [ON_ORDER, ON_DELIVERY] {
        let order_id = firm.sell(sku, sku).await;
        firm.ship(sku, 2).await;
        firm.expect(" | 41.65", &[]);
        firm.tenant.proxy.lose_response_to("create_invoices");
        firm.ship(sku, 1).await;
        firm.expect("41.65 matched | 41.65", &[]);

        firm.tenant.reverse_transfer(1, "BACK");
        firm.settle().await;
        firm.expect("41.65 matched | 41.65", &["goods_returned"]);
        firm.refund(&order_id, "1", "11.90", 1).await;
        firm.refund(&order_id, "2", "3.00", 0).await;
        firm.tenant.proxy.lose_response_to("account.payment/load");
        firm.settle().await;
        firm.expect(
            "41.65 matched, -11.90 matched, -3.00 matched | 41.65, -11.90, -3.00",
            &[],
        );
    }

    // Odoo itself credits returned goods that are invoiced on delivery.
    let order_id = firm.sell("amount", ON_DELIVERY).await;
    firm.ship("amount", 3).await;
    firm.tenant.reverse_transfer(3, "BACK");
    firm.refund(&order_id, "1", "41.65", 0).await;
    firm.settle().await;
    firm.expect(
        "41.65 matched, -5.95 matched, -35.70 matched | 41.65, -41.65",
        &[],
    );

    // Fully refunded before its export, and then not.
    let order_id = firm.buy("void", order(ON_ORDER, 3)).await;
    firm.refund(&order_id, "1", "1.65", 0).await;
    firm.tenant
        .refund_without_cancelling(&order_id, "2", "40.00")
        .await;
    firm.settle().await;
    firm.expect(" | 41.65, -1.65, -40.00", &["goods_stopped"]);
    firm.tenant
        .submit::<WithdrawShopRefund>(&order_id, &json!({"externalRefundId": "2"}))
        .await;
    firm.settle().await;
    firm.expect("-1.65 draft | 41.65, -1.65, -40.00", &["payment_differs"]);
    assert_snapshot!(firm.issue_text("payment_differs"), @"The refund of 40.00 EUR was deleted in the shop. If the customer didn't receive the money, reverse the journal entry of payment PBNK1/[number] in the ERP. If they did, enter the refund in the shop again without sending the money a second time.");
}

#[db_test(postgres)]
async fn a_second_charge_and_its_refund_leave_no_credit_note(world: World) {
    let firm = Firm::open(&world);
    firm.connect(&["--invoice", "shipped", "--pay-out-refunds"]);
    let charge_twice = async |number: &str| {
        let order_id = firm.tenant.order(number, order(ON_ORDER, 3)).await;
        for reference in ["ch_1", "ch_2"] {
            let payment = json!({"orderId": order_id, "amount": "41.65", "currency": "EUR", "method": "card", "reference": reference});
            firm.tenant
                .shop
                .post("/v1/payments", &format!("{number}-{reference}"), &payment)
                .await
                .expect(201);
        }
        firm.settle().await;
        firm.expect(" | 41.65, 41.65", &["payment_may_be_duplicate"]);
        order_id
    };

    let order_id = charge_twice("twice").await;
    firm.refund(&order_id, "1", "41.65", 3).await;
    firm.settle().await;
    firm.ship("twice", 3).await;
    firm.expect("41.65 matched | 41.65, 41.65, -41.65", &[]);

    // The second payment has never arrived, and staff cancel it as the issue says.
    charge_twice("once").await;
    let clerk = world.caller(TENANT, "clerk", &["operations:manage"]);
    let resolve = async |decision: Value| {
        let issue_id =
            world.rows("SELECT issue_id FROM issues WHERE state = 'open'")[0]["issue_id"].take();
        let issue_id = issue_id.as_str().expect("an id");
        clerk
            .post(
                &format!("/v1/issues/{issue_id}/resolve"),
                issue_id,
                &decision,
            )
            .await
            .expect(200);
        firm.settle().await;
    };
    resolve(json!({"outcome": "answer", "answer": "only_once"})).await;
    firm.expect(" | 41.65, 41.65", &["change_rejected"]);
    firm.tenant.press("account.payment", "action_cancel");
    resolve(json!({"outcome": "done", "reason": "Cancelled"})).await;
    firm.ship("once", 3).await;
    firm.expect("41.65 matched | 41.65", &[]);

    let odoo = &firm.tenant.odoo;
    let credit_notes = || odoo.lines("state", "account_move WHERE move_type = 'out_refund'");
    assert_eq!(credit_notes(), Vec::<String>::new());

    // A refund that is not for an excess takes the sale back. Its draft is cancelled with the sale.
    let order_id = firm.sell("refunded", ON_ORDER).await;
    firm.refund(&order_id, "1", "41.65", 3).await;
    firm.settle().await;
    firm.expect(" | 41.65, -41.65", &[]);

    assert_eq!(
        odoo.lines("state", "sale_order"),
        ["sale", "sale", "cancel"]
    );
    assert_eq!(credit_notes(), ["cancel"]);
    let open_items = "account_move_line WHERE parent_state = 'posted' AND amount_residual <> 0 \
        AND account_id IN (SELECT id FROM account_account WHERE account_type = 'asset_receivable')";
    assert_eq!(odoo.database.count(open_items), 0);
    assert_eq!(world.count("order_checks WHERE verdict = 'agrees'"), 3);
}

#[db_test(postgres)]
async fn a_paid_order_is_invoiced_and_follows_its_edits(world: World) {
    let firm = Firm::open(&world);
    let advice = firm.connect(&["--invoice", "paid", "--pay-out-refunds"]);
    assert_snapshot!(lines_with(ON_DELIVERY, &advice), @"invoicing on payment needs the invoicing policy 'Ordered quantities'; orders with other products, such as BULK, are invoiced when they have shipped");
    firm.sell("late", ON_DELIVERY).await;
    firm.expect(" | 41.65", &[]);
    firm.ship("late", 3).await;
    firm.expect("41.65 matched | 41.65", &[]);

    let order_id = firm.sell("edited", ON_ORDER).await;
    firm.expect("41.65 matched | 41.65", &[]);
    firm.tenant
        .submit::<AmendOrder>(&order_id, &fixture::named("edited", order(ON_ORDER, 2)))
        .await;
    firm.settle().await;
    firm.expect("41.65 matched, -11.90 open | 41.65", &["paid_not_refunded"]);
    firm.refund(&order_id, "1", "11.90", 1).await;
    firm.settle().await;
    firm.expect("41.65 matched, -11.90 matched | 41.65, -11.90", &[]);
    firm.tenant
        .submit::<AmendOrder>(&order_id, &fixture::named("edited", order(ON_ORDER, 4)))
        .await;
    firm.pay(&order_id, "23.80").await;
    firm.settle().await;
    firm.expect(
        "41.65 matched, -11.90 matched, 23.80 matched | 41.65, -11.90, 23.80",
        &[],
    );

    // Odoo cancels the draft of the first refund with the sale.
    let order_id = firm.sell("cancelled", ON_ORDER).await;
    firm.refund(&order_id, "1", "11.90", 1).await;
    firm.tenant.relay.drain(&world).await;
    firm.tenant.cancel(&order_id).await;
    firm.settle().await;
    firm.expect(
        "41.65 matched, -11.90 matched | 41.65, -11.90",
        &["paid_not_refunded"],
    );
    firm.refund(&order_id, "2", "29.75", 2).await;
    firm.settle().await;
    firm.expect(
        "41.65 matched, -11.90 matched, -29.75 matched | 41.65, -11.90, -29.75",
        &[],
    );

    // The goods of a deleted refund are not invoiced again.
    let order_id = firm.sell("deleted", ON_ORDER).await;
    firm.refund(&order_id, "1", "11.90", 1).await;
    firm.settle().await;
    firm.tenant.press("account.payment", "action_draft");
    firm.settle().await;
    assert_eq!(
        world.count("issues WHERE code = 'payment_differs'"),
        1,
        "{}",
        firm.failures()
    );
    firm.tenant
        .submit::<WithdrawShopRefund>(&order_id, &json!({"externalRefundId": "1"}))
        .await;
    firm.settle().await;
    assert_eq!(firm.tenant.documents(), "41.65 -11.90");
    assert_eq!(
        world.count("issues WHERE code = 'invoicing_incomplete'"),
        1,
        "{}",
        firm.failures()
    );
}

#[db_test(postgres)]
async fn what_staff_have_booked_is_used_and_a_wrong_invoice_stays_a_draft(world: World) {
    let firm = Firm::open(&world);
    let tenant = &firm.tenant;
    firm.connect(&["--invoice", "shipped", "--pay-out-refunds"]);
    let order_id = firm.sell("by-staff", ON_ORDER).await;
    tenant.invoice();
    firm.ship("by-staff", 3).await;
    firm.expect("41.65 matched | 41.65", &[]);

    // The accountant is faster with a refund.
    firm.refund(&order_id, "1", "5.00", 0).await;
    tenant.relay.drain(&world).await;
    firm.post_and_pay_credit_note();
    firm.settle().await;
    firm.expect("41.65 matched, -5.00 matched | 41.65", &[]);
    tenant
        .submit::<WithdrawShopRefund>(&order_id, &json!({"externalRefundId": "1"}))
        .await;
    firm.settle().await;
    // Both amounts differ, but they have one cause.
    firm.expect(
        "41.65 matched, -5.00 matched | 41.65",
        &["net_sale_differs"],
    );

    firm.sell("discount", ON_ORDER).await;
    tenant.change("sale.order.line", "true", &json!({"discount": 100}));
    firm.ship("discount", 3).await;
    firm.expect("35.70 draft | 41.65", &["net_sale_differs"]);
    tenant.change("sale.order.line", "true", &json!({"discount": 0}));
    tenant.press("account.move", "unlink");
    firm.settle().await;
    firm.expect("41.65 matched | 41.65", &[]);

    // An invoice that staff reset or reverse is theirs.
    tenant.press("account.move", "button_draft");
    firm.settle().await;
    firm.expect("41.65 draft | 41.65", &["invoicing_incomplete"]);
    tenant.press("account.move", "action_post");
    firm.settle().await;
    firm.expect("41.65 matched | 41.65", &[]);
    tenant.reverse_document();
    firm.settle().await;
    firm.expect("41.65 matched, -41.65 draft | 41.65", &["net_sale_differs"]);
    tenant.press("account.move", "action_post");
    tenant.invoice();
    firm.settle().await;
    firm.expect(
        "41.65 matched, -41.65 open, 41.65 draft | 41.65",
        &["invoicing_incomplete"],
    );

    firm.sell("unlinked", ON_ORDER).await;
    tenant.create("account.move", &json!({"move_type": "out_invoice", "ref": "unlinked", "partner_id": tenant.odoo.id("res_partner")}));
    firm.ship("unlinked", 3).await;
    firm.expect(" | 41.65", &["invoicing_incomplete"]);
}

#[db_test(postgres)]
async fn money_returned_without_a_payment_is_not_paid_out_again(world: World) {
    let firm = Firm::open(&world);
    let tenant = &firm.tenant;
    let odoo = &tenant.odoo;
    firm.connect(&["--invoice", "paid", "--pay-out-refunds"]);
    let order_id = firm.sell("1045", ON_ORDER).await;
    let customer = firm.customer();
    let debit =
        json!({"account_id": tenant.receivable_account(), "partner_id": customer, "debit": 5});
    let credit = json!({"account_id": odoo.id("account_account WHERE account_type = 'asset_cash'"), "credit": 5});
    let entry = tenant.create(
        "account.move",
        &json!({"ref": "Order 1045", "line_ids": [[0, 0, debit], [0, 0, credit]]}),
    );
    tenant.press("account.move", "action_post");
    firm.refund(&order_id, "1", "5.00", 0).await;
    firm.settle().await;
    firm.expect("41.65 matched, -5.00 matched | 41.65", &[]);

    // From here on, only the match ties the entry to the order.
    tenant.change(
        "account.move",
        &format!("id = {entry}"),
        &json!({"ref": "Transfer"}),
    );
    firm.refund(&order_id, "2", "2.00", 0).await;
    firm.settle().await;
    firm.expect(
        "41.65 matched, -5.00 matched, -2.00 matched | 41.65, -2.00",
        &[],
    );

    tenant.grant_full_accounting();
    let label = format!("Refund of {}", odoo.lines("name", "sale_order")[0]);
    let bank = odoo.id("account_journal WHERE type = 'bank'");
    tenant.create(
        "account.bank.statement.line",
        &json!({"journal_id": bank, "payment_ref": label, "amount": -3}),
    );
    firm.refund(&order_id, "3", "3.00", 0).await;
    firm.settle().await;
    firm.expect(
        "41.65 matched, -5.00 matched, -2.00 matched, -3.00 open | 41.65, -2.00",
        &[],
    );
}

#[db_test(postgres)]
async fn unassigned_money_stops_a_payout_and_is_reported_beside_one(world: World) {
    let firm = Firm::open(&world);
    let tenant = &firm.tenant;
    let odoo = &tenant.odoo;
    firm.connect(&["--invoice", "paid", "--pay-out-refunds"]);
    firm.sell("earlier", ON_ORDER).await;
    let order_id = firm.sell("1045", ON_ORDER).await;
    let sales = odoo.lines("name", "sale_order");
    firm.pay_out_by_hand(5, &format!("Goodwill for {}", sales[0]));
    firm.pay_out_by_hand(5, "Sorry");
    firm.refund(&order_id, "1", "5.00", 0).await;
    firm.settle().await;
    firm.expect("41.65 matched, -5.00 open | 41.65", &["payout_stopped"]);
    let number = &odoo.lines("name", "account_move WHERE ref = 'Sorry'")[0];
    assert!(firm.failures().contains(number), "{}", firm.failures());
    assert_snapshot!(firm.issue_text("payout_stopped"), @"The customer was refunded 5.00 EUR, which may already be booked as PBNK1/[number]. Is that entry for this refund?");

    firm.match_receivables("ref = 'Sorry' OR credit = 5");
    firm.refund(&order_id, "2", "2.00", 0).await;
    firm.settle().await;
    let books = "41.65 matched, -5.00 matched, -2.00 matched | 41.65, -2.00";
    firm.expect(books, &[]);

    // Staff book the second refund again, in each of their ways, and take that back.
    let is_reported_until = async |model: &str, button: &str| {
        firm.settle().await;
        firm.expect(books, &["payment_differs"]);
        tenant.press(model, button);
        firm.settle().await;
        firm.expect(books, &[]);
    };
    firm.pay_out_by_hand(2, &format!("Refund of {}", sales[1]));
    is_reported_until("account.payment", "action_draft").await;

    let account = |kind: &str| odoo.id(&format!("account_account WHERE account_type = '{kind}'"));
    let book_entry = |kind: &str, partner: Value| {
        let debit = json!({"account_id": account(kind), "partner_id": partner, "debit": 2});
        let credit = json!({"account_id": account("asset_cash"), "credit": 2});
        tenant.create(
            "account.move",
            &json!({"line_ids": [[0, 0, debit], [0, 0, credit]]}),
        );
        tenant.press("account.move", "action_post");
    };
    for kind in ["income", "expense"] {
        book_entry(kind, json!(firm.customer()));
        is_reported_until("account.move", "button_draft").await;
    }

    let rows = json!([[0, 0, {"name": "Refund", "price_unit": 2, "tax_ids": []}]]);
    tenant.create("account.move", &json!({"move_type": "out_refund", "partner_id": firm.customer(), "invoice_line_ids": rows}));
    tenant.press("account.move", "action_post");
    firm.pay_out_by_hand(2, "Credit note");
    firm.match_receivables("parent_state = 'posted' AND abs(amount_residual) = 2");
    is_reported_until("account.payment", "action_draft").await;

    // Only Enterprise posts a payment without a journal entry.
    if Odoo::version() >= 18 {
        let id = tenant.create(
            "account.payment",
            &json!({"payment_type": "outbound", "partner_id": firm.customer(), "amount": 2}),
        );
        let state = if Odoo::version() >= 20 {
            "paid"
        } else {
            "in_process"
        };
        odoo.database.execute(&format!(
            "UPDATE public.account_payment SET state = '{state}' WHERE id = {id}"
        ));
        is_reported_until("account.payment", "action_draft").await;
    }

    // The same amount does not concern the order if it went to another customer, or to none.
    book_entry("income", json!(false));
    book_entry(
        "asset_receivable",
        tenant.create("res.partner", &json!({"name": "Namesake"})),
    );
    world
        .database()
        .execute("UPDATE order_checks SET due_at = ordered_at");
    firm.settle().await;
    firm.expect(books, &[]);
}

#[db_test(postgres)]
async fn payouts_of_one_message_are_no_duplicates_of_each_other(world: World) {
    let firm = Firm::open(&world);
    firm.connect(&["--pay-out-refunds"]);
    let order_id = firm.sell("1", ON_ORDER).await;
    for name in ["1", "2", "3"] {
        firm.refund(&order_id, name, "2.00", 0).await;
    }
    firm.settle().await;
    firm.expect(
        "-2.00 draft, -2.00 draft, -2.00 draft | 41.65, -2.00, -2.00, -2.00",
        &[],
    );
    assert_eq!(world.count("issues"), 0, "{}", firm.failures());
}

#[db_test(postgres)]
async fn a_credit_note_that_staff_pay_after_its_payout_is_an_issue(world: World) {
    let firm = Firm::open(&world);
    firm.connect(&["--pay-out-refunds"]);
    let order_id = firm.sell("1", ON_ORDER).await;
    firm.refund(&order_id, "1", "5.00", 0).await;
    firm.settle().await;
    firm.expect("-5.00 draft | 41.65, -5.00", &[]);
    firm.post_and_pay_credit_note();
    firm.settle().await;
    firm.expect("-5.00 matched | 41.65, -5.00", &["payment_differs"]);
    assert_snapshot!(firm.issue_text("payment_differs"), @"The refund of 5.00 EUR was booked twice, as payment PBNK1/[number] and as payment PBNK1/[number]. Reverse the journal entry of payment PBNK1/[number] in the ERP.");

    firm.tenant.press("account.payment", "action_draft");
    firm.tenant.press("account.payment", "action_cancel");
    firm.refund(&order_id, "2", "2.00", 0).await;
    firm.settle().await;
    firm.expect("-5.00 open, -2.00 draft | 41.65, -5.00, -2.00", &[]);
}

#[db_test(postgres)]
async fn a_refund_beyond_the_booked_payments_is_an_issue_until_staff_book_it(world: World) {
    let firm = Firm::open(&world);
    let tenant = &firm.tenant;
    firm.connect(&["--pay-out-refunds"]);
    let order_id = tenant.order("1", order(ON_ORDER, 3)).await;
    firm.pay(&order_id, "5.00").await;
    let transfer =
        json!({"orderId": order_id, "amount": "36.65", "currency": "EUR", "method": "bacs"});
    tenant
        .shop
        .post("/v1/payments", "transfer", &transfer)
        .await
        .expect(201);
    firm.refund(&order_id, "1", "5.00", 0).await;
    firm.settle().await;
    firm.refund(&order_id, "2", "3.00", 0).await;
    firm.settle().await;
    firm.expect(
        "-5.00 draft, -3.00 draft | 5.00, -5.00",
        &["payout_stopped"],
    );

    let memo = format!("{} refund 2", tenant.odoo.lines("name", "sale_order")[0]);
    firm.pay_out_by_hand(3, &memo);
    firm.settle().await;
    firm.expect("-5.00 draft, -3.00 draft | 5.00, -5.00, -3.00", &[]);
}

#[db_test(postgres)]
async fn a_collective_invoice_counts_for_each_sale_with_its_share(world: World) {
    let firm = Firm::open(&world);
    let tenant = &firm.tenant;
    firm.connect(&["--invoice", "shipped"]);
    firm.sell("first", ON_ORDER).await;
    let first = tenant.odoo.id("sale_order");
    let order_id = firm.sell("second", ON_ORDER).await;
    tenant.create(
        "sale.advance.payment.inv",
        &json!({"sale_order_ids": [first, tenant.odoo.id("sale_order")]}),
    );
    tenant.press("sale.advance.payment.inv", "create_invoices");
    let invoices = || {
        tenant.odoo.lines(
            "round(amount_total, 2), state",
            "account_move WHERE move_type = 'out_invoice'",
        )
    };
    firm.ship("first", 3).await;
    assert_eq!(invoices(), ["83.30 draft"]);

    tenant.press("account.move", "action_post");
    tenant
        .submit::<AmendOrder>(&order_id, &fixture::named("second", order(ON_ORDER, 4)))
        .await;
    firm.pay(&order_id, "11.90").await;
    tenant.relay.drain(&world).await;
    // The two sales are settled concurrently. Here the second comes first, and pays more than its share.
    assert_eq!(
        firm.match_receivables("debit > 0 OR ref LIKE (SELECT max(name) FROM sale_order) || ' %'"),
        3
    );
    firm.settle().await;
    firm.ship("second", 4).await;
    assert_eq!(invoices(), ["83.30 posted", "11.90 posted"]);
    firm.expect("11.90 matched | 41.65, 11.90", &[]);
}

#[db_test(postgres)]
async fn a_confirmed_sale_that_is_refunded_in_full_leaves_nothing_to_post(world: World) {
    let firm = Firm::open(&world);
    firm.connect(&[]);
    let order_id = firm.sell("1", ON_ORDER).await;
    firm.refund(&order_id, "1", "11.90", 1).await;
    firm.settle().await;
    firm.tenant
        .refund_without_cancelling(&order_id, "2", "29.75")
        .await;
    firm.settle().await;
    firm.expect(" | 41.65", &["goods_stopped"]);
    assert_eq!(firm.tenant.close_books(), "");

    firm.tenant
        .submit::<WithdrawShopRefund>(&order_id, &json!({"externalRefundId": "2"}))
        .await;
    firm.settle().await;
    firm.expect("-11.90 draft | 41.65", &[]);
    assert_eq!(firm.tenant.close_books(), "-11.90 41.65");
}

#[db_test(postgres)]
async fn bookings_get_their_local_day_and_an_export_its_account(world: World) {
    let firm = Firm::open(&world);
    let tenant = &firm.tenant;
    let odoo = &tenant.odoo;
    let (tax, account) = firm.prepare_exports();
    let tax = format!("EXPORT:0={tax}");
    firm.connect(&[
        "--invoice",
        "paid",
        "--pay-out-refunds",
        "--time-zone",
        "Europe/Berlin",
        "--tax",
        &tax,
    ]);
    tenant.change(
        "res.company",
        "true",
        &json!({"fiscalyear_lock_date": "2025-12-31"}),
    );
    tenant.change("res.lang", "code = 'de_DE'", &json!({"active": true}));
    let to = |street: &str| {
        json!({
            "customer": {"email": "urs@example.ch", "locale": "de-CH"},
            "shippingAddress": {"lines": [street], "city": "Zürich", "region": "ZH", "country": "CH"},
            "items": [{"lineId": "a", "sku": ON_ORDER, "qty": 3, "unitPrice": "10", "taxes": [{"rate": 0}]}],
            "totals": {"gross": "30"},
        })
    };
    let order_id = tenant.order("1", to("Weg 1")).await;
    firm.settle().await;
    tenant
        .submit::<AmendOrder>(&order_id, &fixture::named("1", to("Weg 2")))
        .await;
    let payment = json!({"orderId": order_id, "amount": "30", "currency": "EUR", "method": "card", "paidAt": "2025-12-31T23:30:00Z"});
    tenant
        .shop
        .post("/v1/payments", "paid", &payment)
        .await
        .expect(201);
    firm.settle().await;
    let refund = json!({"orderId": order_id, "amount": "10", "currency": "EUR", "refundedAt": "2025-12-29T23:30:00Z",
        "items": [{"lineId": "a", "qty": 1}]});
    tenant
        .shop
        .post("/v1/refunds", "refunded", &refund)
        .await
        .expect(201);
    firm.settle().await;
    firm.expect("30.00 matched, -10.00 matched | 30.00, -10.00", &[]);

    assert_eq!(
        odoo.lines("date", "account_move WHERE move_type = 'entry'")[0],
        "2026-01-01"
    );
    let dates =
        "invoice_date, date = (SELECT date FROM account_move WHERE move_type = 'out_invoice')";
    assert_eq!(
        odoo.lines(dates, "account_move WHERE move_type = 'out_refund'"),
        ["2025-12-30 t"]
    );
    assert_eq!(
        odoo.database.count(
            "mail_message WHERE model = 'sale.order' AND body LIKE '%of 2025-12-30%locked period%'"
        ),
        2
    );
    let details = world.rows("SELECT detail FROM attempts WHERE detail <> '' ORDER BY 1");
    let details: Vec<&str> = details
        .iter()
        .filter_map(|row| row["detail"].as_str())
        .collect();
    assert_snapshot!(details.join("\n"), @"
    accepted by the ERP
    accepted by the ERP
    accepted by the ERP
    accepted by the ERP
    its date is in a locked period, so the ERP books it in an open one
    its date is in a locked period, so the ERP books it in an open one
    ");

    let rows = odoo.lines(
        "account_id, name",
        "account_move_line WHERE product_id IS NOT NULL",
    );
    assert_eq!(rows, vec![format!("{account} [MUG-01] MUG-01"); 2]);
    let contact = "street, street2, lang, (SELECT code FROM res_country_state WHERE id = state_id)";
    assert_eq!(
        odoo.lines(contact, "res_partner WHERE city = 'Zürich'"),
        ["Weg 1 de_DE ZH", "Weg 2 de_DE ZH"]
    );

    // Without the options, an order that is never invoiced leaves no draft either.
    firm.connect(&[]);
    let order_id = firm.buy("void", order(ON_ORDER, 3)).await;
    firm.tenant
        .refund_without_cancelling(&order_id, "1", "41.65")
        .await;
    firm.settle().await;
    firm.expect(" | 41.65", &["goods_stopped"]);
}
