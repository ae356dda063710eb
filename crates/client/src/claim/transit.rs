//! Estimates how long a take's grant was delayed on its way to the client.
//!
//! After a network stall, the grants of many seconds arrive together. `rate_charge.rs` repeats those
//! takes, like the ones that a blocked event loop delayed. A grant that arrives alone is used: a slow
//! server delays all grants alike, which causes no burst. Tested by `tests/sdk-sim`.

use std::time::Duration;

use crate::store::ClaimVersion;

/// `status.grantedAt` has whole seconds, and the controller's estimate of the server's clock lags.
/// A grant that appears younger than this may have just been written.
const UNCERTAINTY: Duration = Duration::from_millis(1_250);

/// Delayed grants that arrive within this time of each other are a burst.
pub(super) const BURST_WITHIN: Duration = Duration::from_secs(1);

/// Returns the age of a grant by the server's clock, or zero if it may be fresh. It cannot exceed
/// the time that the caller has `waited`, whatever the clocks report.
pub(super) fn delay(
    claim: &ClaimVersion,
    server_time: Option<Duration>,
    waited: Duration,
) -> Duration {
    let granted_at = claim
        .status
        .granted_at
        .as_ref()
        .map(|time| time.0.as_second())
        .and_then(|seconds| u64::try_from(seconds).ok());
    server_time
        .zip(granted_at)
        .map(|(now, at)| now.saturating_sub(Duration::from_secs(at)))
        .filter(|age| *age > UNCERTAINTY)
        .unwrap_or_default()
        .min(waited)
}

#[cfg(test)]
mod tests {
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
    use k8s_openapi::jiff::Timestamp;

    use super::*;

    #[test]
    fn only_an_age_beyond_the_uncertainty_counts() {
        let mut claim = ClaimVersion::default();
        claim.status.granted_at = Some(Time(Timestamp::from_second(100).unwrap()));
        let millis = Duration::from_millis;
        let delay = |now: Option<u64>, waited| delay(&claim, now.map(millis), millis(waited));
        assert_eq!(delay(Some(101_100), 60_000), Duration::ZERO);
        assert_eq!(delay(Some(109_000), 60_000), millis(9_000));
        assert_eq!(delay(Some(109_000), 30), millis(30), "a clock is wrong");
        assert_eq!(delay(Some(90_000), 60_000), Duration::ZERO);
        assert_eq!(delay(None, 60_000), Duration::ZERO);
    }
}
