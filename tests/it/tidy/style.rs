//! Style rules that clippy cannot express.

use syn::visit::{self, Visit};

use super::source::{Mention, Source};
use super::{Rule, Scope, Violation};

/// A module doc says what the module is for; anything longer belongs in docs/.
const DOC_LINES: usize = 10;
/// The overviews of the service and of the relay may be longer.
const OVERVIEWS: &[&str] = &["src/lib.rs", "src/workers/relay.rs"];
const OVERVIEW_LINES: usize = 60;
/// Names that say nothing about what is inside.
const EMPTY_NAMES: &[&str] = &[
    "utils", "util", "helpers", "common", "manager", "service", "types", "misc",
];
/// Marks of unfinished work, written so that this file does not contain them.
const MARKS: &[&str] = &[
    concat!("TO", "DO"),
    concat!("FIX", "ME"),
    concat!("HA", "CK"),
];

pub const RULES: &[Rule] = &[
    Rule {
        name: "a file opens with what it is for, in at most ten lines",
        scope: Scope::ServiceAndTests,
        check: module_doc,
        bad: &[
            ("src/a.rs", "use std::fs;"),
            ("src/a.rs", "//!\n//!\n"),
            (
                "src/a.rs",
                "//! 1\n//! 2\n//! 3\n//! 4\n//! 5\n//! 6\n//! 7\n//! 8\n//! 9\n//! 10\n//! 11\n",
            ),
        ],
        good: &[(
            "src/a.rs",
            "//! 1\n//! 2\n//! 3\n//! 4\n//! 5\n//! 6\n//! 7\n//! 8\n//! 9\n//! 10\n\nfn f() {}",
        )],
    },
    Rule {
        name: "a module's name says what is in it",
        scope: Scope::ServiceAndTests,
        check: empty_name,
        bad: &[
            ("src/utils.rs", ""),
            ("src/api/types.rs", ""),
            ("src/common/mod.rs", ""),
            ("src/a.rs", "mod helpers { fn f() {} }"),
        ],
        good: &[("src/order/line.rs", "mod service_level {}")],
    },
    Rule {
        name: "no unfinished work",
        scope: Scope::ServiceAndTests,
        check: unfinished,
        bad: &[("src/a.rs", concat!("// TO", "DO: the rest"))],
        good: &[("src/a.rs", "//! Todos os pedidos.")],
    },
    Rule {
        name: "no unwrap, which says nothing when it fails",
        scope: Scope::Service,
        check: |file| {
            let found =
                |mention: &Mention| mention.names.last().is_some_and(|name| name == "unwrap");
            forbidden(
                file,
                found,
                "return the error, or say in expect() why it cannot happen",
            )
        },
        bad: &[
            ("src/a.rs", "fn f() { g().unwrap(); }"),
            ("src/a.rs", "fn f() { g().map(Option::unwrap); }"),
        ],
        good: &[(
            "src/a.rs",
            "fn f() { g().unwrap_or(1); } #[cfg(test)] mod tests { fn f() { g().unwrap(); } }",
        )],
    },
];

fn module_doc(file: &Source) -> Vec<Violation> {
    let doc: Vec<&str> = file
        .text
        .lines()
        .map_while(|line| line.strip_prefix("//!"))
        .collect();
    let limit = if OVERVIEWS.contains(&file.path.as_str()) {
        OVERVIEW_LINES
    } else {
        DOC_LINES
    };
    if doc.iter().all(|line| line.trim().is_empty()) {
        return vec![Violation {
            line: 1,
            advice: "begin it with //! and a sentence".to_owned(),
        }];
    }
    if doc.len() > limit {
        return vec![Violation {
            line: limit,
            advice: format!("it has {} lines, the limit is {limit}", doc.len()),
        }];
    }
    Vec::new()
}

fn empty_name(file: &Source) -> Vec<Violation> {
    let of_path = file
        .path
        .trim_end_matches(".rs")
        .split('/')
        .map(str::to_owned);
    let mut modules = Modules(of_path.collect());
    modules.visit_file(&file.syntax);
    let empty = modules
        .0
        .into_iter()
        .filter(|name| EMPTY_NAMES.contains(&name.as_str()));
    empty
        .map(|name| Violation {
            line: 1,
            advice: format!("`{name}` could hold anything; name what it holds"),
        })
        .collect()
}

/// Collects the names of modules.
struct Modules(Vec<String>);

impl<'ast> Visit<'ast> for Modules {
    fn visit_item_mod(&mut self, module: &'ast syn::ItemMod) {
        self.0.push(module.ident.to_string());
        visit::visit_item_mod(self, module);
    }
}

fn unfinished(file: &Source) -> Vec<Violation> {
    let marked = |line: &str| MARKS.iter().any(|mark| line.contains(mark));
    let lines = file
        .text
        .lines()
        .enumerate()
        .filter(|(_, line)| marked(line));
    lines
        .map(|(index, _)| Violation {
            line: index + 1,
            advice: "finish it, or file an issue".to_owned(),
        })
        .collect()
}

fn forbidden(file: &Source, found: impl Fn(&Mention) -> bool, advice: &str) -> Vec<Violation> {
    let violations = file.mentions.iter().filter(|mention| found(mention));
    violations
        .map(|mention| Violation {
            line: mention.line,
            advice: format!("`{}`: {advice}", mention.text()),
        })
        .collect()
}
