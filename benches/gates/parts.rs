//! Runs the parts of a benchmark that the command line names.

use std::process::ExitCode;

use super::Result;
use super::cluster::BenchCluster;
use super::report::Report;

/// Whether a part was chosen; without arguments all are.
fn is_chosen(name: &str) -> bool {
    let mut chosen = arguments().peekable();
    chosen.peek().is_none() || chosen.any(|it| it == name)
}

fn arguments() -> impl Iterator<Item = String> {
    // cargo adds its own flags.
    std::env::args().skip(1).filter(|it| !it.starts_with('-'))
}

/// Runs the chosen parts on one control plane, and prints all figures. `run` is called for each part in turn.
pub(super) async fn run(
    benchmark: &str,
    parts: &[&str],
    run: impl AsyncFn(&str, &BenchCluster, &mut Report) -> Result<()>,
) -> ExitCode {
    if let Some(unknown) = arguments().find(|it| !parts.contains(&it.as_str())) {
        let parts = parts.join(", ");
        eprintln!("{benchmark}: unknown part {unknown}; the parts are {parts}");
        return ExitCode::FAILURE;
    }
    let all = async {
        let cluster = BenchCluster::start().await?;
        println!("logs: {}", cluster.directory().display());
        let mut report = Report::default();
        for part in parts.iter().filter(|it| is_chosen(it)) {
            run(part, &cluster, &mut report).await?;
        }
        report.print();
        Ok(())
    };
    let result: Result<()> = all.await;
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{benchmark}: {error}");
            ExitCode::FAILURE
        }
    }
}
