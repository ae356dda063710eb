//! A watchdog that aborts the test run and names the test that is hanging.
//!
//! This is a last resort, for example for a client that waits without a timeout. Every operation
//! that can have its own deadline has one.

use std::io::{self, Write as _};
use std::process;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread;
use std::time::Duration;

/// How long a test may take: several times what the longest does on a busy machine, and less than the whole suite.
const TEST_AT_MOST: Duration = Duration::from_secs(12 * 60);

/// Rings when the time is over, unless it is dropped before.
pub(super) struct Watchdog {
    _answered: Sender<()>,
}

impl Watchdog {
    /// For the test of this thread.
    pub(super) fn set() -> Self {
        Self::set_to(TEST_AT_MOST, |test| {
            // Written directly to stderr, because this exit would lose the captured output of a test.
            let _ = writeln!(
                io::stderr(),
                "test {test} hangs: it has not ended within {} s. Everything else ends with it.",
                TEST_AT_MOST.as_secs()
            );
            process::exit(1);
        })
    }

    fn set_to(patience: Duration, ring: impl FnOnce(&str) + Send + 'static) -> Self {
        let test = thread::current().name().unwrap_or("of no name").to_owned();
        let (answered, hears) = mpsc::channel::<()>();
        thread::spawn(move || {
            if hears.recv_timeout(patience) == Err(RecvTimeoutError::Timeout) {
                ring(&test);
            }
        });
        Self {
            _answered: answered,
        }
    }
}

#[test]
fn it_rings_for_who_is_late_and_for_nobody_else() {
    let (rings, heard) = mpsc::channel();
    let again = rings.clone();
    let late = Watchdog::set_to(Duration::from_millis(1), move |test| {
        rings.send(test.to_owned()).unwrap();
    });
    let test = heard.recv().unwrap();
    assert!(test.ends_with("it_rings_for_who_is_late_and_for_nobody_else"));
    drop(late);
    drop(Watchdog::set_to(TEST_AT_MOST, move |test| {
        again.send(test.to_owned()).unwrap();
    }));
    // The thread of the second watchdog ends without ringing, and drops its end of the channel.
    assert!(heard.recv().is_err());
}
