//! Tests that the policies do not interfere with the built-in Kubernetes controllers.

use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, DeleteParams, ListParams, PropagationPolicy};
use serde_json::json;

use super::cluster::{PolicyCluster, policy_cluster, workload};
use crate::chart::helm::eventually;
use crate::support::PodFacts as _;

impl PolicyCluster {
    /// Creates a workload as `dev` whose pods request a slot, and waits for its first pod.
    async fn create_workload(&self, kind: &str) -> Pod {
        let request = json!({"annotations": {"sluice.dev/slots": "gpu"}});
        let work = workload(kind, "work", &request);
        self.create(&self.dev(), &work).await.unwrap();
        eventually("a pod of the workload", async || {
            let mut pods = self.all_pods().await?;
            pods.pop().ok_or_else(|| "no pod".to_owned())
        })
        .await
    }

    async fn all_pods(&self) -> Result<Vec<Pod>, String> {
        let pods = self.pods().list(&ListParams::default()).await;
        Ok(pods.map_err(|error| error.to_string())?.items)
    }

    fn pods(&self) -> Api<Pod> {
        Api::namespaced(self.plane.client(), &self.namespace)
    }
}

async fn pods_are_gone(cluster: &PolicyCluster) {
    eventually("the pods to be gone", async || {
        let left = cluster.all_pods().await?.len();
        (left == 0).then_some(()).ok_or(format!("{left} left"))
    })
    .await;
}

#[tokio::test]
#[ignore = "full"]
async fn pods_of_every_workload_are_gated() {
    for kind in ["Job", "Deployment", "StatefulSet", "ReplicaSet"] {
        let cluster = policy_cluster("made").await;
        let pod = cluster.create_workload(kind).await;
        assert!(pod.is_gated(), "{kind}");
    }
}

#[tokio::test]
#[ignore = "full"]
async fn garbage_collector_orphans_and_deletes_pods() {
    let cluster = policy_cluster("garbage").await;
    let sets: Api<k8s_openapi::api::apps::v1::ReplicaSet> =
        Api::namespaced(cluster.plane.client(), &cluster.namespace);
    let pod = cluster.create_workload("ReplicaSet").await;
    let name = pod.metadata.name.unwrap();
    let orphan = DeleteParams {
        propagation_policy: Some(PropagationPolicy::Orphan),
        ..DeleteParams::default()
    };
    sets.delete("work", &orphan).await.unwrap();
    eventually("the pod to be orphaned", async || {
        let pod = cluster.pods().get(&name).await;
        let owners = pod
            .map_err(|error| error.to_string())?
            .metadata
            .owner_references;
        owners.map_or(Ok(()), |owners| Err(format!("{owners:?}")))
    })
    .await;
    let deleted = cluster.pods().delete(&name, &DeleteParams::default()).await;
    deleted.unwrap();
    eventually("the ReplicaSet to be deleted", async || {
        match sets.get_opt("work").await {
            Ok(None) => Ok(()),
            other => Err(format!(
                "{:?}",
                other.map(|set| set.map(|set| set.metadata.finalizers))
            )),
        }
    })
    .await;
    cluster.create_workload("ReplicaSet").await;
    sets.delete("work", &DeleteParams::foreground())
        .await
        .unwrap();
    pods_are_gone(&cluster).await;
}

#[tokio::test]
#[ignore = "full"]
async fn job_controller_removes_its_finalizer() {
    let cluster = policy_cluster("job").await;
    let pod = cluster.create_workload("Job").await;
    assert!(!pod.metadata.finalizers.unwrap().is_empty());
    let jobs: Api<k8s_openapi::api::batch::v1::Job> =
        Api::namespaced(cluster.plane.client(), &cluster.namespace);
    jobs.delete("work", &DeleteParams::background())
        .await
        .unwrap();
    pods_are_gone(&cluster).await;
}

#[tokio::test]
#[ignore = "full"]
async fn namespace_with_waiting_pods_can_be_deleted() {
    let cluster = policy_cluster("leaving").await;
    cluster.create_waiting_pod("pod").await;
    cluster.create_workload("Deployment").await;
    cluster.delete_namespace().await;
}
