//! Tests edits that cannot make an existing pod or Job wait: an operator gets a warning, and other
//! users get a denial with the same cause.

use serde_json::json;

use super::cluster::{
    PolicyCluster, annotated, assert_denied, labelled, pod, requesting_pod, workload,
};
use crate::chart::helm::wait_for;
use crate::support::{run_to_exit, words};

by_policy_and_webhook! {
    late_annotations_are_reported,
    removing_our_gate_with_another_is_reported,
    priority_above_the_maximum_is_reported,
}

const LATE: &str =
    "annotation sluice.dev/slots cannot make an existing pod wait: set it in the pod template";

/// Annotates an object in a dry run as `user`, and returns kubectl's standard error.
fn annotate(cluster: &PolicyCluster, user: &str, object: &str, annotation: &str) -> String {
    let arguments = ["annotate", object, annotation, "--as", user];
    let mut kubectl = cluster.plane.kubectl(&arguments).unwrap();
    kubectl.args(["--overwrite", "--dry-run=server", "-n", &cluster.namespace]);
    run_to_exit(&mut kubectl).stderr
}

async fn late_annotations_are_reported(cluster: PolicyCluster) {
    let dev = cluster.dev();
    let mut owned = pod("plain", json!({}));
    owned["metadata"]["ownerReferences"] = json!([{"apiVersion": "example.com/v1", "kind": "Owner",
        "name": "owner", "uid": "1", "controller": true}]);
    for object in [owned, workload("Job", "plain", &json!({}))] {
        cluster.create(&dev, &object).await.unwrap();
    }
    cluster.create_granted_pod("granted").await;
    cluster.create_waiting_pod("waiting").await;

    let namespace = &cluster.namespace;
    let label = format!("run: kubectl label pod plain -n {namespace} sluice.dev/managed=true");
    let unknown = "is unknown and has no effect; supported";
    for (object, annotation, warning) in [
        ("pod/plain", "sluice.dev/slots=db", LATE),
        ("pod/plain", "sluice.dev/slots=db", &label),
        (
            "pod/granted",
            "sluice.dev/slots=db",
            "already has its slots",
        ),
        ("pod/plain", "sluice.dev/timout=1h", unknown),
        (
            "pod/granted",
            "sluice.dev/slot-names.db=amber",
            "may use the same name",
        ),
        ("pod/plain", "sluice.io/slots=db", unknown),
        ("job/plain", "sluice.dev/slots=db", "an existing Job wait"),
    ] {
        wait_for(warning, async || {
            let stderr = annotate(&cluster, "operator", object, annotation);
            let is_only_warning = stderr.starts_with("Warning:") && stderr.lines().count() == 1;
            let is_expected = is_only_warning && stderr.contains(warning);
            is_expected.then_some(()).ok_or(stderr)
        })
        .await;
    }
    for (object, annotation) in [
        ("pod/waiting", "sluice.dev/slots=db"),
        ("pod/granted", "example.com/note=x"),
        ("job/plain", "example.com/note=x"),
    ] {
        let stderr = annotate(&cluster, "operator", object, annotation);
        assert_eq!(stderr, "", "{object} {annotation}");
    }

    // Without a controller, the pod is not exempt.
    let denied = annotate(&cluster, "operator", "pod/waiting", "sluice.dev/timout=1h");
    assert_eq!(denied.matches(unknown).count(), 1, "{denied}");
    assert!(denied.contains("denied request"), "{denied}");

    let denied = annotate(&cluster, "dev", "pod/plain", "sluice.dev/slots=db");
    assert_eq!(denied.matches(LATE).count(), 1, "{denied}");
    assert!(denied.contains("Forbidden"), "{denied}");
    for (edit, cause) in [
        (
            annotated("sluice.dev/timout", "1h"),
            "is unknown; supported",
        ),
        (labelled("sluice.dev/slots", "db"), "use annotations"),
    ] {
        assert_denied("guard", cluster.edit(&dev, "waiting", &edit).await, cause);
    }

    // The advised command adds the label by which the controller finds and counts a pod.
    let advice = annotate(&cluster, "operator", "pod/plain", "sluice.dev/slots=db");
    let (_, command) = advice.split_once("run: kubectl ").unwrap();
    let mut kubectl = cluster.plane.kubectl(&["--as=operator"]).unwrap();
    kubectl.args(words(command));
    let labelled = run_to_exit(kubectl.arg(r"-o=jsonpath={.metadata.labels.sluice\.dev/managed}"));
    assert_eq!(labelled.text(), "true");
}

async fn removing_our_gate_with_another_is_reported(cluster: PolicyCluster) {
    let mut gated = requesting_pod("gated");
    gated["spec"]["schedulingGates"] = json!([{"name": "example.com/approval"}]);
    cluster.create(&cluster.dev(), &gated).await.unwrap();
    let retain = |user: &str, gates: &str| {
        let patch = format!("spec: {{schedulingGates: {gates}}}");
        let arguments = [
            "patch",
            "pod/gated",
            "--type=merge",
            "-p",
            &patch,
            "--as",
            user,
        ];
        let mut kubectl = cluster.plane.kubectl(&arguments).unwrap();
        run_to_exit(kubectl.args(["--dry-run=server", "-n", &cluster.namespace])).stderr
    };

    let warning = "also removed the scheduling gate sluice.dev/slots";
    wait_for(warning, async || {
        let stderr = retain("operator", "null");
        stderr.contains(warning).then_some(()).ok_or(stderr)
    })
    .await;
    for gate in ["sluice.dev/slots", "example.com/approval"] {
        assert_eq!(retain("operator", &format!("[{{name: {gate}}}]")), "");
    }
    let denied = retain("dev", "null");
    assert!(
        denied.contains("Forbidden") && !denied.contains(warning),
        "{denied}"
    );

    // The advised command needs no special permission, and retains Sluice's gate.
    let advice = retain("operator", "[]");
    let (_, command) = advice.split_once("by name: kubectl ").unwrap();
    let mut kubectl = cluster.plane.kubectl(&["--as=dev"]).unwrap();
    kubectl.args(words(command));
    let patched = run_to_exit(kubectl.arg("-o=jsonpath={.spec.schedulingGates[*].name}"));
    assert_eq!(patched.text(), "sluice.dev/slots");
}

async fn priority_above_the_maximum_is_reported(cluster: PolicyCluster) {
    let dev = cluster.dev();
    // The garbage collector deletes a Job whose owner does not exist.
    let cron = workload("CronJob", "nightly", &json!({}));
    let cron = cluster.create(&dev, &cron).await.unwrap();
    let mut job = workload("Job", "whole", &json!({}));
    job["metadata"]["annotations"] = json!({"sluice.dev/slots": "gpu"});
    let mut scheduled = job.clone();
    scheduled["metadata"]["name"] = "scheduled".into();
    scheduled["metadata"]["ownerReferences"] = json!([{"apiVersion": "batch/v1", "kind": "CronJob",
        "name": "nightly", "uid": cron.metadata.uid, "controller": true}]);
    for object in [requesting_pod("waiting"), job, scheduled] {
        cluster.create(&dev, &object).await.unwrap();
    }

    let warning = "annotation sluice.dev/priority is lowered to 0";
    for object in ["pod/waiting", "job/whole", "job/scheduled"] {
        wait_for(warning, async || {
            let stderr = annotate(&cluster, "dev", object, "sluice.dev/priority=1");
            let is_only_warning = stderr.contains(warning) && stderr.lines().count() == 1;
            is_only_warning.then_some(()).ok_or(stderr)
        })
        .await;
        for allowed in ["sluice.dev/priority=0", "sluice.dev/priority=-5"] {
            assert_eq!(annotate(&cluster, "dev", object, allowed), "", "{object}");
        }
    }

    let raise = annotated("sluice.dev/priority", "1");
    cluster.edited(&dev, "waiting", &raise).await;
    let later = annotate(&cluster, "dev", "pod/waiting", "sluice.dev/timeout=1h");
    assert_eq!(later, "", "only the edit of the priority is reported");
}
