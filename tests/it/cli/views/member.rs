//! Runs each reading command as a user who has only one namespace, and whose limit is in another.

use std::path::PathBuf;
use std::process::Command;

use serde_json::{Value, json};
use sluice_testenv::Page;

use super::Differences;
use super::live::{Top, view};
use crate::support::{Fixture, Output, TestNamespace, run_async};

/// The state of the cluster, and what each command must report about the pod `mine`.
struct Row {
    /// The limit that the pod requests.
    limit: &'static str,
    reason: &'static str,
    /// A part of the problem that the overviews list, if there is one.
    problem: Option<&'static str>,
}

#[rustfmt::skip]
const ROWS: [Row; 3] = [
    Row { limit: "matlab", reason: "WaitingForSlots", problem: None },
    Row { limit: "typo", reason: "LimitNotFound", problem: Some("typo does not exist") },
    Row { limit: "paused", reason: "LimitPaused", problem: Some("paused is paused") },
];

struct Member<'a> {
    team: &'a TestNamespace,
    kubeconfig: PathBuf,
    /// The limit, with its namespace.
    limit: String,
    row: &'a Row,
    /// Whether the user has `sluice-viewer` in the limit's namespace.
    is_viewer: bool,
}

impl<'a> Member<'a> {
    async fn create(
        team: &'a TestNamespace,
        owner: &TestNamespace,
        row: &'a Row,
        is_viewer: bool,
    ) -> Self {
        // The reading permissions of `edit`, into which the chart aggregates `sluice-viewer`.
        let rules = json!([{"apiGroups": ["", "apps", "batch", "sluice.dev"], "resources": ["*"], "verbs": ["get", "list", "watch"]}]);
        let kubeconfig = team.create_user_with_rules(rules).await;
        if is_viewer {
            let user = format!("{}-user", team.namespace());
            owner.run_kubectl(&format!(
                "create rolebinding {user} --role=viewer --user={user}"
            ));
        }

        let limit = format!("{}/{}", owner.namespace(), row.limit);
        team.pod("mine").slots(&limit).create().await;
        team.wait_for_event("mine", row.reason).await;
        Self {
            team,
            kubeconfig,
            limit,
            row,
            is_viewer,
        }
    }

    fn command(&self, line: &str) -> Command {
        let mut command = self.team.sluice_command(line);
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
        format!(
            "{command} for {} (viewer: {})",
            self.row.limit, self.is_viewer
        )
    }

    async fn compare_why(&self, found: &Differences) {
        let name = self.name("why");
        let (_, why) = self.json("why mine").await;
        found.equal(&name, &why["reason"].as_str(), &Some(self.row.reason));
        found.equal(&name, &why["notes"].as_array().map(Vec::len), &Some(1));

        // Only the controller knows whether a missing limit exists elsewhere.
        let repeats_event = !self.is_viewer || self.row.limit == "typo";
        found.mentions(&name, &why["message"].to_string(), "s ago)", repeats_event);
    }

    async fn compare_commands_that_take_the_limit(&self, found: &Differences) {
        for command in ["get", "holders", "queue"] {
            let name = self.name(command);
            let output = self.run(&format!("{command} {}", self.limit)).await;
            let is_answered = self.is_viewer && (self.row.limit != "typo" || command == "queue");
            found.equal(&name, &(output.code == Some(0)), &is_answered);
            found.mentions(&name, &output.stderr, "sluice-viewer", !self.is_viewer);
        }
    }

    async fn compare_check(&self, found: &Differences) {
        let name = self.name("check");
        let (code, check) = self.json("check").await;
        found.equal(&name, &code, &Some(0));
        found.mentions(&name, &check.to_string(), "install the chart", false);
        found.contains(&name, &check.to_string(), "is the leader");

        let findings = check["items"].as_array().unwrap().iter();
        let warnings = findings.filter(|finding| finding["result"] == "warning");
        let warnings = json!(warnings.collect::<Vec<_>>()).to_string();
        found.contains(&name, &warnings, self.row.problem.unwrap_or("[]"));
    }

    async fn compare_overviews(&self, found: &Differences) {
        let page = Page::open(&mut self.command("ui")).unwrap();
        let top = Top::start(self.team.namespace(), &self.kubeconfig);
        let compare = async |found: &Differences| {
            let overview = view(&page, "").await;
            let problems = overview["trouble"].to_string();
            found.equal(&self.name("ui"), &overview["waiting"], &json!(1));
            found.equal(&self.name("ui"), &overview["create"], &Value::Null);
            found.contains(
                &self.name("ui"),
                &problems,
                self.row.problem.unwrap_or("[]"),
            );

            let screen = top.screen().join("\n");
            found.contains(&self.name("top"), &screen, "1 waiting");
            found.mentions(
                &self.name("top"),
                &screen,
                "/mine",
                self.row.problem.is_some(),
            );
        };
        found.eventually(compare).await;
        top.quit();
    }

    async fn compare_outage(&self, found: &Differences) {
        let outage = "no leader is elected";
        let (code, check) = self.json("check").await;
        found.equal(&self.name("check"), &code, &Some(1));
        found.contains(&self.name("check"), &check.to_string(), outage);

        let mut lines = vec!["why mine".to_owned(), "limits".to_owned()];
        lines.extend(self.is_viewer.then(|| format!("queue {}", self.limit)));
        for line in lines {
            found.contains(&self.name(&line), &self.run(&line).await.text(), outage);
        }

        let top = Top::start(self.team.namespace(), &self.kubeconfig);
        let compare = async |found: &Differences| {
            found.contains(&self.name("top"), &top.screen().join("\n"), outage);
        };
        found.eventually(compare).await;
        top.quit();
    }
}

#[tokio::test]
async fn every_diagnostic_works_with_one_namespace() {
    let system = Fixture::builder("sluice-system").without_suffix();
    let system = system
        .everywhere()
        .leader_election()
        .flag("--lease-namespace=sluice-system")
        .flag("--lease-name=sluice");
    let system = system.on_api_server().await.start().await;
    system.run_kubectl("create role lease --verb=get --resource=leases");
    system.run_kubectl("create rolebinding lease --role=lease --group=system:authenticated");

    let teams = Fixture::builder("member").beside(&system).controllers(0);
    let teams = teams.namespaces(2 * ROWS.len() + 1).start().await;
    let owner = teams.nth_namespace(2 * ROWS.len());
    let ours = "concurrencylimits.sluice.dev,locks.sluice.dev,slotclaims.sluice.dev";
    owner.run_kubectl(&format!(
        "create role viewer --verb=get,list,watch --resource={ours}"
    ));
    for (name, mode) in [("matlab", "Active"), ("paused", "Paused")] {
        let spec = json!({"slots": 1, "mode": mode, "allowedNamespaces": {"from": "All"}});
        owner.create_limit(name, spec).await;
    }
    owner.create_granted_pod("holder", "matlab").await;

    let rows = ROWS.iter().flat_map(|row| [(row, false), (row, true)]);
    let members = rows.enumerate().map(|(index, (row, is_viewer))| {
        Member::create(teams.nth_namespace(index), owner, row, is_viewer)
    });
    let members = futures::future::join_all(members).await;

    let found = Differences::default();
    for member in &members {
        member.compare_why(&found).await;
        member.compare_commands_that_take_the_limit(&found).await;
        member.compare_check(&found).await;
        member.compare_overviews(&found).await;
    }

    system.kill_controllers();
    let has_expired = async || members[0].json("why mine").await.1["reason"] == "NoController";
    teams.wait_for("the Lease to expire", has_expired).await;
    // The server's clock has whole seconds, so a command may consider the Lease valid for one more.
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    for member in &members[..2] {
        member.compare_outage(&found).await;
    }

    let found = found.0.into_inner().unwrap();
    assert!(found.is_empty(), "{}", found.join("\n"));
}
