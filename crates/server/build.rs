//! Lists the pages of `docs/SUMMARY.md` for `main.rs`, which embeds them, and the files that those
//! pages tell their readers to use.

use std::fmt::Write;
use std::path::Path;
use std::{env, fs};

// Only its features matter: see Cargo.toml.
use regex_automata as _;

const SUMMARY: &str = "../../docs/SUMMARY.md";

/// Each line is `PATH: DESCRIPTION`.
const FILES: &str = "../../docs/files.txt";

#[expect(
    clippy::disallowed_methods,
    reason = "this is a setting of the build, not of the service"
)]
fn main() {
    println!("cargo::rerun-if-changed={SUMMARY}");
    println!("cargo::rerun-if-changed={FILES}");
    let files = fs::read_to_string(FILES).expect("the manual has a list of files");
    let summary = fs::read_to_string(SUMMARY).expect("the manual has a summary");

    let mut part = "Start here";
    let mut entries = Vec::new();
    // The first line is the summary's own title.
    for line in summary.lines().skip(1) {
        if let Some(heading) = line.strip_prefix("# ") {
            part = heading;
        }
        let Some((title, link)) = link_in(line) else {
            continue;
        };

        let path = link
            .strip_prefix("../")
            .map_or_else(|| format!("docs/{link}"), str::to_owned);
        entries.push((part, title, path));
    }
    for line in files.lines() {
        let (path, title) = line.split_once(": ").expect("a file has a description");
        entries.push(("Files", title, path.to_owned()));
    }

    let mut pages = String::new();
    for (part, title, path) in entries {
        let text = format!(r#"include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/../../{path}"))"#);
        writeln!(
            pages,
            "Page {{ part: {part:?}, title: {title:?}, path: {path:?}, text: {text} }},"
        )
        .expect("a string can grow");
    }

    let directory = env::var_os("OUT_DIR").expect("Cargo sets it");
    fs::write(
        Path::new(&directory).join("manual.rs"),
        format!("&[{pages}]"),
    )
    .expect("the directory is writable");
}

/// The title and the target of a line such as `- [Runbook](runbook.md)`.
fn link_in(line: &str) -> Option<(&str, &str)> {
    let (_, rest) = line.split_once('[')?;
    rest.trim_end().strip_suffix(')')?.split_once("](")
}
