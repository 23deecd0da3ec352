//! The documentation: the README's code equals the source, and all links resolve.

use std::fs;
use std::path::{Path, PathBuf};

use regex::Regex;

const README: &str = include_str!("../../README.md");

/// The text between the first `start` and the next `end`.
fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    let (_, rest) = text
        .split_once(start)
        .unwrap_or_else(|| panic!("{start:?} is missing"));
    rest.split_once(end)
        .unwrap_or_else(|| panic!("{end:?} is missing after {start:?}"))
        .0
}

#[test]
fn readme_shows_the_real_transaction() {
    let function = between(
        include_str!("../../src/idempotency/mod.rs"),
        "pub fn run",
        "\n}\n",
    );
    let (_, body) = function.split_once("{\n").expect("the function has a body");
    let source: Vec<&str> = body
        .lines()
        .map(|line| line.strip_prefix("    ").unwrap_or(line))
        .collect();
    let shown: Vec<&str> = between(README, "```rust\n", "```").lines().collect();
    assert_eq!(
        shown, source,
        "copy the body of idempotency::run into README.md"
    );
}

#[test]
fn readme_links_to_the_files_that_have_the_handlers_and_main() {
    let overview = between(README, "# Order service", "## Quick start");

    for (file, function) in [
        ("src/api/orders/create.rs", "create_order"),
        ("src/api/operations/get.rs", "get_operation"),
        ("crates/server/src/lib.rs", "main"),
    ] {
        let source = fs::read_to_string(support::repository::root().join(file)).expect("it exists");
        assert!(source.contains(&format!("fn {function}(")), "{file}");
        assert!(overview.contains(&format!("]({file})")), "{file}");
    }
}

/// The links to the code are checked with all others.
#[test]
fn every_requirement_links_to_a_test_that_exists() {
    let page = include_str!("../../docs/how-it-works.md");
    let requirements = between(page, "| Requirement |", "### Where we differ");
    let link = Regex::new(r"\[`(\w+)`\]\(\.\./(.+?)\)").expect("the pattern is valid");

    let is_requirement = |line: &&str| line.starts_with("| ") && line.contains("](");
    let rows: Vec<&str> = requirements.lines().filter(is_requirement).collect();
    assert!(rows.len() > 30, "only {} rows were found", rows.len());

    for row in rows {
        assert!(link.is_match(row), "no test: {row}");

        for (_, [name, file]) in link.captures_iter(row).map(|found| found.extract()) {
            let source = fs::read_to_string(support::repository::path(file)).expect(file);
            let test = Regex::new(&format!(r"test.*\]\s+(async )?fn {name}\(")).expect(name);
            assert!(test.is_match(&source), "{file} has no test {name}");
        }
    }
}

#[test]
fn changelog_has_the_current_version() {
    let version = env!("CARGO_PKG_VERSION");
    let heading = match version.strip_suffix("-dev") {
        Some(next) => format!("\n## {next} (unreleased)\n"),
        None => format!("\n## {version} ("),
    };

    assert!(
        include_str!("../../CHANGELOG.md").contains(&heading),
        "CHANGELOG.md lacks '{}'",
        heading.trim()
    );
}

/// The path and content of every text file in the repository's root and source directories.
fn text_files() -> Vec<(PathBuf, String)> {
    let entries = |directory: &Path| -> Vec<PathBuf> {
        let entries = fs::read_dir(directory).expect("the directory is readable");
        entries
            .map(|entry| entry.expect("the entry is readable").path())
            .collect()
    };
    let root = support::repository::root();
    let mut pending: Vec<PathBuf> = entries(root)
        .into_iter()
        .filter(|path| path.is_file())
        .collect();
    pending.extend(
        [
            "crates",
            "deploy",
            "docs",
            "examples",
            "migrations",
            "openapi",
            "src",
            "tests",
        ]
        .map(|name| root.join(name)),
    );
    let mut files = Vec::new();
    while let Some(path) = pending.pop() {
        if path.is_dir() {
            pending.extend(entries(&path));
        } else if let Ok(text) = fs::read_to_string(&path) {
            files.push((path, text));
        }
    }
    files
}

/// The lines of a Markdown page that are outside fenced code blocks.
fn prose(page: &str) -> Vec<&str> {
    let mut in_code = false;
    let mut lines = Vec::new();
    for line in page.lines() {
        if line.trim_start().starts_with("```") {
            in_code = !in_code;
        } else if !in_code {
            lines.push(line);
        }
    }
    lines
}

/// The anchor that GitHub gives a line, if it is a heading.
fn anchor(line: &str) -> Option<String> {
    let title = line
        .strip_prefix('#')?
        .trim_start_matches('#')
        .strip_prefix(' ')?;
    let kept = title.replace(|c: char| !c.is_alphanumeric() && !" -_".contains(c), "");
    Some(kept.to_lowercase().replace(' ', "-"))
}

/// Whether `link`, written in the file `from`, leads to an existing file and heading.
fn resolves(from: &Path, link: &str) -> bool {
    let (path, fragment) = link.split_once('#').unwrap_or((link, ""));
    let target = if path.is_empty() {
        from.to_path_buf()
    } else {
        from.with_file_name(path)
    };
    if fragment.is_empty() {
        return target.exists();
    }
    let page = fs::read_to_string(target).unwrap_or_default();
    prose(&page)
        .into_iter()
        .filter_map(anchor)
        .any(|found| found == fragment)
}

#[test]
fn relative_links_and_documentation_paths_resolve() {
    // Excluding ':' skips absolute URLs.
    let links = Regex::new(r"\]\(([^():\s]+)\)").expect("the pattern is valid");
    let mentions =
        Regex::new(r"docs/[A-Za-z0-9_/-]+\.md(?:#[a-z0-9_-]+)?").expect("the pattern is valid");
    let readme = support::repository::root().join("README.md");
    let mut checked = 0_usize;
    let mut broken = Vec::new();
    for (path, text) in &text_files() {
        let (from, targets): (&Path, Vec<&str>) =
            if path.extension().is_some_and(|extension| extension == "md") {
                let found = prose(text)
                    .into_iter()
                    .flat_map(|line| links.captures_iter(line));
                (
                    path.as_path(),
                    found.map(|link| link.extract::<1>().1[0]).collect(),
                )
            } else {
                // Source files name pages relative to the repository's root, as the README does.
                (
                    readme.as_path(),
                    mentions
                        .find_iter(text)
                        .map(|found| found.as_str())
                        .collect(),
                )
            };
        checked += targets.len();
        for target in targets.into_iter().filter(|target| !resolves(from, target)) {
            broken.push(format!("{}: {target}", path.display()));
        }
    }
    assert!(checked > 100, "only {checked} links were found");
    assert!(broken.is_empty(), "broken links:\n{}", broken.join("\n"));
}

#[test]
fn broken_links_are_detected() {
    let readme = support::repository::root().join("README.md");
    for link in ["docs", "#quick-start", "CONTRIBUTING.md#new-mechanisms"] {
        assert!(resolves(&readme, link), "{link}");
    }
    for link in ["missing.md", "#missing", "CONTRIBUTING.md#quick-start"] {
        assert!(!resolves(&readme, link), "{link}");
    }
}

/// With a second default binary in the workspace, `cargo run` and `make run` refuse to choose.
#[test]
fn the_service_is_the_only_default_binary() {
    let metadata = support::repository::workspace();
    let packages = metadata["packages"].as_array().expect("there are packages");
    let defaults: Vec<&str> = packages
        .iter()
        .filter_map(|package| package["default_run"].as_str())
        .collect();
    assert_eq!(defaults, ["order-service"]);
}
