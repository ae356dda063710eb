//! Displays the keeper's stderr until the grant, because a credential plugin prints its prompt there.
//!
//! The keeper must not inherit stderr itself. It outlives the command, as does a browser that its plugin
//! starts, so `$(sluice acquire … 2>&1)` would never reach EOF.

use std::convert::Infallible;
use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::OwnedFd;
use std::process::Stdio;

use tokio::io::AsyncReadExt as _;
use tokio::net::unix::pipe;

use crate::cli::acquire::acquisition::warnings;
use crate::cli::acquire::process::descriptors;
use crate::cli::acquire::process::guardian::current_exe_command;

/// Name of the hidden subcommand that runs [`discard`].
pub(crate) const DISCARD: &str = "discard";
/// The capacity of a pipe on Linux and macOS.
const PIPE_BYTES: usize = 64 * 1024;

/// The reading end of the keeper's stderr.
pub(super) struct StderrRelay {
    pipe: pipe::Receiver,
    buffer: Vec<u8>,
}

impl StderrRelay {
    /// Also returns the keeper's end.
    pub(super) fn open() -> io::Result<(Self, OwnedFd)> {
        let (sender, pipe) = pipe::pipe()?;
        let buffer = vec![0; PIPE_BYTES];
        Ok((Self { pipe, buffer }, sender.into_blocking_fd()?))
    }

    /// Copies the output as it arrives.
    pub(super) async fn run(&mut self) -> Infallible {
        while let Ok(length @ 1..) = self.pipe.read(&mut self.buffer).await {
            let _ = io::stderr().write_all(&self.buffer[..length]);
        }
        std::future::pending().await
    }

    /// Copies what has been written, even if the runtime has not reported it yet.
    pub(super) fn flush(&mut self) {
        let length = nix::unistd::read(&self.pipe, &mut self.buffer).unwrap_or(0);
        let _ = io::stderr().write_all(&self.buffer[..length]);
    }

    /// Stops displaying the output, once the keeper has disconnected or exited.
    ///
    /// A plugin's background process, such as a tunnel, may still have the pipe, and SIGPIPE would kill
    /// it. It can outlive the keeper too, so a separate process discards its output until it exits.
    pub(super) fn close(mut self) {
        self.flush();
        let has_no_writer = nix::unistd::read(&self.pipe, &mut self.buffer) == Ok(0);
        if !has_no_writer && let Err(error) = start_discarding(self.pipe) {
            warnings::print(&format!(
                "failed to discard further output, so a background process of the credential plugin may be killed when it prints: {error}"
            ));
        }
    }
}

/// Starts the process that runs [`discard`].
fn start_discarding(pipe: pipe::Receiver) -> io::Result<()> {
    descriptors::close_inherited();
    let mut command = current_exe_command();
    command.arg(DISCARD).current_dir("/");
    command
        .stdin(pipe.into_blocking_fd()?)
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    command.spawn().map(drop)
}

/// Reads stdin until its last writer has closed it.
pub(crate) fn discard() -> u8 {
    // In the script's session, this would count as one of its programs, and keep the slots held.
    let _ = nix::unistd::setsid();
    let _ = io::copy(&mut io::stdin(), &mut io::sink());
    0
}

/// Discards the keeper's further output. Without a reader, SIGPIPE would kill a plugin that prints.
pub(super) fn disconnect() -> io::Result<()> {
    let null = File::options().write(true).open("/dev/null")?;
    Ok(nix::unistd::dup2_stderr(null)?)
}
