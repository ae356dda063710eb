//! Tests the recipes about when work starts and how long it runs.

use serde_json::json;

use super::reader::{Reader, Recipe};
use crate::support::Fixture;

pub(super) const MAXIMUM: &str = "Set a maximum run time";
pub(super) const NIGHT: &str = "Start work only at night";
pub(super) const NOTIFY: &str = "Get a notification when a hold is granted";
pub(super) const ONE_WAITING: &str = "Let one run of a CronJob wait";

#[tokio::test]
async fn command_that_exceeds_its_run_time_releases_its_slot() {
    let fixture = Fixture::new("cli-recipe-maximum").await;
    let reader = Reader::open(&fixture).await;
    reader.install_blocking("simulate");
    let recipe = Recipe::named(MAXIMUM);
    let [create, line] = recipe.commands();
    reader.run(&create).await;
    assert_eq!(reader.exit_code(&line.replace("2h", "1s")).await, 124);
    fixture.wait_for_holders("matlab", []).await;

    let [mut template] = recipe.manifests();
    template["spec"]["restartPolicy"] = "Never".into();
    template["spec"]["containers"] = json!([{"name": "main", "image": "none"}]);
    let job = json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "a"}, "spec": {"template": template}});
    assert!(fixture.may_create(job).await);
    fixture.finish().await;
}

#[tokio::test]
async fn work_starts_at_night_and_continues_in_the_morning() {
    let fixture = Fixture::new("cli-recipe-night").await;
    let reader = Reader::open(&fixture).await;
    let [create, evening, morning] = Recipe::named(NIGHT).commands();
    reader.run(&create).await;
    fixture.pod("early").slots("batch").create().await;
    fixture.wait_for_held_and_waiting("batch", 0, 1).await;
    reader.run(&evening).await;
    fixture.wait_for_running("early").await;
    reader.run(&morning).await;
    fixture.pod("late").slots("batch").create().await;
    fixture.wait_for_held_and_waiting("batch", 1, 1).await;
    fixture.finish().await;
}

#[tokio::test]
async fn notification_follows_the_grant() {
    let fixture = Fixture::new("cli-recipe-notify").await;
    let reader = Reader::open(&fixture).await;
    reader.install("notify-send", r#"echo "$1" >> ~/log"#);
    let [create, line] = Recipe::named(NOTIFY).commands();
    reader.run(&create).await;
    fixture.create_granted_pod("first", "staging").await;
    tokio::join!(reader.run(&line), async {
        reader.wait_for_queued(1).await;
        assert_eq!(reader.log().await, [""; 0]);
        fixture.terminate_pod("first").await;
    });
    let log = reader.log().await;
    assert!(log[0].contains("holds staging until"), "{log:?}");
    fixture.finish().await;
}

#[tokio::test]
async fn newest_run_of_a_cron_job_supersedes_the_waiting_one() {
    let fixture = Fixture::new("cli-recipe-one-waiting").await;
    let reader = Reader::open(&fixture).await;
    let recipe = Recipe::named(ONE_WAITING);
    let ([create], [mut cron_job]) = (recipe.commands(), recipe.manifests());
    reader.run(&create).await;
    // The shared control plane has no admission policies, and the test starts the runs.
    cron_job["spec"]["suspend"] = true.into();
    let job = &mut cron_job["spec"]["jobTemplate"];
    job["metadata"]["labels"] = json!({"sluice.dev/managed": "true"});
    job["spec"]["suspend"] = true.into();
    fixture.apply_json(cron_job).await;
    let run = |name: &str| fixture.run_kubectl(&format!("create job {name} --from=cronjob/sync"));
    run("first");
    fixture.wait_for_lock_holders("sync", ["first"]).await;
    run("second");
    let is_waiting = async || fixture.run_sluice("queue lock/sync").contains("second");
    fixture.wait_for("the second run to wait", is_waiting).await;
    run("third");
    reader
        .run("kubectl wait job/second --for=condition=Failed")
        .await;
    assert!(fixture.run_sluice("queue lock/sync").contains("third"));
    fixture.run_kubectl("delete cronjob/sync");
    fixture.finish().await;
}
