//! Compares the fake kubelet's reports with those of real kubelets.

use jiff::Timestamp;
use serde_json::{Value, json};

use super::recorded::{Recording, recordings};
use super::report::{self, Cause, Ended, Stage, TERMINATED_BY_SIGNAL};
use super::view::{Identity, PodView};

/// Reduces a status to what Sluice's termination rule reads.
fn shape(status: &Value, generation: &Value) -> Value {
    let list = |field: &str| status[field].as_array().cloned().unwrap_or_default();
    let states = |field: &str| -> Vec<String> {
        let state = |it: &Value| it["state"].as_object().unwrap().keys().cloned().collect();
        list(field).iter().map(state).collect()
    };
    let condition = |kind: &str| {
        let found = list("conditions").into_iter().find(|it| it["type"] == kind);
        found.unwrap_or_default()
    };
    let (sandbox, ready) = (condition("PodReadyToStartContainers"), condition("Ready"));
    let is_terminal = status["phase"] == "Failed" || status["phase"] == "Succeeded";
    json!({
        "phase": status["phase"],
        "init": states("initContainerStatuses"),
        "main": states("containerStatuses"),
        "sandbox": sandbox["status"],
        "isCurrent": is_terminal.then(|| sandbox["observedGeneration"] == *generation),
        "ready": [ready["status"], ready["reason"].as_str().unwrap_or_default()],
    })
}

fn identity(recording: &Recording) -> Identity {
    let metadata = json!({"namespace": "n", "name": "a", "uid": "u"});
    let pod = json!({"metadata": metadata, "spec": recording.versions[0].pod["spec"]});
    let pod: PodView = serde_json::from_value(pod).unwrap();
    pod.split().unwrap().0
}

/// Returns the recordings of a scenario, one for each kubelet version.
fn recorded<'a>(all: &'a [Recording], scenario: &str) -> Vec<&'a Recording> {
    let found: Vec<_> = all.iter().filter(|it| it.scenario == scenario).collect();
    assert!(found.len() >= 2, "{scenario} needs two kubelet versions");
    found
}

#[test]
fn final_report_matches_real_kubelets() {
    use Cause::{Deadline, Deleted, DeletedBeforeStart, Exited};
    use Stage::{Init, Main};
    const SIGNAL: i32 = TERMINATED_BY_SIGNAL;
    let all = recordings().unwrap();
    for (scenario, stage, cause, exit_code) in [
        ("succeeded", Main, Exited, 0),
        ("sidecar-succeeded", Main, Exited, 0),
        ("failed", Main, Exited, 1),
        ("init-failed", Init, Exited, 1),
        ("running-deadline", Main, Deadline, SIGNAL),
        ("init-deadline", Init, Deadline, SIGNAL),
        ("init-always-deadline", Init, Deadline, SIGNAL),
        ("running-deleted", Main, Deleted, SIGNAL),
        ("sidecar-deleted", Main, Deleted, SIGNAL),
        ("init-deleted", Init, Deleted, SIGNAL),
        ("init-always-deleted", Init, Deleted, SIGNAL),
        ("sidecar-starting-deleted", Init, Deleted, SIGNAL),
        ("mounting-deleted", Main, DeletedBeforeStart, SIGNAL),
        ("init-mounting-deleted", Init, DeletedBeforeStart, SIGNAL),
    ] {
        for recording in recorded(&all, scenario) {
            let real = &recording.versions.last().unwrap().pod;
            let generation = &real["metadata"]["generation"];
            let ended = Ended {
                stage,
                exit_code,
                cause,
                generation: generation.as_i64(),
                started: Timestamp::UNIX_EPOCH,
                now: Timestamp::UNIX_EPOCH,
            };
            let ours = report::ended(&identity(recording), &ended);
            assert_eq!(
                shape(&ours["status"], generation),
                shape(&real["status"], generation),
                "{scenario} on {}",
                recording.kubelet
            );
        }
    }
}

#[test]
fn other_reports_match_real_kubelets() {
    type Report = fn(&Identity, Timestamp) -> Value;
    let all = recordings().unwrap();
    let reports: [(&str, Report); 4] = [
        ("init-deleted", report::initializing),
        ("running-deleted", report::running),
        ("sidecar-deleted", report::running),
        ("rejected", |pod, now| {
            report::rejected(pod, "OutOfcpu", now)
        }),
    ];
    for (scenario, report) in reports {
        for recording in recorded(&all, scenario) {
            let ours = report(&identity(recording), Timestamp::UNIX_EPOCH);
            let ours = shape(&ours["status"], &Value::Null);
            let versions = recording.versions.iter();
            let real: Vec<_> = versions
                .map(|it| shape(&it.pod["status"], &Value::Null))
                .collect();
            assert!(real.contains(&ours), "{scenario}: {ours} not in {real:#?}");
        }
    }
}
