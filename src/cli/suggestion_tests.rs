//! Checks that the parser accepts every suggested `sluice` command, that the CLI builds its
//! suggestions with `CommandLine`, and that their links to the manual resolve.

use std::path::{Path, PathBuf};

use clap::CommandFactory as _;
use clap::error::ErrorKind;

use super::Cli;
use super::command_line::changes;
use super::fixtures;

fn sources(directory: &Path) -> Vec<PathBuf> {
    walkdir::WalkDir::new(directory)
        .into_iter()
        .map(|it| it.unwrap().into_path())
        .filter(|it| it.extension().is_some_and(|it| it == "rs"))
        .collect()
}

/// Returns a source file without tests, comments and line continuations.
fn code(source: &str) -> String {
    let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let code: String = code.split("\\\n").map(str::trim_start).collect();
    let lines = code
        .lines()
        .filter(|line| !line.trim_start().starts_with("//"));
    lines.collect::<Vec<_>>().join("\n")
}

/// Returns the path and the code of each file of the CLI.
fn cli_sources() -> Vec<(PathBuf, String)> {
    let files = sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src/cli"));
    let files = files
        .into_iter()
        .filter(|path| !path.to_string_lossy().ends_with("tests.rs"));
    files
        .map(|path| (path.clone(), code(&std::fs::read_to_string(path).unwrap())))
        .collect()
}

/// Returns the string literals that directly follow `call`.
fn literals_after<'a>(code: &'a str, call: &'a str) -> impl Iterator<Item = &'a str> {
    let rests = code.split(call).skip(1);
    rests.filter_map(|rest| rest.trim_start().strip_prefix('"')?.split('"').next())
}

/// Returns the commands in the messages of a source file: in backticks, or as a whole string.
fn commands(source: &str) -> Vec<String> {
    let code = code(source);
    let parts = code.lines().flat_map(|line| {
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
    assert!(all.len() > 30, "found only {all:?}");
    let problems: Vec<String> = all.iter().filter_map(|it| problem(it)).collect();
    assert!(problems.is_empty(), "{problems:#?}");
}

#[test]
fn invalid_suggestion_is_detected() {
    for command in ["sluice frobnicate {key}", "sluice pause {key} --worker w1"] {
        assert!(problem(command).is_some(), "{command}");
    }
}

#[test]
fn built_commands_parse() {
    let limit = fixtures::read(&fixtures::limit("gpu", serde_json::json!({}), &[("a", 1)]));
    let key = &limit.key;
    let lease = &limit.status.read().unwrap().leases[0];
    let built = [
        changes::create(key, true),
        changes::create(&key.other_kind(), false),
        changes::create_example(Some("team")),
        changes::set_slots(key, 2),
        changes::set_names(key),
        changes::pause_name(key),
        changes::resume(key),
        changes::resume_name(key, Some("w"), "a"),
        changes::end_quarantine(key),
        changes::release_claim("a", "team"),
        changes::force_release(key, lease, "stopped"),
        changes::ungate("a,b"),
        changes::remove_bindings(),
    ];
    let mut all = Vec::from(built.map(|command| format!("{command} --context a --kubeconfig b")));
    for (_, code) in cli_sources() {
        let words = literals_after(&code, "CommandLine::sluice(");
        all.extend(words.map(|words| format!("sluice {words}")));
    }
    let problems: Vec<String> = all.iter().filter_map(|command| problem(command)).collect();
    assert!(problems.is_empty(), "{problems:#?}");
}

#[test]
fn only_command_line_formats_commands_and_only_changes_modify_the_cluster() {
    let reading = [
        "check", "describe", "get", "holders", "limits", "logs", "queue", "why",
    ];
    let mut wrong = Vec::new();
    for (path, code) in cli_sources() {
        if path.parent().unwrap().ends_with("command_line") {
            continue;
        }
        for call in ["CommandLine::sluice(", "CommandLine::kubectl("] {
            let verbs = literals_after(&code, call)
                .filter(|words| *words != "rollout status")
                .filter_map(|words| words.split(' ').next());
            let changing = verbs.filter(|verb| !reading.contains(verb));
            wrong.extend(changing.map(|verb| format!("{path:?} builds {verb}")));
        }

        // This file corrects the arguments of the user's own command, whose other flags remain.
        if path.ends_with("acquire_error.rs") {
            continue;
        }
        for start in [
            "`sluice ",
            "`kubectl ",
            "`helm ",
            "`flux ",
            "!(\"sluice ",
            "!(\"kubectl ",
        ] {
            let spans = code
                .split(start)
                .skip(1)
                .filter_map(|rest| rest.split(['`', '"']).next());
            let formatted = spans.filter(|span| span.contains('{') && !span.starts_with('{'));
            wrong.extend(formatted.map(|span| format!("{path:?} formats {start}{span}")));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn links_to_the_manual_resolve() {
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs");
    let sources = cli_sources();
    let links: Vec<&str> = sources
        .iter()
        .flat_map(|(_, code)| literals_after(code, "manual("))
        .collect();
    assert!(!links.is_empty());
    for link in links {
        let (page, anchor) = link.split_once('#').unwrap();
        let text = std::fs::read_to_string(docs.join(page)).unwrap();
        let mut headings = text
            .lines()
            .filter_map(|line| line.trim_start_matches('#').strip_prefix(' '));
        let is_target =
            |heading: &str| heading.to_lowercase().replace(':', "").replace(' ', "-") == anchor;
        assert!(headings.any(is_target), "{link}");
    }
}
