//! Layering rules: which top-level modules may depend on which, and on which external crates.

use super::source::{Mention, Source};
use super::{Rule, Scope, Violation};

/// A module may use only itself and those after it, so there are no cycles.
const LAYERS: &[&str] = &[
    "main",
    "cli",
    "app",
    "desk",
    "api",
    "workers",
    "commands",
    "order",
    "issues",
    "outbox",
    "connectors",
    "idempotency",
    "store",
    "db",
    "telemetry",
    "config",
    "problem",
    "id",
];

/// The modules of the Odoo connector, under the same rule.
const ODOO_LAYERS: &[&str] = &[
    "lib",
    "cancel",
    "amend",
    "bookkeeping",
    "changes",
    "export",
    "payment",
    "prices",
    "stock",
    "setup",
    "read",
    "revenue",
    "rounding",
    "mapping",
    "master_data",
    "period",
    "posting",
    "lock",
    "log_note",
    "lookup",
    "rights",
    "session",
    "failure",
    "api",
    "totals",
    "instructions",
    "warning",
    "external_id",
    "options",
    "record",
];

const EDGE: &[&str] = &["main", "cli", "app", "desk", "api"];
/// The modules that may use Diesel. There is no repository layer: a read handler has its own query.
const STORAGE: &[&str] = &[
    "desk",
    "api",
    "workers",
    "commands",
    "order",
    "issues",
    "outbox",
    "idempotency",
    "store",
    "db",
    "id",
];

/// Crates by name prefix, and the modules that may use them.
const CRATES: &[(&str, &[&str])] = &[
    ("actix", EDGE),
    ("utoipa", EDGE),
    ("odoo", &["connectors"]),
    ("tryton", &["connectors"]),
    ("smtp", &["connectors"]),
    ("minijinja", &["store"]),
    ("askama", &["desk"]),
    ("diesel", STORAGE),
    ("r2d2", STORAGE),
    ("opentelemetry", &["telemetry"]),
    ("dotenvy", &["main", "config"]),
];

const STATUS_WRITER: &str = "src/store/order/state.rs";

pub const RULES: &[Rule] = &[
    Rule {
        name: "dependencies run one way",
        scope: Scope::Service,
        check: upward_uses,
        bad: &[
            ("src/db/mod.rs", "use crate::idempotency::claim;"),
            ("src/problem.rs", "use crate::db;"),
            ("src/workers/relay.rs", "use crate::{db::Db, api::body};"),
            (
                "src/store/line.rs",
                "fn f() { super::super::outbox::append(); }",
            ),
            ("src/store/mod.rs", "use super::outbox;"),
            (
                "src/outbox/mod.rs",
                "stamp!(db, { crate::commands::run() });",
            ),
            ("src/somewhere.rs", "fn f() {}"),
            ("src/api/mod.rs", "use crate::Db;"),
        ],
        good: &[
            (
                "src/idempotency/claim.rs",
                "use crate::db::Db; use super::key; use crate::{json, store};",
            ),
            (
                "src/store/mod.rs",
                "use crate::money::Amount; mod line { use super::super::json; }",
            ),
            ("src/main.rs", "use order_service::app::App;"),
        ],
    },
    Rule {
        name: "the Odoo connector has no import cycle",
        scope: Scope::Service,
        check: upward_uses_in_odoo,
        bad: &[
            ("crates/odoo/src/read.rs", "use crate::amend::Goal;"),
            ("crates/odoo/src/api.rs", "use super::session::Session;"),
            ("crates/odoo/src/api/rpc.rs", "use crate::{record, lookup};"),
            (
                "crates/odoo/src/read/money.rs",
                "fn f() { super::super::payment::memo(); }",
            ),
            ("crates/odoo/src/stock.rs", "use crate::Odoo;"),
            ("crates/odoo/src/somewhere.rs", "fn f() {}"),
        ],
        good: &[
            (
                "crates/odoo/src/amend/lines.rs",
                "use super::goal::Goal; use crate::{read, record::SALE}; pub(crate) fn f() {}",
            ),
            ("crates/odoo/src/lib.rs", "use crate::amend;"),
            ("crates/tryton/src/api.rs", "use crate::Tryton;"),
        ],
    },
    Rule {
        name: "a crate stays in its modules",
        scope: Scope::Service,
        check: crates_out_of_place,
        bad: &[
            ("src/commands/order.rs", "use actix_web::web;"),
            ("src/problem.rs", "#[derive(utoipa::ToSchema)] struct A;"),
            ("crates/odoo/src/lib.rs", "use diesel::prelude::*;"),
            ("src/workers/relay.rs", "use odoo::OdooDriver;"),
        ],
        good: &[
            ("src/api/orders.rs", "use actix_web::web;"),
            ("src/db/pool.rs", "use {diesel::Connection, r2d2::Pool};"),
        ],
    },
    Rule {
        name: "one file writes an order's status",
        scope: Scope::Service,
        check: status_writes,
        bad: &[(
            "src/commands/cancel_order.rs",
            "fn f() { update.set((orders::status.eq(Status::Cancelled), now)); }",
        )],
        good: &[
            (
                STATUS_WRITER,
                "fn f() { update.set(orders::status.eq(status)); }",
            ),
            (
                "src/api/orders.rs",
                "fn f() { orders::table.filter(orders::status.eq(status)); }",
            ),
        ],
    },
    Rule {
        name: "no binary floats, which change numbers",
        scope: Scope::Service,
        check: |file| {
            let found = |mention: &Mention| {
                mention
                    .names
                    .iter()
                    .any(|name| ["f32", "f64", "as_f64"].contains(&name.as_str()))
            };
            unless_in(
                file,
                &["telemetry"],
                found,
                "use rust_decimal::Decimal, or an integer of a smaller unit",
            )
        },
        bad: &[
            ("src/money.rs", "fn f(a: f64) {}"),
            ("src/json.rs", "fn f(v: V) { v.as_f64(); }"),
        ],
        good: &[("src/telemetry/metrics.rs", "fn f(seconds: f64) {}")],
    },
];

fn layer(module: &str) -> Option<usize> {
    LAYERS.iter().position(|name| *name == module)
}

fn upward_uses(file: &Source) -> Vec<Violation> {
    let module = file.module();
    // Cargo enforces the direction of dependencies between crates.
    if module == "lib" || module == "crates" {
        return Vec::new();
    }
    let Some(own) = layer(module) else {
        return vec![Violation {
            line: 1,
            advice: format!("give the module `{module}` a layer in tests/it/tidy/layers.rs"),
        }];
    };
    let mut violations = Vec::new();
    for mention in file
        .mentions
        .iter()
        .filter(|mention| mention.names[0] == "crate" && mention.names.len() > 1)
    {
        let other = mention.names[1].as_str();
        let advice = match layer(other) {
            Some(theirs) if theirs >= own => continue,
            Some(_) => format!("`{module}` must not depend on `{other}`"),
            // Macros are exported at the crate root; types must be named through their module.
            None if other.starts_with(char::is_uppercase) => {
                format!("name the module that `{other}` is in")
            }
            None => continue,
        };
        violations.push(Violation {
            line: mention.line,
            advice,
        });
    }
    violations
}

fn upward_uses_in_odoo(file: &Source) -> Vec<Violation> {
    let Some(path) = file.path.strip_prefix("crates/odoo/src/") else {
        return Vec::new();
    };
    let module = path.split(['/', '.']).next().unwrap_or_default();
    let Some(own) = ODOO_LAYERS.iter().position(|name| *name == module) else {
        return vec![Violation {
            line: 1,
            advice: format!("give the module `{module}` a layer in tests/it/tidy/layers.rs"),
        }];
    };

    let mut violations = Vec::new();
    for mention in &file.mentions {
        // A path with `super` is resolved from the root of the repository, and not of the crate.
        let names: Vec<&str> = mention.names.iter().map(String::as_str).collect();
        let (["crate", "crates", "odoo", "src", other, ..] | ["crate", other, ..]) = names[..]
        else {
            continue;
        };

        if !ODOO_LAYERS[own..].contains(&other) {
            violations.push(Violation {
                line: mention.line,
                advice: format!("`{module}` must not depend on `{other}`"),
            });
        }
    }
    violations
}

fn crates_out_of_place(file: &Source) -> Vec<Violation> {
    let place = |(prefix, modules): &(&str, &[&str])| {
        let found =
            |mention: &Mention| mention.names.len() > 1 && mention.names[0].starts_with(prefix);
        unless_in(
            file,
            modules,
            found,
            &format!("only {} may use it", modules.join(", ")),
        )
    };
    CRATES.iter().flat_map(place).collect()
}

/// Diesel assigns and compares with the same `eq`, so any use outside a filter counts as a write.
fn status_writes(file: &Source) -> Vec<Violation> {
    if file.path == STATUS_WRITER {
        return Vec::new();
    }
    let is_write =
        |text: &str| text.contains("orders::status.eq(") && !text.contains("filter(orders::status");
    let writes = (1..)
        .zip(file.text.lines())
        .filter(|(_, text)| is_write(text));
    writes
        .map(|(line, _)| Violation {
            line,
            advice: "apply an event with `order::Update`".to_owned(),
        })
        .collect()
}

/// A violation for each matching mention, unless the file is in one of these modules.
fn unless_in(
    file: &Source,
    modules: &[&str],
    found: impl Fn(&Mention) -> bool,
    advice: &str,
) -> Vec<Violation> {
    if modules.contains(&file.module()) {
        return Vec::new();
    }
    let violations = file.mentions.iter().filter(|mention| found(mention));
    violations
        .map(|mention| Violation {
            line: mention.line,
            advice: format!("`{}`: {advice}", mention.text()),
        })
        .collect()
}
