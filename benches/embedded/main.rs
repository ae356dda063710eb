//! Acquire/release cycles per second inside one process: `cargo bench --bench embedded`.
//!
//! A cycle includes all of the SDK's work: the request, its validation, the ledger, the guard and its release. The baseline
//! is tokio's `Semaphore`, which only counts permits. Rounds of both are interleaved, so that a load spike affects them
//! equally. The report shows medians.

#[expect(
    dead_code,
    reason = "shared by all benchmarks; this one uses only part of it"
)]
#[path = "../report/mod.rs"]
mod report;

use std::fmt::Display;
use std::sync::{Barrier, OnceLock};
use std::time::Instant;

use futures::executor::block_on;
use report::{Report, median, rate};
use sluice::client::{Client, EmbeddedError};
use tokio::sync::Semaphore;

/// Rounds of each load.
const ROUNDS: usize = 5;
/// Cycles per round.
const CYCLES: usize = 100_000;
/// Cycles per round in which threads wait for each other.
const CYCLES_CONTENDED: usize = 20_000;

/// Threads that share the slots of one limit, and the cycles of a round.
#[derive(Clone, Copy)]
struct Load {
    threads: usize,
    slots: u32,
    cycles: usize,
}

/// Cycles per second in one round.
struct Rates {
    sluice: f64,
    semaphore: f64,
}

fn main() -> Result<(), EmbeddedError> {
    let mut report = Report::default();
    for (threads, slots, cycles) in [
        (1, 1, CYCLES),
        (16, 16, CYCLES),
        (16, 4, CYCLES_CONTENDED),
        (16, 1, CYCLES_CONTENDED),
    ] {
        let load = Load {
            threads,
            slots,
            cycles,
        };
        let rounds: Vec<Rates> = (0..ROUNDS)
            .map(|_| measure(load))
            .collect::<Result<_, _>>()?;

        let rates = rounds.iter().map(|round| round.sluice);
        let ratios = rounds.iter().map(|round| round.semaphore / round.sluice);
        let mut figures = report.about(format!("embedded, {threads} threads on {slots} slots: "));
        figures.note("cycles", median(rates), "/s");
        figures.note("time / tokio's Semaphore", median(ratios), "x");
    }
    report.print();
    Ok(())
}

/// Runs one round with Sluice, and one with the semaphore.
fn measure(load: Load) -> Result<Rates, EmbeddedError> {
    let client = Client::embedded([("gpu", load.slots)])?;
    let semaphore = Semaphore::new(load.slots as usize);
    Ok(Rates {
        sluice: cycles_per_second(load, || cycle(client.concurrency("gpu").acquire())),
        semaphore: cycles_per_second(load, || cycle(semaphore.acquire())),
    })
}

/// Runs the load's cycles, shared among its threads.
fn cycles_per_second(load: Load, run_cycle: impl Fn() + Sync) -> f64 {
    let start = Barrier::new(load.threads);
    // The first worker starts the clock, because a round of the semaphore is not much longer than starting the threads.
    let started = OnceLock::new();
    std::thread::scope(|scope| {
        for _ in 0..load.threads {
            scope.spawn(|| {
                start.wait();
                started.get_or_init(Instant::now);
                for _ in 0..load.cycles / load.threads {
                    run_cycle();
                }
            });
        }
    });
    let elapsed = started.get().map(Instant::elapsed);
    rate(load.cycles, elapsed.unwrap_or_default())
}

/// Waits for a guard, and drops it.
fn cycle<Guard, Error: Display>(acquisition: impl Future<Output = Result<Guard, Error>>) {
    let guard = block_on(acquisition)
        .unwrap_or_else(|error| unreachable!("these requests cannot fail: {error}"));
    drop(guard);
}
