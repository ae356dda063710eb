//! A ledger whose time is measured, and an in-memory API server that responds immediately.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use sluice::ledger::testing::server::{self, limit};
use sluice::ledger::testing::{limit_spec, named_spec, options, pod};
use sluice::ledger::{
    Command, Effect, Epoch, Ledger, LimitKind, LimitSpec, LimitState, MemoryBounds, Micros,
    NAMES_SCHEMA, Now, Options, Parsed, PatchKind, PatchOutcome, PodPhase, RequestView, Tick, Uid,
};

/// When the first pod arrives: 2026-11-21, in microseconds.
const START: u64 = 1_795_219_200_000_000;
/// Time in milliseconds after which the ledger has sent all informational updates about waiting pods.
const QUIET: u64 = 120_000;

pub(super) struct Server {
    ledger: Ledger,
    server: server::Server,
    /// The holders, in the order of their grants.
    held: VecDeque<Uid>,
    created: usize,
    /// Milliseconds that have passed, without those spent in the ledger.
    passed: u64,
    /// Time spent inside the ledger so far.
    pub(super) time_in_ledger: Duration,
}

impl Server {
    /// A server on which all slots are held and this many more pods wait.
    pub(super) fn with_waiters(waiters: usize, slots: usize) -> Self {
        Self::with_spec(waiters, limit_spec(slots as u64))
    }

    /// Like [`Server::with_waiters`], with a name for each slot.
    pub(super) fn with_names(waiters: usize, slots: usize) -> Self {
        let names: Vec<String> = (0..slots).map(|it| format!("account-{it}")).collect();
        Self::with_spec(waiters, named_spec(&names.join(",")))
    }

    fn with_spec(waiters: usize, spec: LimitSpec) -> Self {
        let slots = spec.capacity as usize;
        let options = Options {
            spares_etcd: false,
            memory: MemoryBounds::NONE,
            ..options("bench")
        };
        let mut server = Self {
            ledger: Ledger::new(options),
            server: server::Server::default(),
            held: VecDeque::new(),
            created: 0,
            passed: 1,
            time_in_ledger: Duration::ZERO,
        };
        let limit = server.create_limit(spec);
        server.deliver([limit]);
        for _ in 0..waiters + slots {
            server.create();
        }
        for pod in server.watch_events() {
            server.handle(pod);
        }
        server.deliver([Command::Lead { epoch: Epoch(1) }]);
        // The ledger sends its informational updates about waiting pods now, before anything is measured.
        for _ in 0..QUIET / 1_000 {
            server.passed += 1_000;
            server.deliver([Command::Tick]);
        }
        assert_eq!(server.held.len(), slots, "all slots are taken");
        server
    }

    /// The limit predates its pods: a previous controller has counted its holders.
    fn create_limit(&mut self, spec: LimitSpec) -> Command {
        // Format 3 without names would mean that a rollback has dropped them.
        let schema = if spec.names.is_some() {
            NAMES_SCHEMA
        } else {
            1
        };
        let mut object = self.server.create_limit(limit("gpu"), spec);
        object.status = Parsed::Read(Arc::new(LimitState {
            schema,
            batch: Some("earlier-1".into()),
            fenced: true,
            ..LimitState::default()
        }));
        let object = self.server.put_limit(object);
        self.server.log.clear();
        Command::LimitsListed {
            kind: LimitKind::Limit,
            scope: None,
            objects: vec![object],
        }
    }

    pub(super) fn holders(&self) -> usize {
        self.held.len()
    }

    /// Creates a pod.
    pub(super) fn arrive(&mut self) {
        self.create();
        self.deliver([]);
    }

    fn create(&mut self) {
        self.created += 1;
        let (number, now) = (self.created, self.now().server);
        let managed = ("sluice.dev/managed".into(), "true".into());
        self.server.put_pod(RequestView {
            uid: format!("8d3f4f0a-{number:08}-4c1e-9a53").into(),
            // Creation timestamps have whole seconds.
            arrival: Micros(now.0 / 1_000_000 * 1_000_000),
            labels: Arc::new([managed].into()),
            ..pod(&format!("pod-{number:08}"), "gpu")
        });
    }

    /// Terminates and deletes the oldest holder.
    pub(super) fn end_oldest_holder(&mut self) {
        self.end(1);
    }

    /// Terminates all holders in one batch, then deletes them in one batch.
    pub(super) fn end_all_holders(&mut self) {
        self.end(self.held.len());
    }

    fn end(&mut self, holders: usize) {
        let ended: Vec<Uid> = self.held.drain(..holders).collect();
        for uid in &ended {
            let mut view = self.server.pods[uid].clone();
            view.progress.phase = PodPhase::Terminal;
            self.server.put_pod(view);
        }
        self.deliver([]);
        for uid in &ended {
            self.server.delete_pod(uid);
        }
        self.deliver([]);
    }

    /// Sets the limit's number of slots.
    pub(super) fn resize(&mut self, slots: usize) {
        self.server
            .edit_spec(&limit("gpu"), |spec| spec.capacity = slots as u64);
        self.deliver([]);
    }

    /// Drains the server's changes as watch events.
    fn watch_events(&mut self) -> VecDeque<Command> {
        let entries = self.server.log.drain(..);
        entries
            .filter_map(|entry| entry.change.watch_event())
            .collect()
    }

    /// Passes these commands and all changes on the server to the ledger, and responds to the resulting requests.
    fn deliver(&mut self, commands: impl IntoIterator<Item = Command>) {
        let mut commands: VecDeque<Command> =
            commands.into_iter().chain(self.watch_events()).collect();
        while let Some(command) = commands.pop_front() {
            self.handle(command);
            // Like the reconciler: a batch of commands, then all effects.
            if !commands.is_empty() {
                continue;
            }
            let start = Instant::now();
            let effects: Vec<Effect> = std::iter::from_fn(|| self.ledger.poll_effect()).collect();
            self.time_in_ledger += start.elapsed();
            for effect in effects {
                // The response comes first, then the watch events.
                commands.extend(self.server.execute(&effect));
                commands.extend(self.watch_events());
            }
        }
    }

    fn handle(&mut self, command: Command) {
        if let Command::RequestPatched {
            uid,
            patch: PatchKind::OpenGate,
            outcome: PatchOutcome::Applied(_),
        } = &command
        {
            self.held.push_back(uid.clone());
        }
        let now = self.now();
        let start = Instant::now();
        self.ledger.handle(now, command);
        self.time_in_ledger += start.elapsed();
    }

    /// The current time. It advances by the time that the ledger takes, so that the ledger does its periodic work as often
    /// as usual.
    fn now(&self) -> Now {
        let spent = u64::try_from(self.time_in_ledger.as_millis()).unwrap_or(u64::MAX);
        let tick = self.passed + spent;
        Now {
            tick: Tick(tick),
            server: Micros(START + tick * 1_000),
        }
    }
}
