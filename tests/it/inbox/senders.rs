//! Which sites' webhooks are applied if a shop has no API that could be asked instead.

use insta::assert_snapshot;
use serde_json::json;
use support::db_test;
use support::woocommerce::{Capture, Woo, inbox, work};
use support::world::{TENANT, World};

use super::poll::{order, poll};
use super::{close_all, codes, expire, has_only, text};

const LIVE: &str = "https://shop.example/";
const COPY: &str = "https://staging.shop.example/";

async fn send_from(world: &World, shop: &Woo, source: &str, number: usize, status: &str) {
    let mut sent = order(number, "2026-12-17T07:00:00");
    sent["status"] = json!(status);
    let mut webhook = Capture::signed("order.updated", &sent);
    let header = ("X-WC-Webhook-Source".to_owned(), source.to_owned());
    webhook.headers.push(header);

    shop.try_send(&webhook).await.expect(200);
    work(world, &inbox(world, &[])).await;
}

#[db_test(either)]
async fn a_shop_without_a_url_is_where_its_first_webhook_comes_from(world: World) {
    let shop = Woo::connect(&world);
    send_from(&world, &shop, "no address", 1, "processing").await;
    send_from(&world, &shop, LIVE, 2, "processing").await;
    send_from(&world, &shop, "http://www.shop.example", 3, "processing").await;
    assert_eq!((world.count("orders"), codes(&world).len()), (3, 0));

    for number in [3, 2, 3] {
        send_from(&world, &shop, COPY, number, "cancelled").await;
    }
    assert_eq!(world.count("orders WHERE status = 'accepted'"), 3);
    assert_snapshot!(text(&world), @"Orders from https://staging.shop.example/ are waiting, because that isn't the shop's address. The waiting orders have these IDs: 1003, 1002. If that's a test copy of the shop, choose Done, which discards them. If it's the real shop, choose Import, which accepts them and all later orders from there. 'shop show' lists the accepted addresses. To accept only one, run 'shop set' with that --url.");
}

#[db_test(either)]
async fn accepting_another_site_applies_what_it_has_sent(world: World) {
    let shop = Woo::connect(&world);
    send_from(&world, &shop, COPY, 1, "pending").await;
    send_from(&world, &shop, LIVE, 2, "processing").await;
    send_from(&world, &shop, "https://third.example/", 3, "processing").await;
    expire(&world);
    assert_eq!(world.count("orders"), 0);

    let desk = world.caller(TENANT, "anna", &["operations:read", "operations:manage"]);
    let issue = &world.rows(&format!(
        "SELECT issue_id FROM issues WHERE subject = '{LIVE}'"
    ))[0];
    let issue_id = issue["issue_id"].as_str().expect("an id");
    let path = format!("/v1/issues/{issue_id}/resolve");
    let take = json!({"outcome": "take"});
    desk.post(&path, "take", &take).await.expect(200);

    send_from(&world, &shop, LIVE, 4, "processing").await;
    assert_eq!(
        world.rows("SELECT external_order_id AS id FROM orders ORDER BY 1"),
        ["1002", "1004"].map(|id| json!({"id": id}))
    );
    assert!(has_only(&world, "webhook_from_other_site"), "the third");
}

#[db_test(either)]
async fn the_webhooks_of_a_known_copy_are_discarded(world: World) {
    let shop = Woo::set_by_cli(&world, &["--url", "https://shop.example"], &[]);
    poll(&world).await;
    assert_eq!(world.count("shops WHERE poll_error IS NULL"), 1);

    send_from(&world, &shop, "https://shop.example/qa/", 1, "processing").await;
    assert_eq!(world.count("inbox_events"), 1);

    close_all(&world);
    send_from(&world, &shop, "https://shop.example/qa/", 2, "processing").await;
    assert_eq!((world.count("inbox_events"), codes(&world).len()), (0, 0));
}

#[db_test(either)]
async fn a_new_url_replaces_the_accepted_sites_and_applies_its_webhooks(world: World) {
    let shop = Woo::connect(&world);
    send_from(&world, &shop, COPY, 1, "pending").await;

    Woo::set_by_cli(&world, &[], &[]);
    send_from(&world, &shop, LIVE, 2, "processing").await;
    assert_eq!(world.count("orders"), 0);

    Woo::set_by_cli(&world, &["--url", LIVE], &[]);
    assert_eq!(codes(&world).len(), 0);
    send_from(&world, &shop, COPY, 3, "processing").await;
    assert_eq!(world.count("orders WHERE external_order_id = '1002'"), 1);
    assert_eq!(world.count("orders"), 1);
}
