//! Suspends a rate limit for all its clients, as a provider requests with `Retry-After`.
//!
//! The client requests all slots of the limit and holds them until the deadline, which needs no
//! permission to edit the limit. While that request is waiting, no later one overtakes it. Every
//! back-off has its own deadline, so concurrent ones overlap instead of adding up. Tested by
//! `python/tests/test_rates.py`.

use std::time::Duration;

use sluice_api::claim::MIN_LEASE_DURATION_SECONDS;
use sluice_api::key::{QualifiedKey, quoted};
use tokio::time::{Instant, sleep_until};
use tracing::warn;

use crate::client::Client;
use crate::data::{AcquireError, Keys, seconds};
use crate::rate_charge::READ_TIMEOUT;

/// The longest back-off.
const BACK_OFF_MAX: Duration = Duration::from_secs(3_600);
/// The shortest lease, so that a killed process blocks the limit only briefly.
const LEASE: Duration = Duration::from_secs(MIN_LEASE_DURATION_SECONDS.unsigned_abs() as u64);

impl Client {
    /// Stops all clients from taking slots of these rate limits for `time`, for example after a
    /// response with `Retry-After`. Afterwards the slots refill from empty.
    ///
    /// Requests that are already waiting can still be granted, unless their priority is below 0.
    /// The back-off ends early if this client is closed.
    ///
    /// Returns immediately. More than one hour is clamped. Logs a warning in that case, and if the
    /// limit cannot be read or held.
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
            let client = self.clone();
            self.engine().spawn(async move {
                if let Err(why) = client.hold_all(&key, time.min(BACK_OFF_MAX)).await {
                    warn!(target: "sluice::client", "back_off: failed to suspend limit {}: {why}", quoted(&key));
                }
            });
        }
    }

    /// Requests all slots of a limit, and holds them until `time` has passed.
    async fn hold_all(&self, key: &str, time: Duration) -> Result<(), String> {
        let deadline = Instant::now() + time;
        QualifiedKey::check(key).map_err(|why| why.to_string())?;
        let status = self.engine().read_limit(key, READ_TIMEOUT).await;
        let slots = match status.found {
            Some(found) if found.decay.is_some() => found.slots.and_then(|it| it.try_into().ok()),
            Some(_) => return Err("it has no decay".to_owned()),
            None if status.missing => return Err("it does not exist".to_owned()),
            None => return Err("permission denied, or the server is not responding".to_owned()),
        };
        let Some(slots) = slots.filter(|it| *it > 0 && Instant::now() < deadline) else {
            return Ok(());
        };
        let request = self.request().slots(key, slots).own_claim().no_pod();
        let request = request.no_timeout().lease(LEASE);
        let request = request.holder(format!("back-off of {}", seconds(time)));
        let mut closing = self.engine().closing();
        let hold = async {
            let _slots = request.acquire().await?;
            // The channel closes when the client is dropped.
            let _ = closing.wait_for(|closed| *closed).await;
            Ok(())
        };
        tokio::select! {
            biased;
            () = sleep_until(deadline) => Ok(()),
            held = hold => match held {
                Ok(()) | Err(AcquireError::Closed) => Ok(()),
                Err(error) => Err(error.problem()),
            },
        }
    }
}
