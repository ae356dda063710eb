//! Counters for metrics and tests. No decision depends on them.

use std::sync::Arc;

use super::time::Span;
use super::timing::Timing;

/// Counters since the ledger was created. The shell exports them as metrics.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Stats {
    /// Requests granted.
    pub grants: u64,
    /// Leases released after confirmed termination.
    pub releases_confirmed: u64,
    /// Leases of pods released after presumed termination and the settling time.
    pub releases_presumed: u64,
    /// Leases of claims that ended without a release, such as holds at their end time.
    pub releases_expired: u64,
    /// Leases released by an administrator's annotation.
    pub releases_forced: u64,
    /// Leases on startup limits released because the pod was Ready.
    pub releases_ready: u64,
    /// Leases on startup limits released because the pod was not Ready in time.
    pub releases_timeout: u64,
    /// Leases removed because their attempt was invalidated.
    pub releases_void: u64,
    /// Running holders adopted.
    pub adoptions: u64,
    /// Attempts raised.
    pub aborts: u64,
    /// Status writes rejected because of a conflict.
    pub conflicts: u64,
    /// Status writes rejected by server-side validation.
    pub invalid: u64,
    /// Writes whose outcome was unknown.
    pub unknown: u64,
    /// Rejected patches that would have opened a gate or raised an attempt.
    pub patches_rejected: u64,
    /// Events suppressed by the token bucket.
    pub events_held_back: u64,
    /// Requests left waiting because they exceeded the memory quota.
    pub requests_beyond_bound: u64,
    /// Completed recounts, of new limits and of limits leaving quarantine.
    pub recounts: u64,
    /// Limits, locks and requests rolled back to an older version by a restore from backup.
    pub restored_from_backup: u64,
    /// Limits and locks that were deleted while they had holders.
    pub gone_while_held: u64,
    /// Tokens on running pods that were ignored as implausibly high.
    pub tokens_ignored: u64,
    /// Claims granted a shorter lease than requested because of a limit's maximum.
    pub leases_shortened: u64,
    /// Attempts to revoke a claim.
    pub claims_revoked: u64,
    /// The hold time, as observed by this process, of each holder released since the stats were
    /// last taken.
    pub hold_times: Vec<Span>,
    /// Requests, limits and locks that the loop guard suspended since the stats were last taken.
    /// Each indicates a bug in the ledger.
    pub suspended: Vec<Arc<str>>,
    /// The wait time of each request granted since the stats were last taken.
    pub wait_times: Vec<Span>,
    /// The wait and hold times per limit since the stats were last taken, if timings are enabled.
    pub timings: Vec<Timing>,
}
