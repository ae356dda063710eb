//! Selects between the Linux code path (`/proc` and a subreaper) and the portable one that macOS uses.
//!
//! Both are compiled everywhere, so that `tests/it/cli/portable.rs` can run the portable one on Linux.

use std::io::Read as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};

use nix::unistd::Pid;

/// Makes a debug build use the portable code path on Linux. Release builds do not read it.
const PORTABLE_VARIABLE: &str = "SLUICE_TEST_PORTABLE";

/// Returns whether `/proc` and subreapers are available.
pub(in crate::cli) fn is_linux() -> bool {
    let is_overridden = cfg!(debug_assertions) && std::env::var_os(PORTABLE_VARIABLE).is_some();
    cfg!(target_os = "linux") && !is_overridden
}

/// Runs a system program. Returns its process ID and its standard output, or `None` if it cannot be started.
pub(super) fn output(program: &str, arguments: &[&str]) -> Option<(Pid, String)> {
    let mut child = Command::new(program)
        .args(arguments)
        // The output must not depend on the user's settings, and the program must not look like a holder of the claim.
        .env_clear()
        .envs([("LC_ALL", "C"), ("TZ", "UTC0")])
        // Ctrl-C and Ctrl-Z must not reach it.
        .process_group(0)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .ok()?;
    let mut bytes = Vec::new();
    let read = child.stdout.take().map(|mut it| it.read_to_end(&mut bytes));
    // The guardian has a thread that reaps every child. `Command::output` would then fail and discard the output.
    let _ = child.wait();
    read?.ok()?;
    let pid = Pid::from_raw(i32::try_from(child.id()).ok()?);
    Some((pid, String::from_utf8_lossy(&bytes).into_owned()))
}
