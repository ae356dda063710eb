//! Tests which workloads are reported, with which facts, and at what cost in API
//! requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use kube::api::DynamicObject;
use serde_json::{Value, json};

use super::*;
use crate::cli::fixtures;
use crate::cli::query::model::request::Statement;
use crate::cli::query::model::visibility::{HiddenRequests, Listing};
use crate::ledger::{BlockingPods, LimitKey, LimitKind, Shortage, Workload};
use crate::mock_api_server::mock_client;

/// A full limit `db`, and the workloads that use it.
#[derive(Default)]
struct Cluster {
    workloads: BTreeMap<String, Value>,
    pods: Vec<DynamicObject>,
    holders: Vec<String>,
    /// The holders that were granted a minute ago. The others were granted ten minutes ago.
    recent: Vec<String>,
    /// What each pod requests, if not only `db`. The same pods fill the limit `cache` and the lock `leader`.
    request: Option<Value>,
    hidden: HiddenRequests,
}

impl Cluster {
    /// Adds a Deployment. Each letter is a pod:
    ///
    /// - `o`, `n`: holds a slot, with the old or the new template
    /// - `r`: like `n`, but was granted recently
    /// - `u`: has the old template, which requested nothing
    /// - `w`: waits with the new template
    fn with(self, name: &str, spec: Value, pods: &str) -> Self {
        self.with_kind("Deployment", name, spec, pods)
    }

    fn with_kind(mut self, kind: &str, name: &str, spec: Value, pods: &str) -> Self {
        let updated = pods.matches(['n', 'r', 'w']).count();
        let status =
            json!({"observedGeneration": 2, "replicas": pods.len(), "updatedReplicas": updated});
        let object = json!({"metadata": {"generation": 2}, "spec": spec, "status": status});
        self.workloads.insert(name.to_owned(), object);

        for (index, state) in pods.char_indices().filter(|(_, state)| *state != 'u') {
            let hash = if state == 'o' { "old" } else { "new" };
            let pod_name = format!("{name}-{index}");
            let request = self.request.clone();
            let request = request.unwrap_or(json!({"sluice.dev/slots": "db"}));
            let mut pod = fixtures::waiting(&pod_name, 1, request);
            fixtures::set_owner(&mut pod, kind, name, hash);
            if state != 'w' {
                fixtures::start(&mut pod);
                self.holders.push(pod_name.clone());
            }
            if state == 'r' {
                self.recent.push(pod_name);
            }
            self.pods.push(pod);
        }
        self
    }

    fn snapshot(&self) -> Snapshot {
        let holders: Vec<_> = self.holders.iter().map(|name| (name.as_str(), 1)).collect();
        let full = |name| fixtures::limit(name, json!({"slots": holders.len()}), &holders);
        let mut db = full("db");
        for lease in db.data["status"]["leases"].as_array_mut().unwrap() {
            if self.recent.iter().any(|name| lease["name"] == *name) {
                lease["grantedAt"] = "2026-11-21T10:09:00Z".into();
            }
        }
        let mut limits = vec![db];
        if self.request.is_some() {
            let leader = fixtures::lock("leader", json!({}), &[(&self.holders[0], "Exclusive")]);
            limits.extend([full("cache"), leader]);
        }

        let mut snapshot = fixtures::snapshot(&limits, &self.pods);
        snapshot.visibility.hidden = self.hidden;
        snapshot
    }

    /// Returns a client that serves the workloads, and counts its requests.
    fn client(&self) -> (Client, Arc<AtomicUsize>) {
        let reads = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&reads);
        let workloads = self.workloads.clone();
        let client = mock_client(move |request| {
            counter.fetch_add(1, Ordering::Relaxed);
            let name = request.uri().path().rsplit('/').next().unwrap();
            (200, workloads[name].clone())
        });
        (client, reads)
    }

    /// Returns the problem that is listed for `web`, and the number of API requests.
    async fn inspect(&self) -> (Option<String>, usize) {
        let (client, reads) = self.client();
        let mut found = find(&client, &self.snapshot()).await.into_iter();
        let web = found.find(|(uid, _)| uid.as_str().starts_with("uid-web-"));
        let problem = web.map(|(_, (_, diagnosis))| diagnosis.to_string());
        (problem, reads.load(Ordering::Relaxed))
    }

    /// Returns the diagnosis of `why` for the first waiting pod of `web`.
    async fn why(&self) -> Option<String> {
        let snapshot = self.snapshot();
        let pod = snapshot
            .requests
            .values()
            .find(|pod| pod.view.name.as_str().starts_with("web-") && !pod.view.is_gate_open())?;
        let wait = OwnWait::of(pod, &snapshot)?;
        let (_, diagnosis) = diagnose(&self.client().0, &wait, &snapshot).await?;
        assert!(diagnosis.options.is_empty(), "{diagnosis}");
        Some(diagnosis.to_string())
    }
}

fn rolling(replicas: u32, surge: impl Into<Value>, unavailable: impl Into<Value>) -> Value {
    let update = json!({"maxSurge": surge.into(), "maxUnavailable": unavailable.into()});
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
async fn deployment_is_deadlocked_if_it_may_stop_no_old_pod() {
    let recreate = json!({"replicas": 2, "strategy": {"type": "Recreate"}});
    for (spec, pods, expected) in [
        // With the default strategy, a single replica is never allowed to be unavailable.
        (json!({}), "ow", Some("Deployment team/web is deadlocked")),
        (
            json!({}),
            "ow",
            Some("because maxUnavailable lets no further pod stop;"),
        ),
        (rolling(3, 0, 1), "oow", Some("is deadlocked")),
        (rolling(8, 2, 0), "ooooooooww", Some("is deadlocked")),
        (rolling(3, 1, "33%"), "ooow", Some("is deadlocked")),
        (json!({"replicas": 3}), "nnuw", Some("1 old pod uncounted")),
        // The Deployment is allowed to stop an old pod, so it makes progress.
        (rolling(3, 0, 1), "ooow", None),
        (rolling(3, 1, 1), "ooow", None),
        (rolling(3, 1, "34%"), "ooow", None),
        (rolling(3, 0, "10%"), "ooow", None),
        (rolling(3, 1, 1), "nnuw", None),
        (recreate, "ow", None),
        (json!({"replicas": 3}), "nnw", None),
    ] {
        let (problem, _) = Cluster::default().with("web", spec, pods).inspect().await;
        assert!(!problem.as_ref().is_some_and(|text| text.contains('`')));
        assert_advice(problem, expected);
    }
}

#[tokio::test]
async fn only_a_settled_workload_has_standbys() {
    let parallel = json!({"replicas": 2, "podManagementPolicy": "Parallel"});
    let staged = json!({"replicas": 3, "updateStrategy": {"rollingUpdate": {"partition": 2}}});
    let on_delete = json!({"replicas": 3, "updateStrategy": {"type": "OnDelete"}});
    let standby = "capacity for only 2 of its replicas; 2 of 2 slots";
    let unfinished = "has not finished";
    for (kind, spec, pods, expected) in [
        ("Deployment", json!({"replicas": 3}), "nnw", standby),
        ("Deployment", json!({"replicas": 2}), "nnw", unfinished),
        ("Deployment", rolling(2, 1, 1), "oow", unfinished),
        ("StatefulSet", json!({"replicas": 3}), "nnw", standby),
        ("StatefulSet", staged, "oow", standby),
        ("StatefulSet", on_delete, "oow", unfinished),
        (
            "StatefulSet",
            json!({"replicas": 3}),
            "oow",
            "update of StatefulSet team/web is deadlocked",
        ),
        (
            "StatefulSet",
            json!({"replicas": 2}),
            "wnn",
            "because its podManagementPolicy is OrderedReady",
        ),
        (
            "StatefulSet",
            json!({"replicas": 1}),
            "wnn",
            "scale-down of StatefulSet team/web is deadlocked",
        ),
        // Kubernetes removes these surplus pods.
        ("StatefulSet", json!({"replicas": 2}), "nnw", unfinished),
        ("StatefulSet", parallel, "wnn", unfinished),
    ] {
        let cluster = Cluster::default().with_kind(kind, "web", spec, pods);
        let why = cluster.why().await.unwrap();
        assert!(why.contains(expected), "{kind} {pods}: {why}");
        assert_eq!(
            why.ends_with("#more-replicas-than-slots"),
            expected == standby,
            "{why}"
        );

        let listed = cluster.inspect().await.0;
        assert_eq!(listed, why.contains("deadlocked").then_some(why));
    }
}

#[tokio::test]
async fn replicas_that_cannot_fit_are_the_first_fact() {
    let larger = |cluster: &mut Cluster| {
        let waiting = cluster.pods.last_mut().unwrap();
        waiting.metadata.annotations = Some([("sluice.dev/slots".into(), "db=2".into())].into());
    };
    let alone = |spec, pods| Cluster::default().with("web", spec, pods);
    let mut doubled = alone(json!({"replicas": 3}), "ooow");
    larger(&mut doubled);
    let mut beside = Cluster::default()
        .with("api", json!({}), "n")
        .with("web", json!({}), "ow");
    larger(&mut beside);

    for (cluster, first) in [
        (alone(json!({"replicas": 2}), "oow"), "the rollout of"),
        (
            alone(rolling(3, 0, 1), "oow"),
            "Deployment team/web has capacity for only 2 of",
        ),
        (doubled, "Deployment team/web has capacity for only 1 of"),
        (beside, "Deployment team/web has capacity for none of"),
    ] {
        let why = cluster.why().await.unwrap();
        assert!(why.starts_with(first), "{why}");
    }
}

#[tokio::test]
async fn outdated_status_is_not_used() {
    let mut cluster = Cluster::default().with("web", json!({}), "ow");
    cluster.workloads.get_mut("web").unwrap()["metadata"]["generation"] = 3.into();
    assert_eq!(cluster.why().await, None);
}

#[tokio::test]
async fn rollout_beside_a_neighbour_is_listed_unless_that_is_replacing_a_pod() {
    for (spec, pods, is_listed) in [
        (json!({}), "n", true),
        (json!({}), "r", true),
        (json!({}), "ow", true),
        (json!({"replicas": 2}), "nw", true),
        (json!({"replicas": 2}), "ow", true),
        // Its new pod is starting, and then the old one releases a slot.
        (json!({}), "or", false),
        // Its new pod has failed to become ready.
        (json!({}), "on", true),
        // It has started a new pod, but may not stop an old one either.
        (json!({"replicas": 2}), "orw", true),
    ] {
        let cluster = Cluster::default()
            .with("web", json!({}), "ow")
            .with("api", spec, pods);
        let why = cluster.why().await.unwrap();
        let until = "it waits until Deployment team/api releases slots of limit team/db;";
        assert_eq!(why.contains(until), is_listed, "{pods}: {why}");
        assert_eq!(why.contains("is blocked"), is_listed, "{pods}: {why}");
        assert_eq!(why.contains("another rollout"), !is_listed, "{pods}: {why}");
        assert!(!why.contains("deadlocked"), "{why}");
        assert_eq!(
            cluster.inspect().await.0,
            is_listed.then_some(why),
            "{pods}"
        );
    }
}

#[tokio::test]
async fn replica_that_waits_for_a_neighbour_gets_no_advice() {
    let cluster = Cluster::default()
        .with_kind("StatefulSet", "web", json!({"replicas": 2}), "nw")
        .with_kind("StatefulSet", "search", json!({"replicas": 2}), "or");
    assert_eq!(
        cluster.why().await.unwrap(),
        "3 of 3 slots of limit team/db are held by 2 pods of StatefulSet search, 1 pod of \
         StatefulSet web; nothing is ahead of this pod; it waits until StatefulSet team/search \
         releases slots of limit team/db; its pods do not finish by themselves"
    );
    assert_eq!(cluster.inspect().await.0, None);
}

#[tokio::test]
async fn owners_of_the_requests_ahead_are_named() {
    let mut cluster = Cluster::default().with("web", json!({}), "ow");
    for name in ["report-a", "report-b"] {
        let mut pod = fixtures::waiting(name, 0, json!({"sluice.dev/slots": "db"}));
        fixtures::set_owner(&mut pod, "Job", "report", "");
        cluster.pods.push(pod);
    }
    let ahead = "capacity: 2 pods of Job report; another workload's request is ahead, and can get an old pod's slot";
    assert_advice(cluster.why().await, Some(ahead));

    let mut cluster = Cluster::default().with("web", json!({}), "ow");
    cluster.hidden = HiddenRequests::All;
    assert_advice(cluster.why().await, Some("permission"));
}

#[tokio::test]
async fn every_full_limit_and_lock_is_named() {
    let why = async |request| {
        let cluster = Cluster {
            request: Some(request),
            ..Cluster::default()
        };
        cluster.with("web", json!({}), "ow").why().await.unwrap()
    };

    let both = why(json!({"sluice.dev/slots": "db, cache"})).await;
    for part in [
        "slots of limit team/db are held by 1 pod of Deployment web",
        "slots of limit team/cache are held by 1 pod of Deployment web",
    ] {
        assert!(both.contains(part), "{both}");
    }

    let locked = why(json!({"sluice.dev/slots": "db", "sluice.dev/locks": "leader"})).await;
    assert!(locked.contains("lock team/leader is held by"), "{locked}");
}

#[tokio::test]
async fn reads_are_bounded_and_standbys_displace_no_rollout() {
    for pods in ["n", "on"] {
        let cluster = Cluster::default().with("web", json!({"replicas": 2}), pods);
        assert_eq!(cluster.inspect().await, (None, 0), "{pods}");
    }

    let cluster = (0..200).fold(Cluster::default(), |cluster, number| {
        cluster.with(&format!("app{number}"), json!({"replicas": 2}), "nw")
    });
    let (problem, reads) = cluster.with("web", json!({}), "ow").inspect().await;
    assert_advice(
        problem,
        Some("the rollout of Deployment team/web is blocked"),
    );
    assert_eq!(reads, ROLLOUTS_MAX);
}

/// Returns the problem that is listed for a member who cannot read the limit of `web`. The events of
/// its waiting pods have this `shortage`, or no field.
async fn of_member(
    spec: Value,
    pods: &str,
    shortage: Option<Shortage>,
    is_terminating: bool,
) -> Option<String> {
    let cluster = Cluster {
        request: Some(json!({"sluice.dev/slots": "closed/db"})),
        ..Cluster::default()
    };
    let cluster = cluster.with("web", spec, pods);
    let mut snapshot = fixtures::snapshot(&[], &cluster.pods);
    let listings = [("team", Listing::Read), ("closed", Listing::Denied)];
    fixtures::restrict(&mut snapshot, &listings);

    let limit = LimitKey::new(LimitKind::Limit, "closed".into(), "db".into());
    let event = Statement {
        time: Some(crate::ledger::Micros(snapshot.now.0 - 30_000_000)),
        limit: Some(limit.clone()),
        old_pods: shortage.map(|shortage| BlockingPods {
            workload: Workload {
                kind: "Deployment".into(),
                name: "web".into(),
            },
            limit,
            shortage,
        }),
        ..Statement::new("WaitingForSlots", "any words")
    };
    for uid in snapshot.requests.keys() {
        let events = snapshot.events.entry(uid.clone()).or_default();
        events.record(event.clone());
    }

    let mut listed = json!(cluster.pods);
    if is_terminating {
        listed[0]["metadata"]["deletionTimestamp"] = "2026-11-21T10:10:00Z".into();
    }
    let client = mock_client(move |request| {
        if request.uri().path().ends_with("/pods") {
            (200, json!({"metadata": {}, "items": listed}))
        } else {
            (200, cluster.workloads["web"].clone())
        }
    });
    let (_, (_, diagnosis)) = find(&client, &snapshot).await.pop_first()?;
    Some(diagnosis.to_string())
}

#[tokio::test]
async fn member_gets_the_deadlock_that_an_event_reports() {
    let problem = of_member(json!({"replicas": 2}), "oow", Some(Shortage::Own), false).await;
    let problem = problem.unwrap();
    for part in [
        "the rollout of Deployment team/web is deadlocked",
        "its old pods hold limit closed/db (from an event 30s ago)",
        "#deployments-rolling-updates-can-deadlock",
    ] {
        assert!(problem.contains(part), "{problem}");
    }
}

#[tokio::test]
async fn member_gets_no_deadlock_that_has_ended_or_may_end_unaided() {
    let own = Some(Shortage::Own);
    let default = json!({"replicas": 2});
    let corrected = json!({"replicas": 2, "strategy": {"rollingUpdate": {"maxUnavailable": 1}}});
    for (case, spec, pods, shortage, is_terminating) in [
        ("the strategy was corrected", &corrected, "oow", own, false),
        ("an old pod is terminating", &default, "oow", own, true),
        ("the pod was granted", &default, "oon", own, false),
        ("the old pods are gone", &default, "nnw", own, false),
        (
            "a Job has the spare slot",
            &default,
            "oow",
            Some(Shortage::Temporary),
            false,
        ),
        (
            "another rollout may have it",
            &default,
            "oow",
            Some(Shortage::LongRunning),
            false,
        ),
        (
            "an earlier controller wrote the event",
            &default,
            "oow",
            None,
            false,
        ),
    ] {
        let problem = of_member(spec.clone(), pods, shortage, is_terminating).await;
        assert_eq!(problem, None, "{case}");
    }
}
