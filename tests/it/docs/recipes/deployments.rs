//! Tests the recipes for CI pipelines and deploy freezes.

use super::reader::{Reader, Recipe};
use crate::cli::hold::assert_ends_in_hours;
use crate::support::Fixture;

const PAGE: &str = "docs/scripts.md";
const CI: &str = "Lock a deployment in GitHub Actions or GitLab CI";
const LATEST: &str = "Let only the latest deployment wait";
const FREEZE: &str = "Freeze deployments";

/// Creates the lock, and returns the scripts of the GitHub and the GitLab job, with the environment
/// that their runners would set. Both jobs have only the claimer role.
async fn set_up_jobs(reader: &Reader<'_>) -> [String; 2] {
    reader.install_blocking("deploy");
    let recipe = Recipe::on_page(PAGE, CI);
    let [create] = recipe.commands();
    reader.run(&create).await;
    let kubeconfig = reader.claimer("ci").await;
    let [github, gitlab] = recipe.manifests();

    let step = &github["jobs"]["deploy"]["steps"][0];
    assert_eq!(step["env"]["CONFIG"], "${{ secrets.KUBECONFIG }}");
    let github = format!(
        "set -e; unset KUBECONFIG; CONFIG=$(cat '{kubeconfig}')\n\
         export CONFIG RUNNER_TEMP=\"$HOME\" GITHUB_RUN_ID=41\n{}",
        step["run"].as_str().unwrap()
    );
    let lines: Vec<String> = serde_json::from_value(gitlab["deploy"]["script"].clone()).unwrap();
    let gitlab = format!(
        "set -e; export KUBECONFIG='{kubeconfig}' CI_JOB_ID=42\n{}",
        lines.join("\n")
    );
    [github, gitlab]
}

#[tokio::test]
async fn github_and_gitlab_jobs_deploy_in_turn() {
    let fixture = Fixture::new("cli-recipe-ci").await;
    let reader = Reader::open(&fixture).await;
    let [github, gitlab] = set_up_jobs(&reader).await;
    tokio::join!(
        reader.run_as("github", &github),
        async {
            reader.started("github").await;
            reader.run_as("gitlab", &gitlab).await;
        },
        async {
            reader.started("github").await;
            reader.wait_for_queued(1).await;
            let holders = reader.run("sluice holders lock/production").await;
            assert!(holders.contains("github-41"), "{holders}");
            reader.unblock().await;
        }
    );
    let in_turn = ["start github", "end github", "start gitlab", "end gitlab"];
    assert_eq!(reader.log().await, in_turn);

    for job in [github, gitlab] {
        assert_eq!(reader.exit_code(&format!("export CODE=3\n{job}")).await, 3);
    }
    fixture.wait_for_lock_holders("production", []).await;
    fixture.finish().await;
}

#[tokio::test]
async fn freeze_delays_new_deployments_until_it_is_lifted() {
    let fixture = Fixture::new("cli-recipe-freeze").await;
    let reader = Reader::open(&fixture).await;
    let [_, job] = set_up_jobs(&reader).await;
    let [pause, resume, hold, release] = Recipe::on_page(PAGE, FREEZE).commands();
    let waits_for = async |name: &str, lift: &str| {
        tokio::join!(reader.run_as(name, &job), async {
            reader.wait_for_queued(1).await;
            assert!(!reader.log().await.contains(&format!("start {name}")));
            reader.run(lift).await;
        });
        assert_eq!(reader.log().await.pop(), Some(format!("end {name}")));
    };

    tokio::join!(reader.run_as("running", &job), async {
        reader.started("running").await;
        reader.run(&pause).await;
        // The next claim must not reach the controller before the pause does.
        let generation = fixture
            .get_lock("production")
            .await
            .object()
            .metadata
            .generation;
        fixture
            .wait_for_lock("production", "paused", |it| {
                Some(it.number("observedGeneration")) == generation
            })
            .await;
        reader.unblock().await;
    });
    assert_eq!(reader.log().await, ["start running", "end running"]);
    waits_for("paused", &resume).await;

    reader.run(&hold).await;
    assert_ends_in_hours(&fixture, "freeze", 12).await;
    waits_for("held", &release).await;
    fixture.finish().await;
}

/// Creates a branch with the commits 2 and 3, and a checkout of each, as their pipelines have.
const CHECKOUTS: &str = "set -e; cd; git init --quiet --initial-branch main origin
for commit in 2 3; do
  git -C origin -c user.name=ci -c user.email=ci@example.com commit --quiet --allow-empty -m $commit
  git clone --quiet origin pipeline-$commit
done";

#[tokio::test]
async fn older_pipeline_that_arrives_last_deploys_the_head_of_the_branch() {
    let fixture = Fixture::new("cli-recipe-latest").await;
    let reader = Reader::open(&fixture).await;
    reader.install("deploy", "git log -1 --format=%s >> ~/log");
    reader.run(CHECKOUTS).await;
    reader.run("sluice create lock/production").await;
    fixture.pod("holder").locks("production").create().await;
    fixture.wait_for_running("holder").await;
    let [deploy] = Recipe::on_page(PAGE, LATEST).commands();
    let [older, newer] = [2, 3].map(|commit| format!("cd ~/pipeline-{commit}; {deploy}"));

    let superseded = async {
        assert_eq!(reader.exit_code(&newer).await, 121);
        fixture.terminate_pod("holder").await;
    };
    let last = async {
        reader.wait_for_queued(1).await;
        reader.run(&older).await;
    };
    tokio::join!(superseded, last);

    assert_eq!(reader.log().await, ["3"]);
    fixture.finish().await;
}
