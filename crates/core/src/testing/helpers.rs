//! Helpers for the directed tests: small clusters, user and kubelet actions, and accessors.

use std::sync::Arc;

use super::super::*;
use super::harness::Harness;
use super::server::limit;
use super::{limit_spec, pod};

/// The ledger's view of a waiting Job.
pub(crate) const SUSPENDED: JobView = JobView {
    suspended: true,
    lacks_pods: false,
    is_unready: false,
    terminating: 0,
    failing: false,
    size: crate::data::JobSize {
        parallelism: Some(1),
        completions: Some(1),
    },
};

/// Returns a fault-free cluster with one controller and these limits, given as names and slot
/// counts.
pub(crate) fn harness(limits: &[(&str, u64)]) -> Harness {
    harness_with_specs(limits.iter().map(|it| (it.0, limit_spec(it.1))))
}

/// Like [`harness`], but with a full spec for each limit.
pub(crate) fn harness_with_specs<'a>(
    limits: impl IntoIterator<Item = (&'a str, LimitSpec)>,
) -> Harness {
    let mut harness = Harness::new(1, 0, 1);
    for (name, spec) in limits {
        harness.server.create_limit(limit(name), spec);
    }
    harness.settle_seconds(1);
    harness
}

/// Creates a pod or claim, one second after the previous one.
pub(crate) fn create(harness: &mut Harness, mut view: RequestView) -> Uid {
    harness.server.clock.0 += 1_000_000;
    view.arrival = harness.server.clock;
    harness.server.put_pod(view).uid
}

/// Creates a pod in `namespace` that requests slots of limits in `ns`.
pub(crate) fn submit(harness: &mut Harness, namespace: &str, name: &str, slots: &str) -> Uid {
    let mut view = pod(name, slots);
    view.namespace = namespace.into();
    create(harness, view)
}

/// Terminates a pod as its kubelet would, or releases a claim as its holder would.
pub(crate) fn terminate(harness: &mut Harness, uid: &Uid) {
    harness.server.terminate(uid);
}

/// Returns the pod with its annotations and parsed request changed to `slots`.
pub(crate) fn edited(view: RequestView, slots: &str) -> RequestView {
    RequestView {
        parsed: pod("x", slots).parsed,
        text: Arc::new(RequestText {
            slots: Some(slots.into()),
            attempt: view.text.attempt.clone(),
            ..RequestText::default()
        }),
        ..view
    }
}

/// Adds a limit or lock to a request.
pub(crate) fn add_mention(wants: &mut ParsedRequest, limit: LimitKey, amount: Amount) {
    let more = Mention { limit, amount };
    wants.mentions = wants.mentions.iter().cloned().chain([more]).collect();
}

/// Edits the spec of a limit.
pub(crate) fn edit(harness: &mut Harness, name: &str, edit: impl FnOnce(&mut LimitSpec)) {
    harness.server.edit_spec(&limit(name), edit);
}

/// Releases a holder of a limit, as an administrator would.
pub(crate) fn operator_release(harness: &mut Harness, name: &str, uid: &Uid) {
    harness.server.touch_limit(&limit(name), [uid.clone()]);
}

pub(crate) fn is_gate_open(harness: &Harness, uid: &Uid) -> bool {
    harness.server.pods[uid].is_gate_open()
}

pub(crate) fn has_terminated(harness: &Harness, uid: &Uid) -> bool {
    harness.server.pods[uid].progress.phase == PodPhase::Terminal
}

/// Returns the state of a request in the first controller.
pub(crate) fn state(harness: &Harness, uid: &Uid) -> Option<RequestState> {
    harness.controllers[0].ledger.request_state(uid)
}

pub(crate) fn status<'a>(harness: &'a Harness, name: &str) -> &'a LimitState {
    harness.server.limits[&limit(name)].status.read().unwrap()
}

/// Returns the names of a limit's holders.
pub(crate) fn holders(harness: &Harness, name: &str) -> Vec<String> {
    let entries = status(harness, name).entries();
    entries.map(|it| it.name.to_string()).collect()
}

/// Returns a ledger that is not the leader.
pub(crate) fn follower() -> Ledger {
    Ledger::new(super::options("p"))
}
