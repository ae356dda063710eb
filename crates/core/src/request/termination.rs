//! Classifies a holder as live, presumed terminated or confirmed terminated. No other module makes
//! this decision (docs/internals/design.md 5.3).
//!
//! The kubelet writes a terminal phase only after the containers have stopped. Other components
//! write it without checking the containers.

use crate::data::{ClaimPhase, ClaimView, Containers, End, PodPhase, RequestView};

/// How the deletion of an object was detected.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum DeletionEvidence {
    /// The deletion was observed, so the last known version is the final state.
    Watched,
    /// The object was missing from a list or a live read, and may have changed since it was last
    /// observed.
    Missed,
}

impl RequestView {
    /// Returns the termination state according to this version alone.
    pub fn end(&self) -> End {
        classify(self, None)
    }
}

/// Returns the termination state, given the last observed version and any evidence of deletion.
pub(crate) fn classify(view: &RequestView, gone: Option<DeletionEvidence>) -> End {
    if let Some(claim) = &view.claim {
        return classify_claim(claim, gone);
    }
    if view.job.is_some() {
        return classify_job(view, gone);
    }

    let never_bound = view.node.is_none();
    let proven = view.progress.containers == Containers::AllTerminated && !view.progress.by_pod_gc;
    match (view.progress.phase, gone) {
        (PodPhase::Terminal, _) if never_bound || proven => End::Confirmed,
        (PodPhase::Terminal, _) => End::Presumed,
        // The API server never binds a pod that is being deleted, and deletion is irreversible, so
        // this pod will never run. Do not wait for the object to disappear, because our own
        // finalizer may be what retains it. If the gate is still closed, the attempt must be raised
        // first.
        (PodPhase::Live, None) if never_bound && view.deleting && view.is_gate_open() => {
            End::Confirmed
        }
        (PodPhase::Live, None) => End::Live,
        (PodPhase::Live, Some(DeletionEvidence::Missed)) if never_bound && view.deleting => {
            End::Confirmed
        }
        (PodPhase::Live, Some(DeletionEvidence::Watched)) if never_bound => End::Confirmed,
        (PodPhase::Live, Some(_)) => End::Presumed,
    }
}

/// Classifies a whole Job. Kubernetes marks a Job complete or failed once all of its pods have
/// terminated. A deleted Job counts as gone only once none of its pods remains (`job.rs`).
fn classify_job(view: &RequestView, gone: Option<DeletionEvidence>) -> End {
    match (view.progress.phase, gone) {
        (PodPhase::Terminal, _) => End::Confirmed,
        (PodPhase::Live, None) => End::Live,
        // The Job was observed waiting until its deletion, so it never had a pod.
        (PodPhase::Live, Some(DeletionEvidence::Watched)) if !view.is_gate_open() => End::Confirmed,
        (PodPhase::Live, Some(_)) => End::Presumed,
    }
}

/// Classifies a claim. A holder that has read `Granted` holds its slots until it releases them, its
/// lease has expired on every clock, or the claim is durably revoked. The holder of a deleted claim
/// may keep using its slots for a while.
fn classify_claim(claim: &ClaimView, gone: Option<DeletionEvidence>) -> End {
    match (claim.phase, gone) {
        (ClaimPhase::Denied | ClaimPhase::TimedOut | ClaimPhase::Released, _) => End::Confirmed,
        (ClaimPhase::Granted | ClaimPhase::Revoked, _) if claim.release => End::Confirmed,
        (ClaimPhase::Granted, None) => End::Live,
        (ClaimPhase::Granted, Some(_)) | (ClaimPhase::Revoked, _) => End::Presumed,
        // A claim that was released while waiting uses no slots. A claim that was observed waiting
        // until its deletion was never granted.
        (ClaimPhase::Pending, Some(_)) if claim.release => End::Confirmed,
        (ClaimPhase::Pending, Some(DeletionEvidence::Watched)) => End::Confirmed,
        (ClaimPhase::Pending, Some(DeletionEvidence::Missed)) => End::Presumed,
        (ClaimPhase::Pending, None) => End::Live,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::Progress;
    use crate::testing::pod;

    fn pod_with(
        phase: PodPhase,
        containers: Containers,
        by_pod_gc: bool,
        bound: bool,
    ) -> RequestView {
        let mut view = pod("p", "gpu=1");
        view.progress = Progress {
            phase,
            containers,
            by_pod_gc,
            ..Progress::default()
        };
        view.node = bound.then(|| "node-1".into());
        view
    }

    #[test]
    fn termination_is_classified_by_the_truth_table() {
        use Containers::{AllTerminated, Refused, SomeNotTerminated, Unreported};
        use PodPhase::{Live, Terminal};
        let cases = [
            (Live, SomeNotTerminated, false, true, None, End::Live),
            (Live, AllTerminated, false, true, None, End::Live),
            (Terminal, AllTerminated, false, true, None, End::Confirmed),
            (
                Terminal,
                SomeNotTerminated,
                false,
                true,
                None,
                End::Presumed,
            ),
            (Terminal, Unreported, false, true, None, End::Presumed),
            (Terminal, Refused, false, true, None, End::Presumed),
            (Terminal, AllTerminated, true, true, None, End::Presumed),
            (Terminal, Unreported, false, false, None, End::Confirmed),
            (
                Live,
                SomeNotTerminated,
                false,
                true,
                Some(DeletionEvidence::Watched),
                End::Presumed,
            ),
            (
                Live,
                Unreported,
                false,
                false,
                Some(DeletionEvidence::Watched),
                End::Confirmed,
            ),
            (
                Live,
                Unreported,
                false,
                false,
                Some(DeletionEvidence::Missed),
                End::Presumed,
            ),
            (
                Terminal,
                AllTerminated,
                false,
                true,
                Some(DeletionEvidence::Missed),
                End::Confirmed,
            ),
        ];
        for (phase, containers, by_pod_gc, bound, gone, expected) in cases {
            let view = pod_with(phase, containers, by_pod_gc, bound);
            assert_eq!(classify(&view, gone), expected, "{view:?} gone {gone:?}");
        }
    }

    #[test]
    fn pod_deleted_before_binding_never_runs() {
        let deleted = |bound: bool, opened: bool| {
            let mut view = pod_with(PodPhase::Live, Containers::Unreported, false, bound);
            view.deleting = true;
            if opened {
                view.gates.ours = None;
            }
            view
        };
        assert_eq!(classify(&deleted(false, true), None), End::Confirmed);
        // The patch that opens the gate may be in flight, so the attempt must be raised first.
        assert_eq!(classify(&deleted(false, false), None), End::Live);
        assert_eq!(classify(&deleted(true, true), None), End::Live);
        let missed = Some(DeletionEvidence::Missed);
        assert_eq!(classify(&deleted(false, false), missed), End::Confirmed);
        assert_eq!(classify(&deleted(true, true), missed), End::Presumed);
    }
}
