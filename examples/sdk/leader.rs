//! A service whose background task runs on one replica at a time, and hands over promptly on SIGTERM.
//!
//! ```sh
//! kubectl apply -f examples/limits.yaml
//! cargo run --example leader
//! ```
//!
//! Start a second copy, and stop the first with Ctrl-C or SIGTERM. An argument selects another lock than
//! `production`.

use std::time::Duration;

use sluice::client::{AcquireError, CancellationToken, Client, RunError};
use tokio::signal::unix::{SignalKind, signal};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let lock = std::env::args()
        .nth(1)
        .unwrap_or_else(|| "production".to_owned());
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let client = Client::try_default().await?;
    let _drain = client.drain_guard(Duration::from_secs(10));

    let shutdown = CancellationToken::new();
    let mut leader = tokio::spawn(lead(client, lock, shutdown.clone()));
    tokio::select! {
        result = &mut leader => return Ok(result??),
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }

    // The drain guard does not release a lock that a task still holds, so the task must finish first.
    shutdown.cancel();
    Ok(leader.await??)
}

/// Works under the lock until `shutdown` is cancelled, and queues again after a loss.
async fn lead(
    client: Client,
    lock: String,
    shutdown: CancellationToken,
) -> Result<(), AcquireError> {
    loop {
        println!("waiting for {lock}");
        let request = client.request().lock(&lock).cancel(&shutdown);
        let stop = shutdown.clone();
        match request.run(async move |_| work(stop).await).await {
            Ok(()) | Err(RunError::Acquire(AcquireError::Cancelled { .. })) => return Ok(()),
            Err(RunError::Acquire(error)) if !error.is_retryable() => return Err(error),
            Err(error) => eprintln!("{error}"),
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

async fn work(shutdown: CancellationToken) -> std::io::Result<()> {
    println!("leading");
    while !shutdown.is_cancelled() {
        // One step of the work.
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    println!("stopped");
    Ok(())
}
