//! Tests rate allotments: a client that uses a rate limit frequently holds a share of the rate and
//! meters its usage locally.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use serde_json::json;
use sluice::api::names;
use sluice::client::Client;

use super::stage::{Repeated, client, finish_empty};
use crate::support::Fixture;

/// Slots of the limit, and how many of them come back in a second.
const RATE: u32 = 100;

/// Starts tasks that take from the rate all the time.
fn takers(client: &Client, tasks: usize) -> Repeated {
    let client = client.clone();
    Repeated::start(tasks, move || {
        let take = client.rate_limit("api").acquire();
        async {
            take.await.unwrap();
        }
    })
}

/// Checks that in no period more is taken than all slots and those that came back in it. A task notes its take a moment
/// later.
fn within_the_rate(mut takes: Vec<Instant>) {
    takes.sort();
    for (first, from) in takes.iter().enumerate() {
        for (later, to) in takes.iter().enumerate().skip(first) {
            let taken = later - first + 1;
            let time = to.duration_since(*from) + Duration::from_millis(200);
            let most = f64::from(RATE) * (1.0 + time.as_secs_f64());
            assert!(taken as f64 <= most, "{taken} taken within {time:?}");
        }
    }
}

async fn fixture(name: &str) -> Fixture {
    let fixture = Fixture::new(name).await;
    let spec = json!({"slots": RATE, "decay": {"slots": RATE, "perSeconds": 1}});
    fixture.limit_with("api", spec).await;
    fixture
}

#[tokio::test(flavor = "multi_thread")]
async fn programs_take_the_whole_rate_and_no_more() {
    let fixture = fixture("rate-parts").await;
    let (here, there) = (client(&fixture).await, client(&fixture).await);
    let (one, two) = (takers(&here, 4), takers(&there, 4));
    one.goes_on(&fixture, 300).await;
    two.goes_on(&fixture, 100).await;
    let leases = fixture.limit_now("api").await.status()["leases"].clone();
    let has_part = |lease: &serde_json::Value| lease["comesBack"]["slots"].is_u64();
    assert!(leases.as_array().unwrap().iter().all(has_part), "{leases}");
    let (before, begun) = (one.count() + two.count(), Instant::now());
    let known = fixture.all_claims().await.len();
    one.goes_on(&fixture, 300).await;
    let taken = one.count() + two.count() - before;
    let share = taken as f64 / (f64::from(RATE) * begun.elapsed().as_secs_f64());
    assert!(share > 0.8, "{share}");
    assert!(
        fixture.all_claims().await.len() < known + 30,
        "no claim for each take"
    );
    let mut takes = one.stop().await;
    takes.extend(two.stop().await);
    within_the_rate(takes);
    drop((here, there));
    finish_empty(fixture, "api").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pod_gets_its_part_of_a_rate_and_a_new_rate_holds_soon() {
    let fixture = fixture("rate-pod").await;
    let client = client(&fixture).await;
    let takers = takers(&client, 8);
    takers.goes_on(&fixture, 200).await;
    let begun = Instant::now();
    let pod = fixture.pod("one").annotation(names::RATE_LIMITS, "api=3");
    pod.create().await;
    fixture.granted("one").await;
    assert!(begun.elapsed().as_secs() < 5, "{:?}", begun.elapsed());
    let slower = json!({"decay": {"slots": 20, "perSeconds": 1}});
    fixture.edit_limit("api", slower).await;
    let all_know = async || {
        let leases = fixture.limit_now("api").await.status()["leases"].clone();
        let knows = |lease: &serde_json::Value| lease["comesBack"]["slots"].as_u64() < Some(20);
        leases
            .as_array()
            .is_none_or(|leases| leases.iter().all(knows))
    };
    fixture
        .eventually("no part of the former rate", all_know)
        .await;
    let (before, begun) = (takers.count(), Instant::now());
    takers.goes_on(&fixture, 60).await;
    let most = f64::from(RATE) + 20.0 * begun.elapsed().as_secs_f64();
    assert!((takers.count() - before) as f64 <= most);
    takers.stop().await;
    drop(client);
    finish_empty(fixture, "api").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_rates_in_one_call_are_served_from_parts() {
    let fixture = fixture("rate-two").await;
    let tokens = json!({"slots": 100_000, "decay": {"slots": 100_000, "perSeconds": 1}});
    fixture.limit_with("tokens", tokens).await;
    let (here, there) = (client(&fixture).await, client(&fixture).await);
    let callers = [&here, &there].map(|client| {
        let client = client.clone();
        Repeated::start(4, move || {
            let take = client.rate_limit("api").slots("tokens", 700).acquire();
            async { take.await.unwrap() }
        })
    });
    for program in &callers {
        program.goes_on(&fixture, 200).await;
    }
    let claims = fixture.all_claims().await;
    let parts = claims.iter().filter(|claim| claim.spec.reusable);
    let limits: BTreeSet<&str> = parts.map(|it| it.spec.slots[0].limit.as_str()).collect();
    assert_eq!(limits, ["api", "tokens"].into());
    let mut takes = Vec::new();
    for program in callers {
        takes.extend(program.stop().await);
    }
    within_the_rate(takes);
    drop((here, there));
    finish_empty(fixture, "api").await;
}
