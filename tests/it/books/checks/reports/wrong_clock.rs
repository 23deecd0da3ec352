//! No order loses its checks because the database's clock was a year ahead.

use support::db_test;
use support::world::World;

use super::{REPORTS_SALES, check_of, report, run_round, sell, shipped_in_full, start};
use crate::server::retention::{DAY, clock_plus};

#[db_test]
async fn only_a_routine_check_that_runs_on_time_ends_the_schedule(world: World) {
    let (_receiver, shop) = start(&world, REPORTS_SALES);
    sell(&world, &shop, "1").await;
    run_round(&world).await;
    let a_year_ago = clock_plus(world.database(), -365 * DAY);

    for (due_at, scheduled) in [(a_year_ago.as_str(), 1), ("ordered_at", 0)] {
        world.database().execute(&format!(
            "UPDATE orders SET updated_at = {a_year_ago}; UPDATE order_checks SET due_at = {due_at}"
        ));
        run_round(&world).await;
        assert_eq!(
            world.count("order_checks WHERE due_at IS NOT NULL"),
            scheduled
        );
    }
}

#[db_test]
async fn an_order_that_was_exported_in_the_future_is_compared(world: World) {
    let (receiver, shop) = start(&world, REPORTS_SALES);
    let order_id = sell(&world, &shop, "1").await;
    let in_a_year = clock_plus(world.database(), 365 * DAY);
    world.database().execute(&format!(
        "UPDATE orders SET updated_at = {in_a_year}; UPDATE attempts SET ended_at = {in_a_year}; \
         UPDATE order_checks SET due_at = {in_a_year}, prompted_at = {in_a_year}"
    ));
    report(&receiver, "1", &shipped_in_full());

    run_round(&world).await;
    run_round(&world).await;

    assert_eq!(world.count("shipments"), 1);
    assert_eq!(check_of(&shop, &order_id).await["verdict"], "agrees");
}
