//! Runs a build or install tool with its output in a log file. Errors include the log's path and an
//! excerpt.

use std::fs::File;
use std::path::Path;
use std::process::{Command, Stdio};

use super::progress;
use crate::error::{Error, Result};
use crate::process::tail;

/// Returns whether a tool runs successfully with this argument.
pub(super) fn succeeds(tool: &str, argument: &str) -> bool {
    Command::new(tool)
        .arg(argument)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status()
        .is_ok_and(|status| status.success())
}

/// Runs a tool to completion. `what` names what it builds in the directory.
pub(super) fn run(command: &mut Command, directory: &Path, what: &str) -> Result<()> {
    let tool = command.get_program().display().to_string();
    let log = directory.join("build.log");
    let open = || File::options().create(true).append(true).open(&log);
    let output = open().map_err(Error::io(format!("create {}", log.display())))?;
    let errors = open().map_err(Error::io(format!("create {}", log.display())))?;
    let mut child = command
        .stdin(Stdio::null())
        .stdout(output)
        .stderr(errors)
        .spawn()
        .map_err(Error::io(format!("run {tool}")))?;
    let status = progress::wait(&mut child, what).map_err(Error::io(format!("wait for {tool}")))?;
    if status.success() {
        return Ok(());
    }
    Err(Error::Build {
        what: what.to_owned(),
        status,
        tail: tail(&log),
        log,
    })
}
