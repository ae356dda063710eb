//! Tests that the slots of a killed process pass to the next request once its lease expires.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};
use std::time::Instant;

use sluice::client::Client;

use super::helpers::{LEASE, client, finish_empty};
use crate::support::Fixture;

/// The environment variable with the namespace for the child process.
const NAMESPACE: &str = "SLUICE_TEST_NAMESPACE";
/// Prefix of the lines that a child process prints for its parent test.
const MESSAGE_PREFIX: &str = "child message: ";

/// Holds a slot until the process is killed.
#[tokio::test]
#[ignore = "is the child process of another test"]
async fn subprocess_holding() {
    let client = child_client().await;
    let slots = client.concurrency("gpu").acquire().await.unwrap();
    notify_parent(&slots.claim().unwrap());
    std::future::pending::<()>().await;
}

/// Connects the client of a child process.
pub(super) async fn child_client() -> Client {
    let namespace = std::env::var(NAMESPACE).unwrap();
    let client = Client::builder().namespace(namespace).lease(LEASE);
    client.connect().await.unwrap()
}

/// Sends a message to the parent test.
pub(super) fn notify_parent(what: &str) {
    println!("\n{MESSAGE_PREFIX}{what}");
}

/// A process that does not outlive its test.
pub(super) struct Running(pub(super) Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts an ignored test as a child process.
pub(super) fn start(fixture: &Fixture, test: &str) -> Running {
    let child = Command::new(std::env::current_exe().unwrap())
        .args([test, "--exact", "--ignored", "--nocapture"])
        .env("KUBECONFIG", fixture.plane().kubeconfig())
        .env(NAMESPACE, fixture.namespace())
        .stdout(Stdio::piped())
        .spawn();
    Running(child.unwrap())
}

/// Waits for the child's first message.
pub(super) async fn wait_for_first_message(mut child: Running) -> (Running, String) {
    let reader = tokio::task::spawn_blocking(move || {
        let output = BufReader::new(child.0.stdout.take().unwrap());
        let lines = output.lines().map(Result::unwrap);
        let mut messages =
            lines.filter_map(|line| line.strip_prefix(MESSAGE_PREFIX).map(ToOwned::to_owned));
        let message = messages.next().expect("the child exited without a message");
        (child, message)
    });
    reader.await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn slots_of_a_killed_process_are_freed_on_expiry() {
    let fixture = Fixture::with_limit("sdk-killed", "gpu", 1).await;
    let (child, claim) =
        wait_for_first_message(start(&fixture, "sdk::killed::subprocess_holding")).await;
    assert_eq!(fixture.get_limit("gpu").await.holders(), [claim].into());
    let client = client(&fixture).await;
    let next = tokio::spawn(client.concurrency("gpu").acquire());
    fixture.wait_for_queue_length("gpu", 1).await;
    drop(child);
    let killed = Instant::now();
    let next = next.await.unwrap().unwrap();
    // The child had renewed its lease at most a third of the lease before it was killed.
    assert!(
        killed.elapsed() > LEASE.mul_f64(0.6),
        "{:?}",
        killed.elapsed()
    );
    next.release().await.unwrap();
    finish_empty(fixture, "gpu").await;
}
