//! A relay that is killed with -9 while it sends a mail: the mail is not sent twice, and a person sees what is in doubt.

use std::time::Duration;

use serde_json::json;

use super::{ask, order, outcomes, shop_with_mail, stands};
use support::database::Dialect;
use support::http::Caller;
use support::process::{Process, signal};
use support::relay::{FAST, HandRelay, SECRET, end_leases, make_due, operation};
use support::rival::Rival;
use support::smtp::{FakeSmtp, Moment, Step};
use support::wait::until;
use support::world::{World, on_both_databases};

const SOON: Duration = Duration::from_mins(3);

fn start(world: &World) -> Process {
    let settings: Vec<(&str, &str)> = FAST.iter().copied().chain([SECRET]).collect();
    Process::relay(world.database().url(), &settings)
}

/// After the death of a relay: time passes, another one comes, and leaves it to a person.
async fn the_next_relay_asks_a_person(world: &World, shop: &Caller, names: (&str, &str)) {
    end_leases(world);
    HandRelay::new(world, &[]).drain(world).await;
    assert_eq!(stands(shop, names).await, ("unresolved".into(), "unresolved".into()));
}

on_both_databases! {
    async fn after_the_mail_was_taken_and_before_the_answer(world: World) {
        let server = FakeSmtp::start();
        let shop = shop_with_mail(&world, &server);
        server.script(&[Step::AcceptThenHang]);
        let order_id = order(&shop, "1").await;
        let (message_id, operation_id) = ask(&shop, "m", &order_id, "order-confirmation").await;
        let relay = start(&world);
        server.wait_for_mails(1);
        relay.kill();
        the_next_relay_asks_a_person(&world, &shop, (&message_id, &operation_id)).await;
        assert_eq!((server.mails().len(), server.conversations()), (1, 1));
        assert_eq!(outcomes(&operation(&shop, &operation_id).await), ["unknown", "unknown"]);
    }

    /// Who is killed cannot tell how far it got: it is a doubt, even if nothing was sent.
    async fn before_the_mail_was_sent(world: World) {
        let server = FakeSmtp::start();
        let shop = shop_with_mail(&world, &server);
        server.script(&[Step::Hang(Moment::Recipient)]);
        let order_id = order(&shop, "1").await;
        let (message_id, operation_id) = ask(&shop, "m", &order_id, "order-confirmation").await;
        let relay = start(&world);
        until(SOON, "the relay has asked the mail server", || server.conversations() == 1);
        relay.kill();
        the_next_relay_asks_a_person(&world, &shop, (&message_id, &operation_id)).await;
        assert_eq!((server.mails().len(), server.conversations()), (0, 1));
        let retry = format!("/v1/operations/{operation_id}/retry");
        shop.post(&retry, "r", &json!({})).await.expect(200);
        HandRelay::new(&world, &[]).drain(&world).await;
        assert_eq!(stands(&shop, (&message_id, &operation_id)).await, ("sent".into(), "succeeded".into()));
        assert_eq!(server.mails().len(), 1);
    }

    async fn a_stop_leaves_a_doubt_only_after_the_mail_was_sent(world: World) {
        let server = FakeSmtp::start();
        let shop = shop_with_mail(&world, &server);
        server.script(&[Step::Hang(Moment::Recipient), Step::AcceptThenHang]);
        let order_id = order(&shop, "1").await;
        let (message_id, operation_id) = ask(&shop, "m", &order_id, "order-confirmation").await;
        for mails in [0, 1] {
            let relay = Process::relay(world.database().url(), &[&FAST[..], &[SECRET, ("ORDERS_DRAIN", "0s")]].concat());
            until(SOON, "the mail server hangs", || (server.conversations(), server.mails().len()) == (mails + 1, mails));
            assert!(relay.terminate().0.success());
            make_due(&world);
        }
        the_next_relay_asks_a_person(&world, &shop, (&message_id, &operation_id)).await;
        assert_eq!(outcomes(&operation(&shop, &operation_id).await)[..2], ["not_delivered", "unknown"]);
        assert_eq!(server.mails().len(), 1);
    }

    async fn a_stop_waits_for_the_database_to_record_what_nobody_could_look_up(world: World) {
        let server = FakeSmtp::start();
        let shop = shop_with_mail(&world, &server);
        server.script(&[Step::Hang(Moment::Recipient)]);
        ask(&shop, "m", &order(&shop, "1").await, "order-confirmation").await;
        world.stop().await;
        let own = [SECRET, ("ORDERS_RELAY", "on"), ("ORDERS_DRAIN", "5m")];
        let mut service = world.process(&[&FAST[..], &own].concat());
        until(SOON, "the mail server hangs", || server.conversations() == 1);
        let lock = Rival::begin(world.database(), if world.dialect() == Dialect::Postgres { "LOCK TABLE outbox" } else { "SELECT 1" });
        assert!(signal("-TERM", service.id()));
        service.until_logged("the stop waits for the database");
        lock.roll_back();
        assert!(service.wait().success());
        make_due(&world);
        HandRelay::new(&world, &[]).drain(&world).await;
        assert_eq!((server.mails().len(), world.count("attempts WHERE outcome = 'unknown'")), (1, 0));
    }

    /// The word of a person is for one mail: a relay that dies over it has used it.
    async fn while_it_sends_again_what_a_person_wanted_sent_again(world: World) {
        let server = FakeSmtp::start();
        let shop = shop_with_mail(&world, &server);
        server.script(&[Step::AcceptThenCut, Step::AcceptThenHang]);
        let order_id = order(&shop, "1").await;
        let (message_id, operation_id) = ask(&shop, "m", &order_id, "order-confirmation").await;
        HandRelay::new(&world, &[]).drain(&world).await;
        shop.post(&format!("/v1/operations/{operation_id}/retry"), "r", &json!({})).await.expect(200);
        let relay = start(&world);
        server.wait_for_mails(2);
        relay.kill();
        the_next_relay_asks_a_person(&world, &shop, (&message_id, &operation_id)).await;
        assert_eq!((server.mails().len(), server.conversations()), (2, 2));
    }
}
