//! Runs the commands and applies the manifests of the manual's recipes, and checks that they behave
//! as documented. `python/tests/test_example.py` runs the Python recipes, and
//! `tests/e2e/test_startup.py` those with pod rules.

mod cron_jobs;
mod deployments;
mod jobs;
mod locks;
mod pods;
mod reader;

use self::reader::{Reader, Recipe};
use crate::support::Fixture;

/// A mock program that prints its fencing tokens.
const PRINT_TOKENS: &str = "echo $SLUICE_TOKENS";

#[tokio::test]
async fn teams_share_a_limit_and_another_cluster_uses_one() {
    let fixture = Fixture::new("cli-recipe-teams").await;
    let reader = Reader::open(&fixture).await;
    reader.install("simulate", PRINT_TOKENS);
    for team in ["team-a", "team-b"] {
        let create = format!("kubectl create namespace {team}");
        reader.run(&create).await;
    }
    let page = Recipe::on_page("docs/teams.md", "Share a limit between teams");
    let [share, label, bind, create, run] = page.commands();

    for line in [share, label, bind, create] {
        reader.run(&line).await;
    }
    let limit = fixture.get_limit("matlab").await;
    assert_eq!(limit.spec()["sharing"], "Fair");
    assert_eq!(limit.spec()["allowedNamespaces"]["from"], "Selector");

    // Without a default kubeconfig, the command can succeed only by using the option.
    reader.run("mv ~/config ~/licences.yaml").await;
    let printed = reader.run(&run).await;
    assert!(printed.contains("ansys="), "{printed}");
    fixture.finish().await;
}

#[tokio::test]
async fn customer_gets_the_worker_of_the_documented_name() {
    let fixture = Fixture::new("cli-recipe-customer").await;
    let reader = Reader::open(&fixture).await;
    reader.install("export-reports", PRINT_TOKENS);
    let [create, export] = Recipe::on_page("docs/workers.md", "Limit each customer").commands();

    reader.run(&create).await;
    let printed = reader.run(&export).await;
    assert!(printed.contains("exports:big-co-4322f781="), "{printed}");
    fixture.finish().await;
}

#[tokio::test]
async fn runbook_frees_a_stuck_lock_in_both_ways() {
    // The holder, as the page names it.
    const REPORT: &str = "shop-report-x7k2p";
    let fixture = Fixture::new("cli-recipe-stuck").await;
    let reader = Reader::open(&fixture).await;
    let create = "sluice create lock/shop --release-policy Confirmed";
    reader.run(create).await;
    let [holders, delete, release] =
        Recipe::on_page("docs/runbook.md", "A lock is stuck").commands();

    for remedy in [delete, release] {
        fixture.pod(REPORT).locks("shop").create().await;
        fixture.wait_for_running(REPORT).await;
        let printed = reader.run(&holders).await;
        assert!(printed.contains(REPORT), "{printed}");

        reader.run(&remedy).await;
        fixture.wait_for_lock_holders("shop", []).await;
    }
    fixture.finish().await;
}
