//! Shops with caches, translations, rate limits and plugins that set quantities.

use insta::assert_snapshot;
use serde_json::json;

use super::Fixture;
use super::fakes::WRITE;
use support::db_test;
use support::scripted::Action;
use support::world::World;

#[db_test(either)]
async fn a_cached_quantity_gets_its_delta_once_and_an_issue(world: World) {
    let fixture = Fixture::new(&world, 58, 78);
    fixture
        .store
        .with(|store| store.cached = Some(store.products.clone()));
    fixture.store.script(WRITE, &[Action::ExecuteThenCut]);
    fixture.round().await;
    assert_eq!(fixture.round().await, None);
    assert_snapshot!(fixture.round().await.unwrap(), @"the shop does not show the quantities that it has confirmed (1 in all); see the issue");
    assert_eq!(
        (fixture.quantity(1), fixture.store.with(|store| store.peak)),
        (78, 78)
    );
    assert_eq!(fixture.issues(), ["stock_rejected"]);

    for figure in [58, 10] {
        fixture
            .erp
            .with(|erp| erp.on_hand.insert("ABC".to_owned(), figure));
        fixture.round().await;
        assert_eq!(fixture.quantity(1), figure);
    }
    fixture.store.with(|store| store.cached = None);
    assert_eq!((fixture.round().await, fixture.issues()), (None, vec![]));
}

#[db_test(either)]
async fn a_response_above_the_figure_is_corrected_at_once(world: World) {
    let fixture = Fixture::new(&world, 58, 78);
    fixture.store.with(|store| {
        store.cached = Some(store.products.clone());
        store.set(1, 70);
    });
    assert_eq!((fixture.round().await, fixture.quantity(1)), (None, 78));
}

#[db_test(either)]
async fn a_quantity_that_keeps_coming_back_is_an_issue(world: World) {
    let fixture = Fixture::new(&world, 9, 0);
    fixture
        .store
        .with(|store| store.after_batch = Some(|store| store.set(1, 9)));
    for is_reported in [false, false, true] {
        assert_eq!(fixture.round().await.is_some(), is_reported);
    }
    assert_eq!(fixture.issues(), ["stock_rejected"]);
}

#[db_test(either)]
async fn translations_are_changed_once(world: World) {
    let fixture = Fixture::new(&world, 0, 5);
    fixture.store.with(|store| {
        store.add_with(1, "ABC", &json!({"lang": "en"}));
        store.add_with(2, "ABC", &json!({"lang": "de"}));
    });
    assert_eq!(
        (fixture.round().await, [1, 2].map(|id| fixture.quantity(id))),
        (None, [5, 0])
    );
    // This shop has not copied the quantity.
    assert_eq!(
        (fixture.round().await, [1, 2].map(|id| fixture.quantity(id))),
        (None, [5, 0])
    );
    assert_eq!(fixture.issues(), ["stock_unknown"]);
    fixture.store.with(|store| store.set(2, 5));
    assert_eq!(
        (fixture.round().await, fixture.store.requests(WRITE)),
        (None, 1)
    );
    assert_eq!(fixture.issues(), [] as [serde_json::Value; 0]);
}

#[db_test(either)]
async fn a_round_waits_out_a_rate_limit(world: World) {
    let fixture = Fixture::new(&world, 0, 5);
    fixture.store.script("products", &[Action::Page(429)]);
    fixture.store.script(WRITE, &[Action::Page(429)]);
    assert_eq!((fixture.round().await, fixture.quantity(1)), (None, 5));
}
