//! Checks each combination of a trigger, a plugin and a caller against the manual's rule for logins.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use sluice_client::ScriptedRun::{self, Fails, Missing, Succeeds};
use sluice_client::{
    AcquireError, Client, Health, IfUnavailable, LockError, LockManager as _, LookupKind,
    ScriptedPlugin,
};
use sluice_sdk_sim::Connection;
use sluice_sdk_sim::sweep::in_virtual_time;
use sluice_sdk_sim::workload::Limit;
use tokio::time::{Instant, sleep, timeout};

use super::{HUNG, SECOND, call_with_proceed};
use crate::requests::{ONE_SLOT, connect, start};

/// A call that takes this many seconds counts as waiting indefinitely.
const HORIZON: u64 = 200;
const PLUGINS: [ScriptedRun; 7] = [
    Succeeds(SECOND),
    Succeeds(Duration::from_secs(8)),
    Succeeds(Duration::from_secs(50)),
    HUNG,
    Fails(Duration::ZERO),
    Fails(Duration::from_secs(12)),
    Missing,
];
const TIMEOUTS: [Option<u64>; 5] = [Some(0), Some(3), Some(30), Some(100), None];
/// Each caller, and whether it proceeds. The lock manager and `look` cannot.
const CALLERS: [(Caller, bool); 6] = [
    (Caller::Acquisition, false),
    (Caller::Acquisition, true),
    (Caller::Retries, false),
    (Caller::Retries, true),
    (Caller::LockManager, false),
    (Caller::Look, false),
];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Trigger {
    First,
    Expiry,
    Rejection,
}

#[derive(Clone, Copy, Debug)]
enum Caller {
    Acquisition,
    Retries,
    LockManager,
    Look,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Outcome {
    Succeeded,
    Bypassed,
    /// `Unavailable`, with a message that names the plugin.
    LoginFailed,
    Forbidden,
    OtherError,
    Waiting,
}

struct Fixture {
    client: Client,
    /// A client that needs no login.
    other: Client,
    plugin: Arc<ScriptedPlugin>,
    connection: Arc<Connection>,
}

impl Fixture {
    /// Returns a client that has logged in, unless that is the trigger.
    async fn start(trigger: Trigger, timeout_seconds: Option<u64>) -> Self {
        fastrand::seed(1);
        let cluster = start(&[ONE_SLOT, Limit::Lock]);
        let connection = connect(&cluster);
        let plugin = Arc::<ScriptedPlugin>::default();
        let mut builder = connection.builder(Some(Arc::clone(&plugin))).own_claims();
        if let Some(seconds) = timeout_seconds {
            builder = builder.timeout(Duration::from_secs(seconds));
        }

        let client = builder.build().unwrap();
        if trigger != Trigger::First {
            drop(client.concurrency("l0").acquire().await.unwrap());
        }
        sleep(10 * SECOND).await;
        let other = connect(&cluster)
            .builder(None)
            .own_claims()
            .build()
            .unwrap();
        Self {
            client,
            other,
            plugin,
            connection,
        }
    }

    fn log_out(&self, trigger: Trigger, run: ScriptedRun) {
        self.plugin.set_runs(&[run; 1_000]);
        match trigger {
            Trigger::First | Trigger::Expiry => self.plugin.expire(),
            Trigger::Rejection => self.connection.degradation().revoked = Some("Bearer token-1"),
        }
    }

    /// Makes a call, and returns its outcome and duration in seconds.
    async fn call(
        &self,
        caller: Caller,
        proceeds: bool,
        timeout_seconds: Option<u64>,
    ) -> (Outcome, u64) {
        let mut request = self.client.concurrency("l0");
        if proceeds {
            request = request.if_unavailable(IfUnavailable::Proceed);
        }
        let is_bypassed = async {
            match caller {
                Caller::Acquisition => Ok(request.acquire().await?.is_bypassed()),
                Caller::Retries => Ok(request.max_retries(1_000).acquire().await?.is_bypassed()),
                Caller::LockManager => {
                    let timeout = timeout_seconds.map(Duration::from_secs);
                    match self
                        .client
                        .lock_manager()
                        .acquire("l1", "me", timeout, None)
                        .await
                    {
                        Ok(true) => Ok(false),
                        Err(LockError::Acquire { error, .. }) => Err(error),
                        other => Err(AcquireError::Unavailable(format!("{other:?}"))),
                    }
                }
                Caller::Look => {
                    let mut found = self
                        .client
                        .look_up(LookupKind::Limit, vec!["l0".to_owned()])
                        .await;
                    found.remove(0).error.map_or(Ok(false), Err)
                }
            }
        };

        let started = Instant::now();
        let outcome = match timeout(Duration::from_secs(HORIZON), is_bypassed).await {
            Ok(Ok(false)) => Outcome::Succeeded,
            Ok(Ok(true)) => Outcome::Bypassed,
            Ok(Err(AcquireError::Unavailable(why))) if why.contains("plugin login") => {
                Outcome::LoginFailed
            }
            Ok(Err(AcquireError::Forbidden(_))) => Outcome::Forbidden,
            Ok(Err(_)) => Outcome::OtherError,
            Err(_) => Outcome::Waiting,
        };
        (outcome, started.elapsed().as_secs())
    }
}

/// Returns the outcomes that the manual allows, each with its time in seconds.
fn expected(
    trigger: Trigger,
    run: ScriptedRun,
    proceeds: bool,
    timeout: Option<u64>,
) -> Vec<(Outcome, RangeInclusive<u64>)> {
    let allowed = match timeout {
        Some(0) => 60,
        Some(seconds) => seconds.max(5),
        None => HORIZON,
    };
    let deadline = match trigger {
        _ if !proceeds => allowed,
        Trigger::First => allowed + 5,
        Trigger::Expiry | Trigger::Rejection => 10,
    };
    // A login that starts during a request also gets the rest of that request's time.
    let slack = if trigger == Trigger::Rejection && !proceeds {
        15
    } else {
        1
    };

    let took = match run {
        Succeeds(time) | Fails(time) => time.as_secs(),
        Missing => 0,
    };
    let retried_for = timeout.unwrap_or(30).clamp(2, 30);
    let finished = match run {
        Succeeds(_) => (Outcome::Succeeded, took..=took + 2),
        _ if trigger == Trigger::Rejection => (Outcome::Forbidden, took..=took + 2),
        Fails(_) => (
            Outcome::LoginFailed,
            retried_for..=(retried_for + took).min(allowed + 5),
        ),
        Missing => (Outcome::LoginFailed, 0..=0),
    };
    let overdue = match deadline {
        HORIZON.. => (Outcome::Waiting, HORIZON..=HORIZON),
        _ if proceeds => (Outcome::Bypassed, deadline..=deadline + slack),
        _ => (Outcome::LoginFailed, deadline..=deadline + slack),
    };

    let mut outcomes = Vec::new();
    outcomes.extend((took <= deadline + slack).then_some(finished));
    outcomes.extend((took >= deadline).then_some(overdue));
    outcomes
}

#[test]
fn every_call_follows_the_rule() {
    let mut wrong = Vec::new();
    for trigger in [Trigger::First, Trigger::Expiry, Trigger::Rejection] {
        for run in PLUGINS {
            for (caller, proceeds) in CALLERS {
                for timeout in TIMEOUTS {
                    let call = async {
                        let fixture = Fixture::start(trigger, timeout).await;
                        fixture.log_out(trigger, run);
                        Ok(fixture.call(caller, proceeds, timeout).await)
                    };
                    let (outcome, seconds) = in_virtual_time(1, call).unwrap();
                    let cell = format!(
                        "{trigger:?} {run:?} {caller:?} proceeds={proceeds} {timeout:?}: {outcome:?} {seconds}"
                    );
                    println!("{cell}");

                    let allowed = expected(trigger, run, proceeds, timeout);
                    if !allowed
                        .iter()
                        .any(|(result, time)| *result == outcome && time.contains(&seconds))
                    {
                        wrong.push(format!("{cell}, expected {allowed:?}"));
                    }
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[tokio::test(start_paused = true)]
async fn holder_keeps_its_slots_if_the_login_fits_into_its_lease() {
    let mut wrong = Vec::new();
    for trigger in [Trigger::Expiry, Trigger::Rejection] {
        for run in PLUGINS {
            let fixture = Fixture::start(trigger, None).await;
            let request = fixture.client.concurrency("l0").lease(150 * SECOND);
            let slots = request.acquire().await.unwrap();
            fixture.log_out(trigger, run);
            sleep(200 * SECOND).await;
            if slots.check().is_ok() != (matches!(run, Succeeds(_)) && run != HUNG) {
                wrong.push((trigger, run));
            }
        }
    }
    assert_eq!(wrong, []);
}

#[tokio::test(start_paused = true)]
async fn waiting_call_outlasts_a_slow_refresh() {
    let mut wrong = Vec::new();
    for trigger in [Trigger::Expiry, Trigger::Rejection] {
        for (caller, proceeds, run, expected) in [
            (
                Caller::Acquisition,
                false,
                Succeeds(25 * SECOND),
                Outcome::Succeeded,
            ),
            (
                Caller::Retries,
                false,
                Succeeds(25 * SECOND),
                Outcome::Succeeded,
            ),
            (
                Caller::LockManager,
                false,
                Succeeds(25 * SECOND),
                Outcome::Succeeded,
            ),
            // A queued call proceeds only after 30 s.
            (
                Caller::Acquisition,
                true,
                Succeeds(25 * SECOND),
                Outcome::Succeeded,
            ),
            (
                Caller::Retries,
                true,
                Succeeds(25 * SECOND),
                Outcome::Succeeded,
            ),
            (Caller::Acquisition, true, HUNG, Outcome::Bypassed),
        ] {
            let fixture = Fixture::start(trigger, None).await;
            let slots = fixture
                .other
                .concurrency("l0")
                .lock("l1")
                .acquire()
                .await
                .unwrap();
            let holder = async {
                sleep(3 * SECOND).await;
                fixture.log_out(trigger, run);
                sleep(60 * SECOND).await;
                drop(slots);
            };
            let ((outcome, _), ()) = tokio::join!(fixture.call(caller, proceeds, None), holder);
            if outcome != expected {
                wrong.push(format!(
                    "{trigger:?} {caller:?} {proceeds} {run:?}: {outcome:?}"
                ));
            }
        }
    }
    assert_eq!(wrong, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn each_concurrent_call_decides_from_its_own_timeout() {
    let fixture = Fixture::start(Trigger::First, None).await;
    let client = &fixture.client;
    fixture.log_out(Trigger::First, Succeeds(18 * SECOND));
    let later_calls = async {
        assert_eq!(call_with_proceed(client, Some(1)).await, (true, 10));
        assert_eq!(client.health(), Health::ServerUnreachable);
        assert_eq!(call_with_proceed(client, Some(1)).await, (true, 0));
        call_with_proceed(client, None).await.0
    };

    let outcomes = tokio::join!(call_with_proceed(client, Some(600)), later_calls);
    assert_eq!(outcomes, ((false, 18), false));
    assert_eq!(
        (client.health(), fixture.plugin.started()),
        (Health::Healthy, 1)
    );
}

#[tokio::test(start_paused = true)]
async fn overdue_login_ends_with_the_first_result_of_the_plugin() {
    for trigger in [Trigger::First, Trigger::Expiry, Trigger::Rejection] {
        for result in [Succeeds(SECOND), Fails(SECOND)] {
            let fixture = Fixture::start(trigger, Some(3)).await;
            let call = || fixture.call(Caller::Acquisition, true, Some(3));
            fixture.log_out(trigger, HUNG);
            fixture.plugin.set_runs(&[HUNG, HUNG, result, HUNG, HUNG]);
            assert_eq!(call().await, (Outcome::Bypassed, 10), "{trigger:?}");
            sleep(55 * SECOND).await;
            assert_eq!(call().await, (Outcome::Bypassed, 0), "{trigger:?}");

            sleep(65 * SECOND).await;
            assert_eq!(
                fixture.client.health(),
                Health::Healthy,
                "{trigger:?} {result:?}"
            );
            fixture.plugin.expire();
            let outcome = if result == Fails(SECOND) {
                Outcome::LoginFailed
            } else {
                Outcome::Bypassed
            };
            assert_eq!(call().await, (outcome, 10), "{trigger:?} {result:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn closing_ends_the_plugin_and_starts_no_other() {
    for trigger in [Trigger::First, Trigger::Expiry, Trigger::Rejection] {
        let fixture = Fixture::start(trigger, None).await;
        fixture.log_out(trigger, HUNG);
        assert!(call_with_proceed(&fixture.client, Some(3)).await.0);
        fixture.client.clone().close(SECOND).await;
        assert!(!fixture.plugin.is_running(), "{trigger:?}");

        let started = fixture.plugin.started();
        fixture.call(Caller::Look, false, None).await;
        sleep(300 * SECOND).await;
        assert_eq!(fixture.plugin.started(), started, "{trigger:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn release_during_a_close_can_still_log_in() {
    let fixture = Fixture::start(Trigger::Expiry, None).await;
    let slots = fixture.client.concurrency("l0").acquire().await.unwrap();
    fixture.log_out(Trigger::Expiry, Succeeds(2 * SECOND));
    drop(slots);
    assert!(fixture.client.close(10 * SECOND).await.is_clean());
}
