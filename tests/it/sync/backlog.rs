//! What one shop has piled up costs the others nothing.

use order_service::shop::{self, Shop, delivery};

use crate::harness::database::Dialect;
use crate::harness::relay::create;
use crate::harness::woocommerce::{CHANNEL, Capture, Woo};
use crate::harness::world::{TENANT, World, on_both_databases};
use crate::outbox::plans::assert_by_index;
use crate::retention::plans::{PLAN_OF, plan, statements_of};

/// A shop with 5,000 deliveries that wait and 5,000 that are stuck, and one behind it in the index with a single one.
async fn fill(world: &World) {
    Woo::connect(world, &[]).await.try_send(&Capture::read("01b")).await.expect(200);
    let copies = |channel: &str, state: &str, count: u32| {
        format!(
            "WITH RECURSIVE n (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM n WHERE n < {count}) \
             INSERT INTO deliveries (tenant_id, delivery_id, channel, external_order_id, modified_at, topic, body, state, reason, received_at, updated_at) \
             SELECT tenant_id, '{channel}{state}' || n, '{channel}', 'o' || n, modified_at, topic, '{{}}', '{state}', 'why', received_at, updated_at \
             FROM n, deliveries WHERE external_order_id = '15';"
        )
    };
    world.database().execute(&format!(
        "CREATE TEMPORARY TABLE twin AS SELECT * FROM shops; UPDATE twin SET channel = 'zz', path = 'zz'; \
         INSERT INTO shops SELECT * FROM twin; {}{}{}",
        copies(CHANNEL, "waiting", 5_000),
        copies(CHANNEL, "stuck", 5_000),
        copies("zz", "waiting", 1),
    ));
    if world.database().dialect() == Dialect::Postgres {
        world.database().execute(&format!("{PLAN_OF}; ANALYZE deliveries"));
    }
}

on_both_databases! {
    async fn the_backlog_of_a_shop_costs_the_inbox_one_page(world: World) {
        fill(&world).await;
        let channels = |shops: Vec<Shop>| shops.into_iter().map(|shop| shop.channel).collect::<Vec<_>>();
        let asked = statements_of(world.database(), |db| {
            assert_eq!(channels(shop::with_work(db, None).expect("it works")), [CHANNEL, "zz"]);
            assert!(channels(shop::with_stuck(db, None).expect("it works")).contains(&CHANNEL.to_owned()));
        });
        let pages: Vec<&String> = asked.iter().filter(|sql| sql.contains("deliveries")).collect();
        assert_eq!(pages.len(), 4, "{asked:#?}");
        assert!(plan(world.database(), pages[1]).concat().contains("delivery_id"), "it seeks the end of the first shop");
        for (page, index) in pages.into_iter().zip(["deliveries_waiting", "deliveries_waiting", "deliveries_stuck", "deliveries_stuck"]) {
            assert_by_index(world.database(), page, index);
        }
    }

    async fn a_refusal_by_the_erp_reads_only_the_deliveries_of_its_order(world: World) {
        fill(&world).await;
        let (order_id, _) = create(&world.shop(), "1").await;
        let asked = statements_of(world.database(), |db| delivery::reopen(db, TENANT, &order_id).expect("it works"));
        assert_by_index(world.database(), &asked[1], "deliveries_of_order");
    }
}
