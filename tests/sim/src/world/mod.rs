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
//! | [`copies`] | processes that share a name, a session or all state with another |
//! | [`interruptions`] | process crashes, hangs and partitions |
//! | [`nemesis`] | machine, clock and server disk faults |
//! | [`persistent_faults`], [`tenant`] | faults that continue after the nemesis stops |
//! | [`heal`], [`probes`] | the final phase, in which every grantable request must be granted in time |
//!
//! Events execute one at a time, and each event's durable changes are checked before the next.
//! Event order depends only on the seed. [`World::trace`] is a hash of all events and must match
//! between two runs of the same seed.

mod claimants;
mod copies;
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
mod tenant;
mod tokens;
mod users;
mod watches;

use std::collections::BTreeMap;
use std::sync::Arc;

use sluice::controller::HistoryLine;
use sluice::ledger::{LimitKey, Name, Uid};

use self::network::{Travelling, Visitor};
use self::nodes::Nodes;
use self::persistent_faults::PersistentFault;
use self::plan::Plan;
use self::processes::{Holder, Processes};
use self::replica::Replica;
use self::slot_names::NameOwners;
use self::tenant::Tenant;
pub use self::watches::shown;
use crate::check::{Checker, Truth, Violation};
use crate::rng::Rng;
use crate::run::Outcome;
use crate::server::{SeenClaim, Server, Snapshot};

/// A second in microseconds.
pub const SECOND: u64 = 1_000_000;

/// Something that will happen.
#[derive(Debug)]
enum What {
    /// A request reaches the server.
    Arrive(u64),
    /// An answer reaches its process.
    Answer(u64),
    /// A request reaches the server after its sender has got no answer, or a second time.
    Late(Visitor),
    /// A watch shows what is new.
    Show(usize, u64, usize),
    /// The clock of a process moves.
    Clock(usize, u64),
    /// A process starts.
    Start(usize),
    /// A process that holds claims, or waits for one, acts.
    Holder(usize),
    /// Such a process sees a version of its claim, or that the claim is gone.
    News(usize, Box<(Arc<SeenClaim>, bool)>),
    /// The copy of a process that was saved at this time begins to run.
    Copy(Box<Holder>, u64),
    /// The user of a hold acts.
    Hold(Uid, holds::Step),
    /// People act.
    People,
    /// Kubelets and the scheduler act.
    Nodes,
    /// Something goes wrong.
    Nemesis,
    /// The pods of a tenant come, or its trouble begins.
    Tenant(PersistentFault),
    /// The `Date` of answers becomes wrong, or right again.
    Date,
    /// The garbage collector deletes what has no owner.
    Collect,
}

/// How often each thing was reached, by its name.
pub type Counts = BTreeMap<&'static str, u64>;

/// Counts that something was reached.
pub(crate) fn reach(counts: &mut Counts, what: &'static str) {
    let count = counts.entry(what).or_default();
    *count = count.saturating_add(1);
}

/// The world.
#[derive(Default)]
pub struct World {
    /// Its parameters.
    pub plan: Plan,
    /// The server.
    pub server: Server,
    /// What really runs.
    pub nodes: Nodes,
    /// Processes that hold claims, or believe to.
    pub processes: Processes,
    /// Judges every change.
    pub checker: Checker,
    /// The result so far.
    pub outcome: Outcome,
    /// Faults of machines and messages, a line each; kept only when asked for.
    pub tale: Option<Vec<String>>,
    /// The history lines of all controllers, in the order in which they were logged.
    pub history: Vec<HistoryLine>,
    rng: Rng,
    /// Rng for troubles alone, so that a seed without troubles runs as if there were none.
    luck: Rng,
    name_owners: NameOwners,
    now: u64,
    /// What will happen, by its time and by the order in which it was scheduled.
    queue: BTreeMap<(u64, u64), What>,
    order: u64,
    replicas: Vec<Replica>,
    travelling: BTreeMap<u64, Travelling>,
    calls: u64,
    /// How many processes with claims were ever started.
    holders: usize,
    /// How much of the log these processes were told of.
    told: usize,
    starts: u64,
    pods: u64,
    snapshots: Vec<Snapshot>,
    /// Pods and limits of which a policy refuses every write of a controller, and until when.
    denied_pods: BTreeMap<Uid, u64>,
    denied_limits: BTreeMap<LimitKey, u64>,
    /// The state of tenants whose troubles others must not notice.
    tenant: Tenant,
    /// How far the `Date` of answers is ahead of the server's clock, in microseconds.
    date_ahead: i64,
    /// The server cannot be reached until then.
    away_until: u64,
    /// The message of the last controller that panicked. Debug builds panic when they find their own state to be wrong.
    panicked: Option<String>,
    /// When the last fault was injected, or a controller's clocks were last wrong.
    disturbed_at: Option<u64>,
    /// Faults have stopped.
    calm: bool,
    /// What has to happen to single writes, for the tests of all crash points.
    script: Option<Script>,
}

/// What is to happen to one write of a run.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Point {
    /// Its sender dies before it is sent.
    Before,
    /// Its sender dies after it was applied, before it is answered.
    After,
    /// It is applied, and answered with an error.
    AppliedButError,
    /// It is answered with an error, and applied a minute later.
    ErrorAppliedLate,
}

/// What has to happen to single writes, by their number.
#[derive(Clone, Debug, Default)]
pub struct Script {
    points: BTreeMap<u64, Point>,
    writes: u64,
}

impl World {
    /// A world at its beginning: limits and nodes are there, the controllers start.
    pub fn new(plan: Plan) -> Self {
        let mut world = Self {
            server: Server::new(plan.setup),
            checker: Checker::new(plan.lag_max_ms()),
            outcome: Outcome {
                trace: 0xcbf2_9ce4_8422_2325,
                ..Outcome::default()
            },
            rng: Rng::new(plan.seed),
            luck: Rng::new(plan.seed ^ 0x10c4),
            plan,
            ..Self::default()
        };
        fastrand::seed(world.plan.seed);
        if world.plan.has_names {
            world.name_owners = NameOwners::new(world.plan.seed);
        }
        world.furnish();
        for place in 0..world.plan.controllers {
            world.replicas.push(Replica::default());
            let at = world.rng.roll(SECOND);
            world.schedule(at, What::Start(place));
        }
        for what in [What::People, What::Nodes, What::Collect] {
            world.schedule(0, what);
        }
        if world.plan.nemesis_every_ms > 0 {
            world.schedule(2 * SECOND, What::Nemesis);
        }
        world.start_persistent_faults();
        world
    }

    /// Runs until the faults stop, then heals the cluster. Returns the first violation.
    pub fn run(&mut self) -> Result<(), Violation> {
        while self.outcome.events < self.plan.events {
            self.step()?;
        }
        self.heal()
    }

    /// Takes the next event from the queue and lets it happen.
    pub(crate) fn step(&mut self) -> Result<(), Violation> {
        let Some(((at, _), next)) = self.queue.pop_first() else {
            crate::bug("nothing will ever happen again");
        };
        self.now = self.now.max(at);
        self.server.now = self.now;
        let is_tick = matches!(next, What::Clock(..));
        self.happen(next);
        let panicked = self.panicked.take().map(|what| Violation {
            rule: "no controller panics",
            what,
            about: Vec::new(),
        });
        self.passes_over(panicked.map_or(Ok(()), Err))?;
        self.wake_watches();
        self.tell_holders();
        let begun = self.processes.take_begun();
        let truth = Truth {
            server: &self.server,
            nodes: &self.nodes,
            processes: &self.processes,
        };
        loop {
            let judged = self.checker.check(truth, &mut self.outcome.counts);
            if !self.passes_over(judged)? {
                break;
            }
        }
        for number in begun {
            self.passes_over(self.checker.works(truth, number))?;
        }
        if is_tick {
            self.passes_over(self.checker.holds_end(&self.server, self.stability()))?;
        }
        Ok(())
    }

    /// Whether a violation was found and ignored, because its rule is ignored.
    fn passes_over(&self, judged: Result<(), Violation>) -> Result<bool, Violation> {
        match judged {
            Err(violation) if !self.plan.minds(violation.rule) => Ok(true),
            judged => judged.map(|()| false),
        }
    }

    fn happen(&mut self, what: What) {
        match what {
            What::Arrive(id) => self.arrive(id),
            What::Answer(id) => self.answer(id),
            What::Late(visitor) => self.arrive_late(&visitor),
            What::Show(seat, life, watch) => self.show(seat, life, watch),
            What::Clock(seat, life) => self.move_clock(seat, life),
            What::Start(seat) => self.start(seat),
            What::Holder(number) => self.tend_holder(number),
            What::News(number, news) => self.holder_sees(number, news),
            What::Copy(saved, at) => self.wake_copy(*saved, at),
            What::Hold(uid, step) => self.hold_user_acts(&uid, step),
            What::People => self.users_act(),
            What::Nodes => self.nodes_act(),
            What::Nemesis => self.nemesis_acts(),
            What::Tenant(trouble) => self.tenant_acts(trouble),
            What::Date => self.change_date(),
            What::Collect => self.collect_orphans(),
        }
    }

    /// Counts an event and adds it to the trace.
    fn note(&mut self, kind: u64, detail: u64) {
        self.outcome.events = self.outcome.events.saturating_add(1);
        for word in [self.now, kind, detail, self.server.log.len() as u64] {
            self.outcome.trace = (self.outcome.trace ^ word).wrapping_mul(0x0000_0100_0000_01b3);
        }
    }

    fn reach(&mut self, what: &'static str) {
        reach(&mut self.outcome.counts, what);
    }

    /// Counts a fault and writes it down.
    fn fault(&mut self, what: &'static str, story: impl FnOnce() -> String) {
        self.outcome.faults = self.outcome.faults.saturating_add(1);
        self.disturbed_at = Some(self.now);
        self.reach(what);
        let at = self.now as f64 / 1e6;
        if let Some(tale) = &mut self.tale {
            tale.push(format!("{at:>9.3} s FAULT {what}: {}", story()));
        }
    }

    fn schedule(&mut self, in_us: u64, what: What) {
        let at = self.now.saturating_add(in_us);
        self.schedule_at(at, what);
    }

    fn schedule_at(&mut self, at: u64, what: What) {
        self.order = self.order.saturating_add(1);
        self.queue.insert((at, self.order), what);
    }

    /// A random time of this length on average, roughly: between a tenth and twice of it, in microseconds.
    fn about_ms(&mut self, milliseconds: u64) -> u64 {
        let us = milliseconds.saturating_mul(1_000);
        self.rng.between(us / 10, us.saturating_mul(2))
    }

    fn collect_orphans(&mut self) {
        for _ in 0..self.server.collect_orphans() {
            self.reach("server: a derived limit went with its family");
        }
        let pause = self.about_ms(3_000);
        self.schedule(pause, What::Collect);
    }

    /// True time in microseconds.
    pub fn now(&self) -> u64 {
        self.now
    }

    /// Writes that controllers have sent so far in a scripted run.
    pub fn scripted_writes(&self) -> u64 {
        self.script.as_ref().map_or(0, |script| script.writes)
    }

    /// Sets what has to happen to single writes.
    pub fn set_script(&mut self, points: BTreeMap<u64, Point>) {
        self.script = Some(Script { points, writes: 0 });
    }
}

/// The namespace where most things are.
pub(crate) fn home() -> Name {
    "ns".into()
}

/// Another namespace.
pub(crate) fn abroad() -> Name {
    "other".into()
}
