//! Tests `sluice check` with only the CRDs installed.
//!
//! `chart/end_to_end.rs` covers a full release, and `policies/older.rs` a release whose webhook is
//! down.

use serde_json::{Value, json};

use crate::support::{Fixture, Output, run_to_exit};

/// Runs `sluice check`: returns whether it passed, and the name and result of each check.
pub(crate) fn findings(fixture: &Fixture, line: &str) -> (bool, Vec<String>) {
    let Output {
        code,
        stdout: printed,
        stderr,
    } = run_to_exit(&mut fixture.bare_sluice_command(&format!("{line} -o json")));
    let list = serde_json::from_str::<Value>(&printed);
    let list = list.unwrap_or_else(|error| panic!("{error}: {stderr}"));
    let items = list["items"].as_array().unwrap();
    let results = items.iter().map(|item| {
        let text = |field: &str| item[field].as_str().unwrap().to_owned();
        assert!(text("result") != "ok" || item["remedy"].is_null(), "{item}");
        format!("{} {}", text("check"), text("result"))
    });
    (code == Some(0), results.collect())
}

#[tokio::test]
async fn check_pre_reports_missing_permissions() {
    let fixture = Fixture::builder("cli-check").controllers(0).start().await;
    let (passed, results) = findings(&fixture, "check --pre");
    assert_eq!(results, ["server ok", "admission ok", "rights ok"]);
    assert!(passed);

    let kubeconfig = fixture.plane().kubeconfig_as("stranger", &[]).unwrap();
    let mut check = fixture.bare_sluice_command("check --pre");
    let Output { code, stdout, .. } = run_to_exit(check.env("KUBECONFIG", kubeconfig));
    assert_eq!(code, Some(1));
    let line = stdout.lines().last().unwrap();
    assert!(
        line.starts_with("FAILED")
            && line.contains("you do not have permission to create customresourcedefinitions"),
        "{stdout}"
    );
    assert!(line.contains("ask a cluster administrator"), "{stdout}");
}

#[tokio::test]
async fn check_reports_each_missing_component() {
    let fixture = Fixture::builder("cli-unchecked")
        .controllers(0)
        .start()
        .await;
    let (passed, results) = findings(&fixture, "check");
    assert!(!passed);
    let first = [
        "server ok",
        "crds ok",
        "admission failed",
        "guards failed",
        "controller failed",
    ];
    assert_eq!(results[..5], first);
    let mut nowhere = fixture.bare_sluice_command("check --context nowhere");
    assert_eq!(run_to_exit(&mut nowhere).code, Some(1));
}

#[tokio::test]
async fn check_detects_releases_that_share_a_namespace() {
    let builder = Fixture::builder("cli-releases").controllers(0);
    let fixture = builder.on_api_server().await.start().await;
    let install = async |name: &str, namespaces: &str| {
        let labels = json!({"app.kubernetes.io/part-of": "sluice", "app.kubernetes.io/component": "controller", "app": name});
        let args = [
            "controller",
            "--leader-elect=false",
            "--namespaces",
            namespaces,
        ];
        let container = json!({"name": "controller", "image": "sluice", "args": args});
        let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [container]}});
        let spec =
            json!({"replicas": 0, "selector": {"matchLabels": labels}, "template": template});
        let metadata = json!({"name": name, "labels": labels});
        fixture
            .apply_json(json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec}))
            .await;
    };
    let output = || run_to_exit(&mut fixture.bare_sluice_command("check")).stdout;
    install("red", "a,b").await;
    install("blue", "c").await;
    let text = output();
    assert!(!text.contains("both serve"), "{text}");
    for served in ["only the namespaces a, b", "only the namespaces c"] {
        assert!(text.contains(served), "{text}");
    }
    install("blue", "b,c").await;
    let text = output();
    assert!(text.contains("both serve namespace b"), "{text}");
}
