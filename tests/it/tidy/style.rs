//! Style rules that clippy cannot express.

use proc_macro2::{TokenStream, TokenTree};
use syn::visit::{self, Visit};

use super::source::{Mention, Source};
use super::{Rule, Scope, Violation};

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
        name: "a file opens with what it is for",
        scope: Scope::ServiceAndTests,
        check: module_doc,
        bad: &[("src/a.rs", "use std::fs;"), ("src/a.rs", "//!\n//!\n")],
        good: &[("src/a.rs", "//! Reads orders.\n\nfn f() {}")],
    },
    Rule {
        name: "a condition is an `if`, and not a filter that ignores its value",
        scope: Scope::ServiceAndTests,
        check: filters_used_as_if,
        bad: &[
            ("src/a.rs", "fn f() { last.filter(|_| is_full_page); }"),
            (
                "src/a.rs",
                "fn f() { last.filter(move |_row| is_full_page); }",
            ),
            (
                "src/a.rs",
                "fn f() { last.filter(|_: &Row| is_full_page); }",
            ),
            (
                "src/a.rs",
                "fn f() { rows\n.iter()\n.filter(\n|_| is_wanted,\n); }",
            ),
            (
                "tests/a.rs",
                "on_postgres! { fn f() { last.filter(|_| is_full_page); } }",
            ),
        ],
        good: &[
            (
                "src/a.rs",
                "fn f() { if is_full_page { last } else { None } }",
            ),
            ("src/a.rs", "fn f() { due.filter(|due| *due > paid); }"),
            (
                "src/a.rs",
                "fn f() { pairs.filter(|(_, line)| line.is_open()); }",
            ),
            ("src/a.rs", "fn f() { result.map_err(|_| Unreadable); }"),
            (
                "src/a.rs",
                "// Never write .filter(|_| condition).\nfn f() {}",
            ),
        ],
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
    let mut doc = file.text.lines().map_while(|line| line.strip_prefix("//!"));
    let says_something = doc.any(|line| !line.trim().is_empty());
    if says_something {
        return Vec::new();
    }

    vec![Violation {
        line: 1,
        advice: "begin it with //! and a sentence".to_owned(),
    }]
}

fn filters_used_as_if(file: &Source) -> Vec<Violation> {
    // The syntax tree does not look into macros, and most tests are inside one.
    let tokens = file.text.parse().expect("the file has been parsed before");
    filters_that_ignore_their_value(tokens)
}

fn filters_that_ignore_their_value(tokens: TokenStream) -> Vec<Violation> {
    let tokens: Vec<TokenTree> = tokens.into_iter().collect();
    let mut violations = Vec::new();

    for pair in tokens.windows(2) {
        if let [TokenTree::Ident(method), TokenTree::Group(arguments)] = pair
            && *method == "filter"
            && is_closure_that_ignores_its_parameter(arguments.stream())
        {
            violations.push(Violation {
                line: method.span().start().line,
                advice: "give the condition a name, and test it with `if`".to_owned(),
            });
        }
    }

    for token in tokens {
        if let TokenTree::Group(group) = token {
            violations.extend(filters_that_ignore_their_value(group.stream()));
        }
    }
    violations
}

/// Whether the tokens begin like `|_|` or `move |_row|`.
fn is_closure_that_ignores_its_parameter(tokens: TokenStream) -> bool {
    let mut words = tokens
        .into_iter()
        .map(|token| token.to_string())
        .skip_while(|word| word == "move");

    let is_closure = words.next().is_some_and(|word| word == "|");
    is_closure && words.next().is_some_and(|name| name.starts_with('_'))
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
