//! Tests `sluice run` and `sluice acquire` on the macOS code path: `ps` instead of `/proc`, and no
//! subreaper.

use std::process::{Child, Stdio};

use futures::future::join_all;
use tempfile::TempDir;

use crate::cli::acquire::script;
use crate::cli::holder_of;
use crate::cli::run::{is_alive, send_signal, wait_for_line_in};
use crate::support::Fixture;

/// The exit code of `sluice run` after the slots were lost.
const LOST: i32 = 122;
/// A program that writes its process ID to `pid`, and runs until its folder is removed.
const WORK: &str = "echo $$ > pid; while [ -e work ]; do sleep 0.1; done";

/// A script that holds the only slot of a limit. Its folder has [`WORK`] as the file `work`.
struct Script<'a> {
    fixture: &'a Fixture,
    limit: &'a str,
    child: Child,
    folder: TempDir,
}

impl<'a> Script<'a> {
    /// Starts a script in which `$RUN` stands for `sluice run` with its options.
    async fn start(fixture: &'a Fixture, limit: &'a str, text: &str) -> Self {
        fixture.create_ready_limit(limit, 1).await;
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("work"), WORK).unwrap();
        let run = format!("sluice run -n {} --slots {limit} --", fixture.namespace());
        let mut command = script(fixture, text);
        command.envs([("SLUICE_TEST_PORTABLE", "1"), ("RUN", run.as_str())]);
        command.current_dir(folder.path()).stdout(Stdio::null());
        Self {
            fixture,
            limit,
            child: command.stderr(Stdio::inherit()).spawn().unwrap(),
            folder,
        }
    }

    async fn wait_for_line(&self, file: &str) -> String {
        wait_for_line_in(self.fixture, &self.folder.path().join(file)).await
    }

    fn revoke(&self) {
        let (limit, claim) = (self.limit, holder_of(self.fixture, self.limit));
        let release = format!("release {limit} --holder {claim} --reason test --force");
        self.fixture.run_sluice(&release);
    }

    /// Waits until a program and the script have exited. Returns the script's exit code.
    async fn wait_for_exit_code(mut self, program: &str) -> Option<i32> {
        let script = self.child.id().to_string();
        let what = format!("the script and its program to exit ({})", self.limit);
        let have_exited = async || !is_alive(program) && !is_alive(&script);
        self.fixture.wait_for(&what, have_exited).await;
        self.child.wait().unwrap().code()
    }
}

#[tokio::test]
async fn lost_slots_stop_the_children_of_a_command() {
    let fixture = Fixture::new("cli-portable-lost").await;
    // Without the claim in its environment, a program is like a system program of macOS.
    let cases = [
        ("child", "env -u SLUICE_CLAIM sh work; :"),
        (
            "ignores-term",
            r#"(trap "" TERM; env -u SLUICE_CLAIM sh work); :"#,
        ),
        ("orphan", "(setsid sh work &); sleep 600"),
    ];
    let check = async |(limit, command): &(&str, &str)| {
        let script = Script::start(&fixture, limit, &format!("exec $RUN sh -c '{command}'")).await;
        let program = script.wait_for_line("pid").await;
        script.revoke();
        assert_eq!(
            script.wait_for_exit_code(&program).await,
            Some(LOST),
            "{limit}"
        );
    };
    join_all(cases.iter().map(check)).await;
    fixture.finish().await;
}

/// SIGTERM orphans a program that ignores it, and the guardian fails before it can send SIGKILL.
#[tokio::test]
async fn orphan_is_killed_if_the_guardian_fails_during_the_grace_period() {
    let fixture = Fixture::new("cli-portable-grace").await;
    for (limit, signal) in [("stopped", "STOP"), ("killed", "KILL")] {
        let command = format!(
            r#"trap "kill -{signal} $PPID; exit" TERM; (trap "" TERM; env -u SLUICE_CLAIM sh work) & wait"#
        );
        let script = Script::start(&fixture, limit, &format!("exec $RUN sh -c '{command}'")).await;
        let program = script.wait_for_line("pid").await;
        script.revoke();
        assert_eq!(
            script.wait_for_exit_code(&program).await,
            Some(LOST),
            "{limit}"
        );
    }
    fixture.finish().await;
}

#[tokio::test]
async fn killed_guardian_stops_the_command_and_sluice_exits() {
    let fixture = Fixture::new("cli-portable-guardian").await;
    let text = "exec $RUN sh -c 'echo $PPID > guardian; sh work; :'";
    let script = Script::start(&fixture, "gpu", text).await;
    let program = script.wait_for_line("pid").await;
    send_signal(
        "-KILL",
        script.wait_for_line("guardian").await.parse().unwrap(),
    );
    assert_eq!(script.wait_for_exit_code(&program).await, Some(LOST));
    fixture.finish().await;
}

#[tokio::test]
async fn command_holds_until_its_background_work_exits() {
    let fixture = Fixture::new("cli-portable-background").await;
    let text = "exec $RUN sh -c 'sh work & exit 3' 2> log";
    let script = Script::start(&fixture, "gpu", text).await;
    let program = script.wait_for_line("pid").await;
    let log = script.wait_for_line("log").await;
    assert!(log.contains(&format!("process {program} (sh)")), "{log}");
    assert_eq!(fixture.get_limit("gpu").await.holders().len(), 1);
    std::fs::remove_file(script.folder.path().join("work")).unwrap();
    assert_eq!(script.wait_for_exit_code(&program).await, Some(3));
    fixture.wait_for_holders("gpu", []).await;
    fixture.finish().await;
}

#[tokio::test]
async fn ignored_signals_stay_ignored() {
    let fixture = Fixture::new("cli-portable-nohup").await;
    let text = r#"trap "" HUP INT; exec $RUN sh -c 'kill -HUP $$; kill -INT $$; sh work; exit 7'"#;
    let script = Script::start(&fixture, "gpu", text).await;
    let program = script.wait_for_line("pid").await;
    send_signal("-HUP", script.child.id());
    std::fs::remove_file(script.folder.path().join("work")).unwrap();
    assert_eq!(script.wait_for_exit_code(&program).await, Some(7));
    fixture.finish().await;
}

#[tokio::test]
async fn lost_slots_stop_the_programs_of_a_script() {
    let fixture = Fixture::new("cli-portable-acquire").await;
    let text = r#"
        vars=$(sluice acquire -n $NS --parent $$ --slots gpu --export) || exit
        eval "$vars"
        sh -c 'sluice release -n $NS --claim "$SLUICE_CLAIM"; :' 2> inherited
        sh work; :"#;
    let script = Script::start(&fixture, "gpu", text).await;
    let program = script.wait_for_line("pid").await;
    let note = script.wait_for_line("inherited").await;
    assert!(note.contains("nothing was released"), "{note}");
    script.revoke();
    assert_eq!(script.wait_for_exit_code(&program).await, None);
    fixture.finish().await;
}
