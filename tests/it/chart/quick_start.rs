//! Runs the commands in the README and the quick start verbatim, and checks that each succeeds and
//! behaves as documented.
//!
//! Skips the setup that the test environment already provides (kind, Docker, Helm), and
//! `sluice top`, which needs a terminal.

use super::scenarios::TestNamespace;
use crate::support::{PodFacts as _, Shell, commands, read_page};

/// Runs every command, then cleans up.
pub(super) async fn run_documented_commands(ns: &TestNamespace) {
    let shell = Shell::open(ns.plane(), ns.namespace()).await;
    let version = format!("\nController: {} (Deployment ", env!("CARGO_PKG_VERSION"));
    assert_prints(&shell, "sluice version", &version).await;
    follow_readme(ns, &shell).await;
    follow_quick_start(ns, &shell).await;
    shell.run("kubectl delete job simulate compile").await;
    ns.wait_for_holders("matlab", []).await;
}

async fn follow_readme(ns: &TestNamespace, shell: &Shell) {
    let [apply_limits, apply_job, get_pods, why, lock] = commands("README.md").try_into().unwrap();
    shell.run(&apply_limits).await;
    shell.run(&apply_job).await;
    wait_for_running_and_gated(ns, 3, 21).await;
    shell.run(&get_pods).await;
    assert_prints(shell, &why, "is full").await;
    assert_prints(shell, &lock, "deploying").await;

    // The Python example must not wait behind those pods, so the CLI requests the same key.
    let readme = read_page("README.md");
    let example = readme.blocks("python").next().unwrap();
    let key = example.split('"').nth(1).unwrap();
    let run = format!("sluice run --slots {key} --timeout 1m -- true");
    shell.run(&run).await;
}

async fn follow_quick_start(ns: &TestNamespace, shell: &Shell) {
    let [
        apply_limits,
        delete_job,
        apply_job,
        get_limit,
        get_pods,
        get_events,
        why,
        queue,
        scale,
        lock,
        apply_workers,
        get_limits,
        _create_guide_namespace,
        _select_guide_namespace,
    ] = commands("docs/quick-start.md").try_into().unwrap();
    for line in [apply_limits, delete_job, apply_job] {
        shell.run(&line).await;
    }
    wait_for_running_and_gated(ns, 3, 21).await;
    shell.run(&get_limit).await;
    shell.run(&get_pods).await;

    let has_event = async || shell.run(&get_events).await.contains("is full");
    ns.wait_for("events to report why pods are waiting", has_event)
        .await;
    assert_prints(shell, &why, "is full").await;
    shell.run(&queue).await;

    shell.run(&scale).await;
    wait_for_running_and_gated(ns, 8, 16).await;
    assert_prints(shell, &lock, "only one of us").await;

    shell.run(&apply_workers).await;
    ns.wait_for_held_and_waiting("build--worker-1", 2, 1).await;
    shell.run(&get_limits).await;
}

async fn assert_prints(shell: &Shell, line: &str, expected: &str) {
    let printed = shell.run(line).await;
    assert!(printed.contains(expected), "{line}: {printed}");
}

async fn wait_for_running_and_gated(ns: &TestNamespace, running: usize, gated: usize) {
    let what = format!("{running} pods to run and {gated} to wait");
    ns.wait_for(&what, async || {
        let pods = ns.list_pods().await;
        pods.iter().filter(|it| it.is_gated()).count() == gated
            && pods.iter().filter(|it| it.phase() == "Running").count() == running
    })
    .await;
}
