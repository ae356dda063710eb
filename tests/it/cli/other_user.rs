//! Tests a command that runs as another user, as with `sudo`: `sluice` cannot stop the command, and
//! must report that.
//!
//! As root, `sluice` drops the capability to signal other users, and `setpriv` replaces `sudo`. An
//! unprivileged user cannot start a process as another user, so `other_user.c` makes `kill` fail as
//! the kernel would.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use super::holder_of;
use super::run::{Running, UNTIL_GO, is_alive, under};
use crate::support::{Fixture, Output, repository, run_to_exit, sleep_until};

/// Longest time from the loss of the slots until `sluice` would have killed the command.
const GRACE: Duration = Duration::from_secs(6);

/// Compiles `other_user.c` into `directory`, and returns a command prefix that preloads it.
fn preload_prefix(directory: &Path) -> String {
    let library = directory.join("other_user.so");
    let mut cc = Command::new("cc");
    cc.args(["-shared", "-fPIC", "-o"]).arg(&library);
    let Output { code, stderr, .. } =
        run_to_exit(cc.arg(repository().join("tests/it/cli/other_user.c")));
    assert_eq!(code, Some(0), "{stderr}");
    format!("env 'LD_PRELOAD={}'", library.display())
}

#[tokio::test]
async fn unstoppable_command_is_not_reported_as_stopped() {
    let fixture = Fixture::with_limit("cli-run-sudo", "gpu", 1).await;
    let is_root = std::fs::metadata("/proc/self").unwrap().uid() == 0;
    let directory = tempfile::tempdir().unwrap();
    let (limited, sudo) = if is_root {
        (
            "setpriv --inh-caps=-kill --bounding-set=-kill".to_owned(),
            "setpriv --reuid=65534 --regid=65534 --clear-groups",
        )
    } else {
        (
            preload_prefix(directory.path()),
            "env SLUICE_TEST_OTHER_USER=1",
        )
    };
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
    assert!(is_alive(&pid));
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
