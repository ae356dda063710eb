//! Concurrent calls of one client while no controller is running.
//!
//! A call can wait behind another call's claim, pool, payment or claim name. That is no evidence
//! that the limit is busy, or that the API server is failing. Every error must therefore name the
//! missing controller, whenever the other call gives up.

use std::time::Duration;

use futures::future::join_all;
use sluice::client::{AcquireError, LockError, LockManager as _, Locks};
use sluice_sdk_sim::ProxyResponse;
use sluice_sdk_sim::sweep::in_virtual_time;
use sluice_sdk_sim::workload::Limit;
use tokio::time::sleep;

use super::{ONE_SLOT, connect, fail_from_next_read, start};

const RATE: Limit = Limit::Rate {
    slots: 100,
    refill: 100,
    period: Duration::from_secs(1),
};
/// Long enough to expire as a timeout error (docs/client-reference.md).
const LONG_TIMEOUT: Duration = Duration::from_secs(7);
/// Delays between the calls, from less than a round trip to many.
const INTERVALS_MILLIS: [u64; 7] = [0, 1, 3, 10, 30, 100, 300];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Call {
    Slots,
    SlotsWithId,
    Take,
    TakeInDebt,
    ManagedLock,
}

impl Call {
    async fn run(self, locks: &Locks, timeout: Duration) -> Result<(), AcquireError> {
        let client = locks.client();
        let request = client.concurrency("l0").timeout(timeout);
        let take = client.rate_limit("l0").timeout(timeout);
        match self {
            Self::Slots => request.acquire().await.map(drop),
            Self::SlotsWithId => request.id("job").acquire().await.map(drop),
            Self::Take => take.acquire().await,
            Self::TakeInDebt => {
                client.spent("l0", 1);
                take.acquire().await
            }
            Self::ManagedLock => match locks.acquire("l1", "run-1", Some(timeout), None).await {
                Ok(_) => Ok(()),
                Err(LockError::Acquire { error, .. }) => Err(error),
                Err(error) => panic!("{error}"),
            },
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Case {
    calls: [Call; 3],
    /// The time between the starts of the calls.
    interval: Duration,
    timeout: Duration,
    /// Added to the latency of every request.
    delay: Duration,
}

impl Case {
    fn check(self) -> Result<(), String> {
        in_virtual_time(1, async {
            let cluster = start(&[RATE, Limit::Lock]);
            cluster.kill_controller();
            let connection = connect(&cluster);
            connection.degradation().delay = self.delay;
            let locks = connection.builder(None).build().unwrap().lock_manager();

            let start = async |(position, call): (u32, Call)| {
                sleep(self.interval * position).await;
                match call.run(&locks, self.timeout).await {
                    Err(error) if self.expects(call, &error) => Ok(()),
                    result => Err(format!("{self:?}, call {position}: {result:?}")),
                }
            };
            let results = join_all((0..).zip(self.calls).map(start)).await;
            results.into_iter().collect()
        })
    }

    /// The table under "Outages" in docs/client-reference.md.
    fn expects(self, call: Call, error: &AcquireError) -> bool {
        let times_out = self.timeout == LONG_TIMEOUT && call != Call::ManagedLock;
        match error {
            AcquireError::Timeout { detail, .. } => times_out && detail.contains("no controller"),
            AcquireError::Unavailable(detail) => !times_out && detail.contains("no controller"),
            _ => false,
        }
    }
}

#[test]
fn every_concurrent_call_names_the_missing_controller() {
    let kinds = [Call::Slots, Call::Take, Call::TakeInDebt];
    let mut failures = Vec::new();
    for interval in INTERVALS_MILLIS.map(Duration::from_millis) {
        for first in kinds {
            for second in kinds {
                for third in kinds {
                    let case = Case {
                        calls: [first, second, third],
                        interval,
                        timeout: LONG_TIMEOUT,
                        delay: Duration::ZERO,
                    };
                    failures.extend(case.check().err());
                }
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Without a controller, a released claim retains its name. The next call with that name alternates
/// between a rejected create and a read, and the latency decides which of them its deadline interrupts.
#[test]
fn error_does_not_depend_on_the_request_in_flight() {
    let sequential = Duration::from_secs(40);
    let mut failures = Vec::new();
    for (calls, interval) in [
        ([Call::ManagedLock; 3], Duration::ZERO),
        ([Call::ManagedLock; 3], sequential),
        ([Call::SlotsWithId; 3], sequential),
        ([Call::Slots, Call::Slots, Call::Take], Duration::ZERO),
        ([Call::Take, Call::TakeInDebt, Call::Take], Duration::ZERO),
    ] {
        for timeout in [Duration::ZERO, Duration::from_secs(2), LONG_TIMEOUT] {
            for delay in (0..400).step_by(20).map(Duration::from_millis) {
                let case = Case {
                    calls,
                    interval,
                    timeout,
                    delay,
                };
                failures.extend(case.check().err());
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[tokio::test(start_paused = true)]
async fn client_that_cannot_read_its_claim_reports_the_denial() {
    let cluster = start(&[ONE_SLOT]);
    cluster.kill_controller();
    let connection = connect(&cluster);
    fail_from_next_read(&connection, ProxyResponse::Forbidden);

    let locks = connection.builder(None).build().unwrap().lock_manager();
    let error = Call::Slots.run(&locks, Duration::ZERO).await.unwrap_err();
    assert!(error.to_string().contains("forbidden"), "{error}");
}
