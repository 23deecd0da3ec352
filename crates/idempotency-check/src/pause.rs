//! The one place where the checker sleeps: between polls, and to aim a fault at a running request.

use std::time::Duration;

#[expect(
    clippy::disallowed_methods,
    reason = "a black box offers no condition to wait on"
)]
pub fn pause(duration: Duration) {
    std::thread::sleep(duration);
}
