//! The requests that a call costs, and the virtual time that it takes beyond them.

use std::sync::Arc;
use std::time::Duration;

use sluice::api::lock::LockSpec;
use sluice::client::{Client, LockManager as _, Locks};
use sluice_sdk_sim::fault::{Extent, Failure, Fault, FaultPlan, RequestId};
use sluice_sdk_sim::sweep::in_virtual_time;
use sluice_sdk_sim::workload::Limit;
use sluice_sdk_sim::{Cluster, Connection, ProxyResponse, Workload};
use sluice_sim::server::Change;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::connect;

const SECOND: Duration = Duration::from_secs(1);
/// The longest time that a message takes to or from the server.
const LATENCY: Duration = Duration::from_millis(3);
const LOCK: &str = "l0";

/// Runs a test on a cluster whose controller has counted these limits.
fn run(limits: &[Limit], test: impl AsyncFnOnce(&Cluster)) {
    let run = async {
        let workload = Workload {
            latency: LATENCY,
            limits: limits.to_vec(),
            ..Workload::default()
        };
        let cluster = Cluster::start(&workload, None);
        sleep(5 * SECOND).await;
        test(&cluster).await;
        Ok(())
    };
    in_virtual_time(1, run).unwrap();
}

fn process(cluster: &Cluster) -> (Client, Arc<Connection>) {
    let connection = connect(cluster);
    (connection.builder(None).build().unwrap(), connection)
}

/// Returns the number of writes to claims, limits and locks so far.
fn writes(cluster: &Cluster) -> usize {
    cluster.with(|server| {
        let changes = server.log.iter().map(|entry| &entry.change);
        changes
            .filter(|change| matches!(change, Change::Claim { .. } | Change::Limit { .. }))
            .count()
    })
}

async fn cycle(locks: &Locks, key: &str) {
    assert_eq!(locks.acquire(key, "a", None, None).await, Ok(true));
    assert_eq!(locks.release(key, "a").await, Ok(()));
}

#[test]
fn lock_manager_cycle_takes_about_as_long_as_a_claim() {
    run(&[Limit::Lock], async |cluster| {
        let (client, _) = process(cluster);
        let started = Instant::now();
        for _ in 0..30 {
            let slots = client.request().lock(LOCK).own_claim().acquire().await;
            slots.unwrap().release().await.unwrap();
        }
        let baseline = started.elapsed();

        let locks = client.lock_manager().create_missing(LockSpec::default());
        let started = Instant::now();
        for _ in 0..30 {
            cycle(&locks, LOCK).await;
        }
        let one_key = started.elapsed().div_duration_f64(baseline);

        let started = Instant::now();
        for number in 0..30 {
            cycle(&locks, &format!("customer-{number}")).await;
        }
        let new_keys = started.elapsed().div_duration_f64(baseline);
        assert!(one_key < 2.0 && new_keys < 3.0, "{one_key} {new_keys}");
    });
}

#[test]
fn new_lock_costs_its_creation_and_its_recount() {
    run(&[], async |cluster| {
        let (client, connection) = process(cluster);
        let locks = client.lock_manager().create_missing(LockSpec::default());
        let use_in_block = async |name: &str| {
            let before = writes(cluster);
            let request = client.request().lock_on_demand(name);
            drop(request.acquire().await.unwrap());
            sleep(2 * SECOND).await;
            writes(cluster) - before
        };
        // The controller lists all requests for its first new lock.
        use_in_block("first").await;

        assert_eq!(use_in_block("customer").await, 6 + 2);
        let reads = connection.count("GET locks");
        assert_eq!(use_in_block("customer").await, 6);
        assert_eq!(connection.count("GET locks"), reads);

        let before = writes(cluster);
        cycle(&locks, "Managed key").await;
        sleep(2 * SECOND).await;
        assert_eq!(writes(cluster) - before, 6 + 2);
    });
}

#[test]
fn new_lock_is_pooled_only_from_its_second_block() {
    for is_first_read_denied in [false, true] {
        run(&[], async |cluster| {
            let (client, connection) = process(cluster);
            let observer = process(cluster).0.lock_manager();
            if is_first_read_denied {
                *connection.plan() = deny("GET locks");
            }

            for (name, blocks, is_pooled) in [
                ("customer-used-once", 1, false),
                ("customer-used-twice", 2, true),
            ] {
                for _ in 0..blocks {
                    let request = client.request().lock_on_demand(name);
                    drop(request.acquire().await.unwrap());
                }
                sleep(2 * SECOND).await;
                assert_eq!(observer.is_locked(name).await, Ok(is_pooled), "{name}");
            }
            let claims = 3 + usize::from(is_first_read_denied);
            assert_eq!(connection.count("POST slotclaims"), claims);
        });
    }
}

#[test]
fn busy_clients_reach_a_fast_rate_with_few_claims() {
    let rate = Limit::Rate {
        slots: 100,
        refill: 1_000,
        period: SECOND,
    };
    for processes in [1, 4] {
        run(&[rate], async |cluster| {
            let take_for_8_seconds = |_| async move {
                let (client, connection) = process(cluster);
                let mut takes = 0;
                let taking = async {
                    loop {
                        client.rate_limit("l0").acquire().await.unwrap();
                        takes += 1;
                    }
                };
                timeout(8 * SECOND, taking).await.unwrap_err();
                (takes, connection.count("POST slotclaims"))
            };
            let counts = futures::future::join_all((0..processes).map(take_for_8_seconds)).await;

            let takes: usize = counts.iter().map(|(takes, _)| takes).sum();
            let claims: usize = counts.iter().map(|(_, claims)| claims).sum();
            assert!((7_200..=8_100).contains(&takes), "{counts:?}");
            assert!(claims <= 60, "{counts:?}");
        });
    }
}

/// A lock that another process holds, and a process that waits for it.
struct Contended {
    holder: Locks,
    waiter: Locks,
    connection: Arc<Connection>,
}

impl Contended {
    async fn start(cluster: &Cluster) -> Self {
        let holder = process(cluster).0.lock_manager();
        assert_eq!(holder.acquire(LOCK, "a", None, None).await, Ok(true));
        let (client, connection) = process(cluster);
        Self {
            holder,
            waiter: client.lock_manager(),
            connection,
        }
    }

    /// Releases the lock after `held`. Returns how much later the wait for it returns.
    async fn lag(&self, held: impl Future<Output = ()>) -> Duration {
        let wait = async {
            assert_eq!(self.waiter.wait_for(LOCK, None).await, Ok(true));
            Instant::now()
        };
        let release = async {
            held.await;
            let released_at = Instant::now();
            self.holder.release(LOCK, "a").await.unwrap();
            released_at
        };
        let (returned_at, released_at) = tokio::join!(wait, release);
        assert!(returned_at > released_at);
        returned_at - released_at
    }
}

#[test]
fn wait_for_a_lock_returns_with_its_release() {
    // The last wait outlasts the server's timeout for one watch.
    for seconds in [1, 10, 300] {
        run(&[Limit::Lock], async |cluster| {
            let lock = Contended::start(cluster).await;
            let lag = lock.lag(sleep(seconds * SECOND)).await;
            assert!(lag < 15 * LATENCY, "{seconds}: {lag:?}");
            let requests = lock.connection.count("");
            assert!(requests <= 15 + seconds as usize / 4, "{requests}");
        });
    }
}

#[test]
fn wait_for_a_lock_polls_if_the_watch_is_denied() {
    run(&[Limit::Lock], async |cluster| {
        let lock = Contended::start(cluster).await;
        *lock.connection.plan() = deny("WATCH locks");
        let lag = lock.lag(sleep(60 * SECOND)).await;
        assert!(lag < SECOND, "{lag:?}");
        assert_eq!(lock.connection.count("WATCH locks"), 1);
        assert!(lock.connection.count("") <= 2 * 60);
    });
}

#[test]
fn wait_for_a_lock_outlasts_a_silent_watch() {
    run(&[Limit::Lock], async |cluster| {
        let lock = Contended::start(cluster).await;
        let silence = async {
            sleep(SECOND).await;
            lock.connection.silence_watches();
        };
        let lag = lock.lag(silence).await;
        assert!(lag < 5 * SECOND, "{lag:?}");
    });
}

#[test]
fn waits_share_eight_watches_that_end_with_them() {
    run(&[Limit::Lock; 20], async |cluster| {
        let keys: Vec<String> = (0..20).map(|number| format!("l{number}")).collect();
        let holder = process(cluster).0.lock_manager();
        let (client, connection) = process(cluster);

        for round in 0..2 {
            let mut waits = JoinSet::new();
            for key in &keys {
                assert_eq!(holder.acquire(key, "a", None, None).await, Ok(true));
            }
            for key in keys.iter().cycle().take(200) {
                let key = key.clone();
                let locks = client.lock_manager();
                waits.spawn(async move { locks.wait_for(&key, Some(10 * SECOND)).await });
            }
            let before = connection.count("WATCH locks");
            sleep(5 * SECOND).await;
            assert_eq!(connection.count("WATCH locks") - before, 8, "{round}");

            for key in &keys {
                holder.release(key, "a").await.unwrap();
            }
            let results = waits.join_all().await;
            assert!(results.iter().all(|result| *result == Ok(true)));
            sleep(SECOND).await;
        }
    });
}

/// Returns a plan that denies the first such request for a collection, or for an object with a long name.
fn deny(operation: &str) -> FaultPlan {
    FaultPlan::new(Some(Fault {
        first: RequestId::first(operation),
        failure: Failure::Replaced(ProxyResponse::Forbidden),
        extent: Extent::Once,
    }))
}
