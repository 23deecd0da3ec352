//! Crowds that no machine has descriptors for: the handlers of the service, called without sockets. A request that waits holds
//! neither a connection nor a thread, so that the others go on.

use std::future::Future;
use std::rc::Rc;

use actix_web::body::to_bytes;
use actix_web::dev::{Service, ServiceResponse};
use actix_web::middleware::from_fn;
use actix_web::test::{TestRequest, init_service};
use actix_web::{App, rt, web};
use diesel::connection::SimpleConnection;
use diesel::{Connection, PgConnection};
use futures_util::FutureExt;
use futures_util::future::{LocalBoxFuture, join, join_all};
use order_service::api::{self, AppState, trace};
use order_service::api_key;
use order_service::db::{Db, Pool};
use order_service::shop::{self, Kind, Shop};
use serde_json::{Value, json};
use tokio::task::unconstrained;

use crate::harness::database::{Database, Dialect};
use crate::harness::orders::{Tally, smallest, with};
use crate::harness::rival::{Rival, until_waiting};
use crate::harness::settings::config;
use crate::harness::woocommerce::{Capture, SECRET};
use crate::harness::world::{CLIENT, SCOPES, TENANT, World, issue_api_key, on_both_databases};

/// An answer: its status and its body.
type Answer = (u16, Value);

/// The service without its sockets, on a database of its own.
struct Inside {
    database: Database,
    api_key: String,
    state: web::Data<AppState>,
    /// Asks, and reads nothing of the answer's body yet.
    ask: Rc<dyn Fn(TestRequest) -> LocalBoxFuture<'static, ServiceResponse>>,
    call: Rc<dyn Fn(TestRequest) -> LocalBoxFuture<'static, Answer>>,
    watching: rt::task::JoinHandle<()>,
}

/// Keeps every connection of the pool busy until the result is dropped. Else a busy machine serves a crowd as fast as it comes.
fn occupy(pool: &Pool) -> impl Sized {
    let one = |_| {
        let (keep, kept) = std::sync::mpsc::channel::<()>();
        let (begins, begun) = std::sync::mpsc::channel();
        let mut work = Box::pin(pool.run(move |_| Ok((begins.send(()), kept.recv()))));
        assert!(work.as_mut().now_or_never().is_none());
        begun.recv().expect("it gets a connection");
        (keep, work)
    };
    (0..pool.usage().max).map(one).collect::<Vec<_>>()
}

impl Inside {
    async fn open(dialect: Dialect, settings: &[(&str, &str)]) -> Self {
        let database = Database::migrated(dialect);
        let config = config(database.url(), settings);
        let mut db = Db::open(&config.database).expect("the database opens");
        let api_key = api_key::issue(&mut db, TENANT, CLIENT, SCOPES).expect("a key can be issued");
        let state = web::Data::new(AppState::open(config).expect("the database opens"));
        let watching = rt::spawn(state.watch.clone().run(state.pools.reads.clone()));
        let app = App::new().app_data(state.clone()).wrap(from_fn(trace::middleware)).configure(api::configure);
        let app = Rc::new(init_service(app).await);
        let ask = move |request: TestRequest| {
            let app = Rc::clone(&app);
            let answer: LocalBoxFuture<'static, ServiceResponse> =
                Box::pin(async move { app.call(request.to_request()).await.expect("an answer is no error") });
            answer
        };
        let ask: Rc<dyn Fn(TestRequest) -> LocalBoxFuture<'static, ServiceResponse>> = Rc::new(ask);
        let asked = Rc::clone(&ask);
        let call = move |request: TestRequest| {
            let response = asked(request);
            let answer: LocalBoxFuture<'static, Answer> = Box::pin(async move {
                let response = response.await;
                let status = response.status().as_u16();
                let body = to_bytes(response.into_body()).await.unwrap_or_else(|_| panic!("the body is whole"));
                (status, serde_json::from_slice(&body).expect("every answer here is JSON"))
            });
            answer
        };
        Self { database, api_key, state, ask, call: Rc::new(call), watching }
    }

    fn post(&self, key: &str) -> impl Future<Output = Answer> + use<> {
        let request = TestRequest::post().uri("/v1/orders").insert_header(("Idempotency-Key", key));
        (self.call)(self.with_api_key(request).set_json(smallest()))
    }

    fn with_api_key(&self, request: TestRequest) -> TestRequest {
        request.insert_header(("Authorization", format!("Bearer {}", self.api_key)))
    }
}

impl Drop for Inside {
    fn drop(&mut self) {
        self.watching.abort();
    }
}

on_both_databases! {
    async fn a_thousand_rivals_of_one_key_hold_up_no_other_key(world: World) {
        let settings = [("ORDERS_POOL_SIZE", "2"), ("ORDERS_POOL_TIMEOUT", "60s"), ("ORDERS_WAIT_LIMIT", "60s")];
        let inside = Inside::open(world.dialect(), &settings).await;
        // Only PostgreSQL lets the test hold the key until the others are through.
        let rival = (world.dialect() == Dialect::Postgres)
            .then(|| Rival::claims(&inside.database, "orders.create", "held"));
        let rivals = join_all((0..1000).map(|_| inside.post("held")));
        let others = async {
            if rival.is_some() {
                until_waiting(&inside.database, 1).await;
            }
            let others = join_all((0..50).map(|number| inside.post(&format!("free-{number}")))).await;
            if let Some(rival) = rival {
                assert_eq!(Tally::of(&inside.database), Tally::orders(50));
                rival.roll_back();
            }
            others
        };
        let (rivals, others) = join(rivals, others).await;
        assert!(others.iter().all(|(status, _)| *status == 201), "{others:?}");
        assert_eq!(rivals[0].0, 201, "{:?}", rivals[0]);
        assert!(rivals.iter().all(|answer| answer == &rivals[0]));
        assert_eq!(Tally::of(&inside.database), Tally::orders(51));
    }

    async fn a_crowd_of_one_tenant_holds_up_no_order_of_another(world: World) {
        let settings = [("ORDERS_POOL_SIZE", "2"), ("ORDERS_POOL_TIMEOUT", "60s")];
        let inside = Inside::open(world.dialect(), &settings).await;
        let other = issue_api_key(&inside.database, "other", CLIENT, SCOPES);
        let of_other = |key: &str| {
            let request = TestRequest::post().uri("/v1/orders").insert_header(("Idempotency-Key", key));
            (inside.call)(request.insert_header(("Authorization", format!("Bearer {other}"))).set_json(smallest()))
        };
        // From its first order on each is a tenant, and no stranger.
        assert_eq!((inside.post("first").await.0, of_other("first").await.0), (201, 201));
        let crowd = (0..400).map(|number| inside.post(&format!("crowd-{number}")).boxed_local());
        let mut all: Vec<_> = crowd.chain([of_other("last")]).map(unconstrained).collect();
        let busy = occupy(&inside.state.pools.writes);
        assert!(all.iter_mut().all(|order| order.now_or_never().is_none()));
        drop(busy);
        assert!(join_all(all).await.iter().all(|(status, _)| *status == 201));
        let before = inside.database.count("orders WHERE order_id < (SELECT MAX(order_id) FROM orders WHERE tenant_id = 'other')");
        assert!(before < 350, "{before} orders of the crowd came first");
    }

    async fn large_bodies_of_a_tenant_are_read_a_few_at_a_time(world: World) {
        let inside = Inside::open(world.dialect(), &[("ORDERS_POOL_TIMEOUT", "60s"), ("ORDERS_BODY_TIMEOUT", "1s")]).await;
        assert_eq!(inside.post("first").await.0, 201);
        let order = with(&json!({"discounts": vec![json!({"code": "€".repeat(255)}); 50]}));
        let large = |number: u8| {
            let request = TestRequest::post().uri("/v1/orders").insert_header(("Idempotency-Key", format!("large-{number}")));
            Box::pin(unconstrained((inside.call)(inside.with_api_key(request.set_json(&order)))))
        };
        let mut begun: Vec<_> = (0..8).map(large).collect();
        assert!(begun.iter_mut().all(|order| order.now_or_never().is_none()));
        assert_eq!((large(8).await.0, inside.post("small").await.0), (429, 201));
        assert!(join_all(begun).await.iter().all(|(status, _)| *status == 201));
        assert_eq!(Tally::of(&inside.database), Tally::orders(10));
    }

    async fn a_body_in_chunks_counts_by_its_real_size(world: World) {
        let inside = Inside::open(world.dialect(), &[("ORDERS_POOL_TIMEOUT", "60s"), ("ORDERS_BODY_TIMEOUT", "1s")]).await;
        assert_eq!(inside.post("first").await.0, 201);
        let chunked = |number: u8| {
            let request = TestRequest::post().uri("/v1/orders").set_payload(smallest().to_string() + &" ".repeat(5_000));
            let key = format!("chunked-{number}");
            let headers = [("Idempotency-Key", key.as_str()), ("Content-Type", "application/json"), ("Transfer-Encoding", "chunked"), ("Content-Length", "")];
            Box::pin(unconstrained((inside.call)(inside.with_api_key(headers.into_iter().fold(request, TestRequest::insert_header)))))
        };
        let mut all: Vec<_> = (0..208).map(chunked).collect();
        assert!(all.iter_mut().all(|order| order.now_or_never().is_none()));
        assert_eq!(chunked(208).await.0, 429, "200 count as medium ones, and 8 as large ones");
        assert!(join_all(all).await.iter().all(|(status, _)| *status == 201));
    }

    async fn only_two_hundred_large_bodies_of_a_tenant_wait(world: World) {
        let inside = Inside::open(world.dialect(), &[("ORDERS_POOL_TIMEOUT", "60s"), ("ORDERS_BODY_TIMEOUT", "5m")]).await;
        assert_eq!(inside.post("first").await.0, 201);
        let padded = smallest().to_string() + &" ".repeat(33_000);
        let large = |number: u8| {
            let request = TestRequest::post().uri("/v1/orders").insert_header(("Idempotency-Key", format!("large-{number}")));
            let request = request.insert_header(("Content-Type", "application/json")).set_payload(padded.clone());
            Box::pin(unconstrained((inside.call)(inside.with_api_key(request))))
        };
        let mut all: Vec<_> = (0..208).map(large).collect();
        assert!(all.iter_mut().all(|order| order.now_or_never().is_none()));
        let (one_too_many, all) = join(large(208), join_all(all)).await;
        assert_eq!((one_too_many.0, all.iter().filter(|(status, _)| *status == 201).count()), (429, 208));
        assert_eq!(Tally::of(&inside.database), Tally::orders(209));
    }

    async fn a_tenant_that_reads_none_of_its_answers_gets_no_more_of_them(world: World) {
        let inside = Inside::open(world.dialect(), &[]).await;
        let order = with(&json!({"discounts": vec![json!({"code": "€".repeat(255)}); 50]}));
        let request = TestRequest::post().uri("/v1/orders").insert_header(("Idempotency-Key", "large")).set_json(&order);
        assert_eq!((inside.call)(inside.with_api_key(request)).await.0, 201);
        let list = |limit: u8| (inside.ask)(inside.with_api_key(TestRequest::get().uri(&format!("/v1/orders?limit={limit}"))));
        let unread = join_all((1..=32).map(list)).await;
        assert!(unread.iter().all(|answer| answer.status() == 200));
        let refused = list(1).await;
        assert_eq!((refused.status().as_u16(), refused.headers().get("retry-after").is_some()), (429, true));
        let small = inside.with_api_key(TestRequest::get().uri("/v1/orders?status=cancelled"));
        assert_eq!((inside.ask)(small).await.status(), 200);
        let unknown: serde_json::Value = (0..100).map(|number| (format!("{number:0>190}"), 0)).collect();
        let invalid = || TestRequest::post().uri("/v1/orders").insert_header(("Idempotency-Key", "invalid")).set_json(&unknown);
        let long_refusal = async || (inside.ask)(inside.with_api_key(invalid())).await.status();
        assert_eq!(long_refusal().await, 429);
        drop(unread);
        assert_eq!([list(1).await.status(), long_refusal().await], [200, 400]);
    }

    async fn who_waits_for_an_operation_holds_no_connection(world: World) {
        let settings = [("ORDERS_POOL_SIZE", "1"), ("ORDERS_POOL_TIMEOUT", "60s")];
        let inside = Inside::open(world.dialect(), &settings).await;
        let (_, made) = inside.post("watched").await;
        inside.database.execute(
            "UPDATE operations SET status = 'processing', completed_at = NULL, replay_until = NULL, remember_until = NULL",
        );
        let path = made["links"]["operation"].as_str().expect("a path").to_owned();
        let waiting = join_all((0..300).map(|_| {
            let request = TestRequest::get().uri(&path).insert_header(("Prefer", "wait=60"));
            (inside.call)(inside.with_api_key(request))
        }));
        let others = async {
            for number in 0..20 {
                let (status, body) = inside.post(&format!("free-{number}")).await;
                assert_eq!(status, 201, "{body}");
            }
            inside.database.execute(
                "UPDATE operations SET status = 'succeeded', completed_at = '2099-01-01 00:00:00', \
                 updated_at = '2099-01-01 00:00:00' WHERE status = 'processing'",
            );
        };
        let (answers, ()) = join(waiting, others).await;
        for (status, operation) in answers {
            assert_eq!((status, &operation["status"]), (200, &json!("succeeded")), "{operation}");
        }
        assert_eq!(Tally::of(&inside.database), Tally::orders(21));
    }
}

/// Locks a table of PostgreSQL until the result is dropped.
fn lock_table(database: &Database, table: &str) -> PgConnection {
    let mut connection = PgConnection::establish(database.url()).expect("the database opens");
    connection.batch_execute(&format!("BEGIN; LOCK TABLE {table}")).expect("nobody else holds it");
    connection
}

#[actix_web::test]
async fn a_crowd_of_strangers_holds_up_no_client() {
    let inside = Inside::open(Dialect::Postgres, &[("ORDERS_POOL_SIZE", "2"), ("ORDERS_POOL_TIMEOUT", "60s")]).await;
    let read = || (inside.call)(inside.with_api_key(TestRequest::get().uri("/v1/orders")));
    // As at a start: the key has not been used yet.
    inside.state.meet_callers().await.expect("the database answers");
    // So each look for a shop takes a second.
    let _locked = lock_table(&inside.database, "shops");
    let strangers = (0..2_000).map(|number| match number % 2 {
        0 => TestRequest::post().uri("/v1/shops/nobody"),
        _ => {
            TestRequest::get().uri("/v1/orders").insert_header(("Authorization", format!("Bearer {}x", inside.api_key)))
        }
    });
    let mut strangers: Vec<_> = strangers.map(|request| unconstrained((inside.call)(request))).collect();
    strangers.retain_mut(|stranger| stranger.now_or_never().is_none());
    assert_eq!((read().await.0, inside.post("k").await.0), (200, 201));
    assert!(strangers.pop().expect("they wait").now_or_never().is_none(), "the last stranger came first");
}

on_both_databases! {
    async fn the_first_webhook_of_a_shop_waits_for_no_crowd_of_strangers(world: World) {
        let inside = Inside::open(world.dialect(), &[("ORDERS_POOL_SIZE", "2"), ("ORDERS_POOL_TIMEOUT", "60s")]).await;
        let woo = known_shop(&inside).await;
        let call = |path: &str| unconstrained((inside.call)(TestRequest::post().uri(&format!("/v1/shops/{path}"))));
        let occupied = occupy(&inside.state.pools.reads);
        // Nobody takes their results, so their line stands still.
        let mut crowd: Vec<_> = (0..100).map(|_| call("nobody")).collect();
        assert!(crowd.iter_mut().all(|stranger| stranger.now_or_never().is_none()));
        drop(occupied);
        assert_eq!(call(&woo.path).await.1["error"], "SignatureInvalid");
    }

    async fn a_shop_whose_connection_breaks_while_its_webhook_waits_is_asked_soon(world: World) {
        let inside = Inside::open(world.dialect(), &[("ORDERS_POOL_SIZE", "2")]).await;
        let webhook = TestRequest::post().uri(&format!("/v1/shops/{}", known_shop(&inside).await.path));
        inside.database.execute("UPDATE shops SET next_look_at = '2100-01-01 00:00:00'");
        let occupied = occupy(&inside.state.pools.reads);
        assert!((inside.call)(webhook).now_or_never().is_none());
        drop(occupied);
        inside.state.missed.write(&inside.state.pools.writes).await.expect("the database answers");
        assert_eq!(inside.database.count("shops WHERE next_look_at < '2099-01-01 00:00:00'"), 1);
    }
}

/// Only SQLite lets the test stop the writes while the reads go on.
#[actix_web::test]
async fn a_crowd_of_one_shop_holds_up_no_order_of_its_tenant() {
    let inside =
        Inside::open(Dialect::Sqlite, &[SECRET, ("ORDERS_POOL_SIZE", "2"), ("ORDERS_POOL_TIMEOUT", "60s")]).await;
    let address = format!("/v1/shops/{}", known_shop(&inside).await.path);
    let call = |Capture { headers, body }| {
        let request = TestRequest::post().uri(&address).set_payload(body);
        unconstrained(
            (inside.ask)(headers.into_iter().fold(request, TestRequest::insert_header))
                .map(|answer| answer.status().as_u16()),
        )
    };
    let occupied = occupy(&inside.state.pools.writes);
    let mut crowd = join_all((0..200).map(|number| call(Capture::signed("coupon.created", &json!(number)))));
    // The shop is looked up for one after the other: when the last one is refused, all before it wait for the database.
    tokio::select! {
        biased;
        _ = &mut crowd => panic!("the database is busy"),
        status = call(Capture { headers: Vec::new(), body: b"{}".to_vec() }) => assert_eq!(status, 401),
    }
    let mut order = unconstrained(inside.post("last").boxed_local());
    assert!((&mut order).now_or_never().is_none());
    drop(occupied);
    let (webhooks, order) = join(crowd, order).await;
    assert!(order.0 == 201 && webhooks.iter().all(|status| *status == 200));
    let before = inside.database.count("deliveries WHERE received_at < (SELECT created_at FROM orders)");
    assert!(before < 150 && inside.database.count("deliveries") == 200, "{before} webhooks came first");
}

async fn known_shop(inside: &Inside) -> Shop {
    let mut db = Db::open(&inside.state.config.database).expect("the database opens");
    let woo = shop::new(&mut db, (TENANT, "woo"), Kind::Woocommerce, SECRET.0).expect("it works");
    shop::save(&mut db, woo.clone()).expect("it works");
    inside.state.meet_callers().await.expect("the database answers");
    woo
}

#[actix_web::test]
async fn the_service_is_not_ready_while_a_table_of_a_new_order_is_locked() {
    let inside = Inside::open(Dialect::Postgres, &[("ORDERS_POOL_TIMEOUT", "60s")]).await;
    let ready = async || (inside.call)(TestRequest::get().uri("/readyz")).await.0;
    for table in ["outbox", "api_keys", "connections"] {
        let locked = lock_table(&inside.database, table);
        assert_eq!(ready().await, 503, "{table}");
        drop(locked);
        assert_eq!(ready().await, 200);
    }
    assert_eq!(inside.database.count("claims"), 0);
}

#[actix_web::test]
async fn one_trial_write_answers_a_crowd_that_asks_whether_the_service_is_ready() {
    let inside = Inside::open(Dialect::Postgres, &[("ORDERS_POOL_TIMEOUT", "60s")]).await;
    // A sequence counts also what is rolled back.
    inside.database.execute("ALTER TABLE claims ADD COLUMN number SERIAL");
    let answers = join_all((0..200).map(|_| (inside.call)(TestRequest::get().uri("/readyz")))).await;
    assert!(answers.iter().all(|(status, _)| *status == 200));
    assert_eq!(inside.database.rows("SELECT last_value < 10 AS few FROM claims_number_seq"), [json!({"few": true})]);
}

#[actix_web::test]
async fn large_orders_of_a_tenant_take_one_connection() {
    let settings = [("ORDERS_POOL_SIZE", "2"), ("ORDERS_POOL_TIMEOUT", "20s"), ("ORDERS_WAIT_LIMIT", "60s")];
    let inside = Inside::open(Dialect::Postgres, &settings).await;
    let order = with(&json!({"discounts": vec![json!({"code": "€".repeat(255)}); 50]}));
    let rivals = ["a", "b"].map(|key| Rival::claims(&inside.database, "orders.create", key));
    let large = join_all(["a", "b"].map(|key| {
        let request = TestRequest::post().uri("/v1/orders").insert_header(("Idempotency-Key", key));
        (inside.call)(inside.with_api_key(request.set_json(&order)))
    }));
    let small = async {
        until_waiting(&inside.database, 1).await;
        for number in 0..10 {
            assert_eq!(inside.post(&format!("small-{number}")).await.0, 201);
        }
        rivals.into_iter().for_each(Rival::roll_back);
    };
    join(large, small).await;
    assert_eq!(Tally::of(&inside.database), Tally::orders(12));
}
