//! Progress output while a request is waiting.
//!
//! On a terminal, a single status line is redrawn in place with as much of the reason as fits.
//! Otherwise, a line is printed whenever the reason changes, and at least once a minute. The reason
//! is polled from the SDK ([`super::backend`]) every few seconds.

use std::io::{IsTerminal as _, Write as _};
use std::path::Path;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;

use super::backend::{Backend, Detail, INITIAL_DELAY};
use super::request_args::{self, ValidatedRequest};
use crate::cli::acquire::process::signals::Signals;
use crate::cli::command_line::with_cluster_flags;
use crate::cli::error::CliError;
use crate::cli::output;
use crate::cli::poll::WaitLog;

/// How often the status line is redrawn.
const REDRAW_INTERVAL: Duration = Duration::from_millis(250);
/// How often the requested limits and locks are read.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The spinner frames.
const FRAMES: [char; 4] = ['|', '/', '-', '\\'];

/// Awaits `future` while displaying why the request is still waiting. A terminating signal
/// interrupts the wait.
pub(crate) async fn with_progress<T>(
    future: impl Future<Output = Result<T, CliError>>,
    backend: &Backend,
    request: &ValidatedRequest,
    signals: &mut Signals,
    quiet: bool,
) -> Result<T, CliError> {
    let mut future = std::pin::pin!(future);
    let mut line = StatusLine::new(quiet);
    let detail = if line.terminal {
        Detail::Brief
    } else {
        Detail::Full
    };
    let since = line.since;
    let poll_after = async |delay| {
        tokio::time::sleep(delay).await;
        backend.explain_wait(request, since.elapsed(), detail).await
    };

    let mut reading = std::pin::pin!(poll_after(INITIAL_DELAY));
    let mut draws = tokio::time::interval(REDRAW_INTERVAL);
    loop {
        tokio::select! {
            biased;
            result = &mut future => return result,
            signal = signals.next_terminating() => return Err(interrupted(signal, &format!(" for {request}"))),
            reason = &mut reading, if !quiet => {
                line.update(&reason);
                // The reason is empty until connected.
                reading.set(poll_after(if reason.is_empty() { INITIAL_DELAY } else { POLL_INTERVAL }));
            }
            _ = draws.tick(), if line.is_live() => line.draw(),
        }
    }
}

/// Returns the error for a wait interrupted by `signal`.
pub(crate) fn interrupted(signal: Signal, context: &str) -> CliError {
    CliError::Killed {
        signal: signal as i32,
        message: format!("interrupted by {signal} while waiting{context}; no slots are held"),
    }
}

/// The status line on stderr.
struct StatusLine {
    since: Instant,
    terminal: bool,
    reason: String,
    log: WaitLog,
    frame: usize,
    drawn: bool,
}

impl StatusLine {
    fn new(quiet: bool) -> Self {
        Self {
            since: Instant::now(),
            terminal: !quiet && std::io::stderr().is_terminal() && output::can_redraw(),
            reason: String::new(),
            log: WaitLog::default(),
            frame: 0,
            drawn: false,
        }
    }

    fn is_live(&self) -> bool {
        self.terminal && !self.reason.is_empty()
    }

    fn update(&mut self, reason: &str) {
        if !self.terminal
            && let Some(line) = self.log.line(reason, self.since.elapsed())
        {
            output::print_stderr(line);
        }
        self.reason = with_cluster_flags(reason);
    }

    fn draw(&mut self) {
        self.frame = self.frame.wrapping_add(1);
        let frame = FRAMES.get(self.frame % FRAMES.len()).unwrap_or(&' ');
        let seconds = self.since.elapsed().as_secs();
        let text = output::fit_to_terminal(&format!("{frame} {seconds}s {}", self.reason));
        let _ = write!(std::io::stderr(), "\r\x1b[2K{text}");
        self.drawn = true;
    }
}

impl Drop for StatusLine {
    fn drop(&mut self) {
        if self.drawn {
            let _ = write!(std::io::stderr(), "\r\x1b[2K");
        }
    }
}

/// Returns the default holder description for a command: the host and program name, without
/// arguments.
pub(crate) fn default_holder(command: &[std::ffi::OsString]) -> String {
    let program = command
        .first()
        .and_then(|program| Path::new(program).file_name());
    request_args::default_holder(&program.unwrap_or_default().to_string_lossy())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_holder_omits_command_arguments() {
        let command = ["/usr/bin/psql", "postgres://u:secret@db"].map(Into::into);
        let description = default_holder(&command);
        assert!(description.ends_with(": psql"), "{description}");
    }
}
