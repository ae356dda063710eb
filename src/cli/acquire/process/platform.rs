//! Selects between the Linux code path (`/proc` and a subreaper) and the portable one that macOS uses.
//!
//! Both are compiled everywhere, so that `tests/it/cli/run/portable.rs` can run the portable one on Linux.

use std::io::Read as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};

use nix::unistd::Pid;

/// Forces the portable code path on Linux. Ignored in release builds.
const PORTABLE_VARIABLE: &str = "SLUICE_TEST_PORTABLE";

/// Returns `true` if `/proc` and subreapers are available.
pub(crate) fn is_linux() -> bool {
    let is_overridden = cfg!(debug_assertions) && std::env::var_os(PORTABLE_VARIABLE).is_some();
    cfg!(target_os = "linux") && !is_overridden
}

/// Runs a system utility. Returns its process ID and stdout, or `None` if it cannot be spawned.
pub(super) fn output(program: &str, arguments: &[&str]) -> Option<(Pid, String)> {
    let mut child = Command::new(program)
        .args(arguments)
        // The output must not depend on the user's settings, and the utility must not be mistaken
        // for a process running under the claim.
        .env_clear()
        .envs([("LC_ALL", "C"), ("TZ", "UTC0")])
        // Shield the utility from Ctrl-C and Ctrl-Z.
        .process_group(0)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .ok()?;

    let mut bytes = Vec::new();
    let read = child
        .stdout
        .take()
        .map(|mut stdout| stdout.read_to_end(&mut bytes));
    // The guardian's reaper thread may collect this child first. `Command::output` would then fail
    // and discard the output.
    let _ = child.wait();
    read?.ok()?;

    let pid = Pid::from_raw(i32::try_from(child.id()).ok()?);
    Some((pid, String::from_utf8_lossy(&bytes).into_owned()))
}
