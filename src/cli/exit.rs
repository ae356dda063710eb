//! Exit codes.
//!
//! They are documented in `sluice run --help` and `docs/cli.md`. Scripts depend on them, so they
//! must not change.

/// The waiting request was superseded by a newer one with the same `--only-latest` name.
pub(super) const SUPERSEDED: u8 = 121;
/// The lease was lost while the command was running, and the command was stopped.
pub(super) const LOST: u8 = 122;
/// The request was rejected: denied, missing, forbidden, or its ID belongs to another request.
pub(super) const REFUSED: u8 = 123;
/// The request was not granted within `--timeout`.
pub(super) const TIMEOUT: u8 = 124;
/// Sluice itself failed: no server, no response or no guardian.
pub(super) const FAILED: u8 = 125;
/// The command was found but is not executable.
pub(super) const NOT_EXECUTABLE: u8 = 126;
/// The command was not found.
pub(super) const NOT_FOUND: u8 = 127;
/// A subcommand that never holds slots, such as `sluice get`, failed.
pub(super) const FAILURE: u8 = 1;
/// The arguments are invalid. Matches clap's exit code.
pub(super) const USAGE: u8 = 2;

/// Returns the exit code that shells report for a process killed by `signal`.
pub(super) fn by_signal(signal: i32) -> u8 {
    u8::try_from(signal.saturating_add(128)).unwrap_or(FAILED)
}

/// The exit code section of `--help` for subcommands that do not run a command.
pub(super) const HELP_WITHOUT_COMMAND: &str = "\
Exit code: 0 if the request was granted. Otherwise:
  2      invalid arguments
  121    superseded by a newer request (--only-latest)
  123    rejected: denied, missing or forbidden
  124    not granted within --timeout
  125    Sluice failed: no server or no response
  128+N  interrupted by signal N while waiting";

/// The exit code section of `--help` for subcommands that run a command.
pub(super) const HELP: &str = "\
Exit code: that of CMD, or 128+N if CMD was killed by signal N. Sluice itself uses:
  2      invalid arguments
  121    superseded by a newer request (--only-latest)
  122    the lease was lost and CMD was stopped
  123    rejected: denied, missing or forbidden
  124    not granted within --timeout
  125    Sluice failed: no server or no response
  126    CMD is not executable
  127    CMD was not found
  128+N  interrupted by signal N while waiting";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signal_exit_codes_follow_shell_convention() {
        assert_eq!((by_signal(9), by_signal(15), by_signal(2)), (137, 143, 130));
    }
}
