//! The test environment's integration tests. They share one binary because they spend most of their
//! time waiting for control planes.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "all of this is test code, and clippy sees only the test functions as such"
)]

mod history;
mod up;

use std::time::Duration;

/// The timeout for waits. It is generous, for busy machines.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The polling interval for waits.
const POLL: Duration = Duration::from_millis(25);
