//! The witness: a process in the group of `sluice` that records signals sent to the whole group and
//! reports them on request.
//!
//! It runs as a hidden subcommand of this binary. See [`super::signal_log`] for why it is needed.

use std::io::{self, Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Stdio};
use std::sync::atomic::Ordering;
use std::time::Duration;

use nix::sys::signal::Signal;

use super::guardian::current_exe_command;
use super::{descriptors, signals};
use crate::cli::exit;

/// Name of the hidden subcommand that runs a witness.
pub(crate) const NAME: &str = "witness";
/// Timeout for the witness to start.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for a response. The witness may have been stopped along with its group.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(300);

/// The guardian's handle to the witness process.
#[derive(Debug)]
pub(super) struct Witness {
    child: Child,
    socket: UnixStream,
    /// Number of outstanding responses.
    outstanding: u32,
}

impl Witness {
    /// Spawns a witness in this process's group. Returns once it is ready to record signals.
    pub(super) fn start() -> io::Result<Self> {
        let (socket, other) = UnixStream::pair()?;
        let output = other.try_clone()?;
        let child = current_exe_command()
            // Use a different name so that, like the command, the witness does not receive signals
            // sent to every process named `sluice`.
            .arg0("slots-witness")
            .arg(NAME)
            .env_remove("SLUICE_CLAIM")
            .stdin(Stdio::from(OwnedFd::from(other)))
            .stdout(Stdio::from(OwnedFd::from(output)))
            .stderr(Stdio::null())
            .spawn()?;

        socket.set_read_timeout(Some(STARTUP_TIMEOUT))?;
        let mut witness = Self {
            child,
            socket,
            outstanding: 0,
        };
        witness.take_signals();
        witness.socket.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
        Ok(witness)
    }

    /// Returns the signals received since the last query. Empty if the witness has exited.
    pub(super) fn take_signals(&mut self) -> Vec<Signal> {
        if self.socket.write_all(b"?").is_ok() {
            self.outstanding = self.outstanding.saturating_add(1);
        }

        let mut mask = 0;
        let mut response = [0_u8; 8];
        while self.outstanding > 0 && self.socket.read_exact(&mut response).is_ok() {
            self.outstanding = self.outstanding.saturating_sub(1);
            mask |= u64::from_le_bytes(response);
        }

        Signal::iterator()
            .filter(|signal| signals::is_in(mask, *signal))
            .collect()
    }

    pub(super) fn id(&self) -> u32 {
        self.child.id()
    }

    /// Kills and reaps the witness.
    pub(super) fn kill(mut self) {
        // The witness may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Time allowed for the witness's signal thread to record a signal.
const RECORD_DELAY: Duration = Duration::from_millis(10);

/// Runs the witness.
pub(crate) fn run() -> u8 {
    descriptors::close_inherited();
    let Ok(mask) = signals::record_all() else {
        return exit::FAILED;
    };

    let mut query = [0_u8; 1];
    while io::stdin().read_exact(&mut query).is_ok() {
        // The kernel has delivered the signal by now. Give the signal thread time to record it.
        std::thread::sleep(RECORD_DELAY);
        let response = mask.swap(0, Ordering::SeqCst).to_le_bytes();
        let mut out = io::stdout().lock();
        if out.write_all(&response).and_then(|()| out.flush()).is_err() {
            break;
        }
    }
    0
}
