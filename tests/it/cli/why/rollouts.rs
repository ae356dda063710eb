//! Runs a table of rollouts with Kubernetes' real controllers, and polls `sluice check`.
//!
//! A rollout that finishes unaided is never reported. Any other is, without an option, and the manual's
//! remedies finish it. [`remedies`] follows the manual's table beside a neighbour.

mod remedies;

use std::cell::RefCell;
use std::time::Duration;

use futures::future::join_all;
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use kube::Api;
use serde_json::{Value, json};
use sluice_testenv::{INIT_FOR, STOP_AFTER};

use crate::support::{Fixture, Shell, TestNamespace, run_to_exit};

/// Longer than the ten seconds after which `check` inspects a waiting pod.
const SLOW: &str = "16s";

#[derive(Clone, Copy, PartialEq, Debug)]
enum Pace {
    Fast,
    SlowStart,
    SlowStop,
    MinReadySeconds,
}

/// A remedy from the manual, which the test follows as a user would.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Fix {
    /// Sets `maxUnavailable` to 1. This works only if all replicas fit.
    Strategy,
    /// Sets `replicas` to the number in the report.
    Replicas,
    /// Raises the limit and its maximum per namespace.
    Limit,
}

#[derive(Clone, Copy, Debug)]
struct Case {
    kind: &'static str,
    workloads: &'static [&'static str],
    replicas: u32,
    /// The slots of a pod, before and after the update. With 0, it has no request.
    weights: [u32; 2],
    slots: u32,
    cap: Option<u32>,
    outside: u32,
    pace: Pace,
    /// A part of the report. Empty if the rollout finishes unaided.
    report: &'static str,
    fixes: &'static [Fix],
}

#[rustfmt::skip]
fn table() -> Vec<Case> {
    let one = Case { kind: "Deployment", workloads: &["web"], replicas: 2, weights: [1, 1], slots: 3, cap: None, outside: 0,
        pace: Pace::Fast, report: "", fixes: &[] };
    let two = Case { workloads: &["web", "api"], replicas: 1, ..one };
    let set = Case { kind: "StatefulSet", slots: 2, ..one };
    let deadlock = Case { report: "is deadlocked", fixes: &[Fix::Strategy, Fix::Limit], ..one };
    let blocked = Case { report: "is blocked", ..deadlock };
    let set_deadlock = Case { report: "is deadlocked", fixes: &[Fix::Replicas, Fix::Limit], ..set };
    vec![
        Case { pace: Pace::SlowStop, ..one },
        Case { pace: Pace::SlowStart, ..two },
        Case { pace: Pace::SlowStop, ..two },
        Case { pace: Pace::MinReadySeconds, ..two },
        Case { pace: Pace::SlowStart, slots: 9, cap: Some(3), ..two },
        Case { pace: Pace::SlowStart, slots: 5, outside: 2, ..two },
        Case { pace: Pace::SlowStart, weights: [0, 1], slots: 2, ..one },
        Case { slots: 2, ..deadlock },
        Case { slots: 2, workloads: two.workloads, replicas: 1, ..blocked },
        Case { slots: 20, weights: [10, 4], ..deadlock },
        Case { slots: 12, weights: [4, 6], ..deadlock },
        // The first new pod fits, and the second does not.
        Case { slots: 14, weights: [4, 6], ..deadlock },
        // No strategy can run two new pods.
        Case { slots: 8, weights: [4, 6], fixes: &[Fix::Limit], ..deadlock },
        Case { slots: 1, weights: [0, 1], report: "1 old pod uncounted", fixes: &[Fix::Limit], ..deadlock },
        Case { slots: 5, outside: 3, ..blocked },
        Case { slots: 9, cap: Some(2), ..deadlock },
        Case { slots: 2, cap: Some(2), ..deadlock },
        // A StatefulSet stops each pod before it creates the replacement.
        Case { pace: Pace::SlowStop, ..set },
        Case { pace: Pace::SlowStart, ..set },
        Case { pace: Pace::SlowStart, slots: 4, workloads: two.workloads, ..set },
        Case { weights: [1, 2], ..set_deadlock },
    ]
}

impl Case {
    async fn deploy(&self, team: &TestNamespace, is_update: bool) {
        for name in self.workloads {
            let pod = match self.weights[usize::from(is_update)] {
                0 => team.pod("").ungated(),
                weight => team.pod("").slots(&format!("db={weight}")),
            };
            let pod = pod
                .label("app", name)
                .label("updated", &is_update.to_string());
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
            team.apply_json(json!({"apiVersion": "apps/v1", "kind": self.kind, "metadata": {"name": name}, "spec": spec})).await;
        }
    }

    async fn is_finished(&self, team: &TestNamespace) -> bool {
        let all = Default::default();
        let workloads = if self.kind == "Deployment" {
            let api: Api<Deployment> = Api::namespaced(team.client(), team.namespace());
            json!(api.list(&all).await.unwrap().items)
        } else {
            let api: Api<StatefulSet> = Api::namespaced(team.client(), team.namespace());
            json!(api.list(&all).await.unwrap().items)
        };
        workloads.as_array().unwrap().iter().all(|workload| {
            let status = &workload["status"];
            let counts = ["replicas", "updatedReplicas", "availableReplicas"];
            status["observedGeneration"] == workload["metadata"]["generation"]
                && counts
                    .iter()
                    .all(|count| status[count] == workload["spec"]["replicas"])
        })
    }

    /// Returns the command with which a user follows a remedy for a report.
    fn command(&self, fix: Fix, problem: &str) -> String {
        let is_subject = |name: &&&str| problem.contains(&format!("/{name} is "));
        let name = self.workloads.iter().find(is_subject).expect(problem);
        let workload = format!("{}/{name}", self.kind);

        let (object, spec) = match fix {
            Fix::Strategy => {
                let update = json!({"rollingUpdate": {"maxUnavailable": 1}});
                (workload, json!({"strategy": update}))
            }
            Fix::Replicas => {
                let (_, rest) = problem.split_once("capacity for only ").expect(problem);
                let fitting: u32 = rest.split(' ').next().unwrap().parse().unwrap();
                (workload, json!({"replicas": fitting}))
            }
            Fix::Limit => (
                "climit/db".to_owned(),
                json!({"slots": 50, "maxSlotsPerNamespace": 50}),
            ),
        };
        format!(
            "kubectl patch {object} --type=merge -p '{}'",
            json!({"spec": spec})
        )
    }

    /// Runs the update, and follows `fix`. `reports` has the problem and the remedy of each stuck
    /// rollout that `check` has reported.
    async fn run(
        &self,
        team: &TestNamespace,
        fix: Option<Fix>,
        reports: &RefCell<Vec<[String; 2]>>,
    ) {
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

        let own = format!(" of {} {}/", self.kind, team.namespace());
        let mut followed = Vec::new();
        for is_update in [false, true] {
            self.deploy(team, is_update).await;
            while !self.is_finished(team).await {
                tokio::time::sleep(Duration::from_secs(1)).await;
                let reported = reports.borrow().clone();
                for report in reported
                    .iter()
                    .filter(|[problem, _]| problem.contains(&own))
                {
                    let Some(fix) = fix else {
                        panic!("{self:?}: {report:?}")
                    };
                    assert!(report[0].contains(self.report), "{self:?}: {report:?}");
                    assert!(report[1].starts_with("see https:"), "{self:?}: {report:?}");
                    // The report starts with the capacity exactly if no strategy can finish the rollout.
                    assert_eq!(
                        report[0]
                            .split(';')
                            .next()
                            .unwrap()
                            .contains("has capacity for"),
                        !self.fixes.contains(&Fix::Strategy),
                        "{self:?}: {report:?}"
                    );
                    let command = self.command(fix, &report[0]);
                    if !followed.contains(&command) {
                        shell.run(&command).await;
                        followed.push(command);
                    }
                }
            }
        }
        assert_eq!(followed.is_empty(), fix.is_none(), "{self:?}");
        assert!(
            followed.len() <= self.workloads.len(),
            "{self:?}: {followed:?}"
        );
        shell
            .run("kubectl delete deployments,statefulsets --all")
            .await;
    }
}

async fn poll_check(fixture: &Fixture, reports: &RefCell<Vec<[String; 2]>>) {
    loop {
        let mut check = fixture.bare_sluice_command("check -o json");
        let output = tokio::task::spawn_blocking(move || run_to_exit(&mut check));
        let findings: Value = serde_json::from_str(&output.await.unwrap().stdout).unwrap();
        for finding in findings["items"].as_array().unwrap() {
            let report =
                ["found", "remedy"].map(|field| finding[field].as_str().unwrap_or("").to_owned());
            if report[0].contains(" is deadlocked") || report[0].contains(" is blocked") {
                reports.borrow_mut().push(report);
            }
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

mod long {
    use super::*;

    #[tokio::test]
    async fn only_stuck_rollouts_are_reported_and_each_remedy_ends_them() {
        let choices = |case: Case| {
            (0..case.fixes.len().max(1)).map(move |index| (case, case.fixes.get(index).copied()))
        };
        let rows: Vec<(Case, Option<Fix>)> = table().into_iter().flat_map(choices).collect();
        let fixture = Fixture::builder("rollouts")
            .namespaces(rows.len())
            .start()
            .await;
        let reports = RefCell::default();

        let runs = rows.iter().enumerate().map(async |(index, (case, fix))| {
            let run = case.run(fixture.nth_namespace(index), *fix, &reports);
            let finished = tokio::time::timeout(Duration::from_secs(240), run).await;
            assert!(finished.is_ok(), "{case:?} did not finish with {fix:?}");
        });
        tokio::select! {
            _ = join_all(runs) => {}
            () = poll_check(&fixture, &reports) => {}
        }
    }
}
