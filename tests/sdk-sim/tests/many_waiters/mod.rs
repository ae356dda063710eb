//! One client with 2,500 waiting tasks, on an API server that takes a second per response.
//!
//! docs/client-reference.md bounds its requests in flight, and promises that its holders keep their slots.

use std::sync::Arc;
use std::time::Duration;

use sluice::client::{AcquireError, Client, IfUnavailable, LockManager as _, Slots};
use sluice_sdk_sim::sweep::in_virtual_time;
use sluice_sdk_sim::workload::Limit;
use sluice_sdk_sim::{Cluster, Connection};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::requests::{connect, start};

const SECOND: Duration = Duration::from_secs(1);
const LEASE: Duration = Duration::from_secs(30);
const WAITERS: usize = 2_500;
const HOLDERS: usize = 10;
/// The documented bound, and the watch, the list and the health probe.
const IN_FLIGHT_MAX: usize = 64 + 3;

const FULL_LIMIT: &str = "l0";
const HELD_LOCK: &str = "l1";
const RATE: &str = "l2";

/// A client whose holders fill a limit and a lock.
struct Process {
    client: Client,
    connection: Arc<Connection>,
    holders: Vec<Slots>,
    _cluster: Cluster,
}

impl Process {
    async fn start() -> Self {
        let slots = Limit::Slots {
            slots: HOLDERS.try_into().unwrap(),
            lock_delay: Duration::ZERO,
            named: false,
        };
        let rate = Limit::Rate {
            slots: 1,
            refill: 1,
            period: SECOND,
        };
        let cluster = start(&[slots, Limit::Lock, rate]);
        let connection = connect(&cluster);
        let client = connection.builder(None).lease(LEASE).build().unwrap();

        let mut holders = vec![client.request().lock(HELD_LOCK).acquire().await.unwrap()];
        for _ in 0..HOLDERS {
            let request = client.concurrency(FULL_LIMIT).own_claim();
            holders.push(request.acquire().await.unwrap());
        }
        connection.degradation().delay = SECOND;
        Self {
            client,
            connection,
            holders,
            _cluster: cluster,
        }
    }

    fn spawn<F>(&self, waiter: impl Fn(Client, usize) -> F) -> JoinSet<F::Output>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        (0..WAITERS)
            .map(|number| waiter(self.client.clone(), number))
            .collect()
    }

    fn assert_unharmed(&self) {
        let peak = self.connection.in_flight_peak();
        assert!(peak <= IN_FLIGHT_MAX, "{peak} requests were in flight");
        for slots in &self.holders {
            assert_eq!(slots.check(), Ok(()));
        }
    }
}

fn run(test: impl AsyncFnOnce(&mut Process)) {
    let run = async {
        let mut process = Process::start().await;
        test(&mut process).await;
        process.assert_unharmed();
        Ok(())
    };
    in_virtual_time(1, run).unwrap();
}

#[test]
fn waiters_with_ids_share_one_list_and_are_cancelled_together() {
    run(async |process| {
        let mut waiters = process.spawn(|client, number| {
            let request = client.concurrency(FULL_LIMIT).id(format!("run-{number}"));
            request.acquire()
        });
        while process.connection.count("POST slotclaims") < WAITERS + HOLDERS {
            sleep(SECOND).await;
        }
        // Each waiter without a report checks once that a controller is running.
        sleep(40 * SECOND).await;

        let reads = || ["GET slotclaims", "LIST slotclaims"].map(|it| process.connection.count(it));
        let [gets, lists] = reads();
        sleep(24 * SECOND).await;
        assert_eq!(reads(), [gets, lists + 3]);

        // Only a list can reveal this grant.
        process.connection.silence_watches();
        assert!(waiters.try_join_next().is_none());
        process.holders.pop().unwrap().release().await.unwrap();
        let next = waiters.join_next().await.unwrap().unwrap().unwrap();
        process.holders.push(next);

        drop(waiters);
        sleep(2 * LEASE).await;
    });
}

#[test]
fn client_acquires_no_more_locks_than_it_can_renew() {
    run(async |process| {
        let mut waiters = process.spawn(|client, number| {
            let request = client.request().lock_on_demand(format!("day-{number}"));
            request.acquire()
        });
        sleep(450 * SECOND).await;

        while let Some(acquired) = waiters.try_join_next() {
            process.holders.push(acquired.unwrap().unwrap());
        }
        assert!(process.holders.len() > 500, "{}", process.holders.len());
    });
}

#[test]
fn burst_of_new_locks_starts_at_once_and_needs_one_claim_each() {
    const LOCKS: usize = 1_000;
    run(async |process| {
        process.connection.degradation().delay = SECOND / 20;
        let count = |operation| process.connection.count(operation);
        let operations = ["GET locks", "POST locks", "POST slotclaims"];
        let before = operations.map(count);

        let started = Instant::now();
        let acquisitions = (0..LOCKS).map(|number| {
            let request = process.client.request();
            let acquisition = request.lock_on_demand(format!("day-{number}")).acquire();
            async move {
                drop(acquisition.await.unwrap());
                started.elapsed()
            }
        });
        let granted = acquisitions.collect::<JoinSet<_>>().join_all().await;

        let (first, last) = (granted.iter().min().unwrap(), granted.iter().max().unwrap());
        assert!(*first < *last / 5, "{first:?} of {last:?}");
        assert_eq!(operations.map(count), before.map(|before| before + LOCKS));
    });
}

/// Returns how many of a client's holders keep their slots once each response takes `delay`.
fn surviving_holders(holders: usize, lease: Duration, delay: Duration) -> usize {
    let mut surviving = 0;
    let run = async {
        let cluster = start(&[]);
        let connection = connect(&cluster);
        let client = connection.builder(None).lease(lease).build().unwrap();
        let hold = |number| {
            let request = client.request().lock_on_demand(format!("day-{number}"));
            request.run(async |_| std::future::pending::<Result<(), std::io::Error>>().await)
        };
        let mut running: JoinSet<_> = (0..holders).map(hold).collect();
        sleep(lease).await;
        assert!(running.try_join_next().is_none());

        connection.degradation().delay = delay;
        sleep(3 * lease).await;
        while running.try_join_next().is_some() {}
        surviving = running.len();
        Ok(())
    };
    in_virtual_time(1, run).unwrap();
    surviving
}

/// docs/client-reference.md states the bound.
#[test]
fn client_renews_the_documented_number_of_holders_and_loses_only_the_excess() {
    assert_eq!(surviving_holders(32 * 15, 15 * SECOND, SECOND), 32 * 15);

    let (bound, lease, delay) = (32 * 30 / 3, 30 * SECOND, 3 * SECOND);
    assert_eq!(surviving_holders(bound, lease, delay), bound);
    let surviving = surviving_holders(3 * bound, lease, delay);
    assert!(surviving >= bound, "{surviving} of {}", 3 * bound);
}

#[test]
fn waits_of_the_lock_manager_do_not_delay_an_acquisition() {
    run(async |process| {
        let waiters = process.spawn(|client, _| async move {
            client
                .lock_manager()
                .wait_for(HELD_LOCK, Some(120 * SECOND))
                .await
        });
        sleep(90 * SECOND).await;

        let request = process.client.request().lock_on_demand("other");
        drop(request.timeout(20 * SECOND).acquire().await.unwrap());
        for result in waiters.join_all().await {
            assert!(matches!(result, Ok(false)), "{result:?}");
        }
    });
}

#[test]
fn waiters_for_rates_are_bounded() {
    run(async |process| {
        let mut waiters = process.spawn(|client, number| async move {
            if number % 2 == 0 {
                return client.rate_limit(RATE).acquire().await;
            }
            match client.rate_limit(format!("none-{number}")).acquire().await {
                Err(AcquireError::Missing { .. }) => Ok(()),
                result => panic!("{result:?}"),
            }
        });
        for _ in 0..WAITERS / 2 {
            assert_eq!(waiters.join_next().await.unwrap().unwrap(), Ok(()));
        }
    });
}

#[test]
fn timeout_includes_the_queueing_which_is_no_outage() {
    const TIMEOUT: Duration = Duration::from_secs(20);
    run(async |process| {
        let started = Instant::now();
        let waiters = process.spawn(|client, number| {
            let request = match number % 2 {
                0 => client.concurrency(FULL_LIMIT).id(format!("run-{number}")),
                _ => client.request().lock_on_demand(format!("day-{number}")),
            };
            let request = request.if_unavailable(IfUnavailable::Proceed);
            let acquisition = request.timeout(TIMEOUT).acquire();
            async move { (number, acquisition.await) }
        });

        for (number, result) in waiters.join_all().await {
            let error = result.unwrap_err();
            let message = error.to_string();
            let is_timeout = matches!(error, AcquireError::Timeout { .. });
            let is_expected = match number % 2 {
                0 => is_timeout,
                _ => message.contains("behind other requests"),
            };
            let blames_cluster = ["not respond", "no controller", "unreachable"]
                .iter()
                .any(|cause| message.contains(cause));
            assert!(is_expected && !blames_cluster, "{number}: {error:?}");
        }
        assert!(started.elapsed() < 2 * TIMEOUT, "{:?}", started.elapsed());

        // The creates of callers that have given up are not sent.
        sleep(2 * LEASE).await;
        assert!(process.connection.count("POST slotclaims") < WAITERS / 2);
    });
}
