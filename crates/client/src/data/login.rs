//! How a caller's timeout applies to a credential plugin.

use std::time::Duration;

use super::seconds;

/// Starts the cause of every failed login.
pub(super) const LOGIN_FAILED: &str = "failed to obtain credentials";

/// How long a credential plugin may run if no caller is waiting for it.
pub(crate) const PLUGIN_TIMEOUT: Duration = Duration::from_secs(60);

/// The time that a login gets even with a shorter timeout.
const LOGIN_TIMEOUT_MIN: Duration = Duration::from_secs(5);

/// How a credential plugin has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoginFailure {
    /// Another run may succeed, as after a network error.
    Transient,
    /// The plugin is missing, lacks a terminal, or returns invalid output.
    Permanent,
}

/// Returns how long a caller with this timeout waits for a login.
pub fn login_timeout(timeout: Duration) -> Duration {
    // Trying once means not to queue, and is no deadline.
    if timeout.is_zero() {
        return PLUGIN_TIMEOUT;
    }
    timeout.max(LOGIN_TIMEOUT_MIN)
}

/// Returns the message for a login that took longer than `allowed`.
pub fn login_timed_out(plugin: &str, allowed: Duration) -> String {
    format!(
        "credential plugin {plugin} did not finish within {}; log in first, or use a longer timeout",
        seconds(allowed)
    )
}
