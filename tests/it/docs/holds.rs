//! Runs the commands for holds in docs/scripts.md, and checks that they behave as documented.

use crate::cli::hold::assert_ends_in_hours;
use crate::support::{Fixture, Shell, commands_under, read_page};

const PAGE: &str = "docs/scripts.md";
/// The random name of the first hold, as the page shows it.
const EXAMPLE: &str = "hold-7xk2p";

#[tokio::test]
async fn examples_work_as_documented() {
    let fixture = Fixture::new("cli-holds-page").await;
    let shell = Shell::open(fixture.plane(), fixture.namespace()).await;
    let commands = commands_under(PAGE, "Hold slots without a process");
    let [create, hold, holders, extend, release] = commands.try_into().unwrap();

    shell.run(&create).await;
    let printed = shell.run(&hold).await;
    let (claim, rest) = printed.split_once(' ').unwrap();
    let name = claim.strip_prefix("claim/").unwrap();
    assert!(
        rest.starts_with("holds staging (amber) until "),
        "{printed}"
    );
    assert_ends_in_hours(&fixture, name, 4).await;

    let printed = shell.run(&holders).await;
    assert!(
        printed.contains(name) && printed.contains("demo"),
        "{printed}"
    );
    shell.run(&extend.replace(EXAMPLE, name)).await;
    assert_ends_in_hours(&fixture, name, 6).await;
    shell.run(&release.replace(EXAMPLE, name)).await;
    fixture.wait_for_holders("staging", []).await;

    // Each job of the pipeline is a separate shell.
    shell.run("sluice create lock/production").await;
    let page = read_page(PAGE);
    let jobs = page
        .blocks("sh")
        .filter(|block| block.contains("$PIPELINE"));
    let [first, second, last] = Vec::from_iter(jobs.map(str::trim_end)).try_into().unwrap();
    let job = async |script: &str| shell.run(&format!("PIPELINE=4711\n{script}")).await;
    job(first).await;
    fixture
        .wait_for_lock_holders("production", ["ci-4711"])
        .await;
    assert!(job(second).await.contains(" token production="));
    assert_ends_in_hours(&fixture, "ci-4711", 1).await;
    job(last).await;
    fixture.wait_for_lock_holders("production", []).await;
    assert_eq!(job(&format!("({second}); echo $?")).await, "122\n");
    fixture.run_kubectl("delete slotclaim ci-4711 --ignore-not-found");
    job(last).await;
    fixture.finish().await;
}
