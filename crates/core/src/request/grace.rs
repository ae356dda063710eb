//! Tracks the grace periods of a holder's deleted pods (docs/internals/design.md 5.3).
//!
//! Before Kubernetes 1.38, a kubelet never shortens a grace period that has started. After
//! `kubectl delete pod` and then `--force`, the object is gone while its containers keep running.
//! The ledger does not know a kubelet's version, so `release.rs` always settles from the end of the
//! first grace period. A later version of the pod no longer has that period, so it is recorded in
//! `lingerSeconds` for other controllers while the pod still exists.
//!
//! The wait ends early if the Node is gone or out of service. A lease names no node, so only an
//! administrator ends it for a holder that this process never observed. A period that no controller
//! observed is not covered, such as one that the kubelet starts for an eviction.
//!
//! Tested in `ledger/tests/force_deletion.rs`, and on real nodes in `tests/e2e/test_termination.py`.

use std::collections::{BTreeMap, BTreeSet};

use super::linger::Linger;
use super::{Action, Actions, Request};
use crate::data::bounds::{GRACE_WAIT_MAX, KUBELET_GRACE_MIN};
use crate::data::{
    Containers, End, HolderKind, JobPods, Name, ReleasePolicy, RequestView, Span, Tick, Uid,
};
use crate::limit::Limit;
use crate::messages::DeletedPod;
use crate::queue::Context;

/// The grace periods of a pod, or of a Job's pods, with times on this process's clock.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct GracePeriods {
    /// The first observed grace period of each pod that may still be running.
    pods: BTreeMap<Uid, GracePeriod>,
    /// The end of a grace period that only another controller has observed.
    inherited_end: Option<Tick>,
    /// The longest grace period so far. A lease that records a longer one is from another controller.
    longest: Span,
    /// What this process last recorded in the leases.
    recorded: Option<Record>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct GracePeriod {
    end: Tick,
    pod: Name,
    node: Name,
}

/// The facts whose change requires a new `lingerSeconds`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Record {
    end: Tick,
    /// Whether the holder has ended. From then on, users read the value as the remaining time.
    is_settling: bool,
}

impl GracePeriods {
    fn end(&self) -> Option<Tick> {
        let observed = self.pods.values().map(|period| period.end);
        observed.chain(self.inherited_end).max()
    }
}

/// Returns `true` if no kubelet is waiting for the grace period of this pod: it has terminated, its
/// Node was deleted, or its kubelet rejected it.
fn has_stopped(pod: &RequestView) -> bool {
    match pod.end() {
        End::Live => false,
        End::Presumed => pod.progress.by_pod_gc || pod.progress.containers == Containers::Refused,
        End::Confirmed => true,
    }
}

/// Returns the settling time that follows a grace period on `limit`, or `None` if the limit does not
/// wait for one: it requires proof instead, or counts only starting pods.
fn settling_after_grace(limit: &Limit) -> Option<Span> {
    match limit.spec()?.release {
        ReleasePolicy::Presumed { settle } if !limit.is_startup_limit() => Some(settle),
        ReleasePolicy::Presumed { .. } | ReleasePolicy::Confirmed => None,
    }
}

/// Updates the grace periods from a version of a pod.
fn observe_pod(periods: &mut Option<Box<GracePeriods>>, pod: &RequestView, now: Tick) {
    if has_stopped(pod) {
        if let Some(periods) = periods {
            periods.pods.remove(&pod.uid);
        }
        return;
    }

    if let Some(node) = &pod.node
        && pod.deleting
    {
        let periods = periods.get_or_insert_default();
        periods.longest = periods.longest.max(pod.progress.grace);
        periods.pods.entry(pod.uid.clone()).or_insert(GracePeriod {
            end: now.after(pod.progress.grace),
            pod: pod.name.clone(),
            node: node.clone(),
        });
    }
}

impl Request {
    /// Records the grace period in a pod's latest version. The next version can overwrite it before
    /// the request is reconciled.
    pub(super) fn observe_own_grace(&mut self, now: Tick) {
        if self.view.kind() == HolderKind::Pod {
            observe_pod(&mut self.grace, &self.view, now);
        }
    }

    /// Records the grace periods in a list of the Job's pods.
    pub(super) fn observe_job_grace(&mut self, pods: &JobPods, now: Tick) {
        for pod in &pods.versions {
            observe_pod(&mut self.grace, pod, now);
        }
        let since = self.presumed_since.unwrap_or(now);
        if let Some(periods) = &mut self.grace {
            periods
                .pods
                .retain(|uid, period| period.end > since || pods.list.live.contains(uid));
        }
    }

    /// Returns when the first observed grace period of this pod ends.
    pub(super) fn grace_end_of(&self, pod: &Uid) -> Option<Tick> {
        Some(self.grace.as_ref()?.pods.get(pod)?.end)
    }

    /// Returns the end of the last grace period, unless it was over when the holder ended.
    pub(crate) fn pending_grace_end(&self, now: Tick) -> Option<Tick> {
        let end = self.grace.as_ref()?.end()?;
        let is_stopped_pod =
            !self.is_job() && (has_stopped(&self.view) || self.termination() == End::Confirmed);
        (!is_stopped_pod && end > self.presumed_since.unwrap_or(now)).then_some(end)
    }

    /// Returns when the settling time that follows a pending grace period elapses on `limit`.
    pub(super) fn grace_settles_at(&self, limit: &Limit, now: Tick) -> Option<Tick> {
        let end = self.pending_grace_end(now)?;
        Some(end.after(settling_after_grace(limit)?))
    }

    /// Takes over a grace period that another controller has recorded in a lease.
    pub(super) fn inherit_grace(&mut self, context: &Context) {
        if self.is_claim() {
            return;
        }
        let recorded = self
            .leases(context)
            .filter_map(|(_, limit, lease)| Some(lease.linger?.minus(settling_after_grace(limit)?)))
            .max()
            .unwrap_or_default();

        let known = self.grace.as_ref().map(|periods| periods.longest);
        if recorded > known.unwrap_or_default() {
            let periods = self.grace.get_or_insert_default();
            periods.longest = recorded;
            periods.inherited_end = Some(context.now.tick.after(recorded));
        }
    }

    /// Bounds the wait for the grace periods of a holder that has ended.
    pub(super) fn cap_grace(&mut self, now: Tick) {
        let Some(periods) = &mut self.grace else {
            return;
        };
        let observed = periods.pods.values_mut().map(|period| &mut period.end);
        for end in observed.chain(&mut periods.inherited_end) {
            *end = (*end).min(now.after(GRACE_WAIT_MAX));
        }
    }

    /// Records a pending grace period in the leases, or removes the record once it is over.
    ///
    /// Each change is written once, so that two controllers do not keep overwriting each other.
    pub(super) fn record_grace(&mut self, context: &Context, actions: &mut Actions) {
        let now = context.now.tick;
        let is_settling = self.presumed_since.is_some();
        let pending = self.pending_grace_end(now);
        // Our finalizer retains the pod until its kubelet has reported.
        let can_vanish = !self.view.finalizer || self.presence.is_gone();
        let Some(periods) = &mut self.grace else {
            return;
        };
        if !can_vanish || periods.longest <= KUBELET_GRACE_MIN {
            return;
        }

        if let Some(end) = pending
            && !is_settling
        {
            actions.push(Action::WakeAt(end));
        }
        let record = pending.map(|end| Record { end, is_settling });
        if std::mem::replace(&mut periods.recorded, record) == record {
            return;
        }

        let remaining = pending.map(|end| end.since(now).min(GRACE_WAIT_MAX).rounded_up());
        for (key, limit, lease) in self.leases(context) {
            let is_retained = limit.retained_amount(self.uid()).is_some()
                && !limit.is_released(self.uid())
                && !lease.amount.is_rate();
            if let Some(settle) = settling_after_grace(limit)
                && is_retained
            {
                // Zero would mean that the pod has terminated.
                let linger = remaining
                    .map(|remaining| remaining.plus(settle))
                    .filter(|linger| *linger > Span(0))
                    .map_or(Linger::Unspecified, Linger::For);
                actions.push(Action::SetLinger(key.clone(), linger.encode()));
            }
        }
    }

    /// Makes the next reconcile record a pending grace period again, because a new lease lacks it.
    pub(super) fn forget_grace_record(&mut self) {
        if let Some(periods) = &mut self.grace {
            periods.recorded = None;
        }
    }

    /// Returns the nodes on which a grace period is still running.
    pub(super) fn nodes_in_grace(&self, now: Tick) -> BTreeSet<&Name> {
        if self.pending_grace_end(now).is_none_or(|end| end <= now) {
            return BTreeSet::new();
        }
        self.grace
            .iter()
            .flat_map(|periods| periods.pods.values())
            .filter(|period| period.end > now)
            .map(|period| &period.node)
            .chain(&self.view.node)
            .collect()
    }

    /// Ends the grace periods of a Job's pods on a node that is out of service. Returns `true` if
    /// there was one.
    pub(super) fn end_job_grace_on(&mut self, node: &Name) -> bool {
        let Some(periods) = &mut self.grace else {
            return false;
        };
        let before = periods.pods.len();
        periods.pods.retain(|_, period| period.node != *node);
        periods.pods.len() < before
    }

    /// Returns the deleted pod for which this holder retains its slots although it has ended.
    pub(crate) fn deleted_pod(&self, context: &Context) -> Option<DeletedPod> {
        let now = context.now.tick;
        let end = self.presumed_since.and(self.pending_grace_end(now))?;
        let released_at = self
            .leases(context)
            .filter_map(|(_, limit, _)| self.grace_settles_at(limit, now))
            .max()?;
        let mut periods = self.grace.as_ref()?.pods.values();
        let last = periods.find(|period| period.end == end);
        Some(DeletedPod {
            name: last.map(|period| period.pod.clone()),
            released_at,
        })
    }
}
