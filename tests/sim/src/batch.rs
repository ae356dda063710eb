//! Runs a batch of seeds on all cores and aggregates the results.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use crate::run::{Failure, run};
use crate::simulation::persistent_faults::PersistentFault;
use crate::simulation::plan::Plan;
use crate::simulation::{Counts, SECOND};
use crate::thread_pool;

/// The seeds to run, and their options.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    /// The first seed.
    pub from: u64,
    /// The maximum number of seeds.
    pub seeds: u64,
    /// The time limit.
    pub at_most: Option<Duration>,
    /// The number of threads.
    pub threads: usize,
    /// Overrides the persistent faults of every seed's plan.
    pub persistent_faults: Option<Vec<PersistentFault>>,
    /// Whether every seed has slot names, or none. By default, a quarter of the seeds has them.
    pub has_names: Option<bool>,
    /// Violations of rules whose names contain one of these are ignored.
    pub ignored: Vec<String>,
}

impl Batch {
    /// Returns the plan for a seed.
    pub fn plan(&self, seed: u64) -> Plan {
        let plan = Plan::of(seed);
        Plan {
            persistent_faults: self
                .persistent_faults
                .clone()
                .unwrap_or(plan.persistent_faults),
            has_names: self.has_names.unwrap_or(plan.has_names),
            ignored: self.ignored.clone(),
            ..plan
        }
    }
}

/// The result of a batch.
#[derive(Debug, Default)]
pub struct Summary {
    /// The number of completed seeds.
    pub seeds: u64,
    /// The total number of events.
    pub events: u64,
    /// The total number of faults.
    pub faults: u64,
    /// The lowest number of faults in any seed.
    pub faults_least: Option<u64>,
    /// The wall time of the batch.
    pub took: Duration,
    /// Coverage counters.
    pub counts: Counts,
    /// The maximum duration of each healing step over all seeds, in microseconds.
    pub healing: Counts,
    /// The first seed that failed.
    pub failure: Option<Box<Failure>>,
}

/// Runs a batch. `progress` is called periodically with the number of finished seeds.
pub fn run_many(batch: &Batch, progress: impl Fn(u64) + Sync) -> Summary {
    let start = Instant::now();
    let over = AtomicBool::new(false);
    let sum = Mutex::new(Summary::default());
    thread_pool::for_each_number(batch.threads, batch.from, |seed| {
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
                    progress(sum.seeds);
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

/// Coverage targets for a batch of a few thousand seeds: each fault, and each row of the recovery table. A missed target
/// indicates a gap in the simulation.
pub const MUST_BE_REACHED: [&str; 113] = [
    "response: 409",
    "response: 422",
    "response: 429",
    "response: 500",
    "response: 503",
    "claim: a cloned process started",
    "claim: a late message of a process was applied",
    "claim: a process adopted one",
    "claim: a process requested one",
    "claim: a process started working",
    "claim: a process died, and another one adopts",
    "claim: a process found its name taken",
    "claim: a process gave up waiting",
    "claim: a process reused another's session",
    "claim: a process lost its lease",
    "claim: a process released",
    "claim: a process took for a rate",
    "claim: a process reused idle slots",
    "claim: a renewal was acknowledged",
    "claim: an unparsable renew.time",
    "claim: attempt raised",
    "claim: deleted by a controller",
    "claim: denied",
    "claim: expired",
    "claim: granted",
    "claim: reached maxHoldSeconds",
    "claim: lapsed",
    "claim: processes started simultaneously",
    "claim: released",
    "claim: revoked by an operator",
    "claim: timed out",
    "claim: vanished, and was freed",
    "clock: stopped during suspension",
    "clock: the server's jumps ahead",
    "clock: wrong Date header",
    "crash",
    "recount: done",
    "freeze",
    "guard: denied a forgery",
    "guard: denied an edit",
    "healed",
    "node: a kubelet rejected a pod",
    "node: PodGC failed a running pod",
    "node: gone",
    "node: out of service",
    "partition",
    "users: a pod bypassed admission",
    "users: an operator released a holder",
    "users: changed a decay",
    "users: changed a mode",
    "users: changed a worker label",
    "users: changed namespace labels",
    "users: changed a limit's lease and lock delay",
    "users: deleted a claim",
    "users: deleted a derived limit",
    "users: deleted a limit or lock",
    "users: deleted a pod",
    "users: force-deleted a running pod",
    "users: edited a derived limit",
    "users: edited a limit continuously",
    "users: lifted a quarantine",
    "users: paused a worker",
    "users: quarantined a limit or lock",
    "users: edited a request",
    "users: forged a field",
    "users: re-created a limit or lock",
    "users: removed a foreign gate",
    "users: removed a gate manually",
    "users: replaced a limit or lock",
    "users: resized a limit",
    "users: changed a namespace's share",
    "users: took the name of a derived limit",
    "users: touched a limit or lock",
    "pod: attempt raised",
    "pod: bound",
    "pod: terminated",
    "pod: terminated before its containers started",
    "pod: failed for its timeout",
    "pod: opened",
    "policy: denies writes of a limit",
    "policy: denies writes of a pod",
    "limit: adopted a holder",
    "limit: dropped the lease of a terminated pod",
    "limit: dropped the lease of a deleted pod",
    "limit: dropped a void lease",
    "limit: granted a lease",
    "limit: granted a lease to a claim",
    "process: cloned",
    "process: partitioned",
    "process: dies",
    "process: exited",
    "process: hangs",
    "rate: taken",
    "rate: clients hold parts",
    "rate: used units await refill",
    "recovery: completed another controller's grant",
    "event: a repetition got a conflict",
    "request: a late one was applied",
    "request: applied, response lost",
    "request: delayed",
    "request: delivered twice",
    "request: lost before the server",
    "request: timed out, applied later",
    "server: unavailable for minutes",
    "server: a derived limit was garbage-collected",
    "server: restored from a snapshot",
    "server: the Lease is deleted",
    "tenant: a webhook hangs",
    "tenant: pod patches are rejected",
    "watch: compacted, relists",
    "recounted beside a finished pod",
    "watch: loses an event",
    "watch: silent",
];

/// Coverage targets for named slots in a hundred seeds.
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

/// Coverage targets for holds in a hundred seeds.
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

/// Coverage targets for startup limits in a hundred seeds.
pub const COMMON_WITH_STARTUP: [&str; 4] = [
    "startup: a user added or edited it",
    "startup: a user recreated a limit without it",
    "startup: released a Ready pod",
    "startup: released a pod that is not Ready",
];

/// Additional coverage targets for named slots in a thousand seeds.
const RARE_WITH_NAMES: [&str; 6] = [
    "names: a claim with a paused one was recalled",
    "names: a conflict was recorded",
    "names: a lease regained them",
    "names: a user erased a lease",
    "names: a user paused one for a worker",
    "names: the server rejected a spec",
];

impl Summary {
    /// Returns the coverage targets that were missed.
    pub fn unreached(&self) -> Vec<&'static str> {
        let missing = |what: &&&'static str| !self.counts.contains_key(**what);
        let with_names = COMMON_WITH_NAMES.iter().chain(&RARE_WITH_NAMES);
        let all = MUST_BE_REACHED
            .iter()
            .chain(with_names)
            .chain(&COMMON_WITH_HOLDS)
            .chain(&COMMON_WITH_STARTUP);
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
