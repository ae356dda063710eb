//! Determines from ground truth whether a pod has terminated (docs/internals/design.md 5.3), and
//! which holders a limit must count.

use sluice::ledger::{Admits, LimitKey, LimitObject, LimitSpec, ReleasePolicy, Uid};

use super::{Checker, is_gate_open};
use crate::simulation::nodes::Nodes;

/// A presumed termination settles for at least this percentage of the specified time, because clocks drift by up to 5%.
const SETTLE_TOLERANCE_PERCENT: u64 = 90;

impl Checker {
    /// Returns the reason why this holder's lease must not be removed, if there is one.
    pub(super) fn must_stay(
        &self,
        key: &LimitKey,
        limit: &LimitObject,
        uid: &Uid,
        now: u64,
        nodes: &Nodes,
    ) -> Option<&'static str> {
        if self.exempted.contains(uid) || self.released.contains(&(key.clone(), uid.clone())) {
            return None;
        }
        // The history checker has exact times here, and checks the releases of a startup limit.
        if limit
            .spec
            .read()
            .is_some_and(|it| it.startup_timeout.is_some())
        {
            return None;
        }

        let timeout = limit.spec.read().and_then(|it| it.terminating_timeout);
        if let Some((timeout, deleted)) = timeout.zip(self.deleted.get(uid))
            && now.saturating_sub(*deleted)
                >= timeout.0.saturating_mul(10 * SETTLE_TOLERANCE_PERCENT)
        {
            return None;
        }

        match self.pods.get(uid) {
            Some(seen) if !is_gate_open(seen) => return None,
            Some(seen) if !seen.pod.phase.is_terminal() => {
                // The server binds no pod that is being deleted: this one will never run.
                let is_bound = seen.pod.node.is_some();
                return (is_bound || !seen.pod.deleting).then_some("it is running");
            }
            _ if !nodes.runs(uid) || !self.opened.contains(uid) => return None,
            _ => {}
        }

        match limit.spec.read()?.release {
            ReleasePolicy::Presumed { settle } => {
                let since = self.ended.get(uid).copied().unwrap_or(now);
                let least = settle.0.saturating_mul(10 * SETTLE_TOLERANCE_PERCENT);
                // A pod may lose our label before it has a node, and be gone when the controller reads it. To the watch,
                // that is indistinguishable from a deletion.
                let like_deleted = self.unlabelled.contains(uid);
                let settled = now.saturating_sub(since) >= least || like_deleted;
                (!settled).then_some("its presumed termination has not settled")
            }
            // `nodes` has no containers of nodes that are off or removed, so these containers really run.
            ReleasePolicy::Confirmed => Some("its containers are running"),
        }
    }

    /// Whether the limit has to count running holders of this namespace, even if it has lost their leases. A limit that
    /// selects other namespaces by labels does not have to, because the labels may have just changed.
    pub(super) fn counts(limit: &LimitObject, namespace: &sluice::ledger::Name) -> bool {
        let all = |spec: &LimitSpec| spec.admits == Admits::All;
        limit.key.namespace == *namespace || limit.spec.read().is_some_and(all)
    }
}
