//! Starts the `sluice ui` server for tests and demos. Tested by `tests/it/cli/ui.rs`.

use std::io::{BufRead as _, BufReader};
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};

use crate::error::{Error, Result};

/// A running `sluice ui`. It ends when this is dropped.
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
    /// Starts this command, and waits for its link.
    ///
    /// # Errors
    /// When it cannot be started, or prints no link.
    pub fn open(command: &mut Command) -> Result<Self> {
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null());
        let mut process = command.spawn().map_err(Error::io("start the page"))?;
        let mut said = String::new();
        if let Some(output) = process.stdout.take() {
            let read = BufReader::new(output).read_line(&mut said);
            read.map_err(Error::io("read the link of the page"))?;
        }
        let link = said.trim();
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

    /// The id of its process.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.process.id()
    }

    /// Ends it.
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
