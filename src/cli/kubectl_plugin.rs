//! kubectl plugin support.
//!
//! When the binary is invoked as `kubectl-sluice`, usage, help and examples read `kubectl sluice`.
//! Also tested in `tests/it/cli`.

use std::ffi::{OsStr, OsString};
use std::path::Path;

use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{ArgMatches, Command, Error};

use crate::cli::acquire::acquisition::export;
use crate::cli::args::{argv, kind};
use crate::cli::completion::candidates;
use crate::cli::help::{self, suggestions};
use crate::cli::query::model::request;

/// The binary name of the kubectl plugin.
const PLUGIN: &str = "kubectl-sluice";
/// The command that plugin users type.
const AS_PLUGIN: &str = "kubectl sluice";

/// Parses the process arguments against `root`. Also returns the clap definition, adjusted to the
/// name the binary was invoked under. Exits on `--help`, `--version` or invalid arguments.
pub(super) fn matches(root: Command) -> (Command, ArgMatches) {
    let argv0 = std::env::args_os().next().unwrap_or_default();
    let command = command(&argv0, root);
    let words: Vec<OsString> = std::env::args_os().skip(1).collect();
    let matches = parse(&command, &argv0, &words).unwrap_or_else(|error| {
        if error.use_stderr() {
            export::on_usage_error();
        }
        for_display(error, &command, &argv0, &words).exit()
    });
    (command, matches)
}

/// Lays out the help that `error` carries, or corrects its suggestions.
fn for_display(error: Error, command: &Command, argv0: &OsStr, words: &[OsString]) -> Error {
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            let command = help::lay_out(command.clone(), help::width());
            parse(&command, argv0, words).err().unwrap_or(error)
        }
        _ => {
            let words = argv::flags_after_subcommand(command, words);
            suggestions::revise(error, command, &words)
        }
    }
}

/// Parses `words`, accepting kubectl's forms as well.
fn parse(command: &Command, argv0: &OsStr, words: &[OsString]) -> Result<ArgMatches, Error> {
    let attempt = |words: &[OsString]| {
        let words = words.iter().map(OsString::as_os_str);
        command
            .clone()
            .try_get_matches_from(std::iter::once(argv0).chain(words))
    };

    let words = argv::flags_after_subcommand(command, words);
    attempt(&words).or_else(|error| {
        let is_kind = |word: &str| {
            kind::parse(word).is_some() || request::parse_name(&format!("{word}/name")).is_some()
        };
        let joined = match (error.kind(), error.get(ContextKind::InvalidArg)) {
            (ErrorKind::UnknownArgument, Some(ContextValue::String(name))) => {
                argv::join_kind(&words, name, is_kind)
            }
            _ => None,
        };
        joined.map_or(Err(error), |words| attempt(&words))
    })
}

/// Handles a completion request from kubectl or a shell. Returns `false` if this invocation is not
/// one.
pub(super) fn try_complete(root: impl Fn() -> Command) -> bool {
    let mut words = std::env::args_os().peekable();
    let argv0 = words.next().unwrap_or_default();
    let by_kubectl = Path::new(&argv0).file_stem() == Some(OsStr::new(candidates::NAME));
    if !by_kubectl
        && words
            .next_if(|word| word == candidates::SUBCOMMAND)
            .is_none()
    {
        return false;
    }

    let words: Vec<String> = words
        .map(|word| word.to_string_lossy().into_owned())
        .collect();
    // If stdout is closed, there is no command line to complete.
    let _ = candidates::run(root(), &words);
    true
}

/// Adjusts the clap definition to the name the binary was invoked under.
fn command(argv0: &OsStr, root: Command) -> Command {
    let name = Path::new(argv0).file_stem().unwrap_or_default();
    if name == PLUGIN {
        rewrite_examples(root.bin_name(AS_PLUGIN))
    } else {
        root
    }
}

/// Recursively rewrites the examples to use `kubectl sluice`.
fn rewrite_examples(mut command: Command) -> Command {
    if let Some(text) = command.get_after_help() {
        let text = rewrite_example_lines(&text.to_string());
        command = command.after_help(StyledStr::from(text));
    }

    let names: Vec<String> = command
        .get_subcommands()
        .map(|subcommand| subcommand.get_name().to_owned())
        .collect();
    for name in names {
        command = command.mut_subcommand(name, rewrite_examples);
    }
    command
}

fn rewrite_example_lines(text: &str) -> String {
    let line = |line: &str| match line.strip_prefix("  sluice ") {
        Some(rest) => format!("  {AS_PLUGIN} {rest}"),
        None => line.to_owned(),
    };
    text.lines().map(line).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::cli::Cli;

    fn help(argv0: &str, words: &[&str]) -> String {
        let mut command = command(OsStr::new(argv0), Cli::command());
        command.build();
        let mut at = &mut command;
        for word in words {
            at = at.find_subcommand_mut(word).unwrap();
        }
        at.render_long_help().to_string()
    }

    #[test]
    fn plugin_help_uses_kubectl_prefix() {
        let text = help("/usr/local/bin/kubectl-sluice", &["set", "slots"]);
        assert!(text.contains("Usage: kubectl sluice set slots"), "{text}");
        assert!(
            text.contains("\n  kubectl sluice set slots matlab 8"),
            "{text}"
        );
        assert!(!text.contains("\n  sluice "), "{text}");
        let text = help("./sluice", &["set", "slots"]);
        assert!(text.contains("Usage: sluice set slots"), "{text}");
        assert!(text.contains("\n  sluice set slots matlab 8"), "{text}");
    }

    #[test]
    fn clap_definition_is_valid() {
        command(OsStr::new("sluice"), Cli::command()).debug_assert();
        command(OsStr::new(PLUGIN), Cli::command()).debug_assert();
    }

    /// Every visible command has a description and examples.
    #[test]
    fn every_command_has_examples() {
        fn check(command: &Command, path: &str) {
            for it in command.get_subcommands().filter(|it| !it.is_hide_set()) {
                let path = format!("{path} {}", it.get_name());
                assert!(it.get_about().is_some(), "{path} has no description");
                if it.has_subcommands() {
                    check(it, &path);
                } else {
                    let help = it.get_after_help().map(ToString::to_string);
                    let has_example = help.is_some_and(|help| help.contains(&format!("  {path}")));
                    assert!(has_example, "{path} has no example");
                }
            }
        }
        check(&Cli::command(), "sluice");
    }
}
