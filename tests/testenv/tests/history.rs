//! Tests that the recorder finds every version on a real control plane, including those that only
//! etcd still has.
//!
//! The test acts as the controller, so it knows exactly which versions to expect.

use k8s_openapi::api::core::v1::{Node, Pod};
use kube::api::{DeleteParams, DynamicObject, ListParams, Patch, PatchParams, PostParams};
use kube::core::{ApiResource, GroupVersionKind};
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};
use sluice_checker::{
    Assumptions, History, Invariant, Kind, ObjectRef, Scope, check, check_quiescent,
};
use sluice_testenv::history::Recording;
use sluice_testenv::{Component, ControlPlane, Options, eventually};

use crate::{POLL, TIMEOUT};

/// A test namespace, with the revisions of the writes made through it.
struct Fixture {
    namespace: String,
    limits: Api<DynamicObject>,
    pods: Api<Pod>,
    limit_writes: Vec<i64>,
    pod_writes: Vec<i64>,
}

impl Fixture {
    async fn new(plane: &ControlPlane) -> Self {
        let namespace = plane.namespace("history").await.unwrap();
        let client: Client = plane.client();
        let kind = GroupVersionKind::gvk("sluice.dev", "v1alpha1", "ConcurrencyLimit");
        Self {
            limits: Api::namespaced_with(client.clone(), &namespace, &ApiResource::from_gvk(&kind)),
            pods: Api::namespaced(client, &namespace),
            namespace,
            limit_writes: Vec::new(),
            pod_writes: Vec::new(),
        }
    }

    fn limit(&self) -> ObjectRef {
        ObjectRef::new(Kind::Limit, &self.namespace, "gpu")
    }

    fn pod(&self) -> ObjectRef {
        ObjectRef::new(Kind::Pod, &self.namespace, "p")
    }

    async fn create_limit(&mut self) {
        let limit = json!({
            "apiVersion": "sluice.dev/v1alpha1", "kind": "ConcurrencyLimit",
            "metadata": {"name": "gpu"}, "spec": {"slots": 1},
        });
        let limit = serde_json::from_value(limit).unwrap();
        let created = self
            .limits
            .create(&PostParams::default(), &limit)
            .await
            .unwrap();
        self.limit_writes.push(revision(created.resource_version()));
    }

    /// Updates the status in a new batch.
    async fn write_status(&mut self, changes: Value) {
        let mut limit = self.limits.get("gpu").await.unwrap();
        let status = limit
            .data
            .as_object_mut()
            .unwrap()
            .entry("status")
            .or_insert(json!({}));
        let before = status.get("batch").cloned().unwrap_or(json!(""));
        status["previousBatch"] = before;
        status["batch"] = json!(format!("b{}", self.limit_writes.len()));
        for (field, value) in changes.as_object().unwrap() {
            status[field] = value.clone();
        }
        let written = self
            .limits
            .replace_status("gpu", &PostParams::default(), &limit)
            .await
            .unwrap();
        self.limit_writes.push(revision(written.resource_version()));
    }

    async fn create_pod(&mut self) -> String {
        let pod = json!({
            "metadata": {"name": "p", "annotations": {"sluice.dev/slots": "gpu"}},
            "spec": {
                "schedulingGates": [{"name": "sluice.dev/slots"}],
                "containers": [{"name": "main", "image": "none"}],
            },
        });
        let pod = serde_json::from_value(pod).unwrap();
        let created = self
            .pods
            .create(&PostParams::default(), &pod)
            .await
            .unwrap();
        self.pod_writes.push(revision(created.resource_version()));
        created.uid().unwrap()
    }

    /// Grants the pod a lease, then opens its gate.
    async fn grant(&mut self, uid: &str, token: i64) {
        let lease = json!({
            "uid": uid, "kind": "Pod", "name": "p", "slots": 1, "token": token, "attempt": 0,
            "grantedAt": "2026-11-21T10:00:00Z",
        });
        self.write_status(json!({"lastToken": token, "leases": [lease]}))
            .await;
        let limit = self.limits.get("gpu").await.unwrap().uid().unwrap();
        let record = json!({"attempt": 0, "leases": [{
            "kind": "ConcurrencyLimit", "namespace": self.namespace, "key": "gpu", "uid": limit,
            "slots": 1, "token": token,
        }]});
        let patch = json!({
            "metadata": {"annotations": {"sluice.dev/granted": record.to_string()}},
            "spec": {"schedulingGates": null},
        });
        let patched = self
            .pods
            .patch("p", &PatchParams::default(), &Patch::Merge(patch))
            .await
            .unwrap();
        self.pod_writes.push(revision(patched.resource_version()));
    }

    async fn delete_pod(&mut self) {
        self.pods
            .delete("p", &DeleteParams::default())
            .await
            .unwrap();
        let gone = async || {
            self.pods
                .get_opt("p")
                .await
                .unwrap()
                .is_none()
                .then_some(())
        };
        eventually("the pod to be deleted", TIMEOUT, POLL, gone)
            .await
            .unwrap();
    }

    /// Returns an object's revisions, and whether each has a value.
    fn found(history: &History, object: &ObjectRef) -> Vec<(i64, bool)> {
        history
            .of(object)
            .map(|version| (version.revision, version.object.is_some()))
            .collect()
    }
}

/// Asserts that the history has every pod version that the test wrote, and those that the server wrote during deletion.
fn assert_pod_history_is_complete(history: &History, fixture: &Fixture, first: &str, second: &str) {
    let pod = fixture.pod();
    let pods: Vec<_> = history.of(&pod).collect();
    let is_deleting = |object: &Value| object.pointer("/metadata/deletionTimestamp").is_some();
    let written = pods.iter().filter(|it| {
        it.object
            .as_ref()
            .is_some_and(|object| !is_deleting(object))
    });
    let written: Vec<_> = written.map(|it| it.revision).collect();
    assert_eq!(written, fixture.pod_writes, "{}", history.transcript("p"));
    let mut uids: Vec<_> = pods.iter().map(|it| it.uid.as_str()).collect();
    uids.dedup();
    assert_eq!(uids, [first, second]);
    let deletions: Vec<_> = pods.iter().filter(|it| it.object.is_none()).collect();
    assert_eq!(deletions.len(), 1, "{}", history.transcript("p"));
    assert_eq!(deletions[0].uid, first);
    let last = deletions[0].previous.as_ref().unwrap();
    assert!(
        last.pointer("/metadata/annotations/sluice.dev~1granted")
            .is_some()
    );
}

fn revision(version: Option<String>) -> i64 {
    version.unwrap().parse().unwrap()
}

mod long {
    use super::*;

    #[tokio::test]
    #[ignore = "needs the pinned Kubernetes; .ci/long runs it"]
    async fn every_version_is_recorded_and_checked() {
        let plane = ControlPlane::start(Options::default().without_scheduler())
            .await
            .unwrap();
        plane.install_crds().await.unwrap();
        let mut fixture = Fixture::new(&plane).await;
        let mut neighbour = Fixture::new(&plane).await;
        neighbour.create_limit().await;
        neighbour.create_pod().await;

        fixture.create_limit().await;
        fixture
            .write_status(json!({"lastToken": 10, "fenced": false}))
            .await;
        fixture.write_status(json!({"fenced": true})).await;
        let first = fixture.create_pod().await;
        fixture.grant(&first, 11).await;
        fixture.delete_pod().await;
        fixture.write_status(json!({"leases": []})).await;
        plane.kill(Component::ApiServer).unwrap();
        plane.start_component(Component::ApiServer).await.unwrap();
        // A new pod with the same name has another uid.
        let second = fixture.create_pod().await;
        assert_ne!(first, second);
        fixture.grant(&second, 12).await;

        let scope = Scope::namespace(&fixture.namespace);
        let history = sluice_testenv::history::record(&plane.etcd_url(), scope.clone())
            .await
            .unwrap();
        let limit_writes: Vec<_> = fixture.limit_writes.iter().map(|it| (*it, true)).collect();
        assert_eq!(Fixture::found(&history, &fixture.limit()), limit_writes);
        assert_pod_history_is_complete(&history, &fixture, &first, &second);
        assert!(
            history
                .versions()
                .iter()
                .all(|version| version.namespace == fixture.namespace)
        );
        assert!(
            history
                .versions()
                .windows(2)
                .all(|pair| pair[0].revision < pair[1].revision)
        );

        let none = Assumptions::none();
        assert_eq!(check(&history, &none), [], "{}", history.transcript("gpu"));
        assert_eq!(
            check_quiescent(&history, &none),
            [],
            "{}",
            history.transcript("gpu")
        );
        let summary = history.summary();
        assert_eq!(summary.grants, 2);
        assert_eq!(summary.limits[&fixture.limit()].highest_running, 1);

        let everything = sluice_testenv::history::record(&plane.etcd_url(), Scope::Everything)
            .await
            .unwrap();
        assert_eq!(
            Fixture::found(&everything, &neighbour.limit()).len(),
            neighbour.limit_writes.len()
        );
        assert!(everything.versions().len() > history.versions().len());

        // Remove the lease of a running holder. No CRD rule rejects this, but the checker detects it.
        fixture.write_status(json!({"leases": []})).await;
        let history = sluice_testenv::history::record(&plane.etcd_url(), scope)
            .await
            .unwrap();
        let found = check(&history, &none);
        let reported: Vec<_> = found.iter().map(|it| (it.invariant, it.revision)).collect();
        let last = *fixture.limit_writes.last().unwrap();
        assert_eq!(
            reported,
            [(Invariant::Release, last)],
            "{}",
            history.transcript("gpu")
        );
        assert_eq!(check(&history, &none.written_by_hand(last)), []);
    }

    #[tokio::test]
    #[ignore = "needs the pinned Kubernetes; .ci/long runs it"]
    async fn recording_survives_compaction_and_restore() {
        let options = Options::default()
            .without_scheduler()
            .without_controller_manager();
        let plane = ControlPlane::start(options).await.unwrap();
        let names = async |nodes: &Api<Node>| {
            let found = nodes.list(&ListParams::default()).await.unwrap().items;
            found.iter().map(ResourceExt::name_any).collect::<Vec<_>>()
        };
        let nodes = Api::<Node>::all(plane.client());
        let create = async |name: &str| {
            let node = json!({"metadata": {"name": name}});
            let node: Node = serde_json::from_value(node).unwrap();
            nodes.create(&PostParams::default(), &node).await.unwrap();
        };
        let mut before = Recording::new(&plane.etcd_url(), Scope::Everything);
        create("kept").await;
        let read = before.catch_up().await.unwrap();
        plane.compact(read).await.unwrap();
        assert!(
            sluice_testenv::history::record(&plane.etcd_url(), Scope::Everything)
                .await
                .is_err(),
            "the first revisions are gone"
        );
        let backup = plane.snapshot().unwrap();
        create("lost").await;
        before.catch_up().await.unwrap();
        assert_eq!(names(&nodes).await, ["kept", "lost"]);

        let revision = plane.restore(&backup).await.unwrap();
        backup.discard();
        assert!(revision < before.revision());
        let mut after = before.branch(revision);
        let nodes = Api::<Node>::all(plane.client());
        assert_eq!(names(&nodes).await, ["kept"]);
        let node = json!({"metadata": {"name": "new"}});
        let node: Node = serde_json::from_value(node).unwrap();
        nodes.create(&PostParams::default(), &node).await.unwrap();
        after.catch_up().await.unwrap();
        let node_names = |recording: Recording| {
            let history = recording.into_history();
            let mut names: Vec<_> = history
                .versions()
                .iter()
                .map(|it| it.name.clone())
                .collect();
            names.dedup();
            names
        };
        assert_eq!(node_names(before), ["kept", "lost"]);
        assert_eq!(node_names(after), ["kept", "new"]);
    }
}
