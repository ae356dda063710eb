//! Tests API server outages and latency: grants resume within seconds of recovery, and slow
//! responses do not cause a leader change.

use std::time::{Duration, Instant};

use k8s_openapi::api::coordination::v1::Lease;
use kube::Api;

use crate::support::{Fixture, FixtureBuilder, Link, PodFacts as _, Proxy};

/// How long the server is away or slow, in seconds, unless [`OUTAGE`] is set.
const TROUBLE_SECONDS: u64 = 25;
/// The environment variable for another number, as in `SLUICE_OUTAGE=120`.
const OUTAGE: &str = "SLUICE_OUTAGE";
/// How soon after the server's return the next grant comes, in seconds.
const BACK_SECONDS: u64 = 5;
/// The controller's connect timeout. A connection that it opened just before a silent outage ended hangs for that long.
const CONNECT_SECONDS: u64 = 4;
/// A silent outage that ends before the timeout of a Lease request, so that no connection attempt fails.
const BRIEF: Duration = Duration::from_secs(5);

fn trouble() -> Duration {
    let seconds = std::env::var(OUTAGE).map_or(TROUBLE_SECONDS, |text| text.parse().unwrap());
    Duration::from_secs(seconds)
}

/// Starts controllers that reach the API server through `proxy`, and creates a limit of one slot that `a` holds and `b`
/// waits for.
async fn behind(proxy: &Proxy, fixture: &Fixture, controllers: usize) {
    fixture.connect_through(proxy);
    for _ in 0..controllers {
        fixture.start_controller();
    }
    fixture.ready().await;
    fixture.one_runs_one_waits().await;
}

/// Takes the server away in this way while `a` ends. The next grant has to come soon after the server's return.
async fn away(plan: FixtureBuilder, controllers: usize, wire: Link, outage: Duration) {
    let fixture = plan.controllers(0).start().await;
    let proxy = Proxy::to_server(&fixture);
    behind(&proxy, &fixture, controllers).await;
    proxy.set(wire);
    fixture.end("a").await;
    // The length of the outage is part of the test, so this sleep waits for no condition.
    tokio::time::sleep(outage).await;
    assert!(fixture.get("b").await.is_gated());
    let alone = super::SECONDS_COUNT.lock().await;
    proxy.set(Link::Healthy);
    let back = Instant::now();
    let seconds = match wire {
        Link::Blackholed => BACK_SECONDS + CONNECT_SECONDS,
        _ => BACK_SECONDS,
    };
    fixture
        .within(seconds, "the next grant", async || {
            !fixture.get("b").await.is_gated()
        })
        .await;
    let took = back.elapsed().as_secs_f64();
    drop(alone);
    eprintln!("{wire:?}, {controllers} controllers: {took:.1} s");
    // A leader ends if another one has taken its place meanwhile. Nothing else ends a controller.
    assert!(
        fixture.exited_controllers() < controllers,
        "no controller ends with the API server"
    );
    fixture.finish().await;
}

#[tokio::test]
async fn grants_go_on_within_seconds_of_the_servers_return() {
    futures::join!(
        away(Fixture::builder("away"), 1, Link::Reset, trouble()),
        away(
            Fixture::builder("away-elects").leader_election(),
            2,
            Link::Reset,
            trouble()
        ),
        away(
            Fixture::builder("away-dead").leader_election(),
            2,
            Link::Blackholed,
            trouble()
        ),
        away(
            Fixture::builder("away-brief").leader_election(),
            1,
            Link::Blackholed,
            BRIEF
        ),
    );
}

#[tokio::test]
async fn leadership_stays_while_every_answer_takes_three_seconds() {
    let fixture = Fixture::builder("slow")
        .leader_election()
        .controllers(0)
        .start()
        .await;
    let proxy = Proxy::to_server(&fixture);
    behind(&proxy, &fixture, 2).await;
    let leases: Api<Lease> = fixture.api();
    let holder = async || {
        let spec = leases.get("sluice-controller").await.unwrap().spec.unwrap();
        (spec.holder_identity, spec.lease_transitions)
    };
    let before = holder().await;
    proxy.set(Link::Slow);
    let end = Instant::now() + trouble();
    fixture.end("a").await;
    let slow = Instant::now();
    fixture.granted("b").await;
    eprintln!(
        "a grant while answers are slow: {:.1} s",
        slow.elapsed().as_secs_f64()
    );
    while Instant::now() < end {
        assert_eq!(holder().await, before);
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    proxy.set(Link::Healthy);
    assert!(!fixture.crashed());
    fixture.finish().await;
}
