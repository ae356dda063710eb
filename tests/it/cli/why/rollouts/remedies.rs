//! Follows each row of the manual's table of remedies, beside a neighbour that must keep running.

use futures::future::join_all;
use futures::{StreamExt as _, TryStreamExt as _};
use kube::ResourceExt as _;
use kube::api::{WatchEvent, WatchParams};
use serde_json::{Value, json};

use crate::support::{Fixture, PodFacts as _, Shell, TestNamespace, run_async};

const STRATEGY: &str = "because maxUnavailable lets no further pod stop";
const AHEAD: &str = "another workload's request is ahead";
const CAPACITY: &str = "has capacity for only";

const RAISE_UNAVAILABLE: &str =
    r#"kubectl patch deploy/web -p '{"spec":{"strategy":{"rollingUpdate":{"maxUnavailable":1}}}}'"#;
const RECREATE: &str = r#"kubectl patch deploy/web -p '{"spec":{"strategy":{"type":"Recreate","rollingUpdate":null}}}'"#;
const LOWER_JOB: &str = "kubectl annotate pods -l job-name=batch sluice.dev/priority=-1";
const RAISE_SERVICE: &str = r#"kubectl patch deploy/web -p '{"spec":{"template":{"spec":{"priorityClassName":"remedies"}}}}'"#;

/// A service `web` whose replicas fill a limit together with the Deployment `api`.
#[derive(Clone, Copy, Debug)]
struct Row {
    kind: &'static str,
    replicas: u32,
    /// The slots of a pod after the update. It had one before.
    weight: u32,
    /// Whether a Job's pods are waiting before the update. They never finish unaided.
    has_backlog: bool,
    /// The fact that `sluice why` prints, and that the manual's row quotes.
    fact: &'static str,
    changes: &'static [&'static str],
    /// The number of the service's pods that must be running throughout.
    keeps: usize,
}

#[rustfmt::skip]
fn table() -> Vec<Row> {
    let two = Row { kind: "Deployment", replicas: 2, weight: 1, has_backlog: false, fact: STRATEGY, changes: &[], keeps: 1 };
    let behind = Row { has_backlog: true, fact: AHEAD, ..two };
    let larger = Row { weight: 2, fact: CAPACITY, ..two };
    vec![
        Row { changes: &[RAISE_UNAVAILABLE], ..two },
        Row { changes: &["sluice set slots db 4"], keeps: 2, ..two },
        Row { replicas: 1, changes: &["sluice set slots db 3"], ..two },
        Row { replicas: 1, changes: &[RECREATE], keeps: 0, ..two },
        Row { changes: &[LOWER_JOB, RAISE_UNAVAILABLE], ..behind },
        Row { changes: &[RAISE_SERVICE, RAISE_UNAVAILABLE], ..behind },
        Row { changes: &["sluice set slots db 7"], keeps: 2, ..larger },
        Row { changes: &["kubectl rollout undo deploy/web"], keeps: 2, ..larger },
        Row { kind: "StatefulSet", changes: &["sluice set slots db 5"], ..larger },
    ]
}

impl Row {
    async fn deploy(&self, team: &TestNamespace, weight: u32, version: &str) {
        let pod = team.pod("").slots(&format!("db={weight}"));
        let mut template = pod.label("app", "web").label("version", version).template();
        template["spec"]["restartPolicy"] = "Always".into();
        let spec = json!({"replicas": self.replicas, "selector": {"matchLabels": {"app": "web"}}, "template": template});
        team.apply_json(json!({"apiVersion": "apps/v1", "kind": self.kind, "metadata": {"name": "web"}, "spec": spec})).await;
    }

    /// Starts the service and its neighbour, and returns a shell in their namespace.
    async fn start(&self, team: &TestNamespace) -> Shell {
        let shell = Shell::open(team.plane(), team.namespace()).await;
        let slots = self.replicas + 1;
        team.create_ready_limit_with("db", json!({"slots": slots}))
            .await;
        team.create_deployment("api", 1, team.pod("").slots("db"))
            .await;
        self.deploy(team, 1, "v1").await;
        self.wait_for_rollout(&shell).await;
        shell
            .run("kubectl rollout status deploy/api --timeout=90s")
            .await;

        if self.has_backlog {
            team.create_job("batch", 4, team.pod("").slots("db")).await;
            team.wait_for_held_and_waiting("db", slots.into(), 4).await;
            // Creation times have whole seconds.
            let pods = team.list_pods().await;
            let newest = pods.iter().max_by_key(|pod| pod.creation_timestamp());
            team.wait_for_second_after(newest.unwrap()).await;
        }
        shell
    }

    async fn wait_for_rollout(&self, shell: &Shell) {
        let kind = self.kind;
        shell
            .run(&format!("kubectl rollout status {kind}/web --timeout=90s"))
            .await;
    }

    async fn follow(&self, team: &TestNamespace) {
        let shell = self.start(team).await;
        let neighbour = async || shell.run("kubectl get pods -l app=api -o name").await;
        let before = neighbour().await;

        let fewest = fewest_running(team, async {
            self.deploy(team, self.weight, "v2").await;
            let is_reported = async || {
                let why = team.sluice_command(&format!("why {}/web", self.kind.to_lowercase()));
                run_async(why).await.stdout.contains(self.fact)
            };
            team.wait_for(self.fact, is_reported).await;
            for change in self.changes {
                shell.run(change).await;
                if *change == RAISE_SERVICE {
                    wait_for_pod_with_priority(team).await;
                }
            }
            self.wait_for_rollout(&shell).await;
        });
        let fewest = fewest.await;
        assert!(fewest >= self.keeps, "{self:?}: {fewest} pods were running");
        assert_eq!(neighbour().await, before, "{self:?}");
        shell
            .run("kubectl delete deployments,statefulsets,jobs --all")
            .await;
    }
}

/// A priority helps only a pod that exists, and the Deployment creates that pod asynchronously.
async fn wait_for_pod_with_priority(team: &TestNamespace) {
    let exists = async || {
        let pods = team.list_pods().await.into_iter();
        let mut specs = pods.filter_map(|pod| pod.spec);
        specs.any(|spec| spec.priority_class_name.is_some())
    };
    team.wait_for("a pod with the PriorityClass", exists).await;
}

/// Returns the fewest pods of `web` that were running at any time during `update`.
async fn fewest_running(team: &TestNamespace, update: impl Future<Output = ()>) -> usize {
    let before = team.pods().list(&Default::default()).await.unwrap();
    update.await;
    let end = team.pod("end").ungated().create().await;

    let is_serving = |pod: &k8s_openapi::api::core::v1::Pod| {
        let is_of_web = pod.labels().get("app").is_some_and(|app| app == "web");
        is_of_web && pod.phase() == "Running" && pod.metadata.deletion_timestamp.is_none()
    };
    let serving = before.items.iter().filter(|pod| is_serving(pod));
    let mut running: std::collections::BTreeSet<_> = serving.map(|pod| pod.uid()).collect();
    let mut fewest = running.len();

    let version = before.metadata.resource_version.unwrap();
    let changes = team.pods().watch(&WatchParams::default(), &version).await;
    let mut changes = changes.unwrap().boxed();
    loop {
        match changes.try_next().await.unwrap().unwrap() {
            WatchEvent::Added(pod) if pod.uid() == end.uid() => return fewest,
            WatchEvent::Modified(pod) if is_serving(&pod) => _ = running.insert(pod.uid()),
            WatchEvent::Modified(pod) | WatchEvent::Deleted(pod) => _ = running.remove(&pod.uid()),
            WatchEvent::Added(_) | WatchEvent::Bookmark(_) => {}
            WatchEvent::Error(error) => panic!("{error:?}"),
        }
        fewest = fewest.min(running.len());
    }
}

/// Updates a service whose strategy stops a pod before it creates the replacement, behind Jobs of lower priority.
async fn update_that_stops_first(team: &TestNamespace, kind: &'static str) {
    let row = Row {
        kind,
        has_backlog: true,
        ..table()[0]
    };
    let shell = row.start(team).await;
    shell.run(LOWER_JOB).await;
    if kind == "Deployment" {
        shell.run(RECREATE).await;
    }

    let running_jobs = async || -> Vec<String> {
        let pods = team.list_pods().await.into_iter();
        let pods =
            pods.filter(|pod| pod.name_any().starts_with("batch") && pod.phase() == "Running");
        pods.map(|pod| pod.name_any()).collect()
    };
    let is_updated = async || {
        let workload = shell.run(&format!("kubectl get {kind}/web -o json")).await;
        let workload: Value = serde_json::from_str(&workload).unwrap();
        let status = &workload["status"];
        status["observedGeneration"] == workload["metadata"]["generation"]
            && status["updatedReplicas"] == 2
            && status["readyReplicas"] == 2
    };

    // A Job's pod can take each released slot, and the service gets it back when that pod finishes.
    let finished = std::cell::RefCell::new(std::collections::BTreeSet::new());
    let fewest = fewest_running(team, async {
        row.deploy(team, 1, "v2").await;
        let has_recovered = async || {
            let pods = team.list_pods().await;
            let is_waiting = pods
                .iter()
                .any(|pod| pod.name_any().starts_with("web") && pod.is_gated());
            for name in running_jobs().await.into_iter().filter(|_| is_waiting) {
                if finished.borrow_mut().insert(name.clone()) {
                    team.terminate_pod(&name).await;
                }
            }
            is_updated().await
        };
        team.wait_for("the update", has_recovered).await;
    });
    let fewest = fewest.await;
    assert!(finished.borrow().len() <= 2, "{kind}: {finished:?}");
    assert_eq!(fewest, usize::from(kind == "StatefulSet"), "{kind}");
    shell
        .run("kubectl delete deployments,statefulsets,jobs --all")
        .await;
}

mod long {
    use super::*;

    #[tokio::test]
    async fn each_remedy_finishes_the_rollout_and_keeps_the_stated_pods() {
        let rows = table();
        let fixture = Fixture::builder("remedies")
            .namespaces(rows.len())
            .start()
            .await;
        let class = json!({"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass",
            "metadata": {"name": "remedies"}, "value": 1, "preemptionPolicy": "Never"});
        let shell = Shell::open(fixture.plane(), fixture.namespace()).await;
        shell
            .run(&format!("echo '{class}' | kubectl apply -f -"))
            .await;

        let runs = rows.iter().enumerate();
        join_all(runs.map(|(index, row)| row.follow(fixture.nth_namespace(index)))).await;
    }

    #[tokio::test]
    async fn priority_returns_a_slot_that_a_job_took_during_an_update() {
        let fixture = Fixture::builder("stops-first").namespaces(2).start().await;
        let kinds = ["Deployment", "StatefulSet"].into_iter().enumerate();
        join_all(
            kinds.map(|(index, kind)| update_that_stops_first(fixture.nth_namespace(index), kind)),
        )
        .await;
    }
}
