//! Dynamic completion candidates for shells and `kubectl sluice`.
//!
//! kubectl runs `kubectl_complete-sluice` with the words after `sluice`; the scripts from
//! `sluice completion` run `sluice __complete` with the same words. The last word is the one being
//! completed, and may be empty. The output has one line per candidate, followed by the directive
//! `:4`, which disables file completion.
//!
//! Subcommands and flags come from the clap definition, and limit, lock and slot names from the
//! cluster. Errors are never printed, because they would garble the user's command line.

use std::ffi::OsString;
use std::time::Duration;

use clap::{Arg, Command, CommandFactory as _, Parser};
use kube::Api;
use kube::config::Kubeconfig;

use crate::api::SlotClaim;
use crate::cli::args::{Scope, Server, argv, target};
use crate::cli::error::CliError;
use crate::cli::objects::list_all;
use crate::cli::output;
use crate::cli::query::read::{family, limits};
use crate::cli::query::report::named_slots;
use crate::controller::translate;
use crate::ledger::LimitKind;

/// The name under which kubectl invokes this binary for completion.
pub(crate) const NAME: &str = "kubectl_complete-sluice";
/// The first argument that the shell scripts pass.
pub(crate) const SUBCOMMAND: &str = "__complete";
/// Timeout for reading candidates from the cluster.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The directive that disables file completion in kubectl.
const NO_FILES: &str = ":4";

/// The kind of word being completed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum CompletionKind<'a> {
    Subcommand,
    Flag,
    /// A flag value or a positional argument.
    Value(&'a Arg),
    Nothing,
}

/// The kind of names to read from the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Lookup<'a> {
    Namespaces,
    Keys,
    /// The keys of locks, without their kind.
    Locks,
    /// The keys, and the claims that are holds.
    KeysAndHolds,
    /// The slot names of the limit `key`: all of them, or only the paused ones.
    SlotNames {
        key: &'a str,
        only_paused: bool,
    },
}

/// The connection and namespace flags typed so far.
#[derive(Debug, Parser)]
#[command(ignore_errors = true, disable_help_flag = true)]
struct TypedScope {
    #[command(flatten)]
    scope: Scope,
}

/// Prints the candidates for the last of `words`.
pub(crate) fn run(mut command: Command, words: &[String]) -> Result<(), CliError> {
    command.build();
    let (last, typed) = words
        .split_last()
        .map_or(("", words), |(last, rest)| (last, rest));
    let typed = &reordered(&command, typed);

    let (command, kind, key) = classify(&command, typed, last);
    let mut found = match kind {
        CompletionKind::Value(arg) if arg.get_possible_values().is_empty() => {
            names(command, arg, key, typed)
        }
        known => static_candidates(command, known),
    };

    found.retain(|candidate| candidate.starts_with(last));
    found.push(NO_FILES.to_owned());
    output::print(&(found.join("\n") + "\n"))
}

/// Returns `typed` with the connection flags behind the subcommand. Before a subcommand is typed,
/// the flags are dropped, unless the next word is the value of the last one.
fn reordered(command: &Command, typed: &[String]) -> Vec<String> {
    let words: Vec<OsString> = typed.iter().map(Into::into).collect();
    let probe = [&words[..], &["value".into()]].concat();
    if argv::split_connection_flags(&probe).1.is_empty() {
        // Any subcommand with connection flags completes their values.
        return [&["limits".to_owned()], typed].concat();
    }

    argv::flags_after_subcommand(command, &words)
        .into_iter()
        .map(|word| word.to_string_lossy().into_owned())
        .collect()
}

/// Returns the subcommand typed so far, the kind of word expected next, and the first positional
/// argument.
fn classify<'a>(
    mut command: &'a Command,
    typed: &'a [String],
    last: &str,
) -> (&'a Command, CompletionKind<'a>, Option<&'a str>) {
    let mut flag = None;
    let mut positionals = Vec::new();
    for word in typed {
        if flag.take().is_some() {
            continue;
        }
        if word.starts_with('-') {
            let takes_value = |arg: &&Arg| arg.get_action().takes_values() && !word.contains('=');
            flag = command.get_arguments().find(|arg| matches_flag(arg, word));
            flag = flag.filter(takes_value);
        } else if let Some(next) = command.find_subcommand(word) {
            command = next;
            positionals.clear();
        } else {
            positionals.push(word.as_str());
        }
    }

    let kind = match flag {
        Some(flag) => CompletionKind::Value(flag),
        None if last.starts_with('-') => CompletionKind::Flag,
        None if command.has_subcommands() => CompletionKind::Subcommand,
        None => match command.get_positionals().nth(positionals.len()) {
            Some(argument) => CompletionKind::Value(argument),
            None => CompletionKind::Nothing,
        },
    };
    (command, kind, positionals.first().copied())
}

fn matches_flag(arg: &Arg, word: &str) -> bool {
    let name = word.split('=').next().unwrap_or(word);
    match name.strip_prefix("--") {
        Some(long) => arg.get_long() == Some(long),
        None => arg
            .get_short()
            .is_some_and(|short| name.strip_prefix('-') == Some(&*short.to_string())),
    }
}

/// Returns the candidates from the clap definition.
fn static_candidates(command: &Command, kind: CompletionKind<'_>) -> Vec<String> {
    match kind {
        CompletionKind::Nothing => Vec::new(),
        CompletionKind::Value(arg) => arg
            .get_possible_values()
            .iter()
            .filter(|value| !value.is_hide_set())
            .map(|value| value.get_name().to_owned())
            .collect(),
        CompletionKind::Flag => command
            .get_arguments()
            .filter(|arg| !arg.is_hide_set())
            .filter_map(|arg| arg.get_long())
            .map(|long| format!("--{long}"))
            .collect(),
        CompletionKind::Subcommand => {
            let visible = command
                .get_subcommands()
                .filter(|subcommand| !subcommand.is_hide_set());
            let line = |subcommand: &Command| match subcommand.get_about() {
                Some(about) => format!("{}\t{about}", subcommand.get_name()),
                None => subcommand.get_name().to_owned(),
            };
            visible.map(line).collect()
        }
    }
}

/// Returns candidates from the kubeconfig or the cluster. Empty if they cannot be read in time.
fn names(command: &Command, arg: &Arg, key: Option<&str>, typed: &[String]) -> Vec<String> {
    if arg.get_id() == "context" {
        return Kubeconfig::read()
            .map(|kubeconfig| kubeconfig.contexts)
            .unwrap_or_default()
            .into_iter()
            .map(|context| context.name)
            .collect();
    }

    let names = arg.get_value_names().unwrap_or_default();
    let lookup = match (arg.get_id().as_str(), key) {
        ("namespace", _) => Lookup::Namespaces,
        ("slot_names", Some(key)) => Lookup::SlotNames {
            key,
            only_paused: command.get_name() == "resume",
        },
        _ if names.iter().any(|name| name.contains("claim/NAME")) => Lookup::KeysAndHolds,
        ("keys", _) => Lookup::Keys,
        _ if command.get_name() == "lock" && arg.get_index() == Some(1) => Lookup::Locks,
        _ if names.iter().any(|name| name.as_str() == "KEY") => Lookup::Keys,
        _ => return Vec::new(),
    };

    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let Ok(runtime) = runtime else {
        return Vec::new();
    };
    let Ok(TypedScope { scope }) = TypedScope::try_parse_from(scope_flags(typed)) else {
        return Vec::new();
    };

    let listed = runtime.block_on(async {
        tokio::time::timeout(TIMEOUT, list_names(&scope, lookup))
            .await
            .ok()?
            .ok()
    });
    listed.unwrap_or_default()
}

/// Extracts the connection and namespace flags. Their parser would stop at the first unrelated
/// word.
fn scope_flags(typed: &[String]) -> Vec<&str> {
    let known = TypedScope::command();
    let mut flags = vec!["sluice"];
    let mut words = typed.iter().map(String::as_str);
    while let Some(word) = words.next() {
        if word.starts_with('-') && known.get_arguments().any(|arg| matches_flag(arg, word)) {
            flags.push(word);
            if !word.contains('=') {
                flags.extend(words.next());
            }
        }
    }
    flags
}

/// Lists all namespaces, the limits, locks and holds in the current one, or the slot names of a limit.
async fn list_names(scope: &Scope, lookup: Lookup<'_>) -> Result<Vec<String>, CliError> {
    let server = scope.open().await?;
    if let Lookup::SlotNames { key, only_paused } = lookup {
        return list_slot_names(&server, key, only_paused).await;
    }
    if lookup == Lookup::Namespaces {
        let api: Api<k8s_openapi::api::core::v1::Namespace> = Api::all(server.client);
        let found = list_all(&api, "namespaces", |_| true).await?;
        return Ok(found
            .into_iter()
            .filter_map(|namespace| namespace.metadata.name)
            .collect());
    }

    let found = limits::list_both(&server.client, &server.clock, Some(&server.namespace)).await?;
    if lookup == Lookup::Locks {
        return Ok(found
            .iter()
            .filter(|limit| limit.key.kind == LimitKind::Lock)
            .map(|limit| limit.key.text())
            .collect());
    }

    let mut names: Vec<String> = found.iter().map(|limit| limit.key.short()).collect();
    if lookup == Lookup::KeysAndHolds {
        let api: Api<SlotClaim> = Api::namespaced(server.client, &server.namespace);
        let is_live_hold = |claim: &SlotClaim| {
            claim.spec.is_hold()
                && !claim
                    .status
                    .as_ref()
                    .is_some_and(|status| status.phase.is_final())
        };
        let holds = list_all(&api, "slotclaims", is_live_hold)
            .await
            .into_iter()
            .flatten()
            .filter_map(|claim| claim.metadata.name);
        names.extend(holds.map(|name| format!("claim/{name}")));
    }
    Ok(names)
}

async fn list_slot_names(
    server: &Server,
    key: &str,
    only_paused: bool,
) -> Result<Vec<String>, CliError> {
    let key = target::parse(key, false, &server.namespace)?;
    let own = limits::find(server, &key).await?;
    let (object, worker) = match (family::family(server, &key, own.as_ref()).await?, own) {
        (Some(family), _) => (family.object, Some(family.worker.to_string())),
        (None, Some(own)) => (own, None),
        (None, None) => return Ok(Vec::new()),
    };

    let limit = translate::limit(key.kind, object);
    if !only_paused {
        return Ok(named_slots::listed(&limit));
    }
    Ok(named_slots::paused(&limit)
        .into_iter()
        .filter(|paused| paused.worker == worker)
        .map(|paused| paused.name)
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Cli;

    /// Returns the candidates for `line`, or `<id>` for an argument that is completed from the
    /// cluster.
    fn candidates_for(line: &str) -> Vec<String> {
        let mut command = Cli::command();
        command.build();
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let (last, typed) = words.split_last().unwrap();
        match classify(&command, &reordered(&command, typed), last) {
            (_, CompletionKind::Value(arg), _) if arg.get_possible_values().is_empty() => {
                vec![format!("<{}>", arg.get_id())]
            }
            (command, kind, _) => static_candidates(command, kind),
        }
    }

    #[test]
    fn completion_uses_typed_scope_flags() {
        let words = "get -o json -n team --context=test".split(' ');
        let words: Vec<String> = words.map(str::to_owned).collect();
        assert_eq!(
            scope_flags(&words),
            ["sluice", "-n", "team", "--context=test"]
        );
    }

    #[test]
    fn candidates_depend_on_argument_position() {
        let commands = candidates_for("");
        assert!(commands.iter().any(|it| it.starts_with("limits\tList ")));
        assert!(!commands.iter().any(|it| it.starts_with("guardian")));
        assert!(candidates_for("limits --").contains(&"--all-namespaces".to_owned()));
        for (line, expected) in [
            ("get ", "<key>"),
            ("get -n ", "<namespace>"),
            ("get -n team ", "<key>"),
            ("-n ", "<namespace>"),
            ("-n lock get ", "<key>"),
            ("hold ", "<keys>"),
            ("get --namespace=team ", "<key>"),
            ("get gpu --context ", "<context>"),
            ("set slots ", "<key>"),
            ("pause gpu --name ", "<slot_names>"),
            ("limits -o ", "table wide name json yaml"),
            ("limits ", ""),
        ] {
            assert_eq!(candidates_for(line).join(" "), expected, "{line}");
        }
    }
}
