//! The webhook endpoint: what is signed is stored before the response, and nothing else is stored.

use std::time::Duration;

use insta::assert_snapshot;
use order_service::connections::shop;
use order_service::db::Pool;
use serde_json::json;
use support::database::Dialect;
use support::db_test;
use support::process;
use support::relay::relay_config;
use support::scripted::Scripted;
use support::snapshot::masked;
use support::wait::eventually;
use support::woocommerce::{CHANNEL, Capture, SECRET, Woo};
use support::world::{TENANT, World};

use super::poll::{Api, KEY, connect, is_polled_soon};
use crate::outbox::relay::plans::assert_by_index;
use crate::server::retention::plans::{PLAN_OF, statements_of};

#[db_test]
async fn signed_webhook_is_stored_verbatim(world: World) {
    let shop = Woo::connect(&world);
    let capture = Capture::read("01b");
    shop.try_send(&capture).await.expect(200);
    let kept = world.rows("SELECT tenant_id, channel, external_order_id, topic, source, body FROM inbox_events WHERE due_at IS NOT NULL");
    let body = String::from_utf8(capture.body).expect("a shop sends text");
    assert_eq!(
        kept,
        [json!({
            "tenant_id": TENANT, "channel": CHANNEL, "external_order_id": "15", "topic": "order.created",
            "source": "webhook", "body": body,
        })]
    );
}

#[db_test]
async fn a_webhook_of_a_copy_of_the_shop_only_triggers_a_poll(world: World) {
    let shop = connect(&world, &Scripted::<Api>::start());
    world
        .database()
        .execute("UPDATE shops SET next_poll_at = '2999-01-01 00:00:00'");
    let mut cancel = Capture::signed("order.updated", &Capture::read("05e").json());
    cancel.headers.push((
        "X-WC-Webhook-Source".to_owned(),
        "https://staging.shop.example/".to_owned(),
    ));
    shop.try_send(&cancel).await.expect(200);
    assert_eq!(world.count("inbox_events"), 0);
    eventually(Duration::from_mins(1), "a poll", async || {
        is_polled_soon(&world).then_some(())
    })
    .await;
    shop.send("05e").await;
    assert_eq!(world.count("inbox_events"), 1, "the shop itself is heard");
    world.database().execute(
        "UPDATE shops SET poll_error = 'it answers 429', next_poll_at = '2999-01-01 00:00:00'",
    );
    shop.try_send(&cancel).await.expect(200);
    assert_eq!(
        world.count("inbox_events"),
        1,
        "a failed poll does not let the copy in"
    );
    let pool = Pool::single(
        &relay_config(world.database(), &[]).database,
        Duration::from_secs(10),
    );
    let (missed, shops) = (
        shop::Missed::default(),
        world.rows("SELECT path FROM shops"),
    );
    missed.add_when_healthy(shops[0]["path"].as_str().expect("it has an address"));
    missed.write(&pool).await.expect("the database answers");
    assert!(!is_polled_soon(&world), "the shop keeps its pause");
    // The poll that ends the fault may have begun before the webhook.
    world
        .database()
        .execute("UPDATE shops SET poll_error = NULL");
    eventually(Duration::from_mins(1), "a further poll", async || {
        is_polled_soon(&world).then_some(())
    })
    .await;
}

#[db_test]
async fn shop_set_clears_errors_of_old_settings(world: World) {
    Woo::connect(&world);
    world
        .database()
        .execute("UPDATE shops SET webhook_error = 'no variable', poll_error = 'no answer'");
    Woo::set_by_cli(&world, &[], &[]);
    assert_eq!(
        world.count("shops WHERE webhook_error IS NOT NULL AND poll_error IS NULL"),
        1,
        "no poll would find it again"
    );
    let api = Scripted::<Api>::start();
    let url = format!("http://{}", api.address());
    let options = ["--url", &url, "--allow-private", "--api-key-env", KEY.0];
    Woo::set_by_cli(&world, &options, &[KEY]);
    assert_eq!(world.count("shops WHERE webhook_error IS NULL"), 1);
}

#[db_test]
async fn sanitised_body_does_not_grow(world: World) {
    let shop = Woo::connect(&world);
    shop.try_send(&Capture::signed_bytes(
        "coupon.created",
        [0, 0xff].repeat(400_000),
    ))
    .await
    .expect(200);
    assert_eq!(
        world.rows("SELECT octet_length(body) AS bytes FROM inbox_events"),
        [json!({"bytes": 800_000})]
    );
}

#[db_test]
async fn a_ping_gets_200_and_stores_nothing(world: World) {
    let shop = Woo::connect(&world);
    let before = world.database().everything();
    let answer = shop.try_send(&Capture::read("00")).await.expect(200);
    assert_eq!(
        (answer.text().as_str(), world.database().everything()),
        ("", before)
    );
}

#[db_test]
async fn an_unsigned_webhook_is_rejected_and_stores_nothing(world: World) {
    let mut shop = Woo::connect(&world);
    let before = world.database().everything();
    let good = Capture::read("01b");
    let signed = |signature: &str| {
        let mut headers = good.headers.clone();
        headers.retain(|(name, _)| name != "X-WC-Webhook-Signature");
        headers.push(("X-WC-Webhook-Signature".to_owned(), signature.to_owned()));
        Capture {
            headers,
            body: good.body.clone(),
        }
    };
    let changed = Capture {
        body: [&good.body[..], b" "].concat(),
        ..good.clone()
    };
    let unsigned = Capture {
        headers: vec![good.headers[0].clone()],
        ..good.clone()
    };
    let almost_a_test_call = Capture {
        body: b"webhook_id=3&x=1".to_vec(),
        ..unsigned.clone()
    };
    let other = signed("QRO32yeC8QB7lK5gDc+SGAWjsX0P6OxYNgVwJOZYvkQ=");
    for capture in [
        changed,
        unsigned,
        almost_a_test_call,
        signed(""),
        signed("no Base64"),
        signed("38wg"),
        other,
    ] {
        assert_eq!(
            shop.try_send(&capture).await.expect(401).error(),
            "SignatureInvalid"
        );
    }
    let path = shop.path.clone();
    shop.path = format!("{}0", shop.path);
    assert_eq!(
        shop.try_send(&good).await.expect(404).error(),
        "RouteNotFound"
    );
    let faults = world.rows("SELECT webhook_error FROM shops");
    assert_snapshot!(faults[0]["webhook_error"].as_str().unwrap(), @"Invalid webhook signature. Set the secret of the shop's webhooks to the value of ORDERS_SECRET_WOO.");
    world
        .database()
        .execute("UPDATE shops SET webhook_error = NULL, webhook_error_since = NULL");
    assert_eq!(world.database().everything(), before);

    // This one schedules a poll in the background, which changes the row of the shop.
    shop.path = path;
    let large = Capture {
        body: vec![b' '; 1024 * 1024 + 1],
        ..good.clone()
    };
    assert_eq!(
        shop.try_send(&large).await.expect(413).error(),
        "PayloadTooLarge"
    );
    let (mut before, mut after) = (before, world.database().everything());
    before.remove("shops").expect("it is a table");
    after.remove("shops").expect("it is a table");
    assert_eq!(after, before);
}

#[db_test]
async fn an_unknown_path_costs_one_index_lookup(world: World) {
    Woo::connect(&world);
    if matches!(world.dialect(), Dialect::Postgres) {
        world
            .database()
            .execute(&format!("{PLAN_OF}; SET enable_seqscan = off"));
    }
    let asked = statements_of(world.database(), |db| {
        assert_eq!(shop::find_by_path(db, "guessed").expect("it works"), None);
    });
    assert_eq!(asked.len(), 1, "{asked:#?}");
    assert_by_index(world.database(), &asked[0], "shops_by_path");
}

#[db_test]
async fn shop_keeps_its_webhook_url_and_hides_its_secret(world: World) {
    let path = Woo::set_by_cli(&world, &[], &[]).path;
    let shop = Woo::set_by_cli(&world, &[], &[]);
    assert_eq!(shop.path, path);
    let place = ["--tenant", TENANT, "--channel", CHANNEL];
    let run = |arguments: &[&str]| {
        let output = process::run(world.database().url(), arguments, &[SECRET]);
        let text = |bytes| String::from_utf8(bytes).expect("it is text");
        (
            output.status.success(),
            text(output.stdout) + text(output.stderr).as_str(),
        )
    };
    assert!(run(&[&["shop", "pause"], &place[..]].concat()).0);
    let (_, list) = run(&["shop", "list"]);
    assert!(
        list.contains(&format!(
            "{TENANT}\t{CHANNEL}\twoocommerce\t{}\tpaused ",
            shop.path
        )),
        "{list}"
    );
    shop.send("01b").await;
    assert_eq!(
        world.count("inbox_events"),
        1,
        "a paused shop does not notice"
    );
    world
        .database()
        .execute("UPDATE shops SET next_poll_at = '2999-01-01 00:00:00'");
    assert!(run(&[&["shop", "resume"], &place[..]].concat()).0 && is_polled_soon(&world));
    assert!(run(&["shop", "list"]).1.contains("\tactive\t"));
    assert!(
        !world
            .database()
            .everything()
            .values()
            .flatten()
            .any(|row| row.contains("heslo"))
    );

    let set = |channel, secret| {
        run(&[
            "shop",
            "set",
            "--tenant",
            TENANT,
            "--kind",
            "woocommerce",
            "--channel",
            channel,
            "--secret-env",
            secret,
        ])
    };
    let mut messages = Vec::new();
    for (channel, secret) in [
        ("sklep ľ", SECRET.0),
        ("new", "PATH"),
        ("new", "ORDERS_SECRET_NEW"),
    ] {
        let (done, said) = set(channel, secret);
        assert!(!done, "{said}");
        messages.push(said.lines().next().unwrap().to_owned());
    }
    assert_snapshot!(masked(messages.join("\n")), @"
    order-service: --channel must have 1 to 64 visible ASCII characters, such as woocommerce/sk
    order-service: --secret-env must name a variable that begins with ORDERS_SECRET_
    order-service: the variable ORDERS_SECRET_NEW is not set. Add it to .env, such as ORDERS_SECRET_NEW=[id]
    ");
    assert_eq!(world.count("shops"), 1);
}
