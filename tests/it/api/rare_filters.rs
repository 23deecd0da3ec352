//! A list finds the rows of a rare filter through an index, however many others there are.

use diesel::RunQueryDsl;
use diesel::dsl::sql;
use diesel::sql_types::BigInt;
use order_service::api::search::{self, Filter, Situation, operations};
use order_service::connections::connection::Destination;
use order_service::db::{Db, DbError};
use order_service::idempotency::operation;
use order_service::orders::rows::order::debts::Debtor;
use order_service::orders::rows::order::{Fulfilment, PaymentStatus, Status};
use order_service::orders::rows::order_check::Verdict;
use order_service::orders::shop_messages;
use order_service::{on_db, stock};
use support::database::Dialect;
use support::db_test;
use support::world::{TENANT, World};

use super::search::{all_pages, newest_first, orders_by_hand};
use crate::server::retention::plans::{PLAN_OF, plan, statements_of};
use crate::server::retention::{connect, seed};

const LONG_AGO: &str = "'2020-01-01 00:00:00'";

/// SQLite must plan `work` with these indexes, and PostgreSQL must read few rows for it.
fn assert_indexed(world: &World, indexes: &[&str], work: impl Fn(&mut Db) -> Result<(), DbError>) {
    let database = world.database();
    if world.dialect() == Dialect::Sqlite {
        let statements = statements_of(database, |db| work(db).expect("it works"));
        let queries = statements.iter().filter(|sql| sql.contains("SELECT"));
        let steps: Vec<String> = queries.flat_map(|sql| plan(database, sql)).collect();
        for index in indexes {
            assert!(
                steps.iter().any(|step| step.contains(index)),
                "{index}: {steps:#?}"
            );
        }
        let is_scan = |step: &String| step.contains("s_by_time");
        assert!(!steps.iter().any(is_scan), "{steps:#?}");
        return;
    }

    let read = rows_read(world, work);
    assert!(read < 300, "{indexes:?}: {read} rows");
}

/// How many rows of tables PostgreSQL reads for `work`.
fn rows_read(world: &World, work: impl Fn(&mut Db) -> Result<(), DbError>) -> i64 {
    // An index also returns the entries of old row versions, so only what it fetches counts.
    let so_far = |db: &mut Db| {
        let sum = diesel::select(sql::<BigInt>(
            "(SELECT sum(pg_stat_get_xact_tuples_fetched(oid) \
             + CASE relkind WHEN 'r' THEN pg_stat_get_xact_tuples_returned(oid) ELSE 0 END)::bigint \
             FROM pg_class WHERE relnamespace = current_schema()::regnamespace)",
        ));
        on_db!(db, |conn| sum.get_result::<i64>(conn))
    };
    let read = connect(world.database()).snapshot(|db| {
        let before = so_far(db)?;
        work(db)?;
        Ok(so_far(db)? - before)
    });
    read.expect("it works")
}

/// Copies a table's rows to another tenant, with these values. The statistics then call them common.
fn skew_statistics(world: &World, table: &str, values: &str) {
    if world.dialect() == Dialect::Postgres {
        world.caller("other", "shop", &["orders:read"]);
        world.database().execute(&format!(
            "INSERT INTO {table} SELECT copy.* FROM {table}, \
             jsonb_populate_record({table}, '{{\"tenant_id\": \"other\", {values}}}') AS copy; ANALYZE"
        ));
    }
}

fn filter(set: impl FnOnce(&mut Filter)) -> Filter {
    let mut filter = Filter::default();
    set(&mut filter);
    filter
}

#[db_test]
async fn one_old_order_is_found_by_any_of_its_rare_values(world: World) {
    support::checks::exported(&world, []).await;
    orders_by_hand(world.database(), 5_000);
    world.database().execute(&format!(
        "UPDATE orders SET status = 'confirmed', payment_status = 'paid', fulfilment = 'shipped'; \
         UPDATE orders SET created_at = {LONG_AGO}, status = 'accepted', payment_status = 'refund_due', debt = 5, \
         fulfilment = 'partly', currency = 'CHF', to_ship_since = {LONG_AGO} WHERE order_id = 'ord_1'; \
         UPDATE orders SET created_at = {LONG_AGO}, status = 'rejected', given_up_at = {LONG_AGO}, \
         payment_status = 'unpaid', debt = -5, fulfilment = 'open' WHERE order_id = 'ord_2'; \
         INSERT INTO order_checks (tenant_id, order_id, ordered_at, verdict) VALUES ('acme', 'ord_2', {LONG_AGO}, 'agrees')"
    ));
    skew_statistics(
        &world,
        "orders",
        r#""status": "accepted", "payment_status": "unpaid", "fulfilment": "open""#,
    );

    let by_state = "COVERING INDEX orders_by_state (tenant_id=? AND currency=? AND status=? AND payment_status=? \
                    AND fulfilment=? AND created_at>? AND created_at<?)";
    for (id, index, filter) in [
        (
            "ord_1",
            by_state,
            filter(|it| it.status = Some(Status::Accepted)),
        ),
        (
            "ord_1",
            by_state,
            filter(|it| it.payment = Some(PaymentStatus::RefundDue)),
        ),
        (
            "ord_1",
            by_state,
            filter(|it| it.fulfilment = Some(Fulfilment::Partly)),
        ),
        (
            "ord_1",
            by_state,
            filter(|it| it.currency = Some("CHF".to_owned())),
        ),
        (
            "ord_1",
            by_state,
            filter(|it| it.debtor = Some(Debtor::Shop)),
        ),
        (
            "ord_1",
            "COVERING INDEX orders_to_ship",
            filter(|it| it.situation = Some(Situation::Late)),
        ),
        (
            "ord_2",
            by_state,
            filter(|it| it.payment = Some(PaymentStatus::Unpaid)),
        ),
        (
            "ord_2",
            by_state,
            filter(|it| it.fulfilment = Some(Fulfilment::Open)),
        ),
        (
            "ord_2",
            by_state,
            filter(|it| it.situation = Some(Situation::Closed)),
        ),
        (
            "ord_2",
            "COVERING INDEX orders_with_debt",
            filter(|it| it.debtor = Some(Debtor::Customer)),
        ),
        (
            "ord_2",
            "COVERING INDEX order_checks_by_verdict",
            filter(|it| it.verdict = Some(Verdict::Agrees)),
        ),
    ] {
        assert_indexed(&world, &[index], |db| {
            let page = search::page(db, TENANT, &filter, 20)?;
            assert_eq!((page.ids, page.next), (vec![id.into()], None), "{filter:?}");
            Ok(())
        });
    }

    let common = filter(|it| it.status = Some(Status::Confirmed));
    assert_indexed(&world, &[by_state], |db| {
        assert_eq!(search::page(db, TENANT, &common, 20)?.ids.len(), 20);
        Ok(())
    });
}

#[db_test]
async fn the_pages_of_a_filter_have_each_match_once_and_in_order(world: World) {
    world.shop();
    orders_by_hand(world.database(), 6_000);
    world.database().execute(&format!(
        "UPDATE orders SET created_at = {LONG_AGO} WHERE order_id LIKE '%7%'; \
         UPDATE orders SET created_at = '2021-01-01 00:00:00' WHERE order_id LIKE '%8%'; \
         UPDATE orders SET created_at = '2022-01-01 00:00:00' WHERE order_id LIKE '%9'; \
         UPDATE orders SET status = 'confirmed' WHERE order_id LIKE '%1%'; \
         UPDATE orders SET payment_status = 'refund_due', debt = 5 WHERE order_id LIKE '%2%'; \
         UPDATE orders SET fulfilment = 'shipped' WHERE order_id LIKE '%3%'; \
         UPDATE orders SET currency = 'CHF' WHERE order_id LIKE '%4%'; \
         UPDATE orders SET channel = 'web' WHERE order_id LIKE '%5'; \
         UPDATE orders SET to_ship_since = {LONG_AGO} WHERE order_id LIKE '%6%'; \
         UPDATE orders SET debt = -5 WHERE debt = 0",
    ));

    let in_2021 = |it: &mut Filter| {
        it.from = "2021-01-01T00:00:00".parse().ok();
        it.to = "2022-01-01T00:00:00".parse().ok();
    };
    let filters = [
        (
            "status = 'accepted'",
            filter(|it| it.status = Some(Status::Accepted)),
        ),
        (
            "currency = 'CHF'",
            filter(|it| it.currency = Some("CHF".to_owned())),
        ),
        ("debt > 0", filter(|it| it.debtor = Some(Debtor::Shop))),
        ("debt < 0", filter(|it| it.debtor = Some(Debtor::Customer))),
        (
            "to_ship_since IS NOT NULL",
            filter(|it| it.situation = Some(Situation::Late)),
        ),
        (
            "status = 'confirmed' AND fulfilment = 'open'",
            filter(|it| {
                (it.status, it.fulfilment) = (Some(Status::Confirmed), Some(Fulfilment::Open));
            }),
        ),
    ];
    for (condition, mut filter) in filters {
        let assert_listed = |filter: &Filter, more: &str| {
            let condition = format!("{condition} {more}");
            let expected = newest_first(&world, &condition);
            assert!(!expected.is_empty(), "{condition}");
            assert!(
                all_pages(world.database(), filter.clone()) == expected,
                "{condition}"
            );
        };
        assert_listed(&filter, "");

        filter.channel = Some("web".to_owned());
        assert_listed(&filter, "AND channel = 'web'");

        filter.channel = None;
        in_2021(&mut filter);
        assert_listed(&filter, "AND created_at = '2021-01-01 00:00:00'");
    }
}

#[db_test]
async fn a_scan_reads_no_further_than_its_page_needs(world: World) {
    world.shop();
    seed(world.database(), "k", 2_500, 3_600, 3_600);
    let succeeded = operations::Filter {
        status: Some(operation::Status::Succeeded),
        ..operations::Filter::default()
    };
    let statements = statements_of(world.database(), |db| {
        let (ids, next) = operations::page(db, TENANT, succeeded, None, 20).expect("it works");
        assert!(ids.len() == 20 && next.is_some());
    });
    assert!(
        statements.len() == 2 && statements[0].contains("499"),
        "{statements:#?}"
    );
}

#[db_test]
async fn rare_operations_and_open_messages_are_found_in_indexes(world: World) {
    world.shop();
    let database = world.database();
    seed(database, "k", 5_000, 3_600, 3_600);
    orders_by_hand(database, 5_000);
    let shop = Destination::shop("web").expect("it is a channel");
    database.execute(&format!(
        "UPDATE operations SET created_at = {LONG_AGO} WHERE operation_id IN ('op_k_1', 'op_k_2', 'op_k_3', 'op_k_4'); \
         UPDATE operations SET status = 'failed' WHERE operation_id = 'op_k_1'; \
         UPDATE operations SET command = 'refunds.create' WHERE operation_id = 'op_k_2'; \
         UPDATE operations SET status = 'processing' WHERE operation_id = 'op_k_3'; \
         UPDATE operations SET status = 'unresolved' WHERE operation_id = 'op_k_4'; \
         INSERT INTO outbox (tenant_id, message_id, operation_id, kind, order_id, position, destination, state, payload, created_at) \
         SELECT tenant_id, 'msg_' || operation_id, operation_id, 'order.shipped', 'ord_' || substr(operation_id, 6), 1, '{shop}', \
         CASE status WHEN 'processing' THEN 'waiting' WHEN 'unresolved' THEN 'dead_letter' ELSE 'delivered' END, \
         '{{}}', created_at FROM operations; \
         UPDATE orders SET reference = order_id"
    ));
    skew_statistics(
        &world,
        "operations",
        r#""status": "failed", "command": "refunds.create""#,
    );

    for (id, index, status, command) in [
        (
            "op_k_1",
            "operations_failed",
            Some(operation::Status::Failed),
            None,
        ),
        (
            "op_k_2",
            "operations_by_command",
            None,
            Some("refunds.create"),
        ),
        (
            "op_k_3",
            "outbox_by_due",
            Some(operation::Status::Processing),
            None,
        ),
    ] {
        let filter = operations::Filter {
            command,
            status,
            ..operations::Filter::default()
        };
        assert_indexed(&world, &[index], |db| {
            assert_eq!(
                operations::page(db, TENANT, filter, None, 20)?,
                (vec![id.into()], None)
            );
            Ok(())
        });
    }

    assert_indexed(&world, &["outbox_by_due", "operations_unresolved"], |db| {
        let open = shop_messages::open(db, TENANT, shop)?;
        let orders: Vec<&str> = open
            .iter()
            .map(|one| one.order_reference.as_str())
            .collect();
        assert_eq!(orders, ["ord_3", "ord_4"]);
        Ok(())
    });

    // Both orders have a dead letter, and the operation of `ord_4` is unresolved.
    database.execute(
        "UPDATE orders SET status = 'rejected' WHERE order_id IN ('ord_3', 'ord_4'); \
         UPDATE outbox SET state = 'dead_letter' WHERE operation_id = 'op_k_3'",
    );
    let processing = operations::Filter {
        status: Some(operation::Status::Processing),
        ..operations::Filter::default()
    };
    assert_indexed(&world, &["orders_rejected", "outbox_by_order"], |db| {
        let page = operations::page(db, TENANT, processing, None, 20)?;
        assert_eq!(page, (vec!["op_k_3".into()], None));
        Ok(())
    });
}

#[db_test]
async fn changed_stock_is_found_without_reading_old_reservations(world: World) {
    world.shop();
    let (numbers, recently) = (
        "WITH RECURSIVE n (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM n WHERE n < 5000)",
        "'2022-01-01 00:00:00'",
    );
    world.database().execute(&format!(
        "{numbers} INSERT INTO stock (tenant_id, sku, on_hand, created_at, updated_at) \
         SELECT 'acme', 'SKU-' || n, 0, {LONG_AGO}, {LONG_AGO} FROM n WHERE n <= 5; \
         {numbers} INSERT INTO reservations (tenant_id, reservation_id, client_id, operation_id, expires_at, released_at, created_at) \
         SELECT 'acme', 'rsv_' || n, 'shop', 'op_' || n, {LONG_AGO}, {LONG_AGO}, {LONG_AGO} FROM n; \
         {numbers} INSERT INTO reservation_lines (tenant_id, reservation_id, line_no, sku, qty) \
         SELECT 'acme', 'rsv_' || n, 1, 'SKU-' || CASE WHEN n < 5 THEN n ELSE 5 END, 1 FROM n; \
         UPDATE reservations SET created_at = {recently} WHERE reservation_id = 'rsv_1'; \
         UPDATE reservations SET released_at = {recently} WHERE reservation_id = 'rsv_2'; \
         UPDATE reservations SET expires_at = {recently} WHERE reservation_id = 'rsv_3'; \
         UPDATE reservations SET expires_at = '2999-01-01 00:00:00' WHERE reservation_id = 'rsv_4'"
    ));
    if world.dialect() == Dialect::Postgres {
        world.database().execute(&format!("ANALYZE; {PLAN_OF}"));
    }

    let statements = statements_of(world.database(), |db| {
        let since = "2021-01-01T00:00:00".parse().ok();
        let levels = stock::list(db, TENANT, since, "", 20).expect("it works");
        let skus: Vec<&str> = levels.iter().map(|level| level.sku.as_str()).collect();
        assert_eq!(skus, ["SKU-1", "SKU-2", "SKU-3"]);
    });
    let query = statements.iter().find(|sql| sql.contains("released_at"));
    let plan = plan(world.database(), query.expect("a query")).join("\n");
    for index in ["by_time", "by_release", "by_expiry"] {
        assert!(plan.contains(&format!("reservations_{index}")), "{plan}");
    }
    assert!(
        !plan.contains("Seq Scan on reservation") && !plan.contains("SCAN reservation"),
        "{plan}"
    );
}

/// With one row in twenty to look up, PostgreSQL prefers to read the whole table for a join.
#[db_test(postgres)]
async fn many_changed_reservations_cause_no_full_table_scan(world: World) {
    world.shop();
    world.database().execute(&format!(
        "INSERT INTO stock (tenant_id, sku, on_hand, created_at, updated_at) \
         SELECT 'acme', 'SKU-' || n, 0, {LONG_AGO}, {LONG_AGO} FROM generate_series(0, 19) AS n; \
         INSERT INTO reservations (tenant_id, reservation_id, client_id, operation_id, created_at) \
         SELECT 'acme', 'rsv_' || n, 'shop', 'op_' || n, \
             CASE WHEN n % 20 = 0 THEN LOCALTIMESTAMP ELSE {LONG_AGO} END FROM generate_series(1, 5000) AS n; \
         INSERT INTO reservation_lines (tenant_id, reservation_id, line_no, sku, qty) \
         SELECT 'acme', 'rsv_' || n, 1, 'SKU-' || n % 20, 1 FROM generate_series(1, 5000) AS n; \
         ANALYZE; {PLAN_OF}"
    ));

    let statements = statements_of(world.database(), |db| {
        let since = "2021-01-01T00:00:00".parse().ok();
        let levels = stock::list(db, TENANT, since, "", 20).expect("it works");
        let skus: Vec<&str> = levels.iter().map(|level| level.sku.as_str()).collect();
        assert_eq!(skus, ["SKU-0"]);
    });
    let query = statements.iter().find(|sql| sql.contains("released_at"));
    let plan = plan(world.database(), query.expect("a query")).join("\n");
    assert!(!plan.contains("Seq Scan on reservation_lines"), "{plan}");
}

#[db_test(postgres)]
async fn many_orders_that_need_attention_cause_no_full_table_scan(world: World) {
    world.shop();
    orders_by_hand(world.database(), 5_000);
    world
        .database()
        .execute("UPDATE orders SET status = 'rejected' WHERE order_id ~ '[02468]0$'; ANALYZE");

    let attention = filter(|it| it.situation = Some(Situation::NeedsAttention));
    let read = rows_read(&world, |db| {
        let page = search::page(db, TENANT, &attention, 2)?;
        assert_eq!(page.ids, ["ord_980".into(), "ord_960".into()]);
        Ok(())
    });
    assert!(read < 1_000, "{read} rows");
}
