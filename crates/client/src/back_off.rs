//! Suspends a rate limit for all its clients, as a provider requests with `Retry-After`.
//!
//! The client raises a deadline for its own takes, and holds one claim of kind `BackOff` per limit
//! until then. The ledger decides what that claim suspends (docs/internals/design.md 5.6). Tested
//! by `tests/sdk-sim` and `tests/sdk_shared/rates.rs`.

use std::time::Duration;

use sluice_api::claim::{ClaimKind, MIN_LEASE_DURATION_SECONDS};
use sluice_api::key::quoted;
use sluice_api::worker::parse_key;
use tracing::warn;

use crate::client::Client;
use crate::data::{AcquireError, Draft, Keys, Loss, OnLoss, locked, seconds};
use crate::rate_account::Extended;
use crate::request::Request;

/// The longest back-off.
const BACK_OFF_MAX: Duration = Duration::from_secs(3_600);
/// The shortest lease, so that a killed process blocks the limit only briefly.
const LEASE: Duration = Duration::from_secs(MIN_LEASE_DURATION_SECONDS.unsigned_abs() as u64);
/// How long the claim waits for its grant. It is never queued.
const GRANT_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay before the claim is requested again after an outage.
const RETRY_DELAY: Duration = Duration::from_secs(1);

impl Client {
    /// Stops all clients from taking slots of these rate limits for `time`, for example after a
    /// response with `Retry-After`. Afterwards the slots refill from empty.
    ///
    /// This client's requests wait from the moment of the call, and all others a round trip later,
    /// at every priority. Concurrent back-offs overlap. If the limit caps the client's namespace, only
    /// that namespace is suspended. The back-off ends early if this client is closed.
    ///
    /// Returns immediately. More than one hour is clamped. Logs a warning in that case, and if only
    /// this client could be suspended.
    ///
    /// # Examples
    ///
    /// ```
    /// # use std::time::Duration;
    /// # let limits = sluice::client::Limits::new().rate("llm-calls", 500, Duration::from_secs(60));
    /// # let client = sluice::client::Client::embedded(limits)?;
    /// client.back_off("llm-calls", Duration::from_secs(20));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn back_off(&self, keys: impl Keys, time: Duration) {
        if time > BACK_OFF_MAX {
            warn!(target: "sluice::client", "back_off: clamped {} to the maximum of one hour", seconds(time));
        }
        if let Err(error) = self.engine().check_process() {
            return warn!(target: "sluice::client", "back_off: {error}");
        }

        for key in keys.keys() {
            if let Err(why) = self.start_back_off(&key, time.min(BACK_OFF_MAX)) {
                warn!(target: "sluice::client", "back_off: failed to suspend limit {}: {why}", quoted(&key));
            }
        }
    }

    fn start_back_off(&self, key: &str, time: Duration) -> Result<(), String> {
        let key = parse_key(key).map_err(|why| why.to_string())?;
        let key = self.key(&key.to_string(), None);

        let extended = locked(self.back_offs()).extend(&key, time, self.engine().now());
        match extended {
            Extended::New => self.engine().spawn(self.clone().run_back_off(key)),
            Extended::Existing => {}
            Extended::TooManyLimits => return Err("too many limits are backing off".to_owned()),
        }
        Ok(())
    }

    /// Holds the claim of a back-off until its deadline, which may be raised meanwhile.
    async fn run_back_off(self, key: String) {
        let deadline = async {
            let left = || locked(self.back_offs()).remove_if_over(&key, self.engine().now());
            while let Some(left) = left() {
                tokio::time::sleep(left).await;
            }
        };
        let claim = async {
            if let Err(why) = self.hold_back_off(&key).await {
                warn!(
                    target: "sluice::client",
                    "back_off: failed to suspend limit {}: {why}; only this client's requests wait", quoted(&key)
                );
            }
            std::future::pending::<()>().await;
        };

        let mut closing = self.engine().closing();
        tokio::select! {
            biased;
            () = deadline => {}
            _ = closing.wait_for(|closed| *closed) => {}
            () = claim => {}
        }
    }

    /// Holds a claim of kind `BackOff`, across outages, until the future is dropped.
    async fn hold_back_off(&self, key: &str) -> Result<(), String> {
        let draft = Draft {
            slots: vec![(key.to_owned(), 1)],
            kind: ClaimKind::BackOff,
            own_claim: true,
            lease: Some(LEASE),
            // Releasing the claim after a pause of the API server would let requests through.
            on_loss: OnLoss::Continue,
            timeout: Some(GRANT_TIMEOUT),
            holder: Some("back-off".to_owned()),
            ..Draft::default()
        };

        let mut has_warned = false;
        loop {
            match Request::new(self.clone(), draft.clone()).acquire().await {
                Ok(slots) => match slots.lost().await {
                    Loss::Closed => return Ok(()),
                    loss => return Err(loss.to_string()),
                },
                Err(AcquireError::Closed) => return Ok(()),
                Err(error @ AcquireError::Unavailable(_)) => {
                    if !std::mem::replace(&mut has_warned, true) {
                        warn!(
                            target: "sluice::client",
                            "back_off: failed to suspend limit {}: {error}; only this client's requests wait \
                             until a retry succeeds", quoted(key)
                        );
                    }
                }
                Err(error) => return Err(error.problem()),
            }

            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}
