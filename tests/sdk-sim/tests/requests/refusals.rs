//! The cost of calls that fail: refusals on a full limit, and short timeouts in an outage.

use std::time::Duration;

use futures::future::join_all;
use sluice::client::{AcquireError, Client};
use sluice_sdk_sim::sweep::in_virtual_time;
use tokio::time::{Instant, sleep};

use super::{ONE_SLOT, connect, start};

const SHORT: Duration = Duration::from_millis(200);
const CREATE: &str = "POST slotclaims";

/// Starts a call at each interval. Returns each error, and how long it took.
async fn fail(
    client: &Client,
    calls: u32,
    timeout: Duration,
    interval: Duration,
) -> Vec<(AcquireError, Duration)> {
    let call = async |number: u32| {
        sleep(interval * number).await;
        let started = Instant::now();
        let result = client.concurrency("l0").timeout(timeout).acquire().await;
        (result.unwrap_err(), started.elapsed())
    };
    join_all((0..calls).map(call)).await
}

#[test]
fn identical_calls_share_a_refusal_until_the_limit_is_free() {
    let cases = [
        (100, Duration::ZERO, Duration::ZERO, 10),
        (100, Duration::ZERO, Duration::from_millis(10), 15),
        (100, SHORT, Duration::ZERO, 30),
        (100, SHORT, Duration::from_millis(10), 40),
        // The claims that the pool orders stay pending, so only the probes recur.
        (1_000, SHORT, Duration::from_millis(10), 100),
    ];
    for (calls, timeout, interval, creates_max) in cases {
        let run = async {
            let cluster = start(&[ONE_SLOT]);
            let other = connect(&cluster).builder(None).build().unwrap();
            let held = other.concurrency("l0").acquire().await.unwrap();
            let connection = connect(&cluster);
            let client = connection.builder(None).build().unwrap();

            for (error, _) in fail(&client, calls, timeout, interval).await {
                assert!(matches!(error, AcquireError::Timeout { .. }), "{error}");
            }
            let creates = connection.count(CREATE);
            assert!(
                creates <= creates_max,
                "{creates} claims for {timeout:?} every {interval:?}"
            );

            // An earlier refusal is no evidence.
            sleep(Duration::from_secs(1)).await;
            let refused = client.concurrency("l0").try_acquire().await;
            assert!(refused.is_err());
            held.release().await.unwrap();
            drop(client.concurrency("l0").try_acquire().await.unwrap());
            Ok(())
        };
        in_virtual_time(1, run).unwrap();
    }
}

#[test]
fn known_outage_fails_short_calls_at_their_timeout() {
    for timeout in [Duration::ZERO, SHORT] {
        let run = async {
            let cluster = start(&[ONE_SLOT]);
            let connection = connect(&cluster);
            let client = connection.builder(None).build().unwrap();
            cluster.kill_controller();

            let started = Instant::now();
            let first = client.concurrency("l0").timeout(timeout).acquire().await;
            assert!(matches!(first, Err(AcquireError::Unavailable(_))));
            // Only a probe that outlasts a failover proves the outage.
            assert!(started.elapsed() > Duration::from_secs(10));

            let before = connection.count(CREATE);
            for (error, waited) in fail(&client, 100, timeout, Duration::from_millis(10)).await {
                assert!(matches!(error, AcquireError::Unavailable(_)), "{error}");
                assert!(error.to_string().contains("no controller"), "{error}");
                assert!(
                    waited >= timeout && waited <= timeout + SHORT / 4,
                    "{waited:?}"
                );
            }
            let creates = connection.count(CREATE) - before;
            assert!(creates <= 40, "{creates} claims for {timeout:?}");
            Ok(())
        };
        in_virtual_time(1, run).unwrap();
    }
}
