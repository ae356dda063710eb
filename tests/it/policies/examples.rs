//! Tests that the server accepts the manifests in `examples/`, and that applying a manifest again
//! changes nothing.

use serde_json::Value;

use super::cluster::{PolicyCluster, create_dry, policy_cluster};
use crate::support::repository;
use crate::support::{Markdown, Output, files, run_to_exit};

#[tokio::test]
async fn server_accepts_every_example() {
    let cluster = policy_cluster("examples").await;
    let mut seen = 0;
    for entry in std::fs::read_dir(repository().join("examples")).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_none_or(|extension| extension != "yaml") {
            continue;
        }
        seen += 1;
        let path = path.display().to_string();
        let arguments = [
            "apply",
            "--dry-run=server",
            "--validate=strict",
            "-n",
            &cluster.namespace,
            "-f",
            &path,
        ];
        let output = tokio::process::Command::from(cluster.plane.kubectl(&arguments).unwrap())
            .output()
            .await
            .unwrap();
        assert!(
            output.status.success(),
            "{path}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
    assert!(seen >= 4, "{seen} manifests");
}

/// A Deployment must not get the warning that its rollouts deadlock, nor any other.
#[tokio::test]
async fn deployments_of_examples_and_manual_cause_no_warning() {
    let cluster = PolicyCluster::with_warnings("examples-warnings").await;
    let mut deployments = [example_objects(), documented_objects()].concat();
    deployments.retain(|object| object["kind"] == "Deployment");
    assert!(deployments.len() >= 3, "only {deployments:?}");
    for mut deployment in deployments {
        deployment["metadata"]["namespace"] = cluster.namespace.as_str().into();
        assert_eq!(cluster.apply_warnings(&deployment), "", "{deployment}");
    }
}

/// No complete pod, workload, limit or lock in the manual has a mistake that is denied.
#[tokio::test]
async fn policies_deny_no_manifest_of_the_manual() {
    let cluster = policy_cluster("examples-denials").await;
    let mut accepted = 0;
    for mut object in [example_objects(), documented_objects()].concat() {
        if !object["apiVersion"].is_string() || object["kind"] == "SlotClaim" {
            continue;
        }
        object["metadata"]["namespace"] = cluster.namespace.as_str().into();
        // Other errors are expected, for fragments and for kinds that are not installed.
        match create_dry(&cluster.plane.client(), &cluster.namespace, &object).await {
            Ok(_) => accepted += 1,
            Err(error) => assert!(!error.contains("denied request"), "{object}: {error}"),
        }
    }
    assert!(accepted >= 40, "only {accepted} objects");
}

/// Returns the objects in `examples/`.
fn example_objects() -> Vec<Value> {
    let mut examples = Vec::new();
    files(&repository().join("examples"), "yaml", &mut examples);
    examples
        .iter()
        .flat_map(|path| parse_objects(&std::fs::read_to_string(path).unwrap()))
        .collect()
}

/// Returns the objects in the YAML blocks of the README and the manual.
fn documented_objects() -> Vec<Value> {
    let mut pages = vec![repository().join("README.md")];
    files(&repository().join("docs"), "md", &mut pages);
    let mut objects = Vec::new();
    for page in pages {
        let page = Markdown::parse(&std::fs::read_to_string(page).unwrap());
        objects.extend(page.blocks("yaml").flat_map(parse_objects));
    }
    objects
}

/// Manifests whose optional objects are empty, or have only their required fields.
const MINIMAL_OBJECTS: [(&str, &str); 11] = [
    ("ConcurrencyLimit", "{}"),
    ("ConcurrencyLimit", "{perWorker: {}}"),
    ("ConcurrencyLimit", "{perWorker: {overrides: {}}}"),
    ("ConcurrencyLimit", "{decay: {slots: 1}}"),
    ("ConcurrencyLimit", "{startup: {until: Ready}}"),
    ("ConcurrencyLimit", "{slotNames: [a], pausedNames: {}}"),
    ("ConcurrencyLimit", "{allowedNamespaces: {}}"),
    (
        "ConcurrencyLimit",
        "{allowedNamespaces: {from: Selector, selector: {}}}",
    ),
    ("Lock", "{allowedNamespaces: {}}"),
    (
        "Lock",
        "{allowedNamespaces: {from: Selector, selector: {matchLabels: {}}}}",
    ),
    ("SlotClaim", "{slots: [{limit: gpu}], renew: {}}"),
];

/// The values of `--server-side` in successive applies of one manifest.
const ORDERS: [[bool; 3]; 2] = [[false, true, true], [true, false, true]];

/// The server may reject an apply that would empty an object, but must not store it.
#[tokio::test]
async fn applying_an_empty_object_again_changes_nothing() {
    let manifest = |(kind, spec)| {
        format!(
            "{{apiVersion: sluice.dev/v1alpha1, kind: {kind}, metadata: {{name: a}}, spec: {spec}}}"
        )
    };
    let manifests = MINIMAL_OBJECTS.map(manifest);
    let objects: Vec<Value> = manifests.iter().flat_map(|it| parse_objects(it)).collect();
    assert_eq!(objects.len(), MINIMAL_OBJECTS.len());
    for order in ORDERS {
        apply_repeatedly(&objects, order).await;
    }
}

/// Returns the Kubernetes objects in YAML documents, without chart values and fragments.
fn parse_objects(text: &str) -> Vec<Value> {
    let documents = text.split("\n---\n");
    let parsed = documents.filter_map(|it| serde_yaml::from_str::<Value>(it).ok());
    parsed.filter(|it| it["kind"].is_string()).collect()
}

/// Applies the objects in a new namespace, and asserts that only the first apply changes a spec.
/// Returns kubectl's errors and warnings.
async fn apply_repeatedly(objects: &[Value], order: [bool; 3]) -> String {
    let cluster = policy_cluster("reapply").await;
    let mut objects = objects.to_vec();
    for (index, object) in objects.iter_mut().enumerate() {
        let name = object["metadata"]["name"].as_str().unwrap();
        object["metadata"]["name"] = format!("n{index}-{name}").into();
        object["metadata"]["namespace"] = cluster.namespace.as_str().into();
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    let lines: Vec<String> = objects.iter().map(Value::to_string).collect();
    std::fs::write(&file, lines.join("\n")).unwrap();
    let path = file.path().to_str().unwrap();
    let kubectl = |verb: &str, flag: &str| {
        run_to_exit(&mut cluster.plane.kubectl(&[verb, flag, "-f", path]).unwrap())
    };

    let mut first = None;
    let mut all_stderr = String::new();
    for is_server_side in order {
        let Output { stderr, .. } = kubectl("apply", &format!("--server-side={is_server_side}"));
        all_stderr.push_str(&stderr);

        let Output {
            code,
            stdout: stored,
            ..
        } = kubectl("get", "--output=json");
        assert_eq!(code, Some(0), "{order:?}: {all_stderr}");
        let stored: Value = serde_json::from_str(&stored).unwrap();
        let stored = stored["items"].as_array().unwrap().clone();
        for (now, before) in stored.iter().zip(first.get_or_insert(stored.clone())) {
            let name = &now["metadata"]["name"];
            assert_eq!(now["spec"], before["spec"], "{name} in {order:?}");
        }
    }
    all_stderr
}

mod long {
    use super::*;

    #[tokio::test]
    async fn applying_an_example_again_changes_nothing() {
        let is_ours = |object: &Value| object["apiVersion"] == "sluice.dev/v1alpha1";
        let mut objects = example_objects();
        // The control plane lacks the CRDs of other products.
        objects.retain(|object| {
            let version = object["apiVersion"].as_str().unwrap();
            let is_built_in = !version.contains('.') || version.contains(".k8s.io/");
            is_built_in || is_ours(object)
        });
        objects.extend(documented_objects().into_iter().filter(is_ours));
        assert!(objects.len() >= 25, "only {} objects", objects.len());

        for order in ORDERS {
            // Other errors are expected: a claim is immutable, and Kubernetes reports a conflict for
            // an atomic field with defaults, such as `fieldRef`.
            let stderr = apply_repeatedly(&objects, order).await;
            let has_empty_object = stderr.contains("must be of type object");
            assert!(!has_empty_object, "{order:?}: {stderr}");
        }
    }
}
