//! Runs the commands and applies the manifests in docs/recipes.md, and checks that they behave as
//! documented. `python/tests/test_example.py` runs the page's Python blocks.

mod deployments;
mod jobs;
mod locks;
mod pods;
mod reader;
mod schedules;

use sluice::api::names;

pub(super) use self::jobs::NEED_JOBS;
use self::reader::{PAGE, Reader, Recipe};
use crate::support::{Fixture, read_repository_file};

/// The headings of the recipes that have a dedicated test.
const DEDICATED: [&str; 11] = [
    deployments::FREEZE,
    schedules::MAXIMUM,
    schedules::NIGHT,
    schedules::NOTIFY,
    schedules::ONE_WAITING,
    jobs::URGENT,
    jobs::CANCEL,
    locks::MIGRATE,
    locks::SKIP,
    pods::PACE,
    pods::PRIORITY,
];
/// The headings of the recipes that `tests/e2e/test_startup.py` runs on real nodes.
const ON_REAL_NODES: [&str; 2] = [
    "Protect a database from a mass restart",
    "Limit an operator's backup Jobs",
];
const PER_CUSTOMER: &str = "Limit each customer, branch or tag separately";
/// The pod of the CronJob, as the page names it.
const REPORT: &str = "shop-report-x7k2p";
/// Command prefixes and their expected output. The mock programs print their fencing tokens.
const PRINTED: [(&str, &str); 4] = [
    ("sluice lock shop", "shop="),
    ("sluice holders", REPORT),
    ("sluice run --slots", "exports:acme="),
    ("sluice run --kubeconfig", "ansys="),
];

#[tokio::test]
async fn remaining_recipes_work_as_documented() {
    let fixture = Fixture::new("cli-recipes").await;
    let reader = Reader::open(&fixture).await;
    for program in ["helm", "export-reports", "simulate"] {
        reader.install(program, "echo $SLUICE_TOKENS $SLUICE_LOCK_TOKENS");
    }
    for team in ["team-a", "team-b"] {
        let create = format!("kubectl create namespace {team}");
        reader.run(&create).await;
    }
    let [cron_job] = Recipe::named("Keep a CronJob and a deployment from overlapping").manifests();
    assert!(fixture.may_create(cron_job.clone()).await);
    let metadata = &cron_job["spec"]["jobTemplate"]["spec"]["template"]["metadata"];
    let locks = metadata["annotations"][names::LOCKS].as_str().unwrap();

    let page = read_repository_file(PAGE);
    let headings = page.lines().filter_map(|it| it.strip_prefix("## "));
    let remaining = headings.filter(|it| !DEDICATED.contains(it) && !ON_REAL_NODES.contains(it));
    let mut checked = 0;
    let mut lines: Vec<String> = remaining.flat_map(|it| Recipe::named(it).lines()).collect();
    // The last recipe removes the default kubeconfig.
    let last = lines.pop().unwrap();
    lines.extend(Recipe::on_page("docs/workers.md", PER_CUSTOMER).lines());
    lines.extend(Recipe::on_page("docs/runbook.md", "A lock is stuck").lines());
    for line in lines.into_iter().chain([last]) {
        if line.starts_with("sluice holders") || line.starts_with("sluice release") {
            fixture.pod(REPORT).locks(locks).create().await;
            fixture.wait_for_running(REPORT).await;
        } else if line.contains("--kubeconfig") {
            // Without a default kubeconfig, the command can succeed only by using the option.
            reader.run("mv ~/config ~/licences.yaml").await;
        }
        let printed = reader.run(&line).await;
        if line.contains(REPORT) {
            fixture.wait_for_lock_holders("shop", []).await;
        }
        for (_, expected) in PRINTED.iter().filter(|it| line.starts_with(it.0)) {
            assert!(printed.contains(expected), "{line}: {printed}");
            checked += 1;
        }
    }
    assert_eq!(checked, PRINTED.len());
    let limit = fixture.get_limit("matlab").await;
    assert_eq!(limit.spec()["sharing"], "Fair");
    assert_eq!(limit.spec()["allowedNamespaces"]["from"], "Selector");
    fixture.finish().await;
}
