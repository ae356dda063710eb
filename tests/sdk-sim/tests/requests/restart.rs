//! Acquisitions during the restart of an API server, which denies requests until it has loaded its roles.
//!
//! docs/client-reference.md promises 5 s of retries for a 403 after a failed request, and none otherwise.

use std::time::Duration;

use sluice::api::lock::LockSpec;
use sluice::client::{
    AcquireError, Client, IfUnavailable, LimitTemplate, LockError, LockManager as _, Request,
};
use sluice_sdk_sim::sweep::in_virtual_time;
use tokio::time::{Instant, sleep};

use super::{ONE_SLOT, connect, start};

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3_600);
/// The denied resources: all, or those after a successful lookup of the user.
const DENIED: [&[&str]; 2] = [
    &[
        "selfsubjectreviews",
        "slotclaims",
        "concurrencylimits",
        "locks",
    ],
    &["slotclaims", "concurrencylimits", "locks"],
];

#[derive(Clone, Copy, Debug)]
enum Operation {
    Pooled,
    Dedicated,
    CreateLimit,
    CreateLock,
    LockManager,
}

const OPERATIONS: [Operation; 5] = [
    Operation::Pooled,
    Operation::Dedicated,
    Operation::CreateLimit,
    Operation::CreateLock,
    Operation::LockManager,
];

impl Operation {
    async fn run(self, client: &Client, timeout: Duration) -> Result<(), AcquireError> {
        let request: Request = match self {
            Self::Pooled => client.concurrency("l0"),
            Self::Dedicated => client.concurrency("l0").own_claim(),
            Self::CreateLimit => client
                .concurrency("new")
                .create_if_missing(LimitTemplate::with_slots(1)),
            Self::CreateLock => client.request().lock_on_demand("new"),
            Self::LockManager => {
                let locks = client.lock_manager().create_missing(LockSpec::default());
                return match locks.acquire("new", "a", Some(timeout), None).await {
                    Ok(true) => Ok(()),
                    Err(LockError::Acquire { error, .. }) => Err(error),
                    other => panic!("{other:?}"),
                };
            }
        };
        request.timeout(timeout).acquire().await.map(drop)
    }
}

/// Returns the result and the duration of a call. The server refuses connections for `down`, and
/// then denies requests for `resources` for `denied`.
fn during_restart<T>(
    times: (Duration, Duration),
    resources: &'static [&'static str],
    call: impl AsyncFnOnce(&Client) -> T,
) -> (T, Duration) {
    during_restarts(1, times, resources, call)
}

/// Like [`during_restart`], for several restarts in succession.
fn during_restarts<T>(
    restarts: usize,
    (down, denied): (Duration, Duration),
    resources: &'static [&'static str],
    call: impl AsyncFnOnce(&Client) -> T,
) -> (T, Duration) {
    let run = async {
        let connection = connect(&start(&[ONE_SLOT]));
        let client = connection.builder(None).build().unwrap();
        connection.set_refused(!down.is_zero());
        connection.degradation().denied = resources;
        tokio::spawn(async move {
            for _ in 0..restarts {
                connection.set_refused(!down.is_zero());
                sleep(down).await;
                connection.set_refused(false);
                sleep(denied).await;
            }
            connection.degradation().denied = &[];
        });

        let started = Instant::now();
        Ok((call(&client).await, started.elapsed()))
    };
    in_virtual_time(1, run).unwrap()
}

/// Checks that each operation is `Forbidden` within `limit` if the denial lasts.
fn assert_forbidden_within(limit: Duration, down: Duration, timeout: Duration) {
    for (operation, resources) in OPERATIONS
        .into_iter()
        .flat_map(|it| DENIED.map(|d| (it, d)))
    {
        let call = async |client: &Client| operation.run(client, timeout).await;
        let (result, took) = during_restart((down, HOUR), resources, call);
        assert!(
            matches!(result, Err(AcquireError::Forbidden(_))) && took <= limit,
            "{operation:?}, {resources:?}: {result:?} after {took:?}"
        );
    }
}

#[test]
fn acquisition_outlasts_the_denials_of_a_starting_server() {
    for (operation, resources) in OPERATIONS
        .into_iter()
        .flat_map(|it| DENIED.map(|d| (it, d)))
    {
        for down in [SECOND / 20, 3 * SECOND, 18 * SECOND] {
            let call = async |client: &Client| operation.run(client, HOUR).await;
            let (result, _) = during_restart((down, 4 * SECOND), resources, call);
            assert_eq!(result, Ok(()), "{operation:?}, {resources:?}, {down:?}");
        }
    }
}

#[test]
fn acquisition_outlasts_a_second_restart() {
    for operation in OPERATIONS {
        for resources in DENIED {
            let call = async |client: &Client| operation.run(client, HOUR).await;
            let (result, _) = during_restarts(2, (3 * SECOND, 4 * SECOND), resources, call);
            assert_eq!(result, Ok(()), "{operation:?}, {resources:?}");
        }
    }
}

#[test]
fn denial_without_an_earlier_failure_is_immediate() {
    assert_forbidden_within(SECOND / 4, Duration::ZERO, HOUR);
}

#[test]
fn lasting_denial_after_a_failure_is_forbidden() {
    // The outage, one delay before a retry, and the retries of the denial.
    assert_forbidden_within(8 * SECOND, SECOND, HOUR);
}

#[test]
fn retries_of_a_denial_end_with_the_timeout() {
    for timeout in [3 * SECOND, 5 * SECOND] {
        for down in [SECOND / 20, SECOND] {
            assert_forbidden_within(timeout + SECOND / 4, down, timeout);
        }
    }
}

#[test]
fn denial_never_fails_open() {
    for resources in DENIED {
        for timeout in [Duration::ZERO, 2 * SECOND, HOUR] {
            let call = async |client: &Client| {
                let request = client.concurrency("l0").timeout(timeout);
                let request = request.if_unavailable(IfUnavailable::Proceed);
                request.acquire().await.map(drop)
            };
            // The refusals are too brief to be an outage.
            let (result, _) = during_restart((SECOND / 2, HOUR), resources, call);
            assert!(
                matches!(result, Err(AcquireError::Forbidden(_))),
                "{resources:?}, {timeout:?}: {result:?}"
            );
        }
    }
}
