//! Tests that the policies do not interfere with the built-in Kubernetes controllers.

use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, DeleteParams, ListParams, PropagationPolicy};
use serde_json::json;

use super::plane::{PolicyCluster, workload, world};
use crate::chart::helm::eventually;
use crate::support::PodFacts as _;

impl PolicyCluster {
    /// Creates, as `dev`, a workload whose pods ask for a slot, and waits for the first pod.
    async fn asking(&self, kind: &str) -> Pod {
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

async fn pods_are_gone(world: &PolicyCluster) {
    eventually("the pods to be gone", async || {
        let left = world.all_pods().await?.len();
        (left == 0).then_some(()).ok_or(format!("{left} left"))
    })
    .await;
}

#[tokio::test]
async fn pods_of_every_workload_are_made_gated() {
    for kind in ["Job", "Deployment", "StatefulSet", "ReplicaSet"] {
        let world = world("made").await;
        let pod = world.asking(kind).await;
        assert!(pod.is_gated(), "{kind}");
    }
}

#[tokio::test]
async fn the_garbage_collector_orphans_and_collects() {
    let world = world("garbage").await;
    let sets: Api<k8s_openapi::api::apps::v1::ReplicaSet> =
        Api::namespaced(world.plane.client(), &world.namespace);
    let pod = world.asking("ReplicaSet").await;
    let name = pod.metadata.name.unwrap();
    let orphan = DeleteParams {
        propagation_policy: Some(PropagationPolicy::Orphan),
        ..DeleteParams::default()
    };
    sets.delete("work", &orphan).await.unwrap();
    eventually("the pod to be orphaned", async || {
        let pod = world.pods().get(&name).await;
        let owners = pod
            .map_err(|error| error.to_string())?
            .metadata
            .owner_references;
        owners.map_or(Ok(()), |owners| Err(format!("{owners:?}")))
    })
    .await;
    let deleted = world.pods().delete(&name, &DeleteParams::default()).await;
    deleted.unwrap();
    eventually("the set to be gone", async || {
        match sets.get_opt("work").await {
            Ok(None) => Ok(()),
            other => Err(format!(
                "{:?}",
                other.map(|set| set.map(|set| set.metadata.finalizers))
            )),
        }
    })
    .await;
    world.asking("ReplicaSet").await;
    sets.delete("work", &DeleteParams::foreground())
        .await
        .unwrap();
    pods_are_gone(&world).await;
}

#[tokio::test]
async fn the_job_controller_takes_its_finalizer_off() {
    let world = world("job").await;
    let pod = world.asking("Job").await;
    assert!(!pod.metadata.finalizers.unwrap().is_empty());
    let jobs: Api<k8s_openapi::api::batch::v1::Job> =
        Api::namespaced(world.plane.client(), &world.namespace);
    jobs.delete("work", &DeleteParams::background())
        .await
        .unwrap();
    pods_are_gone(&world).await;
}

#[tokio::test]
async fn a_namespace_with_waiting_pods_can_be_deleted() {
    let world = world("leaving").await;
    world.waiting("pod").await;
    world.asking("Deployment").await;
    world.goes().await;
}
