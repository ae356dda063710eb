//! `sluice crds`, `sluice api-reference` and `sluice cli-reference`: regenerate the checked-in
//! files that are derived from Rust types.

mod manual;

use std::path::{Path, PathBuf};

use clap::Command;

use crate::api::{crds, reference};
use crate::cli::error::{CliError, render_error};

/// Arguments of `sluice crds`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  sluice crds --output crds && kubectl apply --server-side -f crds")]
pub(crate) struct CrdsArgs {
    /// Output directory.
    #[arg(long, default_value = "crds")]
    output: PathBuf,
}

/// Arguments of `sluice api-reference` and `sluice cli-reference`.
#[derive(Debug, clap::Args)]
pub(crate) struct ReferenceArgs {
    /// Output file. Defaults to the corresponding page in docs/.
    #[arg(long)]
    output: Option<PathBuf>,
}

impl ReferenceArgs {
    fn write(&self, page: &str, text: &str) -> Result<(), CliError> {
        write(
            self.output.as_deref().unwrap_or_else(|| Path::new(page)),
            text,
        )
    }
}

pub(crate) fn cli_reference(arguments: &ReferenceArgs, command: Command) -> Result<(), CliError> {
    let text = manual::render(command).map_err(render_error)?;
    arguments.write("docs/cli.md", &text)?;

    let manual = arguments
        .output
        .as_deref()
        .unwrap_or(Path::new("docs/cli.md"));
    write(
        &manual.with_file_name("metrics.md"),
        &manual::render_metrics(),
    )
}

pub(crate) fn reference(arguments: &ReferenceArgs) -> Result<(), CliError> {
    let text = reference::render_reference().map_err(render_error)?;
    arguments.write("docs/api.md", &text)
}

pub(crate) fn crds(arguments: &CrdsArgs) -> Result<(), CliError> {
    for (name, yaml) in crds::render_crds().map_err(render_error)? {
        write(&arguments.output.join(name), &yaml)?;
    }
    Ok(())
}

fn write(path: &Path, text: &str) -> Result<(), CliError> {
    let failed = |source| CliError::Write {
        path: path.display().to_string(),
        source,
    };
    if let Some(folder) = path.parent() {
        std::fs::create_dir_all(folder).map_err(failed)?;
    }
    std::fs::write(path, text).map_err(failed)
}
