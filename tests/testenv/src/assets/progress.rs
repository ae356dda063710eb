//! Progress output for long operations. Writes to stderr directly, because the test harness
//! captures the print macros.

use std::io::{IsTerminal as _, Write as _};
use std::process::{Child, ExitStatus};
use std::time::{Duration, Instant};

const POLL: Duration = Duration::from_millis(100);
/// The interval between progress lines when stderr is not a terminal.
const LINE_EVERY: Duration = Duration::from_secs(60);

/// Writes one line.
pub(super) fn line(text: &str) {
    let _ = writeln!(std::io::stderr(), "sluice-testenv: {text}");
}

/// Waits for a child and displays the elapsed time: updated in place on a terminal, otherwise as a new line every minute.
pub(super) fn wait(child: &mut Child, what: &str) -> std::io::Result<ExitStatus> {
    let started = Instant::now();
    let terminal = std::io::stderr().is_terminal();
    let mut last_report = started;
    loop {
        if let Some(status) = child.try_wait()? {
            if terminal {
                let _ = writeln!(std::io::stderr());
            }
            return Ok(status);
        }
        std::thread::sleep(POLL);
        let interval = if terminal {
            Duration::from_secs(1)
        } else {
            LINE_EVERY
        };
        if last_report.elapsed() >= interval {
            last_report = Instant::now();
            let elapsed = started.elapsed().as_secs();
            let text = format!(
                "still building {what}, {}:{:02} so far",
                elapsed / 60,
                elapsed % 60
            );
            if terminal {
                let _ = write!(std::io::stderr(), "\rsluice-testenv: {text}");
            } else {
                line(&text);
            }
        }
    }
}
