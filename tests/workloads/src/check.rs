//! The properties that every workload must satisfy. Safety is checked from the tasks' own records, not from leases.

use std::collections::BTreeMap;
use std::time::Duration;

use sluice::api::claim::ClaimPhase;
use sluice_sim::server::{Change, Claim};

use crate::outcome::{Outcome, Use};
use crate::run::{DEDICATED, Options, run};
use crate::workload::{Edit, LEASE, Limit, Workload};

/// The maximum number of pending claims of one process on one limit.
const PENDING_MAX: usize = 32;
/// A client may use pooled claims for this long after their limit shrank, or after the limit or a name was paused.
const RECALL_WITHIN: Duration = Duration::from_secs(2);
/// A take may reach its caller this long after it was granted: the SDK's tolerance, plus the network.
const DELIVERY_WITHIN: Duration = Duration::from_millis(300);
/// The capacity of a lock, and the weight of an exclusive holder.
const EXCLUSIVE: u64 = 1_000_000;

/// A violated property.
#[derive(Debug, thiserror::Error)]
pub enum Violation {
    /// More slots were in use than the limit has.
    #[error("too many holders: {0:?} makes {1} of {2} slots")]
    Overlap(Use, u64, u64),
    /// A holder did not get one name for each slot.
    #[error("wrong number of names: {0:?}")]
    NameCount(Use),
    /// A name was in use twice at the same time.
    #[error("name {1} is already in use: {0:?}")]
    SharedName(Use, String),
    /// A use started with a name that was paused, retired or never listed.
    #[error("name {1} is paused or not in service: {0:?}")]
    UnavailableName(Use, String),
    /// More was used in some window than the rate allows.
    #[error("rate exceeded by {1:.1} slots in a window that ends with {0:?}")]
    Rate(Use, f64),
    /// The optimisations slowed the workload down.
    #[error("stalled: missed its deadline, although it takes {0:?} with dedicated claims")]
    Progress(Duration),
    /// The workload did not finish even without the optimisations.
    #[error("stalled with dedicated claims")]
    BaselineStalled,
    /// One process had too many pending claims on one limit.
    #[error("more than {PENDING_MAX} pending claims on {0} at {1:?}")]
    Cost(String, Duration),
    /// Something was not released.
    #[error("leaked: {0:?}")]
    Leak(Vec<String>),
    /// An acquisition or a release failed.
    #[error("unexpected error: {0}")]
    Error(String),
}

/// Runs a workload with dedicated claims and with these options, checks both runs, and returns the second.
pub fn check(workload: &Workload, options: Options) -> Result<Outcome, Violation> {
    let dedicated = Options {
        own_claims: true,
        ..Options::default()
    };
    let baseline = run(workload, dedicated);
    check_run(workload, &baseline)?;
    let took = baseline.duration.ok_or(Violation::BaselineStalled)?;
    // How long a kill delays others depends on what the process happened to hold, so only termination is checked.
    let allowed = took * 2 + Duration::from_secs(2) + workload.disruptions_after(took);
    let deadline = (!workload.has_kills()).then_some(allowed);
    let outcome = run(
        workload,
        Options {
            deadline,
            ..options
        },
    );
    check_run(workload, &outcome)?;
    check_pending(&outcome)?;
    match outcome.duration {
        Some(_) => Ok(outcome),
        None => Err(Violation::Progress(took)),
    }
}

/// Checks the properties that apply to a single run: no errors, safety, and no leak.
pub fn check_run(workload: &Workload, outcome: &Outcome) -> Result<(), Violation> {
    if let Some(error) = outcome.errors.first() {
        return Err(Violation::Error(error.clone()));
    }
    for (index, limit) in workload.limits.iter().enumerate() {
        let uses = outcome.uses.iter().filter(|it| it.limit == index);
        match *limit {
            Limit::Rate {
                slots,
                refill,
                period,
            } => check_rate(uses, slots, f64::from(refill) / period.as_secs_f64())?,
            Limit::Slots {
                slots,
                lock_delay,
                named: true,
            } => {
                check_holders(workload, index, uses.clone())?;
                check_names(workload, slots, lock_delay, uses)?;
            }
            Limit::Slots { .. } | Limit::Lock => check_holders(workload, index, uses)?,
        }
    }
    match outcome.duration.is_none() || outcome.leaked.is_empty() {
        true => Ok(()),
        false => Err(Violation::Leak(outcome.leaked.clone())),
    }
}

fn check_holders<'a>(
    workload: &Workload,
    index: usize,
    uses: impl Iterator<Item = &'a Use>,
) -> Result<(), Violation> {
    let (slots, lock_delay) = match workload.limits[index] {
        Limit::Slots {
            slots, lock_delay, ..
        } => (u64::from(slots), lock_delay),
        _ => (EXCLUSIVE, Duration::ZERO),
    };
    let mut active: Vec<(Duration, u64)> = Vec::new();
    for current in uses {
        let weight = match (slots, current.amount) {
            (EXCLUSIVE, 0) => 1,
            (EXCLUSIVE, _) => EXCLUSIVE,
            (_, amount) => amount.into(),
        };
        active.retain(|(until, _)| *until > current.from);
        active.push((end_of(workload, current, lock_delay), weight));
        let in_use = active.iter().map(|(_, weight)| weight).sum();
        let capacity = capacity(workload, index, slots, current.from);
        if in_use > capacity {
            return Err(Violation::Overlap(current.clone(), in_use, capacity));
        }
    }
    Ok(())
}

fn check_names<'a>(
    workload: &Workload,
    slots: u32,
    lock_delay: Duration,
    uses: impl Iterator<Item = &'a Use>,
) -> Result<(), Violation> {
    let mut in_use_until: BTreeMap<&str, Duration> = BTreeMap::new();
    for current in uses {
        if u32::try_from(current.names.len()) != Ok(current.amount) {
            return Err(Violation::NameCount(current.clone()));
        }
        for name in &current.names {
            let previous = in_use_until.insert(name, end_of(workload, current, lock_delay));
            if previous.is_some_and(|until| until > current.from) {
                return Err(Violation::SharedName(current.clone(), name.clone()));
            }
            if !name
                .parse()
                .is_ok_and(|name| is_available(workload, current, slots, name))
            {
                return Err(Violation::UnavailableName(current.clone(), name.clone()));
            }
        }
    }
    Ok(())
}

/// Returns whether a name was in service and not paused at some time that this use may rely on.
fn is_available(workload: &Workload, current: &Use, mut slots: u32, name: u32) -> bool {
    let since = acquired_since(workload, current.from);
    let changes = workload
        .changes
        .iter()
        .take_while(|it| it.at <= current.from);
    let mut is_paused = false;
    for change in changes.filter(|it| it.limit == current.limit) {
        if change.at + RECALL_WITHIN > since && name < slots && !is_paused {
            return true;
        }
        match change.edit {
            Edit::Resize(resized) => slots = resized,
            Edit::PauseName(paused) if paused == name => is_paused = true,
            Edit::ResumeName(resumed) if resumed == name => is_paused = false,
            _ => {}
        }
    }
    name < slots && !is_paused
}

/// Returns when the slots of a use are no longer needed.
fn end_of(workload: &Workload, current: &Use, lock_delay: Duration) -> Duration {
    // The children of a killed process keep working. Its last renewal was at most a third of the lease ago.
    let killed_at = workload.processes[current.task.0].killed_at;
    let orphaned = killed_at.map(|at| at + LEASE.mul_f64(0.6) + lock_delay);
    current.until.or(orphaned).unwrap_or(Duration::MAX)
}

/// Returns the earliest time at which the client may have acquired the slots of a use that starts at this time.
fn acquired_since(workload: &Workload, at: Duration) -> Duration {
    // A task learns of a grant only when its event loop runs again.
    let blocked = workload.processes.iter().filter_map(|it| it.blocked);
    blocked
        .filter(|(_, until)| at.abs_diff(*until) < DELIVERY_WITHIN)
        .fold(at, |since, (from, _)| since.min(from))
}

/// Returns the largest capacity that a use starting at this time may rely on.
fn capacity(workload: &Workload, limit: usize, slots: u64, at: Duration) -> u64 {
    let since = acquired_since(workload, at);
    let (mut current, mut largest) = (slots, 0);
    for change in workload.changes.iter().filter(|it| it.limit == limit) {
        if change.at > at {
            break;
        }
        if change.at + RECALL_WITHIN > since {
            largest = largest.max(current);
        }
        current = match change.edit {
            Edit::Resize(slots) => slots.into(),
            Edit::Pause => 0,
            Edit::Resume => slots,
            Edit::PauseName(_) | Edit::ResumeName(_) => current,
        };
    }
    largest.max(current)
}

/// Replays the uses through a leaky bucket, which overflows exactly if some window contains too much.
fn check_rate<'a>(
    uses: impl Iterator<Item = &'a Use>,
    slots: u32,
    per_second: f64,
) -> Result<(), Violation> {
    let allowed = f64::from(slots) + (per_second * DELIVERY_WITHIN.as_secs_f64()).max(1.0);
    let (mut level, mut previous) = (0.0_f64, Duration::ZERO);
    for current in uses {
        let refilled = per_second * (current.from - previous).as_secs_f64();
        level = (level - refilled).max(0.0) + f64::from(current.amount);
        previous = current.from;
        if level > allowed {
            return Err(Violation::Rate(current.clone(), level - f64::from(slots)));
        }
    }
    Ok(())
}

fn check_pending(outcome: &Outcome) -> Result<(), Violation> {
    let mut pending: BTreeMap<(&str, &str), usize> = BTreeMap::new();
    for entry in &outcome.log {
        let Change::Claim { before, now } = &entry.change else {
            continue;
        };
        for key in before.iter().flat_map(|it| pending_on(&it.claim)) {
            *pending.entry(key).or_default() -= 1;
        }
        for key in now.iter().flat_map(|it| pending_on(&it.claim)) {
            let count = pending.entry(key).or_default();
            *count += 1;
            if *count > PENDING_MAX {
                let at = Duration::from_micros(entry.at);
                return Err(Violation::Cost(key.1.to_owned(), at));
            }
        }
    }
    Ok(())
}

/// Returns the session and each limit on which a claim counts as pending.
fn pending_on(claim: &Claim) -> impl Iterator<Item = (&str, &str)> {
    let spec = &claim.spec;
    let counts =
        claim.status.phase == ClaimPhase::Pending && !spec.release && spec.holder != DEDICATED;
    let limits = spec.slots.iter().map(|it| it.limit.as_str());
    let names = limits.chain(spec.locks.iter().map(|it| it.lock.as_str()));
    names
        .filter(move |_| counts)
        .map(|name| (spec.session.as_str(), name))
}
