//! Hidden stubs for subcommands that other tools have and Sluice does not.
//!
//! Each stub fails with the command to run instead. Without them, clap would suggest a similarly
//! named subcommand that does something else.

use crate::cli::args::target::qualified_args;
use crate::cli::args::{kind, target};
use crate::cli::error::CliError;
use crate::ledger::LimitKey;

/// Arguments of an unsupported subcommand.
#[derive(Debug, clap::Args)]
pub(in crate::cli) struct UnsupportedArgs {
    /// Limit or lock.
    key: String,
    /// Remaining arguments.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    more: Vec<String>,
}

/// Points the user to `kubectl delete`.
pub(in crate::cli) fn delete(arguments: &UnsupportedArgs) -> Result<(), CliError> {
    let target = target::parse(&arguments.key, false, "")?;
    let resource = kind::resource(target.kind);
    let mut more: String = arguments.more.iter().map(|it| format!(" {it}")).collect();
    // Last, because the key's namespace overrides a `-n`.
    if !target.namespace.as_str().is_empty() {
        more = format!("{more} -n {}", target.namespace);
    }

    Err(CliError::Usage(format!(
        "use `kubectl delete {}.{} {}{more}`",
        resource.plural, resource.group, target.name
    )))
}

/// Explains that a lock is freed by its holder. `sluice release` is only for a holder whose
/// termination went unnoticed.
pub(in crate::cli) fn unlock(arguments: &UnsupportedArgs) -> Result<(), CliError> {
    let is_lock = target::parse(&arguments.key, true, "").is_ok();
    let target = target::parse(&arguments.key, is_lock, "")?;
    Err(CliError::Usage(release_hint(&target)))
}

/// Explains how to free a limit or lock that has another holder.
pub(in crate::cli) fn release_hint(target: &LimitKey) -> String {
    let key = match target.namespace.as_str() {
        "" => target.short(),
        _ => qualified_args(target),
    };
    format!(
        "{key} is freed when its holder terminates or releases it; use `sluice holders {key}` \
         to find the holder. If a terminated holder is still counted, use `sluice release {key} \
         --holder NAME --force --reason TEXT`. To release your own claim, use `sluice release \
         claim/NAME`"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delete_suggestion_names_the_namespace_of_the_key() {
        let arguments = UnsupportedArgs {
            key: "licences/matlab".to_owned(),
            more: Vec::new(),
        };
        assert_eq!(
            delete(&arguments).unwrap_err().to_string(),
            "use `kubectl delete concurrencylimits.sluice.dev matlab -n licences`"
        );
    }

    #[test]
    fn unsupported_commands_suggest_alternatives() {
        let arguments = |key: &str| UnsupportedArgs {
            key: key.to_owned(),
            more: vec!["-n".to_owned(), "team".to_owned()],
        };
        let message = delete(&arguments("lock/deploy")).unwrap_err().to_string();
        assert_eq!(
            message,
            "use `kubectl delete locks.sluice.dev deploy -n team`"
        );
        for (key, holders) in [
            ("deploy", "`sluice holders lock/deploy`"),
            ("lock/deploy", "`sluice holders lock/deploy`"),
            ("climit/gpu", "`sluice holders gpu`"),
            ("ops/deploy", "`sluice holders lock/deploy -n ops`"),
        ] {
            let message = unlock(&arguments(key)).unwrap_err().to_string();
            assert!(message.contains(holders), "{message}");
        }
    }
}
