//! Tests API server outages and latency: grants resume within seconds of recovery, holders have time
//! to renew, and slow responses do not cause a leader change.

use std::time::{Duration, Instant};

use k8s_openapi::api::coordination::v1::Lease;
use kube::Api;
use sluice::api::ClaimPhase;

use crate::support::{Fixture, FixtureBuilder, Link, PodFacts as _, Proxy};

/// Duration of the outage or slowdown in seconds, unless [`OUTAGE`] is set.
const OUTAGE_SECONDS: u64 = 25;
/// Environment variable that overrides the duration, as in `SLUICE_OUTAGE=120`.
const OUTAGE: &str = "SLUICE_OUTAGE";
/// Deadline for the next grant after the server recovers, in seconds.
const RECOVERY_SECONDS: u64 = 5;
/// The controller's connect timeout. A connection that it opened just before a silent outage ended hangs for that long.
const CONNECT_SECONDS: u64 = 4;
/// A silent outage that ends before the timeout of a Lease request, so that no connection attempt fails.
const BRIEF: Duration = Duration::from_secs(5);

fn outage_duration() -> Duration {
    let seconds = std::env::var(OUTAGE).map_or(OUTAGE_SECONDS, |text| text.parse().unwrap());
    Duration::from_secs(seconds)
}

/// Starts controllers that reach the API server through `proxy`, and creates a one-slot limit that `a` holds and `b` is
/// waiting for.
async fn start_behind(proxy: &Proxy, fixture: &Fixture, controllers: usize) {
    fixture.connect_through(proxy);
    for _ in 0..controllers {
        fixture.start_controller();
    }
    fixture.wait_for_controllers().await;
    fixture.create_holder_and_waiter().await;
}

/// Simulates an outage during which `a` terminates. The next grant must follow soon after the server recovers.
async fn recovers_from(builder: FixtureBuilder, controllers: usize, link: Link, outage: Duration) {
    let fixture = builder.controllers(0).start().await;
    let proxy = Proxy::to_server(&fixture);
    start_behind(&proxy, &fixture, controllers).await;
    proxy.set(link);
    fixture.terminate_pod("a").await;
    // The length of the outage is part of the test, so this sleep waits for no condition.
    tokio::time::sleep(outage).await;
    assert!(fixture.get_pod("b").await.is_gated());
    proxy.set(Link::Healthy);
    let recovered = Instant::now();
    let seconds = match link {
        Link::Blackholed => RECOVERY_SECONDS + CONNECT_SECONDS,
        _ => RECOVERY_SECONDS,
    };
    fixture
        .wait_at_most(Duration::from_secs(seconds), "the next grant", async || {
            !fixture.get_pod("b").await.is_gated()
        })
        .await;
    let took = recovered.elapsed().as_secs_f64();
    eprintln!("{link:?}, {controllers} controllers: {took:.1} s");
    // A leader exits only if another controller has taken over in the meantime. Nothing else makes a controller exit.
    assert!(
        fixture.exited_controllers() < controllers,
        "all controllers exited during the outage"
    );
    fixture.finish().await;
}

mod timed {
    use super::*;
    use crate::support::machine;

    #[tokio::test]
    async fn grants_resume_within_seconds_of_recovery() {
        let _machine = machine::share().await;
        futures::join!(
            recovers_from(Fixture::builder("away"), 1, Link::Reset, outage_duration()),
            recovers_from(
                Fixture::builder("away-elects").leader_election(),
                2,
                Link::Reset,
                outage_duration()
            ),
            recovers_from(
                Fixture::builder("away-dead").leader_election(),
                2,
                Link::Blackholed,
                outage_duration()
            ),
            recovers_from(
                Fixture::builder("away-brief").leader_election(),
                1,
                Link::Blackholed,
                BRIEF
            ),
        );
    }

    #[tokio::test]
    async fn silent_watches_resume_although_no_request_fails() {
        let _machine = machine::share().await;
        let fixture = Fixture::builder("silent").controllers(0).start().await;
        let proxy = Proxy::to_server(&fixture);
        start_behind(&proxy, &fixture, 1).await;
        proxy.drop_connections().await;
        fixture.terminate_pod("a").await;
        let is_granted = async || !fixture.get_pod("b").await.is_gated();
        fixture
            .wait_at_most(Duration::from_secs(20), "the next grant", is_granted)
            .await;
        fixture.finish().await;
    }
}

mod long {
    use super::*;

    mod timed {
        use super::*;
        use crate::support::machine;

        #[tokio::test]
        async fn leadership_is_stable_under_slow_responses() {
            let _machine = machine::share().await;
            let fixture = Fixture::builder("slow")
                .leader_election()
                .controllers(0)
                .start()
                .await;
            let proxy = Proxy::to_server(&fixture);
            start_behind(&proxy, &fixture, 2).await;
            let leases: Api<Lease> = fixture.api();
            let holder = async || {
                let spec = leases.get("sluice-controller").await.unwrap().spec.unwrap();
                (spec.holder_identity, spec.lease_transitions)
            };
            let before = holder().await;
            proxy.set(Link::Slow);
            let end = Instant::now() + outage_duration();
            fixture.terminate_pod("a").await;
            let slow = Instant::now();
            fixture.wait_for_granted("b").await;
            eprintln!(
                "a grant while responses are slow: {:.1} s",
                slow.elapsed().as_secs_f64()
            );
            while Instant::now() < end {
                assert_eq!(holder().await, before);
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            proxy.set(Link::Healthy);
            assert!(!fixture.has_crashed());
            fixture.finish().await;
        }

        #[tokio::test]
        async fn reelected_leader_leaves_holders_time_to_renew() {
            let _machine = machine::share().await;
            let builder = Fixture::builder("away-renews").leader_election();
            let fixture = builder.controllers(0).start().await;
            let proxy = Proxy::to_server(&fixture);
            start_behind(&proxy, &fixture, 1).await;
            fixture.create_ready_limit("db", 2).await;
            for name in ["alive", "dead"] {
                let claim = fixture.claim(name).slots("db", 1).short_lease();
                claim.create().await;
                fixture.wait_for_claim_granted(name).await;
            }
            proxy.set(Link::Reset);
            fixture.terminate_pod("a").await;
            // Both leases of 15 s elapse during the outage, so this sleep waits for no condition.
            tokio::time::sleep(Duration::from_secs(OUTAGE_SECONDS)).await;
            proxy.set(Link::Healthy);
            fixture.wait_for_granted("b").await;
            assert!(fixture.renew_claim("alive", 1).await, "it was revoked");
            fixture
                .wait_for_claim_phase("dead", ClaimPhase::Revoked)
                .await;
            fixture.finish().await;
        }
    }
}
