//! Free ports on 127.0.0.1, for servers that cannot report a port chosen by the OS.

use std::net::{Ipv4Addr, TcpListener};
use std::sync::atomic::{AtomicU16, Ordering};

/// The range lies below the ephemeral ports (32768 and up on Linux), so no outgoing connection
/// takes a port between the check and its use.
const FIRST: u16 = 12_000;
/// The size of the range.
const COUNT: u16 = 20_000;

/// A port that nothing listens on. Each call returns another one, and concurrent test runs start at
/// different offsets.
pub fn free_port() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let begin = std::process::id().wrapping_mul(97);
    for _ in 0..COUNT {
        let step = u32::from(NEXT.fetch_add(1, Ordering::Relaxed));
        let offset = begin.wrapping_add(step) % u32::from(COUNT);
        let port = FIRST + u16::try_from(offset).expect("the offset is below COUNT");
        if TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok() {
            return port;
        }
    }
    panic!("no port of 127.0.0.1 between {FIRST} and {} is free", FIRST + COUNT);
}
