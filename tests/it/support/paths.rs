//! The path to this build's `sluice` binary.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// The binary under the name `sluice`. This is a symlink, because two packages cannot have binaries with the same name.
pub(crate) static SLUICE: LazyLock<PathBuf> = LazyLock::new(|| {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("bin");
    std::fs::create_dir_all(&folder).unwrap();
    // Another run may create the link at the same moment.
    let new = folder.join(std::process::id().to_string());
    std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_sluice-it"), &new).unwrap();
    let command = folder.join("sluice");
    std::fs::rename(new, &command).unwrap();
    command
});
