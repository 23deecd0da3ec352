//! The API key goes into a URL only if the operator says so.

use std::process::Output;

use super::poll::{Api, KEY, connect, order, poll};
use super::{codes, has_only, text};
use insta::assert_snapshot;
use support::db_test;
use support::process;
use support::relay::FAST;
use support::scripted::{Action, Scripted};
use support::woocommerce::{CHANNEL, SECRET};
use support::world::{TENANT, World};

/// Runs a subcommand of `shop` with the URL and the key of this shop.
fn run(world: &World, api: &Scripted<Api>, command: &str) -> Output {
    let command = format!(
        "shop {command} --tenant {TENANT} --channel {CHANNEL} --url http://{} --api-key-env {}",
        api.address(),
        KEY.0
    );
    let arguments: Vec<&str> = command.split(' ').collect();
    process::run(world.database().url(), &arguments, &[KEY, SECRET, FAST[0]])
}

/// Whether a URL has had a part of the key since the last call.
fn had_key_in_url(api: &Scripted<Api>) -> bool {
    let urls = api.with(|api| std::mem::take(&mut api.urls));
    assert_ne!(urls, [] as [String; 0]);
    urls.iter()
        .any(|url| url.contains("ck_1") || url.contains("cs_2"))
}

#[db_test(either)]
async fn no_url_has_the_key_until_the_operator_says_so(world: World) {
    let api = Scripted::<Api>::start();
    connect(&world, &api);
    api.with(|api| api.orders = vec![order(1, "2026-12-17T07:00:00")]);
    poll(&world).await;
    api.script("/wp-json/wc/v3/orders", &[Action::Reject]);
    poll(&world).await;
    assert_eq!(
        codes(&world),
        Vec::<String>::new(),
        "the header has arrived"
    );

    api.with(|api| {
        api.removes_header = true;
        api.orders.push(order(2, "2026-12-17T08:00:00"));
    });
    poll(&world).await;
    assert!(has_only(&world, "api_key_not_received") && text(&world).contains("--key-in-url"));

    let refused = run(
        &world,
        &api,
        "connect --public-url https://orders.example --dry-run",
    );
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success(), "{said}");
    assert_snapshot!(said, @"order-service: the shop responds with the status 401; its host removes the Authorization header, so the key does not arrive. Ideally, have the host pass that header through (Apache: CGIPassAuth On). Otherwise, add --key-in-url to 'shop connect', or to 'shop set' and 'shop notify'. The key then appears in every URL, so anyone who can read the shop's access logs can use it");
    assert!(!had_key_in_url(&api));

    // The choice outlasts a command that does not repeat it.
    let set = format!("set --kind woocommerce --secret-env {}", SECRET.0);
    for command in [format!("{set} --key-in-url"), set.clone()] {
        assert!(run(&world, &api, &command).status.success());
        poll(&world).await;
        assert_eq!((world.count("orders"), codes(&world)), (2, Vec::new()));
        assert!(had_key_in_url(&api));
    }

    assert!(
        run(&world, &api, &format!("{set} --key-in-url=false"))
            .status
            .success()
    );
    poll(&world).await;
    assert!(!had_key_in_url(&api));
}
