//! The names that this program and its children can resolve. The files of the system are covered by files of a run, which no other
//! program sees: `guard` gave this one mounts of its own.

use std::fs;
use std::os::unix::process::parent_id;
use std::process::{Command, id};

use tempfile::TempDir;

use support::cluster::unprivileged_user;

/// The name of the ERP.
pub const ERP: &str = "erp.bench.example";

/// The files of the system, as long as this value lives.
pub struct Names(TempDir);

impl Names {
    /// Why they cannot be covered here, if so.
    pub fn lacking() -> Option<&'static str> {
        // The parent is the one who waits for the bench.
        let mounts = |process: u32| fs::read_link(format!("/proc/{process}/ns/mnt")).ok();
        let covers = unprivileged_user().is_some() && mounts(id()) != mounts(parent_id());
        (!covers).then_some("only root may cover the files in which names are looked up")
    }

    /// Covers them. The ERP is at this machine.
    pub fn cover() -> Self {
        let names = Self(tempfile::tempdir().expect("a directory for the names"));
        names.find();
        // Nobody answers there.
        fs::write(names.0.path().join("resolv.conf"), "nameserver 127.0.0.1\n").expect("the directory is ours");
        for file in FILES {
            let own = names.0.path().join(file);
            let done = Command::new("mount").arg("--bind").arg(own).arg(format!("/etc/{file}")).status();
            assert!(done.is_ok_and(|status| status.success()), "root may cover /etc/{file}");
        }
        names
    }

    /// Only a name server knows the ERP now, and there is none.
    pub fn lose(&self) {
        self.write("");
    }

    /// The ERP is found.
    pub fn find(&self) {
        self.write(ERP);
    }

    fn write(&self, name: &str) {
        fs::write(self.0.path().join("hosts"), format!("127.0.0.1 localhost {name}\n")).expect("the directory is ours");
    }
}

const FILES: [&str; 2] = ["hosts", "resolv.conf"];

impl Drop for Names {
    fn drop(&mut self) {
        for file in FILES {
            let done = Command::new("umount").arg("-l").arg(format!("/etc/{file}")).status();
            assert!(done.is_ok_and(|status| status.success()) || std::thread::panicking(), "/etc/{file} comes back");
        }
    }
}
