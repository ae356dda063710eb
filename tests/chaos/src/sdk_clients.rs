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
use crate::raw_clients::{Beliefs, LEASE, note, wall_micros};
use crate::store::Era;

/// How many programs there are.
const PROGRAMS: usize = 3;
/// The number of tasks of each program. Together the tasks want twice as many slots as the limit has.
const TASKS: usize = 4;
/// The longest time that a task waits for its slot.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// Runs all programs until it is dropped.
pub(crate) async fn live(fixture: &Fixture, rng: &mut Rng, world: &RwLock<Era>, beliefs: &Beliefs) {
    let programs: Vec<Program<'_>> = (0..PROGRAMS)
        .map(|number| Program {
            fixture,
            number,
            world,
            beliefs,
            client: Mutex::new(None),
        })
        .collect();
    let tasks = programs.iter().flat_map(|program| {
        let rng: Vec<Rng> = (0..TASKS).map(|_| rng.fork()).collect();
        rng.into_iter().map(move |mut rng| async move {
            loop {
                program.once(&mut rng).await;
            }
        })
    });
    let _: Vec<()> = join_all(tasks).await;
}

/// A program with its tasks.
struct Program<'a> {
    fixture: &'a Fixture,
    number: usize,
    world: &'a RwLock<Era>,
    beliefs: &'a Beliefs,
    /// The client, and the era in which it was created. After a restored backup the program needs a new client.
    client: Mutex<Option<(usize, Client)>>,
}

impl Program<'_> {
    /// Acquires a slot, uses it and releases it.
    async fn once(&self, rng: &mut Rng) {
        sleep(Duration::from_millis(rng.u64(..20))).await;
        let era = self.world.read().await.number;
        let Some(client) = self.client_of(era) else {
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
            let belief = HolderInterval {
                claim,
                from_micros,
                until_micros,
            };
            note(self.beliefs, self.world, era, belief).await;
        }
    }

    fn client_of(&self, era: usize) -> Option<Client> {
        let mut client = self.client.lock().ok()?;
        if let Some((began, client)) = &*client
            && *began == era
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
        *client = Some((era, new.clone()));
        Some(new)
    }
}
