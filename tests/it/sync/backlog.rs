//! What one shop has piled up costs the others nothing.

use std::time::Duration;

use diesel::RunQueryDsl;
use diesel::dsl::sql;
use diesel::sql_types::BigInt;
use order_service::db::Db;
use order_service::shop::delivery::{self, DeliveryState, Processed};
use order_service::shop::{self, Shop};

use crate::harness::database::Dialect;
use crate::harness::relay::create;
use crate::harness::woocommerce::{CHANNEL, Capture, Woo};
use crate::harness::world::{TENANT, World, on_both_databases, on_postgres};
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

/// Records the first delivery that waits as one about which a person has to look.
fn record(db: &mut Db, reason: &str, is_newest: bool) {
    let shop = shop::of_tenant(db, TENANT).expect("it works").remove(0);
    let first = delivery::waiting(db, &shop, 1).expect("it works").remove(0);
    let processed =
        Processed { reason: Some(reason.to_owned()), is_newest, refunds: Some(Vec::new()), ..Processed::default() };
    delivery::record(db, &first, &processed, (Duration::from_hours(1), Duration::from_hours(1))).expect("it works");
}

/// Leaves the 5,000 that wait, and has them be about this order.
fn all_are_about(world: &World, order: &str) {
    world.database().execute(&format!(
        "DELETE FROM deliveries WHERE external_order_id = '15'; \
         UPDATE deliveries SET external_order_id = {order}, reason = NULL WHERE state = 'waiting'; ANALYZE deliveries"
    ));
}

on_both_databases! {
    async fn other_settings_keep_the_one_writer_for_a_part_of_the_lines(world: World) {
        fill(&world).await;
        let mut db = crate::retention::connect(world.database());
        let known = shop::find(&mut db, TENANT, CHANNEL).expect("it works").expect("it is connected");
        shop::save(&mut db, Shop { settings: "{}".to_owned(), ..known }).expect("it works");
        let left = if world.dialect() == Dialect::Sqlite { 5_000 - 4_096 } else { 0 };
        assert_eq!(world.count("deliveries WHERE state = 'stuck'"), left);
    }

    async fn the_writer_reads_no_backlog_to_record_a_delivery_or_a_decision(world: World) {
        fill(&world).await;
        all_are_about(&world, "'o7'");
        let asked = statements_of(world.database(), |db| {
            record(db, "new", true);
            let (name, now) = (format!("{CHANNEL}stuck8"), db.now().expect("it works"));
            assert!(delivery::decide(db, (TENANT, &name), DeliveryState::Done, now, Duration::ZERO).expect("it works"));
        });
        assert_eq!(world.count("deliveries WHERE state = 'done'"), 2, "the older one of 'o7', and 'o8'");
        let asked: Vec<&String> = asked.iter().filter(|sql| sql.contains("deliveries") && !sql.contains("body")).collect();
        assert_eq!(asked.len(), 7, "{asked:#?}");
        for statement in asked {
            let plan = plan(world.database(), statement).concat();
            let by_name = ["deliveries_pkey", "delivery_id=?", "delivery_id = "].iter().any(|step| plan.contains(step));
            let is_short = plan.contains("deliveries_told") || plan.contains("deliveries_of_order") && !plan.contains("Sort") && !plan.contains("TEMP B-TREE");
            assert!(is_short || by_name && !plan.contains("Seq Scan"), "{statement}\n{plan}");
        }
    }

    async fn twenty_deliveries_about_an_order_wait_for_people_and_no_more(world: World) {
        fill(&world).await;
        for (order, theirs) in [("'new'", "= 'new'"), ("NULL", "IS NULL")] {
            all_are_about(&world, order);
            statements_of(world.database(), |db| (0..25).for_each(|number| record(db, &number.to_string(), false)));
            assert_eq!(world.count(&format!("deliveries WHERE state = 'stuck' AND external_order_id {theirs}")), 20);
        }
    }

    async fn a_reason_that_comes_twice_is_no_decision_of_a_person(world: World) {
        fill(&world).await;
        all_are_about(&world, "'new'");
        for is_newest in [false, false, true] {
            statements_of(world.database(), |db| record(db, "the same", is_newest));
            assert_eq!(world.count("deliveries WHERE state = 'stuck' AND reason = 'the same'"), 1);
        }
    }

    async fn the_backlog_of_a_shop_costs_the_inbox_one_page(world: World) {
        fill(&world).await;
        let channels = |shops: Vec<Shop>| shops.into_iter().map(|shop| shop.channel).collect::<Vec<_>>();
        let asked = statements_of(world.database(), |db| {
            assert_eq!(channels(shop::with_work(db).expect("it works")), [CHANNEL, "zz"]);
            assert!(channels(shop::with_stuck(db).expect("it works")).contains(&CHANNEL.to_owned()));
        });
        let pages: Vec<&String> = asked.iter().filter(|sql| sql.contains("deliveries")).collect();
        assert_eq!(pages.len(), 4, "{asked:#?}");
        assert!(plan(world.database(), pages[1]).concat().contains("delivery_id"), "it seeks the end of the first shop");
        for (page, index) in pages.into_iter().zip(["deliveries_waiting", "deliveries_waiting", "deliveries_stuck", "deliveries_stuck"]) {
            assert_by_index(world.database(), page, index);
        }
    }

    async fn so_does_a_batch_of_it(world: World) {
        fill(&world).await;
        let shop = shop::find(&mut crate::retention::connect(world.database()), TENANT, CHANNEL).expect("it works").expect("it is there");
        let asked = statements_of(world.database(), |db| assert_eq!(delivery::waiting(db, &shop, 10).expect("it works").len(), 10));
        let plan = plan(world.database(), &asked[0]).concat();
        let has = |steps: &[&str]| steps.iter().filter(|step| plan.contains(*step)).count();
        assert_eq!((has(&["deliveries_told"]), has(&["Sort", "TEMP B-TREE", "Seq Scan", "Join"])), (1, 0), "{plan}");
    }

    async fn a_refusal_by_the_erp_reads_only_the_deliveries_of_its_order(world: World) {
        fill(&world).await;
        create(&world.shop(), "1").await;
        let channel = world.rows("SELECT channel, external_order_id AS id FROM orders").remove(0);
        let asked = statements_of(world.database(), |db| {
            let name = ["channel", "id"].map(|column| channel[column].as_str().expect("it is text"));
            let (order, _) = shop::order(db, TENANT, name.into()).expect("it works").expect("it is there");
            delivery::reopen(db, TENANT, &order, "op_1", order.created_at).expect("it works");
        });
        let asked: Vec<&String> = asked.iter().filter(|sql| sql.contains("deliveries")).collect();
        assert_by_index(world.database(), asked[0], "deliveries_of_order");
        if world.database().dialect() == Dialect::Sqlite {
            let behind_the_body = world.rows(
                "SELECT name FROM pragma_table_info('deliveries') WHERE cid >= (SELECT cid FROM pragma_table_info('deliveries') WHERE name = 'body') \
                 EXCEPT SELECT name FROM pragma_index_info('deliveries_of_order')",
            );
            let is_read = |column: &serde_json::Value| asked[0].contains(column["name"].as_str().expect("a column has a name"));
            assert!(!behind_the_body.is_empty() && !behind_the_body.iter().any(is_read), "no body is read: {}", asked[0]);
        }
    }
}

on_postgres! {
    async fn a_channel_for_each_order_makes_nobody_read_a_whole_channel(world: World) {
        create(&world.shop(), "1").await;
        world.database().execute(
            "INSERT INTO orders SELECT copy.* FROM orders, generate_series(1, 20000) AS n, jsonb_populate_record(orders, jsonb_build_object( \
             'order_id', md5(n::text), 'external_order_id', md5(n::text), 'channel', CASE WHEN n <= 3000 THEN 'shop' ELSE n::text END)) AS copy; ANALYZE orders",
        );
        let read = crate::retention::connect(world.database()).snapshot(|db| {
            // After five runs PostgreSQL may keep one plan for all values.
            for _ in 0..10 {
                assert!(shop::order(db, TENANT, ("shop", "new"))?.is_none());
            }
            let read = diesel::select(sql::<BigInt>("pg_stat_get_xact_tuples_returned('orders_by_channel'::regclass)"));
            Ok(order_service::on_db!(db, conn => read.get_result::<i64>(conn))?)
        });
        assert_eq!(read.expect("it works"), 0);
    }
}
