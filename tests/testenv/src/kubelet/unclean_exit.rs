//! Pod terminations that the kubelet does not report: failure by the pod garbage collector, and
//! force deletion.

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::{DeleteParams, Patch, PatchParams};
use serde_json::json;

use super::nodes::FakeNodes;
use super::report::time;
use crate::error::{Error, Result};

impl FakeNodes {
    /// Declares a pod Failed as the pod garbage collector does for a pod whose node is gone: phase Failed and condition
    /// `DisruptionTarget` with reason `DeletionByPodGC`. The status still says that the containers run, because the machine
    /// may run.
    ///
    /// The garbage collector deletes the pod next, which [`FakeNodes::force_delete`] does. From here on the stand-in
    /// leaves the pod alone.
    ///
    /// # Errors
    /// When the pod does not exist.
    pub async fn fail_like_pod_gc(&self, namespace: &str, name: &str) -> Result<()> {
        let patch = json!({"status": {
            "phase": "Failed",
            "conditions": [{
                "type": "DisruptionTarget",
                "status": "True",
                "reason": "DeletionByPodGC",
                "message": "PodGC: node no longer exists",
                "lastTransitionTime": time(Timestamp::now()),
            }],
        }});
        Api::<Pod>::namespaced(self.client()?, namespace)
            .patch_status(name, &PatchParams::default(), &Patch::Strategic(&patch))
            .await
            .map(drop)
            .map_err(Error::request(format!("fail pod {namespace}/{name}")))
    }

    /// Deletes a pod with grace period 0, as `kubectl delete --force` does. The pod is gone immediately (one change that
    /// sets its deletionTimestamp, then DELETED), and its last known phase is Running. On a real node its process would go
    /// on for a while, or without an end if the node does not answer.
    ///
    /// # Errors
    /// When the pod does not exist.
    pub async fn force_delete(&self, namespace: &str, name: &str) -> Result<()> {
        let params = DeleteParams {
            grace_period_seconds: Some(0),
            ..DeleteParams::default()
        };
        Api::<Pod>::namespaced(self.client()?, namespace)
            .delete(name, &params)
            .await
            .map(drop)
            .map_err(Error::request(format!("delete pod {namespace}/{name}")))
    }
}
