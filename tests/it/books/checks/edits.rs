//! Staff cancel a sale in Odoo in order to edit it, which cancels nothing.

use chrono::TimeDelta;
use support::db_test;
use support::odoo::FakeOdoo;
use support::relay::{poll_erps, relay_config};
use support::world::World;

use super::{connect, days_ago, sale, sell};

/// An order that has been compared with its confirmed sale.
async fn confirmed(world: &World) -> FakeOdoo {
    let odoo = FakeOdoo::start();
    sell(world, &connect(world, &odoo), 1).await;
    assert_eq!(see(world, &odoo, "sale").await, "confirmed agrees");
    odoo
}

/// Polls an Odoo whose sale has this state. Returns the order's status, its verdict and its issues.
async fn see(world: &World, odoo: &FakeOdoo, state: &str) -> String {
    odoo.with(|odoo| odoo.changed = vec![sale(1, state, &[])]);
    poll_erps(world, &relay_config(world.database(), &[])).await;

    let rows = world.rows(
        "SELECT status AS word FROM orders UNION ALL SELECT verdict FROM order_checks \
         UNION ALL SELECT code FROM issues",
    );
    let words: Vec<&str> = rows.iter().filter_map(|row| row["word"].as_str()).collect();
    words.join(" ")
}

/// Makes the sale's present state this many minutes old.
fn age(world: &World, column: &str, minutes: i64) {
    let since = days_ago(world, 0) - TimeDelta::minutes(minutes);
    let update = format!("UPDATE order_checks SET {column} = '{since}' WHERE {column} IS NOT NULL");
    world.database().execute(&update);
}

#[db_test]
async fn a_sale_that_stays_cancelled_for_ten_minutes_cancels_its_order(world: World) {
    let odoo = confirmed(&world).await;
    assert_eq!(see(&world, &odoo, "cancel").await, "confirmed not_checked");

    age(&world, "cancelled_since", 5);
    assert_eq!(see(&world, &odoo, "cancel").await, "confirmed not_checked");
    let [from, until] = [4, 5].map(|minutes| days_ago(&world, 0) + TimeDelta::minutes(minutes));
    let is_scheduled = format!("order_checks WHERE due_at BETWEEN '{from}' AND '{until}'");
    assert_eq!(world.count(&is_scheduled), 1);

    age(&world, "cancelled_since", 10);
    assert!(see(&world, &odoo, "cancel").await.starts_with("cancelled"));
}

#[db_test(either)]
async fn an_edit_raises_nothing_and_the_next_one_has_its_own_ten_minutes(world: World) {
    let odoo = confirmed(&world).await;

    for _ in 0..2 {
        for (state, column) in [("cancel", "cancelled_since"), ("draft", "quotation_since")] {
            assert_eq!(see(&world, &odoo, state).await, "confirmed not_checked");
            age(&world, column, 11);
        }
        assert_eq!(see(&world, &odoo, "sale").await, "confirmed agrees");
    }
}

#[db_test(either)]
async fn a_sale_that_stays_a_quotation_is_reported(world: World) {
    let odoo = confirmed(&world).await;
    assert_eq!(see(&world, &odoo, "draft").await, "confirmed not_checked");

    age(&world, "quotation_since", 10);
    for _ in 0..2 {
        assert_eq!(
            see(&world, &odoo, "draft").await,
            "confirmed differs delivery_differs"
        );
    }
}
