//! A relay is killed or stopped while sending a mail. The mail is never sent twice, and an unknown
//! outcome needs an operator.

use std::time::Duration;

use serde_json::json;

use super::{ask, order, outcomes, shop_with_mail, stands};
use support::database::Dialect;
use support::db_test;
use support::http::Caller;
use support::process::{Process, signal};
use support::relay::{FAST, ManualRelay, SECRET, end_leases, make_due, operation};
use support::smtp::{FakeSmtp, Phase, Step};
use support::transaction::OpenTransaction;
use support::wait::until;
use support::world::World;

const SOON: Duration = Duration::from_mins(3);

fn start(world: &World) -> Process {
    let settings: Vec<(&str, &str)> = FAST.iter().copied().chain([SECRET]).collect();
    Process::relay(world.database().url(), &settings)
}

/// After a crash the lease expires, and the next relay leaves the mail to an operator.
async fn the_next_relay_dead_letters_it(
    world: &World,
    shop: &Caller,
    message_id: &str,
    operation_id: &str,
) {
    end_leases(world);
    ManualRelay::new(world, &[]).drain(world).await;
    assert_eq!(
        stands(shop, message_id, operation_id).await,
        ("unresolved".into(), "unresolved".into())
    );
}

#[db_test(either)]
async fn killed_after_acceptance_and_before_the_reply(world: World) {
    let server = FakeSmtp::start();
    let shop = shop_with_mail(&world, &server);
    server.script(&[Step::AcceptThenHang]);
    let order_id = order(&shop, "1").await;
    let (message_id, operation_id) = ask(&shop, "m", &order_id, "order-confirmation").await;
    let relay = start(&world);
    server.wait_for_mails(1);
    relay.kill();
    the_next_relay_dead_letters_it(&world, &shop, &message_id, &operation_id).await;
    assert_eq!((server.mails().len(), server.conversations()), (1, 1));
    assert_eq!(
        outcomes(&operation(&shop, &operation_id).await),
        ["unknown", "unknown"]
    );
}

/// Who is killed cannot tell how far it got: the outcome is unknown, even if nothing was sent.
#[db_test(either)]
async fn killed_before_the_mail_was_sent(world: World) {
    let server = FakeSmtp::start();
    let shop = shop_with_mail(&world, &server);
    server.script(&[Step::Hang(Phase::Recipient)]);
    let order_id = order(&shop, "1").await;
    let (message_id, operation_id) = ask(&shop, "m", &order_id, "order-confirmation").await;
    let relay = start(&world);
    until(SOON, "the relay has asked the mail server", || {
        server.conversations() == 1
    });
    relay.kill();
    the_next_relay_dead_letters_it(&world, &shop, &message_id, &operation_id).await;
    assert_eq!((server.mails().len(), server.conversations()), (0, 1));
    let retry = format!("/v1/operations/{operation_id}/retry");
    shop.post(&retry, "r", &json!({})).await.expect(200);
    ManualRelay::new(&world, &[]).drain(&world).await;
    assert_eq!(
        stands(&shop, &message_id, &operation_id).await,
        ("sent".into(), "succeeded".into())
    );
    assert_eq!(server.mails().len(), 1);
}

#[db_test(either)]
async fn shutdown_leaves_an_unknown_outcome_only_after_the_content(world: World) {
    let server = FakeSmtp::start();
    let shop = shop_with_mail(&world, &server);
    server.script(&[Step::Hang(Phase::Recipient), Step::AcceptThenHang]);
    let order_id = order(&shop, "1").await;
    let (message_id, operation_id) = ask(&shop, "m", &order_id, "order-confirmation").await;
    for mails in [0, 1] {
        let relay = Process::relay(
            world.database().url(),
            &[&FAST[..], &[SECRET, ("ORDERS_DRAIN", "0s")]].concat(),
        );
        until(SOON, "the mail server hangs", || {
            (server.conversations(), server.mails().len()) == (mails + 1, mails)
        });
        assert!(relay.terminate().0.success());
        make_due(&world);
    }
    the_next_relay_dead_letters_it(&world, &shop, &message_id, &operation_id).await;
    assert_eq!(
        outcomes(&operation(&shop, &operation_id).await)[..2],
        ["not_delivered", "unknown"]
    );
    assert_eq!(server.mails().len(), 1);
}

/// An operator's approval covers one send, even if the relay crashes during it.
#[db_test(either)]
async fn killed_during_a_manual_resend(world: World) {
    let server = FakeSmtp::start();
    let shop = shop_with_mail(&world, &server);
    server.script(&[Step::AcceptThenCut, Step::AcceptThenHang]);
    let order_id = order(&shop, "1").await;
    let (message_id, operation_id) = ask(&shop, "m", &order_id, "order-confirmation").await;
    ManualRelay::new(&world, &[]).drain(&world).await;
    shop.post(
        &format!("/v1/operations/{operation_id}/retry"),
        "r",
        &json!({}),
    )
    .await
    .expect(200);
    let relay = start(&world);
    server.wait_for_mails(2);
    relay.kill();
    the_next_relay_dead_letters_it(&world, &shop, &message_id, &operation_id).await;
    assert_eq!((server.mails().len(), server.conversations()), (2, 2));
}

#[db_test]
async fn shutdown_waits_to_record_a_sent_mail(world: World) {
    let server = FakeSmtp::start();
    let shop = shop_with_mail(&world, &server);
    server.script(&[Step::Hang(Phase::Recipient)]);
    ask(&shop, "m", &order(&shop, "1").await, "order-confirmation").await;
    world.stop().await;
    let own = [SECRET, ("ORDERS_RELAY", "on"), ("ORDERS_DRAIN", "5m")];
    let mut service = world.process(&[&FAST[..], &own].concat());
    until(SOON, "the mail server hangs", || {
        server.conversations() == 1
    });
    let lock = OpenTransaction::begin(
        world.database(),
        if world.dialect() == Dialect::Postgres {
            "LOCK TABLE outbox"
        } else {
            "SELECT 1"
        },
    );
    assert!(signal("-TERM", service.id()));
    // The warning that shutdown is waiting for the database.
    service.until_logged("WARN  order_service_server::app::background]");
    lock.roll_back();
    assert!(service.wait().success());
    make_due(&world);
    ManualRelay::new(&world, &[]).drain(&world).await;
    assert_eq!(
        (
            server.mails().len(),
            world.count("attempts WHERE outcome = 'unknown'")
        ),
        (1, 0)
    );
}
