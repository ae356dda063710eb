//! Infers the workload that owns a pod from the pod's name and labels.
//!
//! A *service* is a Deployment, StatefulSet or DaemonSet. Its pods run until they are replaced.

use crate::data::{HolderKind, Name, RequestView};

/// The label on ReplicaSet pods that contains the template hash, which is also part of the pod
/// name.
const TEMPLATE_HASH: &str = "pod-template-hash";
/// The label on StatefulSet pods.
const STATEFUL_SET_POD: &str = "statefulset.kubernetes.io/pod-name";
/// The label on StatefulSet and DaemonSet pods.
const REVISION: &str = "controller-revision-hash";
/// The label on Job pods that contains the Job's UID.
const JOB_UID: &str = "batch.kubernetes.io/controller-uid";
/// The length of the random suffix of a generated name.
const RANDOM_SUFFIX_LEN: usize = 5;

/// Returns the kind of the service that owns a request, or `None` if it is not a service's pod.
pub(crate) fn service_kind(request: &RequestView) -> Option<&'static str> {
    let kinds = [
        (STATEFUL_SET_POD, "StatefulSet"),
        (TEMPLATE_HASH, "Deployment"),
        (REVISION, "DaemonSet"),
    ];
    let mut kinds = kinds.into_iter();
    let (_, kind) = kinds.find(|(label, _)| request.labels.get(label).is_some())?;
    (request.kind() == HolderKind::Pod).then_some(kind)
}

/// Returns the ID of the template from which a service or Job created a pod. Correcting the template
/// changes the ID.
pub(crate) fn template_of(pod: &RequestView) -> Option<&str> {
    let mut labels = [TEMPLATE_HASH, REVISION, JOB_UID].into_iter();
    labels.find_map(|label| pod.labels.get(label))
}

/// Infers the name of a pod's Deployment, StatefulSet or DaemonSet from the pod's labels and name.
/// Returns `None` for other pods.
pub(crate) fn workload_of(pod: &RequestView) -> Option<Name> {
    let name = pod.name.as_str();
    let label = |key: &str| pod.labels.get(key);
    if label(STATEFUL_SET_POD).is_some() {
        return name.rsplit_once('-').map(|(set, _)| set.into());
    }
    let generated = name.len().checked_sub(RANDOM_SUFFIX_LEN);
    let generated = generated.and_then(|length| name.get(..length))?;
    let Some(hash) = label(TEMPLATE_HASH) else {
        return label(REVISION).map(|_| generated.trim_end_matches('-').into());
    };
    // In a long name, the hash is truncated or missing.
    let generated = generated.trim_end_matches('-');
    let lengths = (0..=hash.len()).rev();
    let mut cut = lengths.filter_map(|length| {
        let part = hash.get(..length)?;
        generated.strip_suffix(part)?.strip_suffix('-')
    });
    Some(cut.next().unwrap_or(generated).into())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::testing::pod;

    #[test]
    fn pod_belongs_to_the_workload_that_replaces_it() {
        let long = "n".repeat(55);
        for (name, labels, workload) in [
            (
                "web-696b8d9f59-bbkzf",
                vec![(TEMPLATE_HASH, "696b8d9f59")],
                Some("web"),
            ),
            (
                "web-5c654df7d-98gk4",
                vec![(TEMPLATE_HASH, "5c654df7d")],
                Some("web"),
            ),
            (
                &format!("{long}-69bbkzf"),
                vec![(TEMPLATE_HASH, "696b8d9f59")],
                Some(&*long),
            ),
            (
                "kafka-12",
                vec![(STATEFUL_SET_POD, "kafka-12"), (REVISION, "x")],
                Some("kafka"),
            ),
            ("agent-x7k2p", vec![(REVISION, "x")], Some("agent")),
            (
                "render-x7k2p",
                vec![("batch.kubernetes.io/job-name", "render")],
                None,
            ),
            ("ab", vec![(TEMPLATE_HASH, "x")], None),
        ] {
            let mut view = pod(name, "gpu=1");
            view.labels = Arc::new(crate::Labels::new(labels));
            assert_eq!(workload_of(&view), workload.map(Name::from), "{name}");
        }
    }
}
