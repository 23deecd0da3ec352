//! The statement's generated orders, with a real Odoo in place of the generated ERP. Odoo's journal
//! items are the oracle for its side.

#[path = "../../it/desk/statement/bridges.rs"]
mod bridges;
#[path = "../../it/desk/statement/play.rs"]
mod play;
#[path = "../../it/desk/statement/story.rs"]
#[expect(dead_code, reason = "Odoo and its staff make their own entries")]
mod story;

use std::collections::BTreeMap;
use std::iter::repeat_with;
use std::time::Duration;

use ::books::statement::figures::Line;
use order_service::orders::rows::manual_booking::{ManualBooking, ManualKind};
use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::TestRunner;
use rust_decimal::Decimal;
use serde_json::{Value, json};
use support::database::Dialect;
use support::world::prove_within;

use super::tenant::Tenant;
use bridges::{Bridges, judge_sums, net, require};
use story::{Change, DAYS, MONTHS, Money, Story, any_story};

#[test]
fn generated_months_equal_the_journal_items() {
    let stories = stories();
    prove_within(Duration::from_hours(1), Dialect::Postgres, async |world| {
        let tenant = Tenant::of(&world);
        prepare(&tenant);

        let mut ids = Vec::new();
        for (number, story) in stories.iter().enumerate() {
            let [mut order, _] = story.orders(number);
            let id = tenant.order(&number.to_string(), order.take()).await;
            tenant.relay.drain(&world).await;
            let invoiced_in = story.invoiced_in.unwrap_or(2);
            post_documents(&tenant, DAYS[invoiced_in]);

            let bookings = play::play(&world, &tenant.shop, (&id, number), story).await;
            tenant.relay.drain(&world).await;
            let corrected_on = DAYS[story.corrected_in.unwrap_or(2).max(invoiced_in)];
            for booking in &bookings {
                enter(&tenant, booking, corrected_on);
            }
            post_documents(&tenant, corrected_on);
            if story.change == Change::Cancel {
                // Odoo has declined the cancellation, because the sale is invoiced.
                credit_the_rest(&tenant, corrected_on);
                tenant.press("sale.order", "action_cancel");
            }
            ids.push(id);
        }

        // Staff credit the last order a book that the shop hasn't refunded.
        post_credit_note(&tenant, &[line(&tenant, "BOOK", "53.50")], DAYS[2]);
        let planted = ["-53.50", "0", "-3.50"].map(|amount| amount.parse::<Decimal>().unwrap());

        tenant.reconcile_with(&[]);
        let all = bridges::of_all_orders(&world).await;
        assert_equals_journal(&tenant, &all);

        let mut failures = Vec::new();
        for (story, id) in stories.iter().zip(&ids) {
            let bridges = &all[id];
            let has_right_difference = if Some(id) == ids.last() {
                bridges.on(Line::Difference) == planted
            } else {
                !bridges.has(Line::Difference)
            };
            let judgement = judge_sums(story, bridges).and(require(
                has_right_difference,
                "only the planted difference appears",
            ));
            if let Err(failure) = judgement {
                failures.push(format!("{failure}\n{story:?}\n{bridges:?}"));
            }
        }
        assert!(failures.is_empty(), "{}", failures.join("\n\n"));
        assert!(all.values().any(|one| one.has(Line::PostedInOtherMonth)));
    });
}

/// For each change, the first story whose payment is booked by hand, and the first with such a refund.
fn stories() -> Vec<Story> {
    let mut runner = TestRunner::deterministic();
    let mut generated = repeat_with(|| any_story().new_tree(&mut runner).unwrap().current());
    let mut stories = Vec::new();

    for change in [
        Change::None,
        Change::AddMug,
        Change::RemoveMug,
        Change::Cancel,
    ] {
        for kind in [ManualKind::Payment, ManualKind::Refund] {
            stories.extend(generated.find(|story| {
                let mut money = story.payment("").into_iter().chain(story.refunds(""));
                story.change == change
                    && money.any(|one| matches!(one, Money::BookedByHand(own) if own.kind == kind))
            }));
        }
    }
    stories
}

/// Gives Odoo the stories' products, whose prices include tax.
fn prepare(tenant: &Tenant<'_>) {
    let included = json!({"price_include_override": "tax_included"});
    for (code, rate) in [("MUG", 19), ("BOOK", 7)] {
        tenant.change("account.tax", &format!("amount = {rate}"), &included);
        tenant.create_product(code, "order");
    }
}

/// Invoices what the newest sale has left, and posts all of its drafts on this day.
fn post_documents(tenant: &Tenant<'_>, day: &str) {
    tenant.invoice();
    let drafts = "account_move WHERE state = 'draft' AND move_type <> 'entry'";
    let drafts = tenant.odoo.lines("id", drafts);
    let ids: Vec<i64> = drafts.iter().map(|id| id.parse().unwrap()).collect();

    let dated = json!({"ids": ids, "vals": {"invoice_date": day}});
    tenant.odoo.staff("account.move/write", &dated);
    tenant.close_books();
}

/// Staff enter the newest sale's payment or refund themselves.
fn enter(tenant: &Tenant<'_>, booking: &ManualBooking, day: &str) {
    let amount = booking.amount.as_deref().unwrap();
    if let [refunded] = &booking.lines[..] {
        let code = if refunded.line_id == "1" {
            "MUG"
        } else {
            "BOOK"
        };
        post_credit_note(tenant, &[line(tenant, code, amount)], day);
    }

    let direction = match booking.kind {
        ManualKind::Payment => "inbound",
        ManualKind::Refund => "outbound",
        ManualKind::RefundBeforePayment => return,
    };
    let (name, customer) = newest_sale(tenant);
    let payment = json!({
        "payment_type": direction, "partner_id": customer, "journal_id": tenant.odoo.card_journal(),
        "amount": amount.parse::<f64>().unwrap(), "memo": name, "date": day,
    });
    tenant.create("account.payment", &payment);
    tenant.press("account.payment", "action_post");
}

/// Credits whatever a cancelled sale still has invoiced.
fn credit_the_rest(tenant: &Tenant<'_>, day: &str) {
    let mut lines = Vec::new();
    for code in ["MUG", "BOOK"] {
        let query = format!(
            "SELECT round(sum(-sign(balance) * abs(price_total)), 2)::text AS rest FROM account_move_line
             WHERE parent_state = 'posted' AND display_type = 'product'
               AND product_id = (SELECT id FROM product_product WHERE default_code = '{code}')
               AND move_id IN (SELECT id FROM account_move WHERE invoice_origin = '{}')",
            newest_sale(tenant).0
        );
        let rest = &tenant.odoo.database.rows(&query)[0]["rest"];
        if rest != "0.00" {
            lines.push(line(tenant, code, rest.as_str().unwrap()));
        }
    }
    if !lines.is_empty() {
        post_credit_note(tenant, &lines, day);
    }
}

fn line(tenant: &Tenant<'_>, code: &str, price: &str) -> Value {
    let id = |table: String| tenant.odoo.id(&table);
    let rate = if code == "MUG" { 19 } else { 7 };
    json!([0, 0, {
        "product_id": id(format!("product_product WHERE default_code = '{code}'")),
        "tax_ids": [id(format!("account_tax WHERE amount = {rate}"))],
        "price_unit": price.parse::<f64>().unwrap(),
    }])
}

fn post_credit_note(tenant: &Tenant<'_>, lines: &[Value], day: &str) {
    let (name, customer) = newest_sale(tenant);
    let note = json!({
        "move_type": "out_refund", "partner_id": customer, "invoice_origin": name,
        "invoice_date": day, "invoice_line_ids": lines,
    });
    tenant.create("account.move", &note);
    tenant.press("account.move", "action_post");
}

/// Its name, and the id of its customer.
fn newest_sale(tenant: &Tenant<'_>) -> (String, i64) {
    let of_sale = |column| tenant.odoo.lines(column, "sale_order").pop().unwrap();
    (
        of_sale("name"),
        of_sale("partner_invoice_id").parse().unwrap(),
    )
}

fn assert_equals_journal(tenant: &Tenant<'_>, all: &BTreeMap<String, Bridges>) {
    for (month, name) in MONTHS.into_iter().enumerate() {
        let query = format!(
            "SELECT concat_ws(' ',
                coalesce(sum(balance) FILTER (WHERE account_type = 'asset_receivable' AND move_type <> 'entry'), 0),
                coalesce(-sum(balance) FILTER (WHERE account_type = 'asset_receivable' AND move_type = 'entry'), 0),
                coalesce(-sum(balance) FILTER (WHERE tax_line_id IS NOT NULL), 0)) AS sums
             FROM account_move_line line
             JOIN account_move move ON move.id = line.move_id
             JOIN account_account account ON account.id = line.account_id
             WHERE move.state = 'posted' AND to_char(line.date, 'YYYY-MM') = '{name}'"
        );
        let sums = &tenant.odoo.database.rows(&query)[0]["sums"];
        let sums = sums.as_str().unwrap().split(' ');
        let in_journal: Vec<Decimal> = sums.map(|sum| sum.parse().unwrap()).collect();

        let shown = net(|column| {
            let of_orders = all.values().map(|one| one.at(month, column, Line::Erp));
            of_orders.sum()
        });
        assert_eq!(in_journal, shown, "{name}");
    }
}
