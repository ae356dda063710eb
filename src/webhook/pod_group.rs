//! The webhook's handling of scheduling groups, mirroring the chart's `_groups.tpl`.
//!
//! With the feature gate `WorkloadWithJob`, Kubernetes puts the pods of every Job in a group. The
//! scheduler withholds a whole group while any member is gated, so a Job with more pods than slots
//! would never run. Gated pods therefore leave that group, unless their Job has chosen it.

use serde_json::Value;

use crate::controller::translate::remove;
use crate::controller::transport::PatchOperation;
use crate::webhook::patch::{metadata_value, remove_annotations, set};

/// Annotation on a Job's pod template: its pods stay in their group.
const KEEP_GROUP: &str = "scheduling.sluice.dev/keep-group";
/// Annotation by which a Job's owner selects the group of its pods.
const GROUP_TEMPLATE: &str = "scheduling.k8s.io/group-template-name";

/// The "job-group" policy: marks the pod template of a Job if, and only if, it chooses a group.
pub(super) fn mark_template(job: &Value) -> Vec<PatchOperation> {
    let template = &job["spec"]["template"];
    let chooses_group = job["spec"]["scheduling"].is_object()
        || template["spec"]["schedulingGroup"].is_object()
        || metadata_value(job, "annotations", GROUP_TEMPLATE).is_some();

    let mut patch = if !chooses_group {
        remove_annotations(template, &[KEEP_GROUP])
    } else if is_marked(template) {
        Vec::new()
    } else {
        vec![set(template, "annotations", KEEP_GROUP, "true")]
    };
    for operation in &mut patch {
        let (PatchOperation::Add { path, .. }
        | PatchOperation::Remove { path }
        | PatchOperation::Test { path, .. }) = operation;
        path.insert_str(0, "/spec/template");
    }
    patch
}

/// Returns an operation that removes a pod from the group that Kubernetes creates for every Job,
/// and names after it.
pub(super) fn leave_implicit_group(pod: &Value) -> Option<PatchOperation> {
    let group = pod["spec"]["schedulingGroup"]["podGroupName"].as_str()?;
    let is_named_after_its_job = pod["metadata"]["ownerReferences"]
        .as_array()?
        .iter()
        .filter(|owner| owner["kind"] == "Job" && owner["apiVersion"] == "batch/v1")
        .filter_map(|job| group.strip_prefix(job["name"].as_str()?))
        .any(|suffix| suffix.starts_with('-'));
    (is_named_after_its_job && !is_marked(pod)).then(|| remove("/spec/schedulingGroup"))
}

fn is_marked(pod: &Value) -> bool {
    metadata_value(pod, "annotations", KEEP_GROUP).is_some()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::controller::translate::add;

    #[test]
    fn only_an_unmarked_pod_leaves_the_group_of_its_job() {
        for (kind, group, annotations, leaves) in [
            ("Job", "train-5f-train-pgt-0-7c", json!({}), true),
            ("Job", "train-5f", json!({KEEP_GROUP: "true"}), false),
            ("Job", "trainers", json!({}), false),
            ("ReplicaSet", "train-5f", json!({}), false),
        ] {
            let owner = json!({"apiVersion": "batch/v1", "kind": kind, "name": "train"});
            let pod = json!({"metadata": {"annotations": annotations, "ownerReferences": [owner]},
                "spec": {"schedulingGroup": {"podGroupName": group}}});
            assert_eq!(leave_implicit_group(&pod).is_some(), leaves, "{pod}");
        }
    }

    #[test]
    fn template_is_marked_only_if_its_job_chooses_a_group() {
        let path = "/spec/template/metadata/annotations/scheduling.sluice.dev~1keep-group";
        let mark = json!({KEEP_GROUP: "true"});
        for (scheduling, annotations, expected) in [
            (json!({}), json!({}), Some(add(path, "true".into()))),
            (json!({}), mark.clone(), None),
            (Value::Null, json!({}), None),
            (Value::Null, mark, Some(remove(path))),
        ] {
            let job = json!({"spec": {"scheduling": scheduling,
                "template": {"metadata": {"annotations": annotations}}}});
            assert_eq!(mark_template(&job), Vec::from_iter(expected), "{job}");
        }
    }
}
