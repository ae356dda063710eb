//! Runs the examples of the Helm section in docs/integrations.md with an application's chart.

use std::path::Path;

use k8s_openapi::api::batch::v1::Job;

use super::helm::Helm;
use super::scenarios::TestNamespace;
use crate::support::{Shell, read_page};

const CHART: &str = "{apiVersion: v2, name: shop, version: 0.1.0}";
const POD: &str = "
apiVersion: v1
kind: Pod
metadata:
  name: {{ .Release.Name }}
  annotations: {{ toJson .Values.podAnnotations }}
spec:
  restartPolicy: Never
  containers: [{name: main, image: shop}]
";

/// Returns the code blocks of the section.
fn examples() -> [String; 3] {
    let section = read_page("docs/integrations.md").section("Helm");
    let blocks = section.all_blocks().map(|(_, code)| code.trim().to_owned());
    Vec::from_iter(blocks).try_into().unwrap()
}

fn write(folder: &Path, name: &str, text: &str) {
    let path = folder.join(name);
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    std::fs::write(path, text).unwrap();
}

pub(super) async fn documented_helm_examples_work(ns: &TestNamespace) {
    let [values, install, hook] = examples();
    let folder = tempfile::tempdir().unwrap();
    write(folder.path(), "values.yaml", &values);
    write(folder.path(), "shop/Chart.yaml", CHART);
    write(folder.path(), "shop/templates/pod.yaml", POD);
    write(
        folder.path(),
        "shop/templates/hook.yaml",
        &hook.replace("timeout: 2m", "timeout: 1s"),
    );
    let shell = Shell::open(ns.plane(), ns.namespace()).await;
    let helm = Helm::offline().await;
    shell.install(
        "helm",
        &format!(
            "cd '{}' && exec '{}' \"$@\"",
            folder.path().display(),
            helm.program().display()
        ),
    );

    ns.create_ready_limit("db", 2).await;
    shell.run(&install).await;
    shell.run("helm install other ./shop -f values.yaml").await;
    ns.wait_for_holders("db", ["other", "shop"]).await;

    ns.create_ready_lock("schema").await;
    ns.pod("backup").ungated().locks("schema").create().await;
    ns.wait_for_granted("backup").await;
    let output = shell.run(&format!("! {install} --atomic 2>&1")).await;
    assert!(output.contains("rolled back"), "{output}");
    ns.terminate_pod("backup").await;
    ns.wait_for_lock_holders("schema", []).await;
    let status = ns
        .api::<Job>()
        .get("migrate")
        .await
        .unwrap()
        .status
        .unwrap();
    assert!(
        status
            .conditions
            .unwrap()
            .iter()
            .any(|it| it.type_ == "Failed")
    );
    assert_eq!(ns.list_pods().await.len(), 3, "the migration has a pod");

    for pod in ["other", "shop"] {
        ns.terminate_pod(pod).await;
    }
    ns.wait_for_holders("db", []).await;
}
