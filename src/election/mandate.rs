//! The leader's mandate: a permission to write that expires unless it is renewed.
//!
//! A write starts only under a valid mandate, and is cancelled if the mandate expires.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// Interval at which a blocked write polls for a mandate.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A time-limited permission to write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Mandate {
    /// The term number.
    pub epoch: u64,
    /// Expiry time, unless renewed first.
    pub until: Instant,
    /// The time until which no claim may expire, because an outage may have blocked its renewals.
    pub grace_until: Instant,
}

/// A shared, read-only handle to this process's mandate, which is absent while it is not the
/// leader.
#[derive(Clone, Debug)]
pub struct MandateSeen(watch::Receiver<Option<Mandate>>);

impl MandateSeen {
    /// Creates a handle that reads the mandate from a watch channel.
    pub fn new(mandate: watch::Receiver<Option<Mandate>>) -> Self {
        Self(mandate)
    }

    /// Returns the mandate's remaining time, or `None` if there is no valid mandate.
    pub fn left(&self) -> Option<Duration> {
        let until = self.0.borrow().as_ref()?.until;
        until
            .checked_duration_since(Instant::now())
            .filter(|left| !left.is_zero())
    }

    /// Waits until this process has a valid mandate.
    ///
    /// This polls because a channel would wake the waiting tasks in random order, and the
    /// simulation must be deterministic.
    pub async fn begun(&self) {
        while self.left().is_none() {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until this process no longer has a valid mandate.
    pub async fn ended(&self) {
        while let Some(left) = self.left() {
            sleep(left).await;
        }
    }

    /// Returns the epoch of the latest term, if any.
    pub fn epoch(&self) -> Option<u64> {
        self.0.borrow().as_ref().map(|mandate| mandate.epoch)
    }

    /// Returns the remaining time of the latest mandate's grace period, if any.
    pub(crate) fn grace_left(&self) -> Option<Duration> {
        let until = self.0.borrow().as_ref()?.grace_until;
        until.checked_duration_since(Instant::now())
    }

    /// Waits until the mandate is won, renewed or lost. Never completes once the election has
    /// ended.
    pub async fn changed(&mut self) {
        changed(&mut self.0).await;
    }
}

/// Waits until the value changes. Never completes once the sender is dropped.
pub(crate) async fn changed<T>(receiver: &mut watch::Receiver<T>) {
    if receiver.changed().await.is_err() {
        std::future::pending::<()>().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn mandate_expires_automatically() {
        let (sender, receiver) = watch::channel(None);
        let seen = MandateSeen::new(receiver);
        assert_eq!(seen.left(), None);
        let until = Instant::now() + Duration::from_secs(10);
        sender.send_replace(Some(Mandate {
            epoch: 3,
            until,
            grace_until: until,
        }));
        assert_eq!(
            (seen.left(), seen.epoch()),
            (Some(Duration::from_secs(10)), Some(3))
        );
        tokio::time::advance(Duration::from_secs(10)).await;
        assert_eq!(seen.left(), None, "it expires without being revoked");
    }

    #[tokio::test(start_paused = true)]
    async fn renewal_extends_mandate_of_in_flight_write() {
        let start = Instant::now();
        let mandate = move |seconds| Mandate {
            epoch: 3,
            until: start + Duration::from_secs(seconds),
            grace_until: start,
        };
        let (sender, receiver) = watch::channel(None);
        let seen = MandateSeen::new(receiver);
        tokio::spawn(async move {
            for second in 1..5 {
                sleep(Duration::from_secs(1)).await;
                sender.send_replace(Some(mandate(second + 2)));
            }
        });
        seen.begun().await;
        let waited = start.elapsed();
        let granted_after = Duration::from_secs(1);
        assert!(
            waited >= granted_after && waited <= granted_after + POLL_INTERVAL,
            "{waited:?}"
        );
        seen.ended().await;
        assert_eq!(start.elapsed(), Duration::from_secs(6));
    }
}
