//! `sluice crds`: writes the CustomResourceDefinitions of this version.

use std::path::{Path, PathBuf};

use crate::api::crds;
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
