//! Compares the answers that a team gets about shared limits, at each permission level.
//!
//! [`team`] has the situations, and their reasons according to the manual. Every user must get those
//! reasons and the same problems, and no advice that an administrator does not get.

mod browser;
mod generated;
mod team;

use std::path::PathBuf;
use std::process::Command;

use futures::future::join_all;
use serde_json::{Value, json};
use sluice_testenv::Page;

use super::Differences;
use super::live::{Top, view};
use crate::support::{Fixture, Output, TestNamespace, run_async};
use team::{Cluster, FOREIGN_HOLDER, REQUESTED, UNREQUESTED, WAITS};

const OURS: &str = "concurrencylimits.sluice.dev,locks.sluice.dev,slotclaims.sluice.dev";
/// Advice that would bypass a shared limit, or stop work that is waiting normally.
const HARMFUL: [&str; 6] = [
    "create it",
    "sluice create",
    "--create",
    "if-missing",
    "delete Job",
    "kubectl delete job",
];
const ABOUT_PERMISSIONS: [&str; 2] = ["permission denied", "sluice-viewer"];

/// The permission levels, from the lowest to the highest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Level {
    /// Only `sluice-claimer`, as a script has it.
    Claimer,
    /// Also the reading permissions of `edit`.
    Member,
    /// Also `sluice-viewer` in the namespace of the limits.
    Viewer,
    Administrator,
}

struct User<'a> {
    cluster: &'a Cluster<'a>,
    level: Level,
    kubeconfig: PathBuf,
}

fn create_roles(team: &TestNamespace, owner: &TestNamespace) {
    let workloads = "pods,events,namespaces,deployments,replicasets,jobs,cronjobs";
    for role in [
        format!("edit --verb=get,list,watch --resource={workloads},{OURS}"),
        "claims --verb=get,list,watch,create,patch,delete --resource=slotclaims.sluice.dev".into(),
        "limits --verb=get,list --resource=concurrencylimits.sluice.dev,locks.sluice.dev".into(),
    ] {
        team.run_kubectl(&format!("create role {role}"));
    }
    owner.run_kubectl(&format!(
        "create role viewer --verb=get,list,watch --resource={OURS}"
    ));

    let users = "--user=Claimer --user=Member --user=Viewer";
    team.run_kubectl(&format!("create rolebinding claims --role=claims {users}"));
    team.run_kubectl(&format!("create rolebinding limits --role=limits {users}"));
    team.run_kubectl("create rolebinding edit --role=edit --user=Member --user=Viewer");
    owner.run_kubectl("create rolebinding viewer --role=viewer --user=Viewer");
}

impl<'a> User<'a> {
    fn new(cluster: &'a Cluster<'a>, level: Level) -> Self {
        let plane = cluster.team.plane();
        let kubeconfig = match level {
            Level::Administrator => plane.kubeconfig().to_owned(),
            _ => plane.kubeconfig_as(&format!("{level:?}"), &[]).unwrap(),
        };
        Self {
            cluster,
            level,
            kubeconfig,
        }
    }

    fn reads_limits(&self) -> bool {
        self.level >= Level::Viewer
    }

    fn command(&self, line: &str) -> Command {
        let mut command = self.cluster.team.sluice_command(line);
        command.env("KUBECONFIG", &self.kubeconfig);
        command
    }

    async fn run(&self, line: &str) -> Output {
        run_async(self.command(line)).await
    }

    async fn json(&self, line: &str) -> (Option<i32>, Value) {
        let output = self.run(&format!("{line} -o json")).await;
        let json = serde_json::from_str(&output.stdout).expect(&output.stderr);
        (output.code, json)
    }

    fn name(&self, command: &str) -> String {
        format!("{command} as {:?}", self.level)
    }

    /// Requires that an output has no harmful advice, and reveals no more than the user may read.
    fn compare_harmless(&self, name: &str, text: &str, found: &Differences) {
        for advice in HARMFUL {
            found.mentions(name, text, advice, false);
        }
        if !self.reads_limits() {
            found.mentions(name, text, FOREIGN_HOLDER, false);
        }
    }

    /// Returns the parts of each problem that `check`, `ui` and `top` must list.
    fn problems(&self) -> Vec<[String; 2]> {
        let prefix = format!("write {}", self.cluster.shared("matlab"));
        let typo = format!("did you mean {}?", self.cluster.shared("matlab"));
        let mut problems = vec![
            ["2 pods and claims in", "requested 5 slots"],
            ["/misspelt", &typo],
            ["/no-prefix", &prefix],
            ["/paused", "is paused"],
            ["/excluded", "/private"],
            ["/checkout", "is deadlocked"],
        ];
        if self.reads_limits() {
            problems.push(["/crashing", "CrashLoopBackOff"]);
        } else {
            problems.push(["/only-timeout", "is full"]);
        }
        problems
            .iter()
            .map(|parts| parts.map(str::to_owned))
            .collect()
    }

    fn compare_problems(&self, name: &str, listed: &[String], found: &Differences) {
        let expected = self.problems();
        for parts in &expected {
            let is_match = |problem: &String| parts.iter().all(|part| problem.contains(part));
            if !listed.iter().any(is_match) {
                found.add(format!("{name}: no problem has {parts:?}"));
            }
        }
        if listed.len() != expected.len() {
            found.add(format!("{name}: unexpected problems in {listed:#?}"));
        }
        self.compare_harmless(name, &listed.concat(), found);
    }

    async fn compare_why(&self, found: &Differences) {
        for wait in &WAITS {
            let line = format!("why {}", wait.subject);
            let name = self.name(&line);
            let (_, why) = self.json(&line).await;
            let reason = wait.without_limit.filter(|_| !self.reads_limits());
            let reason = reason.unwrap_or(wait.reason);
            found.equal(&name, &why["state"].as_str(), &Some("Waiting"));
            found.equal(&name, &why["reason"].as_str(), &Some(reason));

            let message = format!("{} {}", why["message"], why["command"]);
            self.compare_harmless(&name, &message, found);
            found.contains(&name, &message, self.cluster.owner.namespace());
            found.mentions(&name, &message, "controller log", false);
            let is_edited = wait.subject == "report-run";
            found.mentions(&name, &message, "current template of CronJob", is_edited);
            let is_unexplained = reason == "LimitNotReadable";
            let is_about_permissions = ABOUT_PERMISSIONS
                .iter()
                .any(|words| message.contains(words));
            found.equal(
                &format!("{name}, {message}"),
                &is_about_permissions,
                &is_unexplained,
            );
            let is_missing = reason == "LimitNotFound";
            found.mentions(&name, &message, "does not exist", is_missing);

            let repeats_event = match self.level {
                Level::Administrator => false,
                Level::Viewer => is_missing || reason == "SlotsReserved",
                Level::Member | Level::Claimer => !is_unexplained,
            };
            found.mentions(&name, &message, " ago)", repeats_event);
        }
    }

    async fn compare_commands_that_take_the_limit(&self, found: &Differences) {
        let matlab = self.cluster.shared("matlab");
        for command in ["get", "holders", "queue", "why"] {
            let name = self.name(command);
            let output = self.run(&format!("{command} {matlab}")).await;
            found.equal(&name, &(output.code == Some(0)), &self.reads_limits());
            found.mentions(&name, &output.stderr, "sluice-viewer", !self.reads_limits());

            // The prefix is missing, and no request names this lock.
            let output = self.run(&format!("{command} lock/deploy")).await;
            found.contains(&name, &output.stderr, "does not exist");
            self.compare_harmless(&name, &output.stderr, found);
        }

        let pod = format!("why {}/plain-1", self.cluster.team.namespace());
        for line in [pod.as_str(), "why service/agent"] {
            found.equal(&self.name(line), &self.run(line).await.code, &Some(2));
        }

        if self.reads_limits() {
            let wide = self.cluster.shared("wide");
            let (_, queue) = self.json(&format!("queue {wide}")).await;
            let rows = queue["items"].as_array().unwrap().iter();
            let reserved = rows.filter(|row| row["reason"] == "SlotsReserved");
            found.equal(&self.name("queue"), &reserved.count(), &3);
        }
    }

    async fn compare_check(&self, found: &Differences) {
        let name = self.name("check");
        let (code, check) = self.json("check").await;
        if self.level < Level::Administrator {
            found.equal(&name, &code, &Some(0));
            found.mentions(&name, &check.to_string(), "install the chart", false);
            found.mentions(&name, &check.to_string(), UNREQUESTED, false);
            found.contains(&name, &check.to_string(), "is the leader");
        }

        let findings = check["items"].as_array().unwrap().iter();
        let warnings = findings.filter(|finding| finding["result"] == "warning");
        let warnings: Vec<String> = warnings.map(Value::to_string).collect();
        self.compare_problems(&name, &warnings, found);
        let timeouts = warnings.concat();
        let words = "only-timeout has waited past its timeout";
        found.mentions(&name, &timeouts, words, !self.reads_limits());
    }

    async fn compare_ui(&self, page: &Page, found: &Differences) {
        let name = self.name("ui");
        let overview = view(page, "").await;
        found.equal(&name, &overview["waiting"], &json!(WAITS.len()));
        found.equal(&name, &overview["create"], &Value::Null);
        let problems = overview["trouble"].as_array().unwrap().iter();
        let problems: Vec<String> = problems.map(Value::to_string).collect();
        self.compare_problems(&name, &problems, found);

        let rows = overview["limits"].as_array().unwrap();
        let row = |key: &str| rows.iter().find(|row| row["key"] == key);
        for key in REQUESTED {
            let has_usage = row(key).map(|row| row["inUse"].is_u64());
            found.equal(
                &format!("{name}, {key}"),
                &has_usage,
                &Some(self.reads_limits()),
            );
        }
        found.equal(&name, &row(UNREQUESTED), &None);
        let waiting = row("wide").map(|row| json!([row["blocked"], row["elsewhere"]]));
        let elsewhere = u64::from(self.reads_limits());
        found.equal(&name, &waiting, &Some(json!([3, elsewhere])));
        found.equal(&name, &row("matlba"), &None);
        if self.reads_limits() {
            found.equal(
                &name,
                &row("deploy").map(|row| &row["tone"]),
                &Some(&json!("bad")),
            );
        }

        let search = view(page, "find/plain").await.to_string();
        found.equal(&name, &search.matches("is full").count(), &3);
        for words in ABOUT_PERMISSIONS {
            found.mentions(&name, &search, words, false);
        }

        let matlab = format!("limit/{}", self.cluster.shared("matlab"));
        let limit = view(page, &matlab).await;
        found.contains(&name, &limit["queue"].to_string(), "plain-3");
        found.mentions(
            &name,
            &limit.to_string(),
            FOREIGN_HOLDER,
            self.reads_limits(),
        );
        found.mentions(
            &name,
            &limit["message"].to_string(),
            "sluice-viewer",
            !self.reads_limits(),
        );
    }

    fn compare_top(&self, top: &Top, found: &Differences) {
        let name = self.name("top");
        let screen = top.screen().join("\n");
        found.contains(&name, &screen, &format!("{} waiting", WAITS.len()));
        // Three problems have a line.
        let more = format!("and {} more", self.problems().len() - 3);
        found.contains(&name, &screen, &more);
        for key in REQUESTED {
            found.contains(&name, &screen, &format!("{key} "));
        }
        self.compare_harmless(&name, &screen, found);
    }

    async fn compare_overviews(&self, found: &Differences) {
        let page = Page::open(&mut self.command("ui")).unwrap();
        let top = Top::start(self.cluster.team.namespace(), &self.kubeconfig);
        // A rollout is inspected once its pod has waited for ten seconds.
        let compare = async |found: &Differences| {
            self.compare_ui(&page, found).await;
            self.compare_top(&top, found);
        };
        found.eventually(compare).await;
        top.quit();
        found
            .eventually(async |found| self.compare_check(found).await)
            .await;
    }

    /// Requires the exit code and the cause of a script. The commands that time out run concurrently.
    async fn compare_script(&self, line: String, code: i32, cause: &str, found: &Differences) {
        let name = self.name(&line);
        let output = self.run(&line).await;
        found.equal(&name, &output.code, &Some(code));
        found.contains(&name, output.stderr.lines().last().unwrap_or(""), cause);
        self.compare_harmless(&name, &output.stderr, found);
        for words in ABOUT_PERMISSIONS {
            found.mentions(&name, &output.stderr, words, false);
        }
    }

    async fn compare_scripts(&self, found: &Differences) {
        let [matlab, deploy, gpu] =
            ["matlab", "deploy", "gpu"].map(|name| self.cluster.shared(name));
        let full = "2 of 2 slots are held";
        let scripts = [
            (
                "run --slots matlab -- true".to_owned(),
                123,
                matlab.as_str(),
            ),
            ("lock deploy -- true".to_owned(), 123, &deploy),
            ("hold matlab --for 1h".to_owned(), 123, &matlab),
            (
                format!("run --slots {matlab} --timeout 6s -- true"),
                124,
                full,
            ),
            (
                format!("lock {deploy} --timeout 6s -- true"),
                124,
                "crashing",
            ),
            (format!("hold {matlab} --for 1h --timeout 6s"), 124, full),
        ];
        let scripts =
            scripts.map(|(line, code, cause)| self.compare_script(line, code, cause, found));
        join_all(scripts).await;

        let name = self.name("run with SLUICE_WORKER");
        let mut command = self.command(&format!("run --slots {gpu} -- true"));
        command.env("SLUICE_WORKER", "w1");
        let output = run_async(command).await;
        found.equal(&name, &(output.code == Some(0)), &self.reads_limits());
        found.mentions(&name, &output.stderr, "--worker w1", !self.reads_limits());
        found.mentions(&name, &output.stderr, "set SLUICE_WORKER", false);

        // The controller has searched all namespaces, so a newcomer gets the advice to create it.
        let output = self.run("lock first-lock -- true").await;
        found.contains(&self.name("lock"), &output.stderr, "add --create");
    }

    async fn compare_outage(&self, found: &Differences) {
        let outage = "no leader is elected";
        let (code, check) = self.json("check").await;
        found.equal(&self.name("check"), &code, &Some(1));
        found.contains(&self.name("check"), &check.to_string(), outage);

        let mut lines = vec!["why plain-1".to_owned(), "limits".to_owned()];
        let queue = format!("queue {}", self.cluster.shared("matlab"));
        lines.extend(self.reads_limits().then_some(queue));
        for line in lines {
            found.contains(&self.name(&line), &self.run(&line).await.text(), outage);
        }

        let top = Top::start(self.cluster.team.namespace(), &self.kubeconfig);
        let compare = async |found: &Differences| {
            found.contains(&self.name("top"), &top.screen().join("\n"), outage);
        };
        found.eventually(compare).await;
        top.quit();
    }
}

/// Starts a controller whose Lease is where the chart puts it, and is readable by every user.
async fn start_system() -> Fixture {
    let system = Fixture::builder("sluice-system").without_suffix();
    let system = system
        .everywhere()
        .leader_election()
        .flag("--lease-namespace=sluice-system")
        .flag("--lease-name=sluice")
        .flag("--max-priority=10");
    let system = system.on_api_server().await.start().await;
    system.run_kubectl("create role lease --verb=get --resource=leases");
    system.run_kubectl("create rolebinding lease --role=lease --group=system:authenticated");
    system
}

#[tokio::test]
async fn team_gets_the_same_answers_at_every_permission_level() {
    let system = start_system().await;
    let teams = Fixture::builder("member").beside(&system).controllers(0);
    let teams = teams.namespaces(3).start().await;
    let cluster = Cluster::create(&teams).await;
    create_roles(cluster.team, cluster.owner);
    let levels = [
        Level::Claimer,
        Level::Member,
        Level::Viewer,
        Level::Administrator,
    ];
    let users = levels.map(|level| User::new(&cluster, level));
    let [_, member, viewer, _] = &users;

    let found = Differences::default();
    let read = async |user: &User| {
        user.compare_why(&found).await;
        user.compare_commands_that_take_the_limit(&found).await;
        user.compare_overviews(&found).await;
    };
    join_all(users[1..].iter().map(read)).await;
    // On a slow machine, the scripts of all users at once exceed their timeouts before they queue.
    for user in &users {
        user.compare_scripts(&found).await;
    }

    // A team without limits of its own is not told to create its first.
    cluster.team.delete_limit("cache").await;
    let limits = member.run("limits").await.text();
    found.contains("limits", &limits, cluster.owner.namespace());
    member.compare_harmless("limits", &limits, &found);

    system.kill_controllers();
    let has_expired = async || member.json("why plain-1").await.1["reason"] == "NoController";
    teams.wait_for("the Lease to expire", has_expired).await;
    // The server's clock has whole seconds, so a command may consider the Lease valid for one more.
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    tokio::join!(member.compare_outage(&found), viewer.compare_outage(&found));

    let found = found.0.into_inner().unwrap();
    assert!(found.is_empty(), "{}", found.join("\n"));
}
