//! Free ports on 127.0.0.1, for servers that cannot report a port chosen by the OS.

use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

/// An address that always refuses connections. No test listens on this port, and the OS gives it
/// neither to a server nor to an outgoing connection. The address of a dropped server is no
/// substitute, because the server of a concurrent test may get its port.
pub const UNREACHABLE: &str = "127.0.0.1:1";

/// Below the ephemeral ports (32768 and up on Linux), so no outgoing connection takes a port
/// between the check and its use.
const PORTS: Range<u16> = 12_000..32_000;
/// How many ports a process reserves at a time.
const BLOCK: u16 = 100;

/// A port that nothing listens on. No other call returns it, in this test process or a concurrent
/// one, so a server can be killed and restarted on it.
pub fn free_port() -> u16 {
    static RESERVED: Mutex<Range<u16>> = Mutex::new(0..0);
    let mut reserved = RESERVED.lock().unwrap_or_else(PoisonError::into_inner);
    loop {
        if let Some(port) =
            reserved.find(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok())
        {
            return port;
        }
        *reserved = reserve_block();
    }
}

/// A block belongs to the process that listens on its first port, until that process ends.
fn reserve_block() -> Range<u16> {
    for first in PORTS.step_by(BLOCK.into()) {
        if let Ok(listener) = TcpListener::bind((Ipv4Addr::LOCALHOST, first)) {
            std::mem::forget(listener);
            return first + 1..first + BLOCK;
        }
    }
    panic!("no port of 127.0.0.1 in {PORTS:?} is free");
}
