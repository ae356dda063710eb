//! Counts the API requests of the commands that inspect many holders or waiting pods.

use kube::api::{Patch, PatchParams};
use serde_json::json;

use crate::cli::http_proxy::HttpProxy;
use crate::support::{Fixture, PodFacts as _, run_to_exit};

/// Runs a command through the proxy, and returns its output and the paths that it read.
fn reads(fixture: &Fixture, proxy: &HttpProxy, line: &str) -> (String, Vec<String>) {
    let mut command = fixture.bare_sluice_command(&format!("{line} -n {}", fixture.namespace()));
    let output = run_to_exit(command.env("KUBECONFIG", &proxy.kubeconfig)).text();
    let requests = std::mem::take(&mut proxy.faults().requests);
    let paths = requests
        .iter()
        .filter_map(|request| request.strip_prefix("GET "));
    (output, paths.map(str::to_owned).collect())
}

fn containing<'a>(paths: &'a [String], part: &str) -> Vec<&'a String> {
    paths.iter().filter(|path| path.contains(part)).collect()
}

#[tokio::test]
async fn many_claims_are_read_with_one_list_and_few_individually() {
    const HOLDERS: i32 = 20;
    let fixture = Fixture::with_limit("cli-cost-claims", "gpu", HOLDERS).await;
    fixture.create_ready_limit("licence", 1).await;
    fixture.claim("single").slots("licence", 1).create().await;
    for number in 0..HOLDERS {
        let claim = fixture.claim(&format!("claim-{number}")).slots("gpu", 1);
        claim.with("holder", "nightly export").create().await;
    }
    fixture.wait_for_claim_granted("single").await;
    for number in 0..HOLDERS {
        let name = format!("claim-{number}");
        fixture.wait_for_claim_granted(&name).await;
    }
    let proxy = HttpProxy::start(&fixture);

    let (output, paths) = reads(&fixture, &proxy, "holders gpu -o json");
    assert_eq!(output.matches("nightly export").count(), 20, "{output}");
    assert_eq!(containing(&paths, "/slotclaims").len(), 1, "{paths:#?}");

    let (output, paths) = reads(&fixture, &proxy, "why climit/gpu");
    assert!(output.contains("nightly export"), "{output}");
    assert_eq!(containing(&paths, "/slotclaims").len(), 1, "{paths:#?}");

    let (_, paths) = reads(&fixture, &proxy, "holders licence");
    let claims = containing(&paths, "/slotclaims");
    assert!(
        matches!(claims[..], [path] if path.contains("/slotclaims/single")),
        "{paths:#?}"
    );

    // Only an individual read proves that a claim is gone.
    fixture.run_kubectl("delete slotclaim claim-7");
    let (output, paths) = reads(&fixture, &proxy, "holders gpu");
    assert!(output.contains("was deleted without a release"), "{output}");
    let individual = containing(&paths, "/slotclaims/");
    assert!(!individual.is_empty());
    assert!(
        individual.iter().all(|path| path.contains("/claim-7")),
        "{paths:#?}"
    );
    fixture.run_sluice("release gpu --holder claim/claim-7 --force --reason deleted");
    fixture.finish().await;
}

#[tokio::test]
async fn check_downloads_each_pod_once() {
    let fixture = Fixture::with_limit("cli-cost-check", "gpu", 1).await;
    let holder = fixture.create_granted_pod("holder", "gpu").await;
    let waiter = fixture.pod("waiter").slots("gpu").create().await;
    fixture.wait_for_queue_length("gpu", 1).await;
    let proxy = HttpProxy::start(&fixture);

    let (_, paths) = reads(&fixture, &proxy, "check");
    let mut responses = String::new();
    for path in containing(&paths, "/pods") {
        let request = http::Request::get(path).body(Vec::new()).unwrap();
        // The pod of another test may be gone by now.
        let response = fixture.client().request_text(request).await;
        responses += &response.unwrap_or_default();
    }
    for pod in [holder, waiter] {
        let uid = format!(r#""uid":"{}""#, pod.id());
        assert_eq!(responses.matches(&uid).count(), 1, "{paths:#?}");
    }
    fixture.finish().await;
}

#[tokio::test]
async fn check_finds_uncounted_pods_with_and_without_the_label() {
    let builder = Fixture::builder("cli-cost-uncounted").controllers(0);
    let fixture = builder.start().await;
    let request = |name| fixture.pod(name).slots("gpu");
    request("waiting").create().await;
    request("bypassed").ungated().create().await;
    let labelled = request("opened").ungated();
    labelled.label("sluice.dev/managed", "true").create().await;

    // A member's check is limited to this namespace, so other tests' pods do not appear.
    let rules = json!([{"apiGroups": ["*"], "resources": ["*"], "verbs": ["get", "list"]}]);
    let kubeconfig = fixture.create_user_with_rules(rules).await;
    let namespace = fixture.namespace();
    let mut check = fixture.bare_sluice_command(&format!("check -n {namespace} -o json"));
    let output = run_to_exit(check.env("KUBECONFIG", kubeconfig));
    let findings: serde_json::Value = serde_json::from_str(&output.stdout).unwrap();
    let mut findings = findings["items"].as_array().unwrap().iter();
    let pods = findings.find(|finding| finding["check"] == "pods").unwrap();

    let found = pods["found"].as_str().unwrap();
    let is_listed = |name| found.contains(&format!("{namespace}/{name} "));
    assert!(is_listed("bypassed") && is_listed("opened"), "{found}");
    assert!(!is_listed("waiting"), "{found}");
}

#[tokio::test]
async fn pods_of_whole_jobs_are_read_with_one_list() {
    let fixture = Fixture::with_limit("cli-cost-jobs", "gpu", 3).await;
    let pod = json!({"restartPolicy": "Never", "nodeSelector": {"fits": "nowhere"},
        "containers": [{"name": "main", "image": "none"}]});
    for name in ["first", "second", "third"] {
        let metadata = json!({"name": name, "labels": {"sluice.dev/managed": "true"},
            "annotations": {"sluice.dev/slots": "gpu"}});
        let job = json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata,
            "spec": {"suspend": true, "template": {"spec": pod}}});
        fixture.apply_json(job).await;
    }
    let has_pods = async || fixture.list_pods().await.len() == 3;
    fixture.wait_for("the Jobs' pods", has_pods).await;

    let stuck = fixture.run_kubectl("get pods -l job-name=second -o name");
    let stuck = stuck.trim().strip_prefix("pod/").unwrap();
    let container = json!({"name": "main", "image": "none", "imageID": "", "ready": false,
        "restartCount": 0, "state": {"waiting": {"reason": "InvalidImageName"}}});
    let status = Patch::Merge(json!({"status": {"containerStatuses": [container]}}));
    let params = PatchParams::default();
    let pods = fixture.pods();
    pods.patch_status(stuck, &params, &status).await.unwrap();

    let (output, paths) = reads(&fixture, &HttpProxy::start(&fixture), "why climit/gpu");
    assert_eq!(containing(&paths, "/pods").len(), 1, "{paths:#?}");
    let problem = format!("its pod {stuck} cannot pull its image");
    let line = output.lines().find(|line| line.contains(&problem));
    assert!(
        line.is_some_and(|line| line.contains("/second holds")),
        "{output}"
    );
    assert_eq!(output.matches("cannot pull").count(), 1, "{output}");
    fixture.finish().await;
}
