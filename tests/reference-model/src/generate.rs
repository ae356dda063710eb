//! Random histories. Each round makes one change as an administrator, and then finishes and submits
//! requests.

mod disruptions;
mod specs;

use std::collections::BTreeMap;

use fastrand::Rng;

use crate::action::Action;
use crate::model::Model;
use crate::request::{Amount, Entry, IfMissing, Key, Kind, Namespace, Request};

/// The length of a round. Every delay that a history can cause ends within it, or within none.
pub const ROUND_SECONDS: u64 = 60;

/// The length of a disruption. The backoff that it causes ends within the round.
pub const DISRUPTION_SECONDS: u64 = 8;

/// The length of a hold, which therefore ends early in the next round.
const HOLD_SECONDS: u64 = ROUND_SECONDS + 10;
const REQUESTS_PER_ROUND: usize = 3;
const LOCK: &str = "lock/l";
/// A plain limit whose name is also that of a worker.
const NAMESAKE: &str = "f:own";
/// The manifests that administrators change, repeated by weight.
const MANIFESTS: [&str; 6] = ["f", "f", "f", "g", "g", LOCK];
const POD_LABELS: [&str; 2] = ["team", "host"];
const WORKERS: [&str; 3] = ["a", "b", "c"];

/// The requests and settings that a history may use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scope {
    /// Pods, Jobs, claims and holds, on a clock that the driver controls.
    Everything,
    /// Only pods, and no setting that depends on the clock or on a namespace's labels.
    Pods,
}

/// Generates the actions of one history.
pub struct Generator {
    rng: Rng,
    scope: Scope,
    submitted: usize,
}

impl Generator {
    /// Creates the generator for a seed.
    pub fn new(seed: u64, scope: Scope) -> Self {
        Self {
            rng: Rng::with_seed(seed),
            scope,
            submitted: 0,
        }
    }

    /// Returns the first manifests.
    pub fn install(&mut self) -> Vec<Action> {
        ["f", "g", LOCK].map(|key| self.create(key)).into()
    }

    /// Returns `true` if the next round happens while no controller is running.
    pub fn restarts(&mut self) -> bool {
        self.one_in(3)
    }

    /// Returns one change by an administrator.
    pub fn change(&mut self, model: &Model) -> Vec<Action> {
        let key = self.one_of(&MANIFESTS);
        let Some(spec) = model.manifests.spec(key) else {
            return vec![self.create(key)];
        };

        let delete = Action::Delete(key.to_owned());
        let action = match self.rng.u8(..28) {
            0 => Some(delete),
            1 | 2 => return vec![delete, self.create(key)],
            3 if model.manifests.spec(NAMESAKE).is_some() => Some(Action::Delete(NAMESAKE.into())),
            3 => Some(Action::Create(NAMESAKE.into(), specs::plain(3))),
            4..=9 => self.change_worker(model),
            10 | 11 => self.release(model),
            12 | 13 => self.relabel(model),
            14..=17 => self.report(model),
            _ => None,
        };
        let edit = || Action::Edit(key.to_owned(), self.edit(key, spec));
        vec![action.unwrap_or_else(edit)]
    }

    /// Changes the limit of a busy worker, which is known to exist.
    fn change_worker(&mut self, model: &Model) -> Option<Action> {
        let (key, _) = self.required_count(model)?;
        let limit = model.manifests.limit(&key)?;
        limit.worker?;

        let slots = self.rng.u64(..=3);
        match self.rng.u8(..3) {
            0 => Some(Action::Delete(key)),
            1 if slots != limit.slots => Some(Action::ScaleWorker(key, slots)),
            _ if limit.is_paused() => Some(Action::EditWorker(key, "Active")),
            _ if !limit.has("slotNames") => Some(Action::EditWorker(key, "Disabled")),
            _ => None,
        }
    }

    fn release(&mut self, model: &Model) -> Option<Action> {
        let (key, request) = self.required_count(model)?;
        // Releasing a claim revokes all its slots, which is the same as finishing it.
        let has_gate = matches!(request.kind, Kind::Pod | Kind::Job);
        has_gate.then(|| Action::Release(key, request.name.clone()))
    }

    /// Reports usage for a limit that is known to exist, because it has a holder or a report.
    fn report(&mut self, model: &Model) -> Option<Action> {
        // An old report of 0 does not retain a worker's limit.
        let reported: Vec<&Key> = model
            .reports
            .iter()
            .filter(|(key, slots)| **slots > 0 || model.manifests.spec(key).is_some())
            .map(|(key, _)| key)
            .collect();
        if self.one_in(2)
            && let Some(key) = self.rng.choice(reported)
        {
            let slots = self.one_of(&[None, Some(0), Some(1), Some(3)]);
            return Some(Action::Report(key.clone(), slots));
        }
        let (key, _) = self.required_count(model)?;
        (key != LOCK).then(|| Action::Report(key, Some(self.one_of(&[0, 0, 1]))))
    }

    fn relabel(&mut self, model: &Model) -> Option<Action> {
        let (_, request) = self.required_count(model)?;
        (request.kind == Kind::Pod).then(|| Action::Relabel(request.name.clone(), self.labels()))
    }

    /// Returns a limit and a holder that it must count.
    fn required_count<'a>(&mut self, model: &'a Model) -> Option<(Key, &'a Request)> {
        let mut found = Vec::new();
        for holder in model.holders.values() {
            let required = holder.counts.iter().filter(|(_, count)| count.is_required);
            found.extend(required.map(|(key, _)| (key.clone(), &holder.request)));
        }
        self.rng.choice(found)
    }

    /// Returns the actions of users and kubelets in one round.
    pub fn traffic(&mut self, model: &Model) -> Vec<Action> {
        let mut actions = Vec::new();
        for (name, request) in &model.waiting {
            // A hold that started late would end in the middle of a check.
            let is_hold = matches!(request.kind, Kind::Hold { .. });
            if self.one_in(2) || is_hold || model.released_while_gated.contains(name) {
                actions.push(Action::Finish(name.clone()));
            }
        }
        for (name, holder) in &model.holders {
            if self.one_in(4) {
                actions.push(Action::Finish(name.clone()));
            } else if holder.request.kind == Kind::Pod && self.one_in(3) {
                actions.push(Action::MarkReady(name.clone()));
            }
        }
        for _ in 0..REQUESTS_PER_ROUND {
            actions.push(Action::Submit(self.request(model.clock.now)));
        }
        actions
    }

    fn request(&mut self, now: u64) -> Request {
        self.submitted += 1;
        let hold = Kind::Hold {
            until: now + HOLD_SECONDS,
        };
        let kind = if self.scope == Scope::Pods || self.one_in(2) {
            Kind::Pod
        } else {
            self.one_of(&[Kind::Job, Kind::Claim, Kind::Claim, hold])
        };
        let mut request = Request {
            name: format!("r{}", self.submitted),
            kind,
            namespace: Namespace::Home,
            labels: self.labels(),
            entries: self.entries(),
            if_missing: self.one_of(&[IfMissing::Wait, IfMissing::Wait, IfMissing::Ignore]),
        };
        if self.one_in(5) {
            request.namespace = Namespace::Guest;
        }
        if kind == Kind::Claim || kind == hold {
            self.convert_to_claim(&mut request);
        }
        request
    }

    /// Adapts a request to a claim, which names its worker in the key, and either holds or consumes.
    fn convert_to_claim(&mut self, request: &mut Request) {
        request.labels.clear();
        if self.one_in(3) {
            request.if_missing = IfMissing::Deny;
        }
        let is_take = request.kind == Kind::Claim && request.entries.len() == 1;
        for entry in &mut request.entries {
            if ["f", "g"].contains(&entry.key.as_str()) && self.one_in(2) {
                entry.key = format!("{}:{}", entry.key, self.worker());
            }
            if let Amount::Rate(slots) = entry.amount
                && !is_take
            {
                entry.amount = Amount::Slots(slots);
            }
        }
    }

    fn entries(&mut self) -> Vec<Entry> {
        use Amount::{Exclusive, Rate, Shared, Slots};
        let entries: &[(&str, Amount)] = self.one_of(&[
            &[("f", Slots(1))][..],
            &[("f", Slots(1))],
            &[("f", Slots(1))],
            &[("f", Slots(2))],
            &[("g", Slots(1))],
            &[("g", Slots(1))],
            &[("f", Slots(1)), ("g", Slots(1))],
            &[("f:a", Slots(1))],
            &[("f", Slots(1)), ("f:a", Slots(1))],
            &[("f:b", Slots(1)), ("f:c", Slots(1))],
            &[(NAMESAKE, Slots(1))],
            &[(NAMESAKE, Slots(1)), ("f", Rate(1))],
            &[("g", Rate(1))],
            &[("f", Slots(1)), ("g", Rate(2))],
            &[(LOCK, Shared)],
            &[(LOCK, Exclusive)],
            &[(LOCK, Shared), ("g", Slots(1))],
        ]);
        let entry = |(key, amount): &(&str, Amount)| Entry {
            key: (*key).to_owned(),
            amount: *amount,
        };
        entries.iter().map(entry).collect()
    }

    fn labels(&mut self) -> BTreeMap<String, String> {
        let mut labels = BTreeMap::new();
        for label in POD_LABELS {
            if !self.one_in(12) {
                labels.insert(label.to_owned(), self.worker());
            }
        }
        labels
    }

    fn worker(&mut self) -> String {
        match self.rng.u8(..12) {
            0 => "own".to_owned(),
            1 => format!("new{}", self.submitted),
            _ => self.one_of(&WORKERS).to_owned(),
        }
    }

    fn one_in(&mut self, count: u8) -> bool {
        self.rng.u8(..count) == 0
    }

    fn one_of<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.rng.usize(..choices.len())].clone()
    }
}
