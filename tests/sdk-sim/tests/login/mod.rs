//! Tests the rules of "Connections" in docs/client-reference.md, for a first login and for a refresh.

mod table;

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use sluice::api::lock::LockSpec;
use sluice_client::ScriptedRun::{self, Fails, Succeeds};
use sluice_client::{
    AcquireError, Client, IfUnavailable, LockManager as _, Request, ScriptedPlugin,
};
use sluice_sdk_sim::workload::LEASE;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};

use crate::requests::{ONE_SLOT, connect, start};

const SECOND: Duration = Duration::from_secs(1);
const HUNG: ScriptedRun = Succeeds(Duration::from_secs(86_400));

/// Returns a client that can use the limit `l0`, and a function that expires its credentials.
fn client_with_plugin() -> (Client, impl Fn(&[ScriptedRun])) {
    fastrand::seed(1);
    let plugin = Arc::<ScriptedPlugin>::default();
    let builder = connect(&start(&[ONE_SLOT])).builder(Some(Arc::clone(&plugin)));
    let expire = move |runs: &[ScriptedRun]| {
        plugin.set_runs(runs);
        plugin.expire();
    };
    (builder.lease(LEASE).build().unwrap(), expire)
}

fn request(client: &Client) -> Request {
    client.concurrency("l0").own_claim()
}

/// Calls `test` with a new client, and with one whose credentials have expired.
async fn with_plugin(runs: &[ScriptedRun], test: impl AsyncFn(Client, Instant)) {
    for is_refresh in [false, true] {
        let client = logged_out_client(is_refresh, runs).await;
        test(client, Instant::now()).await;
    }
}

async fn logged_out_client(is_refresh: bool, runs: &[ScriptedRun]) -> Client {
    let (client, expire) = client_with_plugin();
    if is_refresh {
        drop(client.concurrency("l0").acquire().await.unwrap());
    }
    sleep(60 * SECOND).await;

    expire(runs);
    client
}

/// Calls with `proceed`, and returns whether the limit was bypassed, and after how many seconds.
async fn call_with_proceed(client: &Client, timeout_seconds: Option<u32>) -> (bool, u64) {
    let request = request(client).if_unavailable(IfUnavailable::Proceed);
    let started = Instant::now();
    let slots = match timeout_seconds {
        None => request.acquire().await.unwrap(),
        Some(0) => request.try_acquire().await.unwrap(),
        Some(seconds) => request.timeout(seconds * SECOND).acquire().await.unwrap(),
    };
    (slots.is_bypassed(), started.elapsed().as_secs())
}

#[tokio::test(start_paused = true)]
async fn failing_plugin_is_retried_within_the_timeout() {
    with_plugin(&[Fails(Duration::ZERO); 7], async |client, started| {
        let error = request(&client)
            .timeout(10 * SECOND)
            .acquire()
            .await
            .unwrap_err();
        assert!(matches!(&error, AcquireError::Unavailable(why) if why.contains("login failed")));
        assert_eq!(started.elapsed().as_secs(), 10);
        drop(request(&client).acquire().await.unwrap());
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn hung_plugin_is_restarted_although_calls_overlap() {
    with_plugin(&[HUNG], async |client, _| {
        for _ in 0..25 {
            tokio::spawn(request(&client).timeout(10 * SECOND).acquire());
            sleep(3 * SECOND).await;
        }
        drop(
            request(&client)
                .timeout(5 * SECOND)
                .acquire()
                .await
                .unwrap(),
        );
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn waiting_caller_keeps_a_browser_login_running() {
    with_plugin(&[Succeeds(300 * SECOND), HUNG], async |client, started| {
        drop(request(&client).acquire().await.unwrap());
        assert_eq!(started.elapsed().as_secs(), 300);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn trying_once_allows_a_minute() {
    with_plugin(&[HUNG, Succeeds(59 * SECOND)], async |client, started| {
        let error = request(&client).try_acquire().await.unwrap_err();
        assert!(
            error
                .to_string()
                .contains("login did not finish within 60 s"),
            "{error}"
        );
        assert_eq!(started.elapsed().as_secs(), 60);

        sleep(SECOND).await;
        drop(request(&client).try_acquire().await.unwrap());
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn free_slot_is_granted_after_a_login_that_uses_up_the_timeout() {
    // A refresh ends with a comparison of the user names.
    for (is_refresh, millis) in [(false, 7_998), (true, 7_950)] {
        let client =
            logged_out_client(is_refresh, &[Succeeds(Duration::from_millis(millis))]).await;
        drop(
            request(&client)
                .timeout(8 * SECOND)
                .acquire()
                .await
                .unwrap(),
        );
    }
}

#[tokio::test(start_paused = true)]
async fn abandoned_calls_leave_no_tasks() {
    with_plugin(&[HUNG], async |client, _| {
        let tasks = || Handle::current().metrics().num_alive_tasks();
        let before = tasks();
        for _ in 0..1_000 {
            assert!(
                request(&client)
                    .timeout(600 * SECOND)
                    .acquire()
                    .now_or_never()
                    .is_none()
            );
            sleep(Duration::from_millis(1)).await;
        }
        assert!(tasks() < before + 10, "{before} tasks became {}", tasks());
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn proceed_waits_for_a_slow_login_but_not_for_a_hung_one() {
    for (run, is_bypassed, seconds) in [(Succeeds(9 * SECOND), false, 9..10), (HUNG, true, 10..12)]
    {
        with_plugin(&[run], async |client, started| {
            for _ in 0..2 {
                let request = request(&client).if_unavailable(IfUnavailable::Proceed);
                let slots = request.timeout(3 * SECOND).acquire().await.unwrap();
                assert_eq!(slots.is_bypassed(), is_bypassed);
            }
            assert!(
                seconds.contains(&started.elapsed().as_secs()),
                "{:?}",
                started.elapsed()
            );
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn proceed_is_limited_after_a_first_login_within_the_timeout() {
    for (timeout, login_seconds) in [(Some(0), 59), (Some(30), 29), (Some(600), 599), (None, 900)] {
        let login = Succeeds(Duration::from_secs(login_seconds));
        let client = logged_out_client(false, &[login]).await;
        let outcome = call_with_proceed(&client, timeout).await;
        assert_eq!(outcome, (false, login_seconds), "timeout {timeout:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn hung_first_login_proceeds_after_the_timeout() {
    for (timeout, expected_seconds) in [(0, 65..67), (30, 35..37), (600, 605..607)] {
        let client = logged_out_client(false, &[HUNG, HUNG]).await;
        let (is_bypassed, seconds) = call_with_proceed(&client, Some(timeout)).await;
        assert!(is_bypassed, "timeout {timeout}");
        assert!(expected_seconds.contains(&seconds), "{timeout}: {seconds}");
    }
}

#[tokio::test(start_paused = true)]
async fn hung_refresh_proceeds_regardless_of_the_timeout() {
    for timeout in [Some(0), Some(600), None] {
        let client = logged_out_client(true, &[HUNG]).await;
        let (is_bypassed, seconds) = call_with_proceed(&client, timeout).await;
        assert!(is_bypassed, "timeout {timeout:?}");
        assert!((10..12).contains(&seconds), "{timeout:?}: {seconds}");
    }
}

/// A synchronous call on an event loop suspends the asynchronous calls that started before it.
#[tokio::test(start_paused = true)]
async fn caller_that_is_not_polled_delays_no_other() {
    with_plugin(&[Succeeds(2 * SECOND)], async |client, started| {
        let mut suspended = [request(&client).acquire(), request(&client).acquire()];
        for call in &mut suspended {
            assert!(call.now_or_never().is_none());
        }

        let call = request(&client).timeout(30 * SECOND);
        drop(call.acquire().await.unwrap());
        assert_eq!(started.elapsed().as_secs(), 2);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn waiting_callers_share_the_failure_of_one_run() {
    with_plugin(&[Fails(3 * SECOND)], async |client, _| {
        let calls = (0..100).map(|_| request(&client).try_acquire());
        for result in futures::future::join_all(calls).await {
            let error = result.unwrap_err().to_string();
            assert!(error.contains("login failed"), "{error}");
        }
    })
    .await;
}

/// A hung refresh costs a call no more than an unresponsive server does.
#[tokio::test(start_paused = true)]
async fn timeout_applies_when_credentials_expire_during_a_call() {
    for operation in ["acquire", "retries", "lock", "wait_for"] {
        let (client, expire) = client_with_plugin();
        let locks = client.lock_manager().create_missing(LockSpec::default());
        assert!(locks.acquire("key", "first", None, None).await.unwrap());
        let mut held = Vec::new();
        while let Ok(slots) = request(&client).try_acquire().await {
            held.push(slots);
        }

        let timeout = 10 * SECOND;
        let request = request(&client).timeout(timeout);
        let mut succeeds = Box::pin(async {
            match operation {
                "acquire" => request.acquire().await.is_ok(),
                "retries" => request.max_retries(1_000).acquire().await.is_ok(),
                "lock" => matches!(
                    locks.acquire("key", "second", Some(timeout), None).await,
                    Ok(true)
                ),
                _ => matches!(locks.wait_for("key", Some(timeout)).await, Ok(true)),
            }
        });
        let early = tokio::time::timeout(3 * SECOND, &mut succeeds).await;
        assert!(early.is_err(), "{operation} did not wait");

        expire(&[HUNG]);
        let result = tokio::time::timeout(timeout + 15 * SECOND, succeeds).await;
        assert_eq!(result, Ok(false), "{operation}");
    }
}

#[tokio::test(start_paused = true)]
async fn release_of_a_block_waits_three_seconds_unless_the_outage_is_known() {
    for (outage_seconds, expected_seconds) in [(0, 3), (50, 0)] {
        let (client, expire) = client_with_plugin();
        let slots = request(&client).acquire().await.unwrap();
        expire(&[HUNG]);
        sleep(outage_seconds * SECOND).await;

        let started = Instant::now();
        if let Some(release) = slots.start_release() {
            release.await;
        }
        assert_eq!(started.elapsed().as_secs(), expected_seconds);
    }
}
