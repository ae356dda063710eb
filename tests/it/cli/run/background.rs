//! Tests the background work of `sluice run`: it keeps the slots for a minute, and only a signal or a loss stops it.

use std::os::unix::process::ExitStatusExt as _;

use futures::future::join_all;

use crate::cli::acquire::lost::lose;
use crate::cli::acquire::outlive::try_run;
use crate::cli::run::no_overlap::liveness_probe;
use crate::cli::run::{Running, is_alive, under};
use crate::support::Fixture;

/// A program that writes its process ID to `$0`, and runs until the file `go` exists or its folder is removed.
pub(crate) const WORK: &str = "echo $$ > $0; while [ -e $0 ] && [ ! -e go ]; do sleep 0.1; done";
/// A part of the message about a wait for background work.
const AWAITED: &str = "holding the slots until it exits";

/// Returns a shell command for [`WORK`] that ignores SIGTERM, and writes its process ID to `file`.
fn work(file: &str) -> String {
    format!("sh -c 'trap \"\" TERM; {WORK}' {file} > /dev/null 2>&1")
}

/// Checks that the next holder of `limit` starts only after `program` has exited, which `end` causes.
async fn assert_next_holder_waits(
    fixture: &Fixture,
    limit: &str,
    program: &str,
    end: impl FnOnce(),
) {
    let line = format!("run --slots {limit}");
    let next = Running::start(fixture, &line, &liveness_probe(program));
    fixture.wait_for_queue_length(limit, 1).await;
    assert!(is_alive(program), "{limit}");
    end();
    assert_eq!(
        next.wait_for_line(fixture, "found").await,
        "dead",
        "{limit}"
    );
    next.wait();
}

#[tokio::test]
async fn background_work_keeps_the_slots_until_it_exits() {
    let fixture = Fixture::new("cli-background-awaited").await;
    let work = work("pid");
    let cases = [
        ("exited", "env", format!("{work} & exit 3"), Some(3)),
        ("killed", "env", format!("{work} & kill -KILL $$"), None),
        // Every process inherits an ignored SIGHUP, and the signal itself means nothing.
        ("nohup", "nohup", format!("{work} & kill -HUP 0"), Some(0)),
    ];
    let check = async |(limit, wrapper, script, code): &(&str, &str, String, Option<i32>)| {
        fixture.create_ready_limit(limit, 1).await;
        let sluice = fixture.sluice_command(&format!("run --slots {limit} --grace 1s"));
        let running = Running::spawn(under(wrapper, &sluice), script);
        let program = running.wait_for_line(&fixture, "pid").await;
        running.wait_for_stderr(&fixture, AWAITED).await;

        let finish = || std::fs::write(running.file("go"), "").unwrap();
        assert_next_holder_waits(&fixture, limit, &program, finish).await;
        let (status, _, stderr) = running.wait();
        assert_eq!(status.code(), *code, "{limit}: {stderr}");
        assert!(
            stderr.contains(&format!("process {program} (sh)")),
            "{stderr}"
        );
        assert!(!stderr.contains("stopping"), "{limit}: {stderr}");
    };
    join_all(cases.iter().map(check)).await;
    fixture.finish().await;
}

#[tokio::test]
async fn signal_stops_background_work_but_no_daemon() {
    let fixture = Fixture::new("cli-background-signal").await;
    let (work, session, nohup) = (work("pid"), work("session"), work("nohup"));
    let start = format!("setsid {session} & nohup {nohup} & {work} &");
    let cases = [
        ("killed", format!("{start} wait"), None),
        (
            "trapped",
            format!("trap 'exit 4' TERM; {start} wait"),
            Some(4),
        ),
        ("exited", format!("{start} exit 3"), Some(3)),
    ];
    let check = async |(limit, script, code): &(&str, String, Option<i32>)| {
        fixture.create_ready_limit(limit, 1).await;
        let line = format!("run --slots {limit} --grace 1s");
        let running = Running::start(&fixture, &line, script);
        let files = ["pid", "session", "nohup"].map(|file| running.wait_for_line(&fixture, file));
        let pids = join_all(files).await;
        if *limit == "exited" {
            running.wait_for_stderr(&fixture, AWAITED).await;
        }

        assert_next_holder_waits(&fixture, limit, &pids[0], || running.signal("-TERM")).await;
        let sluice = running.child.id().to_string();
        let has_exited = async || !is_alive(&sluice);
        fixture.wait_for("sluice to exit", has_exited).await;
        assert!(is_alive(&pids[1]) && is_alive(&pids[2]), "{limit}");

        let (status, _, stderr) = running.wait();
        assert_eq!(status.code(), *code, "{limit}: {stderr}");
        assert!(code.is_some() || status.signal() == Some(15), "{stderr}");
        assert_eq!(stderr.contains(AWAITED), *limit == "exited", "{stderr}");
        assert!(
            stderr.contains("stopping the command's background work"),
            "{stderr}"
        );
    };
    join_all(cases.iter().map(check)).await;
    fixture.finish().await;
}

#[tokio::test]
async fn daemons_are_neither_awaited_nor_stopped() {
    let fixture = Fixture::with_limit("cli-background-daemons", "gpu", 1).await;
    // The third daemon no longer ignores SIGHUP, but its parent does.
    let script = format!(
        r#"setsid {} & nohup {} & nohup sh -c '"$@"; :' - env --default-signal=HUP {} &
        until [ -e exit ]; do sleep 0.05; done"#,
        work("session"),
        work("nohup"),
        work("child"),
    );
    let running = Running::start(&fixture, "run --slots gpu", &script);
    let files = ["session", "nohup", "child"].map(|file| running.wait_for_line(&fixture, file));
    let daemons = join_all(files).await;
    std::fs::write(running.file("exit"), "").unwrap();

    assert_eq!(try_run(&fixture, "gpu", "30s").await, Some(0));
    assert!(daemons.iter().all(|daemon| is_alive(daemon)));
    let (status, _, stderr) = running.wait();
    assert_eq!((status.code(), stderr.as_str()), (Some(0), ""));
    fixture.finish().await;
}

#[tokio::test]
async fn lost_slots_stop_background_work() {
    let fixture = Fixture::with_limit("cli-background-lost", "gpu", 1).await;
    let script = format!("{} &", work("pid"));
    let running = Running::start(&fixture, "run --slots gpu --grace 1s", &script);
    let program = running.wait_for_line(&fixture, "pid").await;
    running.wait_for_stderr(&fixture, AWAITED).await;
    lose(&fixture).await;

    let has_exited = async || !is_alive(&program);
    fixture.wait_for("the program to exit", has_exited).await;
    let (status, _, stderr) = running.wait();
    assert_eq!(status.code(), Some(122), "{stderr}");
    fixture.finish().await;
}

mod long {
    use std::time::{Duration, Instant};

    use super::*;

    /// The wait spans several leases.
    #[tokio::test]
    async fn process_is_left_running_after_a_minute() {
        let fixture = Fixture::with_limit("cli-background-forgotten", "gpu", 1).await;
        let started = Instant::now();
        let script = format!("{} & exit 3", work("pid"));
        let running = Running::start(&fixture, "run --slots gpu --lease 30s", &script);
        let program = running.wait_for_line(&fixture, "pid").await;

        let next = Running::start(&fixture, "run --slots gpu", &liveness_probe(&program));
        let has_run = async || next.file("found").exists();
        fixture
            .wait_at_most(Duration::from_secs(150), "the next holder", has_run)
            .await;
        assert!(started.elapsed() >= Duration::from_secs(60));
        assert_eq!(next.wait_for_line(&fixture, "found").await, "alive");
        next.wait();
        let sluice = running.child.id().to_string();
        let has_exited = async || !is_alive(&sluice);
        fixture.wait_for("sluice to exit", has_exited).await;
        assert!(is_alive(&program));

        let (status, _, stderr) = running.wait();
        assert_eq!(status.code(), Some(3), "{stderr}");
        let left = format!("keeps running without them: process {program} (sh)");
        assert!(stderr.contains(&left), "{stderr}");
        fixture.finish().await;
    }
}
