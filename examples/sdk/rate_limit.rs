//! Rate-limits calls to a third-party API across all processes.
//!
//! ```sh
//! kubectl apply -f - <<END
//! apiVersion: sluice.dev/v1alpha1
//! kind: ConcurrencyLimit
//! metadata: {name: api}
//! spec: {slots: 5, decay: {slots: 2, perSeconds: 1}}      # a burst of five, then two per second
//! END
//! cargo run --example rate_limit                           # or: -- LIMIT CALLS
//! ```

use std::time::{Duration, Instant};

use sluice::client::{Client, TryAcquireError};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let limit = arguments.next().unwrap_or_else(|| "api".to_owned());
    let calls: u32 = arguments.next().map_or(Ok(10), |text| text.parse())?;

    let client = Client::try_default().await?;
    let _drain = client.drain_guard(Duration::from_secs(10));
    let start = Instant::now();
    for call in 1..=calls {
        // Waits in the queue. There is nothing to release, because the slots refill over time.
        client
            .rate_limit(&*limit)
            .timeout(Duration::from_secs(60))
            .acquire()
            .await?;
        println!("{:5.1} s: call {call}", start.elapsed().as_secs_f64());
    }
    // Takes three slots atomically, but only if they are available now.
    match client.rate_limit(&*limit).occupy(3).try_acquire().await {
        Ok(()) => println!("acquired three more slots"),
        Err(TryAcquireError::Full { detail, .. }) => {
            println!("three more slots are not available: {detail}")
        }
        Err(error) => return Err(error.into()),
    }
    Ok(())
}
