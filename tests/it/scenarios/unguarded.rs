//! Tests running without admission policies: the controller reports that they are missing, and
//! quickly finds pods that are running without slots.

use crate::support::Fixture;

#[tokio::test]
async fn missing_policies_are_reported_and_ungated_pods_are_counted() {
    let fixture = Fixture::builder("unguarded").guarded().start().await;
    fixture.create_ready_limit("gpu", 1).await;
    fixture
        .wait_for_limit("gpu", "Unguarded", |it| {
            it.has_condition("Unguarded", ["True", "PoliciesMissing"], "sluice-gate")
        })
        .await;
    // The controller listed all pods at startup. It sweeps again within seconds, not after ten minutes.
    for name in ["one", "two"] {
        fixture.pod(name).slots("gpu").ungated().create().await;
        fixture.wait_for_running(name).await;
        fixture
            .wait_for_limit("gpu", &format!("{name} is counted"), |it| {
                it.holders().contains(name)
            })
            .await;
    }
    // The warning follows a grace period for policies that are still being installed.
    let log = || std::fs::read_to_string(fixture.controllers()[0].log()).unwrap();
    let warning = "admission policies are not in force";
    fixture
        .wait_for("the warning", async || log().contains(warning))
        .await;
    let log = log();
    let is_warning = |line: &&str| line.contains("WARN") && line.contains(warning);
    assert_eq!(log.lines().filter(is_warning).count(), 1, "{log}");
    let (before, _) = log.split_once(warning).unwrap();
    assert!(before.contains("waiting for admission policies"), "{log}");
    fixture.finish().await;
}
