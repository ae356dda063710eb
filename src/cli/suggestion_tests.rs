//! Checks that every `sluice` command that a message suggests is accepted by the parser.

use std::path::{Path, PathBuf};

use clap::CommandFactory as _;
use clap::error::ErrorKind;

use super::Cli;

fn sources(directory: &Path) -> Vec<PathBuf> {
    walkdir::WalkDir::new(directory)
        .into_iter()
        .map(|it| it.unwrap().into_path())
        .filter(|it| it.extension().is_some_and(|it| it == "rs"))
        .collect()
}

/// Returns the commands in the messages of a source file: in backticks, or as a whole string.
fn commands(source: &str) -> Vec<String> {
    let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let code: String = code.split("\\\n").map(str::trim_start).collect();
    let lines = code.lines().filter(|it| !it.trim_start().starts_with("//"));
    let parts = lines.flat_map(|line| {
        let is_format = |(at, _): &(usize, _)| line[*at..].contains("{}");
        let whole = line.match_indices("\"sluice ").filter(is_format);
        let starts = line.match_indices("`sluice ").chain(whole);
        starts.filter_map(|(at, _)| line[at + 1..].split(['`', '"', '|', '\'']).next())
    });
    parts.map(str::to_owned).collect()
}

/// Returns the parser's error, unless a placeholder or an omitted argument explains it.
fn problem(command: &str) -> Option<String> {
    let words: Vec<&str> = command.split_whitespace().collect();
    if words
        .get(1)
        .is_none_or(|it| it.starts_with('{') || *it == "COMMAND")
    {
        return None;
    }
    // A placeholder at the end of a word may expand to further flags.
    let words = words
        .iter()
        .map(|word| match word.split('{').next().unwrap() {
            "" | "N" => "1",
            start => start,
        });
    let error = Cli::command().try_get_matches_from(words).err()?;
    let is_wrong = matches!(
        error.kind(),
        ErrorKind::UnknownArgument | ErrorKind::InvalidSubcommand | ErrorKind::ArgumentConflict
    );
    is_wrong.then(|| format!("{command}: {}", error.kind()))
}

#[test]
fn suggested_commands_parse() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let directories = ["src", "crates/core/src", "crates/client/src", "python/src"];
    let mut files: Vec<PathBuf> = directories
        .iter()
        .flat_map(|it| sources(&root.join(it)))
        .collect();
    files.retain(|it| !it.to_string_lossy().ends_with("tests.rs"));
    let texts = files.iter().map(|it| std::fs::read_to_string(it).unwrap());
    let all: Vec<String> = texts.flat_map(|it| commands(&it)).collect();
    assert!(all.len() > 50, "found only {all:?}");
    let problems: Vec<String> = all.iter().filter_map(|it| problem(it)).collect();
    assert!(problems.is_empty(), "{problems:#?}");
}

#[test]
fn invalid_suggestion_is_detected() {
    for command in ["sluice frobnicate {key}", "sluice pause {key} --worker w1"] {
        assert!(problem(command).is_some(), "{command}");
    }
}
