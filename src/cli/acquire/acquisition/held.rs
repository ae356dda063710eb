//! The slots held by `sluice run`, `lock` and `acquire`: a wrapper around the SDK's guard that
//! derives tokens and deadlines for the command and its guardian.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::name_variables::NameVariables;
use super::outage::{Grace, OnLoss};
use crate::cli::acquire::process::clock;
use crate::cli::acquire::process::deadlines::Deadlines;
use crate::cli::acquire::process::signals::Signals;
use crate::client::{Slots, Token};

/// Timeout for releasing the slots after the command exits.
pub(crate) const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);
/// The release timeout for slots held on behalf of a pod. Much longer, because they are otherwise
/// not freed until the pod terminates.
const POD_RELEASE_TIMEOUT: Duration = Duration::from_secs(3_600);
/// The lease duration assumed for slots that need no renewal.
const UNLIMITED_LEASE: Duration = Duration::from_secs(10 * 365 * 86_400);

/// Slots and locks held and renewed by the SDK.
#[derive(Debug)]
pub(crate) struct Held {
    pub(crate) slots: Slots,
    pub(super) on_loss: OnLoss,
    pub(super) grace: Option<Grace>,
    /// Namespace of the claim.
    pub(super) namespace: String,
    /// The environment variables for the slot names.
    pub(crate) name_variables: NameVariables,
    /// Set once the release has been awaited, so that closing the client does not wait again.
    pub(super) was_release_awaited: Arc<AtomicBool>,
}

impl Held {
    /// Returns the name of the claim, or an empty string if there is none.
    pub(crate) fn claim(&self) -> String {
        self.slots.claim().unwrap_or_default()
    }

    /// Returns the fencing tokens of limits, or of locks if `locks` is set, formatted for the
    /// command's environment.
    pub(crate) fn tokens(&self, locks: bool) -> String {
        format_tokens(&self.slots.tokens(), &self.namespace, locks)
    }

    /// Returns the slot names of each named limit, with the same keys as [`Self::tokens`].
    pub(crate) fn slot_names(&self) -> BTreeMap<String, Vec<String>> {
        self.slots
            .tokens()
            .into_iter()
            .filter(|token| !token.lock)
            .map(|token| display_key(&token, &self.namespace))
            .filter_map(|key| self.slots.names(&key).ok().map(|names| (key, names)))
            .collect()
    }

    /// Returns the command's deadlines under the current lease.
    pub(crate) fn deadlines(&self) -> Deadlines {
        // Read the clock first, so that a delay between these lines moves the deadlines earlier
        // rather than later.
        let now = clock::now();
        let (remaining, lease) = match self.slots.lease() {
            Some(lease) if self.on_loss == OnLoss::Stop => lease,
            _ => (UNLIMITED_LEASE, UNLIMITED_LEASE),
        };

        let deadlines = Deadlines::of(lease, remaining, now);
        self.grace.map_or(deadlines, |grace| {
            deadlines.with_grace(grace.period, grace.lock_delay)
        })
    }

    /// Releases the slots and waits for the server's response, or until a signal arrives. Without a
    /// response, leased slots are freed when the lease expires.
    pub(crate) async fn release(self) -> Result<(), String> {
        let timeout = match self.slots.lease() {
            Some(_) => RELEASE_TIMEOUT,
            // The request may be queued again.
            None if self.on_loss == OnLoss::Continue => RELEASE_TIMEOUT,
            None => POD_RELEASE_TIMEOUT,
        };
        let signal = async {
            match Signals::listen() {
                Ok(mut signals) => signals.next_terminating().await,
                Err(_) => std::future::pending().await,
            }
        };

        let released = tokio::select! {
            biased;
            released = self.slots.release() => released.map_err(|error| error.to_string()),
            signal = signal => Err(format!("received {signal} before the API server responded")),
            () = tokio::time::sleep(timeout) => {
                Err(format!("the API server did not respond within {} s", timeout.as_secs()))
            }
        };
        self.was_release_awaited.store(true, Ordering::Relaxed);
        released
    }
}

/// Returns the key of a token, qualified if it is outside the `own` namespace.
pub(crate) fn display_key(token: &Token, own: &str) -> String {
    if token.namespace == own {
        token.key.clone()
    } else {
        format!("{}/{}", token.namespace, token.key)
    }
}

/// Formats tokens as `db=1795255800000042,licences/matlab=7`.
pub(crate) fn format_tokens(tokens: &[Token], own: &str, locks: bool) -> String {
    tokens
        .iter()
        .filter(|token| token.lock == locks)
        .map(|token| format!("{}={}", display_key(token, own), token.token))
        .collect::<Vec<_>>()
        .join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_and_lock_tokens_are_formatted_separately() {
        let token = |lock, namespace: &str, key: &str, token| Token {
            lock,
            namespace: namespace.to_owned(),
            key: key.to_owned(),
            slots: 1,
            token,
        };
        let tokens = [
            token(false, "team", "gpu", 42),
            token(true, "team", "deploy", 7),
            token(false, "licences", "matlab", 5),
        ];
        assert_eq!(
            format_tokens(&tokens, "team", false),
            "gpu=42,licences/matlab=5"
        );
        assert_eq!(format_tokens(&tokens, "team", true), "deploy=7");
    }
}
