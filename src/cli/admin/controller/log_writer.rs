//! The controller's log writer: one line per record, and at most one thread blocked on the stream.
//!
//! Records quote text from users, such as the message of an admission webhook. A line break in it
//! could forge a history line, so control characters are escaped. The escapes are valid in JSON.
//!
//! If nothing reads the log, the history thread soon fills the pipe and blocks. Other records are
//! then dropped, because each would block a worker thread of the controller.
//!
//! tracing-appender is not used, because a crash would lose the lines in its queue.

use std::io::{self, Write};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

use crate::cli::output::table::escape_controls;

/// How long one write may block before the stream counts as stalled. Well below the deadline for
/// renewing the leader's Lease.
const STALLED_AFTER: Duration = Duration::from_millis(500);

/// Serializes writes to a stream, and detects that it has stalled.
#[derive(Default)]
pub(super) struct StallGuard {
    writing_since: Mutex<Option<Instant>>,
    finished: Condvar,
}

impl StallGuard {
    /// Calls `write` after the current write, or skips it if that has blocked for
    /// [`STALLED_AFTER`].
    fn run(&self, write: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let lock = || (self.writing_since.lock()).unwrap_or_else(PoisonError::into_inner);
        let mut writing_since = lock();
        while let Some(since) = *writing_since {
            let Some(remaining) = STALLED_AFTER.checked_sub(since.elapsed()) else {
                return Ok(());
            };
            let waited = self.finished.wait_timeout(writing_since, remaining);
            writing_since = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
        *writing_since = Some(Instant::now());
        drop(writing_since);

        let result = write();
        *lock() = None;
        self.finished.notify_all();
        result
    }
}

/// A writer for whole records: the formatter passes each record in a single call.
pub(super) struct OneLine<W> {
    inner: W,
    guard: Arc<StallGuard>,
    /// Whether the formatter emits escape sequences for colours.
    coloured: bool,
}

impl<W> OneLine<W> {
    pub(super) fn new(inner: W, guard: Arc<StallGuard>, coloured: bool) -> Self {
        Self {
            inner,
            guard,
            coloured,
        }
    }
}

impl<W: Write> Write for OneLine<W> {
    fn write(&mut self, record: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(record);
        let text = text.strip_suffix('\n').unwrap_or(&text);
        let line = escape_controls(text, self.coloured.then_some('\u{1b}')) + "\n";

        self.guard.run(|| self.inner.write_all(line.as_bytes()))?;
        Ok(record.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(record: &str, coloured: bool) -> String {
        let mut writer = OneLine::new(Vec::new(), Arc::default(), coloured);
        writer.write_all(record.as_bytes()).unwrap();
        String::from_utf8(writer.inner).unwrap()
    }

    #[test]
    fn record_stays_on_one_line() {
        let record = "error=é\nforged\r\u{1b}[2J\u{9b}\u{2028}\n";
        let escaped = "error=é\\u000aforged\\u000d\\u001b[2J\\u009b\\u2028\n";
        assert_eq!(written(record, false), escaped);
        assert_eq!(written("\u{1b}[2mINFO\n", true), "\u{1b}[2mINFO\n");
    }

    #[test]
    fn records_are_dropped_only_while_another_write_is_stalled() {
        let guard = Arc::new(StallGuard::default());
        let mut writer = OneLine::new(Vec::new(), Arc::clone(&guard), false);
        guard.run(|| writer.write_all(b"dropped\n")).unwrap();
        writer.write_all(b"written\n").unwrap();
        assert_eq!(writer.inner, b"written\n");
    }

    #[test]
    fn escaping_preserves_json_value() {
        let value =
            serde_json::json!({"description": "a\n\u{7f}\u{85}\u{61c}\u{200e}\u{200f}\u{202e}b"});
        let line = written(&format!("{value}\n"), false);
        assert!(line.is_ascii());
        assert_eq!(line.parse::<serde_json::Value>().unwrap(), value);
    }
}
