//! Pastes guides into a shell from top to bottom, and compares each result with the page.
//! `python/tests/test_example.py` runs their Python blocks.

use crate::chart::running_release::RunningRelease;
use crate::support::{Fixture, Shell, read_page};

/// `sleep 60` lasts until the test ends, and `sleep 1` until `sleep 60` has started.
const SLEEP: &str = r#"if [ "$1" = 60 ]; then : > ~/started; wait_for=~/finished; else wait_for=~/started; fi
while [ -d ~ ] && [ ! -e "$wait_for" ]; do /bin/sleep 0.1; done"#;

/// Returns the commands of a page, each with the output that the page displays.
fn steps(page: &str) -> Vec<(String, String)> {
    let mut steps: Vec<(String, String)> = Vec::new();
    for (language, code) in read_page(page).all_blocks() {
        match (language, code.strip_prefix("# ")) {
            ("sh", _) if !code.starts_with("pip ") => steps.push((code.to_owned(), String::new())),
            ("yaml", Some(file)) => steps.push((format!("cat <<'END' >{file}END"), String::new())),
            ("console", _) => {
                for line in code.lines() {
                    match line.strip_prefix("$ ") {
                        Some(command) => steps.push((command.to_owned(), String::new())),
                        None => steps.last_mut().unwrap().1.extend([line, "\n"]),
                    }
                }
            }
            _ => {}
        }
    }
    steps
}

/// Returns the sorted lines of an output, without generated names, times and tokens.
fn stable(output: &str) -> Vec<Vec<&str>> {
    let varies = |word: &str| word.contains(|it: char| it.is_ascii_digit() || it == '-');
    let is_stable = |word: &&str| !varies(word) || word.parse::<u8>().is_ok();
    let lines = output
        .lines()
        .map(|line| line.split_whitespace().filter(is_stable).collect());
    let mut lines: Vec<Vec<&str>> = lines.collect();
    lines.sort();
    lines
}

/// Follows one guide in the fixture's namespace with this index. The chart must be installed.
async fn paste(fixture: &Fixture, index: usize, guide: &str) {
    let team = fixture.nth_namespace(index);
    let shell = Shell::open(team.plane(), team.namespace()).await;
    shell.install("sleep", SLEEP);
    let mut session = format!("set -e; cd; NAMESPACE={}\n", team.namespace());

    for (command, expected) in steps(&format!("docs/{guide}.md")) {
        let script = format!(
            "{session}{}",
            command
                .strip_suffix('&')
                .map_or(command.clone(), |it| format!("{it} >/dev/null 2>&1 &"))
        );
        let is_query = [" get ", " holders ", " can-i "]
            .iter()
            .any(|it| command.contains(it));
        if is_query {
            let matches = async || {
                let output = shell.run(&format!("{script} || true")).await;
                println!("{output}");
                stable(&output) == stable(&expected)
            };
            team.wait_for(&format!("{command} to print\n{expected}"), matches)
                .await;
        } else if command.starts_with("PIPELINE=") {
            session = script;
        } else {
            let output = shell.run(&script).await;
            assert!(
                expected.is_empty() || stable(&output) == stable(&expected),
                "{command}: {output}"
            );
        }
    }
}

#[tokio::test]
async fn guides_work_when_pasted() {
    let guides = ["locks", "claims", "jobs", "rate-limits", "python"];
    let release = RunningRelease::for_namespaces(guides.len(), async |_| {}).await;
    let pasted = guides
        .iter()
        .enumerate()
        .map(|(index, guide)| paste(&release.fixture, index, guide));
    futures::future::join_all(pasted).await;
}
