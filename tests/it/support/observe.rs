//! Helpers that read cluster state and wait for conditions on it.

use std::collections::BTreeSet;

use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{Event, Pod};
use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::core::NamespaceResourceScope;
use kube::{Api, Resource};
use sluice::api::{ConcurrencyLimit, Lock, names};

use super::fixture::TestNamespace;
use super::limit::Limit;
use super::pod::PodFacts as _;

impl TestNamespace {
    /// Returns the API for a type in this namespace.
    pub(crate) fn api<K>(&self) -> Api<K>
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>,
    {
        Api::namespaced(self.client(), self.namespace())
    }

    /// Returns the dynamic API for any kind in this namespace.
    pub(super) fn objects(&self, resource: &ApiResource) -> Api<DynamicObject> {
        Api::namespaced_with(self.client(), self.namespace(), resource)
    }

    /// Returns the limit API.
    pub(crate) fn limits(&self) -> Api<DynamicObject> {
        self.objects(&ApiResource::erase::<ConcurrencyLimit>(&()))
    }

    /// Returns the lock API.
    pub(crate) fn locks(&self) -> Api<DynamicObject> {
        self.objects(&ApiResource::erase::<Lock>(&()))
    }

    /// Returns the pod API.
    pub(crate) fn pods(&self) -> Api<Pod> {
        self.api()
    }

    /// Reads a pod, which must exist.
    pub(crate) async fn get_pod(&self, pod: &str) -> Pod {
        match self.pods().get(pod).await {
            Ok(pod) => pod,
            Err(error) => self.fail(&format!("cannot read pod {pod}: {error}")),
        }
    }

    /// Lists all pods.
    pub(crate) async fn list_pods(&self) -> Vec<Pod> {
        let all = self.pods().list(&ListParams::default()).await;
        all.unwrap().items
    }

    /// Reads a limit, which must exist.
    pub(crate) async fn get_limit(&self, name: &str) -> Limit {
        Limit(self.limits().get(name).await.unwrap())
    }

    /// Reads a lock, which must exist.
    pub(crate) async fn get_lock(&self, name: &str) -> Limit {
        Limit(self.locks().get(name).await.unwrap())
    }

    /// Reads a limit, if it exists.
    pub(crate) async fn get_limit_opt(&self, name: &str) -> Option<Limit> {
        self.limits().get_opt(name).await.unwrap().map(Limit)
    }

    /// Lists all limits and locks.
    pub(crate) async fn list_limits(&self) -> Vec<Limit> {
        let mut all = Vec::new();
        for objects in [self.limits(), self.locks()] {
            let list = objects.list(&ListParams::default()).await.unwrap();
            all.extend(list.items.into_iter().map(Limit));
        }
        all
    }

    /// Waits until a condition holds for a limit. `what` describes the condition.
    pub(crate) async fn wait_for_limit(&self, name: &str, what: &str, is: impl Fn(&Limit) -> bool) {
        self.wait_for(&format!("limit {name}: {what}"), async || {
            self.get_limit_opt(name).await.is_some_and(|it| is(&it))
        })
        .await;
    }

    /// Waits until a condition holds for a lock.
    pub(crate) async fn wait_for_lock(&self, name: &str, what: &str, is: impl Fn(&Limit) -> bool) {
        self.wait_for(&format!("lock {name}: {what}"), async || {
            is(&self.get_lock(name).await)
        })
        .await;
    }

    /// Waits until a lock does not exist.
    pub(crate) async fn wait_for_lock_deleted(&self, name: &str) {
        self.wait_for(&format!("lock {name} to be deleted"), async || {
            self.locks().get_opt(name).await.unwrap().is_none()
        })
        .await;
    }

    /// Waits until exactly these pods hold slots of a limit.
    pub(crate) async fn wait_for_holders<const N: usize>(&self, limit: &str, pods: [&str; N]) {
        let expected = BTreeSet::from(pods.map(str::to_owned));
        self.wait_for_limit(limit, &format!("held by {pods:?}"), |limit| {
            limit.holders() == expected
        })
        .await;
    }

    /// Waits until exactly these pods hold a lock.
    pub(crate) async fn wait_for_lock_holders<const N: usize>(&self, lock: &str, pods: [&str; N]) {
        let expected = BTreeSet::from(pods.map(str::to_owned));
        self.wait_for_lock(lock, &format!("held by {pods:?}"), |lock| {
            lock.holders() == expected
        })
        .await;
    }

    /// Waits until this many slots of a limit are held, and this many requests are waiting for it.
    pub(crate) async fn wait_for_held_and_waiting(&self, limit: &str, held: i64, waiting: i64) {
        let what = format!("{held} held, {waiting} waiting");
        self.wait_for_limit(limit, &what, |limit| {
            (limit.number("inUse"), limit.number("waiting")) == (held, waiting)
        })
        .await;
    }

    /// Waits until this many requests are waiting for a limit.
    pub(crate) async fn wait_for_queue_length(&self, limit: &str, count: i64) {
        self.wait_for_limit(limit, &format!("{count} waiting"), |limit| {
            limit.number("waiting") == count
        })
        .await;
    }

    /// Waits until a limit is fenced.
    pub(crate) async fn wait_for_recount(&self, limit: &str) {
        self.wait_for_limit(limit, "fenced", Limit::is_fenced).await;
    }

    /// Waits until a condition holds for a pod.
    pub(crate) async fn wait_for_pod(
        &self,
        name: &str,
        what: &str,
        is: impl Fn(&Pod) -> bool,
    ) -> Pod {
        self.wait_for(&format!("pod {name}: {what}"), async || {
            self.pods()
                .get_opt(name)
                .await
                .unwrap()
                .is_some_and(|pod| is(&pod))
        })
        .await;
        self.get_pod(name).await
    }

    /// Waits until the controller has opened the gate of a pod.
    pub(crate) async fn wait_for_granted(&self, pod: &str) -> Pod {
        self.wait_for_pod(pod, "granted", |pod| {
            !pod.is_gated() && pod.annotation(names::GRANTED).is_some()
        })
        .await
    }

    /// Waits until a pod is running.
    pub(crate) async fn wait_for_running(&self, pod: &str) -> Pod {
        self.wait_for_pod(pod, "running", |it| it.phase() == "Running")
            .await
    }

    /// Waits until a pod has Succeeded.
    pub(crate) async fn wait_for_succeeded(&self, pod: &str) {
        self.wait_for_pod(pod, "Succeeded", |it| it.phase() == "Succeeded")
            .await;
    }

    /// Waits until a pod has Failed.
    pub(crate) async fn wait_for_failed(&self, pod: &str) -> Pod {
        self.wait_for_pod(pod, "Failed", |it| it.phase() == "Failed")
            .await
    }

    /// Counts the pods of a Job that have Succeeded.
    pub(crate) async fn get_succeeded_count(&self, job: &str) -> i32 {
        let status = self.api::<Job>().get(job).await.unwrap().status;
        status.and_then(|it| it.succeeded).unwrap_or_default()
    }

    /// Waits until every pod has Succeeded.
    pub(crate) async fn wait_for_all_succeeded(&self) {
        self.wait_for("every pod to succeed", async || {
            let pods = self.list_pods().await;
            !pods.is_empty() && pods.iter().all(|pod| pod.phase() == "Succeeded")
        })
        .await;
    }

    /// Waits until there is no pod of that name.
    pub(crate) async fn wait_for_pod_deleted(&self, pod: &str) {
        self.wait_for(&format!("pod {pod} to be gone"), async || {
            self.pods().get_opt(pod).await.unwrap().is_none()
        })
        .await;
    }

    /// Asserts that a pod still has its gate.
    pub(crate) async fn assert_gated(&self, pod: &str) {
        if !self.get_pod(pod).await.is_gated() {
            self.fail(&format!("expected pod {pod} to be gated"));
        }
    }

    /// Waits until a controller reports a nonzero value for the metric with this prefix.
    pub(crate) async fn wait_for_metric(&self, metric: &str) {
        self.wait_for(&format!("metric {metric} to be nonzero"), async || {
            self.controllers().iter().any(|it| it.metric(metric) > 0)
        })
        .await;
    }

    /// Returns the names of the pods that are ungated and have not terminated.
    pub(crate) async fn get_active_pods(&self) -> BTreeSet<String> {
        let pods = self.list_pods().await.into_iter();
        pods.filter(|pod| !pod.is_gated() && !pod.is_terminal())
            .map(|pod| pod.metadata.name.unwrap())
            .collect()
    }

    /// Returns the messages of all events with this reason about an object of this name.
    pub(crate) async fn get_events(&self, name: &str, reason: &str) -> Vec<String> {
        let of = format!("involvedObject.name={name},reason={reason}");
        let of = ListParams::default().fields(&of);
        let found = self.api::<Event>().list(&of).await.unwrap();
        let found = found.items.into_iter();
        found
            .map(|event| event.message.unwrap_or_default())
            .collect()
    }

    /// Waits for an event with this reason about an object of this name, and returns its message.
    pub(crate) async fn wait_for_event(&self, name: &str, reason: &str) -> String {
        self.wait_for(&format!("an event {reason} about {name}"), async || {
            !self.get_events(name, reason).await.is_empty()
        })
        .await;
        self.get_events(name, reason).await.remove(0)
    }
}
