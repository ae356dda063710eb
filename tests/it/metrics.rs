//! Tests the alerts and the dashboard against the metrics that a real controller exports.
//!
//! `promtool` tests the alerts and the dashboard's queries on those series, and every query must
//! return data from a Prometheus that has scraped a controller.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};
use sluice_testenv::Ports;

use crate::support::tools::{Process, http_request, tool};
use crate::support::{Fixture, Output, read_page, read_repository_file, repository, run_to_exit};

/// The Debian package of `prometheus` and `promtool`.
const PACKAGE: &str = "prometheus";
/// Labels that Prometheus adds.
const ADDED: [&str; 3] = ["instance", "job", "pod"];
/// Prometheus evaluates subqueries at whole multiples of five minutes. A query this far in the future includes the newest
/// samples.
const STEP_SECONDS: u64 = 299;

const ALERTS: &str = "charts/sluice/files/alerts.yaml";
const ALERT_TESTS: &str = "tests/alerts/alerts_test.yaml";
const DASHBOARD_TESTS: &str = "tests/alerts/dashboard_test.yaml";

/// Parses the name and labels of a series from a scrape, a query or a test.
fn series(text: &str) -> (String, BTreeSet<String>) {
    let text = text.split(" #").next().unwrap_or_default();
    let (name, rest) = text
        .split_once('{')
        .unwrap_or((text.split(' ').next().unwrap(), ""));
    let labels = rest.split('}').next().unwrap_or_default().split("\",");
    let labels = labels.filter_map(|it| Some(it.split_once('=')?.0.trim().to_owned()));
    let labels = labels.filter(|it| !ADDED.contains(&it.as_str()));
    (name.to_owned(), labels.collect())
}

/// Creates a fixture in which the controller exports every series.
async fn fixture_with_all_series(name: &str) -> Fixture {
    let fixture = Fixture::new(name).await;
    fixture.create_ready_limit("gpu", 1).await;
    let all = json!({"slots": 3, "allowedNamespaces": {"from": "All"}});
    fixture.create_limit("shared", all).await;
    fixture
        .create_limit("still", json!({"slots": 1, "mode": "Paused"}))
        .await;
    fixture.create_granted_pod("a", "gpu, shared").await;
    fixture.pod("b").slots("gpu, shared").create().await;
    fixture.pod("lost").slots("nowhere").create().await;
    fixture.pod("calm").slots("still").create().await;
    fixture.create_ready_lock("freeze").await;
    fixture.run_sluice("hold lock/freeze --for 1h --id freeze");
    fixture.run_kubectl("delete slotclaim freeze");
    fixture.wait_for_queue_length("gpu", 1).await;
    fixture.wait_for_queue_length("still", 1).await;
    let report =
        json!({"metadata": {"annotations": {"sluice.dev/outside": "1 2026-12-24T00:00:00Z"}}});
    fixture.patch_limit("shared", report).await;
    fixture
}

/// Finishes a test of [`fixture_with_all_series`], whose deleted hold would last for an hour.
async fn finish(fixture: Fixture) {
    fixture.run_sluice("release lock/freeze --holder freeze --force --reason test");
    fixture.finish().await;
}

fn read_yaml(path: &str) -> Value {
    serde_yaml::from_str(&read_repository_file(path)).unwrap()
}

fn assert_promtool_passes(tests: &Path) {
    let mut promtool = Command::new(tool("promtool", PACKAGE));
    let Output {
        code,
        stdout: printed,
        stderr,
    } = run_to_exit(promtool.args(["test", "rules"]).arg(tests));
    assert_eq!(code, Some(0), "{printed}{stderr}");
}

/// Runs promtool on `tests`, with `rules` as their rule files.
pub(crate) fn assert_promtool_passes_with(mut tests: Value, rules: &[Value]) {
    let folder = tempfile::tempdir().unwrap();
    let write = |name: String, content: &Value| {
        let path = folder.path().join(name);
        std::fs::write(&path, content.to_string()).unwrap();
        path
    };

    let files = rules.iter().enumerate();
    let files: Vec<_> = files
        .map(|(index, it)| write(format!("rules-{index}.yaml"), it))
        .collect();
    tests["rule_files"] = json!(files);
    assert_promtool_passes(&write("tests.yaml".to_owned(), &tests));
}

#[test]
fn alerts_fire_only_when_expected() {
    assert_promtool_passes(&repository().join(ALERT_TESTS));
    let rules = read_yaml(ALERTS);
    let tests = read_yaml(ALERT_TESTS);
    let runbook = read_repository_file("docs/runbook.md");
    let cases = tests["tests"].as_array().unwrap().iter();
    let cases: Vec<&Value> = cases
        .flat_map(|it| it["alert_rule_test"].as_array().unwrap())
        .collect();
    for rule in rules["groups"][0]["rules"].as_array().unwrap() {
        let alert = rule["alert"].as_str().unwrap();
        let expects_no_alert = |it: &&&Value| it["exp_alerts"].as_array().unwrap().is_empty();
        let alert_cases = cases.iter().filter(|it| it["alertname"] == alert);
        let (not_firing, firing): (Vec<&&Value>, Vec<&&Value>) =
            alert_cases.partition(expects_no_alert);
        assert!(
            !not_firing.is_empty() && !firing.is_empty(),
            "{alert} is not tested both ways"
        );
        for expected in firing
            .iter()
            .flat_map(|case| case["exp_alerts"].as_array().unwrap())
        {
            let namespace = &expected["exp_labels"]["namespace"];
            assert!(
                namespace.is_string(),
                "no AlertmanagerConfig receives {alert}"
            );
        }
        let severity = rule["labels"]["severity"].as_str().unwrap();
        assert!(
            ["critical", "warning", "info"].contains(&severity),
            "{alert}: {severity}"
        );
        assert!(
            runbook.contains(&format!("\n### {alert}\n")),
            "{alert} is not in docs/runbook.md"
        );
        let address = rule["annotations"]["runbook_url"].as_str().unwrap();
        let anchor = format!("docs/runbook.md#{}", alert.to_lowercase());
        assert!(address.ends_with(&anchor), "{address}");
    }
}

/// The monitoring of OpenShift and GKE sets `namespace` to the controller's, and renames ours.
#[test]
fn alerts_name_the_same_objects_without_honor_labels() {
    const CONTROLLER: &str = "sluice-system";
    let renamed = format!(r#"namespace="{CONTROLLER}",exported_namespace="#);
    let mut tests = read_yaml(ALERT_TESTS);

    for test in tests["tests"].as_array_mut().unwrap() {
        for input in test["input_series"].as_array_mut().unwrap() {
            let series = input["series"].as_str().unwrap();
            input["series"] = json!(series.replace("namespace=", &renamed));
        }
        let cases = test["alert_rule_test"].as_array_mut().unwrap().iter_mut();
        for alert in cases.flat_map(|case| case["exp_alerts"].as_array_mut().unwrap()) {
            let labels = &mut alert["exp_labels"];
            if labels["namespace"] != CONTROLLER {
                labels["exported_namespace"] = labels["namespace"].take();
                labels["namespace"] = json!(CONTROLLER);
            }
        }
    }
    assert_promtool_passes_with(tests, &[read_yaml(ALERTS)]);
}

/// Returns the rules on error counters, as a rule file and by name.
fn error_alerts() -> (Value, Vec<String>) {
    let mut file = read_yaml(ALERTS);
    let rules = file["groups"][0]["rules"].as_array_mut().unwrap();
    // Startup timeouts recur only as often as the timeout allows, so their window must be long.
    rules.retain(|rule| {
        rule["expr"].as_str().unwrap().contains("_total")
            && rule["alert"] != "SluiceStartupTimeouts"
    });
    let names = rules
        .iter()
        .map(|rule| rule["alert"].as_str().unwrap().to_owned())
        .collect();
    (file, names)
}

/// Returns a promtool test in which every error counter has these values, one for each minute.
fn errors_test(errors: &str, successes: &str, check: &Value) -> Value {
    let applied = r#"sluice_api_writes_total{kind="status",outcome="applied"}"#;
    let mut inputs = vec![json!({"series": applied, "values": successes})];
    inputs.extend(
        [
            r#"sluice_api_writes_total{kind="status",outcome="refused"}"#,
            r#"sluice_refusals_total{by="other"}"#,
            r#"sluice_releases_total{kind="presumed"}"#,
            "sluice_requests_beyond_bound_total",
        ]
        .map(|series| json!({"series": series, "values": errors})),
    );
    json!({
        "name": format!("errors {errors}, successes {successes}"),
        "interval": "1m",
        "input_series": inputs,
        "promql_expr_test": [check],
    })
}

#[test]
fn error_alerts_start_at_most_five_minutes_after_the_last_error() {
    let mut tests = Vec::new();
    for minutes in 1..=20 {
        // The last error precedes the scrape at `minutes`, so four minutes later is the last time to start.
        let firing = r#"ALERTS{alertstate="firing"}"#;
        let check = json!({
            "expr": format!("max_over_time({firing}[1h]) unless max_over_time({firing}[1h] offset 30m)"),
            "eval_time": format!("{}m", minutes + 4 + 30),
            "exp_samples": [],
        });
        let burst = format!("0+60x{minutes} {}x60", 60 * minutes);
        tests.extend(["0x80", "0+10x80"].map(|successes| errors_test(&burst, successes, &check)));
    }
    assert_promtool_passes_with(json!({"tests": tests}), &[error_alerts().0]);
}

#[test]
fn lasting_errors_fire_every_error_alert() {
    let (rules, names) = error_alerts();
    let samples: Vec<Value> = names
        .iter()
        .map(|name| json!({"labels": format!("{{alertname={name:?}}}"), "value": 1}))
        .collect();
    let check = json!({
        "expr": r#"count by (alertname) (ALERTS{alertstate="firing"})"#,
        "eval_time": "20m",
        "exp_samples": samples,
    });

    // A request whose gate cannot be opened is retried after a backoff of two minutes.
    let tests = [1, 3].map(|interval_minutes| {
        let counts = (0..=20).map(|minute| (minute / interval_minutes).to_string());
        errors_test(&Vec::from_iter(counts).join(" "), "0+1x20", &check)
    });
    assert_promtool_passes_with(json!({"tests": tests}), &[rules]);
}

#[test]
fn documented_query_returns_slot_hours_per_team() {
    let section = read_page("docs/monitoring.md").section("Slot-hours per team");
    let held = |name: &str, team: &str, pod: &str, values: &str| {
        let limit = format!(r#"kind="limit",namespace="licences",name="{name}""#);
        let series =
            format!(r#"sluice_slots_held{{{limit},holder_namespace="{team}",pod="{pod}"}}"#);
        json!({"series": series, "values": values})
    };
    let hours = |team: &str, value: u32| json!({"labels": format!(r#"{{holder_namespace="{team}"}}"#), "value": value});

    let tests = json!({"tests": [{
        "name": "vision holds 30 slots for two hours, and two leaders overlap; interns holds 4 for 30 minutes",
        "interval": "30s",
        "input_series": [
            held("matlab", "vision", "a", "30x129 stale"),
            held("matlab", "vision", "b", "_x120 30x119 stale"),
            held("matlab", "interns", "a", "_x20 4x59 stale"),
            held("ansys", "vision", "a", "9x400"),
        ],
        "promql_expr_test": [{
            "expr": section.blocks("promql").next().unwrap(),
            "eval_time": "10h",
            "exp_samples": [hours("vision", 60), hours("interns", 2)],
        }],
    }]});
    assert_promtool_passes_with(tests, &[]);
}

#[test]
fn documented_rule_fires_only_for_a_long_wait_for_its_limit() {
    let section = read_page("docs/monitoring.md").section("Alert on a long wait");
    let rule: Value = serde_yaml::from_str(section.blocks("yaml").next().unwrap()).unwrap();
    let oldest = |labels: &str, values: &str| {
        let series = format!("sluice_oldest_request_timestamp_seconds{{{labels}}}");
        json!({"series": series, "values": values})
    };
    let firing_at = |time: &str, is_firing: bool| {
        let labels = r#"{name="matlab",namespace="research",severity="warning"}"#;
        json!({
            "expr": r#"count by (namespace, name, severity) (ALERTS{alertstate="firing"})"#,
            "eval_time": time,
            "exp_samples": Vec::from_iter(is_firing.then(|| json!({"labels": labels, "value": 1}))),
        })
    };
    let matlab = r#"kind="limit",namespace="research",name="matlab""#;

    let tests = json!({"tests": [
        {
            "name": "a request waits for an hour, with a failover after 40 minutes",
            "interval": "1m",
            "input_series": [
                oldest(&format!(r#"{matlab},pod="a""#), "0x40 stale"),
                oldest(&format!(r#"{matlab},pod="b""#), "_x43 0x17 stale"),
            ],
            "promql_expr_test": [
                firing_at("29m", false), firing_at("31m", true), firing_at("42m", true),
                firing_at("60m", true), firing_at("70m", false),
            ],
        },
        {
            "name": "its queue moves, and only other objects have long waits",
            "interval": "1m",
            "input_series": [
                oldest(matlab, "0+50x120"),
                oldest(r#"kind="limit",namespace="research",name="gpu""#, "0x120"),
                oldest(r#"kind="limit",namespace="other",name="matlab""#, "0x120"),
                oldest(r#"kind="lock",namespace="research",name="matlab""#, "0x120"),
            ],
            "promql_expr_test": [firing_at("120m", false)],
        },
    ]});
    assert_promtool_passes_with(tests, &[rule["spec"].clone()]);
}

#[tokio::test]
async fn alert_tests_use_exported_series() {
    let fixture = fixture_with_all_series("exported").await;
    let files = [ALERT_TESTS, DASHBOARD_TESTS].map(read_yaml);
    let inputs = files.iter().flat_map(|it| it["tests"].as_array().unwrap());
    let inputs = inputs.flat_map(|it| it["input_series"].as_array().unwrap());
    let used: BTreeSet<_> = inputs
        .map(|it| series(it["series"].as_str().unwrap()))
        .collect();
    fixture
        .wait_for(
            "every series in the alert tests to be exported",
            async || {
                let text = fixture.controllers()[0].metrics();
                let lines = text.lines().filter(|it| it.starts_with("sluice_"));
                let exported: BTreeSet<_> = lines.map(series).collect();
                let missing: Vec<_> = used.difference(&exported).collect();
                if !missing.is_empty() {
                    eprintln!("not exported: {missing:?}");
                }
                missing.is_empty()
            },
        )
        .await;
    finish(fixture).await;
}

/// Returns every dashboard query, with its variables substituted, by its panel's title and its refId.
fn queries() -> BTreeMap<String, String> {
    let text = read_repository_file("charts/sluice/files/dashboard.json");
    let dashboard: Value = serde_json::from_str(&text).unwrap();
    let panels = dashboard["panels"].as_array().unwrap().iter();
    let inner = panels
        .clone()
        .flat_map(|it| it["panels"].as_array().into_iter().flatten());
    let mut queries = BTreeMap::new();
    for panel in panels.chain(inner) {
        for target in panel["targets"].as_array().into_iter().flatten() {
            let title = panel["title"].as_str().unwrap();
            let query = target["expr"].as_str().unwrap();
            let filled = query.replace("$namespace", ".*").replace("$name", ".*");
            let filled = filled.replace("$__rate_interval", "1m");
            let name = format!("{title} {}", target["refId"].as_str().unwrap());
            assert!(
                queries.insert(name, filled).is_none(),
                "{title} is ambiguous"
            );
        }
    }
    queries
}

#[test]
fn every_dashboard_query_has_the_expected_result() {
    let queries = queries();
    let mut untested: BTreeSet<&String> = queries.keys().collect();
    let mut tests = read_yaml(DASHBOARD_TESTS);
    for test in tests["tests"].as_array_mut().unwrap() {
        for case in test["promql_expr_test"].as_array_mut().unwrap() {
            let name = case["expr"].as_str().unwrap().to_owned();
            case["expr"] = json!(queries.get(&name).expect(&name));
            untested.remove(&name);
        }
    }

    assert!(untested.is_empty(), "{DASHBOARD_TESTS} lacks {untested:#?}");
    assert_promtool_passes_with(tests, &[]);
}

/// Grafana displays a panel's `noValue` when its query returns nothing.
#[test]
fn no_panel_displays_missing_data_as_zero() {
    let dashboard = read_yaml("charts/sluice/files/dashboard.json");
    for panel in dashboard["panels"].as_array().unwrap() {
        let placeholder = &panel["fieldConfig"]["defaults"]["noValue"];
        assert_ne!(placeholder, "0", "{}", panel["title"]);
    }
}

fn unix_seconds() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.unwrap().as_secs()
}

/// Returns the number of series in the Prometheus response, or an error if the query failed.
fn series_count(at: SocketAddr, query: &str, time: u64) -> Result<usize, String> {
    let encoded: String = query.bytes().map(|byte| format!("%{byte:02X}")).collect();
    let line = format!("GET /api/v1/query?time={time}&query={encoded}");
    let (_, _, body) =
        http_request(at, &line, &[("Host", "localhost")], "").map_err(|it| it.to_string())?;
    let response: Value = serde_json::from_str(&body).map_err(|_| body.clone())?;
    match response["data"]["result"].as_array() {
        Some(found) => Ok(found.len()),
        None => Err(body),
    }
}

#[tokio::test]
async fn every_dashboard_query_returns_data() {
    let fixture = fixture_with_all_series("dashboard").await;
    let folder = tempfile::tempdir().unwrap();
    let scraped = fixture.controllers()[0].metrics_address().to_string();
    let config = json!({
        "global": {"scrape_interval": "1s"},
        "scrape_configs": [{"job_name": "sluice", "honor_labels": true, "static_configs": [{"targets": [scraped]}]}],
    });
    let file = folder.path().join("prometheus.yml");
    std::fs::write(&file, config.to_string()).unwrap();
    let mut ports = Ports::new().unwrap();
    let address = ports.take_address().unwrap();
    let log = std::fs::File::create(folder.path().join("log")).unwrap();
    let _prometheus = Process::start(
        Command::new(tool("prometheus", PACKAGE))
            .arg(format!("--config.file={}", file.display()))
            .arg(format!(
                "--storage.tsdb.path={}",
                folder.path().join("data").display()
            ))
            .arg(format!("--web.listen-address={address}"))
            .stdout(Stdio::null())
            .stderr(log),
    );
    let queries = queries();
    assert!(queries.len() > 15, "{queries:#?}");
    let empty_queries = || {
        let now = unix_seconds();
        let is_empty = |(title, query): (&String, &String)| {
            let times = [now, now + STEP_SECONDS];
            let counts = times.map(|time| series_count(address, query, time));
            let found = counts
                .iter()
                .any(|it| it.as_ref().is_ok_and(|count| *count > 0));
            (!found).then(|| format!("{title}: {query}: {counts:?}"))
        };
        queries.iter().filter_map(is_empty).collect::<Vec<_>>()
    };
    // The quantiles need a grant and a release between two scrapes.
    let holds = "sluice_limit_hold_seconds_count{name=\"gpu\"}";
    fixture
        .wait_for("the first scrape", async || {
            series_count(address, holds, unix_seconds()) == Ok(1)
        })
        .await;
    fixture.pod("c").slots("gpu").create().await;
    fixture.terminate_pod("a").await;
    fixture.wait_for_granted("b").await;

    fixture
        .wait_for("every query to return data", async || {
            let left = empty_queries();
            if let Some(first) = left.first() {
                eprintln!("{} queries have no data, such as {first}", left.len());
            }
            left.is_empty()
        })
        .await;
    finish(fixture).await;
}
