//! Runs a batch of seeds on all cores and aggregates the results.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use crate::run::{Failure, run};
use crate::thread_pool;
use crate::world::persistent_faults::PersistentFault;
use crate::world::plan::Plan;
use crate::world::{Counts, SECOND};

/// Which seeds to run, and how long.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    /// The first.
    pub from: u64,
    /// How many at most.
    pub seeds: u64,
    /// How long at most.
    pub at_most: Option<Duration>,
    /// On how many threads.
    pub threads: usize,
    /// Troubles for every seed, in place of those that its plan has.
    pub troubles: Option<Vec<PersistentFault>>,
    /// Whether every seed has slot names, or none. By default, a quarter of the seeds has them.
    pub has_names: Option<bool>,
    /// Violations of rules whose names contain one of these are ignored.
    pub ignored: Vec<String>,
}

impl Batch {
    /// The plan of one of its seeds.
    pub fn plan(&self, seed: u64) -> Plan {
        let plan = Plan::of(seed);
        Plan {
            troubles: self.troubles.clone().unwrap_or(plan.troubles),
            has_names: self.has_names.unwrap_or(plan.has_names),
            ignored: self.ignored.clone(),
            ..plan
        }
    }
}

/// The result of a batch.
#[derive(Debug, Default)]
pub struct Summary {
    /// Seeds that ran to their end.
    pub seeds: u64,
    /// Events of all of them.
    pub events: u64,
    /// Faults of all of them.
    pub faults: u64,
    /// The fewest faults of one seed.
    pub faults_least: Option<u64>,
    /// How long it took.
    pub took: Duration,
    /// What was reached, and how often.
    pub counts: Counts,
    /// The longest time that each part of the healing took in any seed, in microseconds.
    pub healing: Counts,
    /// The first seed that failed.
    pub failure: Option<Box<Failure>>,
}

/// Runs a batch. `tell` is called from time to time with the number of finished seeds.
pub fn run_many(batch: &Batch, tell: impl Fn(u64) + Sync) -> Summary {
    let start = Instant::now();
    let over = AtomicBool::new(false);
    let sum = Mutex::new(Summary::default());
    thread_pool::work_off(batch.threads, batch.from, |seed| {
        let late = batch.at_most.is_some_and(|most| start.elapsed() >= most);
        if over.load(Ordering::Relaxed) || late || seed >= batch.from.saturating_add(batch.seeds) {
            return false;
        }
        let outcome = run(batch.plan(seed), &[]);
        let mut sum = sum.lock().unwrap_or_else(PoisonError::into_inner);
        match outcome {
            Ok(outcome) => {
                sum.seeds = sum.seeds.saturating_add(1);
                sum.events = sum.events.saturating_add(outcome.events);
                sum.faults = sum.faults.saturating_add(outcome.faults);
                let least = sum
                    .faults_least
                    .map_or(outcome.faults, |it| it.min(outcome.faults));
                sum.faults_least = Some(least);
                for (what, count) in &outcome.counts {
                    *sum.counts.entry(what).or_default() += count;
                }
                for (what, took) in &outcome.healing {
                    let longest = sum.healing.entry(what).or_default();
                    *longest = (*longest).max(*took);
                }
                if sum.seeds.is_multiple_of(1_000) {
                    tell(sum.seeds);
                }
            }
            Err(failure) => {
                over.store(true, Ordering::Relaxed);
                sum.failure.get_or_insert(failure);
            }
        }
        true
    });
    let mut sum = sum.into_inner().unwrap_or_else(PoisonError::into_inner);
    sum.took = start.elapsed();
    sum
}

/// Everything that a batch of some thousand seeds has to reach: each fault, and each row of the recovery table. If a kind of
/// fault is not reached any more, the simulation has a gap.
pub const MUST_BE_REACHED: [&str; 109] = [
    "answer: 409",
    "answer: 422",
    "answer: 429",
    "answer: 500",
    "answer: 503",
    "claim: a copy of a process runs",
    "claim: a late message of a process was applied",
    "claim: a process adopted one",
    "claim: a process asked",
    "claim: a process began to work",
    "claim: a process died, and another one adopts",
    "claim: a process found its name taken",
    "claim: a process gave up waiting",
    "claim: a process has the session of another one",
    "claim: a process lost its lease",
    "claim: a process released",
    "claim: a process took for a rate",
    "claim: a process used kept slots",
    "claim: a renewal was acknowledged",
    "claim: an odd renew.time",
    "claim: attempt raised",
    "claim: deleted by a controller",
    "claim: denied",
    "claim: expired",
    "claim: granted",
    "claim: held for as long as it may",
    "claim: lapsed",
    "claim: processes asked at the same moment",
    "claim: released",
    "claim: revoked by an operator",
    "claim: timed out",
    "claim: vanished, and was freed",
    "clock: stands still in suspension",
    "clock: the server's jumps ahead",
    "clock: the Date of answers is wrong",
    "crash",
    "recount: done",
    "freeze",
    "guard: refused a forgery",
    "guard: refused an edit",
    "healed",
    "node: a kubelet refused a pod",
    "node: PodGC ended a pod that runs",
    "node: gone",
    "node: out of service",
    "partition",
    "people: a pod came past admission",
    "people: an operator released a holder",
    "people: changed a decay",
    "people: changed a mode",
    "people: changed a worker label",
    "people: changed labels of a namespace",
    "people: changed lease and lock delay of a limit",
    "people: deleted a claim",
    "people: deleted a derived limit",
    "people: deleted a limit or lock",
    "people: deleted a pod",
    "people: deleted a running pod by force",
    "people: edited a derived limit",
    "people: edited a limit without end",
    "people: ended a quarantine",
    "people: set a limit or lock aside",
    "people: edited a request",
    "people: forged",
    "people: re-created a limit or lock",
    "people: removed a foreign gate",
    "people: removed a gate by hand",
    "people: replaced a limit or lock",
    "people: resized a limit",
    "people: took the name of a derived limit",
    "people: touched a limit or lock",
    "pod: attempt raised",
    "pod: bound",
    "pod: ended",
    "pod: ended before its containers began",
    "pod: failed for its timeout",
    "pod: opened",
    "policy: denies writes of a limit",
    "policy: denies writes of a pod",
    "limit: adopted a holder",
    "limit: dropped a lease of a pod that ended",
    "limit: dropped a lease of a pod that is gone",
    "limit: dropped a void lease",
    "limit: gave a lease",
    "limit: gave a lease to a claim",
    "process: copied",
    "process: cut off",
    "process: dies",
    "process: ended by itself",
    "process: hangs",
    "rate: taken",
    "rate: programs hold parts",
    "rate: what was used has to come back",
    "recovery: opened what another controller had begun",
    "request: a late one was applied",
    "request: applied, answer lost",
    "request: delayed",
    "request: delivered twice",
    "request: lost before the server",
    "request: unanswered, applied later",
    "server: away for minutes",
    "server: a derived limit went with its family",
    "server: restored from a snapshot",
    "server: the Lease is deleted",
    "tenant: a webhook hangs",
    "tenant: pods take no patch",
    "watch: compacted, lists anew",
    "watch: loses an event",
    "watch: silent",
];

/// Situations with named slots that a hundred seeds have to reach.
pub const COMMON_WITH_NAMES: [&str; 15] = [
    "names: a holder without names blocked a limit",
    "names: a user added them to a limit",
    "names: a user paused one",
    "names: a user reapplied a manifest",
    "names: a user reordered or replaced them",
    "names: a user resumed them",
    "names: a user scaled a named limit",
    "names: adopted with their holder",
    "names: granted by a worker's limit",
    "names: granted to a claim",
    "names: granted to a pod",
    "names: granted while another one is paused",
    "names: one stays paused while the cluster heals",
    "names: pruned by older CRDs",
    "names: several in one lease",
];

/// Situations with holds that a hundred seeds have to reach.
pub const COMMON_WITH_HOLDS: [&str; 8] = [
    "hold: a waiter died",
    "hold: an extension came after the expiry",
    "hold: an extension came between the end and the expiry",
    "hold: deleted",
    "hold: expired",
    "hold: extended",
    "hold: granted a named slot",
    "hold: released",
];

/// Further situations with named slots that a thousand seeds have to reach.
const RARE_WITH_NAMES: [&str; 6] = [
    "names: a claim with a paused one was recalled",
    "names: a conflict was recorded",
    "names: a lease regained them",
    "names: a user erased a lease",
    "names: a user paused one for a worker",
    "names: the server rejected a spec",
];

impl Summary {
    /// What should have been reached but was not.
    pub fn unreached(&self) -> Vec<&'static str> {
        let missing = |what: &&&'static str| !self.counts.contains_key(**what);
        let with_names = COMMON_WITH_NAMES.iter().chain(&RARE_WITH_NAMES);
        let all = MUST_BE_REACHED
            .iter()
            .chain(with_names)
            .chain(&COMMON_WITH_HOLDS);
        all.filter(missing).copied().collect()
    }
}

impl std::fmt::Display for Summary {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        for (what, count) in &self.counts {
            writeln!(formatter, "{count:>10}  {what}")?;
        }
        for (what, took) in &self.healing {
            writeln!(formatter, "{:>8} s at most until {what}", took / SECOND)?;
        }
        let seconds = self.took.as_secs_f64();
        writeln!(
            formatter,
            "{} seeds, {} events, {} faults (at least {} a seed) in {seconds:.0} s: {:.0} events a second",
            self.seeds,
            self.events,
            self.faults,
            self.faults_least.unwrap_or(0),
            self.events as f64 / seconds.max(0.001),
        )?;
        match &self.failure {
            None => write!(formatter, "no violation"),
            Some(failure) => write!(formatter, "VIOLATION: {failure}"),
        }
    }
}
