//! Applies the model's actions to the in-memory cluster, and reports what users would observe.

use std::collections::BTreeMap;
use std::sync::Arc;

use sluice_core::testing::describe::limit_line;
use sluice_core::testing::harness::Harness;
use sluice_core::testing::server::{Change, entries};
use sluice_core::{
    ClaimPhase, LedgerBug, LimitKey, Micros, Name, PodPhase, RequestView, Span, Uid,
};
use sluice_reference_model::{Action, Disruption, GUEST_LABEL, Key, State, Status};

use super::objects::{self, GUEST};

/// The interval at which clients renew their claims.
const RENEWAL_SECONDS: u64 = 60;
/// The number of writes that a failure prints.
const WRITES_LOGGED: usize = 30;

pub(super) struct Cluster {
    harness: Harness,
    /// The server's time at the start of the history.
    start: Micros,
    elapsed_seconds: u64,
}

impl Cluster {
    pub(super) fn new(seed: u64, bug: Option<LedgerBug>) -> Self {
        let [label, value] = GUEST_LABEL.map(Name::from);
        let namespaces = [(GUEST.into(), [(label, value)].into())];
        let harness = Harness::reordering(seed, bug, namespaces.into());
        Self {
            start: harness.server.clock,
            harness,
            elapsed_seconds: 0,
        }
    }

    pub(super) fn apply(&mut self, action: &Action) {
        let server = &mut self.harness.server;
        match action {
            Action::Create(key, spec) => {
                server.delete_limit(&objects::key(key));
                server.create_limit(objects::key(key), objects::spec(spec));
            }
            Action::Edit(key, spec) => {
                server.edit_spec(&objects::key(key), |it| *it = objects::spec(spec));
            }
            Action::Delete(key) => self.delete(&objects::key(key)),
            Action::ScaleWorker(key, slots) => {
                server.edit_spec(&objects::key(key), |it| it.capacity = *slots);
            }
            Action::EditWorker(key, mode) => {
                server.edit_spec(&objects::key(key), |it| it.mode = objects::mode(mode));
            }
            Action::Release(key, name) => server.touch_limit(&objects::key(key), [uid(name)]),
            Action::Report(key, slots) => server.report(&objects::key(key), *slots),
            Action::Disrupt(disruption) => self.set_disruption(disruption, true),
            Action::Recover(disruption) => self.set_disruption(disruption, false),
            Action::Relabel(name, labels) => {
                self.edit(name, |pod| pod.labels = Arc::new(objects::labels(labels)));
            }
            Action::Submit(request) => {
                let mut view = objects::request(request, self.start);
                view.arrival = server.clock;
                server.put_pod(view);
            }
            Action::MarkReady(name) => self.edit(name, |pod| {
                pod.node = Some("node-1".into());
                pod.progress.ready = true;
            }),
            Action::Finish(name) => match server.pods.get(&uid(name)) {
                Some(view) if view.is_gate_open() || view.claim.is_some() => {
                    server.terminate(&uid(name));
                }
                _ => drop(server.delete_pod(&uid(name))),
            },
        }
    }

    fn set_disruption(&mut self, disruption: &Disruption, is_active: bool) {
        let harness = &mut self.harness;
        match disruption {
            Disruption::Quarantine(key) => {
                harness.server.set_quarantine(&objects::key(key), is_active)
            }
            Disruption::RejectedUpdates(name) if is_active => harness.unpatchable.push(uid(name)),
            Disruption::RejectedUpdates(_) => harness.unpatchable.clear(),
            Disruption::RejectedWorkers => harness.rejects_workers = is_active,
        }
    }

    /// Deletes a limit, and then the limits that it owns, as the garbage collector does.
    fn delete(&mut self, key: &LimitKey) {
        let server = &mut self.harness.server;
        let Some(deleted) = server.delete_limit(key) else {
            return;
        };
        for object in server.limits.clone().into_values() {
            if object.owner.is_some_and(|owner| owner.uid == deleted.uid) {
                server.delete_limit(&object.key);
            }
        }
    }

    fn edit(&mut self, name: &str, edit: impl FnOnce(&mut RequestView)) {
        let mut view = self.harness.server.pods[&uid(name)].clone();
        edit(&mut view);
        self.harness.server.put_pod(view);
    }

    pub(super) fn restart(&mut self) {
        self.harness.crash(0);
    }

    /// Advances the clock, while clients renew their claims and finished pods are deleted.
    pub(super) fn advance(&mut self, seconds: u64) {
        self.elapsed_seconds += seconds;
        let is_due = self.elapsed_seconds.is_multiple_of(RENEWAL_SECONDS);
        let mut renewed = Vec::new();
        let mut finished = Vec::new();
        for view in self.harness.server.pods.values() {
            if let Some(claim) = &view.claim {
                let is_renewed = claim.phase == ClaimPhase::Granted && claim.until.is_none();
                renewed
                    .extend((is_renewed && (is_due || claim.seq == 0)).then(|| view.uid.clone()));
            } else if is_due && view.progress.phase == PodPhase::Terminal && !view.finalizer {
                finished.push(view.uid.clone());
            }
        }

        for uid in renewed {
            self.harness.server.renew_claim(&uid, 1);
        }
        for uid in finished {
            self.harness.server.delete_pod(&uid);
        }
        self.harness.advance_ms(Span::seconds(seconds).0);
    }

    /// Delivers all messages, and returns the requests that are not waiting.
    pub(super) fn settle(&mut self) -> BTreeMap<String, State> {
        self.harness.drain();
        let views = self.harness.server.pods.values();
        let decided = views.filter(|view| view.is_gate_open());
        decided
            .map(|view| (view.name.to_string(), state(view)))
            .collect()
    }

    pub(super) fn statuses(&self) -> BTreeMap<Key, Status> {
        let mut statuses = BTreeMap::new();
        for (key, object) in &self.harness.server.limits {
            let holders =
                entries(object).map(|it| (it.name.to_string(), objects::amount(it.amount)));
            let in_use = object.status.read().map_or(0, |status| status.in_use);
            let status = Status {
                holders: holders.collect(),
                in_use: in_use.unsigned_abs(),
            };
            statuses.insert(key.short(), status);
        }
        statuses
    }

    /// Formats the latest versions of limits and locks.
    pub(super) fn latest_writes(&self) -> Vec<String> {
        let log = self.harness.server.log.iter().rev();
        let lines = log.filter_map(|entry| match &entry.change {
            Change::Limit { now: Some(now), .. } => Some(limit_line(now)),
            Change::Limit { key, .. } => Some(format!("{key} deleted")),
            Change::Pod { .. } | Change::PodsLeftEnded(_) => None,
        });
        let mut lines: Vec<String> = lines.take(WRITES_LOGGED).collect();
        lines.reverse();
        lines
    }

    /// Formats the holders of each limit, and the waiting requests with their reasons.
    pub(super) fn describe(&self) -> String {
        let mut parts = Vec::new();
        for (key, status) in self.statuses() {
            parts.push(format!("{key} {:?}", status.holders));
        }
        for view in self.harness.server.pods.values() {
            if !view.is_gate_open() {
                let state = self.harness.ledger().request_state(&view.uid);
                parts.push(format!("{} {state:?}", view.name));
            }
        }
        parts.join("; ")
    }
}

fn uid(name: &str) -> Uid {
    format!("uid-{name}").into()
}

fn state(view: &RequestView) -> State {
    let Some(granted) = &view.granted else {
        return State::Denied;
    };
    let mut names = BTreeMap::new();
    for lease in granted.leases.iter() {
        let received = lease.slot_names.iter().flat_map(|names| names.iter());
        names.insert(lease.limit.short(), received.map(Name::to_string).collect());
    }
    State::Started {
        names,
        is_ready: view.progress.ready,
    }
}
