//! Uninstalls the release while pods are holding and waiting, and reinstalls it while they are
//! running.

use crate::chart::running_release::{HIGH_UNGATE_LIMIT, RunningRelease};

mod long {
    use super::*;

    #[tokio::test]
    async fn reinstall_counts_pods_ungated_by_uninstall() {
        let mut release = RunningRelease::cluster_wide(1, &[HIGH_UNGATE_LIMIT]).await;
        release.fixture.create_ready_limit("gpu", 1).await;
        let create_pod = async |release: &RunningRelease, name: &str| {
            release
                .fixture
                .pod(name)
                .ungated()
                .slots("gpu")
                .create()
                .await;
        };
        create_pod(&release, "first").await;
        release.fixture.wait_for_granted("first").await;
        create_pod(&release, "second").await;
        release.fixture.wait_for_queue_length("gpu", 1).await;

        // `cleanup.ungateOnUninstall` ungates every pod. The limit is retained with its leases.
        let opened_from = release.fixture.get_history().await.revision();
        release.uninstall(true).await;
        release.fixture.wait_for_running("second").await;

        release.reinstall(&[]).await;
        release
            .fixture
            .wait_for_holders("gpu", ["first", "second"])
            .await;
        release
            .fixture
            .wait_for_limit("gpu", "over-committed", |it| {
                it.true_condition_reason("OverCommitted") == Some("HoldersKept")
            })
            .await;
        create_pod(&release, "third").await;
        release.fixture.wait_for_queue_length("gpu", 1).await;
        release.fixture.terminate_pod("first").await;
        release.fixture.wait_for_holders("gpu", ["second"]).await;
        release.fixture.assert_gated("third").await;
        release.fixture.terminate_pod("second").await;
        release.fixture.wait_for_granted("third").await;
        release.check_invariants(opened_from).await;
    }
}
