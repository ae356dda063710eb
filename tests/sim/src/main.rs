//! The `sluice-sim` binary: runs any number of seeds, replays one seed, runs the seeded bugs or
//! tests all crash points.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use clap::{Parser, Subcommand};
use sluice_sim::batch::{Batch, run_many};
use sluice_sim::bugs::catch::{self, Caught};
use sluice_sim::bugs::list::{self, Entry};
use sluice_sim::run::run;
use sluice_sim::world::persistent_faults::PersistentFault;
use sluice_sim::{bugs as seeded, crash_points, thread_pool};

/// Simulates clusters with Sluice, one for each seed.
#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    command: Option<What>,
    /// How many seeds at most.
    #[arg(long, default_value_t = 10_000)]
    seeds: u64,
    /// How many minutes at most.
    #[arg(long)]
    minutes: Option<u64>,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// Threads; all cores without it.
    #[arg(long)]
    threads: Option<usize>,
    /// Only these troubles, in every seed, as in `--troubles=kubelets,edits`; `--troubles` alone: none.
    #[arg(
        long,
        global = true,
        value_delimiter = ',',
        num_args = 0..,
        require_equals = true
    )]
    troubles: Option<Vec<PersistentFault>>,
    /// Whether every seed has slot names, or none. By default, a quarter of the seeds has them.
    #[arg(long, global = true, value_name = "BOOL")]
    names: Option<bool>,
    /// Passes over violations of rules whose names contain this.
    #[arg(long, global = true)]
    ignore: Vec<String>,
}

#[derive(Subcommand)]
enum What {
    /// Runs one seed, and tells its story if it fails.
    Replay {
        /// The seed.
        seed: u64,
        /// Names whose story is told too.
        #[arg(long)]
        about: Vec<String>,
    },
    /// Prints a hash of each run: a change that is to change nothing leaves all of them as they are.
    Traces {
        /// The first seed.
        #[arg(long, default_value_t = 1)]
        from: u64,
        /// How many seeds.
        #[arg(long, default_value_t = 2_000)]
        seeds: u64,
    },
    /// Shows for each trouble alone the first seed that breaks something.
    Troubles {
        /// Seeds for each.
        #[arg(long, default_value_t = 100)]
        seeds: u64,
    },
    /// Runs every seeded bug, and shows what catches it.
    Bugs {
        /// Only those whose name contains this.
        #[arg(long, default_value = "")]
        only: String,
        /// In place of what `tests/sim/bugs.txt` names: all directed runs, and so many seeds where none of them catches it.
        #[arg(long)]
        search: Option<u64>,
    },
    /// Lets every write of every workload meet every fate.
    CrashPoints {
        /// Pairs of points beside the single ones, for each workload.
        #[arg(long, default_value_t = 0)]
        pairs: u64,
    },
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if let Ok(filter) = std::env::var("SLUICE_LOG") {
        tracing_subscriber::fmt()
            .with_env_filter(filter)
            .without_time()
            .init();
    }
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let threads = arguments.threads.unwrap_or(cores);
    let batch = Batch {
        from: arguments.from,
        seeds: arguments.seeds,
        at_most: arguments
            .minutes
            .map(|minutes| Duration::from_secs(minutes * 60)),
        threads,
        troubles: arguments.troubles,
        has_names: arguments.names,
        ignored: arguments.ignore,
    };
    match arguments.command {
        None => seeds(&batch),
        Some(What::Replay { seed, about }) => replay(&batch, seed, &about),
        Some(What::Traces { from, seeds }) => traces(&Batch {
            from,
            seeds,
            ..batch
        }),
        Some(What::Troubles { seeds }) => troubles(&Batch { seeds, ..batch }),
        Some(What::Bugs { only, search }) => bugs(&only, search, threads),
        Some(What::CrashPoints { pairs }) => points(pairs, threads),
    }
}

fn verdict(is_well: bool) -> ExitCode {
    if is_well {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

fn seeds(batch: &Batch) -> ExitCode {
    let sum = run_many(batch, |done| eprintln!("{done} seeds"));
    println!("{sum}");
    let unreached = sum.unreached();
    if sum.seeds >= 1_000 && !unreached.is_empty() {
        println!("never reached: {unreached:?}");
        return ExitCode::FAILURE;
    }
    verdict(sum.failure.is_none())
}

fn replay(batch: &Batch, seed: u64, about: &[String]) -> ExitCode {
    match run(batch.plan(seed), about) {
        Ok(outcome) => {
            println!(
                "seed {seed}: {} events, {} faults, trace {:016x}, no violation",
                outcome.events, outcome.faults, outcome.trace
            );
            ExitCode::SUCCESS
        }
        Err(failure) => {
            println!("{failure}");
            ExitCode::FAILURE
        }
    }
}

fn traces(batch: &Batch) -> ExitCode {
    let seeds: Vec<u64> = (batch.from..batch.from.saturating_add(batch.seeds)).collect();
    let lines = Mutex::new(BTreeMap::new());
    thread_pool::each(batch.threads, &seeds, |seed| {
        let line = match run(batch.plan(*seed), &[]) {
            Ok(outcome) => format!("{:016x}", outcome.trace),
            Err(failure) => format!("{} after {}", failure.violation.rule, failure.events),
        };
        lines
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(*seed, line);
    });
    for (seed, line) in lines.into_inner().unwrap_or_else(PoisonError::into_inner) {
        println!("{seed} {line}");
    }
    ExitCode::SUCCESS
}

fn troubles(batch: &Batch) -> ExitCode {
    let mut is_quiet = true;
    let each = PersistentFault::ALL.map(|trouble| vec![trouble]);
    for troubles in [Vec::new()].into_iter().chain(each) {
        let alone = Batch {
            troubles: Some(troubles.clone()),
            ..batch.clone()
        };
        let sum = run_many(&alone, |_| {});
        match &sum.failure {
            None => println!("{troubles:?}: {} seeds, no violation", sum.seeds),
            Some(failure) => {
                is_quiet = false;
                let violation = &failure.violation;
                println!(
                    "{troubles:?}: seed {}: {}: {}",
                    failure.seed, violation.rule, violation.what
                );
            }
        }
    }
    verdict(is_quiet)
}

fn bugs(only: &str, search: Option<u64>, threads: usize) -> ExitCode {
    let entries = match list::entries() {
        Ok(entries) => entries,
        Err(error) => {
            println!("{error}");
            return ExitCode::FAILURE;
        }
    };
    let chosen = entries.into_iter().filter(|it| it.name.contains(only));
    let chosen: Vec<Entry> = chosen.collect();
    let survivors = AtomicUsize::new(0);
    thread_pool::each(threads, &chosen, |Entry { name, what, check }| {
        let caught: Vec<Caught> = match (seeded::named(name), check, search) {
            (None, check, _) => {
                println!("{name}: {what}\n    only in the core itself: {check:?}");
                return;
            }
            (Some(bug), _, Some(seeds)) => catch::search(bug, seeds),
            (Some(bug), check, None) => catch::as_listed(bug, check).into_iter().collect(),
        };
        let mut lines: Vec<String> = caught.iter().map(|it| format!("\n    {it}")).collect();
        if caught.is_empty() {
            survivors.fetch_add(1, Ordering::Relaxed);
            lines.push("\n    NOTHING catches it".to_owned());
        }
        println!("{name}: {what}{}", lines.concat());
    });
    let survivors = survivors.into_inner();
    println!("{} bugs, {survivors} not caught", chosen.len());
    verdict(survivors == 0)
}

fn points(pairs: u64, threads: usize) -> ExitCode {
    let sum = crash_points::walk(crash_points::WORKLOADS, pairs, threads);
    for (workload, runs) in &sum.runs {
        println!("{runs:>7} runs of {workload}");
    }
    for failure in &sum.failures {
        println!("VIOLATION: {failure}");
    }
    println!(
        "{} runs, {} violations",
        sum.runs.values().sum::<u64>(),
        sum.failures.len()
    );
    verdict(sum.failures.is_empty())
}
