//! Tests that the command of `sluice run` is dead before the next holder starts, however the
//! `sluice` process exits.

use std::os::unix::process::ExitStatusExt as _;
use std::time::{Duration, Instant};

use crate::cli::run::{COMMAND_TIMEOUT, IGNORES_SIGTERM, Running, UNTIL_GO, is_alive, send_signal};
use crate::cli::{column, output_json};
use crate::support::{Fixture, Link, Proxy, sleep_until};

/// Returns a script that records whether the process with this ID is alive. A zombie counts as dead, because its
/// stopped parent cannot reap it.
pub(crate) fn liveness_probe(pid: &str) -> String {
    format!(
        "case \"$(cut -d' ' -f3 /proc/{pid}/stat 2> /dev/null)\" in ''|Z) echo dead > found;; *) echo alive > found;; esac"
    )
}

/// Disrupts a holder's `sluice` process with `disrupt`, and checks that the next holder finds the previous command dead.
async fn assert_no_overlap(fixture: &Fixture, disrupt: impl AsyncFnOnce(&Running)) -> Running {
    assert_no_overlap_with(fixture, &[], disrupt).await
}

/// Like [`assert_no_overlap`], with extra environment variables for the first `sluice`.
async fn assert_no_overlap_with(
    fixture: &Fixture,
    environment: &[(&str, &str)],
    disrupt: impl AsyncFnOnce(&Running),
) -> Running {
    let request = "run --slots gpu --lease 15s";
    let first = Running::start_with(fixture, environment, request, IGNORES_SIGTERM);
    let pid = first.wait_for_line(fixture, "pid").await;
    let next = Running::start(
        fixture,
        "run --slots gpu --timeout 90s",
        &liveness_probe(&pid),
    );
    fixture.wait_for_queue_length("gpu", 1).await;
    disrupt(&first).await;
    // The lease of the first holder has to expire first.
    let since = Instant::now();
    while !next.file("found").exists() {
        assert!(
            since.elapsed() < COMMAND_TIMEOUT,
            "the next holder never started"
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert_eq!(next.wait_for_line(fixture, "found").await, "dead");
    next.wait();
    first
}

#[tokio::test]
async fn no_overlap_when_sluice_is_killed() {
    let fixture = Fixture::with_limit("cli-run-killed", "gpu", 1).await;
    let first = assert_no_overlap(&fixture, async |it| it.signal("-KILL")).await;
    let (status, ..) = first.wait();
    assert_eq!(status.signal(), Some(9));
    fixture.finish().await;
}

#[tokio::test]
async fn no_overlap_when_sluice_is_stopped() {
    let fixture = Fixture::with_limit("cli-run-stopped", "gpu", 1).await;
    let first = assert_no_overlap(&fixture, async |it| it.signal("-STOP")).await;
    first.signal("-CONT");
    let (status, _, stderr) = first.wait();
    assert_eq!(status.code(), Some(122), "{stderr}");
    fixture.finish().await;
}

/// Partitions a `sluice` from the API server, and reconnects it once the next holder has started.
async fn run_partitioned(name: &str, link: Link) {
    let fixture = Fixture::new(name).await;
    fixture.create_ready_limit("gpu", 1).await;
    let proxy = Proxy::to_server(&fixture);
    let kubeconfig = proxy.kubeconfig(&fixture);
    let environment = [("KUBECONFIG", kubeconfig.to_str().unwrap())];
    let first = assert_no_overlap_with(&fixture, &environment, async |_| proxy.set(link)).await;
    proxy.set(Link::Healthy);
    let (status, _, stderr) = first.wait();
    assert_eq!(status.code(), Some(122), "{stderr}");
    assert!(stderr.contains("lease expired: no renewal"), "{stderr}");
    fixture.finish().await;
}

#[tokio::test]
async fn no_overlap_when_connections_are_reset() {
    run_partitioned("cli-run-cut", Link::Reset).await;
}

#[tokio::test]
async fn no_overlap_when_connections_stall() {
    run_partitioned("cli-run-silent", Link::Stalled).await;
}

#[tokio::test]
async fn command_gets_sigterm_and_sigkill_before_the_next_holder_of_its_lock() {
    let fixture = Fixture::new("cli-lock-cut").await;
    fixture.create_ready_lock("door").await;
    let proxy = Proxy::to_server(&fixture);
    let kubeconfig = proxy.kubeconfig(&fixture);
    let environment = [("KUBECONFIG", kubeconfig.to_str().unwrap())];
    let script = IGNORES_SIGTERM.replace("trap ''", "trap 'touch terminated'");
    let line = "lock door --lease 15s --grace 4s";
    let first = Running::start_with(&fixture, &environment, line, &script);
    let pid = first.wait_for_line(&fixture, "pid").await;

    let next = Running::start(&fixture, "lock door", &liveness_probe(&pid));
    proxy.set(Link::Reset);
    assert_eq!(next.wait_for_line(&fixture, "found").await, "dead");
    assert!(first.file("terminated").exists());
    next.wait();
    proxy.set(Link::Healthy);
    let (status, _, stderr) = first.wait();
    assert_eq!(status.code(), Some(122), "{stderr}");
    fixture.finish().await;
}

/// Returns the IDs of the child processes of `parent` that have `word` as an argument.
fn children_with_argument(parent: u32, word: &str) -> Vec<u32> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir("/proc").unwrap().flatten() {
        let read = |file: &str| std::fs::read(entry.path().join(file)).unwrap_or_default();
        let stat = String::from_utf8_lossy(&read("stat")).into_owned();
        let fields = stat.rsplit_once(')').map(|it| it.1.to_owned());
        let ppid = fields.and_then(|it| it.split_whitespace().nth(1)?.parse::<u32>().ok());
        let line = String::from_utf8_lossy(&read("cmdline")).into_owned();
        if ppid == Some(parent) && line.split('\0').any(|it| it == word) {
            found.push(entry.file_name().to_str().unwrap().parse().unwrap());
        }
    }
    found
}

/// The command's descendants are killed with it, even if they are in another session and the process group of `sluice` is killed.
#[tokio::test]
async fn descendants_in_another_session_are_killed() {
    let fixture = Fixture::with_limit("cli-run-moved", "gpu", 1).await;
    let moved = format!(
        "setsid -f sh -c '{}'; {IGNORES_SIGTERM}",
        IGNORES_SIGTERM
            .replace("trap '' TERM; ", "")
            .replace("pid", "moved")
    );
    let request = "run --slots gpu --lease 15s";
    let first = Running::start(&fixture, request, &moved);
    let pids = [
        first.wait_for_line(&fixture, "pid").await,
        first.wait_for_line(&fixture, "moved").await,
    ];
    let group = std::process::Command::new("ps")
        .args(["-o", "pgid=", "-p", &pids[0]])
        .output()
        .unwrap();
    let group = String::from_utf8(group.stdout).unwrap();
    assert_eq!(
        group.trim(),
        first.child.id().to_string(),
        "the group of sluice"
    );
    let status = std::process::Command::new("kill")
        .args(["-KILL", "--", &format!("-{}", group.trim())])
        .status()
        .unwrap();
    assert!(status.success());
    first.wait();
    fixture
        .wait_for("both processes to exit", async || {
            !pids.iter().any(|it| is_alive(it))
        })
        .await;
    assert_eq!(
        column(&output_json(&fixture, "holders gpu"), "name").len(),
        1
    );
    fixture.finish().await;
}

/// The slots stay held throughout, because `sluice` itself keeps running. Its guardian must learn that before it acts.
#[tokio::test]
async fn command_survives_a_guardian_stopped_beyond_the_lease() {
    let fixture = Fixture::with_limit("cli-run-still", "gpu", 1).await;
    let script = format!("trap 'echo heard > heard' USR1; echo held > held; {UNTIL_GO}; exit 4");
    let running = Running::start(&fixture, "run --slots gpu --lease 15s", &script);
    running.wait_for_line(&fixture, "held").await;
    let guardian = children_with_argument(running.child.id(), "guardian")[0];
    send_signal("-STOP", guardian);
    let since = Instant::now();
    sleep_until(since + Duration::from_secs(17)).await;
    send_signal("-CONT", guardian);
    // The guardian forwards this signal, which proves that it has resumed and that the command is alive.
    running.signal("-USR1");
    running.wait_for_line(&fixture, "heard").await;
    let (status, _, stderr) = running.unblock_and_wait();
    assert_eq!(status.code(), Some(4), "{stderr}");
    assert_eq!(stderr, "");
    fixture.finish().await;
}

#[tokio::test]
async fn killed_guardian_terminates_the_command() {
    let fixture = Fixture::with_limit("cli-run-guardian", "gpu", 1).await;
    let running = Running::start(&fixture, "run --slots gpu", IGNORES_SIGTERM);
    let pid = running.wait_for_line(&fixture, "pid").await;
    let guardian = children_with_argument(running.child.id(), "guardian");
    assert_eq!(guardian.len(), 1);
    send_signal("-KILL", guardian[0]);
    let (status, _, stderr) = running.wait();
    assert_eq!(status.code(), Some(122), "{stderr}");
    assert!(
        stderr.contains("the guardian process was killed"),
        "{stderr}"
    );
    assert!(!is_alive(&pid));
    fixture.finish().await;
}
