//! What an installed program brings with it: the manual, the man pages and the completions.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use insta::assert_snapshot;
use regex::Regex;
use support::{process, repository};

/// Runs the program in an empty folder, with a setting that every other command would reject.
fn try_run(arguments: &[&str]) -> Output {
    let folder = tempfile::tempdir().unwrap();
    let mut command = Command::new(process::binary());
    command.args(arguments).current_dir(&folder);
    command.env("ORDERS_BIND", "nowhere").output().unwrap()
}

#[track_caller]
fn run(arguments: &[&str]) -> String {
    let output = try_run(arguments);
    assert!(output.status.success(), "{arguments:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn error_of(link: &str) -> String {
    let output = try_run(&["docs", link]);
    assert_eq!(output.status.code(), Some(1), "{link}");
    String::from_utf8(output.stderr).unwrap()
}

fn read(path: impl AsRef<Path>) -> String {
    fs::read_to_string(repository::path(path)).unwrap()
}

fn captures(pattern: &str, text: &str) -> Vec<String> {
    let pattern = Regex::new(pattern).unwrap();
    let found = pattern.captures_iter(text);
    found.map(|one| one[1].to_owned()).collect()
}

/// The links of the summary, which are relative to `docs`.
fn pages() -> Vec<String> {
    captures(r"\]\((.+)\)", &read("docs/SUMMARY.md"))
}

/// The files that the program has beside the pages, relative to the repository.
fn files() -> Vec<String> {
    captures(r"(?m)^(.+?): ", &read("docs/files.txt"))
}

/// Where the relative links of a Markdown file lead.
fn link_targets(page: &Path) -> Vec<PathBuf> {
    let links = captures(r"\]\(([^():\s#]+)[#)]", &read(page));
    links.iter().map(|link| page.with_file_name(link)).collect()
}

fn files_below(directory: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(files_below(&path));
        } else {
            files.push(path);
        }
    }
    files
}

#[test]
fn every_page_is_listed_and_its_name_prints_it() {
    let names = captures(r"(?m)^  (\S+)", &run(&["docs"]));
    let pages = pages().into_iter().map(|page| format!("docs/{page}"));
    let paths: Vec<String> = pages.chain(files()).collect();
    assert_eq!(names.len(), paths.len());

    for (name, path) in names.iter().zip(paths) {
        assert!(run(&["docs", name]) == read(path), "{name}");
    }
}

#[test]
fn the_program_has_every_template_and_sample() {
    let listed: BTreeSet<PathBuf> = files().iter().map(repository::path).collect();

    for directory in [
        "deploy/backup",
        "deploy/kubernetes",
        "deploy/monitoring",
        "deploy/systemd",
        "docs/clients",
        "crates/receiver-test/orders",
    ] {
        for file in files_below(&repository::path(directory)) {
            let is_other = file
                .extension()
                .is_some_and(|ending| ending == "md" || ending == "pyc");
            assert!(
                is_other || listed.contains(&file),
                "add {file:?} to docs/files.txt"
            );
        }
    }

    for (name, path) in [
        ("nginx.conf", "deploy/nginx.conf"),
        ("alerts.yaml", "deploy/monitoring/alerts.yaml"),
        ("backup.sh", "deploy/backup/backup.sh"),
        ("gross.json", "crates/receiver-test/orders/gross.json"),
    ] {
        assert!(run(&["docs", name]) == read(path), "{name}");
    }
}

#[test]
fn a_page_is_found_however_its_link_is_written() {
    for link in ["runbook.md", "Runbook", "docs/runbook.md", "../runbook.md"] {
        assert!(run(&["docs", link]) == read("docs/runbook.md"), "{link}");
    }
    assert!(run(&["docs", "what-never-changes"]).starts_with("# What never changes\n"));
    assert_eq!(
        run(&["docs", "examples/minimal"]),
        read("examples/minimal/README.md")
    );

    assert_snapshot!(error_of("book"), @"order-service: the manual has no page 'book'; 'order-service docs' lists the pages");
    assert!(error_of("runbook#nothing").contains("check-the-status, "));
}

#[test]
fn a_section_has_its_subsections_and_nothing_else() {
    let alerts = run(&["docs", "runbook#alerts"]);
    assert!(alerts.starts_with("## Alerts\n"), "{alerts}");
    assert!(alerts.contains("\n#### `OrdersBlind`\n") && !alerts.contains("\n## "));

    let alert = run(&["docs", "runbook#OrdersBlind"]);
    assert!(alert.starts_with("#### `OrdersBlind`\n") && !alert.contains("\n#"));
}

#[test]
fn messages_cite_a_page_as_a_command_that_works() {
    let file = Regex::new(r"docs/[\w/-]+\.md").unwrap();
    let command = Regex::new(r"order-service docs ([\w/-]+\.md[#\w-]*)").unwrap();
    let mut cited = BTreeSet::new();

    for directory in ["src", "crates", "deploy/monitoring"] {
        for path in files_below(&repository::path(directory)) {
            // The checker is another program, which links to the repository.
            let name = path.to_string_lossy();
            if name.contains("idempotency-check") || name.ends_with("README.md") {
                continue;
            }
            let text = fs::read_to_string(&path).unwrap_or_default();
            cited.extend(command.captures_iter(&text).map(|one| one[1].to_owned()));

            let messages = text.lines().filter(|line| !line.trim().starts_with("//"));
            for line in messages {
                assert!(
                    !file.is_match(line) || name.ends_with("build.rs"),
                    "{name}: an installed user has no such file, so write 'order-service docs PAGE.md': {line}"
                );
            }
        }
    }

    assert!(cited.len() > 20, "{cited:?}");
    for link in &cited {
        run(&["docs", link]);
    }
}

#[test]
fn a_release_has_every_page_the_man_pages_and_the_completions() {
    let share = tempfile::tempdir().unwrap();
    let staged = Command::new("sh")
        .arg("deploy/stage.sh")
        .args([&process::binary(), share.path()])
        .current_dir(repository::root())
        .status();
    assert!(staged.unwrap().success());

    for page in pages() {
        let copy = share.path().join("doc/order-service/docs").join(&page);
        assert!(copy.is_file(), "{page}");
        for target in link_targets(&copy) {
            assert!(target.exists(), "{page} links to {target:?}");
        }
    }
    let deployment = read(share.path().join("doc/order-service/docs/deployment.md"));
    assert!(
        deployment.contains("](../tests/tools/smoke.sh)") && deployment.contains("](#api-keys)")
    );
    assert!(
        read(share.path().join("man/man1/order-service.1")).contains(r"order\-service\-status(1)")
    );
    assert!(
        read(share.path().join("man/man1/order-service-erp-set.1")).contains(r"\-\-time\-zone")
    );

    let complete = r#"source bash-completion/completions/order-service
        COMP_WORDS=(order-service erp set --time-z) COMP_CWORD=3
        $(complete -p order-service | sed 's/.*-F \([^ ]*\).*/\1/') order-service --time-z set
        echo "${COMPREPLY[@]}""#;
    let mut bash = Command::new("bash");
    let completed = bash.args(["-c", complete]).current_dir(&share).output();
    assert_eq!(completed.unwrap().stdout, b"--time-zone\n");
}

/// Cargo ignores `.cargo/config.toml` when it installs from a git URL.
#[test]
fn the_installation_page_has_the_sqlite_flags_of_our_builds() {
    let flags = |file| captures(r#"LIBSQLITE3_FLAGS ?= ?"(.+)""#, &read(file));

    assert_eq!(flags(".cargo/config.toml").len(), 1);
    assert_eq!(flags("docs/installation.md"), flags(".cargo/config.toml"));
}
