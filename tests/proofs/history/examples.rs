//! Tests the checker on hand-written histories, valid and invalid.

use super::checker::check;
use super::event::{Entry, Observed, Request, Scope, StoredResponse};

/// A call from one moment to another.
fn call(ask: Request, begin: u64, end: u64, heard: Observed) -> Entry {
    Entry {
        client: 0,
        ask,
        begin,
        end: Some((end, heard)),
    }
}

/// A call that never got a response.
fn lost(ask: Request, begin: u64) -> Entry {
    Entry {
        client: 0,
        ask,
        begin,
        end: None,
    }
}

fn scope(tenant: &'static str, key: &str) -> Scope {
    Scope {
        tenant,
        key: key.to_owned(),
    }
}

/// The order with the identity `web/1`, under this key.
fn create(key: &str) -> Request {
    Request::Create {
        scope: scope("acme", key),
        body: 1,
        identity: Some("web/1".to_owned()),
    }
}

/// Another order under this key, without an identity.
fn other(tenant: &'static str, key: &str) -> Request {
    Request::Create {
        scope: scope(tenant, key),
        body: 2,
        identity: None,
    }
}

fn list() -> Request {
    Request::List {
        tenant: "acme",
        identity: "web/1".to_owned(),
    }
}

fn look(key: &str) -> Request {
    Request::Look {
        scope: scope("acme", key),
    }
}

fn answer(order: &str, replayed: bool) -> StoredResponse {
    StoredResponse {
        order: order.to_owned(),
        text: format!("the order is {order}"),
        replayed,
    }
}

fn made(order: &str) -> Observed {
    Observed::Made(answer(order, false))
}

fn again(order: &str) -> Observed {
    Observed::Made(answer(order, true))
}

fn duplicate(order: &str, replayed: bool) -> Observed {
    Observed::Duplicate(answer(order, replayed))
}

fn orders(ids: &[&str]) -> Observed {
    Observed::Orders(ids.iter().map(|id| (*id).to_owned()).collect())
}

#[test]
fn accepts_valid_histories() {
    let known = Observed::Known;
    let histories = [
        ("nothing happens", vec![]),
        (
            "a replay",
            vec![
                call(create("a"), 0, 1, made("1")),
                call(create("a"), 2, 3, again("1")),
            ],
        ),
        (
            "concurrent requests, the later one first",
            vec![
                call(create("a"), 0, 9, again("1")),
                call(create("a"), 1, 8, made("1")),
            ],
        ),
        (
            "a lost response is replayed",
            vec![lost(create("a"), 0), call(create("a"), 5, 6, again("1"))],
        ),
        (
            "a lost request is made up for",
            vec![lost(create("a"), 0), call(create("a"), 5, 6, made("1"))],
        ),
        (
            "a lost request arrives late",
            vec![
                lost(create("a"), 0),
                call(list(), 1, 2, orders(&[])),
                call(list(), 3, 4, orders(&["1"])),
            ],
        ),
        (
            "a conflict",
            vec![
                call(create("a"), 0, 1, made("1")),
                call(other("acme", "a"), 2, 3, Observed::Conflict),
            ],
        ),
        (
            "a duplicate",
            vec![
                call(create("a"), 0, 1, made("1")),
                call(create("b"), 2, 3, duplicate("1", false)),
            ],
        ),
        (
            "two tenants, one key",
            vec![
                call(create("a"), 0, 1, made("1")),
                call(other("other", "a"), 2, 3, made("2")),
            ],
        ),
        (
            "at work",
            vec![
                call(create("a"), 0, 9, made("1")),
                call(create("a"), 1, 2, Observed::InProgress),
            ],
        ),
        (
            "a key is known from its commit on",
            vec![
                call(look("a"), 0, 1, known(false)),
                call(create("a"), 0, 5, made("1")),
                call(look("a"), 2, 3, known(true)),
            ],
        ),
    ];
    for (name, history) in histories {
        assert!(
            check(&history).is_ok(),
            "{name}: {}",
            check(&history).unwrap_err()
        );
    }
}

#[test]
fn rejects_invalid_histories() {
    let first = || call(create("a"), 0, 1, made("1"));
    let known = Observed::Known;
    let changed = Observed::Made(StoredResponse {
        text: "otherwise".to_owned(),
        ..answer("1", true)
    });
    let histories = [
        (
            "two effects under one key",
            vec![first(), call(create("a"), 2, 3, made("2"))],
        ),
        (
            "two concurrent requests, two effects",
            vec![
                call(other("acme", "a"), 0, 9, made("1")),
                call(other("acme", "a"), 1, 8, made("2")),
            ],
        ),
        (
            "a replay before the first",
            vec![
                call(create("a"), 0, 1, again("1")),
                call(create("a"), 2, 3, made("1")),
            ],
        ),
        (
            "a replay of nothing",
            vec![call(create("a"), 0, 1, again("1"))],
        ),
        (
            "a replay of another order",
            vec![first(), call(create("a"), 2, 3, again("2"))],
        ),
        (
            "a replay in other words",
            vec![first(), call(create("a"), 2, 3, changed)],
        ),
        (
            "the other payload is executed",
            vec![first(), call(other("acme", "a"), 2, 3, made("2"))],
        ),
        (
            "the other body gets the record",
            vec![first(), call(other("acme", "a"), 2, 3, again("1"))],
        ),
        (
            "a conflict with nothing",
            vec![call(create("a"), 0, 1, Observed::Conflict)],
        ),
        (
            "a mistake of the service",
            vec![call(create("a"), 0, 1, Observed::Other("500".to_owned()))],
        ),
        (
            "a conflict with itself",
            vec![first(), call(create("a"), 2, 3, Observed::Conflict)],
        ),
        (
            "two orders of one identity",
            vec![first(), call(create("b"), 2, 3, made("2"))],
        ),
        (
            "a duplicate of nothing",
            vec![call(create("a"), 0, 1, duplicate("1", false))],
        ),
        (
            "a duplicate of another order",
            vec![first(), call(create("b"), 2, 3, duplicate("2", false))],
        ),
        (
            "a rejection that became an order",
            vec![
                first(),
                call(create("b"), 2, 3, duplicate("1", false)),
                call(create("b"), 4, 5, again("2")),
            ],
        ),
        (
            "another tenant's record",
            vec![first(), call(other("other", "a"), 2, 3, again("1"))],
        ),
        (
            "another tenant's conflict",
            vec![first(), call(other("other", "a"), 2, 3, Observed::Conflict)],
        ),
        (
            "two keys, one order",
            vec![
                call(other("acme", "a"), 0, 1, made("1")),
                call(other("acme", "b"), 2, 3, made("1")),
            ],
        ),
        (
            "one's own write is not there",
            vec![first(), call(list(), 2, 3, orders(&[]))],
        ),
        (
            "an order is there twice",
            vec![first(), call(list(), 2, 3, orders(&["1", "2"]))],
        ),
        (
            "an order goes away again",
            vec![
                lost(create("a"), 0),
                call(list(), 1, 2, orders(&["1"])),
                call(list(), 3, 4, orders(&[])),
            ],
        ),
        (
            "a lost response is learned twice",
            vec![
                lost(create("a"), 0),
                call(create("a"), 1, 2, again("1")),
                call(create("a"), 3, 4, again("2")),
            ],
        ),
        (
            "the list and the replay name two orders",
            vec![
                lost(create("a"), 0),
                call(list(), 1, 2, orders(&["1"])),
                call(create("a"), 3, 4, again("2")),
            ],
        ),
        (
            "a key is not known after its response",
            vec![first(), call(look("a"), 2, 3, known(false))],
        ),
        (
            "a key is known before it was sent",
            vec![
                call(look("a"), 0, 1, known(true)),
                call(create("a"), 2, 3, made("1")),
            ],
        ),
    ];
    for (name, history) in histories {
        assert!(check(&history).is_err(), "accepted: {name}");
    }
}
