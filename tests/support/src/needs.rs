//! The programs that a test needs and a machine may lack, such as PostgreSQL or nginx.
//!
//! A test that lacks one always panics, so it never passes without having run. The quick run of
//! `make test` names a file in `TEST_LEFT_OUT`, and reports the tests that are noted there as left
//! out instead of failed. The full run and a plain `cargo test` name no file.

use std::fs::File;
use std::io::Write;
use std::path::PathBuf;
use std::process::Command;
use std::thread;

use super::cluster::find_programs;

/// The directory of PostgreSQL's server programs. Without them, the calling test ends here.
pub fn postgres() -> PathBuf {
    find_programs().unwrap_or_else(|| end_test_without("PostgreSQL"))
}

/// Ends the calling test unless this program is installed.
pub fn program(name: &str) {
    if !is_installed(name) {
        end_test_without(name);
    }
}

/// Whether the shell finds this program.
pub fn is_installed(name: &str) -> bool {
    let search = Command::new("sh")
        .args(["-c", "command -v \"$1\"", "sh", name])
        .output();
    search.expect("every system has a shell").status.success()
}

/// Notes that `test` lacks `program`. Returns false if this run may leave nothing out.
#[expect(clippy::disallowed_methods, reason = "not a setting of the service")]
pub fn leave_out(test: &str, program: &str) -> bool {
    let Some(list) = std::env::var_os("TEST_LEFT_OUT") else {
        return false;
    };

    // A single write, because other tests append at the same time.
    let line = format!("{test} {program}\n");
    File::options()
        .append(true)
        .open(list)
        .and_then(|mut list| list.write_all(line.as_bytes()))
        .expect("the runner has created the list");
    true
}

fn end_test_without(program: &str) -> ! {
    // The thread of a test has the test's name.
    if let Some(test) = thread::current().name() {
        leave_out(test, program);
    }

    panic!("this test needs {program}, which was not found: see docs/testing.md");
}
