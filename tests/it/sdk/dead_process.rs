//! Tests processes that exit without releasing their pooled claims. Assumes that the next process
//! runs on the same host.

use std::process::Command;
use std::time::{Duration, Instant};

use super::helpers::{LEASE, client, finish_empty};
use super::killed::{Running, child_client, notify_parent, start, wait_for_first_message};
use crate::support::Fixture;

/// Deadline for the next process to acquire slots that no process is using.
const RECLAIM_TIMEOUT: Duration = Duration::from_secs(5);

/// Uses a slot several times so that its client pools the claim, then idles until it is killed.
#[tokio::test]
#[ignore = "is the child process of another test"]
async fn subprocess_idle() {
    let client = child_client().await;
    for _ in 0..5 {
        let slots = client.concurrency("gpu").acquire().await.unwrap();
        slots.release().await.unwrap();
    }
    notify_parent("done");
    std::future::pending::<()>().await;
}

fn signal(child: &Running, signal: &str) {
    let pid = child.0.id().to_string();
    let sent = Command::new("kill").args(["-s", signal, &pid]).status();
    assert!(sent.unwrap().success());
}

/// Aborts right after dropping its slots, before the release is sent.
#[tokio::test]
#[ignore = "is the child process of another test"]
async fn subprocess_aborting() {
    let client = child_client().await;
    let slots = client.concurrency("gpu").acquire().await.unwrap();
    notify_parent("holds");
    drop(slots);
    std::process::abort();
}

/// Starts another use of a pooled claim, and keeps using it until it is killed.
#[tokio::test]
#[ignore = "is the child process of another test"]
async fn subprocess_busy() {
    let client = child_client().await;
    for _ in 0..5 {
        let slots = client.concurrency("gpu").acquire().await.unwrap();
        slots.release().await.unwrap();
    }
    let _slots = client.concurrency("gpu").acquire().await.unwrap();
    notify_parent("holds");
    std::future::pending::<()>().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn busy_claim_of_a_killed_process_lasts_for_its_lease() {
    let fixture = Fixture::with_limit("sdk-kept-busy", "gpu", 1).await;
    let (child, _) =
        wait_for_first_message(start(&fixture, "sdk::dead_process::subprocess_busy")).await;
    drop(child);
    let killed = Instant::now();
    let client = client(&fixture).await;
    let next = client.concurrency("gpu").acquire().await.unwrap();
    let waited = killed.elapsed();
    assert!(waited > LEASE.mul_f64(0.6), "{waited:?}");
    next.release().await.unwrap();
    finish_empty(fixture, "gpu").await;
}

mod timed {
    use super::*;
    use crate::support::machine;

    #[tokio::test(flavor = "multi_thread")]
    async fn slots_dropped_just_before_a_crash_are_reclaimed() {
        let _machine = machine::share().await;
        let fixture = Fixture::with_limit("sdk-kept-hasty", "gpu", 1).await;
        let (mut child, _) =
            wait_for_first_message(start(&fixture, "sdk::dead_process::subprocess_aborting")).await;
        let client = client(&fixture).await;
        let exited = tokio::task::spawn_blocking(move || child.0.wait().unwrap());
        assert!(!exited.await.unwrap().success());
        let started = Instant::now();
        let next = client.concurrency("gpu").acquire().await.unwrap();
        assert!(
            started.elapsed() < RECLAIM_TIMEOUT,
            "{:?}",
            started.elapsed()
        );
        next.release().await.unwrap();
        finish_empty(fixture, "gpu").await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn idle_claim_of_a_killed_process_is_reclaimed() {
        let _machine = machine::share().await;
        let fixture = Fixture::with_limit("sdk-kept-killed", "gpu", 1).await;
        let (child, _) =
            wait_for_first_message(start(&fixture, "sdk::dead_process::subprocess_idle")).await;
        assert_eq!(
            fixture.get_limit("gpu").await.holders().len(),
            1,
            "the idle claim must stay pooled"
        );
        drop(child);
        let killed = Instant::now();
        let client = client(&fixture).await;
        let next = client.concurrency("gpu").acquire().await.unwrap();
        assert!(killed.elapsed() < RECLAIM_TIMEOUT, "{:?}", killed.elapsed());
        next.release().await.unwrap();
        finish_empty(fixture, "gpu").await;
    }

    /// A stopped process is as silent as a dead one, but it can resume, so its slots are not free until its lease expires.
    #[tokio::test(flavor = "multi_thread")]
    async fn idle_claim_of_a_stopped_process_is_not_reclaimed() {
        let _machine = machine::share().await;
        let fixture = Fixture::with_limit("sdk-kept-stopped", "gpu", 1).await;
        let (child, _) =
            wait_for_first_message(start(&fixture, "sdk::dead_process::subprocess_idle")).await;
        signal(&child, "STOP");
        let stopped = Instant::now();
        let client = client(&fixture).await;
        let next = tokio::spawn(client.concurrency("gpu").acquire());
        fixture.wait_for_queue_length("gpu", 1).await;
        let next = next.await.unwrap().unwrap();
        assert!(
            stopped.elapsed() > LEASE.mul_f64(0.6),
            "{:?}",
            stopped.elapsed()
        );
        signal(&child, "CONT");
        assert_eq!(next.check(), Ok(()));
        next.release().await.unwrap();
        drop(child);
        finish_empty(fixture, "gpu").await;
    }
}
