//! Distinguishes the script that acquired a claim from scripts that only inherited its name in an environment variable.
//!
//! The exit trap of an inner script runs `sluice release --claim "$SLUICE_CLAIM"` even if that script has acquired nothing,
//! and must not release the claim of its caller. Each keeper therefore names its owner in its environment. If the owner is
//! not an ancestor of `sluice release`, as in a later CI step, the release is allowed. Tested in `tests/it/cli/lost.rs`.

use std::os::unix::ffi::OsStringExt as _;

use nix::unistd::Pid;

use crate::cli::run::guardian;
use crate::cli::run::processes::{self, Process, arguments, environment};

/// Environment variable of a keeper that identifies the script that ran `sluice acquire`.
pub(super) const VARIABLE: &str = "SLUICE_ACQUIRED_BY";

/// Returns the value of [`VARIABLE`] for the script that runs this `sluice acquire`.
pub(super) fn caller() -> String {
    let own: Vec<Vec<u8>> = std::env::args_os()
        .skip(1)
        .map(|it| it.into_vec())
        .collect();
    // Wrappers such as `timeout` have our arguments at the end of theirs.
    let mut above = processes::above().into_iter();
    let caller = above.find(|it| !arguments(*it).ends_with(&own));
    caller.and_then(script_of).unwrap_or_default()
}

/// Returns whether this process runs for a script that inherited the claim from its owner, which is still running.
pub(in crate::cli) fn is_inherited(claim: &str) -> bool {
    let value = format!("={claim}").into_bytes();
    let inherits = |pid: Pid| environment(pid).iter().any(|it| it.ends_with(&value));
    // A keeper that inherited the name is older than its own claim, so it keeps a different one.
    let is_owner = |pid: Pid| {
        let keepers = script_of(pid).map(|it| processes::with_variable(VARIABLE, &it));
        keepers.into_iter().flatten().any(|it| !inherits(it))
    };
    let mut has_heir = false;
    for ancestor in processes::above() {
        if is_owner(ancestor) {
            return has_heir;
        }
        if !inherits(ancestor) {
            return false;
        }
        let arguments = arguments(ancestor);
        if arguments.first().map(Vec::as_slice) == Some(guardian::PROGRAM.as_bytes()) {
            return true;
        }
        // A wrapper or a cleanup script that got the name as an argument acts for its caller.
        has_heir |= !arguments.iter().any(|it| it.ends_with(claim.as_bytes()));
    }
    false
}

/// Identifies the script that a process belongs to: the process itself, or the one that it is a subshell of.
fn script_of(pid: Pid) -> Option<String> {
    /// Deepest nesting of subshells that is followed.
    const DEPTH_MAX: usize = 64;
    let image = |pid: Pid| (arguments(pid), environment(pid));
    let own = image(pid);
    let forked_from = |it: &Process| Process::of(it.parent).filter(|it| image(it.pid) == own);
    let chain = std::iter::successors(Process::of(pid), forked_from);
    let script = chain.take(DEPTH_MAX).last()?;
    Some(format!("{}:{}", script.pid, script.started.unwrap_or(0)))
}
