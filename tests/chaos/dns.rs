//! Controls hostname resolution by bind-mounting `/etc/hosts` and `/etc/resolv.conf`, in the
//! private mount namespace that `guard` creates.

use std::fs;
use std::os::unix::process::parent_id;
use std::process::{Command, id};

use tempfile::TempDir;

use support::cluster::unprivileged_user;

/// The ERP's hostname.
pub const ERP: &str = "erp.bench.example";

/// The mounts. They are removed when this is dropped.
pub struct Dns(TempDir);

impl Dns {
    /// Why this cannot work here, if so.
    pub fn lacking() -> Option<&'static str> {
        // Only in a mount namespace other than the parent's.
        let mounts = |process: u32| fs::read_link(format!("/proc/{process}/ns/mnt")).ok();
        let covers = unprivileged_user().is_some() && mounts(id()) != mounts(parent_id());
        (!covers).then_some("mounting over /etc/hosts requires root")
    }

    /// Mounts the files, with the ERP at 127.0.0.1.
    pub fn cover() -> Self {
        let dns = Self(tempfile::tempdir().expect("a directory for the names"));
        dns.find();
        // No DNS server listens there.
        fs::write(dns.0.path().join("resolv.conf"), "nameserver 127.0.0.1\n")
            .expect("the directory is ours");
        for file in FILES {
            let own = dns.0.path().join(file);
            let done = Command::new("mount")
                .arg("--bind")
                .arg(own)
                .arg(format!("/etc/{file}"))
                .status();
            assert!(
                done.is_ok_and(|status| status.success()),
                "root may cover /etc/{file}"
            );
        }
        dns
    }

    /// Makes the ERP's hostname unresolvable.
    pub fn lose(&self) {
        self.write("");
    }

    /// Makes it resolvable.
    pub fn find(&self) {
        self.write(ERP);
    }

    fn write(&self, name: &str) {
        fs::write(
            self.0.path().join("hosts"),
            format!("127.0.0.1 localhost {name}\n"),
        )
        .expect("the directory is ours");
    }
}

const FILES: [&str; 2] = ["hosts", "resolv.conf"];

impl Drop for Dns {
    fn drop(&mut self) {
        for file in FILES {
            let done = Command::new("umount")
                .arg("-l")
                .arg(format!("/etc/{file}"))
                .status();
            assert!(
                done.is_ok_and(|status| status.success()) || std::thread::panicking(),
                "/etc/{file} comes back"
            );
        }
    }
}
