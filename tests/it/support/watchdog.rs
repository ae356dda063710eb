//! A watchdog that aborts the test run and names the test that is hanging.
//!
//! This is a last resort, for example for a client that waits without a timeout. Every operation
//! that can have its own deadline has one.

use std::io::{self, Write as _};
use std::process;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread;
use std::time::Duration;

/// The timeout for a test: several times what the slowest takes on a busy machine, and less than the whole suite.
const TEST_TIMEOUT: Duration = Duration::from_secs(12 * 60);

/// A timer that fires after a timeout, unless it is dropped first.
pub(super) struct Watchdog {
    _cancel: Sender<()>,
}

impl Watchdog {
    /// Starts a watchdog for the test on the current thread.
    pub(super) fn start() -> Self {
        Self::with_timeout(TEST_TIMEOUT, |test| {
            // Written directly to stderr, because this exit would lose the captured output of a test.
            let _ = writeln!(
                io::stderr(),
                "test {test} is hanging: it did not finish within {} s. Aborting the test run.",
                TEST_TIMEOUT.as_secs()
            );
            process::exit(1);
        })
    }

    fn with_timeout(timeout: Duration, on_timeout: impl FnOnce(&str) + Send + 'static) -> Self {
        let test = thread::current().name().unwrap_or("<unnamed>").to_owned();
        let (cancel, cancelled) = mpsc::channel::<()>();
        thread::spawn(move || {
            if cancelled.recv_timeout(timeout) == Err(RecvTimeoutError::Timeout) {
                on_timeout(&test);
            }
        });
        Self { _cancel: cancel }
    }
}

#[test]
fn watchdog_fires_unless_dropped() {
    let (sender, receiver) = mpsc::channel();
    let second_sender = sender.clone();
    let late = Watchdog::with_timeout(Duration::from_millis(1), move |test| {
        sender.send(test.to_owned()).unwrap();
    });
    let test = receiver.recv().unwrap();
    assert!(test.ends_with("watchdog_fires_unless_dropped"));
    drop(late);
    drop(Watchdog::with_timeout(TEST_TIMEOUT, move |test| {
        second_sender.send(test.to_owned()).unwrap();
    }));
    // The second watchdog's thread exits without firing, and drops its sender.
    assert!(receiver.recv().is_err());
}
