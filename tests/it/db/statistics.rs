//! Planner statistics: a migration writes fixed ones for SQLite, and tunes autovacuum on
//! PostgreSQL. The service never runs `ANALYZE`.

use order_service::api::search::{self, Filter};
use order_service::connections::shop::{OrderKey, events};
use order_service::db::Db;
use order_service::id::OrderId;
use order_service::issues;
use order_service::orders::erase;
use order_service::orders::rows::shipment;
use order_service_server::app::migrate;
use support::database::Database;
use support::db_test;
use support::settings::config;
use support::world::World;

use crate::server::retention::plans::{PLAN_OF, plan, statements_of};

fn database(home: &tempfile::TempDir) -> Database {
    let url = format!("sqlite://{}", home.path().join("orders.db").display());
    migrate(&config(&url, &[]).database).expect("the migrations apply");
    Database::guest(&url)
}

#[test]
fn indexes_of_growing_tables_have_statistics() {
    let home = tempfile::tempdir().expect("a directory");
    let without = database(&home).rows(
        "SELECT DISTINCT tbl_name FROM sqlite_schema WHERE type = 'index' AND name NOT IN (SELECT idx FROM sqlite_stat1) \
         AND tbl_name NOT LIKE '%diesel%' ORDER BY 1",
    );
    let without: Vec<&str> = without
        .iter()
        .filter_map(|row| row["tbl_name"].as_str())
        .collect();
    assert_eq!(
        without,
        [
            "api_keys",
            "clients",
            "connections",
            "desk_sessions",
            "people",
            "recipients",
            "shops",
            "stock_syncs",
            "tenants"
        ]
    );
}

#[test]
fn small_lookups_do_not_scan_the_tenant() {
    let home = tempfile::tempdir().expect("a directory");
    let database = database(&home);
    let by = |index: &str, work: &dyn Fn(&mut Db)| {
        let plans: Vec<String> = statements_of(&database, work)
            .iter()
            .flat_map(|sql| plan(&database, sql))
            .collect();
        assert!(
            plans.first().is_some_and(|step| step.contains(index)),
            "{index}: {plans:?}"
        );
    };
    let ids = ["a", "b", "c", "d"].map(OrderId::from);
    let name = Some("nobody".to_owned());
    by("(tenant_id=? AND order_id=?)", &|db| {
        drop(shipment::of_orders(db, &"acme".into(), &ids.each_ref()));
    });
    by("COVERING INDEX outbox_by_due", &|db| {
        drop(order_service::outbox::backlog(db));
    });
    by("issues_open", &|db| {
        drop(issues::entries::oldest(db, &"acme".into(), 1_000));
    });
    let key = OrderKey::new(&"acme".into(), "shop", "1");
    by("issues_of_order", &|db| drop(issues::of_order(db, &key)));
    by("inbox_events_of_order", &|db| {
        drop(events::first_pending(db, &key));
    });
    by("audit_log_of_order", &|db| {
        drop(erase::erase_reasons_and_record(db, &key, "shop/1", "asked"));
    });
    let mut matches = search::Matches::default();
    matches.ids = ids.to_vec();
    for (index, filter) in [
        (
            "(tenant_id=? AND order_id=?)",
            Filter {
                matches: Some(matches),
                ..Filter::default()
            },
        ),
        (
            "orders_by_customer",
            Filter {
                customer_id: name.clone(),
                ..Filter::default()
            },
        ),
        (
            "orders_by_channel",
            Filter {
                channel: name,
                ..Filter::default()
            },
        ),
    ] {
        by(index, &|db| {
            drop(search::page(db, &"acme".into(), &filter, 100));
        });
    }
}

#[db_test(postgres)]
async fn a_lookup_by_id_uses_its_key_for_a_tenant_that_the_statistics_lack(world: World) {
    let database = world.database();
    database.execute(PLAN_OF);
    database.execute(
        "INSERT INTO orders (tenant_id, order_id, client_id, operation_id, channel, external_order_id, currency, status, reference, \
         paid_amount, document, version, created_at, updated_at) \
         SELECT 'old', 'o' || n, 'c', 'o', 'web', n, 'EUR', 'accepted', n, '0', '{}', 1, now(), now() FROM generate_series(1, 1000) AS n; \
         ANALYZE orders",
    );
    let plan_of = |condition: &str| {
        plan(
            database,
            &format!("SELECT * FROM orders WHERE tenant_id = 'new' AND {condition} -- binds: []"),
        )
        .join("\n")
    };

    let by_id = plan_of("order_id = 'o1'");
    assert!(by_id.contains("orders_pkey"), "{by_id}");
    let by_shop_id = plan_of("channel = 'web' AND external_order_id = '1'");
    assert!(by_shop_id.contains("external_order_id_key"), "{by_shop_id}");

    // The list still has its index.
    let listing = statements_of(database, |db| {
        drop(search::page(db, &"old".into(), &Filter::default(), 10));
    });
    let listing = plan(database, &listing[0]).join("\n");
    assert!(listing.contains("orders_by_time"), "{listing}");

    // Any index without a predicate would compete with the primary key. Growing tables have options.
    let competing = world.rows(
        "SELECT indexrelid::regclass::text AS name FROM pg_index JOIN pg_class ON pg_class.oid = indrelid \
         WHERE relnamespace = current_schema()::regnamespace AND reloptions IS NOT NULL AND NOT indisprimary AND indpred IS NULL",
    );
    assert!(
        competing.is_empty(),
        "see docs/decisions/0003-schema-rules.md: {competing:?}"
    );
}

#[db_test(postgres)]
async fn growing_tables_are_analyzed_automatically(world: World) {
    let without = world.rows(
        "SELECT relname::text FROM pg_class WHERE relkind = 'r' AND relnamespace = current_schema()::regnamespace \
         AND coalesce(reloptions::text, '') NOT LIKE '%autovacuum_analyze_threshold%' AND relname NOT LIKE '%diesel%' ORDER BY 1",
    );
    let without: Vec<&str> = without
        .iter()
        .filter_map(|row| row["relname"].as_str())
        .collect();
    assert_eq!(
        without,
        [
            "api_keys",
            "clients",
            "connections",
            "desk_sessions",
            "people",
            "recipients",
            "restore_marker",
            "shops",
            "statement_cursors",
            "stock_syncs",
            "tenants"
        ]
    );
}

#[test]
fn a_start_undoes_analyze() {
    const STATISTICS: &str = "SELECT tbl, idx, stat FROM sqlite_stat1 ORDER BY 1, 2";
    const SCHEMA_CHANGES: &str = "SELECT schema_version FROM pragma_schema_version";

    let home = tempfile::tempdir().expect("a directory");
    let (fixed, changes) = {
        let new = database(&home);
        (new.rows(STATISTICS), new.rows(SCHEMA_CHANGES))
    };

    let untouched = database(&home);
    assert_eq!(untouched.rows(SCHEMA_CHANGES), changes);

    untouched.execute("INSERT INTO tenants (tenant_id) VALUES ('acme'); ANALYZE");
    assert_ne!(untouched.rows(STATISTICS), fixed);

    assert_eq!(database(&home).rows(STATISTICS), fixed);
}
