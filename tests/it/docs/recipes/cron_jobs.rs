//! Tests the recipe that lets one run of a CronJob wait.

use serde_json::json;

use super::reader::{Reader, Recipe};
use crate::support::Fixture;

#[tokio::test]
async fn newest_run_of_a_cron_job_supersedes_the_waiting_one() {
    let fixture = Fixture::new("cli-recipe-one-waiting").await;
    let reader = Reader::open(&fixture).await;
    let recipe = Recipe::on_page("docs/workloads.md", "CronJobs");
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
