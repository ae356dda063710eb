//! Tests which rollouts are reported, with which advice, and at what cost in API requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use kube::ResourceExt as _;
use kube::api::DynamicObject;
use serde_json::{Value, json};

use super::*;
use crate::cli::fixtures;
use crate::cli::query::model::visibility::HiddenRequests;
use crate::mock::mock_client;

/// A full limit `db`, and the Deployments that use it.
#[derive(Default)]
struct Cluster {
    specs: BTreeMap<String, Value>,
    pods: Vec<DynamicObject>,
    holders: Vec<String>,
    hidden: HiddenRequests,
}

impl Cluster {
    /// Adds a Deployment. Each letter is a pod: `o` and `n` hold a slot with the old or the new
    /// template and are not ready, and `w` waits with the new one. The slots were granted ten
    /// minutes ago.
    fn with(mut self, name: &str, spec: Value, pods: &str) -> Self {
        self.specs.insert(name.to_owned(), spec);
        for (index, state) in pods.chars().enumerate() {
            let hash = if state == 'o' { "old" } else { "new" };
            let pod_name = format!("{name}-{index}");
            let mut pod = fixtures::waiting(&pod_name, 1, json!({"sluice.dev/slots": "db"}));
            pod.labels_mut()
                .insert("pod-template-hash".to_owned(), hash.to_owned());
            let owner = json!([{"apiVersion": "apps/v1", "kind": "ReplicaSet",
                "name": format!("{name}-{hash}"), "uid": "u", "controller": true}]);
            pod.metadata.owner_references = serde_json::from_value(owner).unwrap();
            if state != 'w' {
                pod.data["spec"]["schedulingGates"] = json!([]);
                pod.data["status"]["phase"] = "Running".into();
                self.holders.push(pod_name);
            }
            self.pods.push(pod);
        }
        self
    }

    /// Returns the advice for `web`, and the number of API requests.
    async fn inspect(self) -> (Option<String>, usize) {
        let holders: Vec<_> = self.holders.iter().map(|name| (name.as_str(), 1)).collect();
        let limit = fixtures::limit("db", json!({"slots": holders.len()}), &holders);
        let mut snapshot = fixtures::snapshot(&[limit], &self.pods);
        snapshot.visibility.hidden = self.hidden;

        let reads = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&reads);
        let client = mock_client(move |request| {
            counter.fetch_add(1, Ordering::Relaxed);
            let name = request.uri().path().rsplit('/').next().unwrap();
            let metadata = json!({"annotations": {"deployment.kubernetes.io/revision": "2"}});
            (
                200,
                json!({"metadata": metadata, "spec": self.specs.get(name)}),
            )
        });

        let mut found = find(&client, &snapshot).await.into_iter();
        let web = found.find(|(uid, _)| uid.as_str().starts_with("uid-web-"));
        (web.map(|(_, advice)| advice), reads.load(Ordering::Relaxed))
    }
}

fn rolling(replicas: u32, surge: u32, unavailable: u32) -> Value {
    let update = json!({"maxSurge": surge, "maxUnavailable": unavailable});
    json!({"replicas": replicas, "strategy": {"rollingUpdate": update}})
}

#[track_caller]
fn assert_advice(advice: Option<String>, expected: Option<&str>) {
    match expected {
        Some(part) => assert!(
            advice.as_ref().is_some_and(|text| text.contains(part)),
            "no {part:?} in {advice:?}"
        ),
        None => assert_eq!(advice, None),
    }
}

#[tokio::test]
async fn advice_depends_on_the_strategy() {
    for (spec, pods, expected) in [
        // With the default strategy, a single replica is never allowed to be unavailable.
        (
            json!({}),
            "ow",
            Some("maxSurge to 0 and maxUnavailable to 1 ("),
        ),
        (json!({}), "ow", Some("leaves 0 of its pods available")),
        (
            rolling(3, 0, 1),
            "oow",
            Some("rollingUpdate.maxUnavailable to 2 ("),
        ),
        (
            rolling(3, 0, 1),
            "oow",
            Some("`sluice set slots db 3 -n team`"),
        ),
        (
            rolling(8, 2, 0),
            "ooooooooww",
            Some("leaves 7 of its pods available"),
        ),
        // The Deployment is allowed to stop an old pod, so it makes progress.
        (rolling(3, 0, 1), "ooow", None),
        (rolling(3, 1, 1), "ooow", None),
        (
            json!({"replicas": 2, "strategy": {"type": "Recreate"}}),
            "ow",
            None,
        ),
    ] {
        let (advice, _) = Cluster::default().with("web", spec, pods).inspect().await;
        assert_advice(advice, expected);
    }
}

#[tokio::test]
async fn other_deployments_can_delay_the_diagnosis_or_prevent_a_remedy() {
    let patch = Some("`kubectl patch deployment/web ");
    let rival = Some("Deployment api in namespace team is also waiting for limit team/db");
    for (spec, pods, expected) in [
        (json!({}), "n", patch),
        (json!({}), "ow", patch),
        // Its new pod is starting, and then the old one releases a slot.
        (json!({"progressDeadlineSeconds": 3600}), "on", None),
        // Its new pod has failed to become ready.
        (json!({"progressDeadlineSeconds": 300}), "on", patch),
        (json!({"replicas": 2}), "nw", rival),
        (json!({"replicas": 2}), "ow", rival),
        (json!({"paused": true}), "ow", rival),
        (json!({}), "w", rival),
    ] {
        let cluster = Cluster::default().with("web", json!({}), "ow");
        let (advice, _) = cluster.with("api", spec, pods).inspect().await;
        let has_command = advice.as_ref().is_some_and(|text| text.contains('`'));
        assert_eq!(has_command, expected == patch, "{pods}: {advice:?}");
        assert_advice(advice, expected);
    }
}

#[tokio::test]
async fn partly_visible_queue_prevents_a_remedy() {
    let mut cluster = Cluster::default().with("web", json!({}), "ow");
    cluster.hidden = HiddenRequests::All;
    let advice = cluster.inspect().await.0.unwrap();
    assert!(
        advice.contains("permission") && !advice.contains('`'),
        "{advice}"
    );
}

#[tokio::test]
async fn reads_are_bounded_and_need_a_waiting_rollout() {
    for pods in ["n", "on", "nw"] {
        let cluster = Cluster::default().with("web", json!({"replicas": 2}), pods);
        assert_eq!(cluster.inspect().await, (None, 0), "{pods}");
    }

    let cluster = (0..200).fold(Cluster::default(), |cluster, number| {
        cluster.with(&format!("app{number}"), json!({}), "ow")
    });
    let (_, reads) = cluster.inspect().await;
    assert!(
        (ROLLOUTS_MAX..=4 * ROLLOUTS_MAX).contains(&reads),
        "{reads}"
    );
}
