//! The service recovers by itself from PostgreSQL restarts, failovers and freezes.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::time::Duration;

use diesel::RunQueryDsl;
use diesel::connection::SimpleConnection;
use diesel::dsl::sql;
use diesel::sql_types::Text;
use futures_util::future::{join_all, poll_immediate};
use insta::assert_snapshot;
use order_service::db::{Db, DbError, Pool, Pools};
use order_service::on_db;
use order_service_server::app::migrate;
use support::cluster::Cluster;
use support::database::Database;
use support::db_test;
use support::http::Caller;
use support::orders::{Tally, smallest};
use support::proxy::{Mode, Proxy};
use support::settings::config;
use support::wait::{eventually, until};
use support::world::{CLIENT, SCOPES, TENANT, World, issue_api_key};

use super::migrations::make_a_migration_pending;

/// The recovery time allowed on a busy machine. The chaos tests hold the service to ten seconds.
const RECOVERY: Duration = Duration::from_mins(1);

/// Shell commands that make a data directory start as a standby.
const AS_STANDBY: &str = "touch data/standby.signal; chmod a+rw data/standby.signal";

/// The service on a dedicated server, logged in as the role `shop`, and an API client.
struct Fixture {
    server: Cluster,
    shop: Caller,
}

/// Creates the service's role and database, and returns the server's address.
pub(super) fn create_database(server: &Cluster) -> String {
    for statement in [
        "CREATE ROLE shop LOGIN PASSWORD 'first'",
        "CREATE DATABASE orders OWNER shop",
    ] {
        server.execute(statement);
    }
    address_of(server)
}

pub(super) fn address_of(server: &Cluster) -> String {
    server
        .url("")
        .split_once('@')
        .expect("the URL has credentials")
        .1
        .trim_end_matches('/')
        .to_owned()
}

/// Restarts `copy` as a standby on a copy of the files of `server`. It keeps its own address.
pub(super) fn start_promotable_copy(server: &Cluster, copy: &Cluster) {
    for each in [server, copy] {
        each.control("stop");
    }
    let script = format!(
        "mv data own; cp -a \"$0/data\" .; cp own/post*.conf own/postmaster.opts data; {AS_STANDBY}"
    );
    let copied = Command::new("sh")
        .args(["-ec", &script])
        .arg(server.home())
        .current_dir(copy.home())
        .status();
    assert!(copied.is_ok_and(|status| status.success()));
    for each in [server, copy] {
        each.control("restart");
    }
}

/// Waits until work on `pool` runs on the server at `address`.
pub(super) async fn wait_until_connected_to(pool: &Pool, address: &str) {
    let port = |db: &mut Db| {
        let port = diesel::select(sql::<Text>("current_setting('port')"));
        Ok(on_db!(db, |conn| port.get_result::<String>(conn))?)
    };
    eventually(RECOVERY, address, async || {
        pool.run(port)
            .await
            .ok()
            .filter(|port| address.ends_with(port))
    })
    .await;
}

async fn execute(pool: &Pool, statement: &'static str) -> Result<(), DbError> {
    pool.run(move |db| Ok(on_db!(db, |conn| conn.batch_execute(statement))?))
        .await
}

impl Fixture {
    /// `url_suffix` is the part of `DATABASE_URL` after the address of `server`.
    async fn start(world: &World, server: Cluster, url_suffix: &str) -> Self {
        let url = format!("postgres://shop@{}{url_suffix}", create_database(&server));
        world
            .restart(&[
                ("DATABASE_URL", &url),
                ("ORDERS_POOL_SIZE", "3"),
                ("ORDERS_POOL_TIMEOUT", "500ms"),
            ])
            .await;
        let key = issue_api_key(
            &Database::guest(&server.url("orders")),
            TENANT,
            CLIENT,
            SCOPES,
        );
        let fixture = Self {
            server,
            shop: Caller::new(world.address(), Some(key)),
        };
        fixture.recovers("the service has started").await;
        fixture
    }

    /// Sends three orders concurrently, with keys derived from `name`, and returns their statuses.
    async fn orders(&self, name: &str) -> [u16; 3] {
        let key = |number| format!("{}-{number}", name.replace(' ', "-"));
        let order = async |number| {
            self.shop
                .post("/v1/orders", &key(number), &smallest())
                .await
        };
        let responses =
            <[_; 3]>::try_from(join_all([1, 2, 3].map(order)).await).expect("there are three");
        responses.map(|response| response.status.as_u16())
    }

    async fn is_ready(&self) -> bool {
        self.shop.get("/readyz").await.status == 200
    }

    /// Asserts that the service becomes ready, and accepts orders on every connection.
    async fn recovers(&self, cause: &str) {
        eventually(RECOVERY, cause, async || {
            self.is_ready().await.then_some(())
        })
        .await;
        eventually(RECOVERY, cause, async || {
            (self.orders(cause).await == [201; 3]).then_some(())
        })
        .await;
    }

    /// Terminates the service's sessions until it is unavailable. Once is not enough, because the
    /// server lists a session only some time after login.
    async fn disconnect(&self, cause: &str) {
        eventually(RECOVERY, cause, async || {
            self.server.execute(
                "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'shop'",
            );
            (!self.is_ready().await && self.orders(cause).await == [503; 3]).then_some(())
        })
        .await;
    }
}

#[actix_web::test]
async fn a_restarted_old_primary_is_rejected_on_postgres() {
    let server = Cluster::alone();
    let direct = format!("postgres://shop:first@{}/orders", create_database(&server));
    let (url, (proxy, proxied)) = (config(&direct, &[]).database, Proxy::to(&direct));
    let pool = Pool::single(&config(&proxied, &[]).database, RECOVERY);
    let restart_after = |script: &str| {
        server.control("stop");
        let done = Command::new("sh")
            .args(["-ec", script])
            .current_dir(server.home())
            .status();
        assert!(done.is_ok_and(|status| status.success()), "{script}");
        server.control("restart");
    };
    pool.run(Db::now).await.expect("it is the primary");
    proxy.set(Mode::Hang);
    restart_after(&format!("cp -a data old; {AS_STANDBY}"));
    server.control("promote");
    Db::open(&url).map(drop).expect("it is the new primary");
    pool.run(Db::now)
        .await
        .expect("the connection to the old primary is dropped without a round trip");
    drop(pool);
    restart_after("mv data new; mv old data");
    let error = Db::open(&url)
        .map(drop)
        .expect_err("orders written there would be lost");
    assert_snapshot!(error.to_string(), @"DATABASE_URL: cannot connect: the server is an old primary: a later timeline has been seen; to return to it, restore as 'order-service docs runbook.md#backup-and-restore' describes");
}

#[actix_web::test]
async fn the_pool_skips_a_standby_and_follows_its_promotion_on_postgres() {
    let (primary, standby) = (Cluster::alone(), Cluster::alone());
    let (primary_address, standby_address) = (create_database(&primary), address_of(&standby));
    start_promotable_copy(&primary, &standby);
    let url = format!("postgres://shop:first@{standby_address},{primary_address}/orders");
    let pool = Pool::single(&config(&url, &[]).database, RECOVERY);
    wait_until_connected_to(&pool, &primary_address).await;
    primary.control("stop");
    standby.control("promote");
    wait_until_connected_to(&pool, &standby_address).await;
}

#[actix_web::test]
async fn a_restart_fails_at_most_one_call_per_connection_on_postgres() {
    let server = Cluster::alone();
    let url = format!("postgres://shop:first@{}/orders", create_database(&server));
    let pool = Pools::open(&config(&url, &[]).database, 3, RECOVERY)
        .expect("the database opens")
        .writes;
    let burst = async || {
        join_all((0..30).map(|_| pool.run(Db::now)))
            .await
            .iter()
            .filter(|call| call.is_err())
            .count()
    };
    assert_eq!(burst().await, 0);
    server.control("restart");
    assert!(burst().await <= 3);
    assert_eq!(burst().await, 0);
}

#[db_test(postgres)]
async fn the_service_recovers_from_a_password_change_a_connection_limit_and_a_freeze(world: World) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let file = directory.path().join("passwords");
    let write_password = |password: &str| {
        fs::write(&file, format!("*:*:*:shop:{password}\n")).expect("the directory is writable");
        fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).expect("the file exists");
    };
    write_password("first");
    let fixture = Fixture::start(
        &world,
        Cluster::alone(),
        &format!("/orders?passfile={}", file.display()),
    )
    .await;

    fixture.server.execute("ALTER ROLE shop PASSWORD 'second'");
    fixture.disconnect("the password has changed").await;
    write_password("second");
    fixture.recovers("the new password is in the file").await;

    fixture.server.execute("ALTER ROLE shop CONNECTION LIMIT 0");
    fixture.disconnect("the connection limit is reached").await;
    fixture
        .server
        .execute("ALTER ROLE shop CONNECTION LIMIT -1");
    fixture.recovers("the connection limit is lifted").await;

    let frozen = fixture.server.freeze();
    assert!(!fixture.is_ready().await);
    drop(frozen);
    fixture.recovers("the server has resumed").await;
}

/// A demoted primary keeps its sessions, read-only. New connections reach the new primary.
#[db_test(postgres)]
async fn connections_that_became_read_only_are_replaced(world: World) {
    let fixture = Fixture::start(&world, Cluster::alone(), "/orders?password=first").await;
    // The first setting applies to new sessions only.
    fixture
        .server
        .execute("ALTER DATABASE orders SET default_transaction_read_only = off");
    fixture
        .server
        .execute("ALTER SYSTEM SET default_transaction_read_only = on");
    fixture.server.execute("SELECT pg_reload_conf()");
    until(RECOVERY, "the server has reloaded", || {
        fixture
            .server
            .administer("COMMENT ON ROLE shop IS ''")
            .is_err()
    });
    fixture.recovers("new connections can write").await;
}

#[db_test(postgres)]
async fn the_service_is_not_ready_while_commits_wait_for_a_standby(world: World) {
    let url_suffix = "/orders?password=first&options=-csynchronous_commit%3Don";
    let fixture = Fixture::start(&world, Cluster::alone(), url_suffix).await;
    let set_standby = |name: &str| {
        fixture.server.execute(&format!(
            "ALTER SYSTEM SET synchronous_standby_names = '{name}'"
        ));
        fixture.server.execute("SELECT pg_reload_conf()");
    };
    let waiting = || {
        Database::guest(&fixture.server.url("orders")).rows(
            "SELECT DISTINCT pid FROM pg_stat_activity JOIN pg_locks USING (pid) \
         WHERE wait_event = 'SyncRep' AND relation = 'claims'::regclass",
        )
    };
    set_standby("down");
    let is_blocked = async || (!fixture.is_ready().await && !waiting().is_empty()).then_some(());
    eventually(RECOVERY, "a blocked commit", is_blocked).await;
    for _ in 0..4 {
        assert!(!fixture.is_ready().await);
    }
    assert!(
        waiting().len() < 3,
        "readiness checks leave a connection for reads"
    );
    set_standby("");
    fixture.recovers("commits no longer wait").await;
}

/// Otherwise a known order would look new, and its refund would be lost.
#[db_test(postgres)]
async fn a_row_security_policy_causes_an_outage_instead_of_hiding_orders(world: World) {
    let fixture = Fixture::start(&world, Cluster::alone(), "/orders?password=first").await;
    let rows = Database::guest(&fixture.server.url("orders"));
    rows.execute("ALTER TABLE orders ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY");
    assert_eq!(
        (
            fixture.shop.get("/v1/orders").await.status.as_u16(),
            fixture.is_ready().await
        ),
        (503, false)
    );
    rows.execute("ALTER TABLE orders NO FORCE ROW LEVEL SECURITY");
    fixture
        .recovers("the policy applies to other roles only")
        .await;
}

/// The default search path starts with a schema named after the role.
#[db_test(postgres)]
async fn a_new_schema_earlier_in_the_search_path_hides_no_order(world: World) {
    let fixture = Fixture::start(&world, Cluster::alone(), "/orders?password=first").await;
    let rows = Database::guest(&fixture.server.url("orders"));
    let url = format!(
        "postgres://shop:first@{}/orders",
        address_of(&fixture.server)
    );
    let migrate = |query: &str| migrate(&config(&format!("{url}{query}"), &[]).database);
    rows.execute("CREATE SCHEMA AUTHORIZATION shop");
    fixture.recovers("the role has a schema").await;

    let pending = make_a_migration_pending(&rows);
    assert_eq!(migrate("").expect("it finds its tables"), [pending]);
    assert_eq!(
        rows.count("pg_class WHERE relnamespace = 'shop'::regnamespace"),
        0
    );

    rows.execute(
        "ALTER ROLE shop SET search_path = shop; \
         ALTER TABLE order_names OWNER TO postgres; GRANT ALL ON order_names TO shop",
    );
    fixture.disconnect("the search path lacks the schema").await;
    let error = migrate("").expect_err("new tables would hide ours");
    assert_snapshot!(error.to_string(), @"this role's tables are in the schema public, which is not in its search_path; fix the search_path, or set one in DATABASE_URL for a second installation");

    rows.execute("ALTER ROLE shop RESET search_path; CREATE SCHEMA second AUTHORIZATION shop");
    assert_ne!(
        migrate("?options=-csearch_path%3Dsecond").expect("a second installation"),
        [] as [String; 0]
    );
    fixture.recovers("the search path is restored").await;
}

#[db_test(postgres)]
async fn the_service_is_not_ready_while_full_size_packets_are_lost(world: World) {
    let (proxy, url) = Proxy::to(world.database().url());
    world.restart(&[("DATABASE_URL", &url)]).await;
    let client = Caller::new(world.address(), None);
    for (mode, status) in [
        (Mode::Forward, 200),
        (Mode::BreakAbove(1400), 503),
        (Mode::Forward, 200),
    ] {
        proxy.set(mode);
        let has_status = async || (client.get("/readyz").await.status == status).then_some(());
        eventually(RECOVERY, "the status of /readyz", has_status).await;
    }
}

#[db_test(postgres)]
async fn the_watchdog_resets_all_pools_for_a_hang_but_not_for_slow_work(world: World) {
    let (proxy, url) = Proxy::to(world.database().url());
    let pools = Pools::open(&config(&url, &[]).database, 1, RECOVERY).expect("the database opens");
    let both = [&pools.writes, &pools.background];
    let scenario = async {
        for result in join_all(both.map(|pool| execute(pool, "SELECT pg_sleep(7)"))).await {
            result.expect("the server responds to heartbeats");
        }
        assert_eq!(both.map(Pool::generation), [0, 0]);

        proxy.set(Mode::Hang);
        for result in join_all(both.map(|pool| pool.run(Db::now))).await {
            assert!(matches!(result, Err(DbError::NoResponse)), "{result:?}");
        }
        for pool in both {
            pool.run(Db::now).await.expect("new connections work");
        }
        assert_eq!(both.map(Pool::generation), [1, 1]);
    };
    tokio::select! {
        error = pools.watch() => panic!("{error}"),
        result = tokio::time::timeout(RECOVERY, scenario) => result.expect("no caller hangs"),
    }
}

#[db_test(postgres)]
async fn requests_and_background_work_cannot_starve_each_other(world: World) {
    let pools =
        Pools::open(&config(world.database().url(), &[]).database, 2, RECOVERY).expect("it opens");
    let background = pools.for_background();
    for (busy, free) in [(&pools, &background), (&background, &pools)] {
        let mut senders = Vec::new();
        for _ in 0..busy.writes.usage().max {
            let (release, released) = std::sync::mpsc::channel::<()>();
            senders.push(release);
            assert!(
                poll_immediate(busy.writes.run(move |_| Ok(released.recv())))
                    .await
                    .is_none()
            );
        }
        free.reads
            .run(Db::now)
            .await
            .expect("it has its own connections");
        free.writes
            .run(Db::now)
            .await
            .expect("it has its own connections");
        drop(senders);
        busy.writes
            .run(Db::now)
            .await
            .expect("its connections are free again");
    }
}

/// The old server never resumes, and its kernel keeps the connections open.
#[db_test(postgres)]
async fn the_service_leaves_a_frozen_primary_for_its_successor(world: World) {
    let successor = Cluster::alone();
    let address = create_database(&successor);
    migrate(&config(&format!("postgres://shop:first@{address}/orders"), &[]).database)
        .expect("it is empty");
    let rows = Database::guest(&successor.url("orders"));
    let key = issue_api_key(&rows, TENANT, CLIENT, SCOPES);
    let fixture = Fixture::start(
        &world,
        Cluster::alone(),
        &format!(",{address}/orders?password=first"),
    )
    .await;

    let _frozen = fixture.server.freeze();
    let statuses = tokio::time::timeout(RECOVERY, fixture.orders("hung")).await;
    assert!(
        statuses.is_ok_and(|statuses| statuses.contains(&503)),
        "no request waits for the old server"
    );
    // The client retries the same keys, whose first transactions still hang.
    let fixture = Fixture {
        shop: fixture.shop.with_api_key(Some(key)),
        ..fixture
    };
    fixture.recovers("hung").await;
    assert_eq!(Tally::of(&rows), Tally::orders(3));
}
