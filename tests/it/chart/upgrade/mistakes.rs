//! Tests that the mistakes that an earlier version stored stop nothing after the upgrade, although they are denied in new objects.
//!
//! `tests/testenv/rollback 0c84debd` builds that version and runs this test.

use kube::api::PostParams;
use serde_json::{Value, json};
use sluice::api::names;
use sluice_testenv::RUN_FOR;

use super::{Fleet, earlier_folder};
use crate::chart::claims::claim;
use crate::chart::helm::{RELEASE, chart, wait_for};
use crate::support::{Fixture, run_to_exit, words};

const EXCLUDED: &str = "kube-system";

/// An object with one mistake.
struct Stored {
    namespace: String,
    manifest: Value,
}

#[tokio::test]
#[ignore = "needs an earlier version; tests/testenv/rollback runs it"]
async fn mistakes_from_an_earlier_version_and_back() {
    let mut fleet = Fleet::install(&earlier_folder()).await;
    let old = fleet.release.program().await.0.by(&fleet.earlier);
    fleet.start(&old).await;
    let fixture = &fleet.release.fixture;
    create_limits(fixture).await;
    let (deployments, jobs, others) = (deployments(fixture), jobs(fixture), others(fixture));
    for stored in deployments.iter().chain(&jobs).chain(&others) {
        stored.apply(fixture).await.unwrap();
    }
    for deployment in &deployments {
        deployment.wait_for_rollout(fixture).await;
    }
    wait_for_field(fixture, "job/uncounted", ".status.ready", "2").await;
    outgrow_slots(fixture).await;

    let upgrade = ["upgrade", RELEASE, &chart(), "--reset-then-reuse-values"];
    fleet.helm(&upgrade).await;
    let new = fleet.release.program().await.0;
    fleet.replace(&new).await;
    let fixture = &fleet.release.fixture;
    for stored in deployments.iter().chain(&jobs).chain(&others) {
        stored.assert_copy_is_denied(fixture).await;
        stored.apply(fixture).await.unwrap();
        stored.kubectl(fixture, "label", "team=a").unwrap();
    }
    for deployment in &deployments {
        deployment.restart_and_scale(fixture).await;
    }
    finish_jobs(fixture, &jobs).await;
    limits_keep_granting(fixture).await;

    fleet.helm(&["rollback", RELEASE]).await;
    fleet.replace(&old).await;
    let fixture = &fleet.release.fixture;
    for stored in deployments.iter().chain(&jobs).chain(&others) {
        stored.kubectl(fixture, "delete", "--timeout=120s").unwrap();
    }
}

/// Creates the limits that the workloads request, and a family that a claim has held since it was a plain limit.
async fn create_limits(fixture: &Fixture) {
    fixture.create_ready_limit("db", 50).await;
    fixture.create_ready_lock("leader").await;
    fixture.create_ready_limit("tile", 1).await;
    let mut held = claim("held", json!({"slots": [{"limit": "tile"}]}));
    held.spec.lease_duration_seconds = Some(3_600);
    let created = fixture.claims().create(&PostParams::default(), &held).await;
    created.unwrap();
    fixture.wait_for_claim_granted("held").await;
    fixture.edit_limit("tile", json!({"perWorker": {}})).await;
}

fn request() -> Value {
    json!({"annotations": {(names::SLOTS): "db"}})
}

fn template(metadata: Value, restart_policy: &str) -> Value {
    json!({"metadata": metadata, "spec": {"restartPolicy": restart_policy, "terminationGracePeriodSeconds": 1,
        "containers": [{"name": "main", "image": "none"}]}})
}

fn deployments(fixture: &Fixture) -> Vec<Stored> {
    let no_timeout = json!({"annotations": {(names::SLOTS): "db", (names::ON_TIMEOUT): "Wait"}});
    let rows = [
        ("outside", request(), json!({})),
        (
            "label",
            json!({}),
            json!({"labels": {(names::SLOTS): "db"}}),
        ),
        (
            "misspelt",
            json!({}),
            json!({"annotations": {"sluice.io/slots": "db"}}),
        ),
        ("no-timeout", json!({}), no_timeout),
        (
            "deadlocked",
            json!({}),
            json!({"annotations": {(names::LOCKS): "leader"}}),
        ),
        ("excluded", json!({}), request()),
    ];
    let deployments = rows.map(|(name, own, mut pods)| {
        pods["labels"]["app"] = name.into();
        let spec =
            json!({"selector": {"matchLabels": {"app": name}}, "template": template(pods, "Always")});
        let mut stored = Stored::new(fixture, "apps/v1", "Deployment", name, own, spec);
        if name == "excluded" {
            stored.namespace = EXCLUDED.to_owned();
        }
        stored
    });
    deployments.into()
}

fn jobs(fixture: &Fixture) -> Vec<Stored> {
    let mut kueue = request();
    kueue["labels"] = json!({"kueue.x-k8s.io/queue-name": "team"});
    let jobs = [("uncounted", request()), ("kueue", kueue)].map(|(name, own)| {
        let spec = json!({"parallelism": 2, "template": template(json!({}), "Never")});
        Stored::new(fixture, "batch/v1", "Job", name, own, spec)
    });
    jobs.into()
}

/// Creates a valid whole Job, and raises its parallelism after its grant.
async fn outgrow_slots(fixture: &Fixture) {
    let spec = json!({"parallelism": 1, "template": template(json!({}), "Never")});
    let job = Stored::new(fixture, "batch/v1", "Job", "raised", request(), spec);
    job.apply(fixture).await.unwrap();
    wait_for_field(fixture, "job/raised", ".status.ready", "1").await;
    fixture.run_kubectl(r#"patch job/raised -p '{"spec":{"parallelism":2}}'"#);
}

fn others(fixture: &Fixture) -> Vec<Stored> {
    let misspelt = json!({"annotations": {"sluice.dev/slot": "db"}});
    let pod = template(json!({}), "Never")["spec"].take();
    let finishes = json!({"annotations": {(RUN_FOR): "20ms"}});
    let nightly = json!({"schedule": "0 0 1 1 *", "jobTemplate": {"metadata": request(),
        "spec": {"parallelism": 2, "template": template(finishes, "Never")}}});
    let selector = json!({"selector": {"matchLabels": {"team": "a"}}});
    let selective =
        json!({"perWorker": {"podLabel": names::WORKER}, "allowedNamespaces": selector});
    let (version, limit) = (names::API_VERSION, "ConcurrencyLimit");
    vec![
        Stored::new(fixture, "v1", "Pod", "bare", misspelt, pod),
        Stored::new(
            fixture,
            "batch/v1",
            "CronJob",
            "nightly",
            json!({}),
            nightly,
        ),
        Stored::new(fixture, version, limit, "selective", json!({}), selective),
    ]
}

async fn finish_jobs(fixture: &Fixture, jobs: &[Stored]) {
    let raise = r#"-p '{"spec":{"parallelism":3}}'"#;
    let [uncounted, kueue] = jobs else {
        panic!("expected two Jobs");
    };
    let denial = uncounted.kubectl(fixture, "patch", raise).unwrap_err();
    assert!(denial.contains("already has its slots"), "{denial}");
    kueue.kubectl(fixture, "patch", raise).unwrap();
    let lower = r#"-p '{"spec":{"parallelism":1}}'"#;
    uncounted.kubectl(fixture, "patch", lower).unwrap();
    fixture.run_kubectl("create job nightly --from=cronjob/nightly");

    for (name, pods) in [("uncounted", "1"), ("raised", "2"), ("kueue", "3")] {
        wait_for_field(fixture, &format!("job/{name}"), ".status.active", pods).await;
        wait_for_field(fixture, &format!("job/{name}"), ".status.terminating", "0").await;
        fixture.run_kubectl(&format!("annotate pods -l job-name={name} {RUN_FOR}=0s"));
    }
    for name in ["uncounted", "raised", "kueue", "nightly"] {
        let complete = r#".status.conditions[?(@.type=="Complete")].status"#;
        wait_for_field(fixture, &format!("job/{name}"), complete, "True").await;
    }
    fixture.terminate_pod("bare").await;
    fixture.wait_for_succeeded("bare").await;
}

async fn limits_keep_granting(fixture: &Fixture) {
    for limit in ["selective", "tile"] {
        fixture.run_kubectl(&format!("scale climit/{limit} --replicas=2"));
        fixture.edit_limit(limit, json!({"order": "Strict"})).await;
        let pod = fixture.pod(limit).ungated().slots(limit);
        pod.worker("east").create().await;
        fixture.wait_for_running(limit).await;
    }
}

async fn wait_for_field(fixture: &Fixture, object: &str, field: &str, expected: &str) {
    let get = format!("get {object} -o 'jsonpath={{{field}}}'");
    let what = format!("{field} of {object} to be {expected}");
    fixture
        .wait_for(&what, async || fixture.run_kubectl(&get) == expected)
        .await;
}

impl Stored {
    fn new(
        fixture: &Fixture,
        version: &str,
        kind: &str,
        name: &str,
        mut metadata: Value,
        spec: Value,
    ) -> Self {
        metadata["name"] = name.into();
        Self {
            namespace: fixture.namespace().to_owned(),
            manifest: json!({"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec}),
        }
    }

    fn name(&self) -> &str {
        self.manifest["metadata"]["name"].as_str().unwrap()
    }

    async fn apply(&self, fixture: &Fixture) -> sluice_testenv::Result<String> {
        let manifest = self.manifest.to_string();
        let arguments = ["-n", &self.namespace];
        fixture.plane().apply(&manifest, &arguments).await
    }

    async fn assert_copy_is_denied(&self, fixture: &Fixture) {
        let mut copy = self.manifest.clone();
        copy["metadata"]["name"] = "copy".into();
        let arguments = ["-n", &self.namespace, "--dry-run=server"];
        let applied = fixture.plane().apply(&copy.to_string(), &arguments).await;
        let error = format!("{:?}", applied.unwrap_err());
        assert!(error.contains("denied request"), "{}: {error}", self.name());
    }

    /// Runs `kubectl VERB KIND/NAME ARGUMENTS`. Returns its output, or its error.
    fn kubectl(&self, fixture: &Fixture, verb: &str, arguments: &str) -> Result<String, String> {
        let kind = self.manifest["kind"].as_str().unwrap();
        let line = format!("{verb} {kind}/{} {arguments}", self.name());
        let mut kubectl = fixture.plane().kubectl(&["-n", &self.namespace]).unwrap();
        let output = run_to_exit(kubectl.args(words(&line)));
        match output.code {
            Some(0) => Ok(output.stdout),
            _ => Err(output.stderr),
        }
    }

    async fn wait_for_rollout(&self, fixture: &Fixture) {
        wait_for(&format!("the rollout of {}", self.name()), async || {
            let status = self.kubectl(fixture, "rollout status", "--watch=false")?;
            let is_done = status.contains("successfully rolled out");
            is_done.then_some(()).ok_or(status)
        })
        .await;
    }

    async fn restart_and_scale(&self, fixture: &Fixture) {
        self.kubectl(fixture, "rollout restart", "").unwrap();
        let scale = r#"-p '{"spec":{"replicas":2}}'"#;
        self.kubectl(fixture, "patch", scale).unwrap();
        if self.name() == "deadlocked" {
            // The restart hangs as it did before the upgrade, until the user follows the advice.
            self.kubectl(fixture, "scale", "--replicas=1").unwrap();
            let advice =
                r#"-p '{"spec":{"strategy":{"rollingUpdate":{"maxUnavailable":"100%"}}}}'"#;
            self.kubectl(fixture, "patch", advice).unwrap();
        } else {
            self.kubectl(fixture, "scale", "--replicas=3").unwrap();
        }
        self.wait_for_rollout(fixture).await;
    }
}
