//! Uses the SDK with embedded limits: the same ledger runs in-process, without a cluster or API
//! server.
//!
//! ```sh
//! cargo run --example embedded --no-default-features --features embedded
//! ```

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use sluice::client::{Client, Limits};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::embedded(
        Limits::new()
            .slots("matlab", 2)
            .rate("api", 5, Duration::from_secs(1))
            .lock("production"),
    )?;

    // Ten tasks, two at a time.
    let (now, most) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let tasks: Vec<_> = (0..10)
        .map(|_| {
            let (client, now, most) = (client.clone(), Arc::clone(&now), Arc::clone(&most));
            tokio::spawn(async move {
                let slots = client.concurrency("matlab").acquire().await?;
                most.fetch_max(now.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
                tokio::time::sleep(Duration::from_millis(10)).await;
                now.fetch_sub(1, Ordering::SeqCst);
                drop(slots);
                Ok::<_, sluice::client::AcquireError>(())
            })
        })
        .collect();
    for task in tasks {
        task.await??;
    }
    println!(
        "at most {} tasks ran concurrently",
        most.load(Ordering::SeqCst)
    );

    // While the lock is held, `try_acquire` fails immediately.
    let held = client.request().lock("production").acquire().await?;
    match client.request().lock("production").try_acquire().await {
        Ok(_) => println!("the lock was free"),
        Err(error) => println!("{error}"),
    }
    held.release().await?;
    client.rate_limit("api").occupy(5).acquire().await?;

    let report = client.close(Duration::from_secs(5)).await;
    println!("clean shutdown: {}", report.is_clean());
    Ok(())
}
