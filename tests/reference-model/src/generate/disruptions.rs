//! Quarantines and rejected writes. They end within their round, because a limit whose writes fail
//! need not count its holders correctly.

use super::{Generator, MANIFESTS};
use crate::action::{Action, Disruption};
use crate::model::Model;
use crate::request::{Amount, Entry, IfMissing, Kind, Namespace, Request};

impl Generator {
    /// Returns the actions that start the disruption of a round, if it has one.
    pub fn disruption(&mut self, model: &Model) -> Vec<Action> {
        let key = self.one_of(&MANIFESTS);
        let Some(spec) = model.manifests.spec(key) else {
            return Vec::new();
        };
        // The manual does not say whether a cancelled grant consumes a rate.
        let has_plain_slots = !spec["slots"].is_null() && spec["decay"].is_null();

        match self.rng.u8(..16) {
            0 => vec![Action::Disrupt(Disruption::Quarantine(key.to_owned()))],
            1 => vec![Action::Disrupt(Disruption::RejectedWorkers)],
            2 if has_plain_slots => {
                let pod = self.pod_with_one_slot(key);
                let rejection = Disruption::RejectedUpdates(pod.name.clone());
                vec![Action::Disrupt(rejection), Action::Submit(pod)]
            }
            _ => Vec::new(),
        }
    }

    /// Returns the actions that end the disruption. The controller must observe each before the next.
    pub fn recovery(model: &Model) -> Vec<Action> {
        let mut actions = Vec::new();
        if let Some(Disruption::RejectedUpdates(name)) = &model.disruption
            && let Some(pod) = model.waiting.get(name)
        {
            let demands = model.manifests.resolve(pod).demands.into_iter();
            actions.extend(demands.map(|demand| Action::Release(demand.key, name.clone())));
        }
        actions.extend(model.disruption.clone().map(Action::Recover));
        actions
    }

    fn pod_with_one_slot(&mut self, key: &str) -> Request {
        self.submitted += 1;
        Request {
            name: format!("r{}", self.submitted),
            kind: Kind::Pod,
            namespace: Namespace::Home,
            labels: self.labels(),
            entries: vec![Entry {
                key: key.to_owned(),
                amount: Amount::Slots(1),
            }],
            if_missing: IfMissing::Wait,
        }
    }
}
