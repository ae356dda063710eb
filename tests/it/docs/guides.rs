//! Pastes guides into a shell from top to bottom, and compares each result with the page.
//! `python/tests/test_example.py` runs their Python blocks.

use super::recipes::NEED_JOBS;
use crate::chart::running_release::RunningRelease;
use crate::support::transcript::{documented_output, has_shape, steps};
use crate::support::{Fixture, Markdown, Shell, TestNamespace, read_page};

/// `sleep 60` lasts until the test ends, and `sleep 1` until `sleep 60` has started.
const SLEEP: &str = r#"if [ "$1" = 60 ]; then : > ~/started; wait_for=~/finished; else wait_for=~/started; fi
while [ -d ~ ] && [ ! -e "$wait_for" ]; do /bin/sleep 0.1; done"#;

/// The user's own programs in the guides and recipes.
const PROGRAMS: &str =
    "backfill export-reports helm nightly-load notify-send python run-model simulate sync-orders";
/// The commands that set a variable for the rest of a page.
const ASSIGNMENTS: [&str; 3] = ["PIPELINE=", "NODE=", "export SLUICE_WORKER="];

/// Follows one guide in the fixture's namespace with this index. The chart must be installed.
async fn paste(fixture: &Fixture, index: usize, guide: &Markdown) {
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

    for (command, expected) in steps(guide) {
        let script = format!(
            "{session}{}",
            command
                .strip_suffix('&')
                .map_or(command.clone(), |it| format!("{it} >/dev/null 2>&1 &"))
        );
        let is_query = [" get ", " holders ", " can-i "]
            .iter()
            .any(|it| command.contains(it));
        if ASSIGNMENTS.iter().any(|start| command.starts_with(start)) {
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
    ("docs/troubleshooting.md", "sluice version"),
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
    let pages = [
        "pods",
        "locks",
        "claims",
        "jobs",
        "rate-limits",
        "python",
        "workers",
    ];
    let mut guides = Vec::from(pages.map(|page| read_page(&format!("docs/{page}.md"))));
    // Each recipe starts in a new namespace. The first heading is the page's title.
    let recipes = read_page("docs/recipes.md");
    let sections = recipes
        .headings()
        .skip(1)
        .filter(|heading| !NEED_JOBS.contains(heading))
        .map(|heading| recipes.section(heading));
    guides.extend(sections.filter(|recipe| !steps(recipe).is_empty()));
    assert!(guides.len() > 20, "only {} guides", guides.len());

    let release = RunningRelease::for_namespaces(guides.len() + 1, async |_| {}).await;
    for team in ["team-a", "team-b"] {
        release
            .fixture
            .run_kubectl(&format!("create namespace {team}"));
    }
    let pasted = guides
        .iter()
        .enumerate()
        .map(|(index, guide)| paste(&release.fixture, index, guide));
    tokio::join!(
        futures::future::join_all(pasted),
        compare_diagnoses(release.fixture.nth_namespace(guides.len())),
    );
}
