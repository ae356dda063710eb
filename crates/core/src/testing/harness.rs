//! A deterministic simulation of one API server and several ledgers that all act as the leader,
//! driven by one seed.
//!
//! Each message is a separate step: a watch event, a request reaching the server, or its response.
//! Injected faults lose the response to an applied write, delay a write until after its sender has
//! timed out, or drop it. Controllers also crash and restart from lists.

use std::collections::{BTreeSet, VecDeque};

use super::super::*;
use super::options;
use super::responses::{
    is_write, lost_response, overloaded_response, rejected_response, response_with,
};
use super::rng::Rng;
use super::rules::Rules;
use super::seeded_bugs::{SeededBug, hide_grace_period, shorten_lease};
use super::server::Server;
use crate::data::NamespaceLabels;

/// The initial server time.
const START_TIME: Micros = Micros(1_000_000_000_000);
/// The maximum number of messages delivered without time advancing. More indicates a livelock.
const DRAIN_STEPS_MAX: u64 = 20_000;
/// With up to this many requests, the ledger is audited after every message. With twice as many, it
/// is audited after every second message, and so on.
const REQUESTS_AUDITED: usize = 50;

/// A fault that is injected into one request.
#[derive(Clone, Copy)]
enum Fault {
    RequestLost,
    ResponseLost,
    /// The sender times out, and the server applies the write later.
    WriteDelayed,
    WriteRejected,
    ServerOverloaded,
}

/// The faults, in the order in which seeds select them.
const FAULTS: [Fault; 5] = [
    Fault::RequestLost,
    Fault::ResponseLost,
    Fault::WriteDelayed,
    Fault::WriteRejected,
    Fault::ServerOverloaded,
];

/// A controller's ledger and its in-flight messages.
pub(crate) struct Controller {
    pub(crate) ledger: Ledger,
    /// The history that the ledger has recorded.
    pub(crate) history: Vec<HistoryEntry>,
    /// The number of log entries that its watches have delivered.
    watch_position: usize,
    /// Effects that have not reached the server yet.
    outbox: VecDeque<Effect>,
    /// Responses that have not reached the controller yet.
    inbox: VecDeque<Command>,
    /// Writes that will still reach the server although their sender has timed out.
    late: Vec<Effect>,
    /// The number of messages since the last audit.
    unaudited: usize,
}

/// The server, its controllers and the fault configuration.
#[derive(Default)]
pub struct Harness {
    /// The API server.
    pub server: Server,
    pub(crate) controllers: Vec<Controller>,
    pub(crate) tick: u64,
    pub(crate) rng: Rng,
    seed: u64,
    /// One in this many messages is hit by a fault. 0 disables faults.
    pub(crate) faults: u64,
    pub(crate) events: Vec<String>,
    /// The number of times controllers have listed all requests.
    pub(crate) lists: u64,
    /// Whether every list of all requests fails.
    pub(crate) lists_fail: bool,
    /// If set, records the reads and writes that reach the server.
    pub(crate) traffic: Option<Vec<Effect>>,
    /// Whether to apply the next write but lose its response.
    pub(crate) lose_next: bool,
    /// Whether a policy denies the next patch of a pod.
    pub(crate) deny_next: bool,
    /// Patch kinds that a policy denies.
    pub(crate) denied: Vec<PatchKind>,
    /// Pods that no account has permission to patch.
    pub unpatchable: Vec<Uid>,
    /// Requests that no account has permission to read.
    pub(crate) forbidden: Vec<Uid>,
    /// Whether a policy rejects every creation, update and deletion of a worker limit.
    pub rejects_workers: bool,
    /// Whether a webhook changes the order in each update of a worker limit.
    pub(crate) alters_workers: bool,
    /// The seeded bug, if any.
    pub(crate) bug: Option<SeededBug>,
    /// Holders whose leases make the server reject a status, by a rule unknown to the controllers.
    pub(crate) rejected_holders: Vec<Uid>,
    /// The bug that is seeded in each controller's ledger, if any.
    ledger_bug: Option<LedgerBug>,
    /// The labels of the namespaces, which a controller reads when it starts.
    namespaces: NamespaceLabels,
    starts: u64,
}

impl Harness {
    pub(crate) fn new(seed: u64, faults: u64, controllers: usize) -> Self {
        Self::with_bug(None, seed, faults, controllers)
    }

    /// Creates a harness with an optional seeded bug.
    pub(crate) fn with_bug(
        bug: Option<SeededBug>,
        seed: u64,
        faults: u64,
        controllers: usize,
    ) -> Self {
        let mut harness = Self {
            bug,
            server: Server {
                clock: START_TIME,
                rules: Rules::All,
                ..Server::default()
            },
            tick: 1,
            rng: Rng::new(seed),
            seed,
            faults,
            ..Self::default()
        };
        for _ in 0..controllers {
            let controller = harness.start();
            harness.controllers.push(controller);
        }
        harness
    }

    /// Creates a harness with one controller, whose concurrent requests reach the server in any
    /// order, but never fail.
    pub fn reordering(seed: u64, bug: Option<LedgerBug>, namespaces: NamespaceLabels) -> Self {
        let mut harness = Self {
            ledger_bug: bug,
            namespaces,
            ..Self::new(seed, u64::MAX, 0)
        };
        let controller = harness.start();
        harness.controllers.push(controller);
        harness
    }

    /// Returns the ledger of the first controller.
    pub fn ledger(&self) -> &Ledger {
        &self.controllers[0].ledger
    }

    /// Returns a copy of the cluster with one new controller, and without faults.
    pub(crate) fn restarted(&self) -> Self {
        let mut copy = Self {
            server: self.server.clone(),
            tick: self.tick,
            seed: self.seed,
            starts: self.starts,
            unpatchable: self.unpatchable.clone(),
            ..Self::default()
        };
        let controller = copy.start();
        copy.controllers.push(controller);
        copy
    }

    pub(crate) fn now(&self) -> Now {
        let is_frozen = self.bug == Some(SeededBug::ClockFrozen);
        Now {
            tick: Tick(self.tick),
            server: if is_frozen {
                START_TIME
            } else {
                self.server.clock
            },
        }
    }

    /// Starts a controller, which lists all objects and becomes the leader.
    pub(crate) fn start(&mut self) -> Controller {
        self.starts += 1;
        let id = match (self.bug, self.ledger_bug) {
            (Some(SeededBug::IdsRepeat), _) => "p".to_owned(),
            (_, Some(bug)) => format!("{}{}", bug.process(), self.starts),
            _ => format!("p{}", self.starts),
        };
        let mut ledger = Ledger::new(options(&id));
        ledger.enable_history();
        let now = self.now();
        self.list(&mut ledger);
        // Every controller acts as the leader, so that they compete.
        let epoch = ledger.epoch_needed();
        ledger.handle(now, Command::Lead { epoch });
        let watch_position = self.server.log.len();
        let mut controller = Controller {
            ledger,
            history: Vec::new(),
            watch_position,
            outbox: VecDeque::new(),
            inbox: VecDeque::new(),
            late: Vec::new(),
            unaudited: 0,
        };
        collect(&mut controller, self.seed, &self.server);
        controller
    }

    /// Resumes a suspended controller, which relists all objects and misses the changes in between.
    pub(crate) fn wake(&mut self, mut controller: Controller) {
        self.list(&mut controller.ledger);
        controller.watch_position = self.server.log.len();
        self.controllers.push(controller);
    }

    fn list(&self, ledger: &mut Ledger) {
        let now = self.now();
        for (name, labels) in self.namespaces.clone() {
            let labels = Some(labels);
            ledger.handle(now, Command::NamespaceSeen { name, labels });
        }
        for kind in [LimitKind::Limit, LimitKind::Lock] {
            let objects = self.server.limits.values().filter(|it| it.key.kind == kind);
            let command = Command::LimitsListed {
                kind,
                scope: None,
                objects: objects.cloned().collect(),
            };
            ledger.handle(now, command);
        }
        for pod in self.server.pods.values().filter(|pod| pod.managed) {
            ledger.handle(now, Command::RequestRelisted(Box::new(pod.clone())));
        }
        let present: BTreeSet<Uid> = self.server.pods.keys().cloned().collect();
        for kind in [HolderKind::Pod, HolderKind::Claim, HolderKind::Job] {
            ledger.handle(
                now,
                Command::RequestsRelisted {
                    kind,
                    scope: None,
                    present: present.clone(),
                },
            );
        }
    }

    /// Crashes a controller and replaces it with a new one. Writes sent by the old one may still
    /// arrive.
    pub fn crash(&mut self, index: usize) {
        let fresh = self.start();
        let old = std::mem::replace(&mut self.controllers[index], fresh);
        let writes = old.outbox.into_iter().filter(is_write).chain(old.late);
        self.controllers[index].late.extend(writes);
    }

    /// Advances all clocks.
    pub fn advance_ms(&mut self, milliseconds: u64) {
        self.tick += milliseconds;
        self.server.clock = Micros(self.server.clock.0 + milliseconds * 1000);
        let now = self.now();
        for controller in &mut self.controllers {
            controller.ledger.handle(now, Command::Tick);
            collect(controller, self.seed, &self.server);
        }
    }

    /// Delivers one randomly chosen message. Returns `false` if there was none.
    pub(crate) fn step(&mut self) -> bool {
        let index = self.rng.roll(self.controllers.len() as u64) as usize;
        for offset in 0..self.controllers.len() {
            let index = (index + offset) % self.controllers.len();
            let first = self.rng.roll(3);
            for kind in 0..3 {
                let moved = match (first + kind) % 3 {
                    0 => self.deliver_watch_event(index),
                    1 => self.deliver_request(index),
                    _ => self.deliver_response(index),
                };
                if moved {
                    return true;
                }
            }
        }
        false
    }

    /// Delivers the next watch event to a controller.
    fn deliver_watch_event(&mut self, index: usize) -> bool {
        let now = self.now();
        let controller = &mut self.controllers[index];
        let Some(entry) = self.server.log.get(controller.watch_position) else {
            return false;
        };
        controller.watch_position += 1;
        if let Some(mut command) = entry.change.watch_event() {
            if self.bug == Some(SeededBug::SilenceFrees) {
                command = shorten_lease(command);
            }
            if self.bug == Some(SeededBug::GraceIgnored) {
                command = hide_grace_period(command);
            }
            controller.ledger.handle(now, command);
            collect(controller, self.seed, &self.server);
        }
        true
    }

    /// Delivers a controller's next request to the server, possibly injecting a fault.
    fn deliver_request(&mut self, index: usize) -> bool {
        let late = self.controllers[index].late.len() as u64;
        if late > 0 && (self.controllers[index].outbox.is_empty() || self.rng.one_in(4)) {
            let at = self.rng.roll(late) as usize;
            let effect = self.controllers[index].late.swap_remove(at);
            self.apply(&effect);
            return true;
        }
        let waiting = self.controllers[index].outbox.len() as u64;
        if waiting == 0 {
            return false;
        }
        let at = if self.faults == 0 {
            0
        } else {
            self.rng.roll(waiting.min(4)) as usize
        };
        let Some(effect) = self.controllers[index].outbox.remove(at) else {
            return false;
        };
        let fault = if self.faults > 0 && self.rng.one_in(self.faults) {
            Some(self.rng.one_of(&FAULTS))
        } else {
            None
        };
        let response = match fault {
            _ if self.lose_next && is_write(&effect) => {
                self.lose_next = false;
                self.apply(&effect);
                lost_response(&effect)
            }
            _ if self.deny_next && matches!(effect, Effect::Patch(_)) => {
                self.deny_next = false;
                rejected_response(&effect)
            }
            Some(Fault::RequestLost) => lost_response(&effect),
            Some(Fault::ResponseLost) => {
                self.apply(&effect);
                lost_response(&effect)
            }
            Some(Fault::WriteDelayed) if is_write(&effect) => {
                let response = lost_response(&effect);
                self.controllers[index].late.push(effect);
                response
            }
            Some(Fault::WriteRejected) if is_write(&effect) => rejected_response(&effect),
            Some(Fault::ServerOverloaded) if is_write(&effect) => overloaded_response(&effect),
            // The last three faults do not affect reads.
            Some(Fault::WriteDelayed | Fault::WriteRejected | Fault::ServerOverloaded) | None => {
                self.apply(&effect)
            }
        };
        let commands = self.stream(response);
        self.controllers[index].inbox.extend(commands);
        true
    }

    /// With faults enabled, splits a list into one message per item, and may break it off.
    fn stream(&mut self, mut response: Option<Command>) -> Vec<Command> {
        let mut commands = Vec::new();
        if let Some(Command::RequestsListed { ticket, listed }) = &mut response
            && self.faults > 0
            && let Some(mut views) = listed.as_mut().map(std::mem::take)
        {
            if self.rng.one_in(self.faults) {
                views.truncate(views.len() / 2);
                *listed = None;
            }
            commands.extend(views.into_iter().map(|view| Command::RequestListed {
                ticket: *ticket,
                view: Box::new(view),
            }));
        }
        commands.extend(response);
        commands
    }

    /// Delivers the next response to a controller.
    fn deliver_response(&mut self, index: usize) -> bool {
        let now = self.now();
        let controller = &mut self.controllers[index];
        let Some(command) = controller.inbox.pop_front() else {
            return false;
        };
        let is_list_item = matches!(command, Command::RequestListed { .. });
        controller.ledger.handle(now, command);
        collect(controller, self.seed, &self.server);
        // Items arrive in bursts, so that lists do not use up the steps of a history.
        if is_list_item && !self.rng.one_in(10) {
            self.deliver_response(index);
        }
        true
    }

    /// Executes an effect on the server, unless a policy denies it, and returns the response.
    fn apply(&mut self, effect: &Effect) -> Option<Command> {
        if let Some(traffic) = &mut self.traffic
            && !matches!(effect, Effect::Event(_))
        {
            traffic.push(effect.clone());
        }
        match effect {
            Effect::WriteStatus(write) => {
                let mut entries = write.status.entries();
                if entries.any(|lease| self.rejected_holders.contains(&lease.uid)) {
                    let rule = WriteOutcome::Invalid("a rule of this cluster".to_owned());
                    return response_with(effect, rule, PatchOutcome::Unknown);
                }
            }
            Effect::ReadRequest { uid, .. } | Effect::ReadJobPods { job: uid, .. }
                if self.forbidden.contains(uid) =>
            {
                return lost_response(effect);
            }
            Effect::Patch(patch) => {
                let is_denied = self.denied.contains(&patch.kind());
                if is_denied || self.unpatchable.contains(&patch.uid) {
                    return rejected_response(effect);
                }
            }
            Effect::ReadJobPods { job, .. } if self.bug == Some(SeededBug::OrphanedPodsIgnored) => {
                return Some(Command::JobPodsRead {
                    job: job.clone(),
                    pods: Some(JobPods::default()),
                });
            }
            Effect::WriteChild(write) if self.rejects_workers => {
                return Some(Command::ChildWritten {
                    limit: write.limit().clone(),
                    outcome: crate::ChildOutcome::Doubtful("denied by a policy".into()),
                });
            }
            Effect::WriteChild(write) if self.alters_workers => {
                let mut write = write.clone();
                if let ChildWrite::Update { spec, .. } = &mut *write {
                    spec.order = Order::Strict;
                }
                return self.server.execute(&Effect::WriteChild(write));
            }
            Effect::ListRequests { .. } if self.lists_fail => return lost_response(effect),
            Effect::ListRequests { .. } => self.lists += 1,
            Effect::Event(event) => self.events.push(format!("{} {}", event.reason, event.note)),
            _ => {}
        }
        self.server.execute(effect)
    }

    /// Advances time in steps of 100 ms, delivering all messages after each step.
    pub(crate) fn settle_seconds(&mut self, seconds: u64) {
        for _ in 0..seconds * 10 {
            self.drain();
            self.advance_ms(100);
        }
        self.drain();
    }

    /// Delivers messages until none remain. Panics on a livelock.
    pub fn drain(&mut self) {
        for _ in 0..DRAIN_STEPS_MAX {
            if !self.step() {
                return;
            }
        }
        panic!(
            "livelock: messages keep being sent:\n{}",
            self.server.format_log(12)
        );
    }
}

fn collect(controller: &mut Controller, seed: u64, server: &Server) {
    loop {
        while let Some(effect) = controller.ledger.poll_effect() {
            controller.outbox.push_back(effect);
        }
        if controller.ledger.leads() {
            break;
        }
        // Another controller has written with a higher epoch. Raise the epoch and remain the
        // leader.
        let now = controller.ledger.context.now;
        let epoch = controller.ledger.epoch_needed();
        controller.ledger.handle(now, Command::Lead { epoch });
    }
    controller.history.extend(controller.ledger.take_history());
    controller.unaudited += 1;
    if controller.unaudited * REQUESTS_AUDITED < controller.ledger.requests_len() {
        return;
    }
    controller.unaudited = 0;
    let violations = audit::audit(&controller.ledger);
    assert!(
        violations.is_empty(),
        "seed {seed}: {violations:?}\n{}",
        server.format_log(40)
    );
}
