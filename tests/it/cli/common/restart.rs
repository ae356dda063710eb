//! Runs the commands that acquire slots while the API server restarts. It first closes connections,
//! and then denies requests until it has loaded its roles.
//!
//! `tests/sdk-sim/tests/requests/restart.rs` checks the timing in virtual time.

use std::time::Duration;

use futures::future::join_all;

use crate::cli::http_proxy::{HttpProxy, Restart};
use crate::support::{Fixture, Output, run_async};

/// Returns the result of a command during this restart.
async fn run_during(fixture: &Fixture, restart: Restart, line: &str) -> Output {
    let proxy = HttpProxy::start(fixture);
    proxy.faults().restart = Some(restart);
    run_async(proxy.sluice(fixture, line)).await
}

#[tokio::test]
async fn commands_outlast_the_denials_of_a_starting_server() {
    let fixture = Fixture::with_limit("cli-restart", "db", 9).await;
    fixture.create_family("gpu", 1).await;
    let parent = std::process::id();
    let lines = [
        "run --slots db -- true",
        "lock a --create -- true",
        &format!("acquire --slots db --parent {parent} --on-loss nothing"),
        "hold db --for 1h",
        "hold lock/b --create --for 1h",
    ];

    // A hold gives up its first, optional read during the refusals.
    let restart = Restart::new(Duration::from_secs(3), Duration::from_secs(3));
    let check = async |line: &str| {
        let Output { code, stderr, .. } = run_during(&fixture, restart, line).await;
        assert_eq!(code, Some(0), "{line}: {stderr}");
    };
    join_all(lines.map(check)).await;
    check("run --slots gpu --worker a -- true").await;

    for claim in fixture.list_claims().await {
        let line = format!("release claim/{}", claim.metadata.name.unwrap());
        run_async(fixture.sluice_command(&line)).await;
    }
    fixture.finish().await;
}

#[tokio::test]
async fn lasting_denial_after_a_failed_request_is_a_missing_permission() {
    let fixture = Fixture::with_limit("cli-restart-denied", "db", 1).await;
    let restart = Restart::new(Duration::ZERO, Duration::from_secs(3_600));
    let check = async |line: &str| {
        let Output { code, stderr, .. } = run_during(&fixture, restart, line).await;
        assert_eq!(code, Some(123), "{line}: {stderr}");
    };
    let lines = [
        "run --slots db --timeout 5s -- true",
        "run --slots db --worker a --timeout 5s -- true",
        "run --slots db --if-unavailable proceed -- true",
        "hold db --for 1h",
        "hold db --for 1h --timeout 5s",
    ];
    join_all(lines.map(check)).await;
    fixture.finish().await;
}
