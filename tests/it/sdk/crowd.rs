//! Tests many tasks that acquire slots concurrently.

use std::sync::Arc;

use super::helpers::{client, wait_for_empty};
use super::holder_log::HolderLog;
use crate::sdk_shared::Overlap;
use crate::support::Fixture;

/// How many tasks acquire slots, unless [`CROWD`] is set.
const TASKS: usize = 50;
/// Environment variable that overrides the number of tasks, as in `SLUICE_CROWD=500`.
const CROWD: &str = "SLUICE_CROWD";
/// How many tasks share a client. To the server, one client is one process.
const TASKS_PER_CLIENT: usize = 25;
const ROUNDS: usize = 10;
const SLOTS: u32 = 5;

#[tokio::test]
async fn fifty_tasks_of_ten_acquisitions_share_five_slots() {
    let count: usize = std::env::var(CROWD).map_or(TASKS, |text| text.parse().unwrap());
    let fixture = Fixture::new("sdk-crowd").await;
    fixture
        .create_ready_limit("gpu", i32::try_from(SLOTS).unwrap())
        .await;
    let mut clients = Vec::new();
    for _ in 0..count.div_ceil(TASKS_PER_CLIENT) {
        clients.push(client(&fixture).await);
    }
    let holder_log = HolderLog::default();
    let overlap = Arc::<Overlap>::default();
    let tasks = (0..count).map(|number| {
        let client = clients[number % clients.len()].clone();
        let (holder_log, overlap) = (holder_log.clone(), Arc::clone(&overlap));
        tokio::spawn(async move {
            for _ in 0..ROUNDS {
                let slots = client.concurrency("gpu").acquire().await.unwrap();
                let interval = holder_log.begin(&slots.uid().unwrap(), 1);
                let inside = overlap.enter();
                tokio::task::yield_now().await;
                assert_eq!(slots.check(), Ok(()));
                drop(inside);
                holder_log.end(interval);
                slots.release().await.unwrap();
            }
        })
    });
    for task in tasks.collect::<Vec<_>>() {
        task.await.unwrap();
    }
    overlap.assert_counts(i64::from(SLOTS), count * ROUNDS);
    assert!(holder_log.check(SLOTS) >= 1);
    wait_for_empty(&fixture, "gpu").await;
    fixture.finish_with(&holder_log.for_history()).await;
}
