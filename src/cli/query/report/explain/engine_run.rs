//! Advice for the pods of an Argo Workflow or a Tekton PipelineRun.
//!
//! The parts of a run depend on each other, so a run can wait for slots that it holds itself. A
//! step can also wait for a claim while its pod requests nothing.

use super::state::State;
use crate::api::text::truncated_list;
use crate::cli::command_line::CommandLine;
use crate::cli::query::model::leases;
use crate::cli::query::model::request::{self, RequestInfo};
use crate::cli::query::model::workload::{PIPELINE_RUN, Workload};
use crate::cli::query::read::snapshot::Snapshot;
use crate::cli::query::read::unhealthy::DESCRIBED_MAX;
use crate::ledger::{HolderKind, LimitKey};

/// Tekton's label with the UID of a pod's PipelineRun.
const PIPELINE_RUN_UID: &str = "tekton.dev/pipelineRunUID";

/// The run of a pod.
struct Run<'a> {
    workload: Workload,
    pod: &'a RequestInfo,
}

impl<'a> Run<'a> {
    fn of(pod: &'a RequestInfo) -> Option<Self> {
        let labelled = Workload::labelled(|label| pod.view.labels.get(label));
        let workload = labelled
            .into_iter()
            .chain(pod.workload.clone())
            .find(Workload::is_engine_run)?;
        Some(Self { workload, pod })
    }

    /// Returns whether `other` is a pod or a claim of this run.
    fn contains(&self, other: &RequestInfo) -> bool {
        if other.view.namespace != self.pod.view.namespace {
            return false;
        }
        if other.view.kind() != HolderKind::Claim {
            return Run::of(other).is_some_and(|run| run.workload == self.workload);
        }

        // A hold has no owner. The recipe in docs/integrations.md names it after the run's UID.
        let uid = self.pod.view.labels.get(PIPELINE_RUN_UID);
        uid.is_some_and(|uid| !uid.is_empty() && other.view.name.as_str().contains(uid))
    }
}

/// Reports the holders of `full` that belong to the same run as a waiting pod.
pub(super) fn own_holders(
    pod: &RequestInfo,
    full: &LimitKey,
    snapshot: &Snapshot,
) -> Option<String> {
    let run = Run::of(pod)?;
    let limit = snapshot.limits.get(full)?;
    let own: Vec<&RequestInfo> = leases::entries(limit)
        .filter_map(|(lease, _)| snapshot.requests.get(&lease.uid))
        .map(|holder| &**holder)
        .filter(|holder| run.contains(holder))
        .collect();
    if own.is_empty() {
        return None;
    }

    let workload = &run.workload;
    let fact = format!(
        "the pod is waiting for its own {workload} ({})",
        names(&own)
    );
    // A startup limit releases a pod that keeps running.
    if limit.spec.read()?.startup_timeout.is_some() {
        return Some(fact);
    }

    let risk = if own
        .iter()
        .any(|holder| holder.view.kind() == HolderKind::Claim)
    {
        "the hold lasts until the run releases it, which can deadlock: use separate limits or \
         locks for the run and its tasks"
    } else if workload.kind == PIPELINE_RUN {
        "this deadlocks if a holder lasts as long as the run, as the affinity assistant does: \
         request slots only for the pods of tasks"
    } else {
        "this deadlocks if a holder lasts as long as the run, as daemon steps and the agent pod \
         do: annotate only the templates that need slots, instead of spec.podMetadata"
    };
    Some(format!("{fact}; {risk}"))
}

/// Points to the claim or the log of a step whose pod requests nothing.
pub(super) fn waiting_step(pod: &RequestInfo, state: State, snapshot: &Snapshot) -> Option<String> {
    if state != State::NotOurs || request::is_terminal(&pod.phase) {
        return None;
    }
    let run = Run::of(pod)?;
    let namespace = &pod.view.namespace;

    let mut claims = snapshot
        .requests
        .values()
        .filter(|request| request.view.claim.is_some());
    if let Some(claim) = claims.find(|claim| !claim.view.is_gate_open() && run.contains(claim)) {
        return Some(format!(
            "a claim of {} is waiting: run `{}`",
            run.workload,
            CommandLine::sluice("why")
                .arg(format_args!("claim/{}", claim.view.name))
                .namespace(namespace)
        ));
    }
    Some(format!(
        "if a step acquires slots itself, as `sluice hold` does, its log explains the wait: run \
         `{}`",
        CommandLine::kubectl("logs")
            .arg(&pod.view.name)
            .namespace(namespace)
            .arg("--all-containers")
    ))
}

/// Lists the first [`DESCRIBED_MAX`] holders, and counts the others.
fn names(holders: &[&RequestInfo]) -> String {
    let name =
        |holder: &&RequestInfo| format!("{} {}", holder.view.kind().word(), holder.view.name);
    truncated_list(holders.iter().map(name), DESCRIBED_MAX)
}

#[cfg(test)]
mod tests {
    use kube::ResourceExt as _;
    use kube::api::DynamicObject;
    use serde_json::{Value, json};

    use crate::cli::fixtures;
    use crate::cli::query::report::explain::explain;

    /// Returns a pod that is waiting for `gpu`, and that belongs to `Workflow NAME` or
    /// `PipelineRun NAME`.
    fn step(name: &str, run: &str) -> DynamicObject {
        let mut pod = fixtures::waiting(name, 1, json!({"sluice.dev/slots": "gpu"}));
        let owner = match run.split_once(' ').unwrap() {
            ("PipelineRun", run) => {
                pod.labels_mut().extend([
                    ("tekton.dev/pipelineRun".to_owned(), run.to_owned()),
                    ("tekton.dev/pipelineRunUID".to_owned(), format!("{run}-uid")),
                ]);
                controller("TaskRun", name)
            }
            (kind, run) => controller(kind, run),
        };
        pod.metadata.owner_references = serde_json::from_value(owner).unwrap();
        pod
    }

    fn controller(kind: &str, name: &str) -> Value {
        json!([{"apiVersion": "v1", "kind": kind, "name": name, "uid": "u", "controller": true}])
    }

    fn running(mut pod: DynamicObject) -> DynamicObject {
        pod.data["spec"]["schedulingGates"] = json!([]);
        pod.data["status"]["phase"] = "Running".into();
        pod
    }

    /// Returns the message for the first of `requests`.
    fn message(limit: DynamicObject, requests: &[DynamicObject]) -> String {
        let snapshot = fixtures::snapshot(&[limit], requests);
        explain(&fixtures::pod(&requests[0]), &snapshot).message
    }

    #[test]
    fn only_holders_of_the_same_run_are_reported() {
        for (waiter, holder, advice) in [
            ("Workflow a", "Workflow a", Some("spec.podMetadata")),
            ("PipelineRun a", "PipelineRun a", Some("affinity assistant")),
            ("Workflow a", "Workflow b", None),
            ("PipelineRun a", "PipelineRun b", None),
            ("PipelineRun a", "Workflow a", None),
            ("Job a", "Job a", None),
        ] {
            let gpu = fixtures::limit("gpu", json!({"slots": 1}), &[("first", 1)]);
            let pods = [step("second", waiter), running(step("first", holder))];
            let message = message(gpu, &pods);

            let fact = format!("waiting for its own {waiter} (pod first)");
            assert_eq!(message.contains(&fact), advice.is_some(), "{message}");
            assert!(message.contains(advice.unwrap_or("is full")), "{message}");
        }
    }

    #[test]
    fn hold_of_the_same_run_is_reported() {
        for (hold, is_own) in [("run-a-uid", true), ("run-b-uid", false)] {
            let requests = [
                step("deploy", "PipelineRun a"),
                fixtures::hold(hold, "14:00:00"),
            ];
            let message = message(fixtures::held_limit(hold), &requests);

            let fact = format!("waiting for its own PipelineRun a (claim {hold})");
            assert_eq!(message.contains(&fact), is_own, "{message}");
        }
    }

    #[test]
    fn step_without_a_request_points_to_its_claim_or_log() {
        for (hold, expected) in [
            ("run-a-uid", "`sluice why claim/run-a-uid -n team`"),
            ("run-b-uid", "`kubectl logs lock -n team --all-containers`"),
        ] {
            let mut pod = running(step("lock", "PipelineRun a"));
            pod.metadata.annotations = None;
            let mut claim = fixtures::hold(hold, "10:00:00");
            claim.data["status"] = json!({});

            let message = message(fixtures::held_limit("other"), &[pod, claim]);
            assert!(message.contains(expected), "{message}");
        }
    }
}
