//! Writes by users, kubelets and the modelled server itself, including admission.

use std::sync::Arc;

use sluice::api::names;
use sluice::ledger::testing::server as objects;
use sluice::ledger::{LimitKey, LimitSpec, Uid};

use super::slot_names::violated_rule;
use super::{Change, Pod, SeenPod, Server, Writer};

impl Server {
    /// Changes limits or locks in the core's server, and adds the changes to the log.
    pub(super) fn on_limits<T>(
        &mut self,
        by: Writer,
        change: impl FnOnce(&mut objects::Server) -> T,
    ) -> T {
        let response = change(&mut self.state.objects);
        for entry in std::mem::take(&mut self.state.objects.log) {
            if let objects::Change::Limit { key, before, now } = entry.change {
                let [before, now] = [before, now].map(|it| it.map(Arc::new));
                self.record(by, Change::Limit { key, before, now });
            }
        }
        response
    }

    /// Creates a limit or lock, unless it exists. Returns whether it is new.
    pub fn create_limit(&mut self, key: &LimitKey, spec: LimitSpec) -> bool {
        let is_new = self.limit(key).is_none();
        if is_new {
            self.on_limits(Writer::User, |it| it.create_limit(key.clone(), spec));
        }
        is_new
    }

    /// Deletes a limit or lock. Returns whether it existed.
    pub fn delete_limit(&mut self, key: &LimitKey) -> bool {
        self.on_limits(Writer::User, |it| it.delete_limit(key))
            .is_some()
    }

    /// Changes a spec. Returns `false` if a CRD rule rejects the change.
    pub fn edit_spec(&mut self, key: &LimitKey, edit: impl FnOnce(&mut LimitSpec)) -> bool {
        let mut is_valid = true;
        let validated = |spec: &mut LimitSpec| {
            let mut edited = spec.clone();
            edit(&mut edited);
            is_valid = violated_rule(Some(spec), &edited).is_none();
            if is_valid {
                *spec = edited;
            }
        };
        self.on_limits(Writer::User, |it| it.edit_spec(key, validated));
        is_valid
    }

    /// Changes what is neither spec nor status: labels, or the annotation `sluice.dev/release`.
    pub fn touch_limit(&mut self, key: &LimitKey, released: impl IntoIterator<Item = Uid>) {
        self.on_limits(Writer::User, |it| it.touch_limit(key, released));
    }

    /// Reports how many slots are in use outside Sluice.
    pub fn report(&mut self, key: &LimitKey, slots: Option<u64>) {
        self.on_limits(Writer::User, |it| it.report(key, slots));
    }

    /// Quarantines a limit or lock, or lifts its quarantine.
    pub fn set_quarantine(&mut self, key: &LimitKey, quarantined: bool) {
        self.on_limits(Writer::User, |it| it.set_quarantine(key, quarantined));
    }

    /// Stores a new version of a pod. A pod that is being deleted is removed once it has terminated and has no finalizers.
    pub(super) fn put_pod(&mut self, by: Writer, mut pod: Pod) -> Arc<SeenPod> {
        if let Some(seen) = self.state.pods.get(&pod.uid)
            && seen.pod == pod
        {
            // A no-op write creates no new version.
            return Arc::clone(seen);
        }

        pod.version = self.next_version();
        let ended = pod.node.is_none() || pod.phase.is_terminal();
        let goes = pod.deleting && pod.finalizers.is_empty() && ended;
        let uid = pod.uid.clone();
        self.state
            .by_name
            .insert((pod.namespace.clone(), pod.name.clone()), uid.clone());

        let now = Arc::new(pod.seen());
        let before = self.state.pods.insert(uid.clone(), Arc::clone(&now));
        self.record(
            by,
            Change::Pod {
                before,
                now: Some(Arc::clone(&now)),
            },
        );
        if goes {
            self.remove_pod(by, &uid);
        }
        now
    }

    /// Creates a pod. If it has a request and does not bypass admission, the gate and the label are added.
    pub fn create_pod(&mut self, mut pod: Pod, bypass_admission: bool) -> Option<Uid> {
        let key = (pod.namespace.clone(), pod.name.clone());
        if self.state.by_name.contains_key(&key) {
            return None;
        }
        if pod.has_request() && !bypass_admission {
            if !pod.is_gated() {
                pod.gates.push(names::GATE.to_owned());
            }
            pod.labels
                .insert(names::MANAGED.to_owned(), names::MANAGED_VALUE.to_owned());
        }
        pod.uid = self.state.objects.fresh_uid("pod");
        pod.created = self.clock();
        Some(self.put_pod(Writer::User, pod).pod.uid.clone())
    }

    /// Changes a pod as a node or the scheduler does.
    pub fn edit_pod_as_node(&mut self, uid: &Uid, change: impl FnOnce(&mut Pod)) {
        if let Some(seen) = self.state.pods.get(uid) {
            let mut pod = seen.pod.clone();
            change(&mut pod);
            self.put_pod(Writer::Node, pod);
        }
    }

    /// Changes a pod as its user does. If there is a mutating policy, an edit of the request raises the attempt in the same
    /// write. If there are guards, they deny edits after the gate is open, and changes to controller-owned fields. Returns
    /// whether the write was accepted.
    pub fn edit_pod_as_user(&mut self, uid: &Uid, change: impl FnOnce(&mut Pod)) -> bool {
        let Some(seen) = self.state.pods.get(uid) else {
            return false;
        };
        let old = &seen.pod;
        let mut pod = old.clone();
        change(&mut pod);
        let edits = |old: &Pod, new: &Pod| {
            let texts = names::REQUEST_ANNOTATIONS
                .iter()
                .any(|key| old.annotations.get(*key) != new.annotations.get(*key));
            texts || old.labels.get(names::WORKER) != new.labels.get(names::WORKER)
        };
        let edited = edits(old, &pod);
        let theirs = [
            names::ATTEMPT,
            names::GRANTED,
            names::TOKENS,
            names::LOCK_TOKENS,
        ]
        .iter()
        .any(|key| old.annotations.get(*key) != pod.annotations.get(*key))
            || old.is_managed() != pod.is_managed();
        let after = edited && !old.is_gated();
        if self.setup.guards && (theirs || after) {
            return false;
        }

        if edited && old.is_gated() && self.setup.raises {
            raise_attempt(&mut pod);
        }
        self.put_pod(Writer::User, pod);
        true
    }

    /// Deletes a pod. A pod without a node is removed immediately.
    pub fn delete_pod(&mut self, uid: &Uid) {
        let is_bound = self.pod(uid).is_some_and(|it| it.pod.node.is_some());
        self.end_object(uid, !is_bound);
    }

    /// Removes a pod immediately, even if its containers run, as a forced deletion does.
    pub fn force_delete_pod(&mut self, uid: &Uid) {
        self.end_object(uid, true);
    }

    /// Removes a pod's object immediately if `immediately` is set and it has no finalizer. Otherwise marks it as being
    /// deleted.
    fn end_object(&mut self, uid: &Uid, immediately: bool) {
        let Some(seen) = self.state.pods.get(uid) else {
            return;
        };
        if immediately && seen.pod.finalizers.is_empty() {
            self.remove_pod(Writer::User, uid);
        } else {
            let mut pod = seen.pod.clone();
            pod.deleting = true;
            self.put_pod(Writer::User, pod);
        }
    }

    /// Removes a pod's object, as its kubelet eventually does.
    pub fn remove_pod(&mut self, by: Writer, uid: &Uid) {
        let Some(last) = self.state.pods.remove(uid) else {
            return;
        };
        let mut pod = last.pod.clone();
        self.state
            .by_name
            .remove(&(pod.namespace.clone(), pod.name.clone()));
        pod.version = self.next_version();
        let before = Some(Arc::new(pod.seen()));
        self.record(by, Change::Pod { before, now: None });
    }
}

/// Raises the attempt as the mutating policy does: to the next number, or to `1` if there is none. `timed-out` stays.
fn raise_attempt(pod: &mut Pod) {
    let text = pod.annotations.get(names::ATTEMPT).map(String::as_str);
    let next = match text {
        Some(names::TIMED_OUT) => return,
        Some(text) => text
            .parse::<u32>()
            .map_or(1, |number| number.saturating_add(1)),
        None => 1,
    };
    pod.annotations
        .insert(names::ATTEMPT.to_owned(), next.to_string());
}
