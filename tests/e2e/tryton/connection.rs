//! Configuring and checking the connection, and recovering from an invalid API key.

use connector::erp::Target;
use insta::assert_snapshot;
use serde_json::json;
use support::db_test;
use support::process;
use support::relay::{make_due, operation, outcomes};
use support::snapshot::masked;
use support::world::World;

use super::server::Tryton;
use super::tenant::{self, KEY, create, order, process_settings, relay, relay_with_key, shop};

const PAUSED: &str = "SELECT pause_reason IS NOT NULL AS paused, (SELECT sum(counted_attempts) FROM outbox) AS counted_attempts FROM connections";

#[db_test]
async fn orders_wait_until_a_wrong_key_is_corrected(world: World) {
    let tryton = Tryton::start();
    let shop = shop(&world, &tryton, Target::Confirmed);
    let wrong = relay_with_key(
        &world,
        "no-key-of-anybody",
        &[("ORDERS_RETRY_ATTEMPTS", "1")],
    );
    let (_, first) = create(&shop, &order("1")).await;
    let (_, second) = create(&shop, &order("2")).await;
    for _ in 0..3 {
        make_due(&world);
        assert!(wrong.step().await > 0);
    }
    let seen = outcomes(&operation(&shop, &first).await);
    assert!(
        !seen.is_empty() && seen.iter().all(|outcome| outcome == "misconfigured"),
        "{seen:?}"
    );
    let paused = world.rows(PAUSED).remove(0);
    assert!(
        paused["paused"] == true || paused["paused"] == 1,
        "{paused}"
    );
    assert_eq!(
        (&paused["counted_attempts"], tryton.count("sale_sale")),
        (&json!(0), 0)
    );

    // The relay was started anew with the right key; nobody did anything else.
    let right = relay(&world, &tryton, &[("ORDERS_RETRY_ATTEMPTS", "1")]);
    right.drain(&world).await;
    for operation_id in [first, second] {
        assert_eq!(operation(&shop, &operation_id).await["status"], "succeeded");
    }
    assert_eq!(tryton.references(), ["web/1", "web/2"]);
    assert_eq!(
        world.rows("SELECT failures, pause_reason FROM connections"),
        [json!({"failures": 0, "pause_reason": null})]
    );
}

/// Somebody at the ERP takes the key back by mistake, and gives it again.
#[db_test]
async fn delivery_resumes_when_a_revoked_key_is_restored(world: World) {
    let tryton = Tryton::start();
    let (shop, relay) = (
        shop(&world, &tryton, Target::Confirmed),
        relay(&world, &tryton, &[("ORDERS_RETRY_ATTEMPTS", "1")]),
    );
    let (_, before) = create(&shop, &order("1")).await;
    relay.drain(&world).await;
    tryton.execute("UPDATE res_user_application SET state = 'cancelled'");
    let (_, during) = create(&shop, &order("2")).await;
    make_due(&world);
    relay.step().await;
    let waits = operation(&shop, &during).await;
    assert_eq!(
        (&waits["status"], outcomes(&waits)),
        (&json!("processing"), vec!["misconfigured".to_owned()])
    );
    tryton.execute("UPDATE res_user_application SET state = 'validated'");
    relay.drain(&world).await;
    for operation_id in [before, during] {
        assert_eq!(operation(&shop, &operation_id).await["status"], "succeeded");
    }
    assert_eq!(tryton.references(), ["web/1", "web/2"]);
}

#[db_test]
async fn cli_sets_and_checks_a_connection(world: World) {
    let tryton = Tryton::start();
    world.shop();
    let settings = process_settings(&tryton, &[]);
    let run = |arguments: &[&str], settings: &[(&str, &str)]| {
        let output = process::run(world.database().url(), arguments, settings);
        let text = [output.stdout, output.stderr].concat();
        (
            output.status.success(),
            String::from_utf8(text).expect("it is text"),
        )
    };
    let (url, id) = (tenant::url(tryton.address()), tryton.web_shop().to_string());
    let set = |web_shop: &str| {
        run(
            &[
                "erp",
                "set",
                "--tenant",
                "acme",
                "--kind",
                "tryton",
                "--url",
                &url,
                "--secret-env",
                KEY,
                "--web-shop",
                web_shop,
                "--discard",
            ],
            &settings,
        )
    };
    let check = |settings: &[(&str, &str)]| run(&["erp", "check", "--tenant", "acme"], settings);
    let (done, said) = set(&id);
    assert!(done, "{said}");
    let (done, said) = check(&settings);
    assert!(
        done && said.contains("order-service") && said.contains("Demo Shop GmbH"),
        "{said}"
    );

    assert!(
        !said.contains("warning") && !said.contains("could not"),
        "{said}"
    );
    let no_account = json!({"default_category_account_revenue": null});
    tryton.staff("PUT account.configuration/1?f=id", &no_account);
    let (_, said) = check(&settings);
    assert!(said.contains("choose a Default Account Revenue"), "{said}");

    let wrong_key: Vec<_> = settings
        .iter()
        .copied()
        .chain([(KEY, "no-key-of-anybody")])
        .collect();
    let (done, said) = check(&wrong_key);
    assert!(
        !done && said.contains(KEY) && !said.contains("no-key-of-anybody"),
        "{said}"
    );
    let (done, said) = set("4711");
    assert!(done, "{said}");
    let (done, said) = check(&settings);
    assert!(!done, "{said}");
    assert_snapshot!(masked(said), @"order-service: there is no web shop 4711; the API user sees 1 'order-service'");
    set(&id);
    tryton.kill();
    let (done, said) = check(&settings);
    assert!(!done && !said.contains(tryton.bearer()), "{said}");
}
