//! Tests that the command of `sluice run` is dead before the next holder starts, however the
//! `sluice` process exits.

use std::os::unix::process::ExitStatusExt as _;
use std::time::{Duration, Instant};

use super::run::{DEAF, PATIENCE, Running, UNTIL_GO, lives, send};
use super::{column, json as shown};
use crate::support::{Fixture, Link, Proxy};

/// A script that writes whether the process with this ID is alive. A zombie counts as dead: its stopped parent does not reap
/// it.
pub(super) fn finds(pid: &str) -> String {
    format!(
        "case \"$(cut -d' ' -f3 /proc/{pid}/stat 2> /dev/null)\" in ''|Z) echo dead > found;; *) echo alive > found;; esac"
    )
}

/// Ends the `sluice` of a holder in the given way. The next holder has to find the former command dead.
async fn next_finds_it_dead(fixture: &Fixture, end: impl AsyncFnOnce(&Running)) -> Running {
    next_finds_dead(fixture, &[], end).await
}

/// The same for a `sluice` that has these variables in its environment.
async fn next_finds_dead(
    fixture: &Fixture,
    environment: &[(&str, &str)],
    end: impl AsyncFnOnce(&Running),
) -> Running {
    let request = "run --slots gpu --lease 15s";
    let first = Running::start_with(fixture, environment, request, DEAF);
    let pid = first.wrote(fixture, "pid").await;
    let next = Running::start(fixture, "run --slots gpu --timeout 90s", &finds(&pid));
    fixture.waiting("gpu", 1).await;
    end(&first).await;
    // The lease of the first holder has to expire first.
    let since = Instant::now();
    while !next.file("found").exists() {
        assert!(since.elapsed() < PATIENCE, "the next one never started");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert_eq!(next.wrote(fixture, "found").await, "dead");
    next.end();
    first
}

#[tokio::test]
async fn the_command_of_a_killed_sluice_is_dead_before_the_next_one_starts() {
    let fixture = Fixture::with_limit("cli-run-killed", "gpu", 1).await;
    let first = next_finds_it_dead(&fixture, async |it| it.signal("-KILL")).await;
    let (status, ..) = first.end();
    assert_eq!(status.signal(), Some(9));
    fixture.finish().await;
}

#[tokio::test]
async fn the_command_of_a_stopped_sluice_is_dead_before_the_next_one_starts() {
    let fixture = Fixture::with_limit("cli-run-stopped", "gpu", 1).await;
    let first = next_finds_it_dead(&fixture, async |it| it.signal("-STOP")).await;
    first.signal("-CONT");
    let (status, _, said) = first.end();
    assert_eq!(status.code(), Some(122), "{said}");
    fixture.finish().await;
}

/// Cuts a `sluice` off in this way, and connects it again when the next holder has started.
async fn cut_off(name: &str, wire: Link) {
    let fixture = Fixture::new(name).await;
    fixture.limit("gpu", 1).await;
    let proxy = Proxy::to_server(&fixture);
    let kubeconfig = proxy.kubeconfig(&fixture);
    let environment = [("KUBECONFIG", kubeconfig.to_str().unwrap())];
    let first = next_finds_dead(&fixture, &environment, async |_| proxy.set(wire)).await;
    proxy.set(Link::Healthy);
    let (status, _, said) = first.end();
    assert_eq!(status.code(), Some(122), "{said}");
    assert!(said.contains("lease expired: no renewal"), "{said}");
    fixture.finish().await;
}

#[tokio::test]
async fn the_command_of_a_sluice_whose_connections_are_reset_is_dead_before_the_next_one_starts() {
    cut_off("cli-run-cut", Link::Reset).await;
}

#[tokio::test]
async fn the_command_of_a_sluice_that_hears_nothing_is_dead_before_the_next_one_starts() {
    cut_off("cli-run-silent", Link::Stalled).await;
}

/// IDs of the child processes of `parent` that have `word` as an argument.
fn below(parent: u32, word: &str) -> Vec<u32> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir("/proc").unwrap().flatten() {
        let read = |file: &str| std::fs::read(entry.path().join(file)).unwrap_or_default();
        let stat = String::from_utf8_lossy(&read("stat")).into_owned();
        let fields = stat.rsplit_once(')').map(|it| it.1.to_owned());
        let of = fields.and_then(|it| it.split_whitespace().nth(1)?.parse::<u32>().ok());
        let line = String::from_utf8_lossy(&read("cmdline")).into_owned();
        if of == Some(parent) && line.split('\0').any(|it| it == word) {
            found.push(entry.file_name().to_str().unwrap().parse().unwrap());
        }
    }
    found
}

/// Processes that the command has started end with it, even in another session and when the process group of `sluice` is
/// killed.
#[tokio::test]
async fn processes_in_another_session_end_with_their_command() {
    let fixture = Fixture::with_limit("cli-run-moved", "gpu", 1).await;
    let moved = format!(
        "setsid -f sh -c '{}'; {DEAF}",
        DEAF.replace("trap '' TERM; ", "").replace("pid", "moved")
    );
    let request = "run --slots gpu --lease 15s";
    let first = Running::start(&fixture, request, &moved);
    let pids = [
        first.wrote(&fixture, "pid").await,
        first.wrote(&fixture, "moved").await,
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
    first.end();
    fixture
        .eventually("the end of both", async || !pids.iter().any(|it| lives(it)))
        .await;
    assert_eq!(column(&shown(&fixture, "holders gpu"), "name").len(), 1);
    fixture.finish().await;
}

/// The slots are held all the time, because `sluice` itself goes on. Its guardian has to learn that before it acts.
#[tokio::test]
async fn a_command_outlives_a_guardian_that_stood_still_for_longer_than_the_lease() {
    let fixture = Fixture::with_limit("cli-run-still", "gpu", 1).await;
    let script = format!("trap 'echo heard > heard' USR1; echo held > held; {UNTIL_GO}; exit 4");
    let running = Running::start(&fixture, "run --slots gpu --lease 15s", &script);
    running.wrote(&fixture, "held").await;
    let guardian = below(running.child.id(), "guardian")[0];
    send("-STOP", guardian);
    let since = Instant::now();
    fixture
        .eventually("more time than a lease", async || {
            since.elapsed() > Duration::from_secs(17)
        })
        .await;
    send("-CONT", guardian);
    // The guardian passes this on, so it works again, and the command is alive.
    running.signal("-USR1");
    running.wrote(&fixture, "heard").await;
    let (status, _, said) = running.navigate();
    assert_eq!(status.code(), Some(4), "{said}");
    assert_eq!(said, "");
    fixture.finish().await;
}

#[tokio::test]
async fn a_command_ends_when_its_guardian_is_killed() {
    let fixture = Fixture::with_limit("cli-run-guardian", "gpu", 1).await;
    let running = Running::start(&fixture, "run --slots gpu", DEAF);
    let pid = running.wrote(&fixture, "pid").await;
    let guardian = below(running.child.id(), "guardian");
    assert_eq!(guardian.len(), 1);
    send("-KILL", guardian[0]);
    let (status, _, said) = running.end();
    assert_eq!(status.code(), Some(122), "{said}");
    assert!(said.contains("the guardian process was killed"), "{said}");
    assert!(!lives(&pid));
    fixture.finish().await;
}
