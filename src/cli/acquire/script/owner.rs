//! Distinguishes the script that acquired a claim from scripts that only inherited its name through
//! the environment.
//!
//! A child script's exit trap runs `sluice release --claim "$SLUICE_CLAIM"` even if that script
//! acquired nothing, and must not release its caller's claim. Each keeper therefore records its
//! owner in its environment. A hold has no keeper, so `sluice hold --export` exports the owner
//! instead. If the owner is not an ancestor of `sluice release`, as in a later CI step, the release
//! is allowed. Tested in `tests/it/cli/acquire/lost.rs`.

use std::os::unix::ffi::OsStringExt as _;

use nix::unistd::Pid;

use crate::cli::acquire::acquisition::export;
use crate::cli::acquire::process::guardian;
use crate::cli::acquire::process::processes::{self, Process, arguments, environment};

/// The keeper's environment variable that identifies the script that ran `sluice acquire`.
pub(super) const VARIABLE: &str = "SLUICE_ACQUIRED_BY";

/// The exported variable that identifies a hold and the script that exported it.
const HOLD_VARIABLE: &str = "SLUICE_HOLD_OWNER";

/// Returns the shell command that records the calling script as the owner of a hold.
pub(crate) fn export_hold(claim: &str) -> String {
    export::variable(HOLD_VARIABLE, &format!("{claim}@{}", caller()))
}

/// Returns the script that exported the hold `claim`, if this process inherited that record.
fn owner_of_hold(claim: &str) -> Option<String> {
    let record = std::env::var(HOLD_VARIABLE).ok()?;
    let (hold, script) = record.split_once('@')?;
    (hold == claim).then(|| script.to_owned())
}

/// Returns the value of [`VARIABLE`] for the script that invoked this command.
pub(super) fn caller() -> String {
    let caller = processes::ancestors()
        .into_iter()
        .find(|pid| !is_wrapper(*pid));
    caller.and_then(script_of).unwrap_or_default()
}

/// Returns `true` for a wrapper of this command, such as `timeout`: its command line ends with ours.
pub(super) fn is_wrapper(pid: Pid) -> bool {
    let own: Vec<Vec<u8>> = std::env::args_os()
        .skip(1)
        .map(|argument| argument.into_vec())
        .collect();
    arguments(pid).ends_with(&own)
}

/// Returns `true` if the calling script only inherited `claim` from an owner that is still running.
pub(crate) fn is_inherited(claim: &str) -> bool {
    let value = format!("={claim}").into_bytes();
    let inherits = |pid: Pid| environment(pid).iter().any(|entry| entry.ends_with(&value));
    // A keeper that inherited the name predates its own claim, so it holds a different one.
    let has_keeper = |script: &str| {
        let keepers = processes::with_variable(VARIABLE, script);
        keepers.into_iter().any(|keeper| !inherits(keeper))
    };

    let hold_owner = owner_of_hold(claim);
    let is_owner = |pid: Pid| {
        script_of(pid)
            .is_some_and(|script| hold_owner.as_ref() == Some(&script) || has_keeper(&script))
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
        has_inheritor |= !arguments
            .iter()
            .any(|argument| argument.ends_with(claim.as_bytes()));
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
    let forked_from =
        |process: &Process| Process::of(process.parent).filter(|parent| image(parent.pid) == own);
    let chain = std::iter::successors(Process::of(pid), forked_from);
    let script = chain.take(DEPTH_MAX).last()?;
    Some(format!("{}:{}", script.pid, script.started.unwrap_or(0)))
}
