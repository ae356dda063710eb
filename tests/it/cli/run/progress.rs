//! Tests the progress output of a waiting `sluice`: on different terminals, under `cron`, and when
//! the log is not writable.

use std::process::{Command, Stdio};

use sluice::api::ClaimPhase;

use crate::cli::run::{Running, UNTIL_GO, under};
use crate::support::{Fixture, Output, phase_of, run_to_exit};

/// Runs a program on a pseudo-terminal, and prints the terminal's output.
const TERMINAL: &str = "python3 -c 'import pty, sys; sys.exit(pty.spawn(sys.argv[1:]) >> 8)'";

/// Starts a holder of the lock `door` with the description `release 1.4`.
async fn start_holder(fixture: &Fixture) -> Running {
    fixture.create_ready_lock("door").await;
    let script = format!("echo held > held; {UNTIL_GO}");
    let holder = Running::start(fixture, "lock door --holder 'release 1.4'", &script);
    holder.wait_for_line(fixture, "held").await;
    holder
}

/// Builds a `sluice` command that has to wait for the lock.
fn contender(fixture: &Fixture, flags: &str) -> Command {
    let mut command = fixture.sluice_command(&format!("lock door {flags}"));
    command.args(["--", "echo", "ran"]).stdin(Stdio::null());
    command
}

/// `cron` mails each line that a job prints.
#[tokio::test]
async fn skipped_command_prints_nothing_with_quiet() {
    let fixture = Fixture::with_limit("cli-log-quiet", "gpu", 1).await;
    let holder = start_holder(&fixture).await;
    for timeout in ["0", "2s"] {
        let flags = format!("--quiet --timeout {timeout}");
        let done = run_to_exit(&mut contender(&fixture, &flags));
        assert_eq!((done.code, done.text()), (Some(124), String::new()));
    }
    // Other errors are still reported.
    let Output { code, stderr, .. } =
        run_to_exit(&mut fixture.sluice_command("acquire -q --parent 4000000 --lock door"));
    assert_eq!(code, Some(2));
    assert!(stderr.contains("--parent"), "{stderr}");
    assert!(holder.unblock_and_wait().0.success());
    fixture.finish().await;
}

/// Simulates a full disk. A log whose reader has exited looks the same to the process.
#[tokio::test]
async fn unwritable_log_does_not_affect_the_command() {
    let fixture = Fixture::new("cli-log-full").await;
    let holder = start_holder(&fixture).await;
    let full = || {
        std::fs::File::options()
            .write(true)
            .open("/dev/full")
            .unwrap()
    };
    let code = |command: &mut Command| command.stderr(full()).status().unwrap().code();
    assert_eq!(code(&mut contender(&fixture, "--timeout 4s")), Some(124));
    let waiting = contender(&fixture, "")
        .stdout(Stdio::piped())
        .stderr(full())
        .spawn();
    fixture
        .wait_for("a waiting request", async || {
            // The controller may retain the claim that timed out.
            let mut claims = fixture.list_claims().await.into_iter();
            claims.any(|it| phase_of(&it) == ClaimPhase::Pending && !it.spec.release)
        })
        .await;
    assert!(holder.unblock_and_wait().0.success());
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
            code(&mut fixture.bare_sluice_command(line)),
            Some(expected),
            "{line}"
        );
    }
    fixture.finish().await;
}

mod timed {
    use super::*;
    use crate::support::machine;

    #[tokio::test]
    async fn terminal_progress_names_the_holder_in_80_columns() {
        let _machine = machine::share().await;
        let fixture = Fixture::new("cli-log-terminal").await;
        let holder = start_holder(&fixture).await;
        let screen = |term: &str| {
            let mut command = under(TERMINAL, &contender(&fixture, "--timeout 4s"));
            let Output {
                code,
                stdout: screen,
                ..
            } = run_to_exit(command.env("TERM", term));
            assert_eq!(code, Some(124), "{screen}");
            screen
        };
        let drawn = screen("xterm");
        let mut lines = drawn.split("\x1b[2K");
        assert!(
            lines.any(|it| it.contains("waiting: lock ") && it.contains("held by release 1.4")),
            "{drawn:?}"
        );
        // This terminal does not support escape sequences.
        let plain = screen("dumb");
        assert!(!plain.contains('\x1b'), "{plain:?}");
        assert!(plain.contains("sluice: waiting for lock/door"), "{plain:?}");
        assert!(holder.unblock_and_wait().0.success());
        fixture.finish().await;
    }
}
