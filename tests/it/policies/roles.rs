//! Tests that each role for users permits what SECURITY.md says, with only that role.
//! `claims::owner` covers `sluice-claimer`.

use std::process::Command;

use super::cluster::{PolicyCluster, policy_cluster};
use crate::chart::helm::wait_for;
use crate::support::{Output, SLUICE, run_to_exit, words};

/// Runs a `sluice` or `kubectl` command line as a user, and returns its stderr if it fails.
fn run_as(cluster: &PolicyCluster, user: &str, line: &str) -> Result<(), String> {
    let (program, arguments) = line.split_once(' ').unwrap();
    let mut command = match program {
        "sluice" => Command::new(&*SLUICE),
        _ => cluster.plane.kubectl(&[]).unwrap(),
    };
    command
        .args(words(arguments))
        .args(["-n", &cluster.namespace])
        .env(
            "KUBECONFIG",
            cluster.plane.kubeconfig_as(user, &[]).unwrap(),
        );
    let Output { code, stderr, .. } = run_to_exit(&mut command);
    if code != Some(0) {
        return Err(format!("{line}: {stderr}"));
    }
    Ok(())
}

#[tokio::test]
async fn admin_changes_limits_and_viewer_only_reads_them() {
    let cluster = policy_cluster("roles").await;
    let read = "kubectl get concurrencylimits,locks.sluice.dev,slotclaims";
    for (user, role) in [("lead", "sluice-admin"), ("guest", "sluice-viewer")] {
        let bind = format!("kubectl create rolebinding {user} --clusterrole={role} --user={user}");
        let mut kubectl = cluster.plane.kubectl(&[]).unwrap();
        kubectl.args(&words(&bind)[1..]);
        let Output { code, stderr, .. } = run_to_exit(kubectl.args(["-n", &cluster.namespace]));
        assert_eq!(code, Some(0), "{stderr}");
        wait_for("the role to apply", async || run_as(&cluster, user, read)).await;
    }

    for line in [
        "sluice create gpu --slots 2",
        "sluice create lock/deploy",
        "sluice pause gpu",
        "sluice resume gpu",
        "sluice pause lock/deploy",
        "sluice set slots gpu 3",
        "kubectl scale climit/gpu --replicas=4",
        "kubectl delete locks.sluice.dev/deploy",
    ] {
        run_as(&cluster, "guest", line).expect_err(line);
        run_as(&cluster, "lead", line).unwrap();
    }
    for user in ["lead", "guest"] {
        run_as(&cluster, user, "sluice limits").unwrap();
    }
}
