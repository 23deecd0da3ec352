//! Who may know whom: the rooms of the service from the top to the bottom, and the crates each of them may use.

use super::source::{Mention, Source};
use super::{Fault, Rule, Scope};

/// Every room and its height. A room uses rooms below it and itself; rooms of one height do not know each other.
const HEIGHTS: &[(&str, u8)] = &[
    ("main", 18),
    ("cli", 17),
    ("app", 16),
    // It answers by the same means as the API, and tells the same.
    ("desk", 15),
    ("api", 14),
    ("inbox", 14),
    ("erp_sync", 14),
    ("retention", 14),
    ("collector", 14),
    // Tries the keys of every command.
    ("search", 13),
    ("commands", 12),
    ("reconcile", 11),
    // What forgets a key and what erases a customer: both know the two rooms below them.
    ("key_expiry", 11),
    ("erase", 11),
    // What the edge and the desk tell of an order.
    ("history", 11),
    ("issues", 11),
    // What the end of a message does to its order ends the operation, too.
    ("outbox", 10),
    ("tx", 9),
    ("idempotency", 8),
    ("connectors", 7),
    ("shop", 7),
    ("connection", 6),
    ("store", 5),
    ("message", 5),
    ("api_key", 4),
    ("limits", 4),
    ("db", 3),
    ("logging", 3),
    ("config", 2),
    ("metrics", 2),
    ("worker", 2),
    ("precondition", 2),
    ("problem", 1),
];

const EDGE: &[&str] = &["main", "cli", "app", "desk", "api"];
/// There is no layer of repositories: a read of the API is a query where it is answered.
const STORAGE: &[&str] = &[
    "db",
    "api_key",
    "shop",
    "store",
    "message",
    "connection",
    "idempotency",
    "outbox",
    "reconcile",
    "key_expiry",
    "erase",
    "history",
    "search",
    "commands",
    "desk",
    "api",
    "retention",
    "collector",
];

/// Crates by the beginning of their name, and the rooms they stay in.
const CRATES: &[(&str, &[&str])] = &[
    ("actix", EDGE),
    ("utoipa", EDGE),
    ("odoo", &["connectors"]),
    ("tryton", &["connectors"]),
    ("smtp", &["connectors"]),
    ("minijinja", &["message"]),
    ("askama", &["desk"]),
    ("diesel", STORAGE),
    ("r2d2", STORAGE),
    ("dotenvy", &["main", "config"]),
];

pub const RULES: &[Rule] = &[
    Rule {
        name: "dependencies run one way",
        scope: Scope::Service,
        check: upward_uses,
        bad: &[
            ("src/db.rs", "use crate::idempotency::claim;"),
            ("src/problem.rs", "use crate::db;"),
            ("src/outbox/relay.rs", "use crate::{db::Db, api::body};"),
            ("src/store/line.rs", "fn f() { super::super::outbox::append(); }"),
            ("src/outbox.rs", "stamp!(db, { crate::commands::run() });"),
            ("src/somewhere.rs", "fn f() {}"),
            ("src/api.rs", "use crate::Db;"),
        ],
        good: &[
            ("src/idempotency/claim.rs", "use crate::db::Db; use super::key; use crate::{json, order};"),
            ("src/store.rs", "use crate::money::Amount; mod line { use super::super::json; }"),
            ("src/main.rs", "use order_service::app::App;"),
        ],
    },
    Rule {
        name: "a crate stays in its rooms",
        scope: Scope::Service,
        check: crates_out_of_place,
        bad: &[
            ("src/commands/order.rs", "use actix_web::web;"),
            ("src/problem.rs", "#[derive(utoipa::ToSchema)] struct A;"),
            ("crates/odoo/src/lib.rs", "use diesel::prelude::*;"),
            ("src/outbox/relay.rs", "use odoo::OdooDriver;"),
        ],
        good: &[
            ("src/api/orders.rs", "use actix_web::web;"),
            ("src/db/pool.rs", "use {diesel::Connection, r2d2::Pool};"),
        ],
    },
    Rule {
        name: "no binary floats, which change numbers",
        scope: Scope::Service,
        check: |file| {
            let found =
                |mention: &Mention| mention.names.iter().any(|name| ["f32", "f64", "as_f64"].contains(&name.as_str()));
            unless_in(file, &["metrics"], found, "use rust_decimal::Decimal, or an integer of a smaller unit")
        },
        bad: &[("src/money.rs", "fn f(a: f64) {}"), ("src/json.rs", "fn f(v: V) { v.as_f64(); }")],
        good: &[("src/metrics.rs", "fn f(seconds: f64) {}")],
    },
];

fn height(room: &str) -> Option<u8> {
    HEIGHTS.iter().find(|(name, _)| *name == room).map(|(_, height)| *height)
}

fn upward_uses(file: &Source) -> Vec<Fault> {
    let room = file.room();
    // Cargo enforces the direction of dependencies between crates.
    if room == "lib" || room == "crates" {
        return Vec::new();
    }
    let Some(own) = height(room) else {
        return vec![Fault { line: 1, advice: format!("give the room `{room}` a height in tests/it/tidy/layers.rs") }];
    };
    let mut faults = Vec::new();
    for mention in file.mentions.iter().filter(|mention| mention.names[0] == "crate" && mention.names.len() > 1) {
        let other = mention.names[1].as_str();
        let advice = match height(other) {
            _ if other == room => continue,
            Some(theirs) if theirs < own => continue,
            Some(_) => format!("`{room}` must not know `{other}`"),
            // Macros are of the whole crate; a type is of a room.
            None if other.starts_with(char::is_uppercase) => format!("name the room that `{other}` is in"),
            None => continue,
        };
        faults.push(Fault { line: mention.line, advice });
    }
    faults
}

fn crates_out_of_place(file: &Source) -> Vec<Fault> {
    let place = |(prefix, rooms): &(&str, &[&str])| {
        let found = |mention: &Mention| mention.names.len() > 1 && mention.names[0].starts_with(prefix);
        unless_in(file, rooms, found, &format!("only {} may use it", rooms.join(", ")))
    };
    CRATES.iter().flat_map(place).collect()
}

/// A fault for every mention found, unless the file is in one of the rooms.
fn unless_in(file: &Source, rooms: &[&str], found: impl Fn(&Mention) -> bool, advice: &str) -> Vec<Fault> {
    if rooms.contains(&file.room()) {
        return Vec::new();
    }
    let faults = file.mentions.iter().filter(|mention| found(mention));
    faults.map(|mention| Fault { line: mention.line, advice: format!("`{}`: {advice}", mention.text()) }).collect()
}
