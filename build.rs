//! Tells the program which commit it is built from.

use std::env;
use std::process::Command;

#[expect(
    clippy::disallowed_methods,
    reason = "these are settings of the build, not of the service"
)]
fn main() {
    // `embed_migrations!` does not notice a new directory by itself.
    println!("cargo::rerun-if-changed=migrations");
    println!("cargo::rerun-if-env-changed=GIT_COMMIT");
    let given = env::var("GIT_COMMIT")
        .ok()
        .filter(|commit| !commit.is_empty());
    // Not for debug builds, which would be recompiled after every commit.
    let is_release = env::var("PROFILE").is_ok_and(|profile| profile == "release");
    let commit = given.or_else(|| is_release.then(checked_out_commit).flatten());
    println!(
        "cargo::rustc-env=BUILD_COMMIT={:.12}",
        commit.as_deref().unwrap_or("unknown")
    );
}

/// `None` outside a git checkout.
fn checked_out_commit() -> Option<String> {
    // The reflog changes whenever HEAD moves to another commit.
    println!(
        "cargo::rerun-if-changed={}",
        git(&["rev-parse", "--git-path", "logs/HEAD"])?
    );
    git(&["rev-parse", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git")
        .args(arguments)
        .output()
        .ok()
        .filter(|output| output.status.success())?;
    Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
