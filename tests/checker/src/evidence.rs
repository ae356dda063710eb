//! Determines whether a holder has terminated. An independent implementation of
//! docs/internals/design.md 5.3.

use super::cluster_state::{ClusterState, Holder};
use super::limit::Limit;
use super::pod::Pod;
use super::version::ObjectRef;

/// The longest wait for the grace period of a pod that is gone, in seconds.
const GRACE_WAIT_MAX_SECONDS: i64 = 3_600;
/// The grace period that every container gets, and that `settleSeconds` has to cover, in seconds.
const GRACE_MIN_SECONDS: i64 = 2;

/// Evidence that a pod has terminated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum End {
    /// The holder is live.
    Live,
    /// The holder has most likely terminated, but there is no proof.
    Presumed,
    /// Termination is proven.
    Confirmed,
}

impl End {
    /// Classifies one version of a pod, or its last version if the object was deleted.
    pub(super) fn classify(pod: &Pod, gone: bool) -> Self {
        let never_ran = pod.node.is_none();
        // The API server binds no pod that is being deleted. But the gate of such a pod may still open.
        let never_will = never_ran && pod.deleting && !pod.gated;
        let ended = gone || pod.is_terminal() || never_will;
        if !ended {
            Self::Live
        } else if never_ran || (pod.is_terminal() && pod.stopped) {
            Self::Confirmed
        } else {
            Self::Presumed
        }
    }
}

/// Returns `true` if the evidence of the holder's termination satisfies this limit's release policy.
pub(super) fn has_ended(holder: &Holder, limit: &Limit) -> bool {
    match holder.end {
        End::Live => {
            let pod = &holder.last;
            limit.has_terminating_timeout && pod.deleting && pod.node.is_some()
        }
        End::Presumed => !limit.confirmed || holder.node_out,
        End::Confirmed => true,
    }
}

/// Returns `true` if a pod without proof of termination is still in its first grace period, and the
/// leader that wrote `limit` must know that.
pub(super) fn is_in_grace_period(cluster: &ClusterState, holder: &Holder, limit: &Limit) -> bool {
    let Some(deletion) = &holder.deletion else {
        return false;
    };
    let may_run = holder.end == End::Presumed && !holder.node_out && !holder.last.collected;
    let leader = limit.status.leader.as_ref();
    let is_known = deletion.recorded_by.contains(&limit.uid)
        || leader.is_some_and(|it| deletion.leaders.contains(it));
    let seconds = deletion.grace_seconds.min(GRACE_WAIT_MAX_SECONDS);
    let is_timed = deletion.at > 0 && seconds > GRACE_MIN_SECONDS;
    may_run
        && is_known
        && is_timed
        && limit.startup_seconds.is_none()
        && cluster.passed_ms(deletion.at) < cluster.at_least(seconds.saturating_mul(1000))
}

/// Returns `true` if this is a startup limit, and the pod has been Ready or may have timed out.
pub(super) fn may_have_started(
    cluster: &ClusterState,
    object_ref: &ObjectRef,
    limit: &Limit,
    pod: &Holder,
) -> bool {
    let incarnation = cluster.incarnation(object_ref, &limit.uid);
    let timeout = incarnation.and_then(|it| it.shortest_startup_seconds);
    timeout.zip(pod.granted_at).is_some_and(|(seconds, since)| {
        let earliest = cluster.at_least(seconds.saturating_mul(1000));
        pod.was_ready || cluster.passed_ms(since) >= earliest
    })
}

/// Whether an operator ever released this holder from this object.
pub(super) fn was_released(
    cluster: &ClusterState,
    object_ref: &ObjectRef,
    limit: &Limit,
    uid: &str,
) -> bool {
    cluster
        .incarnation(object_ref, &limit.uid)
        .is_some_and(|it| it.released.contains(uid))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn end(spec: Value, status: Value, gone: bool) -> End {
        End::classify(
            &Pod::read("ns", "p", &json!({"spec": spec, "status": status})),
            gone,
        )
    }

    #[test]
    fn pod_termination_is_confirmed_only_with_proof() {
        let bound = || json!({"nodeName": "n", "containers": [{}]});
        let stopped = json!([{"state": {"terminated": {}}}]);
        let running = json!([{"state": {"running": {}}}]);
        let failed = |statuses: &Value| json!({"phase": "Failed", "containerStatuses": statuses});
        assert_eq!(end(bound(), failed(&stopped), false), End::Confirmed);
        assert_eq!(end(bound(), failed(&running), false), End::Presumed);
        assert_eq!(
            end(bound(), json!({"phase": "Running"}), true),
            End::Presumed
        );
        assert_eq!(
            end(
                bound(),
                json!({"phase": "Running", "containerStatuses": stopped}),
                false
            ),
            End::Live
        );
        assert_eq!(
            end(json!({}), json!({"phase": "Pending"}), true),
            End::Confirmed
        );
        assert_eq!(
            end(json!({}), json!({"phase": "Pending"}), false),
            End::Live
        );
        let deleted = |spec: Value| {
            let metadata = json!({"deletionTimestamp": "2026-11-21T10:00:00Z"});
            let pod = json!({"metadata": metadata, "spec": spec, "status": {"phase": "Pending"}});
            End::classify(&Pod::read("ns", "p", &pod), false)
        };
        assert_eq!(deleted(json!({})), End::Confirmed);
        assert_eq!(deleted(bound()), End::Live);
        let gated = json!({"schedulingGates": [{"name": "sluice.dev/slots"}]});
        assert_eq!(deleted(gated), End::Live);
        assert_eq!(
            end(json!({}), json!({"phase": "Failed"}), false),
            End::Confirmed
        );
    }
}
