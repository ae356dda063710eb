//! Starts the `sluice ui` server for tests and demos. Tested by `tests/it/cli/ui/mod.rs`.

use std::io::{BufRead as _, BufReader};
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};

use crate::error::{Error, Result};

/// A running `sluice ui`, which is killed on drop.
pub struct Page {
    process: Child,
    /// The link for a browser.
    pub link: String,
    /// The address of the page.
    pub address: SocketAddr,
    /// The token that each request needs.
    pub token: String,
}

impl Page {
    /// Spawns the command and waits for it to print its link.
    ///
    /// # Errors
    /// When the command cannot be started, or prints no link.
    pub fn open(command: &mut Command) -> Result<Self> {
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null());
        let mut process = command.spawn().map_err(Error::io("start the page"))?;
        let mut line = String::new();
        if let Some(output) = process.stdout.take() {
            let read = BufReader::new(output).read_line(&mut line);
            read.map_err(Error::io("read the link of the page"))?;
        }
        let link = line.trim();
        let parts = link
            .strip_prefix("http://")
            .and_then(|it| it.split_once("/#token="));
        let parsed = parts.and_then(|(address, token)| Some((address.parse().ok()?, token)));
        let Some((address, token)) = parsed else {
            let _ = process.kill();
            let _ = process.wait();
            return Err(Error::NoPage(link.to_owned()));
        };
        Ok(Self {
            address,
            token: token.to_owned(),
            link: link.to_owned(),
            process,
        })
    }

    /// Returns the process ID.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.process.id()
    }

    /// Kills the process and waits for it to exit.
    pub fn kill(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Drop for Page {
    fn drop(&mut self) {
        self.kill();
    }
}
