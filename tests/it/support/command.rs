//! Runs a command to completion.

use std::fmt;
use std::process::Command;

/// The result of a command.
#[derive(Debug, PartialEq)]
pub(crate) struct Output {
    /// `None` if a signal killed the command.
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Output {
    /// Asserts that the command succeeded, and returns its stdout. `what` names the command.
    #[track_caller]
    pub(crate) fn expect_success(self, what: &str) -> String {
        assert!(self.code == Some(0), "{what}: {self}");
        self.stdout
    }

    /// Returns stdout, followed by stderr.
    pub(crate) fn text(&self) -> String {
        format!("{}{}", self.stdout, self.stderr)
    }
}

impl From<std::process::Output> for Output {
    fn from(output: std::process::Output) -> Self {
        Self {
            code: output.status.code(),
            stdout: String::from_utf8(output.stdout).unwrap(),
            stderr: String::from_utf8(output.stderr).unwrap(),
        }
    }
}

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.code {
            Some(code) => writeln!(f, "exit code: {code}")?,
            None => writeln!(f, "killed by a signal")?,
        }
        write!(f, "--- stdout\n{}--- stderr\n{}", self.stdout, self.stderr)
    }
}

/// Runs a command, and blocks until it exits.
pub(crate) fn run_to_exit(command: &mut Command) -> Output {
    command.output().unwrap().into()
}

/// Like [`run_to_exit`], but lets the test's proxies and other tasks run meanwhile.
pub(crate) async fn run_async(command: impl Into<tokio::process::Command>) -> Output {
    command.into().output().await.unwrap().into()
}

/// Splits a command line into arguments, as a shell does.
pub(crate) fn words(line: &str) -> Vec<String> {
    shlex::split(line).unwrap_or_else(|| panic!("unbalanced quotes: {line}"))
}
