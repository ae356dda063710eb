//! Pastes guides into a shell from top to bottom, and compares each result with the page.
//! `python/tests/test_example.py` runs their Python blocks.

use crate::chart::running_release::RunningRelease;
use crate::support::transcript::{documented_output, has_shape, steps};
use crate::support::{Fixture, Shell, TestNamespace, read_page};

/// `sleep 60` lasts until the test ends, and `sleep 1` until `sleep 60` has started.
const SLEEP: &str = r#"if [ "$1" = 60 ]; then : > ~/started; wait_for=~/finished; else wait_for=~/started; fi
while [ -d ~ ] && [ ! -e "$wait_for" ]; do /bin/sleep 0.1; done"#;

/// The user's own programs in the guides.
const PROGRAMS: &str =
    "backfill deploy export-reports git nightly-load python run-model simulate sync-orders";
/// The command that sets a variable for the rest of a page.
const ASSIGNMENT: &str = "PIPELINE=";

/// The pages to paste, and their sections that need a generated name, existing objects or Helm.
/// Those sections have dedicated tests.
const GUIDES: [(&str, &[&str]); 8] = [
    ("docs/pods.md", &[]),
    ("docs/pod-rules.md", &["Enforce a limit"]),
    ("docs/python.md", &[]),
    (
        "docs/queueing.md",
        &["Move an urgent Job ahead of other Jobs"],
    ),
    ("docs/rate-limits.md", &[]),
    ("docs/scripts.md", &["Hold slots without a process"]),
    ("docs/teams.md", &["Give teams unequal shares"]),
    ("docs/workers.md", &["Named slots"]),
];

/// Returns a page's commands and their output, without those of the omitted sections.
fn steps_without(page: &str, omitted: &[&str]) -> Vec<(String, String)> {
    let page = read_page(page);
    let mut remaining = steps(&page);
    for heading in omitted {
        let section = steps(&page.section(heading));
        remaining.retain(|step| !section.contains(step));
    }
    assert!(!remaining.is_empty());
    remaining
}

/// Follows one guide in the fixture's namespace with this index. The chart must be installed.
async fn paste(fixture: &Fixture, index: usize, guide: Vec<(String, String)>) {
    let team = fixture.nth_namespace(index);
    let shell = Shell::open(team.plane(), team.namespace()).await;
    shell.install("sleep", SLEEP);
    for program in PROGRAMS.split(' ') {
        shell.install(program, "true");
    }
    // The user has a checkout, and a kubeconfig for the recipe with two clusters.
    shell
        .run("ln -s \"$PWD/examples\" ~ && cp ~/config ~/licences.yaml")
        .await;
    let mut session = format!("set -e; cd; NAMESPACE={}\n", team.namespace());

    for (command, expected) in guide {
        // A background command that is still waiting at the end would otherwise never exit.
        let script = format!(
            "{session}{}",
            command
                .strip_suffix('&')
                .map_or(command.clone(), |it| format!(
                    "timeout 600 {it} >/dev/null 2>&1 &"
                ))
        );
        let is_query = [" get ", " holders ", " can-i "]
            .iter()
            .any(|it| command.contains(it));
        if command.starts_with(ASSIGNMENT) {
            session = script + "\n";
        } else if is_query {
            let matches = async || {
                let output = shell.run(&format!("{script} || true")).await;
                println!("{output}");
                has_shape(&output, &expected)
            };
            team.wait_for(&format!("{command} to print\n{expected}"), matches)
                .await;
        } else {
            let output = shell.run(&script).await;
            assert!(
                expected.is_empty() || has_shape(&output, &expected),
                "{command}: {output}"
            );
        }
    }
}

/// The pages that display the example Job's wait, and their commands.
const DIAGNOSES: [(&str, &str); 4] = [
    ("README.md", "sluice why job/simulate"),
    ("docs/troubleshooting.md", "sluice why job/simulate"),
    ("docs/troubleshooting.md", "sluice queue matlab"),
    ("docs/upgrading.md", "sluice version"),
];

/// Starts the example Job, and compares the stderr and stdout of each diagnosis with its page.
async fn compare_diagnoses(team: &TestNamespace) {
    let shell = Shell::open(team.plane(), team.namespace()).await;
    shell
        .run("kubectl apply -f examples/limits.yaml -f examples/job.yaml")
        .await;

    for (page, command) in DIAGNOSES {
        let expected = documented_output(page, command);
        let matches = async || {
            let output = shell.run(&format!("{command} 2>&1 || true")).await;
            println!("{output}");
            has_shape(&output.replace(team.namespace(), "default"), &expected)
        };
        team.wait_for(
            &format!("{command} to print, as in {page},\n{expected}"),
            matches,
        )
        .await;
    }
}

#[tokio::test]
async fn guides_work_when_pasted() {
    let release = RunningRelease::for_namespaces(GUIDES.len() + 1, async |_| {}).await;
    for team in ["team-a", "team-b"] {
        release
            .fixture
            .run_kubectl(&format!("create namespace {team}"));
    }
    let pasted = GUIDES.iter().enumerate().map(|(index, (page, omitted))| {
        paste(&release.fixture, index, steps_without(page, omitted))
    });
    tokio::join!(
        futures::future::join_all(pasted),
        compare_diagnoses(release.fixture.nth_namespace(GUIDES.len())),
    );
}
