//! An in-memory API server: [`server`](crate::server) plus the CRD rules, admission and a log of
//! all changes.
//!
//! The ledger's tests and benchmark run against it, and the simulation uses it for limits and
//! locks. It knows nothing of the ledger's internals and stores what a real server would store.

use std::collections::{BTreeMap, BTreeSet};

use super::super::*;
use super::describe::limit_line;
use super::responses::lost_response;
use super::rules::{Rule, Rules, broken};

/// A change to a stored object.
#[derive(Clone, Debug)]
#[allow(clippy::large_enum_variant)]
pub enum Change {
    /// A change to a limit or lock.
    Limit {
        /// The key of the object.
        key: LimitKey,
        /// The new version, or `None` for a deletion.
        now: Option<LimitObject>,
        /// The previous version, or `None` for a creation.
        before: Option<LimitObject>,
    },
    /// A change to a pod or claim.
    Pod {
        /// The new version, or `None` for a deletion.
        now: Option<RequestView>,
        /// The previous version, or `None` for a creation.
        before: Option<RequestView>,
    },
    /// The last pod of this previously deleted Job has terminated.
    PodsLeftEnded(RequestView),
}

impl Change {
    /// Returns the watch event that a controller receives for this change. Pods are watched only if
    /// they have our label.
    pub fn watch_event(&self) -> Option<Command> {
        match self.clone() {
            Self::Limit { now: Some(now), .. } => Some(Command::LimitSeen(Box::new(now))),
            Self::Limit { before, .. } => before.map(|it| Command::LimitDeleted(Box::new(it))),
            Self::Pod { now: Some(now), .. } if now.managed => {
                Some(Command::RequestSeen(Box::new(now)))
            }
            Self::Pod { now, before } => {
                let last = before.filter(|it| it.managed)?;
                Some(Command::RequestVanished(Box::new(now.unwrap_or(last))))
            }
            // Only a list of the Job's pods reveals this.
            Self::PodsLeftEnded(_) => None,
        }
    }
}

/// A timestamped change.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The server time of the change.
    pub at: Micros,
    /// The change.
    pub change: Change,
}

/// A pod of a whole Job.
#[derive(Clone, Debug)]
pub(crate) struct JobPod {
    job: Uid,
    last: RequestView,
    exists: bool,
}

/// The server's state.
#[derive(Clone, Debug, Default)]
pub struct Server {
    /// The latest resource version assigned.
    pub version: u128,
    /// The current server time.
    pub clock: Micros,
    /// All limits and locks.
    pub limits: BTreeMap<LimitKey, LimitObject>,
    /// All pods and claims.
    pub pods: BTreeMap<Uid, RequestView>,
    /// Deleted Jobs whose pods are still running.
    pub left_pods: BTreeMap<Uid, RequestView>,
    /// The pods of Jobs that a test has stopped. Any other deleted Job in `left_pods` has one pod.
    pub(crate) job_pods: BTreeMap<Uid, JobPod>,
    /// Nodes that are deleted or tainted.
    pub(crate) nodes_out_of_service: Vec<Name>,
    /// The stall that the pods of each Job have in common.
    pub(crate) job_stalls: BTreeMap<Uid, crate::Stall>,
    /// All changes so far.
    pub log: Vec<Entry>,
    /// The CRD rules that are enforced.
    pub rules: Rules,
    /// The number of uids assigned.
    pub uids: u64,
}

/// Returns the key of a limit in namespace `ns`.
pub fn limit(name: &str) -> LimitKey {
    LimitKey::new(LimitKind::Limit, "ns".into(), name.into())
}

/// Returns all leases of a limit or lock, including adopted ones.
pub fn entries(limit: &LimitObject) -> impl Iterator<Item = &Lease> {
    let status = limit.status.read().into_iter();
    status.flat_map(|status| status.entries())
}

impl Server {
    /// Allocates the resource version for the next write.
    pub fn next_version(&mut self) -> Version {
        self.version += 1;
        Version(self.version)
    }

    fn record(&mut self, change: Change) {
        let at = self.clock;
        self.log.push(Entry { at, change });
    }

    /// Allocates a uid for a new object.
    pub fn fresh_uid(&mut self, prefix: &str) -> Uid {
        self.uids += 1;
        format!("{prefix}-{}", self.uids).into()
    }

    /// Stores a new version of a limit or lock.
    pub fn put_limit(&mut self, mut object: LimitObject) -> LimitObject {
        object.version = self.next_version();
        let before = self.limits.insert(object.key.clone(), object.clone());
        let key = object.key.clone();
        self.record(Change::Limit {
            key,
            now: Some(object.clone()),
            before,
        });
        object
    }

    /// Stores a new version of a pod or claim.
    pub fn put_pod(&mut self, mut view: RequestView) -> RequestView {
        view.version = self.next_version();
        let before = self.pods.insert(view.uid.clone(), view.clone());
        self.record(Change::Pod {
            now: Some(view.clone()),
            before,
        });
        view
    }

    /// Creates a limit or lock.
    pub fn create_limit(&mut self, key: LimitKey, spec: LimitSpec) -> LimitObject {
        let uid = self.fresh_uid("limit");
        self.put_limit(server::created(key, uid, Version(0), spec))
    }

    /// Deletes a limit or lock. Returns its last version, if it existed.
    pub fn delete_limit(&mut self, key: &LimitKey) -> Option<LimitObject> {
        let mut last = self.limits.remove(key)?;
        last.version = self.next_version();
        self.record(Change::Limit {
            key: key.clone(),
            now: None,
            before: Some(last.clone()),
        });
        Some(last)
    }

    /// Modifies a limit or lock, if it exists.
    fn change_limit(&mut self, key: &LimitKey, change: impl FnOnce(&mut LimitObject)) {
        if let Some(mut object) = self.limits.get(key).cloned() {
            change(&mut object);
            self.put_limit(object);
        }
    }

    /// Sets or removes the `sluice.dev/quarantine` annotation of a limit or lock, as an administrator
    /// would.
    pub fn set_quarantine(&mut self, key: &LimitKey, quarantined: bool) {
        self.change_limit(key, |it| {
            it.quarantine = quarantined.then(|| "drill".into())
        });
    }

    /// Sets or clears the reported usage outside Sluice.
    pub fn report(&mut self, key: &LimitKey, slots: Option<SlotCount>) {
        let counted_at = self.clock;
        self.change_limit(key, |it| {
            it.external_usage = slots.map(|slots| ExternalUsage { slots, counted_at });
        });
    }

    /// Makes a metadata-only change, adding `released` to the `sluice.dev/release` annotation.
    pub fn touch_limit(&mut self, key: &LimitKey, released: impl IntoIterator<Item = Uid>) {
        self.change_limit(key, |it| it.released.extend(released));
    }

    /// Edits the spec of a limit or lock. A no-op edit creates no new version.
    pub fn edit_spec(&mut self, key: &LimitKey, edit: impl FnOnce(&mut LimitSpec)) {
        let Some(before) = self.limits.get(key).and_then(|it| it.spec.read()) else {
            return;
        };
        let mut spec = before.clone();
        edit(&mut spec);
        if spec != *before {
            self.change_limit(key, |object| {
                object.spec = Parsed::Read(spec);
                object.generation += 1;
            });
        }
    }

    /// Terminates a pod as its kubelet would, or releases a claim as its holder would.
    pub fn terminate(&mut self, uid: &Uid) {
        let mut view = self.pods[uid].clone();
        match &view.claim {
            Some(claim) if claim.release => {}
            Some(_) => self.release_claim(uid),
            None if view.progress.phase == PodPhase::Terminal => {}
            None => {
                view.node.get_or_insert("node-1".into());
                view.progress = Progress {
                    phase: PodPhase::Terminal,
                    containers: Containers::AllTerminated,
                    ..Progress::default()
                };
                self.put_pod(view);
            }
        }
    }

    /// Marks a pod as being deleted, or shortens its grace period.
    pub(crate) fn stop_pod(&mut self, uid: &Uid, grace_seconds: u64) {
        let mut view = self.pods[uid].clone();
        (view.deleting, view.progress.grace) = (true, Span::seconds(grace_seconds));
        self.put_pod(view);
    }

    /// Gives a Job a pod that is being deleted.
    pub(crate) fn stop_job_pod(&mut self, job: &Uid, name: &str, grace_seconds: u64) {
        let mut last = super::pod(name, "");
        last.node = Some("node-1".into());
        (last.deleting, last.progress.grace) = (true, Span::seconds(grace_seconds));
        let pod = JobPod {
            job: job.clone(),
            last,
            exists: true,
        };
        self.job_pods.insert(pod.last.uid.clone(), pod);

        if let Some(mut view) = self.pods.get(job).cloned() {
            view.job.as_mut().unwrap().terminating += 1;
            self.put_pod(view);
        }
    }

    /// Removes a pod of a Job: by force, or with `End::Confirmed` after it has terminated.
    pub(crate) fn remove_job_pod(&mut self, name: &str, end: End) {
        let mut pods = self.job_pods.values_mut();
        let pod = pods.find(|it| it.last.name.as_str() == name).unwrap();
        (pod.exists, pod.last.progress.grace) = (false, Span(0));
        if end == End::Confirmed {
            pod.last.progress.phase = PodPhase::Terminal;
            pod.last.progress.containers = Containers::AllTerminated;
        }
    }

    fn list_job_pods(&self, job: &Uid, previous: &JobPodList) -> JobPods {
        let pods: Vec<&JobPod> = self.job_pods.values().filter(|it| it.job == *job).collect();
        let existing = pods.iter().filter(|it| it.exists);
        let mut live: BTreeSet<Uid> = existing.map(|it| it.last.uid.clone()).collect();
        if pods.is_empty() && self.left_pods.contains_key(job) {
            live.insert(format!("pod-of-{job}").into());
        }

        let versions = pods
            .iter()
            .filter(|it| it.exists || previous.live.contains(&it.last.uid))
            .map(|it| it.last.clone())
            .collect();
        let version = Version(self.version);
        JobPods {
            list: JobPodList { version, live }.into(),
            versions,
        }
    }

    /// Deletes a pod or claim.
    pub fn delete_pod(&mut self, uid: &Uid) -> Option<RequestView> {
        let mut last = self.pods.remove(uid)?;
        last.version = self.next_version();
        if last.job.is_some() && last.is_gate_open() && last.progress.phase == PodPhase::Live {
            self.left_pods.insert(uid.clone(), last.clone());
        }
        self.record(Change::Pod {
            now: None,
            before: Some(last.clone()),
        });
        Some(last)
    }

    /// Terminates the pods of a previously deleted Job.
    pub(crate) fn terminate_orphaned_pods(&mut self, uid: &Uid) {
        if let Some(job) = self.left_pods.remove(uid) {
            self.record(Change::PodsLeftEnded(job));
        }
    }

    /// Formats the last `count` changes, one per line.
    pub(crate) fn format_log(&self, count: usize) -> String {
        let line = |entry: &Entry| match &entry.change {
            Change::Limit { now: Some(now), .. } => limit_line(now),
            Change::Limit { key, now: None, .. } => format!("{key} deleted"),
            Change::Pod { now: Some(pod), .. } => format!(
                "{:?} pod {} attempt {:?} gates {:?} {:?} granted {}",
                pod.version,
                pod.name,
                pod.text.attempt,
                pod.gates.ours,
                pod.progress.phase,
                pod.granted.is_some()
            ),
            Change::Pod { before, .. } => {
                format!("pod {:?} deleted", before.as_ref().map(|it| &it.name))
            }
            Change::PodsLeftEnded(job) => format!("the pods of {} have terminated", job.name),
        };
        let skip = self.log.len().saturating_sub(count);
        self.log
            .iter()
            .skip(skip)
            .map(line)
            .collect::<Vec<_>>()
            .join("\n")
    }

    /// Executes a controller's effect and returns the response, if any.
    pub fn execute(&mut self, effect: &Effect) -> Option<Command> {
        fn found<T: Clone>(object: Option<&T>) -> Found<Box<T>> {
            object.map_or(Found::Absent, |it| Found::Present(Box::new(it.clone())))
        }
        let mut response = lost_response(effect)?;
        match (effect, &mut response) {
            (Effect::WriteStatus(write), Command::StatusWritten { outcome, .. }) => {
                let rejected = |rule| WriteOutcome::Invalid(format!("rule {rule:?}"));
                *outcome = self.write_status(write).unwrap_or_else(rejected);
            }
            (Effect::Patch(patch), Command::RequestPatched { outcome, .. }) => {
                *outcome = self.patch(patch);
            }
            (Effect::DeleteClaim(deletion), Command::ClaimDeleted { outcome, .. }) => {
                *outcome = self.delete_claim(deletion);
            }
            (Effect::WriteChild(write), Command::ChildWritten { outcome, .. }) => {
                *outcome = self.write_child(write);
            }
            (_, Command::LimitRead { limit, found: read }) => *read = found(self.limits.get(limit)),
            (_, Command::RequestRead { uid, found: read }) => *read = found(self.pods.get(uid)),
            (_, Command::RequestsListed { listed, .. }) => {
                let managed = self.pods.values().filter(|pod| pod.managed);
                *listed = Some(managed.cloned().collect());
            }
            (Effect::ReadHolderPod { pod, .. }, Command::HolderPodRead { found, stall, .. }) => {
                let pod = self.pods.get(pod);
                *stall = crate::Stall::of_pods(pod.into_iter());
                *found = pod.map_or(Found::Absent, |pod| Found::Present(pod.end()));
            }
            (Effect::ReadJobPods { previous, .. }, Command::JobPodsRead { job, pods }) => {
                *pods = Some(self.list_job_pods(job, previous));
            }
            (_, Command::JobDiagnosed { job, stall }) => {
                *stall = self.job_stalls.get(job).map(|it| (*it, Micros(0)));
            }
            (
                _,
                Command::NodeRead {
                    node,
                    out_of_service,
                },
            ) => {
                *out_of_service = Some(self.nodes_out_of_service.contains(node));
            }
            _ => {}
        }
        Some(response)
    }

    /// Writes a status (PUT). Fails with the rule that rejects the write.
    pub fn write_status(&mut self, write: &StatusWrite) -> Result<WriteOutcome, Rule> {
        let mut object = self.limits.get(&write.limit).cloned();
        let before = object.clone();
        let outcome = server::write_status(object.as_mut(), write.clone(), Version(0));
        let (Some(before), Some(object), WriteOutcome::Applied(_)) = (before, object, &outcome)
        else {
            return Ok(outcome);
        };
        let status = before.status.read().cloned().unwrap_or_default();
        match broken(self.rules, &before, &status, &write.status) {
            Some(rule) => Err(rule),
            None => Ok(WriteOutcome::Applied(Box::new(self.put_limit(object)))),
        }
    }

    /// Applies a JSON patch to a pod or claim.
    fn patch(&mut self, patch: &RequestPatch) -> PatchOutcome {
        let Some(mut view) = self.pods.get(&patch.uid).cloned() else {
            return PatchOutcome::Gone;
        };
        if !server::patch(&mut view, patch.action.clone()) {
            return PatchOutcome::Refused("a test of the patch failed".to_owned());
        }
        let next = self.put_pod(view);
        if !next.finalizer && next.deleting && next.progress.phase == PodPhase::Terminal {
            self.delete_pod(&next.uid);
        }
        PatchOutcome::Applied(Box::new(next))
    }

    /// Deletes a claim, if its preconditions hold.
    fn delete_claim(&mut self, deletion: &ClaimDeletion) -> PatchOutcome {
        let Some(claim) = self.pods.get(&deletion.uid) else {
            return PatchOutcome::Gone;
        };
        if claim.version != deletion.version {
            return PatchOutcome::Refused("conflict".to_owned());
        }
        self.delete_pod(&deletion.uid);
        PatchOutcome::Gone
    }

    /// Renews a claim, advancing its sequence number by `step` and the end of a hold by as many
    /// seconds. Has no effect on the claim if the CRD rules forbid the renewal.
    pub fn renew_claim(&mut self, uid: &Uid, step: u64) {
        self.write_claim(uid, |claim| {
            let renews = !claim.release && !claim.phase.is_final();
            let step = if renews { step } else { 0 };
            claim.seq += step;
            claim.until = claim.until.map(|it| it.after(Span::seconds(step)));
        });
    }

    /// Releases a claim. Releasing a pending claim counts as deleting it.
    pub(crate) fn release_claim(&mut self, uid: &Uid) {
        self.write_claim(uid, |claim| claim.release = true);
    }

    /// Shrinks a granted claim to `copies` concurrent acquisitions, as its client would.
    pub(crate) fn shrink_claim(&mut self, uid: &Uid, copies: u32) {
        let Some(mut view) = self.pods.get(uid).cloned() else {
            return;
        };
        let claim = view.claim.as_mut();
        let claim = claim.filter(|it| it.phase == ClaimPhase::Granted && !it.release);
        let reuse = claim.and_then(|claim| claim.reuse.as_mut());
        let (Some(reuse), Some(granted)) = (reuse, &mut view.granted) else {
            return;
        };
        if copies == 0 || copies >= reuse.copies {
            return;
        }
        let before = std::mem::replace(&mut reuse.copies, copies);
        let mut leases = granted.leases.to_vec();
        for lease in &mut leases {
            if let Amount::Slots(slots) = &mut lease.amount {
                *slots = *slots / before * copies;
            }
        }
        granted.leases = leases.into();
        self.put_pod(view);
    }

    fn write_claim(&mut self, uid: &Uid, write: impl FnOnce(&mut ClaimView)) {
        let Some(mut view) = self.pods.get(uid).cloned() else {
            return;
        };
        if let Some(claim) = &mut view.claim {
            write(claim);
            view.deleting = claim.counts_as_deleting();
            self.put_pod(view);
        }
    }

    /// Creates, updates or deletes a worker limit.
    pub fn write_child(&mut self, write: &ChildWrite) -> ChildOutcome {
        let mut object = self.limits.get(write.limit()).cloned();
        let fresh_uid = || self.fresh_uid("limit");
        let outcome = server::write_child(&mut object, write.clone(), Version(0), fresh_uid);
        match (outcome, object) {
            (ChildOutcome::Written(_), Some(object)) => {
                ChildOutcome::Written(Box::new(self.put_limit(object)))
            }
            (ChildOutcome::Deleted, _) => {
                self.delete_limit(write.limit());
                ChildOutcome::Deleted
            }
            (outcome, _) => outcome,
        }
    }
}
