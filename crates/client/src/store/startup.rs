//! A state machine that recognizes the denials of a starting API server.
//!
//! A server denies requests until it has loaded its roles, and such a 403 looks like any other. A denial
//! is therefore retried briefly if it follows an outage, and is otherwise final. It never counts as an
//! outage itself, because a call could then proceed without slots.
//!
//! A success does not end that period, because a server responds to some requests before it has loaded
//! the roles for others. Tested by `tests/sdk-sim/tests/requests/restart.rs`.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;

use super::Retryable;
use crate::data::locked;

/// How long a server may take to load its roles.
pub(crate) const DENIAL_WINDOW: Duration = Duration::from_secs(5);
/// The delay between attempts that are denied.
pub(crate) const DENIAL_DELAY: Duration = Duration::from_millis(500);

/// Whether an API server may be starting. All connections of a client or command share one, through clones.
#[derive(Clone, Debug, Default)]
#[doc(hidden)]
pub struct ServerStartup(Arc<Mutex<State>>);

#[derive(Clone, Copy, Debug, Default)]
enum State {
    /// Denials are final.
    #[default]
    Running,
    /// The last request did not reach the server.
    Unreachable,
    /// The server has been responding since this time, and has denied nothing.
    Responding(Instant),
    /// The first denial after the outage arrived at this time.
    Denying(Instant),
}

impl ServerStartup {
    /// Records the result of a request.
    pub fn observe<T, E: Retryable>(&self, result: &Result<T, E>) {
        let mut state = locked(&self.0);
        *state = match (state.current(), result) {
            (_, Err(error)) if error.is_outage() => State::Unreachable,
            // The request was throttled or not sent.
            (state, Err(error)) if error.is_transient() => state,
            (State::Unreachable | State::Responding(_), Err(error)) if error.is_denial() => {
                State::Denying(Instant::now())
            }
            (State::Unreachable, _) => State::Responding(Instant::now()),
            (state, _) => state,
        };
    }

    /// Returns whether a request that has just been denied should be retried.
    pub(crate) fn is_starting(&self) -> bool {
        !matches!(locked(&self.0).current(), State::Running)
    }
}

impl State {
    fn current(self) -> Self {
        match self {
            Self::Responding(since) | Self::Denying(since) if since.elapsed() >= DENIAL_WINDOW => {
                Self::Running
            }
            _ => self,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::{Denial, DeniedRequest};
    use crate::store::StoreError;

    /// Returns whether a denial is retried after these results. A digit is a delay in seconds.
    async fn is_denial_retried(history: &str) -> bool {
        let denied = StoreError::Forbidden(DeniedRequest {
            denial: Denial::Other,
            message: String::new(),
        });
        let startup = ServerStartup::default();
        for step in history.split_whitespace().chain(["denial"]) {
            let result = match step {
                "success" => Ok(()),
                "outage" => Err(StoreError::Unknown(String::new())),
                "unsent" => Err(StoreError::Queued),
                "denial" => Err(denied.clone()),
                seconds => {
                    tokio::time::sleep(Duration::from_secs(seconds.parse().unwrap())).await;
                    continue;
                }
            };
            startup.clone().observe(&result);
        }
        startup.is_starting()
    }

    #[tokio::test(start_paused = true)]
    async fn denials_are_retried_for_five_seconds_after_each_outage() {
        for (history, is_retried) in [
            ("", false),
            ("success unsent denial", false),
            ("outage 9", true),
            ("outage unsent 9", true),
            ("outage denial 4", true),
            ("outage denial 4 denial 1", false),
            ("outage denial success 4", true),
            ("outage success 4 denial 4", true),
            ("outage success 4 success 1", false),
            ("outage denial 9 outage denial 4", true),
        ] {
            assert_eq!(is_denial_retried(history).await, is_retried, "{history}");
        }
    }
}
