//! Finds, reads and runs the repository's files. `tests/it` includes this module too.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

/// Returns the repository's root directory.
pub(crate) fn repository() -> &'static Path {
    static PATH: LazyLock<PathBuf> = LazyLock::new(|| {
        let package = Path::new(env!("CARGO_MANIFEST_DIR"));
        package.join("../..").canonicalize().unwrap()
    });
    &PATH
}

/// Reads a file in the repository.
pub(crate) fn read_repository_file(path: &str) -> String {
    let text = std::fs::read_to_string(repository().join(path));
    text.unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Recursively collects the files with this extension in a directory.
pub(crate) fn files(folder: &Path, extension: &str, found: &mut Vec<PathBuf>) {
    let entries = walkdir::WalkDir::new(folder).sort_by_file_name();
    let paths = entries.into_iter().map(|it| it.unwrap().into_path());
    found.extend(paths.filter(|path| path.extension().is_some_and(|it| it == extension)));
}

/// Runs a command, asserts that it succeeds, and returns its stdout.
pub(crate) fn stdout_of(command: &mut Command) -> Vec<u8> {
    let output = command
        .output()
        .unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}: {stderr}");
    output.stdout
}
