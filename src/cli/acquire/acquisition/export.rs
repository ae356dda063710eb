//! The output of `--export`: shell commands that set the variables of a grant, or that fail.

use super::name_variables::NameVariables;
use crate::cli::error::CliError;
use crate::cli::exit;
use crate::cli::output;

/// Returns the shell commands that export the claim, its fencing tokens and its slot names.
pub(crate) fn commands(
    claim: &str,
    tokens: &str,
    lock_tokens: &str,
    variables: &NameVariables,
) -> String {
    let mut lines = vec![
        variable("SLUICE_CLAIM", claim),
        variable("SLUICE_TOKENS", tokens),
        variable("SLUICE_LOCK_TOKENS", lock_tokens),
    ];
    lines.extend(variables.iter().filter_map(|(name, value)| match value {
        Some(value) => Some(variable(name, value)),
        // Only if it is set, so that scripts without named limits receive only `export` lines.
        None => std::env::var_os(name).map(|_| format!("unset {name}\n")),
    }));
    lines.concat()
}

/// Returns the shell command that exports one variable.
pub(crate) fn variable(name: &str, value: &str) -> String {
    format!("export {name}='{}'\n", value.replace('\'', r"'\''"))
}

/// Returns `result`. If it is an error and `is_exported` is set, first prints a command that fails
/// with the same exit code.
pub(crate) fn fail_in_shell(
    is_exported: bool,
    result: Result<u8, CliError>,
) -> Result<u8, CliError> {
    if is_exported && let Err(error) = &result {
        output::print(&failing_command(error.code()))?;
    }
    result
}

/// Handles an argument parsing error. With `--export` the output is evaluated by a shell, so this
/// prints a command that fails.
pub(crate) fn on_usage_error() {
    if std::env::args_os().any(|argument| argument == "--export") {
        // If stdout is closed, no shell is reading it.
        let _ = output::print(&failing_command(exit::USAGE));
    }
}

/// Returns a shell command that fails with `code`, so that a script under `set -e` stops when it
/// evaluates the output.
fn failing_command(code: u8) -> String {
    format!("(exit {code})\n")
}
