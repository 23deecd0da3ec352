//! Planner statistics: a migration writes fixed ones for SQLite, and tunes autovacuum on
//! PostgreSQL. Like the service, these tests never run `ANALYZE`.

use order_service::api::search::{self, Filter};
use order_service::connections::shop::{OrderKey, events};
use order_service::db::Db;
use order_service::id::OrderId;
use order_service::issues;
use order_service::orders::rows::shipment;
use order_service_server::app::migrate;
use support::database::Database;
use support::settings::config;
use support::world::{World, on_postgres};

use crate::server::retention::plans::{plan, statements_of};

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
    for (index, filter) in [
        (
            "(tenant_id=? AND order_id=?)",
            Filter {
                ids: Some(ids.to_vec()),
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

on_postgres! {
    async fn growing_tables_are_analyzed_automatically(world: World) {
        let without = world.rows(
            "SELECT relname::text FROM pg_class WHERE relkind = 'r' AND relnamespace = current_schema()::regnamespace \
             AND coalesce(reloptions::text, '') NOT LIKE '%autovacuum_analyze_threshold%' AND relname NOT LIKE '%diesel%' ORDER BY 1",
        );
        let without: Vec<&str> = without.iter().filter_map(|row| row["relname"].as_str()).collect();
        assert_eq!(
            without,
            ["api_keys", "clients", "connections", "desk_sessions", "people", "recipients", "shops", "stock_syncs", "tenants"]
        );
    }
}
