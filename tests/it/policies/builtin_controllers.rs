//! Tests that the policies do not interfere with the built-in Kubernetes controllers.

use k8s_openapi::api::apps::v1::ReplicaSet;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, DeleteParams, ListParams};
use serde_json::json;

use super::cluster::{PolicyCluster, policy_cluster, workload};
use crate::chart::helm::wait_for;
use crate::support::PodFacts as _;

impl PolicyCluster {
    /// Creates a workload as `dev` whose pods request a slot, and waits for its first pod.
    async fn create_workload(&self, kind: &str) -> Pod {
        let request = json!({"annotations": {"sluice.dev/slots": "gpu"}});
        let work = workload(kind, "work", &request);
        self.create(&self.dev(), &work).await.unwrap();
        wait_for("a pod of the workload", async || {
            let mut pods = self.all_pods().await?;
            pods.pop().ok_or_else(|| "no pod".to_owned())
        })
        .await
    }

    /// Creates a ReplicaSet, and returns the name of its pod once the controller manager has observed
    /// it. The garbage collector deletes, rather than orphans, a pod that it observes too late.
    async fn create_replica_set(&self) -> String {
        let pod = self.create_workload("ReplicaSet").await;
        wait_for("the ReplicaSet to count its pod", async || {
            let set = self.replica_sets().get("work").await;
            match set.map_err(|error| error.to_string())?.status {
                Some(status) if status.replicas == 1 => Ok(()),
                status => Err(format!("{status:?}")),
            }
        })
        .await;
        pod.metadata.name.unwrap()
    }

    /// Deletes the ReplicaSet, and waits until the garbage collector has removed its finalizer.
    async fn delete_replica_set(&self, params: &DeleteParams) {
        self.replica_sets().delete("work", params).await.unwrap();
        wait_for("the ReplicaSet to be deleted", async || {
            match self.replica_sets().get_opt("work").await {
                Ok(None) => Ok(()),
                Ok(Some(set)) => Err(format!("{:?}", set.metadata.finalizers)),
                Err(error) => Err(error.to_string()),
            }
        })
        .await;
    }

    fn replica_sets(&self) -> Api<ReplicaSet> {
        Api::namespaced(self.plane.client(), &self.namespace)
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
    wait_for("the pods to be gone", async || {
        let left = cluster.all_pods().await?.len();
        (left == 0).then_some(()).ok_or(format!("{left} left"))
    })
    .await;
}

#[tokio::test]
async fn pods_of_every_workload_are_gated() {
    for kind in ["Job", "Deployment", "StatefulSet", "ReplicaSet"] {
        let cluster = policy_cluster("made").await;
        let pod = cluster.create_workload(kind).await;
        assert!(pod.is_gated(), "{kind}");
    }
}

#[tokio::test]
async fn garbage_collector_orphans_pods() {
    let cluster = policy_cluster("orphan").await;
    let pod = cluster.create_replica_set().await;

    cluster.delete_replica_set(&DeleteParams::orphan()).await;

    let orphan = cluster.pods().get(&pod).await.unwrap();
    assert_eq!(orphan.metadata.owner_references, None);
    assert!(orphan.is_gated());
}

#[tokio::test]
async fn garbage_collector_deletes_pods() {
    let cluster = policy_cluster("garbage").await;
    cluster.create_replica_set().await;

    cluster
        .delete_replica_set(&DeleteParams::foreground())
        .await;

    pods_are_gone(&cluster).await;
}

#[tokio::test]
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
async fn namespace_with_waiting_pods_can_be_deleted() {
    let cluster = policy_cluster("leaving").await;
    cluster.create_waiting_pod("pod").await;
    cluster.create_workload("Deployment").await;
    cluster.delete_namespace().await;
}
