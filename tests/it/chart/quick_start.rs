//! Runs the commands in the README and the quick start verbatim, and checks that each succeeds and
//! behaves as documented.
//!
//! Skips the setup that the test environment already provides (kind, Docker, Helm), and
//! `sluice top`, which needs a terminal.

use super::scenarios::TestNamespace;
use crate::support::{PodFacts as _, Shell, commands};

/// The documents, in the order in which a new user reads them.
const DOCUMENTS: [&str; 2] = ["README.md", "docs/quick-start.md"];

/// Types all of it, and cleans up.
pub(super) async fn is_typed(space: &TestNamespace) {
    let shell = Shell::open(space.plane(), space.namespace()).await;
    let typed: Vec<String> = DOCUMENTS.into_iter().flat_map(commands).collect();
    assert!(typed.len() > 8, "{typed:#?}");
    for line in typed {
        let printed = shell.run(&line).await;
        is_as_written(space, &shell, &line, &printed).await;
    }
    shell.run("kubectl delete job simulate").await;
    space.holders("matlab", []).await;
}

/// What the documents say of the moment after a command.
async fn is_as_written(space: &TestNamespace, shell: &Shell, line: &str, printed: &str) {
    let (running, waiting) = if line.starts_with("kubectl apply -f examples/job.yaml") {
        (3, 21)
    } else if line.contains("--replicas=8") {
        (8, 16)
    } else {
        if line.starts_with("sluice why") {
            assert!(printed.contains("is full"), "{line}: {printed}");
        } else if line.starts_with("sluice lock") {
            assert!(printed.contains("only one of us"), "{line}: {printed}");
        } else if line.starts_with("kubectl get events") {
            let told = async || shell.run(line).await.contains("is full");
            space.eventually("events to say why pods wait", told).await;
        }
        return;
    };
    let what = format!("{running} pods to run and {waiting} to wait after {line}");
    space
        .eventually(&what, async || {
            let pods = space.all_pods().await;
            let gated = pods.iter().filter(|it| it.is_gated()).count();
            let runs = pods.iter().filter(|it| it.phase() == "Running").count();
            (runs, gated) == (running, waiting)
        })
        .await;
}
