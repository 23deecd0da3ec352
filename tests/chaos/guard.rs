//! Cleans up all child processes, even after Ctrl-C or a kill.
//!
//! The suite runs as a child in its own process group, and kills that group when the parent closes
//! its standard input. As root it also gets a private mount namespace.

use std::env;
use std::io::{Read, stdin};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, ExitCode, Stdio, id};
use std::thread;

/// The argument that marks the child.
pub const GUARDED: &str = "--guarded";

/// Runs this program again with the same arguments, in a group of its own, and waits for it.
pub fn run_guarded() -> ExitCode {
    let own = env::current_exe().expect("a program has a file");
    let apart = || {
        Command::new("unshare")
            .args(["--mount", "true"])
            .stderr(Stdio::null())
            .status()
    };
    let mut bench = if apart().is_ok_and(|status| status.success()) {
        let mut bench = Command::new("unshare");
        bench.arg("--mount").arg(own);
        bench
    } else {
        Command::new(own)
    };
    bench
        .args(env::args_os().skip(1))
        .arg(GUARDED)
        .stdin(Stdio::piped())
        .process_group(0);
    let mut child = bench.spawn().expect("the suite can start itself");
    // Held until the child exits, because closing it makes the child kill its group.
    let line = child.stdin.take();
    let status = child.wait().expect("the process is ours");
    drop(line);
    match status.code() {
        Some(code) => ExitCode::from(u8::try_from(code).unwrap_or(1)),
        None => ExitCode::from(u8::try_from(128 + status.signal().unwrap_or(0)).unwrap_or(1)),
    }
}

/// Kills this process group as soon as the parent is gone.
pub fn listen_for_the_end() {
    thread::spawn(|| {
        // Nothing is ever written: the read returns when the other end is closed.
        drop(stdin().read(&mut [0; 1]));
        let group = format!("-{}", id());
        // The shell runs outside the group, so that it does not kill itself.
        let mut shell = Command::new("sh");
        shell
            .args(["-c", "kill -KILL \"$1\"", "sh", &group])
            .process_group(0);
        drop(shell.status());
    });
}
