//! Displays the keeper's stderr until the grant, because a credential plugin prints its prompt there.
//!
//! The keeper must not inherit stderr itself. It outlives the command, as does a browser that its plugin
//! starts, so `$(sluice acquire … 2>&1)` would never reach EOF.

use std::convert::Infallible;
use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::OwnedFd;

use tokio::io::AsyncReadExt as _;
use tokio::net::unix::pipe;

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
}

/// Discards the keeper's further output. Without a reader, SIGPIPE would kill a plugin that prints.
pub(super) fn disconnect() -> io::Result<()> {
    let null = File::options().write(true).open("/dev/null")?;
    Ok(nix::unistd::dup2_stderr(null)?)
}
