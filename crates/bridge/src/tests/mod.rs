//! Unit tests and their shared helpers.

mod calls;
mod cancelling;
mod closing;
mod context;
mod waiting;

use std::{
    future::pending,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
        mpsc::{self, Sender},
    },
    thread,
    time::{Duration, Instant},
};

use futures::executor::block_on;

use super::*;

/// A timeout that only a failing test reaches.
const LONG: Duration = Duration::from_secs(30);
/// A deadline that is expected to expire.
const SHORT: Duration = Duration::from_millis(20);

fn worker() -> WorkerThread {
    WorkerThread::start("test-worker").unwrap()
}

fn io() -> IoThread {
    IoThread::start("test-io").unwrap()
}

/// Keeps a worker busy until the returned sender is dropped. Returns once the job has started.
fn occupy(worker: &WorkerThread) -> Sender<()> {
    let (open, opened) = mpsc::channel();
    let (started, start_signal) = mpsc::channel();
    let job = move || {
        started.send(()).unwrap();
        let _ = opened.recv_timeout(LONG);
    };
    worker.submit(Job::new(job)).unwrap();
    start_signal.recv_timeout(LONG).unwrap();
    open
}

/// Retries an attempt that must start before a deadline, with exponentially longer deadlines.
fn with_growing_deadline<T>(attempt: impl Fn(Duration) -> Option<T>) -> T {
    let mut times = (1..=5).map(|power| Duration::from_millis(2 * 10_u64.pow(power)));
    times
        .find_map(attempt)
        .expect("the attempt should start within 200 s")
}

/// Polls the current [`Cancel`] until it is cancelled, as cooperative code does, and returns the
/// error.
fn until_cancelled() -> Result<(), CallError> {
    let started = Instant::now();
    while started.elapsed() < LONG {
        Cancel::current().check()?;
        thread::yield_now();
    }
    Ok(())
}

fn closed(portal: &str) -> CallError {
    let portal = portal.to_owned();
    CallError::Closed(Closed::Ended { portal })
}

fn is_closed<T>(outcome: Result<T, CallError>) -> bool {
    matches!(outcome, Err(CallError::Closed(Closed::Ended { .. })))
}

fn is_own_thread<T>(outcome: Result<T, CallError>) -> bool {
    matches!(outcome, Err(CallError::Closed(Closed::OwnThread { .. })))
}

fn panicked(text: &str) -> CallError {
    CallError::Panicked(text.to_owned())
}
