//! Acquires slots and a lock in async code, does work guarded by a fencing token, and releases
//! them.
//!
//! ```sh
//! kubectl apply -f examples/limits.yaml        # the limit matlab, the lock production
//! cargo run --example async                    # or: -- LIMIT LOCK
//! ```

use std::time::Duration;

use sluice::client::{Client, Slots};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let limit = arguments.next().unwrap_or_else(|| "matlab".to_owned());
    let lock = arguments.next().unwrap_or_else(|| "production".to_owned());

    // Uses the same server and namespace as kubectl, or the in-cluster configuration in a pod.
    let client = Client::try_default().await?;
    // Declared first so that it is dropped last: when `main` returns, it waits for pending
    // releases.
    let _drain = client.drain_guard(Duration::from_secs(10));

    // Acquires the slots and the lock atomically. The request waits in the same queue as pods.
    let slots = client
        .request()
        .slots(&limit, 2)
        .lock(&lock)
        .timeout(Duration::from_secs(60))
        .acquire()
        .await?;
    println!("holding {:?}", slots.tokens());
    for step in 1..=3 {
        work(&slots, &lock, step).await?;
    }
    slots.release().await?;
    println!("released");

    // `run` acquires the slots, runs the body and releases them. The body is cancelled if the slots
    // are lost.
    let answer = client
        .concurrency(&*limit)
        .timeout(Duration::from_secs(60))
        .run(async |slots| -> Result<_, std::io::Error> {
            println!("body is holding {:?}", slots.token(&limit));
            Ok(42)
        })
        .await?;
    println!("body returned {answer}");
    Ok(())
}

/// Performs one step of work that requires the slots.
async fn work(slots: &Slots, lock: &str, step: u32) -> Result<(), Box<dyn std::error::Error>> {
    // `check` only reads the clock and sends no request. The process could be suspended for an hour
    // between the check and a write, so include the token in each write. The target system should
    // reject tokens below the highest it has seen.
    slots.check()?;
    println!("step {step}, fenced by {:?}", slots.token(lock));
    tokio::time::sleep(Duration::from_millis(100)).await;
    Ok(())
}
