//! Dynamic completion candidates for shells and `kubectl sluice`.
//!
//! kubectl runs `kubectl_complete-sluice` with the words after `sluice`; the scripts from
//! `sluice completion` run `sluice __complete` with the same words. The last word is the one being
//! completed, and may be empty. The output has one line per candidate, followed by the directive
//! `:4`, which disables file completion.
//!
//! Subcommands and flags come from the clap definition, and limit and lock names from the cluster.
//! Errors are never printed, because they would garble the user's command line.

use std::time::Duration;

use clap::{Arg, Command, CommandFactory as _, Parser};
use kube::Api;
use kube::config::Kubeconfig;

use crate::cli::error::CliError;
use crate::cli::look::{Scope, limits};
use crate::cli::objects::list_all;
use crate::cli::output;

/// The name under which kubectl invokes this binary for completion.
pub(super) const NAME: &str = "kubectl_complete-sluice";
/// The first argument that the shell scripts pass.
pub(super) const WORD: &str = "__complete";
/// Timeout for reading candidates from the cluster.
const PATIENCE: Duration = Duration::from_secs(2);
/// The directive that disables file completion in kubectl.
const NO_FILES: &str = ":4";

/// The kind of word being completed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Wanted<'a> {
    Subcommand,
    Flag,
    /// A flag value or a positional argument.
    Value(&'a Arg),
    Nothing,
}

/// The connection and namespace flags typed so far.
#[derive(Debug, Parser)]
#[command(ignore_errors = true, disable_help_flag = true)]
struct Typed {
    #[command(flatten)]
    scope: Scope,
}

/// Prints the candidates for the last of `words`.
pub(super) fn run(mut command: Command, words: &[String]) -> Result<(), CliError> {
    command.build();
    let (last, typed) = words
        .split_last()
        .map_or(("", words), |(it, rest)| (it, rest));
    let (command, wanted) = wanted(&command, typed, last);
    let mut found = match wanted {
        Wanted::Value(arg) if arg.get_possible_values().is_empty() => names(arg, typed),
        known => offered(command, known),
    };
    found.retain(|it| it.starts_with(last));
    found.push(NO_FILES.to_owned());
    output::print(&(found.join("\n") + "\n"))
}

/// Returns the subcommand typed so far and the kind of word expected next.
fn wanted<'a>(command: &'a Command, typed: &[String], last: &str) -> (&'a Command, Wanted<'a>) {
    let (mut command, mut flag, mut places) = (command, None, 0_usize);
    for word in typed {
        if flag.take().is_some() {
            continue;
        }
        if word.starts_with('-') {
            let takes_value = |it: &&Arg| it.get_action().takes_values() && !word.contains('=');
            flag = command.get_arguments().find(|it| is_called(it, word));
            flag = flag.filter(takes_value);
        } else if let Some(next) = command.find_subcommand(word) {
            (command, places) = (next, 0);
        } else {
            places = places.saturating_add(1);
        }
    }
    let wanted = match flag {
        Some(flag) => Wanted::Value(flag),
        None if last.starts_with('-') => Wanted::Flag,
        None if command.has_subcommands() => Wanted::Subcommand,
        None => match command.get_positionals().nth(places) {
            Some(argument) => Wanted::Value(argument),
            None => Wanted::Nothing,
        },
    };
    (command, wanted)
}

fn is_called(arg: &Arg, word: &str) -> bool {
    let name = word.split('=').next().unwrap_or(word);
    match name.strip_prefix("--") {
        Some(long) => arg.get_long() == Some(long),
        None => arg
            .get_short()
            .is_some_and(|it| name.strip_prefix('-') == Some(&*it.to_string())),
    }
}

/// Returns the candidates from the clap definition.
fn offered(command: &Command, wanted: Wanted<'_>) -> Vec<String> {
    match wanted {
        Wanted::Nothing => Vec::new(),
        Wanted::Value(arg) => {
            let values = arg.get_possible_values();
            let shown = values.iter().filter(|it| !it.is_hide_set());
            shown.map(|it| it.get_name().to_owned()).collect()
        }
        Wanted::Flag => {
            let shown = command.get_arguments().filter(|it| !it.is_hide_set());
            let long = shown.filter_map(|it| it.get_long());
            long.map(|it| format!("--{it}")).collect()
        }
        Wanted::Subcommand => {
            let shown = command.get_subcommands().filter(|it| !it.is_hide_set());
            let line = |it: &Command| match it.get_about() {
                Some(about) => format!("{}\t{about}", it.get_name()),
                None => it.get_name().to_owned(),
            };
            shown.map(line).collect()
        }
    }
}

/// Returns candidates from the kubeconfig or the cluster. Empty if they cannot be read in time.
fn names(arg: &Arg, typed: &[String]) -> Vec<String> {
    if arg.get_id() == "context" {
        let contexts = Kubeconfig::read().map(|it| it.contexts).unwrap_or_default();
        return contexts.into_iter().map(|it| it.name).collect();
    }
    let is_namespace = arg.get_id() == "namespace";
    let names = arg.get_value_names().unwrap_or_default();
    let is_key = names.iter().any(|it| it.as_str() == "KEY");
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let (true, Ok(runtime)) = (is_namespace || is_key, runtime) else {
        return Vec::new();
    };
    let Ok(Typed { scope }) = Typed::try_parse_from(about_server(typed)) else {
        return Vec::new();
    };
    let read = runtime.block_on(async {
        let read = tokio::time::timeout(PATIENCE, listed(&scope, is_namespace));
        read.await.ok()?.ok()
    });
    read.unwrap_or_default()
}

/// Extracts the connection and namespace flags. Their parser would stop at the first unrelated
/// word.
fn about_server(typed: &[String]) -> Vec<&str> {
    let known = Typed::command();
    let mut kept = vec!["sluice"];
    let mut words = typed.iter().map(String::as_str);
    while let Some(word) = words.next() {
        if word.starts_with('-') && known.get_arguments().any(|it| is_called(it, word)) {
            kept.push(word);
            if !word.contains('=') {
                kept.extend(words.next());
            }
        }
    }
    kept
}

/// Lists all namespaces, or the limits and locks in the current one.
async fn listed(scope: &Scope, is_namespace: bool) -> Result<Vec<String>, CliError> {
    let server = scope.open().await?;
    if is_namespace {
        let api: Api<k8s_openapi::api::core::v1::Namespace> = Api::all(server.client);
        let found = list_all(&api, "namespaces", |_| true).await?;
        return Ok(found
            .into_iter()
            .filter_map(|it| it.metadata.name)
            .collect());
    }
    let found = limits::list_both(&server.client, &server.clock, Some(&server.namespace)).await?;
    Ok(found.iter().map(|it| it.key.short()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Arguments;

    /// Returns the candidates for `line`, or `<id>` for an argument that is completed from the
    /// cluster.
    fn after(line: &str) -> Vec<String> {
        let mut command = Arguments::command();
        command.build();
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let (last, typed) = words.split_last().unwrap();
        match wanted(&command, typed, last) {
            (_, Wanted::Value(arg)) if arg.get_possible_values().is_empty() => {
                vec![format!("<{}>", arg.get_id())]
            }
            (command, wanted) => offered(command, wanted),
        }
    }

    #[test]
    fn names_are_those_of_the_namespace_that_was_typed() {
        let words = "get -o json -n team --context=test".split(' ');
        let words: Vec<String> = words.map(str::to_owned).collect();
        assert_eq!(
            about_server(&words),
            ["sluice", "-n", "team", "--context=test"]
        );
    }

    #[test]
    fn each_word_is_completed_with_what_can_stand_there() {
        let commands = after("");
        assert!(commands.iter().any(|it| it.starts_with("limits\tList ")));
        assert!(!commands.iter().any(|it| it.starts_with("guardian")));
        assert!(after("limits --").contains(&"--all-namespaces".to_owned()));
        for (line, offered) in [
            ("get ", "<key>"),
            ("get -n ", "<namespace>"),
            ("get -n team ", "<key>"),
            ("get --namespace=team ", "<key>"),
            ("get gpu --context ", "<context>"),
            ("set slots ", "<key>"),
            ("limits -o ", "table json yaml"),
            ("limits ", ""),
        ] {
            assert_eq!(after(line).join(" "), offered, "{line}");
        }
    }
}
