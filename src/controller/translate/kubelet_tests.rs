//! Tests the termination rule against the pod statuses that real kubelets wrote.

use serde_json::Value;
use sluice_testenv::kubelet::recordings;

use crate::ledger::End;

fn end(pod: &Value) -> End {
    super::pod(serde_json::from_value(pod.clone()).unwrap(), None).end()
}

/// Returns the pod as a kubelet before 1.34 reports it.
fn without_generations(pod: &Value) -> Value {
    let mut pod = pod.clone();
    let conditions = pod["status"]["conditions"].as_array_mut().unwrap();
    for condition in conditions {
        condition["observedGeneration"] = Value::Null;
    }
    pod
}

#[test]
fn no_pod_counts_as_terminated_while_a_container_runs() {
    let mut terminal = 0;
    for recording in recordings().unwrap() {
        for version in recording.versions.iter().filter(|it| it.ran_later) {
            for pod in [&version.pod, &without_generations(&version.pod)] {
                assert_ne!(end(pod), End::Confirmed, "{}: {pod}", recording.scenario);
            }
            terminal += usize::from(version.pod["status"]["phase"] == "Failed");
        }
    }
    assert!(terminal > 0, "no recorded pod is Failed while it runs");
}

#[test]
fn final_kubelet_report_confirms_termination() {
    let recordings = recordings().unwrap();
    assert!(recordings.len() > 100);
    for recording in recordings {
        let name = format!("{} on {}", recording.scenario, recording.kubelet);
        let last = recording.versions.last().unwrap();
        if recording.is_proof(last) {
            let proofs = recording.versions.iter();
            for version in proofs.filter(|it| recording.is_proof(it)) {
                assert_eq!(end(&version.pod), End::Confirmed, "{name}");
            }
            let old = without_generations(&last.pod);
            assert_eq!(end(&old), End::Confirmed, "{name}, without generations");
        } else {
            assert_eq!(end(&last.pod), End::Presumed, "{name}");
        }
    }
}
