//! Tests the progress output of a waiting `sluice`: on different terminals, under `cron`, and when
//! the log is not writable.

use std::process::{Command, Stdio};

use super::run::{Running, UNTIL_GO, under};
use crate::support::Fixture;
use crate::support::tools::run_to_exit;

/// Runs a program on a terminal of its own, and prints what is shown there.
const TERMINAL: &str = "python3 -c 'import pty, sys; sys.exit(pty.spawn(sys.argv[1:]) >> 8)'";

/// A holder of the lock `door` that calls itself `release 1.4`.
async fn held(fixture: &Fixture) -> Running {
    fixture.lock("door").await;
    let script = format!("echo held > held; {UNTIL_GO}");
    let holder = Running::start(fixture, "lock door --holder 'release 1.4'", &script);
    holder.wrote(fixture, "held").await;
    holder
}

/// `sluice` that waits for the lock in vain, and then ends.
fn in_vain(fixture: &Fixture, more: &str) -> Command {
    let mut command = fixture.sluice_here(&format!("lock door {more}"));
    command.args(["--", "echo", "ran"]).stdin(Stdio::null());
    command
}

#[tokio::test]
async fn a_terminal_shows_who_holds_the_lock_in_80_columns() {
    let fixture = Fixture::new("cli-log-terminal").await;
    let holder = held(&fixture).await;
    let shown = |term: &str| {
        let mut command = under(TERMINAL, &in_vain(&fixture, "--timeout 4s"));
        let (code, shown, _) = run_to_exit(command.env("TERM", term));
        assert_eq!(code, Some(124), "{shown}");
        shown
    };
    let drawn = shown("xterm");
    let mut lines = drawn.split("\x1b[2K");
    assert!(
        lines.any(|it| it.contains("waiting: lock door: held by release 1.4")),
        "{drawn:?}"
    );
    // This terminal knows no escape sequences.
    let plain = shown("dumb");
    assert!(!plain.contains('\x1b'), "{plain:?}");
    assert!(plain.contains("sluice: waiting for lock/door"), "{plain:?}");
    assert!(holder.navigate().0.success());
    fixture.finish().await;
}

/// `cron` mails each line that a job prints.
#[tokio::test]
async fn a_quiet_command_that_is_skipped_prints_nothing() {
    let fixture = Fixture::with_limit("cli-log-quiet", "gpu", 1).await;
    let holder = held(&fixture).await;
    for timeout in ["0", "2s"] {
        let more = format!("--quiet --timeout {timeout}");
        let done = run_to_exit(&mut in_vain(&fixture, &more));
        assert_eq!(done, (Some(124), String::new(), String::new()));
    }
    // Other errors are told.
    let (code, _, said) =
        run_to_exit(&mut fixture.sluice_here("acquire -q --parent 4000000 --lock door"));
    assert_eq!(code, Some(2));
    assert!(said.contains("--parent"), "{said}");
    assert!(holder.navigate().0.success());
    fixture.finish().await;
}

/// The disk is full. The reader of a log that has ended is the same for a program.
#[tokio::test]
async fn a_log_that_cannot_be_written_changes_nothing() {
    let fixture = Fixture::new("cli-log-full").await;
    let holder = held(&fixture).await;
    let full = || {
        std::fs::File::options()
            .write(true)
            .open("/dev/full")
            .unwrap()
    };
    let code = |command: &mut Command| command.stderr(full()).status().unwrap().code();
    assert_eq!(code(&mut in_vain(&fixture, "--timeout 4s")), Some(124));
    let waiting = in_vain(&fixture, "")
        .stdout(Stdio::piped())
        .stderr(full())
        .spawn();
    fixture
        .eventually("a request that waits", async || {
            fixture.all_claims().await.len() == 2
        })
        .await;
    assert!(holder.navigate().0.success());
    let output = waiting.unwrap().wait_with_output().unwrap();
    assert_eq!(
        (output.status.code(), &*output.stdout),
        (Some(0), &b"ran\n"[..])
    );
    let ns = fixture.namespace();
    for (line, expected) in [
        (&*format!("lock nowhere -n {ns} -- true"), 123),
        (&*format!("lock door -n {ns} -- ./nowhere"), 127),
        ("get gpu", 1),
        ("nonsense", 2),
    ] {
        assert_eq!(
            code(&mut fixture.sluice_command(line)),
            Some(expected),
            "{line}"
        );
    }
    fixture.finish().await;
}
