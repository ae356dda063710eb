//! The webhook's mutations of Jobs, mirroring the chart's "job-gate" and "job-attempt" policies.
//!
//! The API server evaluates the policies' match conditions before calling the webhook. All
//! mutations are idempotent.

use serde_json::Value;

use crate::api::names;
use crate::controller::translate::{JobWire, add, metadata_path};
use crate::controller::transport::PatchOperation;
use crate::webhook::apply::{Update, manifest_sets_label};
use crate::webhook::mutate::{missing_label, raised_attempt as raised};
use crate::webhook::patch::{metadata_value, remove_annotations};

/// The "job-gate" policy: suspends and labels a Job that requests slots as a whole.
///
/// If the Job is a copy of an exported one, also removes the old grant record.
pub(super) fn gate(job: &Value) -> Vec<PatchOperation> {
    let mut patch = remove_annotations(job, &names::JOB_CONTROLLER_ANNOTATIONS);
    let read = serde_json::from_value::<JobWire>(job.clone());
    // The API server itself rejects a malformed Job.
    if !read.is_ok_and(|wire| wire.left_alone().is_none()) {
        return patch;
    }
    patch.extend(missing_label(job));
    patch.extend(suspend(job));
    patch.extend(replace_only_failed(job));
    patch
}

/// The part of the "job-gate" policy that also applies to updates: prevents replacing a pod that is
/// still terminating, since both pods would use the same slots.
pub(super) fn replace_only_failed(job: &Value) -> Vec<PatchOperation> {
    let path = "/spec/podReplacementPolicy";
    match job.pointer(path).and_then(Value::as_str) {
        Some("Failed") => Vec::new(),
        _ => vec![add(path, "Failed".into())],
    }
}

/// The "job-attempt" policy: keeps a waiting Job suspended, updates the labels that were copied
/// from its pod template, and raises its attempt when its request is edited.
///
/// A running Job matches only when reapplying its unchanged manifest would suspend it, and is kept
/// running.
pub(super) fn attempt(update: Update<'_>) -> Vec<PatchOperation> {
    let Update { old, new: job, .. } = update;
    if old.pointer("/spec/suspend") != Some(&Value::Bool(true)) {
        let mut patch = vec![add("/spec/suspend", false.into())];
        patch.extend(missing_label(job));
        return patch;
    }

    let mut patch = suspend(job);
    patch.extend(update_copied_labels(old, job));

    let pod_labels = "/spec/template/metadata/labels";
    if update.is_edit() || old.pointer(pod_labels) != job.pointer(pod_labels) {
        patch.extend(raised(old, job));
    }
    patch.extend(missing_label(job));
    patch
}

/// Returns operations that give the Job's copies of its template's labels their new values.
///
/// Kubernetes copies the template's labels to a Job that has none, and the Job's label selects the
/// worker. A copy has the template's previous value before and after the edit.
fn update_copied_labels(old: &Value, job: &Value) -> Vec<PatchOperation> {
    let old_pod_labels = old["spec"]["template"]["metadata"]["labels"].as_object();
    let mut patch = Vec::new();
    for (key, old_value) in old_pod_labels.into_iter().flatten() {
        let Some(value) = metadata_value(&job["spec"]["template"], "labels", key) else {
            continue;
        };
        let is_stale = key != names::MANAGED
            && old_value != value
            && old["metadata"]["labels"][key] == *old_value
            && job["metadata"]["labels"][key] == *old_value;
        if is_stale && follows_template(job, key) {
            patch.push(add(&metadata_path("labels", key), value.into()));
        }
    }
    patch
}

/// Returns whether a label of the Job follows its template. A family can use any label, but a lock
/// has no workers, and a label that the manifest sets on the Job is no copy.
fn follows_template(job: &Value, label: &str) -> bool {
    let requests_limit = [names::SLOTS, names::RATE_LIMITS]
        .iter()
        .any(|key| metadata_value(job, "annotations", key).is_some());
    label == names::WORKER || (requests_limit && !manifest_sets_label(job, label))
}

/// Returns operations that suspend the Job, unless it is already suspended.
fn suspend(job: &Value) -> Vec<PatchOperation> {
    match job.pointer("/spec/suspend") {
        Some(Value::Bool(true)) => Vec::new(),
        _ => vec![add("/spec/suspend", true.into())],
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn paths(patch: &[PatchOperation]) -> Vec<String> {
        let path = |it: &PatchOperation| match it {
            PatchOperation::Add { path, value } => format!("{path}={value}"),
            PatchOperation::Remove { path } => format!("-{path}"),
            PatchOperation::Test { .. } => panic!("{it:?}"),
        };
        patch.iter().map(path).collect()
    }

    fn attempt(old: &Value, new: &Value) -> Vec<PatchOperation> {
        let manager = "kubectl-patch";
        super::attempt(Update { old, new, manager })
    }

    fn job(annotations: &Value, template: &Value) -> Value {
        json!({"metadata": {"annotations": annotations}, "spec": {"template": {"metadata": {"annotations": template}}}})
    }

    #[test]
    fn requesting_job_is_suspended_and_labelled() {
        let annotations = json!({"sluice.dev/slots": "gpu", "sluice.dev/granted": "{}"});
        let patch = gate(&job(&annotations, &json!({})));
        assert_eq!(
            paths(&patch),
            [
                "-/metadata/annotations/sluice.dev~1granted",
                "/metadata/labels={\"sluice.dev/managed\":\"true\"}",
                "/spec/suspend=true",
                "/spec/podReplacementPolicy=\"Failed\"",
            ]
        );
        // A request in the pod template takes precedence.
        let both = json!({"sluice.dev/slots": "gpu"});
        assert_eq!(gate(&job(&both, &both)), []);
    }

    #[test]
    fn waiting_job_stays_suspended_and_counts_its_edits() {
        let old = json!({"spec": {"suspend": true},
            "metadata": {"annotations": {"sluice.dev/slots": "gpu"}, "labels": {"sluice.dev/managed": "true"}}});
        let mut applied = old.clone();
        applied["spec"]["suspend"] = false.into();
        assert_eq!(paths(&attempt(&old, &applied)), ["/spec/suspend=true"]);
        assert_eq!(paths(&attempt(&applied, &old)), ["/spec/suspend=false"]);
        applied["spec"]["suspend"] = true.into();
        applied["metadata"]["annotations"]["sluice.dev/slots"] = "gpu=2".into();
        let raised = "/metadata/annotations/sluice.dev~1attempt=\"1\"";
        assert_eq!(paths(&attempt(&old, &applied)), [raised]);
    }
}
