//! Tests `sluice run` and `sluice lock`: running a command under a lease, exit codes, signals, and
//! timely termination of the command whatever happens to `sluice`.

pub(crate) mod background;
pub(crate) mod no_overlap;
mod other_user;
mod pod;
mod portable;
mod progress;
mod transparency;

use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use tempfile::TempDir;

use crate::cli::{column, holder_of, output_json};
use crate::support::{Fixture, Output, run_to_exit, words};

/// Timeout for waiting on a command.
pub(crate) const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);

/// A `sluice` that runs a command in a temporary folder.
pub(crate) struct Running {
    pub(crate) child: Child,
    pub(crate) folder: TempDir,
}

impl Running {
    /// Starts `sluice` with these arguments. It runs the shell script in the folder.
    pub(crate) fn start(fixture: &Fixture, line: &str, script: &str) -> Self {
        Self::start_with(fixture, &[], line, script)
    }

    /// Like [`Self::start`], with extra environment variables.
    pub(crate) fn start_with(
        fixture: &Fixture,
        environment: &[(&str, &str)],
        line: &str,
        script: &str,
    ) -> Self {
        let mut command = fixture.sluice_command(line);
        command.envs(environment.iter().copied());
        Self::spawn(command, script)
    }

    /// Like [`Self::start`], for a prepared `sluice` command.
    pub(crate) fn spawn(mut sluice: Command, script: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let stderr = std::fs::File::create(folder.path().join("stderr")).unwrap();
        let child = sluice
            .args(["--", "sh", "-c", script])
            .current_dir(folder.path())
            .stdout(Stdio::piped())
            .stderr(stderr)
            // A dedicated process group, as an interactive shell would create.
            .process_group(0)
            .spawn()
            .unwrap();
        Self { child, folder }
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Waits until the script has written a line to a file, and returns it.
    pub(crate) async fn wait_for_line(&self, fixture: &Fixture, name: &str) -> String {
        wait_for_line_in(fixture, &self.file(name)).await
    }

    /// Waits until the stderr of `sluice` contains `what`.
    pub(crate) async fn wait_for_stderr(&self, fixture: &Fixture, what: &str) {
        let path = self.file("stderr");
        fixture
            .wait_for(&format!("{what:?} on stderr"), async || {
                std::fs::read_to_string(&path).unwrap().contains(what)
            })
            .await;
    }

    pub(crate) fn signal(&self, signal: &str) {
        send_signal(signal, self.child.id());
    }

    /// Unblocks a script that is waiting in [`UNTIL_GO`], and waits for `sluice` to exit.
    pub(crate) fn unblock_and_wait(self) -> (ExitStatus, String, String) {
        std::fs::write(self.file("go"), "").unwrap();
        self.wait()
    }

    /// Waits for `sluice` to exit, and returns its status, stdout and stderr.
    pub(crate) fn wait(self) -> (ExitStatus, String, String) {
        let stderr = self.file("stderr");
        let output = self.child.wait_with_output().unwrap();
        let out = String::from_utf8(output.stdout).unwrap();
        (output.status, out, std::fs::read_to_string(stderr).unwrap())
    }
}

/// Waits until a program has written a line to a file, and returns it.
pub(crate) async fn wait_for_line_in(fixture: &Fixture, path: &Path) -> String {
    let text = || std::fs::read_to_string(path).unwrap_or_default();
    let what = format!("file {}", path.display());
    fixture
        .wait_for(&what, async || text().ends_with('\n'))
        .await;
    text().trim().to_owned()
}

/// Wraps `command` so that `program` starts it.
pub(crate) fn under(program: &str, command: &Command) -> Command {
    let words = words(program);
    let mut whole = Command::new(&words[0]);
    whole.args(&words[1..]).arg(command.get_program());
    whole.args(command.get_args());
    whole.envs(
        command
            .get_envs()
            .filter_map(|(name, value)| Some((name, value?))),
    );
    whole
}

pub(crate) fn send_signal(signal: &str, pid: u32) {
    let status = std::process::Command::new("kill")
        .args([signal, &pid.to_string()])
        .status()
        .unwrap();
    assert!(status.success(), "kill {signal} {pid}");
}

/// Returns whether the process with this ID exists and is not a zombie.
pub(crate) fn is_alive(pid: &str) -> bool {
    let stat = std::fs::read_to_string(Path::new("/proc").join(pid).join("stat"));
    stat.is_ok_and(|it| !it.rsplit_once(')').unwrap().1.trim().starts_with('Z'))
}

/// Returns the exit code as a shell reports it: for a signal, 128 plus its number.
fn code(status: ExitStatus) -> Option<i32> {
    status.code().or_else(|| Some(128 + status.signal()?))
}

/// Runs a script to completion, and returns the exit code, stdout and stderr of `sluice`.
pub(crate) fn run(fixture: &Fixture, line: &str, script: &str) -> Output {
    let (status, out, stderr) = Running::start(fixture, line, script).wait();
    Output {
        code: code(status),
        stdout: out,
        stderr,
    }
}

/// Returns the names of the namespace's claims.
fn claims(fixture: &Fixture) -> Vec<String> {
    let names = fixture.run_kubectl("get slotclaims -o name");
    names.lines().map(str::to_owned).collect()
}

/// A script that ignores SIGTERM and records its process ID.
pub(crate) const IGNORES_SIGTERM: &str =
    "trap '' TERM; echo $$ > pid; while :; do sleep 0.05; done";

/// A script that waits for [`Running::unblock_and_wait`].
pub(crate) const UNTIL_GO: &str = "while [ ! -e go ]; do sleep 0.05; done";

/// A script calls `sluice` like this when its variable is not set.
#[tokio::test]
async fn command_without_a_request_does_not_run() {
    let fixture = Fixture::builder("cli-run-nothing")
        .controllers(0)
        .start()
        .await;
    for request in [
        "run",
        "run --slots ''",
        "run --slots gpu --lock ''",
        "lock ''",
    ] {
        let Output {
            code,
            stdout: out,
            stderr,
        } = run(&fixture, request, "echo ran");
        assert_eq!((code, out.as_str()), (Some(2), ""), "{request}: {stderr}");
    }
}

/// Any user who can read claims sees the holder's description, so it must not contain secrets.
#[tokio::test]
async fn command_arguments_are_not_stored_in_the_claim() {
    let fixture = Fixture::with_limit("cli-run-secret", "gpu", 1).await;
    let script = format!("echo held > held; {UNTIL_GO} # hunter2");
    let running = Running::start(&fixture, "run --slots gpu", &script);
    running.wait_for_line(&fixture, "held").await;
    let claims = fixture.run_kubectl("get slotclaims -o yaml");
    assert!(!claims.contains("hunter2"), "{claims}");
    let holder = &column(&output_json(&fixture, "holders gpu"), "holder")[0];
    assert!(holder.ends_with(": sh"), "{holder}");
    assert!(running.unblock_and_wait().0.success());
    fixture.finish().await;
}

#[tokio::test]
async fn newer_command_supersedes_a_waiting_one() {
    let fixture = Fixture::new("cli-run-latest").await;
    fixture.create_ready_lock("production").await;
    let script = format!("echo held > held; {UNTIL_GO}");
    let holder = Running::start(&fixture, "lock production", &script);
    holder.wait_for_line(&fixture, "held").await;
    let request = "lock production --only-latest deploy-shop";
    let old = Running::start(&fixture, request, "echo ran");
    fixture
        .wait_for("two claims", async || claims(&fixture).len() == 2)
        .await;
    let new = Running::start(&fixture, request, "echo ran");
    let (status, out, stderr) = old.wait();
    assert_eq!((status.code(), out.as_str()), (Some(121), ""), "{stderr}");
    assert!(stderr.contains("newer request"), "{stderr}");
    assert!(holder.unblock_and_wait().0.success());
    let (status, out, stderr) = new.wait();
    assert_eq!((status.code(), out.trim()), (Some(0), "ran"), "{stderr}");
    fixture.finish().await;
}

#[tokio::test]
async fn every_outcome_of_run_has_its_exit_code() {
    let fixture = Fixture::with_limit("cli-run-codes", "gpu", 1).await;
    let slots = "run --slots gpu";
    for (line, script, expected, message) in [
        (slots, "exit 0", 0, ""),
        (slots, "kill -KILL $$", 137, ""),
        (slots, "kill -TERM $$", 143, ""),
        ("run --slots nowhere", "echo ran", 123, "nowhere"),
        ("run --slots gpu=2", "echo ran", 123, ""),
        ("run --slots GPU", "echo ran", 2, "--slots"),
        ("run --lease 1s", "echo ran", 2, ""),
    ] {
        let Output {
            code,
            stdout: out,
            stderr,
        } = run(&fixture, line, script);
        assert_eq!(
            (code, out.as_str()),
            (Some(expected), ""),
            "{line}: {stderr}"
        );
        assert!(stderr.contains(message), "{stderr}");
    }
    let ns = fixture.namespace();
    for (program, expected) in [("/nowhere/program", 127), ("/etc/passwd", 126)] {
        let line = format!("{slots} -n {ns} -- {program}");
        let Output { code, .. } = run_to_exit(&mut fixture.bare_sluice_command(&line));
        assert_eq!(code, Some(expected), "{program}");
    }
    let mut lost = fixture.bare_sluice_command("run --slots gpu -- true");
    let lost = run_to_exit(lost.env("KUBECONFIG", "/nowhere/config"));
    assert_eq!(lost.code, Some(125), "{lost:?}");

    let holder = Running::start(&fixture, slots, "echo > held; exec sleep 600");
    holder.wait_for_line(&fixture, "held").await;
    for timeout in ["0", "2s"] {
        let line = format!("{slots} --timeout {timeout}");
        let Output {
            code: late,
            stdout: out,
            stderr,
        } = run(&fixture, &line, "echo ran");
        assert_eq!((late, out.as_str()), (Some(124), ""), "{timeout}: {stderr}");
        assert!(stderr.contains("gpu"), "{stderr}");
    }
    // While a command is waiting, `sluice` reports who holds the slot. A signal cancels the wait.
    let waiting = Running::start(&fixture, slots, "echo ran");
    fixture.wait_for_queue_length("gpu", 1).await;
    let held = "1 of 1 slots are held";
    waiting.wait_for_stderr(&fixture, held).await;
    waiting.wait_for_stderr(&fixture, "held by ").await;
    waiting.signal("-TERM");
    let (status, out, stderr) = waiting.wait();
    // The parent process sees that `sluice` was terminated by the signal.
    assert_eq!((status.signal(), out.as_str()), (Some(15), ""), "{stderr}");
    fixture.wait_for_queue_length("gpu", 0).await;
    holder.signal("-TERM");
    let (status, ..) = holder.wait();
    assert_eq!(code(status), Some(143));
    fixture.wait_for_holders("gpu", []).await;
    fixture.finish().await;
}

#[tokio::test]
async fn lost_lease_stops_the_command() {
    let fixture = Fixture::with_limit("cli-run-lost", "gpu", 1).await;
    let running = Running::start(&fixture, "run --slots gpu --lease 60s", IGNORES_SIGTERM);
    let pid = running.wait_for_line(&fixture, "pid").await;
    let claim = holder_of(&fixture, "gpu");
    fixture.run_sluice(&format!(
        "release gpu --holder {claim} --reason drill --force"
    ));
    let (status, _, stderr) = running.wait();
    assert_eq!(status.code(), Some(122), "{stderr}");
    assert!(
        stderr.contains("ReleasedByOperator") || stderr.contains("administrator"),
        "{stderr}"
    );
    assert!(!is_alive(&pid), "{stderr}");
    fixture.finish().await;
}

#[tokio::test]
async fn lock_is_exclusive_or_shared() {
    let fixture = Fixture::new("cli-lock").await;
    fixture.create_ready_lock("door").await;
    let script = format!("echo > held; {UNTIL_GO}");
    let readers: Vec<Running> = (0..2)
        .map(|_| Running::start(&fixture, "lock door:shared", &script))
        .collect();
    for reader in &readers {
        reader.wait_for_line(&fixture, "held").await;
    }
    let Output {
        code: late, stderr, ..
    } = run(&fixture, "lock door --timeout 0", "echo ran");
    assert_eq!(late, Some(124), "{stderr}");
    for reader in readers {
        let (status, _, stderr) = reader.unblock_and_wait();
        assert_eq!(status.code(), Some(0), "{stderr}");
    }
    let Output {
        code,
        stdout: out,
        stderr,
    } = run(&fixture, "lock door", "echo $SLUICE_LOCK_TOKENS");
    assert_eq!(code, Some(0), "{stderr}");
    assert!(out.starts_with("door="), "{out}");
    fixture.finish().await;
}
