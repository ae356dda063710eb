//! Classifies the workload that owns a pod.
//!
//! The pods of a *long-running workload*, such as a Deployment, run until they are replaced.

use crate::data::{HolderKind, Name, RequestView, Workload};

/// The label on ReplicaSet pods.
const TEMPLATE_HASH: &str = "pod-template-hash";
/// The label on StatefulSet pods.
const STATEFUL_SET_POD: &str = "statefulset.kubernetes.io/pod-name";
/// The label on StatefulSet and DaemonSet pods.
const REVISION: &str = "controller-revision-hash";
/// The label on Job pods that contains the Job's UID.
const JOB_UID: &str = "batch.kubernetes.io/controller-uid";

/// Returns the owner of a pod if it is a long-running workload.
pub(crate) fn long_running_owner(request: &RequestView) -> Option<&Workload> {
    let owner = request.owner.as_deref()?;
    let is_long_running = match owner.kind.as_str() {
        "Deployment" | "ReplicaSet" | "StatefulSet" | "DaemonSet" => true,
        "Job" => false,
        // Third-party controllers use the labels of the built-in kinds that they resemble.
        _ => request
            .labels
            .iter()
            .any(|(key, _)| [TEMPLATE_HASH, STATEFUL_SET_POD, REVISION].contains(&key)),
    };
    (is_long_running && request.kind() == HolderKind::Pod).then_some(owner)
}

/// Returns the name of a pod's long-running workload.
pub(crate) fn workload_of(pod: &RequestView) -> Option<Name> {
    long_running_owner(pod).map(|owner| owner.name.clone())
}

/// Returns the ID of the template from which a workload created a pod. Correcting the template
/// changes the ID.
pub(crate) fn template_of(pod: &RequestView) -> Option<&str> {
    [TEMPLATE_HASH, REVISION, JOB_UID]
        .into_iter()
        .find_map(|label| pod.labels.get(label))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::Labels;
    use crate::testing::pod;

    #[test]
    fn labels_decide_only_for_third_party_owners() {
        for (kind, label, is_long_running) in [
            (Some("Deployment"), "app", true),
            (Some("CloneSet"), REVISION, true),
            (Some("Workflow"), "app", false),
            (Some("Job"), TEMPLATE_HASH, false),
            (None, TEMPLATE_HASH, false),
            (None, REVISION, false),
        ] {
            let mut view = pod("web-abc-12345", "gpu=1");
            view.labels = Arc::new(Labels::new([(label, "abc")]));
            view.owner = kind.map(|kind| {
                Arc::new(Workload {
                    kind: kind.into(),
                    name: "web".into(),
                })
            });
            assert_eq!(
                long_running_owner(&view).is_some(),
                is_long_running,
                "{kind:?} with {label}"
            );
        }
    }
}
