//! Tests that a manifest that proves its own mistake is denied, but only in the write that introduces the mistake.
//!
//! An operator writes the objects, because "bypass" is no exemption.

use serde_json::{Value, json};

use super::cluster::{
    ApiResult, PolicyCluster, annotated, assert_denied, create, create_dry, delete_at, labelled,
    patch_at, pod, policy_cluster, requesting_pod, workload,
};
use super::grammar::{WORKLOADS, whole_job};
use super::manifests::{RESTORED, owned_by, restored};
use crate::support::{Shell, read_page, run_to_exit};

const SLOTS: &str = "sluice.dev/slots";
const KUEUE: &str = "kueue.x-k8s.io/queue-name";
const EXCLUDED: &str = "kube-system";

fn path(namespace: &str, object: &Value) -> String {
    let text = |pointer: &str| object.pointer(pointer).unwrap().as_str().unwrap();
    let (version, name) = (text("/apiVersion"), text("/metadata/name"));
    let root = if version == "v1" { "api" } else { "apis" };
    let kind = text("/kind").to_lowercase();
    format!("/{root}/{version}/namespaces/{namespace}/{kind}s/{name}")
}

/// Returns the object after a JSON merge patch.
fn with(object: &Value, patch: &Value) -> Value {
    let mut object = object.clone();
    for (key, value) in patch.as_object().unwrap() {
        object[key] = if value.is_object() && object[key].is_object() {
            with(&object[key], value)
        } else {
            value.clone()
        };
    }
    object
}

/// Returns a patch of the spec of a Job, or of a CronJob's Jobs.
fn job_spec(kind: &str, spec: Value) -> Value {
    match kind {
        "CronJob" => json!({"spec": {"jobTemplate": {"spec": spec}}}),
        _ => json!({"spec": spec}),
    }
}

/// Turns a patch of an object's metadata into one of its pod template.
fn in_template(kind: &str, patch: Value) -> Value {
    job_spec(kind, json!({"template": patch}))
}

fn request() -> Value {
    json!({"annotations": {SLOTS: "gpu"}})
}

fn limit(kind: &str, spec: Value) -> Value {
    json!({"apiVersion": "sluice.dev/v1alpha1", "kind": kind, "metadata": {"name": "gpu"}, "spec": spec})
}

impl PolicyCluster {
    /// Stores an object with its mistakes and without an exemption, as an earlier version would.
    pub(super) async fn store(&self, object: &Value) {
        self.store_in(&self.namespace, object).await;
    }

    async fn store_in(&self, namespace: &str, object: &Value) {
        let operator = self.operator();
        let created = create(&operator, namespace, &restored(object)).await;
        created.unwrap_or_else(|error| panic!("{object}: {error}"));
        let unlabel = labelled(RESTORED, Value::Null);
        let patched = patch_at(&operator, &path(namespace, object), &unlabel, false).await;
        patched.unwrap_or_else(|error| panic!("{object}: {error}"));
    }

    async fn edit_dry_run(&self, object: &Value, edit: &Value) -> ApiResult {
        patch_at(&self.operator(), &path(&self.namespace, object), edit, true).await
    }

    /// Patches an object with kubectl in a dry run, which must succeed. Returns the warnings.
    fn patch_warnings(&self, object: &Value, edit: &Value) -> String {
        let name = object["metadata"]["name"].as_str().unwrap();
        let kind = object["kind"].as_str().unwrap();
        let arguments = ["patch", kind, name, "--type=merge", "--dry-run=server"];
        let mut kubectl = self.plane.kubectl(&arguments).unwrap();
        let output = run_to_exit(kubectl.args(["-n", &self.namespace, "-p", &edit.to_string()]));
        assert_eq!(output.code, Some(0), "{edit}: {}", output.stderr);
        output.stderr
    }
}

/// A valid object, and an edit that gives it a mistake.
struct Mistake {
    valid: Value,
    edit: Value,
    advice: &'static str,
}

impl Mistake {
    fn new(valid: &Value, edit: Value, advice: &'static str) -> Self {
        let valid = valid.clone();
        Self {
            valid,
            edit,
            advice,
        }
    }

    /// Returns whether the mistake lets pods run uncounted, so that it is denied to an operator too (docs/workloads.md).
    fn loses_request(&self) -> bool {
        let is_whole_job =
            self.valid["kind"] == "Job" && self.valid["metadata"]["annotations"].is_object();
        // An operator's Job cannot request slots as a whole.
        is_whole_job
            || [
                "is unknown",
                "use annotations",
                "move it to",
                "Kueue",
                "write gpu=2",
            ]
            .contains(&self.advice)
    }

    /// Returns the policies that deny the creation and the edit.
    fn policies(&self) -> [&'static str; 2] {
        match self.valid["kind"].as_str().unwrap() {
            "Pod" => ["request", "guard"],
            "ConcurrencyLimit" | "Lock" => ["limit-cage"; 2],
            _ => ["template"; 2],
        }
    }
}

/// Returns edits of a pod's metadata that are mistakes, and their advice.
fn mistakes_of_pods() -> [(Value, &'static str); 3] {
    [
        (annotated("sluice.io/locks", "db"), "is unknown"),
        (labelled("sluice.dev/locks", "db"), "use annotations"),
        (
            annotated("sluice.dev/on-timeout", "Fail"),
            "add sluice.dev/timeout",
        ),
    ]
}

fn mistakes() -> Vec<Mistake> {
    let waiting = requesting_pod("case");
    let mut all = Vec::new();
    for (edit, advice) in mistakes_of_pods() {
        all.push(Mistake::new(&waiting, edit.clone(), advice));
        all.push(Mistake::new(
            &whole_job("Job", &request()),
            edit.clone(),
            advice,
        ));
        for kind in ["StatefulSet", "CronJob"] {
            let valid = workload(kind, "case", &request());
            let edit = in_template(kind, edit.clone());
            all.push(Mistake::new(&valid, edit, advice));
        }
    }
    let misspelt = annotated("sluice.dev/lock", "db");
    all.push(Mistake::new(&waiting, misspelt, "is unknown"));

    for kind in WORKLOADS {
        let valid = workload(kind, "case", &request());
        all.push(Mistake::new(&valid, annotated(SLOTS, "db"), "move it to"));
    }

    let scheduled = whole_job("CronJob", &request());
    let queued = json!({"spec": {"jobTemplate": labelled(KUEUE, "team")}});
    all.push(Mistake::new(&scheduled, queued, "Kueue"));
    let parallel = job_spec("CronJob", json!({"parallelism": 2}));
    all.push(Mistake::new(&scheduled, parallel, "write gpu=2"));
    let counted = whole_job("Job", &json!({"annotations": {SLOTS: "gpu=2"}}));
    let counted = with(&counted, &job_spec("Job", json!({"parallelism": 2})));
    let uncounted = annotated(SLOTS, "gpu");
    all.push(Mistake::new(&counted, uncounted, "write gpu=2"));

    let rolling = workload("Deployment", "case", &json!({}));
    let lock = in_template("Deployment", annotated("sluice.dev/locks", "db"));
    let stopped = with(&rolling, &json!({"spec": {"replicas": 0}}));
    for valid in [rolling, stopped] {
        all.push(Mistake::new(&valid, lock.clone(), "maxUnavailable: 100%"));
    }

    let patient = json!({"annotations": {SLOTS: "gpu", "sluice.dev/timeout": "1h"}});
    let patient = workload("Deployment", "case", &patient);
    let fail = in_template("Deployment", annotated("sluice.dev/on-timeout", "Fail"));
    all.push(Mistake::new(&patient, fail, "leaves a failed pod behind"));

    for (kind, from) in [("ConcurrencyLimit", "Same"), ("Lock", "All")] {
        let valid = limit(kind, json!({"allowedNamespaces": {"from": from}}));
        let selector = json!({"selector": {"matchLabels": {"team": "a"}}});
        let edit = json!({"spec": {"allowedNamespaces": selector}});
        all.push(Mistake::new(&valid, edit, "from: Selector"));
    }
    all
}

fn named(name: &str, object: &Value) -> Value {
    with(object, &json!({"metadata": {"name": name}}))
}

#[tokio::test]
async fn only_the_write_that_introduces_a_mistake_is_denied() {
    let cluster = policy_cluster("mistakes").await;
    let operator = cluster.operator();
    for (index, mistake) in mistakes().into_iter().enumerate() {
        let [on_creation, on_edit] = mistake.policies();
        let valid = named(&format!("valid-{index}"), &mistake.valid);
        let wrong = named(&format!("wrong-{index}"), &with(&valid, &mistake.edit));
        println!("{wrong}");

        let created = create_dry(&operator, &cluster.namespace, &wrong).await;
        assert_denied(on_creation, created, mistake.advice);
        cluster.create(&operator, &valid).await.unwrap();
        let edited = cluster.edit_dry_run(&valid, &mistake.edit).await;
        assert_denied(on_edit, edited, mistake.advice);

        let of_workload = owned_by("apps/v1", "Deployment", &wrong);
        let created = create_dry(&operator, &cluster.namespace, &of_workload).await;
        created.unwrap();
        let of_operator = owned_by("apps.example.com/v1", "Owner", &wrong);
        let created = create_dry(&operator, &cluster.namespace, &of_operator).await;
        if mistake.loses_request() {
            assert_denied(on_creation, created, "");
        } else {
            created.unwrap();
        }

        let of_operator = named(&format!("owned-{index}"), &of_operator);
        cluster.store(&wrong).await;
        cluster.store(&of_operator).await;
        let mut edits = vec![mistake.edit, annotated("example.com/note", "x")];
        if wrong["kind"] == "Deployment" {
            let restart = annotated("kubectl.kubernetes.io/restartedAt", "now");
            edits.push(in_template("Deployment", restart));
            edits.push(json!({"spec": {"replicas": 3}}));
        }
        for edit in edits {
            for stored in [&wrong, &of_operator] {
                let edited = cluster.edit_dry_run(stored, &edit).await;
                edited.unwrap_or_else(|error| panic!("{edit}: {error}"));
            }
        }
    }
    cluster.delete_namespace().await;
}

#[tokio::test]
async fn manifest_that_proves_nothing_is_accepted() {
    let cluster = policy_cluster("no-proof").await;
    let everywhere = json!({"annotations": {SLOTS: "gpu", "sluice.dev/timeout": "1h"},
        "labels": {SLOTS: "gpu", "sluice.dev/worker": "w1"}});
    let waits = json!({"annotations": {SLOTS: "gpu", "sluice.dev/on-timeout": "Wait"}});
    let mut objects = vec![
        pod("case", everywhere.clone()),
        pod("case", waits.clone()),
        pod("case", json!({"labels": {"sluice.dev/customer": "acme"}})),
        pod("case", json!({"annotations": {"sluice.io/owner": "a"}})),
        with(
            &workload("Job", "case", &request()),
            &labelled(KUEUE, "team"),
        ),
    ];
    for kind in WORKLOADS {
        let plain = workload(kind, "case", &json!({}));
        objects.push(with(&plain, &labelled("sluice.dev/worker", "w1")));
        objects.push(with(&plain, &annotated("sluice.dev/priority", "-1")));
        let both = workload(kind, "case", &everywhere);
        objects.push(with(&both, &json!({"metadata": everywhere})));
        let compact = workload(kind, "case", &json!({"annotations": {SLOTS: "db,gpu=2"}}));
        objects.push(with(&compact, &annotated(SLOTS, " db,\n gpu=2\n")));
        objects.push(workload(kind, "case", &waits));
    }
    for key in ["sluice.dev/locks", "sluice.dev/rate-limits"] {
        let job = whole_job("Job", &json!({"annotations": {key: "db"}}));
        objects.push(with(&job, &json!({"spec": {"parallelism": 3}})));
    }

    for object in objects {
        let created = cluster.create_dry_run(&object).await;
        created.unwrap_or_else(|error| panic!("{object}: {error}"));
    }
}

#[tokio::test]
async fn operators_object_is_denied_only_if_its_pods_would_run_uncounted() {
    let cluster = policy_cluster("operator").await;
    let locks = "sluice.dev/locks";
    for (own, pods, is_denied) in [
        (annotated(SLOTS, "db"), json!({}), true),
        (annotated(SLOTS, "db, gpu"), json!({SLOTS: "db"}), true),
        (annotated(locks, "db"), json!({SLOTS: "db"}), true),
        (annotated("sluice.dev/solts", "db"), json!({}), true),
        (
            annotated("sluice.dev/lock", "a"),
            json!({SLOTS: "db"}),
            true,
        ),
        (labelled(SLOTS, "db"), json!({}), true),
        (annotated(SLOTS, "db"), json!({SLOTS: "gpu, db=2"}), false),
        (annotated(locks, "a"), json!({locks: "a:shared"}), false),
        (annotated(SLOTS, ""), json!({SLOTS: "db"}), false),
        (
            annotated("sluice.io/slots", "db"),
            json!({SLOTS: "db"}),
            false,
        ),
        (
            annotated("sluice.dev/timout", "1h"),
            json!({SLOTS: "db"}),
            false,
        ),
        (
            annotated("sluice.dev/timeout", "1h"),
            json!({SLOTS: "db"}),
            false,
        ),
        (labelled("sluice.dev/priority", "1"), json!({}), false),
    ] {
        for kind in ["StatefulSet", "Job"] {
            let object = with(&workload(kind, "case", &json!({"annotations": pods})), &own);
            let object = owned_by("example.com/v1", "Owner", &object);
            let denial = cluster.create_dry_run(&object).await.err();
            let has_advice = denial.as_ref().map(|text| text.contains("has no effect"));
            assert_eq!(
                has_advice,
                is_denied.then_some(true),
                "{object}: {denial:?}"
            );
        }
    }
}

#[tokio::test]
async fn changelog_lists_the_owners_whose_next_object_is_denied() {
    let cluster = policy_cluster("listed").await;
    let correct = json!({"annotations": {SLOTS: "db=2, gpu", "sluice.dev/timeout": "1h"},
        "labels": {"sluice.dev/worker": "w1"}});
    let mut objects = vec![pod("case", json!({})), pod("case", correct.clone())];
    for kind in WORKLOADS {
        let valid = workload(kind, "case", &correct);
        objects.push(with(&valid, &annotated(SLOTS, "gpu,db")));
    }
    let wrong = mistakes().into_iter().map(|it| with(&it.valid, &it.edit));
    objects.extend(wrong.filter(|object| object["apiVersion"] != "sluice.dev/v1alpha1"));

    let mut denied = Vec::new();
    for (index, object) in objects.iter().enumerate() {
        let name = format!("case-{index:02}");
        let mut object = owned_by("example.com/v1", "Owner", &named(&name, object));
        object["metadata"]["ownerReferences"][0]["name"] = name.as_str().into();
        let created = create_dry(&cluster.operator(), &cluster.namespace, &object).await;
        denied.extend(created.err().map(|_| format!("Owner/{name}")));
        cluster.store(&object).await;
    }

    let changelog = read_page("CHANGELOG.md");
    let command = changelog.blocks("sh").find(|it| it.contains("$owner"));
    let shell = Shell::open(cluster.plane, &cluster.namespace).await;
    let output = shell.run(command.unwrap()).await;
    let prefix = format!("{} ", cluster.namespace);
    let listed = output.lines().filter_map(|line| line.strip_prefix(&prefix));
    assert_eq!(listed.collect::<Vec<_>>(), denied);
    assert!(denied.len() > 10 && denied.len() < objects.len() - 8);
    cluster.delete_namespace().await;
}

#[tokio::test]
async fn stored_mistake_keeps_its_warning_and_cannot_change() {
    let cluster = PolicyCluster::with_warnings("stored").await;
    let plain = workload("Deployment", "web", &json!({}));
    let outside = with(&plain, &annotated(SLOTS, "gpu"));
    cluster.store(&outside).await;

    let warnings = cluster.patch_warnings(&outside, &labelled("team", "a"));
    assert!(warnings.contains("outside the pod template"), "{warnings}");
    for edit in [annotated(SLOTS, "db"), annotated("sluice.dev/locks", "db")] {
        let edited = cluster.edit_dry_run(&outside, &edit).await;
        assert_denied("template", edited, "outside the pod template");
    }
    let repair = in_template("Deployment", annotated(SLOTS, "gpu"));
    assert_eq!(cluster.patch_warnings(&outside, &repair), "");
}

#[tokio::test]
async fn scale_that_introduces_a_mistake_causes_only_a_warning() {
    let cluster = PolicyCluster::with_warnings("scaled").await;
    let lock = json!({"annotations": {"sluice.dev/locks": "db"}});
    let stopped =
        json!({"spec": {"replicas": 0, "strategy": {"rollingUpdate": {"maxUnavailable": 1}}}});
    let deployment = with(&workload("Deployment", "web", &lock), &stopped);
    cluster.create(&cluster.dev(), &deployment).await.unwrap();

    let warnings = cluster.patch_warnings(&deployment, &json!({"spec": {"replicas": 2}}));
    assert!(warnings.contains("can never finish"), "{warnings}");
}

/// Without its owner, the Job requests slots as a whole, and has no count.
#[tokio::test]
async fn job_can_be_orphaned() {
    let cluster = policy_cluster("orphaned").await;
    let parallel = json!({"spec": {"parallelism": 2}});
    let job = with(&whole_job("Job", &request()), &parallel);
    let job = owned_by("example.com/v1", "Owner", &job);
    cluster.store(&job).await;

    let orphan = json!({"metadata": {"ownerReferences": null}});
    cluster.edit_dry_run(&job, &orphan).await.unwrap();
}

fn parallelism(pods: u32) -> Value {
    json!({"spec": {"parallelism": pods}})
}

#[tokio::test]
async fn waiting_job_raises_its_parallelism_only_within_its_request() {
    let cluster = policy_cluster("raised-waiting").await;
    let with_slots = |slots: &str| with(&parallelism(5), &annotated(SLOTS, slots));
    for (index, (key, request, edit, is_allowed)) in [
        (SLOTS, "db=4, gpu=3", parallelism(3), true),
        (SLOTS, "db=4, gpu=3", parallelism(4), false),
        (SLOTS, "gpu", parallelism(2), false),
        (SLOTS, "db=1, gpu=2", with_slots("db=1, gpu=5"), true),
        (SLOTS, "db=1, gpu=2", with_slots("db=1,gpu=2"), false),
        (SLOTS, "gpu=2", with_slots("gpu=1"), false),
        ("sluice.dev/locks", "db", parallelism(9), true),
        ("sluice.dev/rate-limits", "api", parallelism(9), true),
    ]
    .into_iter()
    .enumerate()
    {
        let job = whole_job("Job", &json!({"annotations": {key: request}}));
        let job = with(&job, &json!({"spec": {"completions": 9}}));
        let job = named(&format!("job-{index}"), &job);
        cluster.create(&cluster.dev(), &job).await.unwrap();

        let edited = cluster.edit_dry_run(&job, &edit).await;
        if is_allowed {
            edited.unwrap_or_else(|error| panic!("{request} {edit}: {error}"));
        } else {
            assert_denied("job-guard", edited, "in the same write");
        }
    }
}

#[tokio::test]
async fn granted_job_raises_its_parallelism_only_up_to_its_record() {
    let cluster = PolicyCluster::with_warnings("raised").await;
    let controller = cluster.controller().await;
    let edit = async |job: &Value, edit: &Value| {
        let edited = patch_at(&cluster.dev(), &path(&cluster.namespace, job), edit, false).await;
        edited.unwrap_or_else(|error| panic!("{edit}: {error}"));
    };
    let granted = async |name: &str, fields: Value, record: Value| {
        let job = whole_job("Job", &json!({"annotations": {SLOTS: "db=4, gpu=3"}}));
        let job = with(&with(&named(name, &job), &parallelism(2)), &fields);
        cluster.create(&cluster.dev(), &job).await.unwrap();
        let resume = json!({"spec": {"suspend": false}});
        let grant = with(
            &resume,
            &annotated("sluice.dev/granted", record.to_string()),
        );
        let patched = patch_at(&controller, &path(&cluster.namespace, &job), &grant, false).await;
        patched.unwrap();
        job
    };
    let leases = json!([{"slots": 4}, {"slots": 3}]);
    let record = |pods: u32| json!({"leases": leases, "parallelPods": pods});
    let advice = "Create a new Job with a higher count";
    let assert_maximum = async |job: &Value, pods: u32| {
        assert_eq!(cluster.patch_warnings(job, &parallelism(pods)), "");
        let raised = cluster.edit_dry_run(job, &parallelism(pods + 1)).await;
        assert_denied("job-guard", raised, advice);
    };

    let job = granted("paused", json!({}), record(2)).await;
    edit(&job, &parallelism(0)).await;
    assert_maximum(&job, 2).await;
    edit(&job, &annotated(SLOTS, Value::Null)).await;
    assert_maximum(&job, 2).await;

    let cron_job = workload("CronJob", "owner", &json!({}));
    let cron_job = cluster.create(&cluster.dev(), &cron_job).await.unwrap();
    let mut scheduled = owned_by("batch/v1", "CronJob", &json!({}));
    scheduled["metadata"]["ownerReferences"][0]["uid"] = json!(cron_job.metadata.uid);
    assert_maximum(&granted("scheduled", scheduled, record(2)).await, 2).await;
    assert_maximum(&granted("empty", parallelism(0), record(0)).await, 3).await;

    let indexed = json!({"spec": {"completionMode": "Indexed", "completions": 1}});
    let job = granted("indexed", indexed, record(1)).await;
    assert_eq!(cluster.patch_warnings(&job, &parallelism(9)), "");
    let completions = json!({"spec": {"completions": 2}});
    let raised = cluster.edit_dry_run(&job, &completions).await;
    assert_denied("job-guard", raised, advice);

    let only_a_lock = json!({"leases": [{"mode": "Exclusive"}], "parallelPods": 2});
    let job = granted("locked", json!({}), only_a_lock).await;
    assert_eq!(cluster.patch_warnings(&job, &parallelism(9)), "");

    // An older controller does not record the pods.
    let older = json!({"leases": leases});
    assert_maximum(&granted("older", json!({}), older.clone()).await, 2).await;
    let job = granted("restored", labelled(RESTORED, "backup"), older).await;
    let warnings = cluster.patch_warnings(&job, &parallelism(3));
    assert!(warnings.contains(advice), "{warnings}");
}

#[tokio::test]
async fn limit_cannot_become_a_family_while_a_claim_holds_it() {
    let cluster = PolicyCluster::with_warnings("family").await;
    let controller = cluster.controller().await;
    let held = async |name: &str, kind: &str, fields: Value| {
        let limit = with(&limit("ConcurrencyLimit", json!({})), &fields);
        let limit = named(name, &limit);
        cluster.create(&cluster.dev(), &limit).await.unwrap();
        let lease = json!({"uid": "1", "name": "a", "kind": kind, "slots": 1, "token": 1,
            "grantedAt": "2026-01-01T00:00:00Z"});
        let status = json!({"status": {"lastToken": 1, "leases": [lease]}});
        let path = format!("{}/status", path(&cluster.namespace, &limit));
        patch_at(&controller, &path, &status, false).await.unwrap();
        limit
    };
    let family = json!({"spec": {"perWorker": {"podLabel": "customer"}}});
    let advice = "wait until `sluice holders` lists no claims";

    let limit = held("claim", "Claim", json!({})).await;
    let edited = cluster.edit_dry_run(&limit, &family).await;
    assert_denied("limit-cage", edited, advice);
    let resize = json!({"spec": {"slots": 2}});
    assert_eq!(cluster.patch_warnings(&limit, &resize), "");

    let limit = held("pod", "Pod", json!({})).await;
    assert_eq!(cluster.patch_warnings(&limit, &family), "");
    let limit = held("family", "Claim", family.clone()).await;
    assert_eq!(cluster.patch_warnings(&limit, &resize), "");

    let limit = held("restored", "Claim", labelled(RESTORED, "backup")).await;
    let warnings = cluster.patch_warnings(&limit, &family);
    assert!(warnings.contains(advice), "{warnings}");
}

#[tokio::test]
async fn request_in_an_excluded_namespace_is_denied_unless_it_is_counted() {
    let cluster = policy_cluster("excluded").await;
    let operator = cluster.operator();
    let counted = labelled("sluice.dev/managed", "true");
    let mut rows = vec![
        ("request", requesting_pod("case"), counted.clone()),
        ("template", whole_job("Job", &request()), counted.clone()),
        (
            "template",
            whole_job("CronJob", &request()),
            json!({"spec": {"jobTemplate": counted}}),
        ),
    ];
    // No pod waits there, so the lock deadlocks no rollout.
    let lock = json!({"annotations": {"sluice.dev/locks": "db"}});
    rows.extend(WORKLOADS.map(|kind| {
        let label = in_template(kind, counted.clone());
        ("template", workload(kind, "case", &lock), label)
    }));

    for (policy, object, label) in rows {
        let created = create_dry(&operator, EXCLUDED, &object).await;
        assert_denied(policy, created, "admission.excludedNamespaces");
        let of_operator = owned_by("example.com/v1", "Owner", &object);
        let created = create_dry(&operator, EXCLUDED, &of_operator).await;
        assert_denied(policy, created, "admission.excludedNamespaces");
        let owned = owned_by("batch/v1", "CronJob", &object);
        for exempt in [with(&object, &label), restored(&object), owned] {
            let created = create_dry(&operator, EXCLUDED, &exempt).await;
            created.unwrap_or_else(|error| panic!("{exempt}: {error}"));
        }
    }

    let mirror = json!({"metadata": {"annotations": {"kubernetes.io/config.mirror": "x"}},
        "spec": {"nodeName": "node-1", "automountServiceAccountToken": false}});
    let mirror = with(&requesting_pod("case"), &mirror);
    create_dry(&operator, EXCLUDED, &mirror).await.unwrap();

    let stored = workload("CronJob", &cluster.namespace, &lock);
    cluster.store_in(EXCLUDED, &stored).await;
    let (path, suspend) = (path(EXCLUDED, &stored), json!({"spec": {"suspend": true}}));
    patch_at(&operator, &path, &suspend, false).await.unwrap();
    delete_at(&operator, &path, false).await.unwrap();
}
