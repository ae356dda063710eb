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
    /// Marks a pod Failed as the pod garbage collector does for a pod whose node is gone: phase Failed and condition
    /// `DisruptionTarget` with reason `DeletionByPodGC`. The containers are still reported as running, because the machine may
    /// still be up.
    ///
    /// The garbage collector would delete the pod next; use [`FakeNodes::force_delete`] for that. The fake kubelet no longer
    /// updates the pod.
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

    /// Deletes a pod with grace period 0, as `kubectl delete --force` does. The pod is removed immediately (one update that sets
    /// its deletionTimestamp, then DELETED), and its last known phase is Running. On a real node its process would keep running
    /// for a while, or indefinitely if the node is unresponsive.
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
