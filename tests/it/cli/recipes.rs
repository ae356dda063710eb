//! Runs the commands in docs/recipes.md verbatim, and checks that each succeeds and behaves as
//! documented.

use serde_json::Value;
use sluice::api::names;
use sluice::client::OnDemandLock;

use crate::support::{Shell, World, commands, text_of};

const PAGE: &str = "docs/recipes.md";
/// The pod of the CronJob, as the page names it.
const REPORT: &str = "shop-report-x7k2p";
/// What some commands print. Programs print which tokens they got.
const PRINTED: [(&str, &str); 5] = [
    ("sluice lock shop", "shop="),
    ("sluice holders", REPORT),
    ("sluice lock --create", "sha256:"),
    ("sluice run --slots", "exports:acme="),
    ("sluice run --kubeconfig", "matlab="),
];

/// The only manifest of the page.
fn cron_job() -> Value {
    let page = text_of(PAGE);
    let (_, manifest) = page.split_once("```yaml\n").unwrap();
    serde_yaml::from_str(manifest.split("```").next().unwrap()).unwrap()
}

#[tokio::test]
async fn the_recipes_are_typed_as_they_stand() {
    let world = World::new("cli-recipes").await;
    let shell = Shell::open(world.plane(), world.namespace()).await;
    for program in ["helm", "deploy-preview", "export-reports", "simulate"] {
        shell.install(program, "echo $SLUICE_TOKENS $SLUICE_LOCK_TOKENS");
    }
    for team in ["team-a", "team-b"] {
        shell.run(&format!("kubectl create namespace {team}")).await;
    }
    let cron_job = cron_job();
    assert!(world.may_create(cron_job.clone()).await);
    let template = &cron_job["spec"]["jobTemplate"]["spec"]["template"];
    let locks = template["metadata"]["annotations"][names::LOCKS].as_str();

    let mut seen = 0;
    for line in commands(PAGE) {
        if line.starts_with("sluice holders") || line.starts_with("sluice release") {
            world.pod(REPORT).locks(locks.unwrap()).create().await;
            world.running(REPORT).await;
        } else if line.contains("--kubeconfig") {
            // There is no other one any more.
            shell.run("mv ~/config ~/licences.yaml").await;
        }
        let printed = shell.run(&format!("BRANCH=feature/ABC_12; {line}")).await;
        if line.contains(REPORT) {
            world.lock_holders("shop", []).await;
        }
        for (_, said) in PRINTED.iter().filter(|it| line.starts_with(it.0)) {
            assert!(printed.contains(said), "{line}: {printed}");
            seen += 1;
        }
    }
    assert_eq!(seen, PRINTED.len());
    let branch = OnDemandLock::new("deploy-feature/ABC_12").key().unwrap();
    let branch = world.lock_now(&branch.replace(':', "--")).await;
    assert_eq!(branch.spec()["idleSeconds"], 3_600);
    let limit = world.limit_now("matlab").await;
    assert_eq!(limit.spec()["sharing"], "Fair");
    assert_eq!(limit.spec()["allowedNamespaces"]["from"], "Selector");
    world.finish().await;
}
