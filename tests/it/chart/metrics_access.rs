//! Tests who can read a release's metrics, with a real Prometheus.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use sluice_testenv::{Component, Ports};

use super::helm::{NAMESPACE, wait_for};
use super::running_release::RunningRelease;
use crate::support::tools::{Process, http_request, tool};
use crate::support::{Fixture, Shell, read_page};

/// Defines the kind, so that Helm can create the ServiceMonitor.
const SERVICE_MONITORS: &str = "kubectl create -f - <<END
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: servicemonitors.monitoring.coreos.com}
spec:
  group: monitoring.coreos.com
  scope: Namespaced
  names: {kind: ServiceMonitor, plural: servicemonitors}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]
END
kubectl wait --for=condition=Established crd/servicemonitors.monitoring.coreos.com";

/// Waits until Kubernetes has written this key of a Secret, and returns its value.
async fn wait_for_secret(fixture: &Fixture, namespace: &str, name: &str, key: &str) -> String {
    let template = format!("{{{{with .data}}}}{{{{.{key} | base64decode}}}}{{{{end}}}}");
    let line = format!("get secret {name} -n {namespace} -o 'go-template={template}'");
    wait_for("the Secret's token", async || {
        let value = fixture.run_kubectl(&line);
        (!value.is_empty()).then_some(value).ok_or(name.to_owned())
    })
    .await
}

/// Converts the release's ServiceMonitor to a scrape job, as the Prometheus operator does.
async fn job_of_service_monitor(fixture: &Fixture) -> Value {
    let line =
        format!("get servicemonitor sluice -n {NAMESPACE} -o jsonpath={{.spec.endpoints[0]}}");
    let endpoint: Value = serde_json::from_str(&fixture.run_kubectl(&line)).unwrap();
    assert_eq!(endpoint["bearerTokenFile"], Value::Null);

    let authorization = &endpoint["authorization"];
    let [name, key] = ["name", "key"].map(|field| authorization["credentials"][field].as_str());
    let token = wait_for_secret(fixture, NAMESPACE, name.unwrap(), key.unwrap()).await;
    json!({
        "scheme": endpoint["scheme"],
        "honor_labels": endpoint["honorLabels"],
        "tls_config": {"insecure_skip_verify": endpoint["tlsConfig"]["insecureSkipVerify"]},
        "authorization": {"type": authorization["type"], "credentials": token},
    })
}

/// Follows the manual for a Prometheus without the operator.
async fn job_of_manual(fixture: &Fixture, shell: &Shell, folder: &Path) -> Value {
    let section = read_page("docs/monitoring.md").section("Without the operator");
    shell.run("kubectl create namespace monitoring").await;
    shell.run(section.blocks("sh").next().unwrap()).await;
    let token = wait_for_secret(fixture, "monitoring", "sluice-scraper", "token").await;
    std::fs::write(folder.join("token"), token).unwrap();

    let settings = section.blocks("yaml").next().unwrap();
    let mounted = settings.replace("/etc/sluice-scraper", &folder.display().to_string());
    serde_yaml::from_str(&mounted).unwrap()
}

fn job_with_token(token: Option<&str>) -> Value {
    let mut job = json!({"scheme": "https", "tls_config": {"insecure_skip_verify": true}});
    if let Some(token) = token {
        job["authorization"] = json!({"credentials": token.trim()});
    }
    job
}

struct Prometheus {
    _process: Process,
    address: SocketAddr,
    _ports: Ports,
}

impl Prometheus {
    /// Starts a Prometheus in which each of these jobs scrapes `target`.
    fn start(folder: &Path, target: SocketAddr, jobs: Vec<(&str, Value)>) -> Self {
        let jobs = jobs.into_iter().map(|(name, mut job)| {
            job["job_name"] = name.into();
            job["static_configs"] = json!([{"targets": [target.to_string()]}]);
            job
        });
        let config =
            json!({"global": {"scrape_interval": "4s"}, "scrape_configs": Vec::from_iter(jobs)});
        std::fs::write(folder.join("prometheus.yml"), config.to_string()).unwrap();

        let mut ports = Ports::new().unwrap();
        let address = ports.take_address().unwrap();
        let process = Process::start(
            Command::new(tool("prometheus", "prometheus"))
                .current_dir(folder)
                .args(["--config.file=prometheus.yml", "--storage.tsdb.path=data"])
                .arg(format!("--web.listen-address={address}"))
                .stdout(Stdio::null())
                .stderr(Stdio::null()),
        );
        Self {
            _process: process,
            address,
            _ports: ports,
        }
    }

    fn get(&self, path: &str) -> Result<Value, String> {
        let line = format!("GET /api/v1/{path}");
        let (_, _, body) = http_request(self.address, &line, &[("Host", "localhost")], "")
            .map_err(|error| error.to_string())?;
        serde_json::from_str(&body).map_err(|_| body)
    }

    /// Waits until each job has begun a scrape after this call, with this result: `up`, or a part of its error.
    async fn wait_for_results(&self, expected: &[(&str, &str)]) {
        let since = jiff::Timestamp::now();
        wait_for(&format!("the results {expected:?}"), async || {
            let response = self.get("targets")?;
            let mut results = BTreeMap::new();
            for target in response["data"]["activeTargets"]
                .as_array()
                .into_iter()
                .flatten()
            {
                let text = |field: &str| target[field].as_str().unwrap();
                if text("lastScrape").parse::<jiff::Timestamp>().unwrap() > since {
                    let result = format!("{} {}", text("health"), text("lastError"));
                    results.insert(text("scrapePool"), result);
                }
            }
            let is_met = |&(job, part): &(&str, &str)| match (results.get(job), part) {
                (Some(result), "up") => result == "up ",
                (Some(result), part) => result.contains(part),
                (None, _) => false,
            };
            expected
                .iter()
                .all(is_met)
                .then_some(())
                .ok_or(format!("{results:?}"))
        })
        .await;
    }
}

#[tokio::test]
async fn only_readers_get_metrics_even_without_an_api_server() {
    let release = RunningRelease::cluster_wide(1, &[]).await;
    let fixture = &release.fixture;
    fixture.create_ready_limit("acme-corp", 1).await;
    let shell = Shell::open(fixture.plane(), fixture.namespace()).await;
    shell.run(SERVICE_MONITORS).await;
    let monitored = ["metrics.serviceMonitor=true"];
    release.helm.upgrade(&monitored).await.unwrap();

    // Not even a namespace's administrator can read other tenants' names.
    let account = format!("--serviceaccount={}:default", fixture.namespace());
    fixture.run_kubectl(&format!(
        "create rolebinding all --clusterrole=cluster-admin {account}"
    ));
    let tenant = fixture.run_kubectl("create token default");
    let folder = tempfile::tempdir().unwrap();
    let jobs = vec![
        ("monitor", job_of_service_monitor(fixture).await),
        (
            "manual",
            job_of_manual(fixture, &shell, folder.path()).await,
        ),
        ("annotations", json!({})),
        ("anonymous", job_with_token(None)),
        ("invalid", job_with_token(Some("invalid"))),
        ("tenant", job_with_token(Some(&tenant))),
    ];
    let prometheus = Prometheus::start(folder.path(), release.metrics_address(), jobs);
    prometheus
        .wait_for_results(&[
            ("monitor", "up"),
            ("manual", "up"),
            ("annotations", "status 400"),
            ("anonymous", "status 401"),
            ("invalid", "status 401"),
            ("tenant", "status 403"),
        ])
        .await;

    let response = prometheus.get("query?query=sluice_slots_capacity").unwrap();
    let series = response["data"]["result"].as_array().unwrap();
    assert_eq!(series.len(), 2, "{response}");
    for series in series {
        assert_eq!(series["metric"]["name"], "acme-corp");
        assert_eq!(series["metric"]["namespace"], fixture.namespace());
    }

    fixture.plane().kill(Component::ApiServer).unwrap();
    prometheus
        .wait_for_results(&[("monitor", "up"), ("tenant", "status 503")])
        .await;
}
