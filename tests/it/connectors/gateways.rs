//! Gateway conformance and connection management. Add a new gateway to [`each_gateway`].

use std::time::Duration;

use connector::Failure;
use connector::erp::{Gateway, MessageType};
use insta::assert_snapshot;
use order_service::config::Secrets;
use order_service::connections::connection::{Connection, Destination, NO_ERP};
use order_service::connections::connectors::{Gateways, drivers};
use serde_json::json;
use support::conformance::{
    Trial, check_conformance, check_payment_notes, check_payments_after_restore,
};
use support::db_test;
use support::erp::{FakeErp, Step};
use support::odoo::{self, FakeOdoo};
use support::ports::UNREACHABLE;
use support::process;
use support::relay::{SECRET, remote};
use support::snapshot::masked;
use support::tryton::{self, FakeTryton};
use support::world::World;

fn connection(kind: &str, url: &str) -> Connection {
    remote("acme", Destination::Erp, kind, url)
}

fn gateways() -> Gateways {
    let secrets = Secrets::from_iter([(SECRET.0.to_owned(), SECRET.1.to_owned())]);
    support::connectors::gateways(secrets, Duration::from_secs(5), true)
}

fn each_gateway(
    erp: &FakeErp,
    tryton: &FakeTryton,
    odoo: &FakeOdoo,
) -> Vec<(&'static str, Box<dyn Gateway>)> {
    let gateways = gateways();
    let open = |kind, url: &str| {
        gateways
            .open(&connection(kind, url))
            .unwrap_or_else(|failure| panic!("{kind}: {failure}"))
    };
    let of_tryton = Connection {
        options: tryton::OPTIONS.to_owned(),
        ..connection("tryton", &tryton.url())
    };
    let of_odoo = Connection {
        options: odoo::OPTIONS.to_owned(),
        ..connection("odoo", &odoo.url())
    };
    vec![
        ("sandbox", open("sandbox", "")),
        ("webhook", open("webhook", &erp.url())),
        (
            "tryton",
            gateways.open(&of_tryton).expect("it is well configured"),
        ),
        (
            "odoo",
            gateways.open(&of_odoo).expect("it is well configured"),
        ),
    ]
}

fn trial(kind: &'static str) -> Trial<'static> {
    let now = chrono::NaiveDate::from_ymd_opt(2026, 3, 2)
        .and_then(|day| day.and_hms_opt(8, 0, 0))
        .expect("a date");
    Trial {
        kind,
        prefix: "web",
        sku: "ABC",
        now,
        since: now,
    }
}

#[actix_web::test]
async fn payment_resent_after_a_restore_adds_no_second_note() {
    let (erp, tryton, odoo) = (FakeErp::start(), FakeTryton::start(), FakeOdoo::start());
    for (kind, gateway) in each_gateway(&erp, &tryton, &odoo) {
        if ["tryton", "odoo"].contains(&kind) {
            check_payment_notes(&*gateway, &trial(kind)).await;
        }
    }
    assert_eq!(
        (tryton.notes().len(), odoo.with(|odoo| odoo.notes.len())),
        (4, 4)
    );
}

#[actix_web::test]
async fn odoo_does_not_book_a_possible_duplicate_after_a_restore() {
    for (method, documents) in [("card", (4, 0)), ("cod", (0, 4))] {
        let odoo = FakeOdoo::start();
        let options = r#"{"database":"shop","journals":{"card":6}}"#.to_owned();
        let gateway = gateways()
            .open(&Connection {
                options,
                ..connection("odoo", &odoo.url())
            })
            .unwrap();
        check_payments_after_restore(&*gateway, &trial("odoo"), method).await;
        assert_eq!(
            odoo.with(|odoo| (odoo.payments.len(), odoo.notes.len())),
            documents
        );
    }
}

#[actix_web::test]
async fn every_gateway_passes_the_conformance_suite() {
    let (erp, tryton, odoo) = (FakeErp::start(), FakeTryton::start(), FakeOdoo::start());
    let gateways = each_gateway(&erp, &tryton, &odoo);
    // Where there is no ERP nobody promises anything.
    let has_line = |kind: &str| kind == NO_ERP || gateways.iter().any(|(known, _)| *known == kind);
    support::connectors::register();
    assert!(
        drivers().iter().all(|driver| has_line(driver.name())),
        "one has no line"
    );
    for (kind, gateway) in gateways {
        let made = check_conformance(&*gateway, &trial(kind)).await;
        match kind {
            "webhook" => assert_eq!(erp.orders().len(), made),
            "tryton" => assert_eq!(tryton.sales().len(), made),
            "odoo" => assert_eq!(odoo.with(|odoo| odoo.orders.len()), made),
            _ => {}
        }
    }
}

#[actix_web::test]
async fn webhook_responses_are_classified() {
    let erp = FakeErp::start();
    let gateway = gateways()
        .open(&connection("webhook", &erp.url()))
        .expect("it is well configured");
    for (number, (step, meaning)) in (0_u32..).zip([
        (Step::Status(400), "rejected"),
        (Step::Status(422), "rejected"),
        (Step::Accept, "taken"),
        (Step::AcceptWith("OK"), "unconfirmed"),
        (Step::AcceptWith(""), "unconfirmed"),
        (Step::AcceptWith("{}"), "unconfirmed"),
        (Step::Page(200), "unknown"),
        (Step::Status(302), "unknown"),
        (Step::Page(400), "turned away"),
        (Step::Page(401), "unauthorized"),
        (Step::Page(503), "unavailable"),
        (Step::Status(401), "unauthorized"),
        (Step::Status(404), "turned away"),
        (Step::Status(408), "unknown"),
        (Step::Status(409), "unknown"),
        (Step::AcceptThen(409), "taken"),
        (Step::Status(410), "turned away"),
        (Step::Status(429), "unavailable"),
        (Step::Busy("1"), "unavailable"),
        (Step::Status(500), "unknown"),
        (Step::Status(502), "unknown"),
        (Step::Cut, "unknown"),
        (Step::AcceptThenCut, "unknown"),
        (Step::AcceptThenGarbage, "unknown"),
    ]) {
        erp.script(&[step]);
        let said = match gateway
            .send(&trial("webhook").delivery(MessageType::OrderCreated, number))
            .await
        {
            Ok(_) => "taken",
            Err(Failure::Rejected(_)) => "rejected",
            Err(Failure::Conflict(_) | Failure::Unmapped { .. }) => "conflict",
            Err(Failure::Misconfigured(_)) => "misconfigured",
            Err(Failure::Unauthorized(_)) => "unauthorized",
            Err(Failure::Unreachable(_)) => "unreachable",
            Err(Failure::NotDelivered(_) | Failure::Crashed(_)) => "not delivered",
            Err(Failure::Unavailable { .. }) => "unavailable",
            Err(Failure::TurnedAway { .. }) => "turned away",
            Err(Failure::Unconfirmed(_)) => "unconfirmed",
            Err(Failure::Unknown(_) | Failure::NotListed | Failure::MayPredateRestore) => "unknown",
            Err(Failure::ReportedError(_)) => "reported an error",
            Err(Failure::Contended(_)) => "contended",
            Err(Failure::NoDestination) => "nobody there",
            Err(Failure::StaleLookup) => "stale lookup",
        };
        assert_eq!(said, meaning, "{step:?}");
    }
    // Each was one request: nothing below the relay tries again.
    assert_eq!(erp.requests("POST").len(), 24);

    let gone = format!("http://{UNREACHABLE}/orders");
    let gateway = gateways()
        .open(&connection("webhook", &gone))
        .expect("it is well configured");
    let failure = gateway
        .send(&trial("webhook").delivery(MessageType::OrderCreated, 99))
        .await;
    assert!(
        matches!(failure, Err(Failure::NotDelivered(_))),
        "{failure:?}"
    );
}

#[actix_web::test]
async fn webhook_check_is_signed_and_explains_the_response() {
    let erp = FakeErp::start();
    erp.verify(SECRET.1);
    let with = |options: &str| {
        let webhook = Connection {
            options: options.to_owned(),
            ..connection("webhook", &erp.url())
        };
        gateways().open(&webhook).expect("it is well configured")
    };
    let (lookup, resend) = (with("{}"), with(r#"{"unknownOutcome":"resend"}"#));
    let now = trial("webhook").now;
    let well = lookup
        .ping(now)
        .await
        .expect("the ERP verifies, and lets us in");
    assert_snapshot!(well, @"the ERP is reachable (status 404 for an unknown order)");
    let asked = &erp.requests("GET")[0];
    assert_eq!(
        (asked.header("webhook-id"), asked.path.as_str()),
        ("msg_check", "/hooks/orders/check%2Fping")
    );
    let mut results = Vec::new();
    for step in [
        Step::Status(200),
        Step::Status(429),
        Step::Page(200),
        Step::Page(404),
        Step::Status(405),
        Step::Status(308),
        Step::Status(401),
        Step::Status(403),
        Step::Status(500),
        Step::Busy("1"),
        Step::Cut,
    ] {
        for (mode, gateway) in [("lookup", &lookup), ("resend", &resend)] {
            erp.script_lookups(&[step]);
            let said = gateway
                .ping(now)
                .await
                .map_err(|failure| failure.to_string());
            results.push(format!("{step:?}, {mode}: {said:?}"));
        }
    }
    assert_snapshot!(results.join("\n"), @r#"
    Status(200), lookup: Ok("the ERP is reachable (status 200 for an unknown order)")
    Status(200), resend: Ok("the ERP is reachable (status 200 for an unknown order)")
    Status(429), lookup: Err("the ERP returned 429: a message would fail now; check its log, and try again later")
    Status(429), resend: Err("the ERP returned 429: a message would fail now; check its log, and try again later")
    Page(200), lookup: Err("the ERP returned 200: got an HTML page instead of an API response; check the URL, and for a login or a firewall in front of the ERP. A receiver must respond to GET URL/REFERENCE without HTML, and Apache needs 'AllowEncodedSlashes NoDecode'")
    Page(200), resend: Err("the ERP returned 200: got an HTML page instead of an API response; check the URL, and for a login or a firewall in front of the ERP. A receiver must respond to GET URL/REFERENCE without HTML, and Apache needs 'AllowEncodedSlashes NoDecode'")
    Page(404), lookup: Err("the ERP returned 404: got an HTML page instead of an API response; check the URL, and for a login or a firewall in front of the ERP. A receiver must respond to GET URL/REFERENCE without HTML, and Apache needs 'AllowEncodedSlashes NoDecode'")
    Page(404), resend: Err("the ERP returned 404: got an HTML page instead of an API response; check the URL, and for a login or a firewall in front of the ERP. A receiver must respond to GET URL/REFERENCE without HTML, and Apache needs 'AllowEncodedSlashes NoDecode'")
    Status(405), lookup: Err("the ERP returned 405: a lookup must return 200 or 404; otherwise set --unknown-outcome to resend or hold")
    Status(405), resend: Ok("the ERP is reachable (status 405 for an unknown order)")
    Status(308), lookup: Err("the ERP returned 308: redirects are not followed; set the URL to the redirect's target")
    Status(308), resend: Err("the ERP returned 308: redirects are not followed; set the URL to the redirect's target")
    Status(401), lookup: Err("the ERP returned 401: the secret was rejected; check that both sides have the same secret and that their clocks agree, since the signature covers a timestamp")
    Status(401), resend: Err("the ERP returned 401: the secret was rejected; check that both sides have the same secret and that their clocks agree, since the signature covers a timestamp")
    Status(403), lookup: Err("the ERP returned 403: the secret was rejected; check that both sides have the same secret and that their clocks agree, since the signature covers a timestamp")
    Status(403), resend: Err("the ERP returned 403: the secret was rejected; check that both sides have the same secret and that their clocks agree, since the signature covers a timestamp")
    Status(500), lookup: Err("the ERP returned 500: server error; check its log")
    Status(500), resend: Err("the ERP returned 500: server error; check its log")
    Busy("1"), lookup: Err("the ERP returned 503: server error; check its log")
    Busy("1"), resend: Err("the ERP returned 503: server error; check its log")
    Cut, lookup: Err("the connection closed before the ERP's response was complete")
    Cut, resend: Err("the connection closed before the ERP's response was complete")
    "#);
    erp.verify("whsec_bm90IHRoZSBzZWNyZXQgdGhhdCB3ZSBob2xk");
    let rejected = lookup
        .ping(now)
        .await
        .map_err(|failure| failure.to_string());
    assert_snapshot!(rejected.unwrap_err(), @"the ERP returned 401: the secret was rejected; check that both sides have the same secret and that their clocks agree, since the signature covers a timestamp");
}

#[test]
fn cli_help_lists_gateway_options_and_defaults() {
    let run = |arguments: &[&str]| {
        let output = process::run(
            "sqlite://nowhere",
            &[&["erp", "set"], arguments].concat(),
            &[],
        );
        String::from_utf8([output.stdout, output.stderr].concat()).expect("it is text")
    };
    for (kind, option, said) in [
        ("webhook", "url <URL>", "[required]"),
        ("webhook", "secret-env <NAME>", "[required]"),
        ("tryton", "web-shop <ID>", "[required]"),
        ("odoo", "database <NAME>", "[required]"),
        ("odoo", "target <TARGET>", "[default: confirmed]"),
        (
            "webhook",
            "unknown-outcome <UNKNOWN_OUTCOME>",
            "[default: lookup]",
        ),
    ] {
        let help = run(&["--kind", kind, "-h"]);
        let help = help.split_whitespace().collect::<Vec<_>>().join(" ");
        let shown = help.split("--").find(|part| part.starts_with(option));
        assert!(
            shown.is_some_and(|shown| shown.contains(said)),
            "{option}: {help}"
        );
    }
    let rejected = run(&["--tenant", "acme", "--kind", "tryton"]);
    assert!(
        ["--url <URL>", "--secret-env <NAME>", "--web-shop <ID>"]
            .iter()
            .all(|needed| rejected.contains(needed)),
        "{rejected}"
    );
}

#[db_test(either)]
async fn cli_manages_a_connection_without_exposing_its_secret(world: World) {
    let erp = FakeErp::start();
    world.shop();
    let settings = [SECRET, ("ORDERS_ERP_ALLOW_PRIVATE", "on")];
    let run = |arguments: &[&str], settings: &[(&str, &str)]| {
        let output = process::run(world.database().url(), arguments, settings);
        let text = [output.stdout, output.stderr].concat();
        (
            output.status.success(),
            String::from_utf8(text).expect("it is text"),
        )
    };
    let url = erp.url();
    let set = [
        "erp",
        "set",
        "--tenant",
        "acme",
        "--kind",
        "webhook",
        "--url",
        &url,
        "--secret-env",
        SECRET.0,
    ];
    let (done, said) = run(&set, &settings);
    assert!(done, "{said}");
    assert_snapshot!(said, @"
    tenant 'acme' is connected to 'webhook'; 0 messages are pending
    restart the service if it was already running when ORDERS_SECRET_HOOK was set
    ");
    let (done, said) = run(&["erp", "check", "--tenant", "acme"], &settings);
    assert!(done, "{said}");
    assert_snapshot!(said, @"the ERP is reachable (status 404 for an unknown order)");
    // What an ERP says reaches a terminal as text.
    world.database().execute(
        "UPDATE connections SET paused_until = '2100-01-01 00:00:00', pause_reason = 'all is \u{1b}[2Jwell'",
    );
    erp.script_lookups(&[Step::Status(401)]);
    let (done, said) = run(&["erp", "check", "--tenant", "acme"], &settings);
    assert!(!done, "{said}");
    assert_snapshot!(masked(&said), @r"
    the circuit is open until [time]: all is \u{1b}[2Jwell
    order-service: the ERP returned 401: the secret was rejected; check that both sides have the same secret and that their clocks agree, since the signature covers a timestamp
    ");
    assert!(
        said.contains("all is \\u{1b}[2Jwell") && !said.contains('\u{1b}'),
        "{said}"
    );
    let rows = format!(
        "{:?}",
        world.rows("SELECT tenant_id, kind, url, secret_name, options FROM connections")
    );
    assert!(
        rows.contains(SECRET.0) && !rows.contains(SECRET.1),
        "{rows}"
    );

    let mut messages = Vec::new();
    for (arguments, settings) in [
        (&set[..], &settings[1..]),
        (&set, &settings[..1]),
        (&["erp", "check", "--tenant", "other"], &settings[..]),
        (
            &["erp", "set", "--tenant", "other", "--kind", "sandbox"],
            &settings,
        ),
        (
            &[
                "erp",
                "set",
                "--tenant",
                "acme",
                "--kind",
                "webhook",
                "--url",
                &url,
                "--secret-env",
                "HOME",
            ],
            &settings,
        ),
    ] {
        let (done, said) = run(arguments, settings);
        assert!(!done && !said.contains(SECRET.1), "{said}");
        messages.push(said);
    }
    assert_snapshot!(messages.concat(), @"
    order-service: the variable ORDERS_SECRET_HOOK is not set
    order-service: the URL must start with https://; http:// requires --allow-private
    order-service: there is no tenant 'other'; 'status' lists the tenants, and 'key add' creates one
    order-service: there is no tenant 'other'; 'status' lists the tenants, and 'key add' creates one
    order-service: --secret-env must name a variable that begins with ORDERS_SECRET_
    ");
    let tryton = |more: &'static [&'static str]| {
        let all = [
            "erp",
            "set",
            "--tenant",
            "acme",
            "--kind",
            "tryton",
            "--url",
            "https://erp.example/db",
            "--secret-env",
            SECRET.0,
            "--web-shop",
            "1",
        ];
        all.into_iter()
            .chain(more.iter().copied())
            .collect::<Vec<_>>()
    };
    let webhook_at = |url: &'static str| {
        vec![
            "erp",
            "set",
            "--tenant",
            "acme",
            "--kind",
            "webhook",
            "--url",
            url,
            "--secret-env",
            SECRET.0,
        ]
    };
    let sandbox = |more: &'static [&'static str]| {
        ["erp", "set", "--tenant", "acme", "--kind", "sandbox"]
            .into_iter()
            .chain(more.iter().copied())
            .collect::<Vec<_>>()
    };
    let mut messages = Vec::new();
    for (arguments, key) in [
        (webhook_at("https://user:topsecret@erp.example/o"), SECRET.1),
        (webhook_at("https://erp.example:0/o"), SECRET.1),
        (webhook_at("https://a..b/"), SECRET.1),
        (webhook_at("https://erp.example/o#frag"), SECRET.1),
        (webhook_at("https://erp.example/o"), ""),
        (tryton(&[]), ""),
        (tryton(&[]), "abc\ndef"),
        (tryton(&[]), "kľúč"),
        (tryton(&["--unit", "zz=0"]), SECRET.1),
        (tryton(&["--unit", "KGM=1", "--unit", "KGM=2"]), SECRET.1),
        (tryton(&["--tax", "19=0"]), SECRET.1),
        (tryton(&["--tax", "19=1", "--tax", "19=2"]), SECRET.1),
        (tryton(&["--tax", "19=1", "--tax", "19.0=2"]), SECRET.1),
        (tryton(&["--company", "0"]), SECRET.1),
        (tryton(&["--shipping-sku", " "]), SECRET.1),
        (tryton(&["--unknown-outcome", "hold"]), SECRET.1),
        (sandbox(&["--url", "https://erp.example"]), SECRET.1),
        (
            sandbox(&["--web-shop", "1", "--unknown-outcome", "lookup"]),
            SECRET.1,
        ),
    ] {
        let (done, said) = run(&arguments, &[(SECRET.0, key)]);
        assert!(
            !done && !said.contains("topsecret"),
            "{arguments:?}: {said}"
        );
        assert!(
            said.starts_with("error: ") || said.lines().count() == 1,
            "one line: {said}"
        );
        messages.extend(said.lines().next().map(str::to_owned));
    }
    assert_snapshot!(messages.join("\n"), @"
    order-service: the URL must not contain a username or password; use --secret-env
    order-service: the URL must not use port 0
    order-service: the URL has an invalid hostname or IP address
    order-service: the URL must not contain a fragment ('#')
    order-service: ORDERS_SECRET_HOOK must be the Base64 of 24 to 64 bytes, with an optional whsec_ prefix
    order-service: ORDERS_SECRET_HOOK is not a valid Tryton API key: expected non-empty ASCII without spaces
    order-service: ORDERS_SECRET_HOOK is not a valid Tryton API key: expected non-empty ASCII without spaces
    order-service: ORDERS_SECRET_HOOK is not a valid Tryton API key: expected non-empty ASCII without spaces
    order-service: 'ZZ' must be an ERP id of at least 1
    order-service: --unit names 'KGM' twice; remove one
    order-service: '19' must be an ERP id of at least 1
    order-service: --tax names '19' twice; remove one
    order-service: the rate 19 is given twice, also as 19.0; choose one tax for it
    error: invalid value '0' for '--company <ID>': 0 is not in 1..=4294967295
    order-service: the product code for 'shipping' must not be empty
    order-service: a connection of kind 'tryton' has no --unknown-outcome; omit it, or choose another kind
    order-service: a connection of kind 'sandbox' has no --url; omit it, or choose another kind
    order-service: a connection of kind 'sandbox' has no --unknown-outcome, --web-shop; omit it, or choose another kind
    ");
    let kept = world.rows("SELECT kind FROM connections");
    assert_eq!(
        kept,
        [json!({"kind": "webhook"})],
        "what was rejected has changed nothing"
    );
}

#[db_test(either)]
async fn gateway_options_are_stored_as_one_object(world: World) {
    world.shop();
    for (more, kept) in [
        (&["--kind", "webhook"][..], r#"{"unknownOutcome":"lookup"}"#),
        (
            &["--kind", "webhook", "--unknown-outcome", "hold"],
            r#"{"unknownOutcome":"hold"}"#,
        ),
        (
            &["--kind", "tryton", "--web-shop", "1"],
            r#"{"webShop":1,"target":"confirmed","payments":"note"}"#,
        ),
        (
            &[
                "--kind",
                "tryton",
                "--web-shop",
                "1",
                "--unit",
                "KGM=2",
                "--tax",
                "5.5=3",
                "--gift-card-sku",
                "GIFT",
            ],
            r#"{"webShop":1,"target":"confirmed","payments":"note","units":{"KGM":2},"taxes":{"5.5":3},"skus":{"gift_card":"GIFT"}}"#,
        ),
    ] {
        let set = [
            "erp",
            "set",
            "--tenant",
            "acme",
            "--url",
            "https://erp.example/db",
            "--secret-env",
            SECRET.0,
        ];
        let output = process::run(world.database().url(), &[&set, more].concat(), &[SECRET]);
        assert!(output.status.success(), "{more:?}: {output:?}");
        assert_eq!(
            world.rows("SELECT options FROM connections"),
            [json!({"options": kept})]
        );
    }
}
