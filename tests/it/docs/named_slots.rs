//! Runs the commands and applies the manifests for named slots in docs/workers.md, and checks that they behave
//! as documented.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::Pod;
use serde_json::{Value, json};
use sluice::api::names;

use crate::support::{
    Fixture, PodFacts as _, Shell, commands_under, read_page, read_repository_file,
};

const PAGE: &str = "docs/workers.md";
const SECTION: &str = "Named slots";
const ENVIRONMENTS: [&str; 3] = ["amber", "birch", "cedar"];

/// Returns the Job of the example file, and the section's pod. `tests/e2e` runs that file on real
/// nodes, which also covers its volume.
fn manifests() -> [String; 2] {
    let example = read_repository_file("examples/named-slots.yaml");
    let (_, job) = example.rsplit_once("\n---\n").unwrap();
    let section = read_page(PAGE).section(SECTION);
    let [pod] = Vec::from_iter(section.blocks("yaml")).try_into().unwrap();
    [job, pod].map(str::to_owned)
}

/// Applies a manifest with the gate and label that admission would add. The shared control plane
/// has no admission policies.
pub(super) async fn apply_gated(fixture: &Fixture, manifest: &str) {
    let mut object: Value = serde_yaml::from_str(manifest).unwrap();
    let pod = if object["kind"] == "Pod" {
        &mut object
    } else {
        &mut object["spec"]["template"]
    };
    pod["metadata"]["labels"][names::MANAGED] = names::MANAGED_VALUE.into();
    pod["spec"]["schedulingGates"] = json!([{"name": names::GATE}]);
    fixture.apply_json(object).await;
}

/// Resolves a variable that refers to an annotation, as a kubelet would.
fn variable(pod: &Pod, name: &str) -> Option<String> {
    let variables = pod.spec.as_ref()?.containers[0].env.as_ref()?;
    let source = variables.iter().find(|it| it.name == name)?;
    let path = &source.value_from.as_ref()?.field_ref.as_ref()?.field_path;
    let key = path.strip_prefix("metadata.annotations['")?;
    pod.annotation(key.strip_suffix("']")?).map(str::to_owned)
}

/// Waits until `count` live pods have a value for this variable, and returns the distinct values.
async fn wait_for_values(fixture: &Fixture, name: &str, count: usize) -> BTreeSet<String> {
    let values = async || -> Vec<String> {
        let pods = fixture.list_pods().await;
        let live = pods.iter().filter(|pod| !pod.is_terminal());
        live.filter_map(|pod| variable(pod, name)).collect()
    };
    let what = format!("{count} pods to have a value for {name}");
    fixture
        .wait_for(&what, async || values().await.len() == count)
        .await;
    values().await.into_iter().collect()
}

/// Types the page's commands in order.
struct Reader {
    shell: Shell,
    lines: std::vec::IntoIter<String>,
}

impl Reader {
    /// Runs the commands up to and including the next one with this prefix, and returns its output.
    async fn run_through(&mut self, prefix: &str) -> String {
        for line in self.lines.by_ref() {
            let output = self.shell.run(&line).await;
            if line.starts_with(prefix) {
                return output;
            }
        }
        panic!("{PAGE} has no further command that starts with `{prefix}`");
    }
}

#[tokio::test]
async fn examples_work_as_documented() {
    let fixture = Fixture::new("cli-named-page").await;
    let shell = Shell::open(fixture.plane(), fixture.namespace()).await;
    shell.install("train", "echo $CUDA_VISIBLE_DEVICES");
    let lines = commands_under(PAGE, SECTION).into_iter();
    let mut reader = Reader { shell, lines };
    let [job, pod] = manifests();

    let environment = reader.run_through("sluice run --slots staging").await;
    assert_eq!(environment, "amber\n");
    apply_gated(&fixture, &job).await;
    fixture.wait_for_held_and_waiting("staging", 3, 9).await;
    let environments = wait_for_values(&fixture, "ENVIRONMENT", 3).await;
    assert_eq!(environments, ENVIRONMENTS.map(str::to_owned).into());

    assert_eq!(reader.run_through("sluice run --slots cuda").await, "0,1\n");
    let class = json!({"apiVersion": "node.k8s.io/v1", "kind": "RuntimeClass", "metadata": {"name": "nvidia"}, "handler": "nvidia"});
    let create = format!("echo '{class}' | kubectl create -f -");
    reader.shell.run(&create).await;
    apply_gated(&fixture, &pod).await;
    let devices = wait_for_values(&fixture, "CUDA_VISIBLE_DEVICES", 1).await;
    assert_eq!(devices, ["2,3".to_owned()].into());

    let holders = reader.run_through("sluice holders").await;
    for expected in ENVIRONMENTS.into_iter().chain(["disk full"]) {
        assert!(holders.contains(expected), "{holders}");
    }
    reader.run_through("sluice set names").await;
    let environments = wait_for_values(&fixture, "ENVIRONMENT", 4).await;
    assert!(environments.contains("dune"), "{environments:?}");
    reader.run_through("sluice set slots").await;
    assert_eq!(reader.lines.next(), None);
    let (staging, cuda) = tokio::join!(fixture.get_limit("staging"), fixture.get_limit("cuda"));
    assert_eq!(staging.spec()["slots"], 2);
    assert_eq!(staging.spec()["slotNames"][3], "dune");
    assert_eq!(staging.spec()["pausedNames"]["birch"], Value::Null);
    assert_eq!(cuda.spec()["pausedNames"]["worker-1:2"], "ECC errors");
    // The holders of retired names keep them.
    assert_eq!(
        wait_for_values(&fixture, "ENVIRONMENT", 4).await,
        environments
    );
    fixture.finish().await;
}

#[tokio::test]
async fn each_replica_of_the_example_has_a_unique_number() {
    let fixture = Fixture::new("cli-named-replicas").await;
    let shell = Shell::open(fixture.plane(), fixture.namespace()).await;
    let example = read_repository_file("examples/replica-numbers.yaml");
    let (limit, deployment) = example.split_once("\n---\n").unwrap();

    fixture.apply(limit).await;
    apply_gated(&fixture, deployment).await;
    assert_eq!(wait_for_values(&fixture, "NODE_ID", 3).await.len(), 3);

    // The spare name lets a rolling update finish.
    let rollout = "kubectl rollout restart deploy/ids && kubectl rollout status deploy/ids";
    shell.run(&format!("{rollout} --timeout=60s")).await;
    assert_eq!(wait_for_values(&fixture, "NODE_ID", 3).await.len(), 3);
    fixture.finish().await;
}
