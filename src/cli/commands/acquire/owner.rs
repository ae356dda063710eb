//! Distinguishes the script that acquired a claim from scripts that only inherited its name through
//! the environment.
//!
//! A child script's exit trap runs `sluice release --claim "$SLUICE_CLAIM"` even if that script
//! acquired nothing, and must not release its caller's claim. Each keeper therefore records its
//! owner in its environment. If the owner is not an ancestor of `sluice release`, as in a later CI
//! step, the release is allowed. Tested in `tests/it/cli/lost.rs`.

use std::os::unix::ffi::OsStringExt as _;

use nix::unistd::Pid;

use crate::cli::process::guardian;
use crate::cli::process::processes::{self, Process, arguments, environment};

/// The keeper's environment variable that identifies the script that ran `sluice acquire`.
pub(super) const VARIABLE: &str = "SLUICE_ACQUIRED_BY";

/// Returns the value of [`VARIABLE`] for the script that invoked this `sluice acquire`.
pub(super) fn caller() -> String {
    let own: Vec<Vec<u8>> = std::env::args_os()
        .skip(1)
        .map(|it| it.into_vec())
        .collect();
    // Skip wrappers such as `timeout`, whose command line ends with ours.
    let mut ancestors = processes::ancestors().into_iter();
    let caller = ancestors.find(|it| !arguments(*it).ends_with(&own));
    caller.and_then(script_of).unwrap_or_default()
}

/// Returns `true` if the calling script only inherited `claim` from an owner that is still running.
pub(in crate::cli) fn is_inherited(claim: &str) -> bool {
    let value = format!("={claim}").into_bytes();
    let inherits = |pid: Pid| environment(pid).iter().any(|it| it.ends_with(&value));
    // A keeper that inherited the name predates its own claim, so it holds a different one.
    let is_owner = |pid: Pid| {
        let keepers = script_of(pid).map(|it| processes::with_variable(VARIABLE, &it));
        keepers.into_iter().flatten().any(|it| !inherits(it))
    };
    let mut has_inheritor = false;
    for ancestor in processes::ancestors() {
        if is_owner(ancestor) {
            return has_inheritor;
        }
        if !inherits(ancestor) {
            return false;
        }
        let arguments = arguments(ancestor);
        if arguments.first().map(Vec::as_slice) == Some(guardian::PROGRAM.as_bytes()) {
            return true;
        }
        // A wrapper or cleanup script that received the name as an argument acts on behalf of its
        // caller.
        has_inheritor |= !arguments.iter().any(|it| it.ends_with(claim.as_bytes()));
    }
    false
}

/// Identifies the script that `pid` belongs to: the process itself or, for a subshell, the shell it
/// was forked from.
fn script_of(pid: Pid) -> Option<String> {
    /// Maximum subshell nesting depth to follow.
    const DEPTH_MAX: usize = 64;
    let image = |pid: Pid| (arguments(pid), environment(pid));
    let own = image(pid);
    let forked_from = |it: &Process| Process::of(it.parent).filter(|it| image(it.pid) == own);
    let chain = std::iter::successors(Process::of(pid), forked_from);
    let script = chain.take(DEPTH_MAX).last()?;
    Some(format!("{}:{}", script.pid, script.started.unwrap_or(0)))
}
