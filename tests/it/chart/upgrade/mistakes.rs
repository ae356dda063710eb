//! Tests that the mistakes that an earlier version stored stop nothing after the upgrade, although they are denied in new objects.
//!
//! `tests/testenv/rollback` builds that version and runs this test.

use serde_json::{Value, json};
use sluice::api::names;
use sluice_testenv::RUN_FOR;

use super::{Fleet, earlier_folder};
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
    fixture.create_ready_limit("db", 50).await;
    fixture.create_ready_lock("leader").await;
    let (deployments, others) = (deployments(fixture), others(fixture));
    for stored in deployments.iter().chain(&others) {
        stored.apply(fixture).await.unwrap();
    }
    for deployment in &deployments {
        deployment.wait_for_rollout(fixture).await;
    }
    start_whole_job(fixture, "before").await;

    let upgrade = ["upgrade", RELEASE, &chart(), "--reset-then-reuse-values"];
    fleet.helm(&upgrade).await;
    let new = fleet.release.program().await.0;
    fleet.replace(&new).await;
    let fixture = &fleet.release.fixture;
    for stored in deployments.iter().chain(&others) {
        stored.assert_copy_is_denied(fixture).await;
        stored.apply(fixture).await.unwrap();
        stored.kubectl(fixture, "label", "team=a").unwrap();
    }
    for deployment in &deployments {
        deployment.restart_and_scale(fixture).await;
    }
    resize_whole_jobs(fixture).await;
    finish_jobs(fixture).await;

    fleet.helm(&["rollback", RELEASE]).await;
    fleet.replace(&old).await;
    let fixture = &fleet.release.fixture;
    for stored in deployments.iter().chain(&others) {
        stored.kubectl(fixture, "delete", "--timeout=120s").unwrap();
    }
}

fn request() -> Value {
    json!({"annotations": {(names::SLOTS): "db"}})
}

fn template(metadata: Value, restart_policy: &str) -> Value {
    json!({"metadata": metadata, "spec": {"restartPolicy": restart_policy, "terminationGracePeriodSeconds": 1,
        "containers": [{"name": "main", "image": "none"}]}})
}

fn deployments(fixture: &Fixture) -> Vec<Stored> {
    let deployment = |name: &str, own: Value, mut pods: Value| {
        pods["labels"]["app"] = name.into();
        let spec = json!({"selector": {"matchLabels": {"app": name}}, "template": template(pods, "Always")});
        Stored::new(fixture, "apps/v1", "Deployment", name, own, spec)
    };
    let label = json!({"labels": {(names::SLOTS): "db"}});
    let misspelt = json!({"annotations": {"sluice.io/slots": "db"}});
    let failing = json!({"annotations": {(names::SLOTS): "db", (names::TIMEOUT): "1h", (names::ON_TIMEOUT): "Fail"}});
    let lock = json!({"annotations": {(names::LOCKS): "leader"}});
    let mut deadlocked = deployment("deadlocked", json!({}), lock);
    deadlocked.manifest["spec"]["replicas"] = 0.into();
    let mut excluded = deployment("excluded", json!({}), request()).of_operator(fixture);
    excluded.namespace = EXCLUDED.to_owned();
    vec![
        deployment("outside", request(), json!({})).of_operator(fixture),
        deployment("label", json!({}), label).of_operator(fixture),
        deployment("misspelt", json!({}), misspelt).of_operator(fixture),
        deployment("failing", json!({}), failing),
        deadlocked,
        excluded,
    ]
}

fn others(fixture: &Fixture) -> [Stored; 3] {
    let misspelt = json!({"annotations": {"sluice.io/slots": "db"}});
    let pod = template(json!({}), "Never")["spec"].take();
    let job = json!({"parallelism": 2, "template": template(json!({}), "Never")});
    let finishes = json!({"annotations": {(RUN_FOR): "20ms"}});
    let nightly = json!({"schedule": "0 0 1 1 *", "jobTemplate": {"metadata": request(),
        "spec": {"parallelism": 2, "template": template(finishes, "Never")}}});
    [
        Stored::new(fixture, "v1", "Pod", "task", misspelt, pod),
        Stored::new(fixture, "batch/v1", "Job", "ignored", request(), job),
        Stored::new(
            fixture,
            "batch/v1",
            "CronJob",
            "nightly",
            json!({}),
            nightly,
        ),
    ]
    .map(|stored| stored.of_operator(fixture))
}

/// Creates a valid whole Job with two pods, and waits until they run.
async fn start_whole_job(fixture: &Fixture, name: &str) {
    let request = json!({"annotations": {(names::SLOTS): "db=2"}});
    let spec = json!({"parallelism": 2, "template": template(json!({}), "Never")});
    let job = Stored::new(fixture, "batch/v1", "Job", name, request, spec);
    job.apply(fixture).await.unwrap();
    wait_for_field(fixture, &format!("job/{name}"), ".status.ready", "2").await;
}

/// Only the new controller records the parallelism that a Job can return to.
async fn resize_whole_jobs(fixture: &Fixture) {
    start_whole_job(fixture, "after").await;
    for (name, pods, is_allowed) in [
        ("before", 3, false),
        ("before", 1, true),
        ("before", 2, false),
        ("after", 3, false),
        ("after", 1, true),
        ("after", 2, true),
        ("after", 1, true),
        ("ignored", 3, true),
    ] {
        let patch = json!({"spec": {"parallelism": pods}}).to_string();
        let arguments = [
            "patch",
            "job",
            name,
            "-n",
            fixture.namespace(),
            "-p",
            &patch,
        ];
        let output = run_to_exit(&mut fixture.plane().kubectl(&arguments).unwrap());
        assert_eq!(
            output.code == Some(0),
            is_allowed,
            "{name} {pods}: {output}"
        );
    }
}

async fn finish_jobs(fixture: &Fixture) {
    fixture.run_kubectl("create job nightly --from=cronjob/nightly");
    for (name, pods) in [("before", "1"), ("ignored", "3"), ("after", "1")] {
        wait_for_field(fixture, &format!("job/{name}"), ".status.active", pods).await;
        wait_for_field(fixture, &format!("job/{name}"), ".status.terminating", "0").await;
        fixture.run_kubectl(&format!("annotate pods -l job-name={name} {RUN_FOR}=0s"));
    }
    for name in ["before", "ignored", "after", "nightly"] {
        let complete = r#".status.conditions[?(@.type=="Complete")].status"#;
        wait_for_field(fixture, &format!("job/{name}"), complete, "True").await;
    }
    fixture.terminate_pod("task").await;
    fixture.wait_for_succeeded("task").await;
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

    /// Adds a controller outside the groups `apps` and `batch`. It exists, so the garbage collector retains the object.
    fn of_operator(mut self, fixture: &Fixture) -> Self {
        let uid = fixture.run_kubectl("get namespace default -o jsonpath={.metadata.uid}");
        self.manifest["metadata"]["ownerReferences"] = json!([{"apiVersion": "v1", "kind": "Namespace", "name": "default", "uid": uid, "controller": true}]);
        self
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
