//! Compares the data of `sluice ui` with the output of `limits`, `queue` and `why` in generated
//! clusters, at three permission levels, while pods are created, searched for and deleted.
//!
//! Also compares its counts with the gated pods: for the owner of the shared limits, after a rejected
//! patch, and without a controller.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use fastrand::Rng;
use futures::future::join_all;
use kube::ResourceExt as _;
use serde_json::{Value, json};
use sluice_testenv::Page;

use super::super::Differences;
use super::super::live::view;
use super::{Level, OURS, create_roles, start_system};
use crate::support::{Fixture, PodFacts as _, TestNamespace, run_async};

const SEEDS: [u64; 2] = [1, 2];
const ROUNDS: usize = 3;
const PODS_PER_ROUND: usize = 5;

/// A user's open page.
struct Session<'a> {
    team: &'a TestNamespace,
    level: Level,
    kubeconfig: PathBuf,
    page: Page,
}

fn command(team: &TestNamespace, kubeconfig: &Path, line: &str) -> Command {
    let mut command = team.bare_sluice_command(line);
    command.env("KUBECONFIG", kubeconfig);
    command
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text<'a>(object: &'a Value, field: &str) -> &'a str {
    object[field].as_str().unwrap()
}

fn number(object: &Value, field: &str) -> u64 {
    object[field].as_u64().unwrap()
}

/// Returns the words of an explanation, apart from ages such as `5s`, which differ between two reads.
fn without_ages(explanation: &str) -> Vec<&str> {
    let is_age = |word: &str| {
        word.starts_with(|first: char| first.is_ascii_digit())
            && word.trim_end_matches(':').ends_with(['s', 'm'])
    };
    explanation
        .split_whitespace()
        .filter(|word| !is_age(word))
        .collect()
}

impl<'a> Session<'a> {
    fn open(team: &'a TestNamespace, level: Level) -> Self {
        let kubeconfig = match level {
            Level::Administrator => team.plane().kubeconfig(),
            _ => team
                .plane()
                .kubeconfig_as(&format!("{level:?}"), &[])
                .unwrap(),
        };
        Self::open_with(team, level, kubeconfig)
    }

    fn open_with(team: &'a TestNamespace, level: Level, kubeconfig: PathBuf) -> Self {
        let line = format!("ui -n {}", team.namespace());
        let page = Page::open(&mut command(team, &kubeconfig, &line)).unwrap();
        Self {
            team,
            level,
            kubeconfig,
            page,
        }
    }

    async fn run(&self, line: &str) -> String {
        run_async(command(self.team, &self.kubeconfig, line))
            .await
            .stdout
    }

    /// Returns `null` if the command fails.
    async fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.run(&format!("{line} -o json")).await).unwrap_or_default()
    }

    /// Returns the number of the team's requests that the overview attributes to each limit or lock.
    async fn compare_overview(&self, gated: usize, found: &Differences) -> BTreeMap<String, u64> {
        let name = format!("overview as {:?}", self.level);
        let overview = view(&self.page, "").await;
        let in_rows: u64 = items(&overview["limits"])
            .map(|row| number(row, "blocked"))
            .sum();
        found.equal(&name, &overview["waiting"], &json!(gated));
        found.equal(
            &name,
            &json!(in_rows + number(&overview, "unqueued")),
            &json!(gated),
        );

        let mut listed: BTreeMap<&str, Value> = BTreeMap::new();
        let mut blocked = BTreeMap::new();
        for row in items(&overview["limits"]) {
            let namespace = text(row, "namespace");
            let path = format!("{}/{namespace}/{}", text(row, "kind"), text(row, "key"));
            if !listed.contains_key(namespace) {
                listed.insert(
                    namespace,
                    self.json(&format!("limits -n {namespace}")).await,
                );
            }
            let printed = items(&listed[namespace]["items"])
                .find(|item| item["kind"] == row["kind"] && item["key"] == row["key"]);
            self.compare_limit(&path, row, printed, found).await;
            blocked.insert(path, number(row, "blocked"));
        }
        blocked
    }

    async fn compare_limit(
        &self,
        path: &str,
        row: &Value,
        printed: Option<&Value>,
        found: &Differences,
    ) {
        let name = format!("{path} as {:?}", self.level);
        let shown = view(&self.page, path).await;
        let waiting = json!(number(row, "blocked") + number(row, "elsewhere"));
        found.equal(&name, &shown["blocked"], &waiting);
        found.equal(&name, &shown["state"], &row["state"]);
        let Some(printed) = printed else {
            found.equal(&name, &row["inUse"], &Value::Null);
            // The controller's event explains every wait for a limit that is not readable.
            if row["blocked"] != 0 {
                found.equal(&name, &row["reported"].is_string(), &true);
            }
            return;
        };

        found.equal(&name, &row["inUse"], &printed["inUse"]);
        found.equal(&name, &waiting, &printed["waiting"]);

        let key = format!("{}/{}", text(row, "namespace"), text(row, "key"));
        let flag = if row["kind"] == "lock" { "--lock" } else { "" };
        let queue = self
            .json(&format!("queue {flag} {key} -n {}", self.team.namespace()))
            .await;
        let of_command: Vec<_> = items(&queue["items"])
            .map(|item| (text(item, "name"), item["position"].as_u64()))
            .collect();
        let of_page: Vec<_> = items(&shown["queue"])
            .map(|row| {
                (
                    text(row, "name"),
                    row["place"].as_str().map(|place| place.parse().unwrap()),
                )
            })
            .collect();
        found.equal(&name, &of_page, &of_command);
    }

    async fn compare_pod(&self, pod: &str, found: &Differences) {
        let namespace = self.team.namespace();
        let shown = view(&self.page, &format!("pod/{namespace}/{pod}")).await;
        let copied: Vec<&str> = items(&shown["text"]).filter_map(Value::as_str).collect();
        let printed = self.run(&format!("why {pod} -n {namespace}")).await;

        let name = format!("pod {pod} as {:?}", self.level);
        found.equal(
            &name,
            &without_ages(&copied.join("\n")),
            &without_ages(&printed),
        );
        for line in items(&shown["lines"]).filter_map(Value::as_str) {
            found.contains(&name, &copied.join("\n"), line);
        }
    }

    /// Compares the overview and each limit's page with the gated pods of `namespaces`. Each pod must
    /// request one limit.
    async fn compare_counts(&self, namespaces: &[&TestNamespace], found: &Differences) {
        let mut gated: BTreeMap<String, u64> = BTreeMap::new();
        for namespace in namespaces {
            for pod in namespace.list_pods().await {
                if pod.is_gated() {
                    let key = pod.annotations()["sluice.dev/slots"].clone();
                    *gated.entry(key).or_default() += 1;
                }
            }
        }
        assert!(!gated.is_empty());

        let name = format!("counts of {} as {:?}", self.team.namespace(), self.level);
        let overview = view(&self.page, "").await;
        let rows = items(&overview["limits"]).filter(|row| row["blocked"] != 0);
        let rows = rows.map(|row| {
            let key = format!("{}/{}", text(row, "namespace"), text(row, "key"));
            (key, number(row, "blocked"))
        });
        found.equal(&name, &rows.collect(), &gated);
        found.equal(&name, &number(&overview, "waiting"), &gated.values().sum());
        for (key, count) in gated {
            if key.starts_with(&format!("{}/", self.team.namespace())) {
                let page = view(&self.page, &format!("limit/{key}")).await;
                // The page has no count until it has seen a new limit.
                found.equal(&format!("{name}, {key}"), &page["blocked"], &json!(count));
            }
        }
    }

    async fn find(&self, query: &str) -> Value {
        view(&self.page, &format!("find/{query}")).await
    }
}

/// A team, the namespace of the shared limits, and another team.
struct Cluster<'a> {
    team: &'a TestNamespace,
    owner: &'a TestNamespace,
    other: &'a TestNamespace,
    random: Rng,
}

impl Cluster<'_> {
    async fn create_limits(&mut self) {
        for (namespace, from) in [(self.team, "Same"), (self.owner, "All")] {
            let allowed = json!({"from": from});
            for name in ["db", "api", "gpu"] {
                let mode = if self.random.u8(..6) == 0 {
                    "Paused"
                } else {
                    "Active"
                };
                let slots = self.random.u8(1..3);
                let mut spec = json!({"slots": slots, "mode": mode, "allowedNamespaces": allowed});
                if name == "gpu" {
                    spec["perWorker"] = json!({});
                }
                namespace.create_limit(name, spec).await;
            }
            namespace
                .create_lock("db", json!({"allowedNamespaces": allowed}))
                .await;
        }
        self.owner
            .create_limit("private", json!({"slots": 1}))
            .await;
    }

    /// Creates a pod with one or two entries. Some are missing, too large, or lack their worker.
    async fn create_pod(&mut self, name: &str) {
        let is_own = self.random.u8(..4) > 0;
        let mut entries: BTreeMap<(&str, String), &str> = BTreeMap::new();
        for _ in 0..self.random.u8(1..3) {
            let is_shared = !is_own || self.random.bool();
            let prefix = if is_shared {
                format!("{}/", self.owner.namespace())
            } else {
                String::new()
            };
            let (annotation, key, amount) = match self.random.u8(..12) {
                0..4 => ("slots", "db", ""),
                4..6 => ("slots", "api", ""),
                6..8 => ("slots", "gpu", ""),
                8..10 => ("locks", "db", ""),
                10 => ("slots", "api", "=9"),
                _ => ("slots", "private", ""),
            };
            entries.insert((annotation, format!("{prefix}{key}")), amount);
        }

        let mut pod = if is_own { self.team } else { self.other }.pod(name);
        for annotation in ["slots", "locks"] {
            let list: Vec<String> = entries
                .iter()
                .filter(|((kind, _), _)| *kind == annotation)
                .map(|((_, key), amount)| format!("{key}{amount}"))
                .collect();
            if !list.is_empty() {
                pod = pod.annotation(&format!("sluice.dev/{annotation}"), &list.join(", "));
            }
        }
        if let Some(worker) = self
            .random
            .choice([Some("Node_A.eu"), Some("b"), Some("b"), None])
            .flatten()
        {
            pod = pod.worker(worker);
        }
        pod.create().await;
    }

    /// Searches for one of the team's pods in each session, and deletes it.
    async fn search_and_delete(
        &mut self,
        sessions: &[Session<'_>],
        round: usize,
        found: &Differences,
    ) {
        let pods = self.team.list_pods().await;
        let pod = self.random.choice(&pods).unwrap().name_any();
        for session in sessions {
            let is_finished = async || session.find(&pod).await["pending"] == false;
            self.team.wait_for("the search", is_finished).await;
        }
        self.team.delete_pod(&pod).await;
        self.team.wait_for_pod_deleted(&pod).await;

        // One watch delivers the deletion before the next pod, so no copy can have expired by then.
        let next = format!("next-{round}-pod");
        self.team.pod(&next).slots("db").create().await;
        for session in sessions {
            let has_next = async || session.find("pod").await.to_string().contains(&next);
            self.team.wait_for("the next pod", has_next).await;
            let results = session.find("pod").await.to_string();
            found.mentions("search", &results, &format!("\"{pod}\""), false);
        }
    }

    /// Retries each pod separately, because a page loads its advice only once it is open.
    async fn compare_pods(&self, sessions: &[Session<'_>], found: &Differences) {
        for pod in self.team.list_pods().await {
            let name = pod.name_any();
            let comparisons = sessions.iter().map(async |session| {
                found
                    .eventually(async |found| session.compare_pod(&name, found).await)
                    .await;
            });
            join_all(comparisons).await;
        }
    }

    /// Replaces all pods with ones that each request one shared limit, and compares the page of its owner.
    async fn compare_owner(&mut self, found: &Differences) {
        for namespace in [self.team, self.other] {
            namespace.run_kubectl("delete pods --all");
        }
        let owner = self.owner.namespace();
        for number in 0..10 {
            let namespace = self.random.choice([self.team, self.other]).unwrap();
            let limit = self.random.choice(["db", "api", "gpu"]).unwrap();
            let pod = namespace.pod(&format!("shared-{number}")).worker("b");
            pod.slots(&format!("{owner}/{limit}")).create().await;
        }

        self.owner.run_kubectl(&format!(
            "create role edit --verb=get,list,watch --resource=pods,events,jobs,{OURS}"
        ));
        self.owner
            .run_kubectl("create rolebinding edit --role=edit --user=Owner");
        let kubeconfig = self.owner.plane().kubeconfig_as("Owner", &[]).unwrap();
        let session = Session::open_with(self.owner, Level::Member, kubeconfig);
        let requesters = [self.team, self.other];
        found
            .eventually(async |found| session.compare_counts(&requesters, found).await)
            .await;
    }

    /// Requires that the page and `queue` put a pod first that has raised its own priority.
    async fn compare_urgent_pod(&self, sessions: &[Session<'_>], found: &Differences) {
        let key = format!("{}/ordered", self.team.namespace());
        self.team.create_limit("ordered", json!({"slots": 1})).await;
        self.team.create_granted_pod("holder", &key).await;
        self.team.pod("routine").slots(&key).create().await;
        let urgent = self.team.pod("urgent").slots(&key);
        urgent.annotation("sluice.dev/priority", "5").create().await;

        for session in sessions {
            let compare = async |found: &Differences| {
                let page = view(&session.page, &format!("limit/{key}")).await;
                let queue = session
                    .json(&format!("queue {key} -n {}", self.team.namespace()))
                    .await;
                let name = format!("first request as {:?}", session.level);
                found.equal(&name, &page["queue"][0]["name"], &json!("urgent"));
                found.equal(&name, &queue["items"][0]["name"], &json!("urgent"));
                found.mentions(&name, &queue["notes"].to_string(), "--max-priority", false);
            };
            found.eventually(compare).await;
        }
    }

    /// Creates a pod whose slots are free, but whose opening patch a policy rejects.
    async fn create_rejected_pod(&self) {
        let policy = "object.metadata.name != 'rejected' || has(object.spec.schedulingGates)";
        let policy = format!("object.metadata.name != 'holder' && ({policy})");
        self.team.create_edit_policy("holder", &policy, "no").await;

        self.team.create_limit("spare", json!({"slots": 3})).await;
        let key = format!("{}/spare", self.team.namespace());
        self.team.pod("rejected").slots(&key).create().await;
        self.team.wait_for_event("rejected", "RevealRefused").await;
    }

    async fn compare_counts(&self, sessions: &[Session<'_>], found: &Differences) {
        for session in sessions {
            found
                .eventually(async |found| session.compare_counts(&[self.team], found).await)
                .await;
        }
    }

    async fn compare_overviews(&self, sessions: &[Session<'_>], found: &Differences) {
        let pods = self.team.list_pods().await;
        let gated = pods.iter().filter(|pod| pod.is_gated()).count();
        let overviews = sessions.iter().map(async |session| {
            let mut blocked = session.compare_overview(gated, found).await;
            blocked.retain(|_, count| *count > 0);
            blocked
        });

        let overviews = join_all(overviews).await;
        for (session, blocked) in sessions.iter().zip(&overviews) {
            found.equal(
                &format!("blocking limits as {:?}", session.level),
                blocked,
                &overviews[0],
            );
        }
    }
}

#[tokio::test]
async fn page_agrees_with_the_commands_in_generated_clusters() {
    let system = start_system().await;
    let builder = Fixture::builder("generated").beside(&system).controllers(0);
    let fixture = builder.namespaces(3 * SEEDS.len()).start().await;

    for (index, seed) in SEEDS.into_iter().enumerate() {
        let [team, owner, other] =
            [0, 1, 2].map(|offset| fixture.nth_namespace(3 * index + offset));
        let random = Rng::with_seed(seed);
        let mut cluster = Cluster {
            team,
            owner,
            other,
            random,
        };
        cluster.create_limits().await;
        create_roles(team, owner);
        let sessions = [Level::Administrator, Level::Viewer, Level::Member]
            .map(|level| Session::open(team, level));

        for round in 0..ROUNDS {
            let found = Differences::default();
            for number in 0..PODS_PER_ROUND {
                cluster.create_pod(&format!("pod-{round}-{number}")).await;
            }
            cluster.search_and_delete(&sessions, round, &found).await;
            found
                .eventually(async |found| cluster.compare_overviews(&sessions, found).await)
                .await;
            cluster.compare_pods(&sessions, &found).await;

            let found = found.0.into_inner().unwrap();
            assert!(
                found.is_empty(),
                "seed {seed}, round {round}:\n{}",
                found.join("\n")
            );
        }

        let found = Differences::default();
        cluster.compare_owner(&found).await;
        if index == SEEDS.len() - 1 {
            cluster.compare_urgent_pod(&sessions, &found).await;
            cluster.create_rejected_pod().await;
            cluster.compare_counts(&sessions, &found).await;

            system.kill_controllers();
            for name in ["first", "second", "third", "fourth"] {
                let key = format!("{}/spare", team.namespace());
                team.pod(name).slots(&key).create().await;
            }
            cluster.compare_counts(&sessions, &found).await;
        }
        let found = found.0.into_inner().unwrap();
        assert!(found.is_empty(), "seed {seed}:\n{}", found.join("\n"));
    }
}
