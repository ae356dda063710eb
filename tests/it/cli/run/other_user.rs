//! Tests a command that runs as another user, as with `sudo`: `sluice` cannot stop the command, and
//! must report that.
//!
//! As root, `sluice` drops the capability to signal other users, and `setpriv` replaces `sudo`. An
//! unprivileged user cannot start a process as another user, so `other_user.c` makes `kill` fail as
//! the kernel would.

use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use crate::cli::acquire::lost::lose;
use crate::cli::acquire::script;
use crate::cli::holder_of;
use crate::cli::run::background::WORK;
use crate::cli::run::no_overlap::liveness_probe;
use crate::cli::run::{Running, UNTIL_GO, is_alive, under, wait_for_line_in};
use crate::support::{Fixture, Output, repository, run_to_exit, sleep_until};

/// Longest time from the loss of the slots until `sluice` would have killed the command.
const GRACE: Duration = Duration::from_secs(6);

/// Compiles `other_user.c` into `directory`, and returns a command prefix that preloads it.
fn preload_prefix(directory: &Path) -> String {
    let library = directory.join("other_user.so");
    let mut cc = Command::new("cc");
    cc.args(["-shared", "-fPIC", "-o"]).arg(&library);
    let Output { code, stderr, .. } =
        run_to_exit(cc.arg(repository().join("tests/it/cli/run/other_user.c")));
    assert_eq!(code, Some(0), "{stderr}");
    format!("env 'LD_PRELOAD={}'", library.display())
}

/// Returns the command prefixes for `sluice`, and for a program that it then cannot signal.
fn prefixes(directory: &Path) -> (String, &'static str) {
    let is_root = std::fs::metadata("/proc/self").unwrap().uid() == 0;
    if is_root {
        (
            "setpriv --inh-caps=-kill --bounding-set=-kill".to_owned(),
            "setpriv --reuid=65534 --regid=65534 --clear-groups",
        )
    } else {
        (preload_prefix(directory), "env SLUICE_TEST_OTHER_USER=1")
    }
}

/// Returns whether the next holder of the limit finds this process `alive` or `dead`.
async fn found_by_next_holder(fixture: &Fixture, pid: &str) -> String {
    let next = Running::start(fixture, "run --slots gpu", &liveness_probe(pid));
    let found = next.wait_for_line(fixture, "found").await;
    next.wait();
    found
}

#[tokio::test]
async fn unstoppable_command_is_not_reported_as_stopped() {
    let fixture = Fixture::with_limit("cli-run-sudo", "gpu", 1).await;
    let directory = tempfile::tempdir().unwrap();
    let (limited, sudo) = prefixes(directory.path());
    let sluice = under(&limited, &fixture.sluice_command("run --slots gpu"));
    let script =
        format!("chmod 777 .; exec {sudo} sh -c 'trap : TERM; echo $$ > pid; {UNTIL_GO}; exit 5'");
    let running = Running::spawn(sluice, &script);
    let pid = running.wait_for_line(&fixture, "pid").await;
    running
        .wait_for_stderr(&fixture, "cannot be stopped by Sluice")
        .await;
    let claim = holder_of(&fixture, "gpu");
    fixture.run_sluice(&format!(
        "release gpu --holder {claim} --reason drill --force"
    ));
    running.wait_for_stderr(&fixture, "but process").await;
    let since = Instant::now();
    sleep_until(since + GRACE).await;
    assert_eq!(found_by_next_holder(&fixture, &pid).await, "alive");
    let (status, _, stderr) = running.unblock_and_wait();
    assert_eq!(status.code(), Some(122), "{stderr}");
    let last = stderr.lines().last().unwrap();
    assert!(last.contains("was not stopped"), "{stderr}");
    for wrong in [
        "stopping the command",
        "the command was stopped",
        "was killed",
    ] {
        assert!(!stderr.contains(wrong), "{stderr}");
    }
    fixture.finish().await;
}

#[tokio::test]
async fn unstoppable_background_work_is_reported_and_does_not_block() {
    let fixture = Fixture::with_limit("cli-background-sudo", "gpu", 1).await;
    let directory = tempfile::tempdir().unwrap();
    let (limited, sudo) = prefixes(directory.path());
    let sluice = fixture.sluice_command("run --slots gpu --grace 1s");
    let script = format!("chmod 777 .; {sudo} sh -c '{WORK}' pid > /dev/null & exit 3");
    let running = Running::spawn(under(&limited, &sluice), &script);
    let pid = running.wait_for_line(&fixture, "pid").await;
    running.signal("-TERM");

    assert_eq!(found_by_next_holder(&fixture, &pid).await, "alive");
    let (_, _, stderr) = running.wait();
    let expected = format!("failed to stop the command's background work: process {pid} ");
    assert!(stderr.contains(&expected), "{stderr}");
    fixture.finish().await;
}

#[tokio::test]
async fn lost_slots_terminate_a_script_except_for_other_users_and_sessions() {
    let fixture = Fixture::with_limit("cli-acquire-sudo", "gpu", 1).await;
    let folder = tempfile::tempdir().unwrap();
    let (limited, sudo) = prefixes(folder.path());
    let text = format!(
        "exec > /dev/null 2>&1; chmod 777 .
        sluice acquire -n $NS --parent $$ --slots gpu || exit
        {sudo} sh -c '{WORK}' user & setsid sh -c '{WORK}' session & sh -c '{WORK}' child; :"
    );
    let mut command = under(&limited, &script(&fixture, &text));
    let mut running = command.current_dir(folder.path()).spawn().unwrap();
    let pid = async |file| wait_for_line_in(&fixture, &folder.path().join(file)).await;
    let (user, session, child) = (pid("user").await, pid("session").await, pid("child").await);

    lose(&fixture).await;
    let has_exited = async || !is_alive(&child);
    fixture.wait_for("the child to exit", has_exited).await;
    assert_eq!(running.wait().unwrap().signal(), Some(15));
    for survivor in [user, session] {
        assert_eq!(found_by_next_holder(&fixture, &survivor).await, "alive");
    }
    fixture.finish().await;
}
