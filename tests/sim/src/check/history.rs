//! Compares the history that controllers log with the history checker's lease intervals.
//!
//! They are equal only without faults and with one leader: a crash can lose a line, and a conflict
//! can repeat one.

use std::collections::{BTreeMap, BTreeSet};

use sluice::controller::{HistoryEntry, HistoryLine};
use sluice::ledger::{Transition, TransitionKind};
use sluice_checker::{LeaseInterval, ObjectRef};

use super::invariants::limits::{amount, number, object_ref, slot_names};
use super::{Checker, Violation, violation_of};

const RULE: &str = "history: the log differs from the leases";
/// Maximum distance between a line's time and the corresponding status write, in milliseconds.
const TOLERANCE_MS: u64 = 2_000;

/// A limit, a holder's UID and a token.
type Key = (ObjectRef, String, i64);

impl Checker {
    /// Checks that `lines` has a start and an end for each lease interval, and nothing else. A request
    /// that it reports as ungranted has no other line. Returns the number of intervals.
    pub fn compare_history(&self, lines: &[HistoryLine]) -> Result<usize, Violation> {
        let mut logged: BTreeMap<Key, Vec<&Transition>> = BTreeMap::new();
        for (line, sequence) in lines.iter().zip(1..) {
            if line.sequence != sequence {
                violation_of(RULE, format!("line {sequence} is {line:?}"), Vec::new())?;
            }
            if let HistoryEntry::Lease(it) = &line.entry
                && it.kind != TransitionKind::Held
            {
                let uid = it.lease.uid.to_string();
                let token = number(it.lease.token.0);
                let key = (object_ref(&it.limit), uid, token);
                logged.entry(key).or_default().push(it);
            }
        }

        let mut ungranted = BTreeSet::new();
        for line in lines {
            if let HistoryEntry::Ungranted(it) = &line.entry {
                let uid = it.uid.to_string();
                let was_granted = logged.keys().any(|(_, holder, _)| *holder == uid);
                if !ungranted.insert(&it.uid) || (was_granted && self.is_clean(&it.uid)) {
                    violation_of(
                        RULE,
                        format!("{it:?} is repeated or was granted"),
                        vec![uid],
                    )?;
                }
            }
        }

        let mut stored: BTreeMap<Key, Vec<LeaseInterval>> = BTreeMap::new();
        for interval in self.invariants.lease_intervals() {
            let key = (
                interval.limit.clone(),
                interval.lease.uid.clone(),
                interval.lease.token,
            );
            stored.entry(key).or_default().push(interval);
        }

        let keys: BTreeSet<&Key> = logged.keys().chain(stored.keys()).collect();
        for key in keys {
            let lines = logged.get(key).map_or(&[][..], Vec::as_slice);
            let intervals = stored.get(key).map_or(&[][..], Vec::as_slice);
            let is_checked = self.is_clean(&key.1.as_str().into());
            if is_checked && !agree(lines, intervals) {
                let what = format!("logged {lines:?}\nstored {intervals:?}");
                violation_of(RULE, what, vec![key.1.clone(), key.0.name.clone()])?;
            }
        }
        Ok(stored.values().map(Vec::len).sum())
    }
}

/// Returns `true` if the lines about one lease are exactly the starts and ends of its intervals.
///
/// The deletion of a limit ends its leases without a release, and can race with their last line.
fn agree(lines: &[&Transition], intervals: &[LeaseInterval]) -> bool {
    let mut lines = lines.iter().peekable();
    let all_logged = intervals.iter().all(|interval| {
        let has_start = lines.next_if(|line| starts(line, interval)).is_some();
        let Some(until_ms) = interval.until_ms else {
            return has_start;
        };
        let is_release = |line: &Transition| matches!(line.kind, TransitionKind::Released(_));
        let end = lines.next_if(|line| is_release(line) && is_near(line, until_ms));
        if interval.is_deleted {
            has_start || until_ms.abs_diff(interval.from_ms) <= TOLERANCE_MS
        } else {
            has_start && end.is_some()
        }
    });
    all_logged && lines.next().is_none()
}

fn starts(line: &Transition, interval: &LeaseInterval) -> bool {
    let kind = if interval.is_adopted {
        TransitionKind::Adopted
    } else {
        TransitionKind::Granted
    };
    line.kind == kind
        && is_near(line, interval.from_ms)
        && amount(line.lease.amount) == interval.lease.amount
        && slot_names(line.lease.slot_names.as_deref()) == interval.lease.slot_names
}

fn is_near(line: &Transition, at_ms: i64) -> bool {
    number(line.at.0 / 1_000).abs_diff(at_ms) <= TOLERANCE_MS
}
