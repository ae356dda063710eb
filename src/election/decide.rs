//! The leader election state machine. It is sans-IO: the task passes in observations and the time.
//!
//! The rules follow client-go. A candidate respects another process's record for that record's
//! duration, measured on the *local* monotonic clock from when it observed the record change.
//! Timestamps in the record are never used. Every write is conditional on the version it was
//! computed from. A mandate is measured from the *start* of the attempt that won it, so it expires
//! before another candidate can take over, even if responses are late or lost.
//!
//! Additions to client-go's rules:
//!
//! - A leader whose mandate has expired continues its term if the Lease is still its own. It gives
//!   up only when another process holds the Lease.
//! - A standby counts only time in which the API server responded (`takeover`).
//! - The record's duration grows while responses are slow.
//! - A process whose reconciler is hung neither renews nor acquires the Lease.
//! - If the Lease is deleted, the leader recreates it immediately, and the others wait for a full
//!   duration.
//! - Each new term has a higher epoch than any status.
//!
//! Two processes can hold a mandate concurrently only if a user deletes the Lease just before a
//! process starts, deletes it twice within one duration, or clears its holder while the response to
//! a candidate's write is in flight. Safety does not depend on mandates.
//!
//! Tested by a case table in `decide_tests` and by random two-candidate histories in `history_tests`.

use std::time::Duration;

use super::grace::Grace;
use super::record::{LeaseObject, Record};
use super::takeover::TakeoverTimer;
use super::timing::{Mono, Timing};

/// An epoch in the Lease is ignored as implausible if it exceeds all other known epochs by more
/// than this. At one term per second, that many terms would take over a century.
const EPOCH_AHEAD_MAX: u64 = 1 << 32;
/// Cap on how long another process's record is respected, whatever duration it claims.
const FOREIGN_DURATION_MAX: Duration = Duration::from_secs(300);

/// The current time on the monotonic and wall clocks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Instants {
    /// Monotonic time, used for decisions.
    pub mono: Mono,
    /// Microseconds since the Unix epoch, written to the Lease for information only.
    pub wall_micros: i64,
}

/// A candidate's state, including its view of the Lease.
#[derive(Clone, PartialEq, Debug)]
pub struct State {
    identity: String,
    timing: Timing,
    seen: SeenLease,
    /// Whether `seen` may be stale, so the Lease must be read before the next decision.
    must_read: bool,
    /// Until it is due, only the current holder may write the Lease.
    takeover: TakeoverTimer,
    grace: Grace,
    /// Earliest time for the next request.
    next_attempt: Mono,
    term: Option<Term>,
    /// Highest epoch observed in the Lease.
    highest_epoch: u64,
    /// Lowest epoch in which every status can be written.
    epoch_needed: u64,
    are_caches_synced: bool,
    leaving: bool,
    reconciler: Reconciler,
    /// Latency of the last Lease request.
    last_latency: Duration,
}

/// The health of this process's reconciler.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reconciler {
    /// It handles its commands.
    Responsive,
    /// It has stopped making progress, so another replica must become the leader.
    Hung,
}

/// The last observed state of the Lease.
#[derive(Clone, PartialEq, Debug)]
enum SeenLease {
    Unread,
    Absent,
    Present(LeaseObject),
}

/// A term that this candidate has won.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Term {
    epoch: u64,
    acquired_micros: i64,
    /// Start time of the last successful attempt.
    renewed: Mono,
    until: Mono,
}

/// The candidate's next action.
#[derive(Clone, PartialEq, Debug)]
pub enum Step {
    /// Wait until this time or the next update. With `None`, wait only for an update.
    Wait(Option<Mono>),
    /// Read the Lease.
    Read,
    /// Create the Lease.
    Create(Record),
    /// Replace this version of the Lease.
    Write(LeaseObject, Record),
    /// Leave the election for this reason. The process must stop writing.
    StandDown(Loss),
}

/// The reason why a candidacy ended.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Loss {
    /// Another process holds the Lease.
    #[error("the Lease is now held by {0:?}")]
    Taken(String),
    /// This process left the election voluntarily.
    #[error("the Lease was released")]
    Left,
}

/// The response to a Lease request.
#[derive(Clone, PartialEq, Debug)]
pub enum Answer {
    /// The write succeeded. Holds the new version.
    Written(LeaseObject),
    /// The result of a read; `None` if the Lease does not exist.
    Found(Option<LeaseObject>),
    /// The Lease was concurrently modified, created or deleted.
    Conflict,
    /// The request was rejected or got no response.
    Failed,
}

impl State {
    /// Creates a candidate that has not read the Lease yet.
    pub fn new(identity: String, timing: Timing) -> Self {
        Self {
            identity,
            timing,
            seen: SeenLease::Unread,
            must_read: true,
            takeover: TakeoverTimer::default(),
            grace: Grace::default(),
            next_attempt: Mono::default(),
            term: None,
            highest_epoch: 0,
            epoch_needed: 1,
            are_caches_synced: false,
            leaving: false,
            reconciler: Reconciler::Responsive,
            last_latency: Duration::ZERO,
        }
    }

    /// Returns the epoch and expiry of the latest mandate, which may already have expired.
    pub fn mandate(&self) -> Option<(u64, Mono)> {
        self.term.map(|term| (term.epoch, term.until))
    }

    /// Returns the end of the grace period that follows the latest gap between mandates.
    pub(super) fn grace_until(&self) -> Mono {
        self.grace.until()
    }

    /// Records that the caches are synced, which allows this candidate to become leader.
    pub fn on_caches_synced(&mut self) {
        self.are_caches_synced = true;
    }

    /// Records the health of the reconciler.
    pub fn set_reconciler(&mut self, reconciler: Reconciler) {
        self.reconciler = reconciler;
    }

    /// Requests that the candidate release the Lease and leave the election.
    pub fn leave(&mut self) {
        self.leaving = true;
    }

    /// Records the lowest epoch in which every status can be written.
    ///
    /// If the leader's epoch is lower, another process may already have taken over, so the leader
    /// reads the Lease first.
    pub fn need_epoch(&mut self, needed: u64) {
        if needed <= self.epoch_needed {
            return;
        }
        self.epoch_needed = needed;
        if self.term.is_some_and(|term| term.epoch < self.epoch_needed) {
            self.must_read = true;
        }
    }

    /// Handles a version of the Lease from the watch, ignoring it unless it is newer than the known
    /// one.
    pub fn seen(&mut self, now: Mono, lease: LeaseObject) {
        match &self.seen {
            SeenLease::Present(known) if lease.version <= known.version => {}
            // Without a known version, a delayed event cannot be told from a new Lease.
            SeenLease::Absent | SeenLease::Unread => self.must_read = true,
            SeenLease::Present(_) => self.observe(now, Some(lease)),
        }
    }

    /// Forces a read of the Lease, after the watch was interrupted or reported a deletion.
    pub fn on_watch_gap(&mut self) {
        self.must_read = true;
    }

    /// Handles the response to a read or write that was sent at `started`.
    pub fn on_response(&mut self, started: Mono, now: Mono, response: Answer) {
        self.last_latency = now.0.saturating_sub(started.0);
        match response {
            Answer::Written(lease) => self.on_written(started, now, lease),
            Answer::Found(lease) => {
                self.must_read = false;
                self.takeover
                    .on_read(started, now, self.timing.retry_period);
                self.observe(now, lease);
            }
            Answer::Conflict => {
                self.must_read = true;
                self.next_attempt = now.after(self.timing.conflict_delay());
            }
            Answer::Failed => {
                self.must_read = true;
                self.takeover.on_failure(now);
                self.next_attempt = now.max(started.after(self.timing.retry_period));
            }
        }
    }

    fn on_written(&mut self, started: Mono, now: Mono, lease: LeaseObject) {
        let record = lease.record.clone();
        self.must_read = false;
        self.observe(now, Some(lease));
        self.term = (record.holder == self.identity).then(|| Term {
            epoch: record.epoch,
            acquired_micros: record.acquired_micros,
            renewed: started,
            until: started.after(self.timing.mandate(record.duration_seconds)),
        });
    }

    /// Records the current state of the Lease.
    fn observe(&mut self, now: Mono, lease: Option<LeaseObject>) {
        let known = match &self.seen {
            SeenLease::Present(known) => Some(known.version),
            SeenLease::Absent | SeenLease::Unread => None,
        };
        let Some(lease) = lease else {
            if known.is_some() {
                // The deleted record may have had a longer duration than the last one observed.
                self.takeover = TakeoverTimer::unheld(now.after(self.timing.max_duration()));
            }
            self.seen = SeenLease::Absent;
            return;
        };
        if known != Some(lease.version) {
            let holder = lease.record.holder.as_str();
            let free = holder.is_empty() || holder == self.identity;
            let claimed = Duration::from_secs(u64::from(lease.record.duration_seconds));
            let duration = match claimed {
                // A Lease that was created from a manifest may have no duration.
                Duration::ZERO => self.timing.lease_duration,
                claimed => claimed.min(FOREIGN_DURATION_MAX),
            };
            self.takeover = if free {
                TakeoverTimer::unheld(now)
            } else {
                TakeoverTimer::held(now, duration)
            };
            let mandate = self.timing.mandate(lease.record.duration_seconds);
            self.grace.on_version(now, mandate);

            let plausible_epoch = self.plausible_epoch(lease.record.epoch);
            self.highest_epoch = self.highest_epoch.max(plausible_epoch);
        }
        self.seen = SeenLease::Present(lease);
    }

    /// Returns `true` if the Lease still records `term`. A takeover changes the holder, so a
    /// successful renewal of that version proves that no other process has led meanwhile.
    fn can_continue(&self, term: Term) -> bool {
        let SeenLease::Present(lease) = &self.seen else {
            return false;
        };
        !self.leaving && lease.record.holder == self.identity && lease.record.epoch == term.epoch
    }

    fn plausible_epoch(&self, epoch: u64) -> u64 {
        let known = self.epoch_needed.max(self.highest_epoch);
        if epoch <= known.saturating_add(EPOCH_AHEAD_MAX) {
            epoch
        } else {
            0
        }
    }

    fn next_epoch(&self) -> u64 {
        let above = self
            .term
            .map_or(0, |term| term.epoch)
            .max(self.highest_epoch);
        above.saturating_add(1).max(self.epoch_needed)
    }

    /// Builds the record that starts a new term.
    fn new_term_record(&self, now: Instants, before: Option<&Record>) -> Record {
        let changes = u32::from(before.is_some_and(|before| before.holder != self.identity));
        let transitions = before.map_or(0, |before| before.transitions);
        Record {
            holder: self.identity.clone(),
            duration_seconds: self.timing.duration_seconds(self.last_latency),
            acquired_micros: now.wall_micros,
            renewed_micros: now.wall_micros,
            transitions: transitions.saturating_add(changes),
            epoch: self.next_epoch(),
        }
    }

    fn take_over(&self, now: Instants) -> Step {
        match &self.seen {
            SeenLease::Present(lease) => Step::Write(
                lease.clone(),
                self.new_term_record(now, Some(&lease.record)),
            ),
            SeenLease::Absent => Step::Create(self.new_term_record(now, None)),
            SeenLease::Unread => Step::Read,
        }
    }
}

/// Returns the candidate's next action.
pub fn decide(now: Instants, state: &State) -> Step {
    // Renewing would prevent a failover, but releasing the Lease speeds one up.
    if state.reconciler == Reconciler::Hung && !state.leaving {
        return Step::Wait(Some(now.mono.after(state.timing.retry_period)));
    }
    if state.term.is_some()
        && let SeenLease::Present(lease) = &state.seen
    {
        let holder = &lease.record.holder;
        if !holder.is_empty() && *holder != state.identity {
            return Step::StandDown(Loss::Taken(holder.clone()));
        }
    }
    match state.term {
        Some(term) if now.mono < term.until || state.can_continue(term) => lead(now, state, term),
        Some(_) | None => follow(now, state),
    }
}

fn lead(now: Instants, state: &State, term: Term) -> Step {
    let mono = now.mono;
    let not_before = |due: Mono| {
        let at = due.max(state.next_attempt);
        (mono < at).then_some(Step::Wait(Some(at)))
    };
    if state.must_read {
        return not_before(mono).unwrap_or(Step::Read);
    }
    let own = match &state.seen {
        SeenLease::Present(lease) if lease.record.holder == state.identity => lease,
        SeenLease::Present(_) | SeenLease::Absent | SeenLease::Unread if state.leaving => {
            return Step::StandDown(Loss::Left);
        }
        // The Lease was deleted or its holder cleared, so reacquire it in a new term.
        SeenLease::Present(_) | SeenLease::Absent | SeenLease::Unread => {
            return not_before(mono).unwrap_or_else(|| state.take_over(now));
        }
    };
    let renewed = Record {
        duration_seconds: state.timing.duration_seconds(state.last_latency),
        acquired_micros: term.acquired_micros,
        renewed_micros: now.wall_micros,
        ..own.record.clone()
    };
    if state.leaving {
        // This is how client-go signals to the other candidates that they need not wait.
        let released = Record {
            holder: String::new(),
            duration_seconds: 1,
            epoch: term.epoch,
            ..renewed
        };
        return not_before(mono).unwrap_or(Step::Write(own.clone(), released));
    }
    let (due, epoch) = if term.epoch < state.epoch_needed {
        (mono, state.next_epoch())
    } else if own.record.epoch != term.epoch {
        // A restored backup or a user changed the Lease's epoch. Bring it in line with the statuses
        // again.
        (
            mono,
            term.epoch.max(own.record.epoch.min(state.highest_epoch)),
        )
    } else {
        (term.renewed.after(state.timing.retry_period), term.epoch)
    };
    let record = Record { epoch, ..renewed };
    not_before(due).unwrap_or(Step::Write(own.clone(), record))
}

fn follow(now: Instants, state: &State) -> Step {
    let mono = now.mono;
    if state.leaving {
        return Step::StandDown(Loss::Left);
    }
    if state.must_read {
        return if mono < state.next_attempt {
            Step::Wait(Some(state.next_attempt))
        } else {
            Step::Read
        };
    }
    if let Some(due) = state.takeover.read_due(state.timing.retry_period) {
        return if mono < due {
            Step::Wait(Some(due))
        } else {
            Step::Read
        };
    }
    if !state.are_caches_synced {
        return Step::Wait(None);
    }
    let at = state.takeover.due().max(state.next_attempt);
    if mono < at {
        Step::Wait(Some(at))
    } else {
        state.take_over(now)
    }
}
