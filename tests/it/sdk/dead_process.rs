//! Tests processes that exit without releasing their pooled claims. Assumes that the next process
//! runs on the same host.

use std::process::Command;
use std::time::{Duration, Instant};

use super::killed::{Running, client_of_program, said, say, start};
use super::stage::{LEASE, client, finish_empty};
use crate::support::Fixture;

/// How long the next program may wait for slots that no process uses.
const SOON: Duration = Duration::from_secs(5);

/// Uses a slot several times, so that its client keeps the slot. Then it does nothing until it is killed.
#[tokio::test]
#[ignore = "a program that the other tests run"]
async fn program() {
    let client = client_of_program().await;
    for _ in 0..5 {
        let slots = client.concurrency("gpu").acquire().await.unwrap();
        slots.release().await.unwrap();
    }
    say("done");
    std::future::pending::<()>().await;
}

fn signal(program: &Running, signal: &str) {
    let pid = program.0.id().to_string();
    let sent = Command::new("kill").args(["-s", signal, &pid]).status();
    assert!(sent.unwrap().success());
}

/// Ends right after it has given a slot back, before the release is sent.
#[tokio::test]
#[ignore = "a program that another test runs"]
async fn hasty_program() {
    let client = client_of_program().await;
    let slots = client.concurrency("gpu").acquire().await.unwrap();
    say("holds");
    drop(slots);
    std::process::abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_program_gave_back_with_its_last_step_is_free_soon() {
    let fixture = Fixture::with_limit("sdk-kept-hasty", "gpu", 1).await;
    let (mut program, _) = said(start(&fixture, "sdk::dead_process::hasty_program")).await;
    let client = client(&fixture).await;
    let ended = tokio::task::spawn_blocking(move || program.0.wait().unwrap());
    assert!(!ended.await.unwrap().success());
    let begun = Instant::now();
    let next = client.concurrency("gpu").acquire().await.unwrap();
    assert!(begun.elapsed() < SOON, "{:?}", begun.elapsed());
    next.release().await.unwrap();
    finish_empty(fixture, "gpu").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_killed_program_kept_unused_is_free_soon() {
    let fixture = Fixture::with_limit("sdk-kept-killed", "gpu", 1).await;
    let (program, _) = said(start(&fixture, "sdk::dead_process::program")).await;
    assert_eq!(
        fixture.limit_now("gpu").await.holders().len(),
        1,
        "it keeps its slot"
    );
    drop(program);
    let killed = Instant::now();
    let client = client(&fixture).await;
    let next = client.concurrency("gpu").acquire().await.unwrap();
    assert!(killed.elapsed() < SOON, "{:?}", killed.elapsed());
    next.release().await.unwrap();
    finish_empty(fixture, "gpu").await;
}

/// Starts another use of a pooled claim, and keeps using it until it is killed.
#[tokio::test]
#[ignore = "a program that another test runs"]
async fn busy_program() {
    let client = client_of_program().await;
    for _ in 0..5 {
        let slots = client.concurrency("gpu").acquire().await.unwrap();
        slots.release().await.unwrap();
    }
    let _slots = client.concurrency("gpu").acquire().await.unwrap();
    say("holds");
    std::future::pending::<()>().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pooled_claim_that_is_in_use_at_a_kill_stays_taken_for_its_lease() {
    let fixture = Fixture::with_limit("sdk-kept-busy", "gpu", 1).await;
    let (program, _) = said(start(&fixture, "sdk::dead_process::busy_program")).await;
    drop(program);
    let killed = Instant::now();
    let client = client(&fixture).await;
    let next = client.concurrency("gpu").acquire().await.unwrap();
    let waited = killed.elapsed();
    assert!(waited > LEASE.mul_f64(0.6), "{waited:?}");
    next.release().await.unwrap();
    finish_empty(fixture, "gpu").await;
}

/// A stopped process is as silent as a dead one. It can go on, so its slots are not free before its lease is over.
#[tokio::test(flavor = "multi_thread")]
async fn what_a_stopped_program_keeps_is_not_free() {
    let fixture = Fixture::with_limit("sdk-kept-stopped", "gpu", 1).await;
    let (program, _) = said(start(&fixture, "sdk::dead_process::program")).await;
    signal(&program, "STOP");
    let stopped = Instant::now();
    let client = client(&fixture).await;
    let next = tokio::spawn(client.concurrency("gpu").acquire());
    fixture.waiting("gpu", 1).await;
    let next = next.await.unwrap().unwrap();
    assert!(
        stopped.elapsed() > LEASE.mul_f64(0.6),
        "{:?}",
        stopped.elapsed()
    );
    signal(&program, "CONT");
    assert_eq!(next.check(), Ok(()));
    next.release().await.unwrap();
    drop(program);
    finish_empty(fixture, "gpu").await;
}
