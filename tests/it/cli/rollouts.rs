//! Runs a table of rollouts with the real Deployment controller, and polls `sluice check`.
//!
//! A rollout that finishes unaided is never reported. Any other is, and each advised command
//! finishes it.

use std::cell::RefCell;
use std::time::Duration;

use futures::future::join_all;
use k8s_openapi::api::apps::v1::Deployment;
use kube::Api;
use serde_json::{Value, json};
use sluice_testenv::{INIT_FOR, STOP_AFTER};

use crate::support::{Fixture, Shell, TestNamespace, run_to_exit};

/// Longer than the ten seconds after which `check` inspects a waiting pod.
const SLOW: &str = "16s";
const PATCH: &str = "kubectl patch";

#[derive(Clone, Copy, PartialEq, Debug)]
enum Pace {
    Fast,
    SlowStart,
    SlowStop,
    MinReadySeconds,
}

#[derive(Clone, Copy, Debug)]
struct Case {
    workloads: &'static [&'static str],
    replicas: u32,
    /// The slots of a pod, before and after the update.
    weights: [u32; 2],
    slots: u32,
    cap: Option<u32>,
    outside: u32,
    pace: Pace,
    /// The start of each advised command. Empty if the rollout finishes unaided.
    advice: &'static [&'static str],
}

#[rustfmt::skip]
fn table() -> Vec<Case> {
    let one = Case { workloads: &["web"], replicas: 2, weights: [1, 1], slots: 3, cap: None, outside: 0, pace: Pace::Fast, advice: &[] };
    let two = Case { workloads: &["web", "api"], replicas: 1, ..one };
    vec![
        Case { pace: Pace::SlowStop, ..one },
        Case { pace: Pace::SlowStart, ..two },
        Case { pace: Pace::SlowStop, ..two },
        Case { pace: Pace::MinReadySeconds, ..two },
        Case { pace: Pace::SlowStart, slots: 9, cap: Some(3), ..two },
        Case { pace: Pace::SlowStart, slots: 5, outside: 2, ..two },
        Case { slots: 2, advice: &[PATCH, "sluice set slots db 3 "], ..one },
        Case { slots: 2, advice: &[PATCH, "sluice set slots db 3 "], ..two },
        Case { slots: 20, weights: [10, 4], advice: &[PATCH, "sluice set slots db 24 "], ..one },
        Case { slots: 12, weights: [4, 6], advice: &[PATCH, "sluice set slots db 16 "], ..one },
        // The first new pod fits, and the second does not.
        Case { slots: 14, weights: [4, 6], advice: &[PATCH, "sluice set slots db 16 "], ..one },
        // No strategy can run two new pods.
        Case { slots: 8, weights: [4, 6], advice: &["sluice set slots db 16 "], ..one },
        Case { slots: 5, outside: 3, advice: &[PATCH, "sluice set slots db 6 "], ..one },
        Case { slots: 9, cap: Some(2), advice: &[PATCH], ..one },
        Case { slots: 2, cap: Some(2), advice: &[PATCH], ..one },
    ]
}

impl Case {
    async fn deploy(&self, team: &TestNamespace, is_update: bool) {
        for name in self.workloads {
            let slots = format!("db={}", self.weights[usize::from(is_update)]);
            let pod = team.pod("").slots(&slots).label("app", name);
            let pod = pod.label("updated", &is_update.to_string());
            let mut template = match self.pace {
                Pace::SlowStart if is_update => pod.initializes().annotation(INIT_FOR, SLOW),
                Pace::SlowStop if !is_update => pod.annotation(STOP_AFTER, SLOW),
                _ => pod,
            }
            .template();
            template["spec"]["restartPolicy"] = "Always".into();
            template["spec"]["terminationGracePeriodSeconds"] = 30.into();
            let min_ready = if self.pace == Pace::MinReadySeconds {
                16
            } else {
                0
            };
            let spec = json!({"replicas": self.replicas, "minReadySeconds": min_ready,
                "selector": {"matchLabels": {"app": name}}, "template": template});
            team.apply_json(json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": spec})).await;
        }
    }

    async fn is_finished(&self, team: &TestNamespace) -> bool {
        let api: Api<Deployment> = Api::namespaced(team.client(), team.namespace());
        let deployments = api.list(&Default::default()).await.unwrap();
        deployments.iter().all(|deployment| {
            let status = json!(deployment.status);
            let counts = ["replicas", "updatedReplicas", "availableReplicas"];
            status["observedGeneration"] == json!(deployment.metadata.generation)
                && counts.iter().all(|count| status[count] == self.replicas)
        })
    }

    /// Runs the update, and the advised command with the index `choice`. `reports` has the problem
    /// and the remedy of each deadlock that `check` has reported.
    async fn run(&self, team: &TestNamespace, choice: usize, reports: &RefCell<Vec<[String; 2]>>) {
        let shell = Shell::open(team.plane(), team.namespace()).await;
        let spec = json!({"slots": self.slots, "maxSlotsPerNamespace": self.cap});
        team.create_ready_limit_with("db", spec).await;
        if self.outside > 0 {
            shell
                .run(&format!(
                    "sluice report db -- echo unknown {}",
                    self.outside
                ))
                .await;
        }

        let own = format!("pod {}/", team.namespace());
        let mut followed = Vec::new();
        for is_update in [false, true] {
            self.deploy(team, is_update).await;
            while !self.is_finished(team).await {
                tokio::time::sleep(Duration::from_secs(1)).await;
                let reported = reports.borrow().clone();
                for [_, remedy] in reported
                    .iter()
                    .filter(|[problem, _]| problem.contains(&own))
                {
                    let commands: Vec<&str> = remedy.split('`').skip(1).step_by(2).collect();
                    assert!(!self.advice.is_empty(), "{self:?}: {remedy}");
                    assert_eq!(commands.len(), self.advice.len(), "{self:?}: {remedy}");
                    let command = commands[choice].to_owned();
                    assert!(
                        command.starts_with(self.advice[choice]),
                        "{self:?}: {remedy}"
                    );
                    if !followed.contains(&command) {
                        shell.run(&command).await;
                        followed.push(command);
                    }
                }
            }
        }
        assert_eq!(followed.is_empty(), self.advice.is_empty(), "{self:?}");
        assert!(
            followed.len() <= self.workloads.len(),
            "{self:?}: {followed:?}"
        );
        shell.run("kubectl delete deployments --all").await;
    }
}

async fn poll_check(fixture: &Fixture, reports: &RefCell<Vec<[String; 2]>>) {
    loop {
        let mut check = fixture.bare_sluice_command("check -o json");
        let output = tokio::task::spawn_blocking(move || run_to_exit(&mut check));
        let findings: Value = serde_json::from_str(&output.await.unwrap().stdout).unwrap();
        for finding in findings["items"].as_array().unwrap() {
            let report =
                ["found", "remedy"].map(|it| finding[it].as_str().unwrap_or("").to_owned());
            if report[0].contains("deadlocked") {
                reports.borrow_mut().push(report);
            }
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

mod long {
    use super::*;

    #[tokio::test]
    async fn only_deadlocks_are_reported_and_each_advised_command_ends_them() {
        let choices = |case: Case| (0..case.advice.len().max(1)).map(move |choice| (case, choice));
        let rows: Vec<(Case, usize)> = table().into_iter().flat_map(choices).collect();
        let fixture = Fixture::builder("rollouts")
            .namespaces(rows.len())
            .start()
            .await;
        let reports = RefCell::default();

        let runs = rows
            .iter()
            .enumerate()
            .map(async |(index, (case, choice))| {
                let run = case.run(fixture.nth_namespace(index), *choice, &reports);
                let finished = tokio::time::timeout(Duration::from_secs(240), run).await;
                assert!(
                    finished.is_ok(),
                    "{case:?} did not finish with command {choice}"
                );
            });
        tokio::select! {
            _ = join_all(runs) => {}
            () = poll_check(&fixture, &reports) => {}
        }
    }
}
