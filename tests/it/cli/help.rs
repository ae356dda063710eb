//! Tests the layout of `--help`, and that nothing offers hidden commands.

use std::process::Command;

use crate::support::tools::run_to_exit;
use crate::support::{SLUICE, read_repository_file};

/// Returns the exit code and all output of a command line, on a terminal with this many columns.
fn run(line: &str, columns: usize) -> (Option<i32>, String) {
    let mut command = Command::new(&*SLUICE);
    command.args(line.split_whitespace());
    let (code, out, errors) = run_to_exit(command.env("COLUMNS", columns.to_string()));
    (code, out + &errors)
}

/// Returns the commands in the manual, such as `set slots`.
fn documented_commands() -> Vec<String> {
    let manual = read_repository_file("docs/cli.md");
    let headings = manual
        .lines()
        .filter_map(|it| it.strip_prefix("## sluice "));
    let commands: Vec<String> = headings.map(str::to_owned).collect();
    assert!(commands.len() > 20, "{commands:?}");
    commands
}

#[test]
fn overview_has_groups_examples_and_every_command() {
    for (line, expected_code) in [("--help", 0), ("-h", 0), ("help", 0), ("", 2)] {
        let (code, help) = run(line, 80);
        assert_eq!(code, Some(expected_code), "{help}");
        assert!(help.contains("\nTroubleshoot:\n  why "), "{help}");
        assert!(help.contains("\nExamples:\n  sluice create "), "{help}");

        for command in documented_commands() {
            let name = command.split(' ').next().unwrap();
            assert!(help.contains(&format!("\n  {name} ")), "{name}: {help}");
        }
    }
}

#[test]
fn help_fits_the_terminal() {
    for command in documented_commands().into_iter().chain([String::new()]) {
        for (flag, columns, width) in [("--help", 72, 72), ("-h", 80, 80), ("--help", 250, 100)] {
            let (_, help) = run(&format!("{command} {flag}"), columns);
            // A usage line and a single word, such as a default value, cannot be wrapped.
            let is_wrappable =
                |line: &&str| !line.starts_with("Usage:") && line.trim().contains(' ');
            let lines = help.lines().filter(is_wrappable);
            let too_long: Vec<&str> = lines.filter(|it| it.chars().count() > width).collect();
            assert!(too_long.is_empty(), "{command} {flag}: {too_long:#?}");
        }
    }
}

#[test]
fn hidden_commands_are_not_offered() {
    let (code, error) = run("scale gpu", 80);
    assert_eq!(code, Some(2), "{error}");
    assert!(error.contains("`sluice set slots KEY N`"), "{error}");

    for line in [
        "scale",
        "--help",
        "completion elvish",
        "completion powershell",
    ] {
        let (_, text) = run(line, 80);
        for hidden in ["steal", "unlock", "guardian"] {
            assert!(!text.contains(hidden), "{line} offers {hidden}");
        }
    }
}
