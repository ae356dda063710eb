//! A discrete-event loop around one ledger and the in-memory API server.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{DAY, HOUR, Job, JobKind, Workload};
use crate::testing::server::{Change, Server};
use crate::testing::{claim_helpers, options, pod};
use crate::*;

/// The lease duration of claims. Their clients renew twice per duration.
const LEASE: u64 = HOUR;
/// The number of events between two audits of the ledger.
const AUDIT_EVERY: u64 = 64;

/// A cluster with one controller.
#[derive(Debug)]
pub struct Cluster {
    server: Server,
    ledger: Ledger,
    bug: Option<LedgerBug>,
    time: u64,
}

/// More writes than this without time advancing indicate a livelock.
const WRITES_PER_STEP_MAX: u128 = 20_000;

/// A scheduled action, with the index of its job. Simultaneous ones are applied in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    Restart,
    Renew(usize),
    Finish(usize),
    Delete(usize),
    Create(usize),
}

impl Cluster {
    /// Creates the limits of a workload, and starts a leader that has this bug.
    pub fn new(workload: &Workload, bug: Option<LedgerBug>) -> Self {
        let mut cluster = Self {
            server: Server::default(),
            ledger: Ledger::new(options("")),
            bug,
            time: 0,
        };
        for (key, spec) in &workload.limits {
            let key = key.parent().map_or(key.clone(), |(family, _)| family);
            if !cluster.server.limits.contains_key(&key) {
                cluster.server.create_limit(key, spec.clone());
            }
        }
        cluster.restart();
        cluster.deliver();
        cluster
    }

    /// Returns the leader's ledger.
    pub fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    /// Runs all jobs, and then idles for a day. Returns the start time of each job.
    ///
    /// # Panics
    /// If jobs are deadlocked, or the ledger fails its audit.
    pub fn run(&mut self, workload: &Workload) -> Vec<u64> {
        self.try_run(workload).unwrap()
    }

    /// Like [`Self::run`], but returns an error if a job never starts.
    pub fn try_run(&mut self, workload: &Workload) -> Result<Vec<u64>, String> {
        let (origin, jobs) = (self.time, &workload.jobs);
        let arrivals = jobs.iter().enumerate();
        let arrivals = arrivals.map(|(index, job)| (origin + job.arrival, Event::Create(index)));
        let restarts = workload.restarts.iter();
        let restarts = restarts.map(|at| (origin + at, Event::Restart));
        let mut events: BTreeSet<(u64, Event)> = arrivals.chain(restarts).collect();
        let mut starts = vec![None; jobs.len()];
        let mut idle_until = origin;
        for step in 0.. {
            let timer = self.ledger.poll_deadline().map(|tick| tick.0);
            let next = events.first().map_or(idle_until, |(at, _)| *at);
            self.time = timer.map_or(next, |at| at.max(self.time + 1).min(next));
            self.server.clock = self.now().server;
            self.ledger.handle(self.now(), Command::Tick);
            if self.time == next {
                let Some((_, event)) = events.pop_first() else {
                    break;
                };
                self.apply(event, workload);
                idle_until = self.time + DAY;
            }
            for index in self.deliver() {
                if starts[index].is_none() {
                    starts[index] = Some(self.time - origin);
                    events.extend(events_after_grant(index, &jobs[index], self.time));
                }
            }
            if step % AUDIT_EVERY == 0 {
                assert_eq!(audit::audit(&self.ledger), []);
            }
        }
        self.ledger.take_stats();
        let started = |(start, job): (Option<u64>, &Job)| {
            start.ok_or_else(|| format!("deadlock: {job:?} never started"))
        };
        starts.into_iter().zip(jobs).map(started).collect()
    }

    fn now(&self) -> Now {
        Now {
            tick: Tick(self.time),
            server: Micros(1_000_000_000_000).after(Span(self.time)),
        }
    }

    fn apply(&mut self, event: Event, workload: &Workload) {
        match event {
            Event::Restart => self.restart(),
            Event::Renew(index) => self.server.renew_claim(&uid(index), 1),
            Event::Finish(index) => self.server.terminate(&uid(index)),
            Event::Delete(index) => drop(self.server.delete_pod(&uid(index))),
            Event::Create(index) => {
                let mut view = request(workload, index);
                // A creation timestamp has a resolution of one second.
                view.arrival = Micros(self.server.clock.0 / 1_000_000 * 1_000_000);
                self.server.put_pod(view);
            }
        }
    }

    /// Replaces the leader with one that knows only what the server stores.
    fn restart(&mut self) {
        let bug = self.bug.map(LedgerBug::process).unwrap_or_default();
        let mut ledger = Ledger::new(Options {
            events: false,
            ..options(&format!("{bug}-{}", self.time))
        });
        let now = self.now();
        self.server.log.clear();
        for object in self.server.limits.values() {
            ledger.handle(now, Command::LimitSeen(Box::new(object.clone())));
        }
        for view in self.server.pods.values() {
            ledger.handle(now, Command::RequestRelisted(Box::new(view.clone())));
        }
        let epoch = ledger.epoch_needed();
        ledger.handle(now, Command::Lead { epoch });
        self.ledger = ledger;
    }

    /// Delivers all watch events and responses. Returns the jobs that were written with an open gate.
    fn deliver(&mut self) -> Vec<usize> {
        let (now, mut granted) = (self.now(), Vec::new());
        let last_version = self.server.version + WRITES_PER_STEP_MAX;
        loop {
            assert!(
                self.server.version < last_version,
                "livelock:\n{}",
                self.server.format_log(10)
            );
            for entry in std::mem::take(&mut self.server.log) {
                if let Change::Pod { now: Some(it), .. } = &entry.change
                    && it.granted.is_some()
                {
                    granted.push(it.uid.as_str().parse().unwrap());
                }
                if let Some(event) = entry.change.watch_event() {
                    self.ledger.handle(now, event);
                }
            }
            let effects: Vec<Effect> = std::iter::from_fn(|| self.ledger.poll_effect()).collect();
            if effects.is_empty() {
                return granted;
            }
            for response in effects.iter().filter_map(|it| self.server.execute(it)) {
                self.ledger.handle(now, response);
            }
        }
    }
}

fn uid(index: usize) -> Uid {
    index.to_string().into()
}

fn events_after_grant(index: usize, job: &Job, start: u64) -> impl Iterator<Item = (u64, Event)> {
    let end = start + job.duration;
    let renewals = (start..end).step_by((LEASE / 2) as usize);
    renewals
        .take_while(|_| job.kind == JobKind::Claim)
        .map(move |at| (at, Event::Renew(index)))
        .chain([(end, Event::Finish(index)), (end, Event::Delete(index))])
}

fn request(workload: &Workload, index: usize) -> RequestView {
    let job = &workload.jobs[index];
    let name = format!("web-abc-{:05}", index % 100_000);
    let mut view = match job.kind {
        JobKind::Pod | JobKind::Service => pod(&name, ""),
        JobKind::Claim => claim_helpers::claim(&name, "", LEASE / 1000),
    };
    view.uid = uid(index);
    view.namespace = format!("team-{}", job.namespace).into();
    view.priority = job.priority;
    if job.kind == JobKind::Service {
        view.labels = Arc::new([("pod-template-hash".into(), "abc".into())].into());
    }
    let mentions = job.demand.iter().map(|(limit, amount)| Mention {
        limit: workload.limits[*limit].0.clone(),
        amount: *amount,
    });
    if let Ok(wants) = &mut view.parsed {
        wants.mentions = mentions.collect();
    }
    view
}
