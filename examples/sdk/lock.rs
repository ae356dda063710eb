//! Locks identified by key and holder, with the same methods as Prefect's lock managers.
//!
//! ```sh
//! kubectl apply -f examples/limits.yaml        # creates the lock production
//! cargo run --example lock                     # or: -- LOCK
//! ```
//!
//! If you want a guard and a fencing token, `client.request().lock("production")` is simpler; see
//! `async.rs`.

use std::time::Duration;

use sluice::client::{Client, LockError, LockManager};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let key = std::env::args().nth(1);
    let key = key.unwrap_or_else(|| "production".to_owned());
    let client = Client::try_default().await?;
    let _drain = client.drain_guard(Duration::from_secs(10));

    // This works with code that accepts any `LockManager`.
    let locks: Box<dyn LockManager> = Box::new(client.lock_manager());
    let timeout = Some(Duration::from_secs(60));
    if !locks.acquire(&key, "run-7", timeout, None).await? {
        println!("timed out after one minute waiting for {key}");
        return Ok(());
    }
    println!(
        "run-7 holds {key}: {}",
        locks.is_lock_holder(&key, "run-7").await?
    );

    // A zero timeout makes a single attempt. If the lock is not free, the result is `false` rather
    // than an error.
    let second = locks
        .acquire(&key, "run-8", Some(Duration::ZERO), None)
        .await?;
    println!("run-8 acquired {key}: {second}");

    // A holder cannot release another holder's lock.
    match locks.release(&key, "run-8").await {
        Err(LockError::NotHolder { .. }) => {
            println!("run-8 cannot release {key}: it is not the holder")
        }
        Err(error) => return Err(error.into()),
        Ok(()) => return Err("run-8 released a lock that it did not hold".into()),
    }
    locks.release(&key, "run-7").await?;

    // Waits until the lock is free, but does not acquire it.
    println!("free: {}", locks.wait_for(&key, timeout).await?);
    Ok(())
}
