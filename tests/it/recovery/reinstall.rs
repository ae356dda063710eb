//! Uninstalls the release while pods are holding and waiting, and reinstalls it while they are
//! running.

use crate::chart::running_release::RunningRelease;

mod long {
    use super::*;

    #[tokio::test]
    async fn reinstall_counts_pods_ungated_by_uninstall() {
        let mut release = RunningRelease::cluster_wide(1, &[]).await;
        release.fixture.limit("gpu", 1).await;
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
        release.fixture.granted("first").await;
        create_pod(&release, "second").await;
        release.fixture.waiting("gpu", 1).await;

        // `cleanup.ungateOnUninstall` ungates every pod. The limit is retained with its leases.
        let opened_from = release.fixture.history().await.revision();
        release.uninstall(true).await;
        release.fixture.running("second").await;

        release.reinstall(&[]).await;
        release.fixture.holders("gpu", ["first", "second"]).await;
        release
            .fixture
            .limit_is("gpu", "over-committed", |it| {
                it.holds("OverCommitted") == Some("HoldersKept")
            })
            .await;
        create_pod(&release, "third").await;
        release.fixture.waiting("gpu", 1).await;
        release.fixture.end("first").await;
        release.fixture.holders("gpu", ["second"]).await;
        release.fixture.is_gated("third").await;
        release.fixture.end("second").await;
        release.fixture.granted("third").await;
        release.check_invariants(opened_from).await;
    }
}
