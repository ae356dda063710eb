//! The blocking equivalent of `async.rs`, for applications without an async runtime.
//!
//! ```sh
//! kubectl apply -f examples/limits.yaml        # the limit matlab, the lock production
//! cargo run --example blocking                 # or: -- LIMIT LOCK
//! ```

use std::time::Duration;

use sluice::client::{Client, Wait as _};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let limit = arguments.next().unwrap_or_else(|| "matlab".to_owned());
    let lock = arguments.next().unwrap_or_else(|| "production".to_owned());

    let client = Client::try_default().wait()?;
    let _drain = client.drain_guard(Duration::from_secs(10));

    let slots = client
        .request()
        .slots(&limit, 2)
        .lock(&lock)
        .timeout(Duration::from_secs(60))
        .acquire()
        .wait()?;
    println!("holding {:?}", slots.tokens());
    for step in 1..=3 {
        // Check before each step that requires the slots.
        slots.check()?;
        println!("step {step}, fenced by {:?}", slots.token(&lock));
        std::thread::sleep(Duration::from_millis(100));
    }
    slots.release().wait()?;
    println!("released");
    Ok(())
}
