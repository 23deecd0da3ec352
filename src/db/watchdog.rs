//! Detects a frozen PostgreSQL primary.
//!
//! The kernel of a frozen server still acknowledges packets, so no TCP timeout ends its
//! connections, and r2d2 never reclaims one that is checked out. The watchdog sends a heartbeat on
//! a connection of its own. That query waits neither for a lock nor behind other work, so a missing
//! response means that the server is frozen, not that it is busy.

use std::time::Duration;

use super::Pool;
use crate::config::DatabaseUrl;

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

/// How long the server may take to respond before the pools are reset.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(4);

/// How long a heartbeat waits for a connection. It is well below [`HEARTBEAT_TIMEOUT`], because a
/// server that refuses connections is no reason to abandon the working ones.
const CHECKOUT_TIMEOUT: Duration = Duration::from_millis(500);

/// Resets `pools` whenever a heartbeat times out. They then reconnect to the first writable server
/// of `url`.
pub(super) async fn run(url: &DatabaseUrl, pools: &[&Pool]) -> ! {
    let heartbeat = Pool::single(url, CHECKOUT_TIMEOUT);
    loop {
        tokio::time::sleep(HEARTBEAT_INTERVAL).await;
        // The checkout validates the idle connection with a query, and that is the heartbeat. An
        // error needs no action: r2d2 replaces connections that fail.
        if tokio::time::timeout(HEARTBEAT_TIMEOUT, heartbeat.run(|_| Ok(())))
            .await
            .is_err()
        {
            log::warn!("the database does not respond to heartbeats; replacing all connections");
            heartbeat.reset();
            for pool in pools {
                pool.reset();
            }
        }
    }
}
