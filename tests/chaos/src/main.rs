//! Runs chaos rounds and prints the results: `cargo run -p sluice-chaos -- --minutes 10`.
//!
//! If the first argument is `controller`, the binary runs a controller instead. This ensures that
//! the controllers under test are built from this tree.

use std::process::ExitCode;
use std::time::Instant;

use clap::{Parser, ValueEnum};
use sluice_chaos::{CONTROLLER, Election, Error, Report, Settings, run_round};

/// Maximum duration of one round's faults, in seconds. Its history must fit in memory.
const ROUND_SECONDS: f64 = 240.0;

/// Runs chaos tests against the controllers on a real control plane.
#[derive(Parser)]
struct Arguments {
    /// Duration of the faults, in minutes, excluding each round's startup, recovery and checks.
    #[arg(long, default_value_t = 4.0)]
    minutes: f64,
    /// Seed for all faults. Round n uses this seed plus n. Defaults to a random seed.
    #[arg(long)]
    seed: Option<u64>,
    /// Whether the controllers elect a leader. With `alternate`, they do so in every other round.
    #[arg(long, value_enum, default_value_t = Elections::Off)]
    election: Elections,
}

#[derive(Clone, Copy, ValueEnum)]
enum Elections {
    Off,
    On,
    Alternate,
}

fn main() -> ExitCode {
    if std::env::args()
        .nth(1)
        .is_some_and(|first| first == CONTROLLER)
    {
        return ExitCode::from(sluice::cli::main());
    }
    run_all(&Arguments::parse())
}

#[tokio::main]
async fn run_all(arguments: &Arguments) -> ExitCode {
    match run(arguments).await {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("sluice-chaos: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Runs all rounds. Returns `true` if there were no findings.
async fn run(arguments: &Arguments) -> Result<bool, Error> {
    let program = std::env::current_exe().map_err(Error::io("find this program"))?;
    let seconds = arguments.minutes * 60.0;
    let rounds = (seconds / ROUND_SECONDS).ceil().max(1.0);
    let first = arguments
        .seed
        .unwrap_or_else(|| fastrand::u64(..1_000_000_000));
    let started = Instant::now();
    let mut total = Report::default();
    let mut round: u64 = 0;
    while (round as f64) < rounds {
        let seed = first.wrapping_add(round);
        let election = match arguments.election {
            Elections::On => Election::On,
            Elections::Alternate if round % 2 == 1 => Election::On,
            _ => Election::Off,
        };
        eprintln!(
            "round {} of {rounds}, --seed {seed}, election {election:?}",
            round + 1
        );
        let settings = Settings {
            election,
            ..Settings::new(&program, seed, seconds / rounds)
        };
        let report = run_round(&settings).await?;
        for finding in &report.findings {
            println!("FOUND: {finding}\n");
        }
        eprintln!(
            "  {} pods and {} claims granted, {} request faults, recovered in {:.0} s, {} findings",
            report.grants,
            report.claims,
            report.counts.request_faults(),
            report.recovery_seconds,
            report.findings.len()
        );
        total.add(report);
        round += 1;
        let minutes = settings.seconds * round as f64 / 60.0;
        println!(
            "{round} of {rounds} rounds: {minutes:.1} minutes of faults, in {:.1} minutes",
            started.elapsed().as_secs_f64() / 60.0
        );
        println!("{total}");
    }
    Ok(total.findings.is_empty())
}
