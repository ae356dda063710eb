//! Advice for `limit/NAME` and `limit NAME`, which users infer from `lock/NAME`.
//!
//! `limit` is a valid name of a namespace and of a limit, so these forms cannot be accepted. The
//! advice appears only after the command has failed. Tested in `tests/it/cli/common/habits.rs`.

use std::ffi::OsString;

use clap::Command;

use crate::cli::args::{connection, kind};
use crate::cli::command_line::CommandLine;
use crate::cli::error::CliError;
use crate::cli::exit;

/// Returns advice if the process failed because an argument such as `limit/gpu` was not found.
pub(crate) fn after_failure(error: &CliError) -> Option<String> {
    let is_missing_or_denied = match error {
        CliError::Missing(_) => true,
        CliError::Server {
            source: kube::Error::Api(status),
            ..
        } => [403, 404].contains(&status.code),
        _ => error.code() == exit::REFUSED,
    };
    if !is_missing_or_denied {
        return None;
    }

    let mut words = text(&Vec::from_iter(std::env::args_os().skip(1)));
    let mut own_words = words.iter().take_while(|word| *word != "--").enumerate();
    let (index, prefix, name) = own_words.find_map(|(index, word)| {
        let (prefix, name) = word.split_once('/')?;
        kind::is_informal(prefix).then(|| (index, prefix.to_owned(), name.to_owned()))
    })?;
    words.splice(index..=index, [name.clone()]);
    Some(format!(
        "{prefix}/ selects the namespace {prefix}. If you meant the limit {name}, use `{}`",
        command_or_name(&words, &name)
    ))
}

/// Returns advice if `name`, which the parser did not expect, follows the word `limit`.
pub(super) fn after_unexpected(name: &str, root: &Command, words: &[OsString]) -> Option<String> {
    let mut words = text(words);
    let is_prefixed =
        |pair: &[String]| matches!(pair, [word, next] if kind::is_informal(word) && next == name);
    // The first word is the subcommand, which can be `limits`.
    let index = words.get(1..)?.windows(2).position(is_prefixed)? + 1;
    let prefix = words.remove(index);

    let corrected = std::iter::once("sluice").chain(words.iter().map(String::as_str));
    let matches = root.clone().try_get_matches_from(corrected).ok()?;
    connection::record_cluster_flags(&matches);
    Some(format!(
        "omit the word {prefix}: use `{}`",
        command_or_name(&words, name)
    ))
}

fn text(words: &[OsString]) -> Vec<String> {
    words
        .iter()
        .map(|word| word.to_string_lossy().into_owned())
        .collect()
}

/// Returns the corrected command. If it runs a program, whose arguments may be credentials, returns
/// only the name.
fn command_or_name(words: &[String], name: &str) -> String {
    if words.iter().any(|word| word == "--") {
        name.to_owned()
    } else {
        CommandLine::corrected(words).to_string()
    }
}
