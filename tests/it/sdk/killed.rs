//! Tests that the slots of a killed process pass to the next request once its lease expires.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};
use std::time::Instant;

use sluice::client::Client;

use super::stage::{LEASE, client, finish_empty};
use crate::support::Fixture;

/// The environment variable with the namespace for the program.
const NAMESPACE: &str = "SLUICE_TEST_NAMESPACE";
/// The beginning of a line that a program prints for its test.
const SAYS: &str = "program says ";

/// Holds a slot until the process is killed.
#[tokio::test]
#[ignore = "a program that the other test runs"]
async fn program() {
    let client = client_of_program().await;
    let slots = client.concurrency("gpu").acquire().await.unwrap();
    say(&slots.claim().unwrap());
    std::future::pending::<()>().await;
}

/// The client of a program that a test runs.
pub(super) async fn client_of_program() -> Client {
    let namespace = std::env::var(NAMESPACE).unwrap();
    let client = Client::builder().namespace(namespace).lease(LEASE);
    client.connect().await.unwrap()
}

/// Tells the test something.
pub(super) fn say(what: &str) {
    println!("\n{SAYS}{what}");
}

/// A process that does not outlive its test.
pub(super) struct Running(pub(super) Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts an ignored test as a program of its own.
pub(super) fn start(fixture: &Fixture, program: &str) -> Running {
    let program = Command::new(std::env::current_exe().unwrap())
        .args([program, "--exact", "--ignored", "--nocapture"])
        .env("KUBECONFIG", fixture.plane().kubeconfig())
        .env(NAMESPACE, fixture.namespace())
        .stdout(Stdio::piped())
        .spawn();
    Running(program.unwrap())
}

/// Waits for what the program says first.
pub(super) async fn said(mut program: Running) -> (Running, String) {
    let said = tokio::task::spawn_blocking(move || {
        let output = BufReader::new(program.0.stdout.take().unwrap());
        let lines = output.lines().map(Result::unwrap);
        let mut said = lines.filter_map(|line| line.strip_prefix(SAYS).map(ToOwned::to_owned));
        let said = said.next().expect("it ended before it said anything");
        (program, said)
    });
    said.await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_killed_program_held_passes_on_when_its_lease_is_over() {
    let fixture = Fixture::with_limit("sdk-killed", "gpu", 1).await;
    let (program, claim) = said(start(&fixture, "sdk::killed::program")).await;
    assert_eq!(fixture.limit_now("gpu").await.holders(), [claim].into());
    let client = client(&fixture).await;
    let next = tokio::spawn(client.concurrency("gpu").acquire());
    fixture.waiting("gpu", 1).await;
    drop(program);
    let killed = Instant::now();
    let next = next.await.unwrap().unwrap();
    // The program had renewed its lease at most a third of the lease before it was killed.
    assert!(
        killed.elapsed() > LEASE.mul_f64(0.6),
        "{:?}",
        killed.elapsed()
    );
    next.release().await.unwrap();
    finish_empty(fixture, "gpu").await;
}
