//! One client with many tenants, each with its own limit under a shared one (docs/workers.md).

use std::time::Duration;

use futures::future::join_all;
use sluice::api::claim::ClaimPhase;
use sluice::client::{AcquireError, Client, Request};
use sluice::ledger::{LimitKey, LimitKind};
use sluice_sdk_sim::workload::{Limit, Settings};
use sluice_sdk_sim::{Cluster, NAMESPACE, Workload};
use tokio::time::{sleep, timeout};

use super::{ONE_SLOT, connect};

/// Twice the 32 pending claims that a client may have on one limit.
const BUSY_TENANTS: usize = 64;
/// Less than the rotation of these claims would take, at one per second.
const PROMPTLY: Duration = Duration::from_secs(3);

/// Starts a cluster with the shared limit `l0` and the family `l1`. Its controller emits no events.
fn start_tenants(shared: Limit, each: Limit) -> (Cluster, Client) {
    let family = Settings {
        is_family: true,
        ..Settings::default()
    };
    let workload = Workload {
        latency: Duration::from_millis(10),
        limits: vec![shared, each],
        settings: [(1, family)].into(),
        ..Workload::default()
    };
    let cluster = Cluster::start(&workload, None);
    let key = LimitKey::new(LimitKind::Limit, NAMESPACE.into(), "l1".into());
    cluster.with(|server| {
        server.edit_spec(&key, |spec| {
            spec.family.as_mut().unwrap().workers_max = 1_000;
        })
    });

    let client = connect(&cluster).builder(None).build().unwrap();
    (cluster, client)
}

fn slots(slots: u32) -> Limit {
    Limit::Slots {
        slots,
        lock_delay: Duration::ZERO,
        named: false,
    }
}

fn keys(tenant: usize) -> [String; 2] {
    ["l0".to_owned(), format!("l1:t{tenant}")]
}

fn request(client: &Client, tenant: usize) -> Request {
    client.concurrency(keys(tenant))
}

fn pending_claims(cluster: &Cluster) -> usize {
    cluster.with(|server| {
        server
            .claims()
            .filter(|seen| seen.claim.status.phase == ClaimPhase::Pending)
            .filter(|seen| !seen.claim.spec.release)
            .count()
    })
}

#[tokio::test(start_paused = true)]
async fn busy_tenants_do_not_delay_an_idle_one() {
    for backlog in [1, 3] {
        let (cluster, client) = start_tenants(slots(200), ONE_SLOT);
        let running = (0..BUSY_TENANTS).map(|tenant| request(&client, tenant).acquire());
        let running = join_all(running).await;
        assert!(running.iter().all(Result::is_ok));

        let tenants = (0..BUSY_TENANTS).cycle().take(BUSY_TENANTS * backlog);
        let waiting: Vec<_> = tenants
            .map(|tenant| request(&client, tenant).acquire())
            .map(|acquisition| tokio::spawn(async { acquisition.await.map(drop) }))
            .collect();
        sleep(Duration::from_millis(100)).await;
        let idle = timeout(PROMPTLY, request(&client, BUSY_TENANTS).acquire()).await;
        assert!(matches!(idle, Ok(Ok(_))), "backlog {backlog}: {idle:?}");

        sleep(PROMPTLY).await;
        let pending = pending_claims(&cluster);
        assert!(pending <= BUSY_TENANTS + 32, "{pending} claims");

        drop(running);
        for result in join_all(waiting).await {
            result.unwrap().unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn hosts_that_have_used_their_rates_do_not_delay_an_idle_one() {
    let rate = |slots, seconds| Limit::Rate {
        slots,
        refill: slots,
        period: Duration::from_secs(seconds),
    };
    // A limit of one slot needs a claim for each take, and a larger one has allotments.
    for burst in [1, 4] {
        let (_cluster, client) = start_tenants(rate(1_000, 1), rate(burst, 3_600));
        let take = |host| client.rate_limit(keys(host)).acquire();
        for _ in 0..burst {
            let taken = join_all((0..BUSY_TENANTS).map(take)).await;
            assert!(taken.iter().all(Result::is_ok));
        }

        let waiting: Vec<_> = (0..BUSY_TENANTS).map(take).map(tokio::spawn).collect();
        for idle in BUSY_TENANTS..BUSY_TENANTS + 5 {
            sleep(Duration::from_secs(1)).await;
            let taken = timeout(PROMPTLY, take(idle)).await;
            assert!(matches!(taken, Ok(Ok(()))), "burst {burst}: {taken:?}");
        }
        assert!(!waiting.iter().any(|take| take.is_finished()));
    }
}

#[tokio::test(start_paused = true)]
async fn tenants_that_the_shared_limit_blocks_have_at_most_32_claims() {
    let (cluster, client) = start_tenants(ONE_SLOT, ONE_SLOT);
    let _running = request(&client, 0).acquire().await.unwrap();
    for tenant in 1..=BUSY_TENANTS {
        tokio::spawn(request(&client, tenant).acquire());
    }

    sleep(Duration::from_secs(20)).await;
    assert!((31..=32).contains(&pending_claims(&cluster)));
}

#[tokio::test(start_paused = true)]
async fn no_timeout_blames_a_controller_that_is_responding() {
    for (shared, seconds) in [(200, 2), (200, 15), (64, 30)] {
        let (_cluster, client) = start_tenants(slots(shared), ONE_SLOT);
        let running = (0..BUSY_TENANTS).map(|tenant| request(&client, tenant).acquire());
        let _running = join_all(running).await;

        let waiting = (0..BUSY_TENANTS).chain(0..BUSY_TENANTS).map(|tenant| {
            let request = request(&client, tenant).timeout(Duration::from_secs(seconds));
            request.acquire()
        });
        for result in join_all(waiting).await {
            let error = result.unwrap_err();
            let is_timeout = matches!(error, AcquireError::Timeout { .. });
            assert!(
                is_timeout && !error.to_string().contains("no controller"),
                "{shared} slots, {seconds} s: {error}"
            );
        }
    }
}
