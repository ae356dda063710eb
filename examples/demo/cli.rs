//! The `sluice` command, which this binary becomes when it runs under that name. Cargo does not
//! build the `sluice` binary for an example, but the library contains the CLI.

use std::fs;
use std::path::PathBuf;

use super::Result;

const NAME: &str = "sluice";

/// Returns whether this process was started as `sluice`.
pub(super) fn is_running() -> bool {
    std::env::current_exe().is_ok_and(|path| path.ends_with(NAME))
}

/// Links this binary as `sluice` into a dedicated directory, and returns the link.
pub(super) fn install() -> Result<PathBuf> {
    let demo = std::env::current_exe()?;
    let directory = demo.with_file_name("demo-bin");
    fs::create_dir_all(&directory)?;

    // `current_exe` would resolve a symbolic link.
    let link = directory.join(NAME);
    let staged = directory.join(std::process::id().to_string());
    fs::hard_link(&demo, &staged)?;
    fs::rename(&staged, &link)?;
    // Renaming does nothing if both names are links to the same file.
    let _ = fs::remove_file(&staged);
    Ok(link)
}
