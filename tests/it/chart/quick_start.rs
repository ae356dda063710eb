//! Runs the commands in the README and the quick start verbatim, and checks that each succeeds and
//! behaves as documented.
//!
//! Skips the setup that the test environment already provides (kind, Docker, Helm), and
//! `sluice top`, which needs a terminal.

use super::scenarios::TestNamespace;
use crate::support::{PodFacts as _, Shell, commands};

/// The documents, in the order that a new user reads them.
const DOCUMENTS: [&str; 2] = ["README.md", "docs/quick-start.md"];

/// Runs every command, then cleans up.
pub(super) async fn run_documented_commands(ns: &TestNamespace) {
    let shell = Shell::open(ns.plane(), ns.namespace()).await;
    let lines: Vec<String> = DOCUMENTS.into_iter().flat_map(commands).collect();
    assert!(lines.len() > 8, "{lines:#?}");
    for line in lines {
        let printed = shell.run(&line).await;
        check_documented_state(ns, &shell, &line, &printed).await;
    }
    shell.run("kubectl delete job simulate compile").await;
    ns.wait_for_holders("matlab", []).await;
}

/// Checks the documented state after a command.
async fn check_documented_state(ns: &TestNamespace, shell: &Shell, line: &str, printed: &str) {
    let (running, waiting) = if line.starts_with("kubectl apply -f examples/job.yaml") {
        (3, 21)
    } else if line.contains("--replicas=8") {
        (8, 16)
    } else {
        if line.starts_with("sluice why") {
            assert!(printed.contains("is full"), "{line}: {printed}");
        } else if line.ends_with("examples/workers.yaml") {
            ns.wait_for_held_and_waiting("build--worker-1", 2, 1).await;
        } else if line.starts_with("sluice lock") {
            assert!(printed.contains("only one of us"), "{line}: {printed}");
        } else if line.starts_with("kubectl get events") {
            let has_event = async || shell.run(line).await.contains("is full");
            ns.wait_for("events to report why pods are waiting", has_event)
                .await;
        }
        return;
    };
    let what = format!("{running} pods to run and {waiting} to wait after {line}");
    ns.wait_for(&what, async || {
        let pods = ns.list_pods().await;
        let gated = pods.iter().filter(|it| it.is_gated()).count();
        let runs = pods.iter().filter(|it| it.phase() == "Running").count();
        (runs, gated) == (running, waiting)
    })
    .await;
}
