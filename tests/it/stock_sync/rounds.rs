//! Rounds under competing buyers, lost responses, bad products and several processes.

use std::sync::{Arc, Barrier};

use insta::assert_snapshot;
use order_service::db::Db;
use order_service::issues::health::{ConnectionId, HealthState};
use order_service_server::gauges;
use serde_json::{Value, json};
use support::checks::health_of;
use support::db_test;
use support::html;
use support::relay::{self, make_due as make_messages_due};
use support::scripted::Action;
use support::settings::config;
use support::world::{TENANT, World};

use super::fakes::{ERP_STOCK, ORDERS, PROBE, Store, WRITE};
use super::{Fixture, make_due, syncer};
use crate::server::retention::clock_plus;

/// Runs a round that waits, after it has read the products, until `meanwhile` is done.
pub(super) async fn interrupted_round(fixture: &Fixture<'_>, meanwhile: impl Future<Output = ()>) {
    let gate = Arc::new(Barrier::new(2));
    fixture
        .store
        .with(|store| store.gate = Some(Arc::clone(&gate)));
    let pass = async || {
        let gate = Arc::clone(&gate);
        tokio::task::spawn_blocking(move || gate.wait())
            .await
            .expect("waiting does not panic");
    };
    tokio::join!(fixture.round(), async {
        pass().await;
        meanwhile.await;
        pass().await;
    });
}

fn gauge(world: &World, name: &str) -> Option<i64> {
    let mut db =
        Db::open(&config(world.database().url(), &[]).database).expect("the database opens");
    let samples = gauges::read(&mut db).expect("the gauges can be read");
    samples
        .iter()
        .find(|sample| sample.gauge.name == name)
        .map(|sample| sample.value)
}

/// The sorted texts in a response of `GET /v1/issues`.
fn issue_texts(listed: &str) -> String {
    let listed: Value = serde_json::from_str(listed).unwrap();
    let issues = listed["issues"].as_array().unwrap();

    let mut texts: Vec<&str> = issues
        .iter()
        .map(|issue| issue["detail"].as_str().unwrap())
        .collect();
    texts.sort_unstable();
    texts.join("\n")
}

#[db_test]
async fn a_sync_is_down_only_after_repeated_failures(world: World) {
    use HealthState::{Failing, Healthy};

    let fixture = Fixture::new(&world, 0, 30);
    let sync = ConnectionId::Stock(support::woocommerce::CHANNEL.to_owned());

    for (response, expected) in [
        (Action::Cut, Healthy),
        (Action::Cut, Healthy),
        (Action::Cut, Failing),
        (Action::Execute, Healthy),
        (Action::Cut, Healthy),
    ] {
        fixture.erp.script(ERP_STOCK, &[response]);
        let has_failed = fixture.round().await.is_some();

        assert_eq!(has_failed, response == Action::Cut);
        assert_eq!(health_of(&world, &sync), expected, "{response:?}");
    }
}

#[db_test(either)]
async fn a_pause_of_the_sync_or_of_either_end_stops_the_rounds(world: World) {
    let fixture = Fixture::new(&world, 0, 30);
    let operator = crate::desk::repairs::Operator::new(&world).await;
    let channel = support::woocommerce::CHANNEL;
    for connection in [
        &format!("stock:{channel}"),
        &format!("import:{channel}"),
        "erp",
    ] {
        operator.pause(connection, "true").await;
        fixture.round().await;
        assert_eq!(fixture.quantity(1), 0, "{connection}");
        let page = operator.page("/desk").await;
        assert_snapshot!(html::text(&page, "h1"), @"A connection is paused");
        operator.pause(connection, "false").await;

        // A pause is no outage.
        let page = operator.page("/desk").await;
        assert_snapshot!(html::text(&page, "h1"), @"Nothing needs attention");
    }
    assert_eq!((fixture.round().await, fixture.quantity(1)), (None, 30));
}

#[db_test(either)]
async fn sixty_buyers_compete_for_forty_pieces(world: World) {
    // Ten of the pieces arrive later, so that the rounds have something to raise.
    let fixture = Fixture::new(&world, 0, 30);
    assert_eq!((fixture.round().await, fixture.quantity(1)), (None, 30));
    let (mut received, mut late, mut failed_rounds) = (30, Vec::<Value>::new(), 0);
    let sold = || {
        fixture
            .store
            .with(|store| i64::try_from(store.orders.len()).expect("it is small"))
    };
    for step in 0..20 {
        for _ in 0..3 {
            late.extend(fixture.store.with(Store::sell));
        }
        match step {
            2 | 9 => {
                received += 5;
                fixture
                    .erp
                    .with(|erp| erp.on_hand.insert("ABC".to_owned(), received));
                fixture.store.script(
                    WRITE,
                    &[if step == 2 {
                        Action::ExecuteThenCut
                    } else {
                        Action::Cut
                    }],
                );
            }
            3 => fixture
                .erp
                .script("sale.order/load", &[Action::ExecuteThenCut]),
            4 | 7 => fixture.erp.with(|erp| erp.is_down = step == 4),
            8 => fixture.store.script(ORDERS, &[Action::Page(503)]),
            _ => {}
        }
        if step % 5 == 4 {
            for order in late.drain(..).rev() {
                fixture.webhooks.send_order(&order).await;
            }
        }
        failed_rounds += i32::from(fixture.round().await.is_some());
        assert!(
            fixture.quantity(1) <= received - sold(),
            "step {step} has put back a sale"
        );
        if step % 2 == 1 {
            make_messages_due(&world);
            fixture.relay.step().await;
        }
    }
    fixture.relay.drain(&world).await;
    assert_eq!((sold(), failed_rounds), (40, 6));
    assert_eq!(
        fixture.erp.with(|erp| erp.confirmed_sales()),
        40,
        "{:?}",
        world.rows("SELECT detail FROM attempts")
    );
    assert_eq!(gauge(&world, "orders_stock_lost_responses"), Some(2));

    fixture
        .erp
        .with(|erp| erp.on_hand.insert("ABC".to_owned(), 45));
    assert_eq!((fixture.round().await, fixture.quantity(1)), (None, 5));
    let writes = fixture.store.requests(WRITE);
    assert_eq!(
        (fixture.round().await, fixture.store.requests(WRITE)),
        (None, writes)
    );
    assert_eq!(fixture.issues(), [] as [Value; 0]);
}

#[db_test(either)]
async fn a_lost_response_is_not_repeated_and_delays_the_next_round(world: World) {
    let fixture = Fixture::new(&world, 3, 10);
    let enabled_at = "UPDATE stock_syncs SET enabled_at = '2001-09-09 01:46:40'";
    world.database().execute(enabled_at);
    fixture.store.script(WRITE, &[Action::ExecuteThenCut]);
    assert_snapshot!(fixture.round().await.unwrap(), @"cannot write the shop's stock: the connection closed before the shop's response was complete");
    assert_eq!(
        gauge(&world, "orders_stock_synced_timestamp_seconds"),
        Some(1_000_000_000)
    );
    // Not even an operator can shorten the settle window.
    fixture.cli(&["disable"]);
    fixture.cli(&["enable"]);
    assert_eq!(
        world.count(&format!(
            "stock_syncs WHERE next_round_at > {}",
            clock_plus(world.database(), 30)
        )),
        1
    );
    world.database().execute(enabled_at);
    assert_eq!(
        (
            fixture.round().await,
            fixture.quantity(1),
            fixture.store.requests(WRITE)
        ),
        (None, 10, 1)
    );
    assert!(gauge(&world, "orders_stock_synced_timestamp_seconds") > Some(1_000_000_000));
}

#[db_test(either)]
async fn writes_that_never_arrive_do_not_blame_a_plugin(world: World) {
    let fixture = Fixture::new(&world, 3, 10);
    fixture.store.script(WRITE, &[Action::Cut; 3]);
    for _ in 0..3 {
        assert_snapshot!(fixture.round().await.unwrap(), @"cannot write the shop's stock: the connection closed before the shop's response was complete");
        assert_eq!(fixture.issues(), [] as [Value; 0]);
    }

    fixture.store.script(PROBE, &[Action::Cut]);
    fixture.round().await;
    let operator = world.caller(TENANT, "operator", &["operations:read", "orders:read"]);
    let listed = operator.get("/v1/issues").await.expect(200).text();
    assert_snapshot!(issue_texts(&listed), @"The shop doesn't show the new stock levels for some products (1 in total). SKUs: ABC (the write failed: the connection closed before the shop's response was complete). The service keeps retrying. If this issue persists, ask your administrator to fix the causes in the list.");
    assert_eq!(
        (fixture.round().await, fixture.quantity(1), fixture.issues()),
        (None, 10, vec![])
    );
}

#[db_test(either)]
async fn a_preview_counts_the_orders_that_are_not_imported_yet(world: World) {
    let fixture = Fixture::new(&world, 10, 10);
    fixture.store.with(|store| {
        store.sell();
        store.sell();
        store.cancel();
        store.set(1, 3);
    });
    let preview = || String::from_utf8_lossy(&fixture.cli(&["preview"]).stdout).into_owned();
    assert_eq!(
        (preview().as_str(), world.count("inbox_events")),
        ("ABC\t3 -> 9\n", 0)
    );
    assert_eq!((fixture.round().await, fixture.quantity(1)), (None, 9));
    assert_eq!(preview(), "");
}

#[db_test(either)]
async fn a_product_that_cannot_be_listed_or_read_stops_no_other(world: World) {
    let fixture = Fixture::new(&world, 0, 5);
    for id in 2..=205 {
        fixture
            .store
            .with(|store| store.add(id, &format!("S{id}"), 0));
        fixture
            .erp
            .with(|erp| erp.on_hand.insert(format!("S{id}"), 5));
    }
    fixture.store.with(|store| {
        store.unlistable = Some(137);
        store.add_with(7, "S7", &json!({"stock_quantity": "plenty"}));
    });
    assert_eq!(fixture.round().await, None);
    let wrong: Vec<i64> = (1..=205)
        .filter(|id| *id != 7 && fixture.quantity(*id) != 5)
        .collect();
    assert_eq!(wrong, [137]);
    let issues = world.rows("SELECT params FROM issues WHERE code = 'stock_unknown'");
    assert_eq!(issues.len(), 1);
    assert_snapshot!(issues[0]["params"].as_str().unwrap(), @r#"{"value":"2","detail":"SKUs: S7 (unreadable in the shop), the product after #136 (unreadable in the shop)","products":[{"sku":"S7","name":"","reason":"unreadable in the shop"},{"sku":"the product after #136","name":"","reason":"unreadable in the shop"}]}"#);

    // A shop that is down is not searched for a bad product.
    let before = fixture.store.requests("products");
    fixture.store.script("products", &[Action::Page(503); 2]);
    assert_snapshot!(fixture.round().await.unwrap(), @"cannot read the shop's products: the shop responds with the status 503 ('Proxy error'); the request will be retried");
    assert_eq!(fixture.store.requests("products"), before + 2);
}

#[db_test(either)]
async fn what_the_shop_does_during_a_round_errs_low(world: World) {
    let fixture = Fixture::new(&world, 5, 10);
    fixture
        .store
        .with(|store| store.meanwhile = Some(|store| drop(store.sell())));
    assert_eq!((fixture.round().await, fixture.quantity(1)), (None, 8));
    assert_eq!((fixture.round().await, fixture.quantity(1)), (None, 9));
    fixture
        .store
        .with(|store| store.meanwhile = Some(Store::cancel));
    assert_eq!((fixture.round().await, fixture.quantity(1)), (None, 10));
}

#[db_test(either)]
async fn a_sale_that_the_erp_lacks_is_not_put_back(world: World) {
    let fixture = Fixture::new(&world, 10, 10);
    fixture.store.with(Store::sell);
    fixture.store.script(ORDERS, &[Action::Cut]);
    assert_snapshot!(fixture.round().await.unwrap(), @"quantities are only lowered, because the shop's orders are not all known: the connection closed before the shop's response was complete");
    assert_eq!(fixture.quantity(1), 9);
    assert_eq!((fixture.round().await, fixture.quantity(1)), (None, 9));
    for (state, change) in [
        ("dead_letter", "UPDATE operations SET status = 'unresolved'"),
        ("rejected", "UPDATE orders SET status = 'rejected'"),
    ] {
        world
            .database()
            .execute(&format!("UPDATE outbox SET state = '{state}'; {change}"));
        assert_eq!(
            (fixture.round().await, fixture.quantity(1)),
            (None, 9),
            "{state}"
        );
    }

    // This order cannot be imported. It holds back one piece of a receipt, and no more.
    fixture.store.with(|store| {
        store.sell();
        store.orders[1]["currency"] = json!("");
    });
    fixture
        .erp
        .with(|erp| erp.on_hand.insert("ABC".to_owned(), 20));
    assert_eq!((fixture.round().await, fixture.quantity(1)), (None, 18));
    assert_eq!(fixture.issues(), ["order_unreadable"]);
}

#[db_test(either)]
async fn the_orders_of_other_channels_and_reservations_lower_the_shop(world: World) {
    let fixture = Fixture::new(&world, 10, 10);
    fixture.cli(&["enable", "--buffer", "1"]);
    relay::create(&world.shop(), "1").await;
    assert_eq!((fixture.round().await, fixture.quantity(1)), (None, 7));
    let client = world.caller(TENANT, "till", &["stock:read", "stock:write"]);
    client
        .post(
            "/v1/reservations",
            "r",
            &json!({"items": [{"sku": "ABC", "qty": 3}]}),
        )
        .await
        .expect(201);
    assert_eq!((fixture.round().await, fixture.quantity(1)), (None, 4));

    fixture
        .erp
        .with(|erp| erp.on_hand.insert("ABC".to_owned(), -1));
    assert_eq!((fixture.round().await, fixture.quantity(1)), (None, 0));
    let level = client.get("/v1/stock/ABC").await.expect(200).json();
    assert_eq!(
        ["onHand", "pending", "reserved", "available"].map(|name| &level[name]),
        ["0", "2", "3", "0"]
    );
}

#[db_test(either)]
async fn an_unknown_figure_writes_nothing_and_a_bad_product_blocks_no_other(world: World) {
    let fixture = Fixture::new(&world, 0, 5);
    fixture.store.with(|store| {
        store.add(2, "LOCKED", 1);
        store.add(3, "MISSING", 1);
        store.locked = Some(2);
    });
    fixture
        .erp
        .with(|erp| erp.on_hand.insert("LOCKED".to_owned(), 5));
    fixture.erp.script(ERP_STOCK, &[Action::Garbage]);
    assert_snapshot!(fixture.round().await.unwrap(), @"cannot read the ERP's stock: the ERP returned 200 with a page instead of JSON: does the database 'shop' exist, and is it up?");
    assert_eq!(fixture.store.requests(WRITE), 0);

    assert_eq!(
        (
            fixture.round().await,
            [1, 2, 3].map(|id| fixture.quantity(id))
        ),
        (None, [5, 1, 1])
    );
    assert_eq!(fixture.issues(), ["stock_rejected", "stock_unknown"]);
    let operator = world.caller(TENANT, "operator", &["operations:read", "orders:read"]);
    let listed = operator.get("/v1/issues").await.expect(200).text();
    assert_snapshot!(issue_texts(&listed), @"
    Stock isn't being synced for some products (1 in total). SKUs: MISSING (only in the shop). Correct their SKUs, count new products in the ERP, or turn off stock management for them in the shop. To leave them as they are, choose Done. The issue will reopen only if other products are affected. 'stock preview' lists them all.
    The shop doesn't show the new stock levels for some products (1 in total). SKUs: LOCKED (Invalid ID.). The service keeps retrying. If this issue persists, ask your administrator to fix the causes in the list.
    ");

    fixture.store.with(|store| store.locked = None);
    fixture
        .erp
        .with(|erp| erp.on_hand.insert("MISSING".to_owned(), 5));
    assert_eq!(
        (
            fixture.round().await,
            [1, 2, 3].map(|id| fixture.quantity(id))
        ),
        (None, [5, 5, 5])
    );
    assert_eq!(fixture.issues(), [] as [Value; 0]);
}

/// 600 products, of which the shop has none and the ERP five each.
fn large_catalogue(world: &World) -> Fixture<'_> {
    let fixture = Fixture::new(world, 0, 5);
    for id in 2..=600 {
        fixture
            .store
            .with(|store| store.add(id, &format!("S{id}"), 0));
        fixture
            .erp
            .with(|erp| erp.on_hand.insert(format!("S{id}"), 5));
    }
    fixture
}

fn wrong_quantities(fixture: &Fixture<'_>) -> usize {
    (1..=600).filter(|id| fixture.quantity(*id) != 5).count()
}

#[db_test(either)]
async fn a_large_catalogue_is_paged_and_written_in_full_batches(world: World) {
    let fixture = large_catalogue(&world);
    assert_eq!(fixture.round().await, None);
    assert_eq!(
        (fixture.store.requests(WRITE), world.count("stock")),
        (12, 600)
    );
    assert_eq!(wrong_quantities(&fixture), 0);
}

#[db_test(either)]
async fn a_large_catalogue_survives_a_product_that_crashes_the_shop(world: World) {
    let fixture = large_catalogue(&world);
    fixture.store.with(|store| store.crashing = Some(2));
    assert!(fixture.round().await.is_some());
    fixture.round().await;
    assert_eq!((wrong_quantities(&fixture), fixture.quantity(2)), (1, 0));
}

#[db_test(either)]
async fn a_shop_that_times_out_gets_smaller_batches(world: World) {
    let fixture = large_catalogue(&world);
    fixture.store.with(|store| store.saves_at_most = Some(30));

    assert!(fixture.round().await.is_some());
    assert_eq!(wrong_quantities(&fixture), 20);

    assert_eq!(fixture.round().await, None);
    assert_eq!((wrong_quantities(&fixture), fixture.issues()), (0, vec![]));
}

#[db_test(either)]
async fn an_entry_that_matches_several_sizes_sets_no_stock_unless_it_is_for_all(world: World) {
    let fixture = Fixture::new(&world, 5, 5);
    fixture.store.with(|store| {
        store.add_with(10, "SHARED", &json!({"type": "variable"}));
        store.add_with(20, "PARENT", &json!({"type": "variable", "manage_stock": false}));
        store.add_with(21, "PARENT", &json!({"type": "variation", "parent_id": 20}));
        store.add_with(30, "", &json!({"type": "variable", "manage_stock": false, "attributes": [{"variation": true}]}));
        store.add_with(31, "ANY", &json!({"type": "variation", "parent_id": 30}));
    });
    fixture.erp.with(|erp| {
        erp.on_hand
            .extend(["A", "B", "C"].map(|sku| (sku.to_owned(), 7)));
    });
    for (is_for_all, expected) in [(false, 0), (true, 7)] {
        let target = |sku| {
            if is_for_all {
                json!({"allVariants": sku})
            } else {
                json!(sku)
            }
        };
        let settings =
            json!({"skus": {"SHARED": target("A"), "PARENT": target("B"), "#31": target("C")}});
        world
            .database()
            .execute(&format!("UPDATE shops SET settings = '{settings}'"));
        assert_eq!(
            (
                fixture.round().await,
                [10, 21, 31].map(|id| fixture.quantity(id))
            ),
            (None, [expected; 3])
        );
    }
}

#[db_test(either)]
async fn variations_and_mapped_skus_are_previewed_and_synced(world: World) {
    let fixture = Fixture::new(&world, 5, 5);
    world
        .database()
        .execute(r##"UPDATE shops SET settings = '{"skus":{"old":"NEW","#12":"L"}}'"##);
    fixture.store.with(|store| {
        store.add(2, "old", 1);
        store.add_with(
            10,
            "",
            &json!({"type": "variable", "manage_stock": false, "stock_quantity": null}),
        );
        store.add_with(11, "S", &json!({"type": "variation", "parent_id": 10}));
        store.add_with(12, "", &json!({"type": "variation", "parent_id": 10}));
        for (id, sku, of_variation) in [(20, "ONE", "ONE"), (30, "MIXED", "OTHER")] {
            store.add_with(id, sku, &json!({"type": "variable"}));
            store.add_with(
                id + 1,
                of_variation,
                &json!({"type": "variation", "parent_id": id, "manage_stock": "parent"}),
            );
        }
    });
    fixture.erp.with(|erp| {
        erp.on_hand
            .extend(["NEW", "S", "L", "ONE", "MIXED", "SPARE"].map(|sku| (sku.to_owned(), 7)));
    });
    let before = world.database().everything();
    let preview = fixture.cli(&["preview"]);
    assert_snapshot!(String::from_utf8_lossy(&preview.stdout), @"
    NEW	1 -> 7
    S	0 -> 7
    L	0 -> 7
    ONE	0 -> 7
    MIXED	skipped: variations with other SKUs share its stock
    SPARE	only in the ERP
    ");
    assert_snapshot!(String::from_utf8_lossy(&preview.stderr), @"
    Read 5 products from the shop
    Read 9 products from the shop
    Read 7 products from the ERP
    Would change 4, skip 1 and keep 1. Nothing was written.
    ");
    assert_eq!(
        (fixture.store.requests(WRITE), world.database().everything()),
        (0, before)
    );

    fixture.store.with(|store| store.is_old = true);
    assert_eq!(
        (
            fixture.round().await,
            [2, 11, 12, 20, 30].map(|id| fixture.quantity(id))
        ),
        (None, [7, 7, 7, 7, 0])
    );
}

#[db_test]
async fn only_the_holder_of_the_lease_writes(world: World) {
    let (fixture, other) = (Fixture::new(&world, 3, 10), syncer(&world));
    // The fake responds to nothing while it waits, so a second round would not end.
    interrupted_round(&fixture, async {
        other.run_once().await.expect("the database works");
    })
    .await;
    assert_eq!(
        (fixture.quantity(1), fixture.store.requests(WRITE)),
        (10, 1)
    );

    fixture
        .erp
        .with(|erp| erp.on_hand.insert("ABC".to_owned(), 20));
    interrupted_round(&fixture, async {
        world
            .database()
            .execute("UPDATE stock_syncs SET lease_token = 'other'");
    })
    .await;
    interrupted_round(&fixture, async { drop(fixture.cli(&["disable"])) }).await;
    make_due(&world);
    other.run_once().await.expect("the database works");
    assert_eq!(
        (fixture.quantity(1), fixture.store.requests(WRITE)),
        (10, 1)
    );
}
