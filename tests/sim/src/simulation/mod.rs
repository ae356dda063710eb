//! A single-threaded discrete-event simulation in virtual time: one modelled server, several
//! controllers, users, nodes and a fault-injecting nemesis, all driven by one seed.
//!
//! | module | simulates |
//! |---|---|
//! | [`network`] | delivery of requests and responses, with faults |
//! | [`watches`] | watch events, with lag and disconnects |
//! | [`users`], [`nodes`] | other actors that modify the cluster |
//! | [`slot_names`] | owners of named limits, and pruning by older CRDs |
//! | [`claimants`], [`holders`], [`processes`] | claim-holding processes: their creation, requests and lease state |
//! | [`holds`] | users of `sluice hold`, whose claims have no process |
//! | [`clones`] | processes that share a name, a session or all state with another |
//! | [`interruptions`] | process crashes, hangs and partitions |
//! | [`nemesis`] | machine, clock and server disk faults |
//! | [`persistent_faults`], [`tenant`] | faults that continue after the nemesis stops |
//! | [`heal`], [`probes`] | the final phase, in which every grantable request must be granted in time |
//!
//! Events execute one at a time, and each event's durable changes are checked before the next.
//! Event order depends only on the seed. [`Outcome::trace`] is a hash of all events and must match
//! between two runs of the same seed.

mod at_rest;
mod claimants;
mod clones;
mod heal;
mod holders;
mod holds;
mod interruptions;
mod nemesis;
mod network;
pub mod nodes;
mod owners;
pub mod persistent_faults;
pub mod plan;
mod probes;
pub mod processes;
mod replica;
mod slot_names;
mod startup;
mod tenant;
mod tokens;
mod trace_kind;
mod users;
mod watches;

use std::collections::BTreeMap;
use std::sync::Arc;

use sluice::controller::HistoryLine;
use sluice::ledger::{LimitKey, Name, Uid};

use self::network::{InFlight, LateRequest};
use self::nodes::Nodes;
use self::persistent_faults::PersistentFault;
use self::plan::Plan;
use self::processes::{Holder, Processes};
use self::replica::Replica;
use self::slot_names::NameOwners;
use self::tenant::Tenant;
pub use self::watches::watch_event;
use crate::check::{Checker, GroundTruth, Violation};
use crate::rng::Rng;
use crate::run::Outcome;
use crate::server::{SeenClaim, Server, Snapshot};

/// A second in microseconds.
pub const SECOND: u64 = 1_000_000;

/// A scheduled event.
#[derive(Debug)]
enum Event {
    /// A request reaches the server.
    Arrive(u64),
    /// A response reaches its process.
    Response(u64),
    /// A request reaches the server after its sender has timed out, or as a duplicate.
    Late(LateRequest),
    /// A watch delivers its next events.
    Watch(usize, u64, usize),
    /// The clock of a process advances.
    Clock(usize, u64),
    /// A process starts.
    Start(usize),
    /// A process that holds claims, or waits for one, acts.
    Holder(usize),
    /// Such a process observes a version of its claim, or its deletion.
    ClaimUpdate(usize, Box<(Arc<SeenClaim>, bool)>),
    /// The clone of a process that was saved at this time starts.
    Copy(Box<Holder>, u64),
    /// The user of a hold acts.
    Hold(Uid, holds::Step),
    /// Users act.
    Users,
    /// Kubelets and the scheduler act.
    Nodes,
    /// The nemesis injects a fault.
    Nemesis,
    /// A tenant's pods are created, or its persistent fault starts.
    Tenant(PersistentFault),
    /// The `Date` header becomes wrong, or correct again.
    Date,
    /// The garbage collector deletes orphans.
    Collect,
}

/// Coverage counters, by name.
pub type Counts = BTreeMap<&'static str, u64>;

/// Increments a coverage counter.
pub(crate) fn reach(counts: &mut Counts, what: &'static str) {
    let count = counts.entry(what).or_default();
    *count = count.saturating_add(1);
}

/// The state of one simulation run.
#[derive(Default)]
pub struct Simulation {
    /// Its parameters.
    pub plan: Plan,
    /// The server.
    pub server: Server,
    /// The running containers.
    pub nodes: Nodes,
    /// The processes that hold or request claims.
    pub processes: Processes,
    /// Checks every change.
    pub checker: Checker,
    /// The result so far.
    pub outcome: Outcome,
    /// Injected faults and Kubernetes events, one per line. Recorded only if set.
    pub fault_log: Option<Vec<String>>,
    /// The history lines of all controllers, in the order in which they were logged.
    pub history: Vec<HistoryLine>,
    rng: Rng,
    /// A separate generator for persistent faults, so that a seed without them is unaffected.
    fault_rng: Rng,
    name_owners: NameOwners,
    startup_owners: startup::StartupOwners,
    now: u64,
    /// Pending events, ordered by time and then by insertion.
    queue: BTreeMap<(u64, u64), Event>,
    order: u64,
    replicas: Vec<Replica>,
    in_flight: BTreeMap<u64, InFlight>,
    calls: u64,
    /// How many processes with claims were ever started.
    holders: usize,
    /// How much of the log has been dispatched to these processes.
    dispatched: usize,
    starts: u64,
    pods: u64,
    snapshots: Vec<Snapshot>,
    /// Pods and limits for which a policy denies every controller write, and until when.
    denied_pods: BTreeMap<Uid, u64>,
    denied_limits: BTreeMap<LimitKey, u64>,
    /// The state of the tenants whose persistent faults must not affect others.
    tenant: Tenant,
    /// How far the `Date` header is ahead of the server's clock, in microseconds.
    date_ahead: i64,
    /// The server cannot be reached until then.
    unavailable_until: u64,
    /// The message of the last controller that panicked. Debug builds panic when they find their own state to be wrong.
    panicked: Option<String>,
    /// When the last fault was injected, or a controller's clocks were last wrong.
    disturbed_at: Option<u64>,
    /// Faults have stopped.
    calm: bool,
    /// If set, records the pods that controllers read or patch.
    accessed_pods: Option<Vec<sluice::ledger::Name>>,
    /// The scripted crash points.
    script: Option<Script>,
}

/// A failure mode of one write.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum CrashPoint {
    /// Its sender dies before it is sent.
    Before,
    /// Its sender dies after it is applied, before the response arrives.
    After,
    /// It is applied, but returns an error.
    AppliedButError,
    /// It returns an error, and is applied a minute later.
    ErrorAppliedLate,
}

/// Crash points, by write number.
#[derive(Clone, Debug, Default)]
pub struct Script {
    points: BTreeMap<u64, CrashPoint>,
    writes: u64,
}

impl Simulation {
    /// Creates a simulation with the initial limits and nodes, and schedules the start of the controllers.
    pub fn new(plan: Plan) -> Self {
        let mut sim = Self {
            server: Server::new(plan.setup),
            checker: Checker::new(plan.lag_max_ms()),
            outcome: Outcome {
                trace: 0xcbf2_9ce4_8422_2325,
                ..Outcome::default()
            },
            rng: Rng::new(plan.seed),
            fault_rng: Rng::new(plan.seed ^ 0x10c4),
            plan,
            ..Self::default()
        };
        fastrand::seed(sim.plan.seed);
        if sim.plan.has_names {
            sim.name_owners = NameOwners::new(sim.plan.seed);
        }

        if sim.plan.has_startup {
            sim.startup_owners = startup::StartupOwners::new(sim.plan.seed);
        }
        sim.create_initial_objects();
        for replica_id in 0..sim.plan.controllers {
            sim.replicas.push(Replica::default());
            let at = sim.rng.roll(SECOND);
            sim.schedule(at, Event::Start(replica_id));
        }

        for event in [Event::Users, Event::Nodes, Event::Collect] {
            sim.schedule(0, event);
        }
        if sim.plan.nemesis_interval_ms > 0 {
            sim.schedule(2 * SECOND, Event::Nemesis);
        }
        sim.start_persistent_faults();
        sim
    }

    /// Runs until the faults stop, then heals the cluster. Returns the first violation.
    pub fn run(&mut self) -> Result<(), Violation> {
        while self.outcome.events < self.plan.events {
            self.step()?;
        }
        self.heal()
    }

    /// Executes the next event.
    pub(crate) fn step(&mut self) -> Result<(), Violation> {
        let Some(((at, _), next)) = self.queue.pop_first() else {
            crate::bug("the event queue is empty");
        };
        self.now = self.now.max(at);
        self.server.now = self.now;
        let is_tick = matches!(next, Event::Clock(..));
        self.execute(next);

        let panicked = self.panicked.take().map(|what| Violation {
            rule: "no controller panics",
            what,
            about: Vec::new(),
        });
        self.is_ignored(panicked.map_or(Ok(()), Err))?;
        self.wake_watches();
        self.notify_holders();

        let begun = self.processes.take_begun();
        let truth = GroundTruth {
            server: &self.server,
            nodes: &self.nodes,
            processes: &self.processes,
        };
        loop {
            let result = self.checker.check(truth, &mut self.outcome.counts);
            if !self.is_ignored(result)? {
                break;
            }
        }

        for number in begun {
            self.is_ignored(self.checker.works(truth, number))?;
        }
        if is_tick {
            self.is_ignored(self.checker.holds_end(&self.server, self.stability()))?;
        }
        Ok(())
    }

    /// Returns `Ok(true)` if the result is a violation of an ignored rule.
    fn is_ignored(&self, result: Result<(), Violation>) -> Result<bool, Violation> {
        match result {
            Err(violation) if !self.plan.checks_rule(violation.rule) => Ok(true),
            result => result.map(|()| false),
        }
    }

    fn execute(&mut self, event: Event) {
        match event {
            Event::Arrive(id) => self.arrive(id),
            Event::Response(id) => self.deliver_response(id),
            Event::Late(request) => self.arrive_late(&request),
            Event::Watch(replica_id, incarnation, watch) => {
                self.deliver_watch(replica_id, incarnation, watch)
            }
            Event::Clock(replica_id, incarnation) => self.move_clock(replica_id, incarnation),
            Event::Start(replica_id) => self.start(replica_id),
            Event::Holder(number) => self.step_holder(number),
            Event::ClaimUpdate(number, update) => self.deliver_claim_update(number, update),
            Event::Copy(saved, at) => self.start_clone(*saved, at),
            Event::Hold(uid, step) => self.hold_user_acts(&uid, step),
            Event::Users => self.users_act(),
            Event::Nodes => self.nodes_act(),
            Event::Nemesis => self.nemesis_acts(),
            Event::Tenant(fault) => self.tenant_acts(fault),
            Event::Date => self.change_date(),
            Event::Collect => self.collect_orphans(),
        }
    }

    /// Counts an event and adds it to the trace.
    fn trace_event(&mut self, kind: u64, detail: u64) {
        self.outcome.events = self.outcome.events.saturating_add(1);
        for word in [self.now, kind, detail, self.server.log.len() as u64] {
            self.outcome.trace = (self.outcome.trace ^ word).wrapping_mul(0x0000_0100_0000_01b3);
        }
    }

    fn reach(&mut self, what: &'static str) {
        reach(&mut self.outcome.counts, what);
    }

    /// Counts and logs a fault.
    fn fault(&mut self, what: &'static str, details: impl FnOnce() -> String) {
        self.outcome.faults = self.outcome.faults.saturating_add(1);
        self.disturbed_at = Some(self.now);
        self.reach(what);
        let at = self.now as f64 / 1e6;
        if let Some(fault_log) = &mut self.fault_log {
            fault_log.push(format!("{at:>9.3} s FAULT {what}: {}", details()));
        }
    }

    fn schedule(&mut self, in_us: u64, event: Event) {
        let at = self.now.saturating_add(in_us);
        self.schedule_at(at, event);
    }

    fn schedule_at(&mut self, at: u64, event: Event) {
        self.order = self.order.saturating_add(1);
        self.queue.insert((at, self.order), event);
    }

    /// Returns a random duration between a tenth and twice the given one, in microseconds.
    fn about_ms(&mut self, milliseconds: u64) -> u64 {
        let us = milliseconds.saturating_mul(1_000);
        self.rng.between(us / 10, us.saturating_mul(2))
    }

    fn collect_orphans(&mut self) {
        for _ in 0..self.server.collect_orphans() {
            self.reach("server: a derived limit was garbage-collected");
        }
        let delay = self.about_ms(3_000);
        self.schedule(delay, Event::Collect);
    }

    /// True time in microseconds.
    pub fn now(&self) -> u64 {
        self.now
    }

    /// Writes that controllers have sent so far in a scripted run.
    pub fn scripted_writes(&self) -> u64 {
        self.script.as_ref().map_or(0, |script| script.writes)
    }

    /// Sets the crash points.
    pub fn set_script(&mut self, points: BTreeMap<u64, CrashPoint>) {
        self.script = Some(Script { points, writes: 0 });
    }
}

/// Returns the namespace of most objects.
pub(crate) fn main_namespace() -> Name {
    "ns".into()
}

/// Another namespace.
pub(crate) fn other_namespace() -> Name {
    "other".into()
}
