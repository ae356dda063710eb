//! Hidden stubs for subcommands that other tools have and Sluice does not.
//!
//! Each stub fails with the command to run instead. Without them, clap would suggest a similarly
//! named subcommand that does something else.

use std::path::Path;

use crate::cli::args::{kind, target};
use crate::cli::command_line::{ClusterFlags, CommandLine, changes};
use crate::cli::error::CliError;
use crate::ledger::{LimitKey, manual};

/// Arguments of an unsupported subcommand.
#[derive(Debug, clap::Args)]
pub(crate) struct UnsupportedArgs {
    /// Limit or lock.
    key: String,
    /// Remaining arguments.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    more: Vec<String>,
}

impl UnsupportedArgs {
    /// Parses the key, and records the flags that select the cluster. Other arguments are dropped,
    /// because they may be credentials.
    fn resolve(&self, is_lock: bool) -> Result<LimitKey, CliError> {
        let kubeconfig = self.option("--kubeconfig").map(Path::new);
        ClusterFlags::new(kubeconfig, self.option("--context")).install();

        let namespace = self.option("--namespace").or_else(|| self.option("-n"));
        target::parse(&self.key, is_lock, namespace.unwrap_or_default())
    }

    /// Returns the last value of an option.
    fn option(&self, name: &str) -> Option<&str> {
        let is_short = !name.starts_with("--");
        self.more
            .iter()
            .enumerate()
            .rev()
            .find_map(|(index, word)| match word.strip_prefix(name)? {
                "" => self.more.get(index + 1).map(String::as_str),
                rest => rest.strip_prefix('=').or(is_short.then_some(rest)),
            })
    }
}

/// Points the user to `kubectl delete`.
pub(crate) fn delete(arguments: &UnsupportedArgs) -> Result<(), CliError> {
    let target = arguments.resolve(false)?;
    let resource = kind::resource(target.kind);
    let resource = format!("{}.{}", resource.plural, resource.group);
    let command = changes::delete_limit(&resource, &target);
    Err(CliError::Usage(format!(
        "use `{command}`; its holders keep running, and its waiting requests keep waiting"
    )))
}

/// Explains that a lock is freed by its holder. `sluice release` is only for a holder whose
/// termination went unnoticed.
pub(crate) fn unlock(arguments: &UnsupportedArgs) -> Result<(), CliError> {
    let is_lock = target::parse(&arguments.key, true, "").is_ok();
    Err(CliError::Usage(release_hint(&arguments.resolve(is_lock)?)))
}

/// Explains how to free a limit or lock that has another holder.
pub(crate) fn release_hint(target: &LimitKey) -> String {
    format!(
        "{} is freed when its holder terminates or releases it; use `{}` to find the holder. To \
         release your own claim, pass claim/NAME to sluice release. For any other holder, see {}",
        target.short(),
        CommandLine::sluice("holders").target(target),
        manual("runbook.md#a-lock-is-stuck")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arguments(line: &str) -> UnsupportedArgs {
        let mut words = line.split(' ').map(str::to_owned);
        UnsupportedArgs {
            key: words.next().unwrap(),
            more: words.collect(),
        }
    }

    #[test]
    fn delete_suggestion_has_the_namespace_and_no_credential() {
        for (line, expected) in [
            (
                "ops/matlab -n team",
                "concurrencylimits.sluice.dev matlab -n ops",
            ),
            ("lock/deploy -n team", "locks.sluice.dev deploy -n team"),
            ("lock/deploy -nteam", "locks.sluice.dev deploy -n team"),
            (
                "lock/deploy --token secret --namespace=team",
                "locks.sluice.dev deploy -n team",
            ),
        ] {
            let message = delete(&arguments(line)).unwrap_err().to_string();
            assert!(
                message.contains(&format!("`kubectl delete {expected}`")),
                "{message}"
            );
        }
    }

    #[test]
    fn unlock_suggests_listing_the_holders() {
        for (line, expected) in [
            ("deploy", "lock/deploy"),
            ("lock/deploy -n team", "lock/deploy -n team"),
            ("climit/gpu --force -n team", "gpu -n team"),
            ("ops/deploy -n team", "lock/deploy -n ops"),
        ] {
            let message = unlock(&arguments(line)).unwrap_err().to_string();
            assert!(
                message.contains(&format!("`sluice holders {expected}`")),
                "{message}"
            );
        }
    }
}
