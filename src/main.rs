//! Entry point of the `sluice` binary.

use std::process::ExitCode;

fn main() -> ExitCode {
    ExitCode::from(sluice::cli::main())
}
