//! Creates executable scripts for tests.

use std::path::Path;
use std::process::Command;

use crate::error::{Error, Result};

/// Writes a script that can be executed immediately.
///
/// A child process writes the file. If this process did, a child that another thread is spawning
/// could inherit the writable descriptor, and executing the script would fail with `ETXTBSY`.
pub fn write_script(path: &Path, text: &str) -> Result<()> {
    let operation = format!("write {}", path.display());
    let output = Command::new("sh")
        .args(["-c", r#"printf %s "$2" > "$1" && chmod 755 "$1""#, "sh"])
        .arg(path)
        .arg(text)
        .output()
        .map_err(Error::io(operation.clone()))?;
    if output.status.success() {
        return Ok(());
    }

    let cause = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    Err(Error::because(operation, cause))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn script_runs_while_other_threads_spawn_processes() {
        let write_and_run = || {
            let directory = tempfile::tempdir().unwrap();
            let path = directory.path().join("a script");
            write_script(&path, "#!/bin/sh\nprintf '%s\\n' \"$1\"\n").unwrap();
            let output = Command::new(&path).arg("word").output().unwrap();
            assert_eq!(output.stdout, b"word\n");
        };
        std::thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| (0..25).for_each(|_| write_and_run()));
            }
        });
    }
}
