//! Leader election timing: client-go's three settings, their constraints, and how they adapt to a
//! slow API server.
//!
//! Safety does not depend on these values, so the defaults are short: failover takes three seconds.
//! A leader whose renewals are slow writes a longer duration into its record. Tested in
//! `decide_tests`.

use std::time::Duration;

/// The delay before rereading the Lease after a conflict is the retry period divided by this.
const CONFLICT_DELAY_DIVISOR: u32 = 20;
/// This multiple of the last request's latency is added to the next record's duration. The mandate
/// lasts two thirds of that duration, which covers the next two responses with some margin.
const LATENCY_FACTOR: u32 = 3;
/// Maximum time that latency can add to a record's duration.
const EXTENSION_MAX: Duration = Duration::from_secs(15);

/// A reading of the local monotonic clock, as an offset from a fixed start.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Mono(pub Duration);

impl Mono {
    pub(super) fn after(self, span: Duration) -> Self {
        Self(self.0.saturating_add(span))
    }
}

/// Leader election timing settings.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Timing {
    /// How long other candidates wait after observing a change to the record.
    pub lease_duration: Duration,
    /// How long a leader may act, measured from the start of its last successful attempt. After
    /// that it must renew the Lease before it writes again.
    pub renew_deadline: Duration,
    /// Interval between attempts.
    pub retry_period: Duration,
}

/// An error for invalid [`Timing`] settings.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TimingError {
    /// The renew deadline is not shorter than the lease duration.
    #[error(
        "the renew deadline ({0:?}) must be shorter than the lease duration ({1:?}) so that a \
         leader stops before the next one starts; lower --renew-deadline-seconds or raise \
         --lease-duration-seconds"
    )]
    Deadline(Duration, Duration),
    /// The retry period is zero, or leaves no time for a second attempt.
    #[error(
        "the retry period ({0:?}) must be nonzero, and 1.2 times its value must be shorter than \
         the renew deadline ({1:?}); adjust --retry-period-seconds"
    )]
    Period(Duration, Duration),
    /// The lease duration is not a positive whole number of seconds.
    #[error(
        "the lease duration ({0:?}) must be a whole number of seconds, at least 1, because the \
         Lease stores only whole seconds"
    )]
    Whole(Duration),
}

impl Timing {
    /// Validates the settings, ensuring that a leader stops before the next one starts.
    pub fn checked(self) -> Result<Self, TimingError> {
        let Self {
            lease_duration,
            renew_deadline,
            retry_period,
        } = self;
        if lease_duration.subsec_nanos() != 0 || lease_duration.is_zero() {
            return Err(TimingError::Whole(lease_duration));
        }
        if renew_deadline >= lease_duration {
            return Err(TimingError::Deadline(renew_deadline, lease_duration));
        }
        if retry_period.is_zero()
            || retry_period.saturating_mul(6) >= renew_deadline.saturating_mul(5)
        {
            return Err(TimingError::Period(retry_period, renew_deadline));
        }
        Ok(self)
    }

    /// Returns the duration for the next record, given the last request's latency.
    pub(super) fn duration_seconds(self, latency: Duration) -> u32 {
        let extension = latency.saturating_mul(LATENCY_FACTOR).min(EXTENSION_MAX);
        let seconds = self
            .lease_duration
            .as_secs()
            .saturating_add(extension.as_secs());
        u32::try_from(seconds).unwrap_or(u32::MAX)
    }

    /// Returns the maximum duration of a record.
    pub(super) fn max_duration(self) -> Duration {
        self.lease_duration.saturating_add(EXTENSION_MAX)
    }

    /// Returns the length of the mandate for a record with this duration, which is always the same
    /// fraction of it.
    pub(super) fn mandate(self, duration_seconds: u32) -> Duration {
        let lease_seconds = u32::try_from(self.lease_duration.as_secs()).unwrap_or(u32::MAX);
        self.renew_deadline.saturating_mul(duration_seconds) / lease_seconds.max(1)
    }

    pub(super) fn conflict_delay(self) -> Duration {
        self.retry_period / CONFLICT_DELAY_DIVISOR
    }
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            lease_duration: Duration::from_secs(3),
            renew_deadline: Duration::from_secs(2),
            retry_period: Duration::from_secs(1),
        }
    }
}
