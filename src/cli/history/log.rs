//! Reconstructs who held each limit from records in any order, with repetitions and omissions.
//!
//! A lease is identified by its limit, uid and token. A release line describes the whole lease. A
//! lease without one is known to be held only until the lines after its grant are interrupted.

use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap, HashSet};

use super::coverage::{Coverage, Mark, Position};
use super::record::{Change, Event, LoggedLease, Record, Transition, Ungranted};
use super::selection::Selection;
use super::usage::{Delta, Sample, Usage};
use crate::ledger::{LimitKey, Micros};

/// Microseconds per second.
pub(super) const SECOND: u64 = 1_000_000;

/// The records read so far. Of limits that are not selected, only the positions are retained.
pub(super) struct Log {
    selection: Selection,
    period: Option<(Micros, Micros)>,
    earlier_release: Option<(Micros, Micros)>,
    terms: HashMap<String, usize>,
    marks: Vec<Mark>,
    limits: HashMap<LimitKey, LimitLog>,
    /// In chronological order, without repeated lines.
    ungranted: BTreeSet<(Micros, LimitKey, Ungranted)>,
}

#[derive(Default)]
struct LimitLog {
    leases: HashMap<(String, u64), LeaseLog>,
    samples: Vec<Sample>,
    deletions: Vec<Micros>,
    ungranted: Vec<(Micros, Ungranted)>,
}

/// The merged lines of one lease.
struct LeaseLog {
    lease: LoggedLease,
    /// The first `granted` line.
    granted: Option<(Micros, Option<Position>)>,
    /// The last `adopted` or `held` line.
    running: Option<(Micros, Option<Position>)>,
    /// The last `released` line, with its cause.
    released: Option<(Micros, Option<String>)>,
}

/// The reconstructed history of the selected limits.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct History {
    pub(super) coverage: Coverage,
    /// The period of the lines from controllers that did not log ungranted requests.
    pub(super) earlier_release: Option<(Micros, Micros)>,
    /// Ordered by key.
    pub(super) limits: Vec<LimitHistory>,
}

/// The history of one limit or lock.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct LimitHistory {
    pub(super) key: LimitKey,
    /// Ordered by start.
    pub(super) intervals: Vec<Interval>,
    pub(super) usage: Usage,
    /// With the time of their end, and in that order.
    pub(super) ungranted: Vec<(Micros, Ungranted)>,
}

/// The period for which a lease was held.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Interval {
    pub(super) lease: LoggedLease,
    pub(super) from: Micros,
    pub(super) end: End,
}

/// The end of an [`Interval`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum End {
    Released {
        at: Micros,
        cause: Option<String>,
    },
    /// The input has no release line.
    Open {
        /// The last time at which the lease was certainly held.
        held_at: Micros,
        /// The first later time at which the limit had no holders.
        free_at: Option<Micros>,
    },
}

impl Log {
    pub(super) fn new(selection: Selection) -> Self {
        Self {
            selection,
            period: None,
            earlier_release: None,
            terms: HashMap::new(),
            marks: Vec::new(),
            limits: HashMap::new(),
            ungranted: BTreeSet::new(),
        }
    }

    pub(super) fn add(&mut self, record: Record) {
        let at = record.at;
        let extended = |period: Option<(Micros, Micros)>| {
            let (from, until) = period.unwrap_or((at, at));
            Some((from.min(at), until.max(at)))
        };
        self.period = extended(self.period);
        if !record.logs_ungranted {
            self.earlier_release = extended(self.earlier_release);
        }

        let position = record.position.map(|(leader, sequence)| {
            let next = self.terms.len();
            let term = *self.terms.entry(leader).or_insert(next);
            Position { term, sequence }
        });
        self.marks.extend(position.map(|position| Mark {
            position,
            at,
            is_heartbeat: matches!(record.event, Event::Other | Event::Ungranted(..)),
        }));

        match record.event {
            Event::Lease(key, transition) if self.selection.contains(&key) => {
                self.limits
                    .entry(key)
                    .or_default()
                    .add_transition(at, position, *transition);
            }
            Event::Deleted(key) if self.selection.contains(&key) => {
                self.limits
                    .entry(key)
                    .or_default()
                    .add_deletion(at, position);
            }
            Event::Ungranted(key, ungranted) if self.selection.contains(&key) => {
                self.ungranted.insert((at, key, *ungranted));
            }
            _ => {}
        }
    }

    /// Returns the history, or `None` if there was no record.
    pub(super) fn finish(mut self) -> Option<History> {
        let (from, until) = self.period?;
        let coverage = Coverage::new(self.marks, from, until);

        // A deposed leader and its successor can both log a request, even for different limits.
        let mut uids = HashSet::new();
        for (at, key, ungranted) in self.ungranted {
            let request = ungranted.request.as_ref();
            if request.is_none_or(|request| uids.insert(request.uid.clone())) {
                let limit = self.limits.entry(key).or_default();
                limit.ungranted.push((at, ungranted));
            }
        }

        let mut limits: Vec<_> = self
            .limits
            .into_iter()
            .map(|(key, log)| log.finish(key, &coverage))
            .collect();
        limits.sort_by(|a, b| a.key.cmp(&b.key));
        Some(History {
            coverage,
            earlier_release: self.earlier_release,
            limits,
        })
    }
}

impl LimitLog {
    fn add_transition(&mut self, at: Micros, position: Option<Position>, transition: Transition) {
        let Transition { change, lease, .. } = transition;
        if let Some((position, in_use)) = position.zip(transition.in_use) {
            // Shared holders do not fill a lock.
            let is_shared = lease.mode.as_deref() == Some("shared");
            self.samples.push(Sample {
                position,
                at,
                in_use,
                capacity: if is_shared { None } else { transition.capacity },
                delta: match change {
                    Change::Granted => Delta::Added(lease.slots),
                    Change::Released { .. } => Delta::Removed(lease.slots),
                    Change::Adopted => Delta::Unknown,
                    Change::Held => Delta::Added(0),
                },
            });
        }

        let log = match self.leases.entry((lease.uid.clone(), lease.token)) {
            Entry::Occupied(entry) => {
                let log = entry.into_mut();
                merge(&mut log.lease, lease);
                log
            }
            Entry::Vacant(entry) => entry.insert(LeaseLog {
                lease,
                granted: None,
                running: None,
                released: None,
            }),
        };

        let line = (at, position);
        match change {
            Change::Granted => {
                log.granted = Some(log.granted.map_or(line, |earlier| earlier.min(line)))
            }
            Change::Adopted | Change::Held => log.running = log.running.max(Some(line)),
            Change::Released { cause } => log.released = log.released.take().max(Some((at, cause))),
        }
    }

    fn add_deletion(&mut self, at: Micros, position: Option<Position>) {
        self.deletions.push(at);
        self.samples.extend(position.map(|position| Sample {
            position,
            at,
            in_use: 0,
            capacity: None,
            delta: Delta::Unknown,
        }));
    }

    fn finish(mut self, key: LimitKey, coverage: &Coverage) -> LimitHistory {
        self.deletions.sort_unstable();
        let idle = self.samples.iter().filter(|sample| sample.in_use == 0);
        let mut idle: Vec<Micros> = idle.map(|sample| sample.at).collect();
        idle.sort_unstable();

        let mut intervals: Vec<Interval> = self
            .leases
            .into_values()
            .map(|lease| lease.finish(coverage, &self.deletions, &idle))
            .collect();
        intervals.sort_unstable_by(|a, b| {
            (a.from, a.lease.token, &a.lease.uid).cmp(&(b.from, b.lease.token, &b.lease.uid))
        });

        LimitHistory {
            key,
            intervals,
            usage: Usage::new(self.samples, coverage),
            ungranted: self.ungranted,
        }
    }
}

/// Combines two descriptions of one lease. An adoption resets `granted_at` and omits the wait, and
/// a holder that has vanished has no user or description.
fn merge(known: &mut LoggedLease, other: LoggedLease) {
    known.granted_at = known.granted_at.min(other.granted_at);
    known.waited_seconds = known.waited_seconds.max(other.waited_seconds);
    known.slots = known.slots.max(other.slots);
    known.user = known.user.take().max(other.user);
    known.description = known.description.take().max(other.description);
    known.slot_names = known.slot_names.take().max(other.slot_names);
}

impl LeaseLog {
    /// `deletions` and `idle` are the sorted times at which the limit was deleted or had no holder.
    fn finish(self, coverage: &Coverage, deletions: &[Micros], idle: &[Micros]) -> Interval {
        // `granted_at` has whole seconds, which would make the lease overlap its predecessor. The
        // line's time is more precise, unless opening the gate was delayed.
        let start = self.lease.granted_at;
        let precise = self.granted.map(|(at, _)| at);
        let from = precise
            .filter(|precise| precise.0.abs_diff(start.0) < 2 * SECOND)
            .unwrap_or(start);

        let (seen, position) = self.granted.max(self.running).unwrap_or((from, None));
        let run = position.and_then(|position| coverage.run_of(position));
        let held_at = run.map_or(seen, |run| run.until);

        let first_after = |times: &[Micros], time| {
            let index = times.partition_point(|other| *other <= time);
            times.get(index).copied()
        };
        let end = match (self.released, first_after(deletions, seen)) {
            (Some((at, cause)), _)
                if self.running.is_none_or(|(running_at, _)| running_at <= at) =>
            {
                End::Released {
                    at: at.max(from),
                    cause,
                }
            }
            (_, Some(at)) if at <= held_at => End::Released {
                at,
                cause: Some("deleted".to_owned()),
            },
            _ => match first_after(idle, seen) {
                // The lease ended without a line, so the run says nothing about it.
                Some(free_at) if free_at <= held_at => End::Open {
                    held_at: seen,
                    free_at: Some(free_at),
                },
                free_at => End::Open { held_at, free_at },
            },
        };

        Interval {
            lease: self.lease,
            from,
            end,
        }
    }
}

impl Interval {
    /// Returns the last time until which the lease was certainly held.
    pub(super) fn held_until(&self) -> Micros {
        match self.end {
            End::Released { at, .. } => at,
            End::Open { held_at, .. } => held_at,
        }
    }

    /// Returns `true` if the input proves that the lease was held at `time`.
    pub(super) fn was_held_at(&self, time: Micros) -> bool {
        self.from <= time
            && match self.end {
                End::Released { at, .. } => time < at,
                End::Open { held_at, .. } => time <= held_at,
            }
    }

    /// Returns `true` unless the input proves that the lease had ended by `time`.
    pub(super) fn may_outlast(&self, time: Micros) -> bool {
        match self.end {
            End::Released { at, .. } => time < at,
            End::Open { free_at, .. } => free_at.is_none_or(|free_at| time < free_at),
        }
    }
}
