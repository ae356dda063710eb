//! Clients that acquire slots through the SDK, frequently and briefly, reusing a few claims.
//!
//! A client's tasks acquire in turn, and a claim is handed from one task to the next in memory.
//! Each use is recorded as if it had a dedicated claim, so the checker detects more concurrent
//! holders than the limit has slots, regardless of what the claims report. Clients compete for the
//! limit with each other, and sometimes with other claims, which forces them to create claims
//! repeatedly.

use std::sync::Mutex;
use std::time::Duration;

use fastrand::Rng;
use futures::future::join_all;
use sluice::client::Client;
use sluice_checker::HolderInterval;
use tokio::sync::RwLock;
use tokio::time::{sleep, timeout};

use crate::fixture::{CALLS, Fixture};
use crate::raw_clients::{HolderLog, LEASE, record_interval, wall_micros};
use crate::store::Timeline;

/// Number of clients.
const APPLICATIONS: usize = 3;
/// Number of tasks per client. In total, the tasks request twice as many slots as the limit has.
const TASKS: usize = 4;
/// The longest time that a task waits for its slot.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// Runs all clients until the future is dropped.
pub(crate) async fn run(
    fixture: &Fixture,
    rng: &mut Rng,
    timeline: &RwLock<Timeline>,
    intervals: &HolderLog,
) {
    let applications: Vec<Application<'_>> = (0..APPLICATIONS)
        .map(|number| Application {
            fixture,
            number,
            timeline,
            intervals,
            client: Mutex::new(None),
        })
        .collect();
    let tasks = applications.iter().flat_map(|application| {
        let rng: Vec<Rng> = (0..TASKS).map(|_| rng.fork()).collect();
        rng.into_iter().map(move |mut rng| async move {
            loop {
                application.once(&mut rng).await;
            }
        })
    });
    let _: Vec<()> = join_all(tasks).await;
}

/// A simulated application, whose tasks share one SDK client.
struct Application<'a> {
    fixture: &'a Fixture,
    number: usize,
    timeline: &'a RwLock<Timeline>,
    intervals: &'a HolderLog,
    /// The client, and the generation in which it was created. A restore requires a new client.
    client: Mutex<Option<(usize, Client)>>,
}

impl Application<'_> {
    /// Acquires a slot, uses it and releases it.
    async fn once(&self, rng: &mut Rng) {
        sleep(Duration::from_millis(rng.u64(..20))).await;
        let generation = self.timeline.read().await.number;
        let Some(client) = self.client_of(generation) else {
            return;
        };
        let acquired = client.concurrency(CALLS).timeout(WAIT_MAX).acquire().await;
        let Ok(slots) = acquired else { return };
        let from_micros = wall_micros();
        let work = Duration::from_millis(rng.u64(5..150));
        // The task stops immediately when it learns that its slot is lost.
        let _ = timeout(work, slots.lost()).await;
        let until_micros = wall_micros();
        if let Some(claim) = slots.uid() {
            let interval = HolderInterval {
                claim,
                from_micros,
                until_micros,
            };
            record_interval(self.intervals, self.timeline, generation, interval).await;
        }
    }

    fn client_of(&self, generation: usize) -> Option<Client> {
        let mut client = self.client.lock().ok()?;
        if let Some((began, client)) = &*client
            && *began == generation
        {
            return Some(client.clone());
        }
        let new = Client::builder()
            .kube(self.fixture.client.clone())
            .namespace(&self.fixture.namespace)
            .holder(format!("borrower {}", self.number))
            .lease(LEASE)
            .build()
            .ok()?;
        *client = Some((generation, new.clone()));
        Some(new)
    }
}
