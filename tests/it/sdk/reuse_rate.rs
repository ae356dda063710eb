//! Tests rate allotments: a client that uses a rate limit frequently holds a share of the rate and
//! meters its usage locally.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use serde_json::json;
use sluice::api::{ClaimPhase, names};
use sluice::client::Client;

use super::helpers::{LoopingTasks, client, finish_empty};
use crate::support::Fixture;

/// The limit's burst size, and its refill per second.
const RATE: u32 = 100;

/// Starts tasks that consume the rate limit continuously.
fn consumers(client: &Client, tasks: usize) -> LoopingTasks {
    let client = client.clone();
    LoopingTasks::start(tasks, move || {
        let acquisition = client.rate_limit("api").acquire();
        async {
            acquisition.await.unwrap();
        }
    })
}

/// Checks that no period consumes more than the burst plus the refill during that period. Tasks record each acquisition
/// slightly late.
fn assert_within_rate(mut acquisitions: Vec<Instant>) {
    acquisitions.sort();
    for (first, from) in acquisitions.iter().enumerate() {
        for (later, to) in acquisitions.iter().enumerate().skip(first) {
            let taken = later - first + 1;
            let time = to.duration_since(*from) + Duration::from_millis(200);
            let allowed = f64::from(RATE) * (1.0 + time.as_secs_f64());
            assert!(taken as f64 <= allowed, "{taken} taken within {time:?}");
        }
    }
}

async fn fixture(name: &str) -> Fixture {
    let fixture = Fixture::new(name).await;
    let spec = json!({"slots": RATE, "decay": {"slots": RATE, "perSeconds": 1}});
    fixture.create_limit("api", spec).await;
    fixture
}

/// Drops the clients once they have released their takes. A take whose create was hedged retains
/// its claim for 10 s, and a client that is dropped earlier leaves that claim to the controller.
async fn finish(fixture: Fixture, clients: Vec<Client>) {
    let are_released = async || {
        let claims = fixture.list_claims().await;
        let mut statuses = claims.into_iter().filter_map(|it| it.status);
        // Unlike an allotment, a take does not expire.
        !statuses.any(|it| it.phase == ClaimPhase::Granted && it.expires_at.is_none())
    };
    fixture
        .wait_for("all takes to be released", are_released)
        .await;
    drop(clients);
    finish_empty(fixture, "api").await;
}

mod long {
    use super::*;

    mod timed {
        use super::*;
        use crate::support::machine;

        #[tokio::test(flavor = "multi_thread")]
        async fn allotments_yield_to_pods_and_follow_rate_changes() {
            let _machine = machine::reserve().await;
            let fixture = fixture("rate-pod").await;
            let client = client(&fixture).await;
            let consumers = consumers(&client, 8);
            consumers.wait_for_progress(&fixture, 200).await;
            let started = Instant::now();
            let pod = fixture.pod("one").annotation(names::RATE_LIMITS, "api=3");
            pod.create().await;
            fixture.wait_for_granted("one").await;
            assert!(started.elapsed().as_secs() < 5, "{:?}", started.elapsed());
            let slower = json!({"decay": {"slots": 20, "perSeconds": 1}});
            fixture.edit_limit("api", slower).await;
            let all_updated = async || {
                let leases = fixture.get_limit("api").await.status()["leases"].clone();
                let is_updated =
                    |lease: &serde_json::Value| lease["comesBack"]["slots"].as_u64() < Some(20);
                leases
                    .as_array()
                    .is_none_or(|leases| leases.iter().all(is_updated))
            };
            fixture
                .wait_for("all allotments to follow the new rate", all_updated)
                .await;
            let (before, started) = (consumers.count(), Instant::now());
            consumers.wait_for_progress(&fixture, 60).await;
            let allowed = f64::from(RATE) + 20.0 * started.elapsed().as_secs_f64();
            assert!((consumers.count() - before) as f64 <= allowed);
            consumers.stop().await;
            finish(fixture, vec![client]).await;
        }

        #[tokio::test(flavor = "multi_thread")]
        async fn two_rates_in_one_call_use_allotments() {
            let _machine = machine::reserve().await;
            let fixture = fixture("rate-two").await;
            let tokens = json!({"slots": 100_000, "decay": {"slots": 100_000, "perSeconds": 1}});
            fixture.create_limit("tokens", tokens).await;
            let (here, there) = (client(&fixture).await, client(&fixture).await);
            let callers = [&here, &there].map(|client| {
                let client = client.clone();
                LoopingTasks::start(4, move || {
                    let acquisition = client.rate_limit("api").slots("tokens", 700).acquire();
                    async { acquisition.await.unwrap() }
                })
            });
            for tasks in &callers {
                tasks.wait_for_progress(&fixture, 200).await;
            }
            let claims = fixture.list_claims().await;
            let allotments = claims.iter().filter(|claim| claim.spec.reusable);
            let limits: BTreeSet<&str> = allotments
                .map(|it| it.spec.slots[0].limit.as_str())
                .collect();
            assert_eq!(limits, ["api", "tokens"].into());
            let mut acquisitions = Vec::new();
            for tasks in callers {
                acquisitions.extend(tasks.stop().await);
            }
            assert_within_rate(acquisitions);
            finish(fixture, vec![here, there]).await;
        }

        #[tokio::test(flavor = "multi_thread")]
        async fn clients_use_the_full_rate_and_no_more() {
            let _machine = machine::reserve().await;
            let fixture = fixture("rate-parts").await;
            let (here, there) = (client(&fixture).await, client(&fixture).await);
            let (one, two) = (consumers(&here, 4), consumers(&there, 4));
            one.wait_for_progress(&fixture, 300).await;
            two.wait_for_progress(&fixture, 100).await;
            let leases = fixture.get_limit("api").await.status()["leases"].clone();
            let has_allotment = |lease: &serde_json::Value| lease["comesBack"]["slots"].is_u64();
            assert!(
                leases.as_array().unwrap().iter().all(has_allotment),
                "{leases}"
            );
            let (before, started) = (one.count() + two.count(), Instant::now());
            let known = fixture.list_claims().await.len();
            one.wait_for_progress(&fixture, 300).await;
            let taken = one.count() + two.count() - before;
            let share = taken as f64 / (f64::from(RATE) * started.elapsed().as_secs_f64());
            assert!(share > 0.8, "{share}");
            assert!(
                fixture.list_claims().await.len() < known + 30,
                "acquisitions must not each create a claim"
            );
            let mut acquisitions = one.stop().await;
            acquisitions.extend(two.stop().await);
            assert_within_rate(acquisitions);
            finish(fixture, vec![here, there]).await;
        }
    }
}
