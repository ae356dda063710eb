//! A program that `tests/testenv/rollback` builds with the earlier version's SDK.
//!
//! It acquires the limit `pool` and takes from `api` continuously, in the namespace of its argument.
//! For each line of input it prints the number of its takes. The line `back-off` also starts one.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use sluice::client::{Client, Wait as _};

#[allow(dead_code, reason = "the tests only check that it compiles")]
fn main() {
    let builder = Client::builder().namespace(std::env::args().nth(1).unwrap());
    let client = builder.connect().wait().unwrap();
    let takes = Arc::new(AtomicUsize::new(0));
    let (pooling, taking, counter) = (client.clone(), client.clone(), Arc::clone(&takes));
    std::thread::spawn(move || {
        while let Ok(_slots) = pooling.concurrency("pool").acquire().wait() {
            std::thread::sleep(Duration::from_millis(10));
        }
    });
    std::thread::spawn(move || {
        while taking.rate_limit("api").acquire().wait().is_ok() {
            taking.spent("api", 1);
            counter.fetch_add(1, Ordering::Relaxed);
            std::thread::sleep(Duration::from_millis(10));
        }
    });
    for line in std::io::stdin().lines() {
        if line.unwrap() == "back-off" {
            client.back_off("api", Duration::from_secs(5));
        }
        println!("{}", takes.load(Ordering::Relaxed));
    }
    client.close(Duration::from_secs(10)).wait().unwrap();
}
