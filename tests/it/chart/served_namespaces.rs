//! Tests a release whose `controller.namespaces` lists a namespace that is deleted.

use serde_json::json;

use super::helm::{NAMESPACE, RELEASE, chart};
use super::running_release::RunningRelease;
use crate::support::Shell;

#[tokio::test]
async fn deleted_namespace_does_not_stop_the_others() {
    let mut release = RunningRelease::for_namespaces(2, async |_| {}).await;
    let shell = Shell::open(release.fixture.plane(), "default").await;
    let guest = release.fixture.nth_namespace(0);
    let guest_name = guest.namespace().to_owned();
    let owner = release.fixture.nth_namespace(1);
    let shared = json!({"slots": 1, "settleSeconds": 1, "allowedNamespaces": {"from": "All"}});
    owner.create_limit("shared", shared).await;
    let key = format!("{}/shared", owner.namespace());
    guest.pod("guest").ungated().slots(&key).create().await;
    guest.wait_for_running("guest").await;
    owner.pod("first").ungated().slots("shared").create().await;

    // Without its Role, the controller misses the deletion of the holder.
    shell
        .run(&format!("kubectl delete role {RELEASE} -n {guest_name}"))
        .await;
    release.restart_controller().await;
    let owner = release.fixture.nth_namespace(1);
    owner.edit_limit("shared", json!({"slots": 2})).await;
    owner.create_ready_limit("private", 1).await;
    owner
        .pod("private")
        .ungated()
        .slots("private")
        .create()
        .await;
    owner.wait_for_granted("private").await;
    owner.assert_gated("first").await;

    let findings = shell.run("! sluice check").await;
    for report in [findings, release.controller_log()] {
        let names_both = |line: &str| line.contains(&guest_name) && line.contains("permission");
        assert!(report.lines().any(names_both), "{report}");
        assert!(report.contains("--reset-then-reuse-values"), "{report}");
    }

    let why = shell
        .run(&format!("sluice why first -n {}", owner.namespace()))
        .await;
    assert!(
        why.contains("LimitQuarantined") && why.contains(&guest_name),
        "{why}"
    );

    // A finalizer keeps the namespace terminating, and no upgrade can restore a Role in it.
    let patch = format!("kubectl patch namespace {guest_name} --type=merge -p");
    shell
        .run(&format!(
            "{patch} 'metadata: {{finalizers: [example.com/keep]}}'"
        ))
        .await;
    shell
        .run(&format!(
            "kubectl delete namespace {guest_name} --wait=false"
        ))
        .await;
    let findings = shell.run("! sluice check").await;
    assert!(
        findings.contains(&format!("{guest_name} is terminating")),
        "{findings}"
    );
    assert!(
        !findings.contains("--reset-then-reuse-values"),
        "{findings}"
    );
    shell
        .run(&format!("{patch} 'metadata: {{finalizers: null}}'"))
        .await;
    owner.wait_for_holders("shared", ["first"]).await;
    let findings = shell.run("sluice check").await;
    assert!(
        findings.contains(&format!("{guest_name} does not exist")),
        "{findings}"
    );

    release.restart_controller().await;
    let owner = release.fixture.nth_namespace(1);
    owner.pod("second").ungated().slots("shared").create().await;
    owner.wait_for_granted("second").await;
    owner.pod("third").ungated().slots("shared").create().await;
    release.uninstall(true).await;
    release
        .fixture
        .nth_namespace(1)
        .wait_for_running("third")
        .await;
}

mod long {
    use super::*;

    #[tokio::test]
    async fn advised_commands_free_the_holders_of_a_removed_namespace() {
        let mut release = RunningRelease::for_namespaces(2, async |_| {}).await;
        let shell = Shell::open(release.fixture.plane(), "default").await;
        let [guest, owner] = [0, 1].map(|index| release.fixture.nth_namespace(index));
        let [guest_name, owner_name] = [guest, owner].map(|it| it.namespace().to_owned());
        let shared = json!({"slots": 2, "allowedNamespaces": {"from": "All"}});
        owner.create_ready_limit_with("shared", shared).await;
        let key = format!("{owner_name}/shared");
        guest.pod("guest").ungated().slots(&key).create().await;
        guest.wait_for_running("guest").await;
        shell
            .run(&format!(
                "sluice hold -n {guest_name} {key} --for 1h --reason test"
            ))
            .await;
        owner.pod("next").ungated().slots("shared=2").create().await;
        owner.wait_for_queue_length("shared", 1).await;
        let why = format!("sluice why next -n {owner_name}");
        assert!(!shell.run(&why).await.contains("sluice release"));

        let served = format!("controller.namespaces={}", json!([owner_name]));
        release
            .upgrade(&[&served, "crds.install=false"], async |_| {})
            .await;

        let explanation = shell.run(&why).await;
        let findings = shell.run("sluice check || true").await;
        let commands = explanation
            .split('`')
            .filter(|it| it.starts_with("sluice release"));
        for command in commands {
            assert!(findings.contains(command), "{findings}");
            shell.run(command).await;
        }
        release
            .fixture
            .nth_namespace(1)
            .wait_for_granted("next")
            .await;
    }

    #[tokio::test]
    async fn upgrade_repairs_a_recreated_namespace_without_a_restart() {
        let release = RunningRelease::for_namespaces(2, async |_| {}).await;
        let shell = Shell::open(release.fixture.plane(), "default").await;
        let team = &release.fixture;
        let name = team.namespace();
        team.create_ready_limit("gpu", 5).await;
        shell.run(&format!("kubectl delete namespace {name}")).await;
        let has_logged = |text| release.controller_log().contains(text);
        team.wait_for("the deletion", async || has_logged("treating it as empty"))
            .await;

        team.plane().namespace_named(name).await.unwrap();
        team.create_limit("gpu", json!({"slots": 1})).await;
        team.pod("unlabelled").ungated().create().await;
        team.annotate_pod("unlabelled", "sluice.dev/slots", Some("gpu"))
            .await;
        team.pod("waiting").ungated().slots("gpu").create().await;
        team.wait_for("the denial", async || has_logged("restore its Role"))
            .await;

        let repair = [
            "upgrade",
            RELEASE,
            &chart(),
            "-n",
            NAMESPACE,
            "--reset-then-reuse-values",
        ];
        release.helm.run(&repair).await.unwrap();
        team.wait_for_held_and_waiting("gpu", 1, 1).await;
        team.wait_for_holders("gpu", ["unlabelled"]).await;
    }
}
