//! Uninstalls the release while pods are holding and waiting, and reinstalls it while they are
//! running.

use crate::chart::site::Site;

#[tokio::test]
async fn pods_let_go_by_an_uninstall_are_counted_after_the_next_install() {
    let mut site = Site::cluster_wide(1, &[]).await;
    site.fixture.limit("gpu", 1).await;
    let ask = async |site: &Site, name: &str| {
        site.fixture.pod(name).ungated().slots("gpu").create().await;
    };
    ask(&site, "first").await;
    site.fixture.granted("first").await;
    ask(&site, "second").await;
    site.fixture.waiting("gpu", 1).await;

    // `cleanup.ungateOnUninstall`: no pod is left behind a gate, and the limit is kept with its leases.
    let opened_from = site.fixture.history().await.revision();
    site.uninstall(true).await;
    site.fixture.running("second").await;

    site.install_again(&[]).await;
    site.fixture.holders("gpu", ["first", "second"]).await;
    site.fixture
        .limit_is("gpu", "over-committed", |it| {
            it.holds("OverCommitted") == Some("HoldersKept")
        })
        .await;
    ask(&site, "third").await;
    site.fixture.waiting("gpu", 1).await;
    site.fixture.end("first").await;
    site.fixture.holders("gpu", ["second"]).await;
    site.fixture.is_gated("third").await;
    site.fixture.end("second").await;
    site.fixture.granted("third").await;
    site.prove(opened_from).await;
}
