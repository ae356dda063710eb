//! The `sluice` binary, built for the integration tests.

use std::process::ExitCode;

fn main() -> ExitCode {
    ExitCode::from(sluice::cli::main())
}
