//! Represents a whole Job as a single pod, so that all pod rules apply to it.
//!
//! `suspend` acts as the gate. The Job counts as terminated once it has the condition that
//! Kubernetes adds after all of its pods have terminated.

use serde_json::{Value, json};

/// The request annotations of a Job or its pod template.
const REQUEST_ANNOTATIONS: [&str; 3] = [
    "sluice.dev/slots",
    "sluice.dev/locks",
    "sluice.dev/rate-limits",
];

/// Converts one version of a Job to a pod. A Job that has no request, or whose pods make the request, becomes a pod
/// without annotations.
pub(super) fn as_pod(job: &Value) -> Value {
    let spec = &job["spec"];
    let status = &job["status"];
    let requests = |metadata: &Value| {
        let annotations = &metadata["annotations"];
        REQUEST_ANNOTATIONS
            .iter()
            .any(|key| annotations.get(key).is_some())
    };
    let is_whole = requests(&job["metadata"]) && !requests(&spec["template"]["metadata"]);
    let mut metadata = job["metadata"].clone();
    if !is_whole && let Some(fields) = metadata.as_object_mut() {
        fields.remove("annotations");
    }

    let inherited = spec["template"]["metadata"]["labels"].as_object();
    for (key, value) in inherited.into_iter().flatten() {
        if metadata["labels"].get(key).is_none() {
            metadata["labels"][key] = value.clone();
        }
    }

    let has = |kind: &str| {
        let mut conditions = status["conditions"].as_array().into_iter().flatten();
        conditions.any(|it| it["type"] == kind && it["status"] == "True")
    };
    let annotations = &metadata["annotations"];
    // A Job that timed out is started without pods, so that it fails.
    let timed_out = annotations["sluice.dev/attempt"] == "timed-out" && spec["parallelism"] == 0;
    let is_suspended = spec["suspend"] == true || timed_out;
    let waits = is_suspended && annotations["sluice.dev/granted"].is_null();
    let gates = if is_whole && waits {
        json!([{"name": "sluice.dev/slots"}])
    } else {
        json!([])
    };

    // A Job that has started has pods on some node.
    let node = if waits { "" } else { "any" };
    let (phase, state) = match (has("Complete"), has("Failed")) {
        (false, false) => ("Running", "running"),
        (true, _) => ("Succeeded", "terminated"),
        (_, true) => ("Failed", "terminated"),
    };
    json!({
        "metadata": metadata,
        "spec": {"schedulingGates": gates, "nodeName": node, "containers": [{}]},
        "status": {"phase": phase, "containerStatuses": [{"state": {(state): {}}}]},
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::evidence::End;
    use crate::pod::Pod;

    fn read(job: &Value) -> Pod {
        Pod::read("ns", "j", &as_pod(job))
    }

    #[test]
    fn job_lifecycle_maps_to_pod_lifecycle() {
        let mut job = json!({
            "metadata": {"uid": "u", "annotations": {"sluice.dev/slots": "gpu=4"}}, "spec": {"suspend": true},
        });
        assert!(read(&job).gated && read(&job).has_request);
        assert_eq!(End::classify(&read(&job), true), End::Confirmed);
        job["spec"]["suspend"] = false.into();
        assert!(!read(&job).gated);
        assert_eq!(End::classify(&read(&job), false), End::Live);
        assert_eq!(End::classify(&read(&job), true), End::Presumed);
        let mut failing = job.clone();
        failing["metadata"]["annotations"]["sluice.dev/attempt"] = "timed-out".into();
        failing["spec"]["parallelism"] = 0.into();
        assert!(read(&failing).gated);
        job["status"] = json!({"conditions": [{"type": "Complete", "status": "True"}]});
        assert_eq!(End::classify(&read(&job), false), End::Confirmed);
        let requests = json!({"sluice.dev/slots": "gpu"});
        job["spec"] = json!({"suspend": true, "template": {"metadata": {"annotations": requests}}});
        assert!(!read(&job).gated && !read(&job).has_request);
    }
}
