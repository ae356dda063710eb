//! The `sluice-protocol-models` binary: checks model configurations and prints the results.

use std::process::ExitCode;

use clap::Parser;
use sluice_protocol_models::{Configuration, configurations, format_trace};

/// Exhaustively checks small instances of Sluice's protocol.
#[derive(Parser)]
#[command(version)]
struct Arguments {
    /// Names or name prefixes of the configurations to check
    names: Vec<String>,
    /// Check all configurations, including the large ones
    #[arg(long, conflicts_with = "names")]
    all: bool,
    /// Print the names and expected results without checking
    #[arg(long)]
    list: bool,
    /// Number of search threads
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=64))]
    threads: u8,
    /// Print the steps of each counterexample
    #[arg(long)]
    steps: bool,
}

impl Arguments {
    /// Selects a configuration by its exact name, or else all configurations with that prefix.
    fn choose<'a>(&self, all: &'a [Configuration]) -> Vec<&'a Configuration> {
        let is_one = |name: &String| all.iter().any(|it| it.name == *name);
        let matches = |configuration: &Configuration| {
            self.names.iter().any(|name| {
                if is_one(name) {
                    configuration.name == *name
                } else {
                    configuration.name.starts_with(name.as_str())
                }
            })
        };
        let every = self.all || self.list && self.names.is_empty();
        all.iter().filter(|it| every || matches(it)).collect()
    }
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let all = configurations();
    let chosen = arguments.choose(&all);
    if chosen.is_empty() {
        eprintln!(
            "sluice-protocol-models: no matching configuration; use --list to print the names, or --all to check all"
        );
        return ExitCode::FAILURE;
    }
    if arguments.list {
        for configuration in chosen {
            println!("{configuration:?}");
        }
        return ExitCode::SUCCESS;
    }

    println!(
        "{:>10}  {:>5}  {:>7}  configuration: verdict",
        "states", "depth", "seconds"
    );
    let mut failures = 0_usize;
    for configuration in chosen {
        failures += usize::from(!search(configuration, &arguments));
    }

    match failures {
        0 => ExitCode::SUCCESS,
        _ => {
            eprintln!("sluice-protocol-models: {failures} failed");
            ExitCode::FAILURE
        }
    }
}

/// Checks a configuration and prints the verdict. Returns `true` if the result was as expected.
fn search(configuration: &Configuration, arguments: &Arguments) -> bool {
    let report = configuration.run(usize::from(arguments.threads));
    let verdict = configuration.verify(&report);
    let text = match &verdict {
        Ok(text) => text.clone(),
        Err(why) => format!("FAILED: {why}"),
    };
    println!(
        "{:>10}  {:>5}  {:>7.1}  {}: {text}",
        report.unique_states,
        report.depth,
        report.took.as_secs_f64(),
        configuration.name,
    );
    if arguments.steps {
        for counterexample in &report.counterexamples {
            println!("{}", format_trace(counterexample));
        }
    }
    verdict.is_ok()
}
