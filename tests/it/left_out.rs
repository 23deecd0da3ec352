//! `make test` forgives the tests that lack a program, and no other failure.

use std::fs::{self, File};
use std::process::Command;

/// What Cargo prints for a binary whose only failed test lacks PostgreSQL.
const LACKS_POSTGRES: &str = "     Running tests/it/main.rs (target/debug/deps/it-1)
test replay::sqlite ... ok
test replay::postgres ... FAILED

failures:

---- replay::postgres stdout ----
this test needs PostgreSQL

failures:
    replay::postgres

test result: FAILED. 1 passed; 1 failed; 0 ignored; 0 measured; 0 filtered out; finished in 1s

error: test failed, to rerun pass `--test it`
";

/// Whether the filter forgives Cargo's failure, and what it prints.
fn filter(list: &str, cargo_output: &str) -> (bool, String) {
    let home = tempfile::tempdir().expect("a directory");
    let (list_file, input) = (home.path().join("list"), home.path().join("input"));
    fs::write(&list_file, list).expect("the directory is ours");
    fs::write(&input, cargo_output).expect("the directory is ours");

    let output = Command::new("sh")
        .arg(support::repository::root().join("tests/tools/mark-left-out.sh"))
        .arg(list_file)
        .stdin(File::open(input).expect("the file was just written"))
        .output()
        .expect("every system has a shell");

    let printed = String::from_utf8(output.stdout).expect("it prints text");
    (output.status.success(), printed)
}

#[test]
fn a_test_that_lacks_a_program_is_shown_as_left_out() {
    let (is_forgiven, printed) = filter("replay::postgres PostgreSQL\n", LACKS_POSTGRES);

    assert!(is_forgiven, "{printed}");
    assert!(printed.contains("replay::postgres ... left out\n"));
    assert!(printed.contains("1 passed; 0 failed; 1 left out; 0 ignored"));
    assert!(!printed.contains("FAILED"), "{printed}");
}

#[test]
fn the_full_run_has_an_empty_list_and_forgives_nothing() {
    assert_eq!(
        filter("", LACKS_POSTGRES),
        (false, LACKS_POSTGRES.to_owned())
    );
}

#[test]
fn a_failure_or_a_crash_beside_a_left_out_test_is_not_forgiven() {
    let failure = LACKS_POSTGRES.replace("replay::postgres", "replay");
    let early_exit = "     Running tests/proofs/main.rs (target/debug/deps/proofs-1)\n";
    let crash_at_exit = "  process didn't exit successfully: `it-1` (signal: 11)\n";

    for trouble in [failure.as_str(), early_exit, crash_at_exit] {
        let cargo_output = format!("{LACKS_POSTGRES}{trouble}");
        let (is_forgiven, printed) = filter("replay::postgres PostgreSQL\n", &cargo_output);
        assert!(!is_forgiven, "{printed}");
    }
}
