//! Tests the layout of `--help`, and that nothing offers hidden commands.

use std::process::Command;

use insta::assert_snapshot;

use crate::support::{Output, SLUICE, read_page, run_to_exit, words};

/// Runs a command line on a terminal with this many columns.
fn run(line: &str, columns: usize) -> Output {
    let mut command = Command::new(&*SLUICE);
    command.args(words(line)).env_clear();
    run_to_exit(command.env("COLUMNS", columns.to_string()))
}

/// Returns the commands in the manual, such as `set slots`.
fn documented_commands() -> Vec<String> {
    let manual = read_page("docs/cli.md");
    let headings = manual
        .headings()
        .filter_map(|it| it.strip_prefix("sluice "));
    let commands: Vec<String> = headings.map(str::to_owned).collect();
    assert!(commands.len() > 20, "{commands:?}");
    commands
}

#[test]
fn overview_has_groups_examples_and_every_command() {
    let help = run("--help", 80);
    assert_snapshot!("overview", help);
    for command in documented_commands() {
        let name = command.split(' ').next().unwrap();
        assert!(help.stdout.contains(&format!("\n  {name} ")), "{name}");
    }

    assert_eq!(run("help", 80).expect_success("help"), help.stdout);
    assert_eq!(run("-h", 80).expect_success("-h"), help.stdout);
    let without_command = run("", 80);
    assert_eq!(without_command.code, Some(2));
    assert_eq!(without_command.stderr, help.stdout);
}

#[test]
fn help_fits_the_terminal() {
    for command in documented_commands().into_iter().chain([String::new()]) {
        for (flag, columns, width) in [("--help", 72, 72), ("-h", 80, 80), ("--help", 250, 100)] {
            let help = run(&format!("{command} {flag}"), columns).text();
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
fn short_help_fits_a_screen_and_long_help_has_the_rest() {
    // Only the chart starts the controller.
    for command in documented_commands()
        .iter()
        .filter(|it| *it != "controller")
    {
        let help = run(&format!("{command} -h"), 100).stdout;
        assert!(help.lines().count() <= 50, "{help}");
    }
    for text in ["--grace", "Ctrl-Z", "Use 0 to try once"] {
        assert!(!run("run -h", 100).stdout.contains(text), "{text}");
        assert!(run("run --help", 100).stdout.contains(text), "{text}");
    }
}

#[test]
fn options_that_do_not_apply_are_hidden_but_accepted() {
    for (command, option, value) in [
        ("lock", "--worker", "a"),
        ("set slots", "--lock", ""),
        ("set names", "--lock", ""),
        ("report", "--lock", ""),
    ] {
        let line = format!("{command} {option} {value} --help");
        assert!(
            !run(&line, 100).expect_success(&line).contains(option),
            "{line}"
        );
    }
}

#[test]
fn hidden_commands_are_not_offered() {
    assert_snapshot!("scale", run("scale gpu", 80));

    for line in [
        "scale",
        "--help",
        "completion elvish",
        "completion powershell",
    ] {
        let text = run(line, 80).text();
        for hidden in ["steal", "unlock", "guardian"] {
            assert!(!text.contains(hidden), "{line} offers {hidden}");
        }
    }
}
