//! The suggestions in usage errors.
//!
//! clap suggests any similar name, including hidden commands, aliases and flags. Users are only
//! referred to names that `--help` lists.

use std::ffi::OsString;

use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, Command, Error};

use super::limit_prefix;

/// Commands and flags of kubectl that Sluice does not have, each with an alternative.
const KUBECTL_ALTERNATIVES: [(&[&str], &str); 6] = [
    (
        &["scale"],
        "use `sluice set slots KEY N` to change the size of a limit",
    ),
    (
        &["describe"],
        "use `sluice get KEY` for a limit or lock, or `sluice why NAME` for a pod or claim",
    ),
    (
        &["unpause"],
        "use `sluice resume KEY` to resume granting after a pause",
    ),
    (
        &["-A", "--all-namespaces"],
        "use `sluice limits -A` to list the limits and queue lengths of all namespaces. A KEY in \
         another namespace is NAMESPACE/NAME",
    ),
    (
        &["-w", "--watch"],
        "use `sluice top` or `sluice ui` to watch for changes",
    ),
    (
        &["--as", "--as-group", "--as-uid"],
        "to impersonate, set `as: NAME` on a kubeconfig user and select its context with --context",
    ),
];

/// Flags of `flock`, each with its equivalent in the commands that wait for slots. They take
/// precedence there, because kubectl also has `-w`.
const FLOCK_ALTERNATIVES: [(&[&str], &str); 2] = [
    (
        &["-w", "--wait"],
        "use `--timeout TIME`, such as `--timeout 5s`, to limit the wait",
    ),
    (&["--nb", "--nonblock"], "use `--timeout 0` to try once"),
];

/// Flags that users guess, each with a command and its alternative.
const GUESSED_FLAGS: [(&[&str], &str, &str); 4] = [
    (&["create"], "--limit", "use `--slots N` to set the size"),
    (
        &["create"],
        "--rate",
        "use `--decay N/TIME` for the refill rate, and `--slots N` for the burst",
    ),
    (
        &["run", "acquire"],
        "--limit",
        "use `--slots KEY` to request a slot of a limit",
    ),
    (
        &["run", "acquire"],
        "--rate",
        "run `sluice rate-limit KEY` first to wait for a rate limit",
    ),
];

/// Corrects the suggestions of an error from parsing `words`, which start with the subcommands.
pub(crate) fn revise(mut error: Error, root: &Command, words: &[OsString]) -> Error {
    let mut command = root;
    for word in words {
        let Some(subcommand) = command.find_subcommand(word) else {
            break;
        };
        command = subcommand;
    }

    remove_hidden_commands(&mut error, command);
    remove_hidden_flag(&mut error, command);
    remove_separator_tip(&mut error);
    add_alternative(&mut error, root, command, words);
    error
}

/// Replaces aliases with the names of their commands, and removes hidden commands.
fn remove_hidden_commands(error: &mut Error, parent: &Command) {
    let Some(ContextValue::Strings(similar)) = error.remove(ContextKind::SuggestedSubcommand)
    else {
        return;
    };

    // The best match is last. Matches that are worse than a hidden command would do something
    // else than the user intends: `lock` for a misspelt `unlock`.
    let mut names: Vec<String> = Vec::new();
    for name in similar.iter().rev() {
        // clap adds `help` only while parsing.
        let command = parent.find_subcommand(name);
        if command.is_some_and(Command::is_hide_set) {
            break;
        }
        let name = command.map_or(name.as_str(), Command::get_name).to_owned();
        if !names.contains(&name) {
            names.push(name);
        }
    }

    if !names.is_empty() {
        let names = ContextValue::Strings(names);
        error.insert(ContextKind::SuggestedSubcommand, names);
    }
}

fn remove_hidden_flag(error: &mut Error, command: &Command) {
    let Some(ContextValue::String(flag)) = error.get(ContextKind::SuggestedArg) else {
        return;
    };
    let mut hidden = command.get_arguments().filter(|arg| arg.is_hide_set());
    if hidden.any(|arg| arg.get_long() == Some(flag.trim_start_matches('-'))) {
        error.remove(ContextKind::SuggestedArg);
    }
}

/// Removes clap's tip to pass an unknown flag after `--`, where it would be a key or a program.
fn remove_separator_tip(error: &mut Error) {
    if error.kind() == ErrorKind::UnknownArgument {
        error.remove(ContextKind::Suggested);
    }
}

/// Returns the alternative to a guessed flag, or what an unexpected value needs before it.
fn for_misplaced(unknown: &str, command: &Command) -> Option<&'static str> {
    let name = command.get_name();
    if unknown.starts_with('-') {
        return GUESSED_FLAGS
            .iter()
            .find(|(commands, flag, _)| commands.contains(&name) && *flag == unknown)
            .map(|(_, _, alternative)| *alternative);
    }

    let is_number = unknown.starts_with(|first: char| first.is_ascii_digit());
    match name {
        "create" if is_number => Some("use `--slots N` to set the size"),
        "hold" if is_number => Some("use `--for TIME` or `--until TIME` to set the end"),
        _ if command.get_arguments().any(Arg::is_last_set) => {
            Some("put `--` before the command to run")
        }
        _ => None,
    }
}

/// Replaces similar names with the alternative to a command or flag that Sluice does not have.
fn add_alternative(error: &mut Error, root: &Command, command: &Command, words: &[OsString]) {
    let unknown = error.get(ContextKind::InvalidSubcommand);
    let Some(ContextValue::String(unknown)) = unknown.or(error.get(ContextKind::InvalidArg)) else {
        return;
    };
    let has_timeout = command
        .get_arguments()
        .any(|arg| arg.get_long() == Some("timeout"));
    let of_flock: &[_] = if has_timeout {
        &FLOCK_ALTERNATIVES
    } else {
        &[]
    };
    let alternative = of_flock
        .iter()
        .chain(&KUBECTL_ALTERNATIVES)
        .find(|(names, _)| names.contains(&unknown.as_str()))
        .map(|(_, alternative)| (*alternative).to_owned())
        .or_else(|| limit_prefix::after_unexpected(unknown, root, words))
        .or_else(|| for_misplaced(unknown, command).map(str::to_owned));
    let Some(alternative) = alternative else {
        return;
    };

    error.remove(ContextKind::SuggestedArg);
    error.remove(ContextKind::SuggestedSubcommand);
    let alternative = vec![StyledStr::from(alternative)];
    error.insert(
        ContextKind::Suggested,
        ContextValue::StyledStrs(alternative),
    );
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::cli::Cli;

    /// Returns the tips in the error for a command line.
    fn tips(line: &str) -> String {
        let words: Vec<OsString> = line.split(' ').map(Into::into).collect();
        let error = Cli::command().try_get_matches_from(&words).unwrap_err();
        let message = revise(error, &Cli::command(), &words[1..]).to_string();
        message.lines().filter(|it| it.contains("tip:")).collect()
    }

    #[test]
    fn unsupported_kubectl_commands_and_flags_suggest_alternatives() {
        for (line, hint) in [
            ("sluice scale gpu", "`sluice set slots KEY N`"),
            ("sluice describe gpu", "`sluice get KEY`"),
            ("sluice unpause gpu", "`sluice resume KEY`"),
            ("sluice queue -A", "`sluice limits -A`"),
            ("sluice get limits -A", "`sluice limits -A`"),
            (
                "sluice create limit gpu --slots 2",
                "`sluice create gpu --slots 2`",
            ),
            ("sluice limits -w", "`sluice top`"),
            ("sluice get gpu --as bob", "`as: NAME`"),
        ] {
            let tips = tips(line);
            assert!(tips.contains(hint) && !tips.contains("similar"), "{tips}");
        }
    }

    #[test]
    fn flags_of_flock_suggest_a_timeout() {
        for command in ["lock a", "run", "acquire", "hold a", "rate-limit a"] {
            for (flag, hint) in [
                ("-w 5", "`--timeout 5s`"),
                ("--wait 5", "`--timeout 5s`"),
                ("--nonblock", "`--timeout 0`"),
            ] {
                let tips = tips(&format!("sluice {command} {flag}"));
                assert!(tips.contains(hint), "{command} {flag}: {tips}");
            }
        }
    }

    #[test]
    fn misplaced_values_and_guessed_flags_suggest_the_right_form() {
        for (line, hint) in [
            ("lock a echo x", "put `--` before"),
            ("run --slots a ls -l", "put `--` before"),
            ("report a count-users", "put `--` before"),
            ("create matlab 3", "`--slots N`"),
            ("create matlab --limit 3", "`--slots N`"),
            ("create api --rate 5/s", "`--decay N/TIME`"),
            ("hold staging 4h", "`--for TIME`"),
            ("run --limit a -- true", "`--slots KEY`"),
            ("run --rate a -- true", "`sluice rate-limit KEY`"),
        ] {
            let tips = tips(&format!("sluice {line}"));
            assert!(tips.contains(hint), "{line}: {tips}");
        }
        assert_eq!(tips("sluice get a --zzz"), "");
    }

    #[test]
    fn misspelt_names_suggest_listed_ones() {
        for (line, name) in [
            ("sluice qeueu", "'queue'"),
            ("sluice statsu", "'limits'"),
            ("sluice set slot", "'slots'"),
            ("sluice hlep", "'help'"),
            ("sluice run --timeot", "'--timeout'"),
        ] {
            assert!(tips(line).contains(name), "{line}: {}", tips(line));
        }
    }

    #[test]
    fn hidden_names_are_never_suggested() {
        for command in Cli::command().get_subcommands() {
            let name = command.get_name();
            let hidden_name = command.is_hide_set().then_some(name);
            for hidden in command.get_all_aliases().chain(hidden_name) {
                let tips = tips(&format!("sluice {hidden}x"));
                assert!(!tips.contains(&format!("'{hidden}'")), "{tips}");
            }

            let flags = command.get_arguments().filter(|it| it.is_hide_set());
            for hidden in flags.filter_map(|it| it.get_long()) {
                let tips = tips(&format!("sluice {name} --{hidden}x"));
                assert!(!tips.contains(&format!("'--{hidden}'")), "{tips}");
            }
        }
    }
}
