//! Differential test: a command behaves the same with and without `sluice run`.
//!
//! Each case in `transparency/situations.sh` runs both ways, and must produce the same output, exit
//! codes, signals, terminal state and leftover processes.

use std::process::{Command, Stdio};

use futures::{StreamExt as _, stream};

use crate::support::tools::{require_pid_namespaces, search_path, tool};
use crate::support::{Fixture, SLUICE, repository, run_to_exit};

/// Number of situations that run concurrently. They mostly sleep.
const CONCURRENCY: usize = 6;
/// Timeout for one situation.
const TIMEOUT_SECONDS: &str = "90";

/// Returns the names of all situations.
fn situations(text: &str) -> Vec<String> {
    let (_, table) = text.split_once("# The situations.\n").unwrap();
    let names = table.lines().filter_map(|line| line.split_once("() {"));
    names.map(|(name, _)| name.to_owned()).collect()
}

/// Returns the output of a situation whose commands are started with the prefix `run`.
fn observed(name: &str, run: &str, kubeconfig: &std::path::Path) -> String {
    let folder = tempfile::tempdir().unwrap();
    let file = repository().join("tests/it/cli/run/transparency/situations.sh");
    let mut command = Command::new("timeout");
    command
        .args(["-k", "1", TIMEOUT_SECONDS, "bash"])
        .arg(file)
        .arg(name)
        .env("RUN", run)
        .env("PATH", search_path())
        .env("KUBECONFIG", kubeconfig)
        .current_dir(folder.path())
        .stdin(Stdio::null())
        // Shells report process IDs on stderr, which differ each time.
        .stderr(Stdio::null());
    run_to_exit(&mut command).stdout
}

#[tokio::test]
async fn command_behaves_the_same_with_and_without_sluice() {
    // Without one of these a situation fails the same way with and without `sluice`, which would count as a pass.
    require_pid_namespaces();
    for (program, package) in [
        ("less", "less"),
        ("make", "make"),
        ("pgrep", "procps"),
        ("ps", "procps"),
        ("python3", "python3"),
        ("setsid", "util-linux"),
    ] {
        tool(program, package);
    }
    let fixture = Fixture::with_limit("cli-alike", "many", 100).await;
    let run = format!(
        "{} run -q --slots many -n {} --",
        SLUICE.display(),
        fixture.namespace()
    );
    let file = repository().join("tests/it/cli/run/transparency/situations.sh");
    let names = situations(&std::fs::read_to_string(file).unwrap());
    assert!(names.len() > 30, "{names:?}");
    let runs = stream::iter(names).map(|name| {
        let (run, kubeconfig) = (run.clone(), fixture.plane().kubeconfig().to_owned());
        tokio::task::spawn_blocking(move || {
            let alone = observed(&name, "", &kubeconfig);
            let under = observed(&name, &run, &kubeconfig);
            let is_same = alone == under && !alone.is_empty() && !alone.contains("never");
            let report = format!("{name}, alone:\n{alone}\n{name}, under sluice:\n{under}");
            (!is_same).then_some(report)
        })
    });
    let reports: Vec<_> = runs.buffer_unordered(CONCURRENCY).collect().await;
    let failures: Vec<String> = reports.into_iter().filter_map(|it| it.unwrap()).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    fixture.wait_for_holders("many", []).await;
    fixture.finish().await;
}
