//! Tests that the slots of `sluice acquire` stay held while child processes outlive the script that
//! started them.

use std::os::unix::process::CommandExt as _;
use std::process::{Child, Stdio};

use futures::future::join_all;
use tempfile::TempDir;

use crate::cli::acquire::lost::lose;
use crate::cli::acquire::script;
use crate::cli::run::{is_alive, send_signal, wait_for_line_in};
use crate::support::tools::require_pid_namespaces;
use crate::support::{Fixture, Output, run_async, run_to_exit};

/// A program that runs until the file `go` exists or its folder is removed.
const WORK: &str = "echo $$ > pid; while [ -e work ] && [ ! -e go ]; do sleep 0.1; done";
/// Sets `$claim`. The limit is `$LIMIT`.
const ACQUIRE: &str = "claim=$(sluice acquire -n $NS --parent $$ --slots $LIMIT) || exit";
/// Longer than the keeper needs to notice an exit and release.
const NOTICED_WITHIN: &str = "2s";

/// A script in a folder that has [`WORK`] as the file `work`.
struct Script {
    child: Child,
    folder: TempDir,
    limit: String,
}

impl Script {
    async fn start(fixture: &Fixture, limit: &str, text: &str, leads_group: bool) -> Self {
        fixture.create_ready_limit(limit, 1).await;
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("work"), WORK).unwrap();
        let mut command = script(fixture, &format!("{text}\n:"));
        command.env("LIMIT", limit).current_dir(folder.path());
        command.stdout(Stdio::null()).stderr(Stdio::null());
        if leads_group {
            command.process_group(0);
        }
        Self {
            child: command.spawn().unwrap(),
            folder,
            limit: limit.to_owned(),
        }
    }

    async fn wait_for_line(&self, fixture: &Fixture, file: &str) -> String {
        wait_for_line_in(fixture, &self.folder.path().join(file)).await
    }

    async fn exits(&self, fixture: &Fixture) {
        let pid = self.child.id().to_string();
        let has_exited = async || !is_alive(&pid);
        fixture.wait_for("the script to exit", has_exited).await;
    }

    /// Checks that the slot is held after the script's exit, and is released when the program exits.
    async fn holds_until_its_program_exits(mut self, fixture: &Fixture) {
        self.exits(fixture).await;
        let code = try_run(fixture, &self.limit, NOTICED_WITHIN).await;
        assert_eq!(code, Some(124), "{}", self.limit);
        std::fs::write(self.folder.path().join("go"), "").unwrap();
        fixture.wait_for_holders(&self.limit, []).await;
        self.child.wait().unwrap();
    }
}

/// Returns the exit code of a command that waits for the slot of a limit.
pub(crate) async fn try_run(fixture: &Fixture, limit: &str, timeout: &str) -> Option<i32> {
    let line = format!("run --slots {limit} --timeout {timeout} -- true");
    let Output { code, .. } = run_async(fixture.sluice_command(&line)).await;
    code
}

#[tokio::test]
async fn killed_script_holds_until_its_programs_exit() {
    let fixture = Fixture::new("cli-outlive-killed").await;
    let cases = [
        ("term", "-TERM", format!("{ACQUIRE}; sh work")),
        ("pipeline", "-HUP", format!("{ACQUIRE}; sh work | cat")),
        (
            "grandchild",
            "-KILL",
            format!("{ACQUIRE}; timeout 600 sh work"),
        ),
        (
            "subshell",
            "-KILL",
            format!("({ACQUIRE}; sh work; :) | cat"),
        ),
    ];
    let check = async |(limit, signal, text): &(&str, &str, String)| {
        let script = Script::start(&fixture, limit, text, false).await;
        script.wait_for_line(&fixture, "pid").await;
        // This also lasts long enough for the keeper to find the program while the script is running.
        assert_eq!(try_run(&fixture, limit, "1s").await, Some(124));
        send_signal(signal, script.child.id());
        script.holds_until_its_program_exits(&fixture).await;
    };
    join_all(cases.iter().map(check)).await;
    fixture.finish().await;
}

#[tokio::test]
async fn program_started_just_before_the_exit_counts() {
    let fixture = Fixture::new("cli-outlive-late").await;
    let export = r#"eval "$(sluice acquire -n $NS --parent $$ --slots $LIMIT --export)""#;
    let cases = [
        ("exported", format!("{export}; (sh work &)"), false),
        ("leader", format!("{ACQUIRE}; (sh work &)"), true),
        // `sluice run` adopts the orphans, so the result does not depend on the first process of this machine.
        (
            "suspect",
            format!(
                r#"sluice run -n $NS --slots outer -- bash -c 'bash -c "$0"; while [ -e work ]; do sleep 0.1; done' \
                    '{ACQUIRE}; sh work & kill -KILL $$' &"#
            ),
            true,
        ),
    ];
    fixture.create_ready_limit("outer", 1).await;
    let check = async |(limit, text, leads_group): &(&str, String, bool)| {
        let script = Script::start(&fixture, limit, text, *leads_group).await;
        script.wait_for_line(&fixture, "pid").await;
        script.holds_until_its_program_exits(&fixture).await;
    };
    join_all(cases.iter().map(check)).await;
    fixture.finish().await;
}

#[tokio::test]
async fn daemons_do_not_keep_the_slots() {
    let fixture = Fixture::new("cli-outlive-daemons").await;
    let started = "until [ -s pid ]; do sleep 0.1; done";
    let release = "sluice release -n $NS --claim $claim";
    let cases = [
        (
            "released",
            format!("{ACQUIRE}; sh work & {started}; {release}"),
        ),
        ("session", format!("{ACQUIRE}; setsid sh work & {started}")),
        ("older", format!("sh work & {started}; {ACQUIRE}")),
    ];
    let check = async |(limit, text): &(&str, String)| {
        let mut script = Script::start(&fixture, limit, text, true).await;
        let daemon = script.wait_for_line(&fixture, "pid").await;
        script.exits(&fixture).await;
        assert!(script.child.wait().unwrap().success(), "{limit}");
        assert_eq!(try_run(&fixture, limit, "30s").await, Some(0), "{limit}");
        assert!(is_alive(&daemon), "{limit}");
    };
    join_all(cases.iter().map(check)).await;
    fixture.finish().await;
}

/// The first process of a container adopts orphans, so its next command looks like a program of the previous script.
#[tokio::test]
async fn next_script_of_a_container_does_not_delay_the_release() {
    require_pid_namespaces();
    let fixture = Fixture::with_limit("cli-outlive-container", "gpu", 1).await;
    let text = r#"
        box="unshare --pid --fork --mount-proc --kill-child"
        [ "$(id -u)" = 0 ] || box="$box --user --map-root-user"
        $box setsid bash -c 'bash -c "$0" && bash -c "$0"; exit' \
            'sluice acquire -n $NS --parent $$ --slots gpu --timeout 30s; exit'"#;
    let Output { code, stderr, .. } = run_to_exit(&mut script(&fixture, text));
    assert_eq!(code, Some(0), "{stderr}");
    fixture.finish().await;
}

#[tokio::test]
async fn programs_of_a_dead_script_are_terminated_when_the_slots_are_lost() {
    let fixture = Fixture::new("cli-outlive-lost").await;
    let text = r#"sluice acquire -n $NS --parent $$ --slots $LIMIT -o json | grep '"keeper"' | tr -dc '0-9\n' > keeper
        sh work &"#;
    let check = async |limit: &str| {
        let mut script = Script::start(&fixture, limit, text, true).await;
        let program = script.wait_for_line(&fixture, "pid").await;
        script.exits(&fixture).await;
        script.child.wait().unwrap();
        assert_eq!(try_run(&fixture, limit, NOTICED_WITHIN).await, Some(124));
        match limit {
            "gpu" => lose(&fixture).await,
            _ => send_signal(
                "-KILL",
                script
                    .wait_for_line(&fixture, "keeper")
                    .await
                    .parse()
                    .unwrap(),
            ),
        }
        let has_exited = async || !is_alive(&program);
        fixture.wait_for("the program to exit", has_exited).await;
    };
    join_all(["gpu", "keeper"].map(check)).await;
    fixture.finish().await;
}
