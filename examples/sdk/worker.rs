//! A pipeline with a per-worker limit on one step: downloads are unlimited, but each worker runs at
//! most two training jobs at a time. A single limit with `perWorker` covers all workers.
//!
//! ```sh
//! kubectl apply -f - <<END
//! apiVersion: sluice.dev/v1alpha1
//! kind: ConcurrencyLimit
//! metadata: {name: train}
//! spec: {slots: 2, perWorker: {podLabel: sluice.dev/worker}}
//! END
//! SLUICE_WORKER=worker-1 cargo run --example worker        # or: -- FAMILY JOBS
//! ```
//!
//! In a pod, the worker name comes from the `sluice.dev/worker` label, which the downward API
//! mounts at `/etc/podinfo/labels`.

use std::time::Duration;

use sluice::client::{AcquireError, Client, Worker};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let family = arguments.next().unwrap_or_else(|| "train".to_owned());
    let jobs: u32 = arguments.next().map_or(Ok(6), |text| text.parse())?;

    let client = Client::try_default().await?;
    let _drain = client.drain_guard(Duration::from_secs(10));
    // Fails if no worker name is configured; there is no default worker.
    let worker = client.worker(None)?;
    println!("worker {}", worker.name());

    let running: Vec<_> = (1..=jobs)
        .map(|job| tokio::spawn(run(worker.clone(), family.clone(), job)))
        .collect();
    for job in running {
        job.await??;
    }
    Ok(())
}

async fn run(worker: Worker, family: String, job: u32) -> Result<(), AcquireError> {
    println!("job {job}: downloading");
    tokio::time::sleep(Duration::from_millis(50)).await;

    let slots = worker.concurrency(&*family).acquire().await?;
    println!("job {job}: training, {:?}", slots.tokens());
    tokio::time::sleep(Duration::from_millis(200)).await;
    drop(slots); // released in the background; the next step needs no slots

    println!("job {job}: saving");
    Ok(())
}
