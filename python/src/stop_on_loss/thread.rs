//! The thread that stops blocks. It runs only while a block that has lost its slots is open, and takes the GIL so that
//! the SDK's I/O thread never has to.

use std::sync::{Arc, Condvar, Mutex, PoisonError, Weak};
use std::task::Wake;
use std::time::Duration;

use pyo3::prelude::*;

use super::block::{Block, LOST_BLOCKS};
use crate::fork_local::ForkLocal;
use crate::util::locked;
use crate::wait::is_exiting;

/// The interval after a round that has failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How long process exit waits for the thread.
const JOIN_TIMEOUT: Duration = Duration::from_secs(2);

/// The state of one process.
#[derive(Default)]
struct Queue {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    woken: Vec<Weak<Block>>,
    is_running: bool,
}

/// Passes a block to the thread. It runs on the SDK's threads, so it never owns a Python object.
pub(super) struct BlockWaker {
    block: Weak<Block>,
    queue: Arc<Queue>,
}

pub(super) fn waker(block: &Arc<Block>) -> Arc<BlockWaker> {
    Arc::new(BlockWaker {
        block: Arc::downgrade(block),
        queue: queue(),
    })
}

impl Wake for BlockWaker {
    fn wake(self: Arc<Self>) {
        let mut state = locked(&self.queue.state);
        state.woken.push(self.block.clone());

        if !state.is_running && !is_exiting() {
            let queue = Arc::clone(&self.queue);
            let thread = std::thread::Builder::new().name("sluice-interrupt".to_owned());
            state.is_running = thread.spawn(move || queue.run()).is_ok();
        }
        self.queue.changed.notify_all();
    }
}

/// Returns the queue of this process. The caller must hold the GIL, so that the static is unlocked at a fork.
fn queue() -> Arc<Queue> {
    static QUEUE: Mutex<Option<ForkLocal<Arc<Queue>>>> = Mutex::new(None);
    let mut current = locked(&QUEUE);
    if let Some(queue) = current.as_ref().and_then(ForkLocal::get) {
        return Arc::clone(queue);
    }

    let queue = Arc::<Queue>::default();
    *current = Some(ForkLocal::new(Arc::clone(&queue)));
    queue
}

/// Waits for the thread at process exit, because a finalizing interpreter would kill it inside Rust code.
pub(crate) fn join(py: Python<'_>) {
    let queue = queue();
    py.detach(|| {
        let state = locked(&queue.state);
        queue.changed.notify_all();
        let is_running = |state: &mut State| state.is_running;
        drop(
            queue
                .changed
                .wait_timeout_while(state, JOIN_TIMEOUT, is_running),
        );
    });
}

impl Queue {
    fn run(&self) {
        let mut interval = None;
        loop {
            let is_idle = |state: &mut State| state.woken.is_empty() && !is_exiting();
            let (mut state, _) = self
                .changed
                .wait_timeout_while(locked(&self.state), interval.unwrap_or_default(), is_idle)
                .unwrap_or_else(PoisonError::into_inner);
            let woken = std::mem::take(&mut state.woken);
            if (woken.is_empty() && interval.is_none()) || is_exiting() {
                state.is_running = false;
                self.changed.notify_all();
                return;
            }

            drop(state);
            let round = |py: Python<'_>| {
                run_round(py, &woken).unwrap_or_else(|error| {
                    error.write_unraisable(py, None);
                    Some(RETRY_INTERVAL)
                })
            };
            interval = Python::try_attach(round).flatten();
        }
    }
}

/// Returns the time until the next round, or `None` if none is needed.
fn run_round(py: Python<'_>, woken: &[Weak<Block>]) -> PyResult<Option<Duration>> {
    for block in woken.iter().filter_map(Weak::upgrade) {
        block.on_wake(py)?;
    }

    let arguments = (wrap_pyfunction!(log_error, py)?,);
    let seconds = py
        .import(LOST_BLOCKS)?
        .call_method1("run_round", arguments)?;
    Ok(seconds
        .extract::<Option<f64>>()?
        .map(Duration::from_secs_f64))
}

/// Queues a log record, because a handler could block this thread.
#[pyfunction]
fn log_error(message: &str) {
    tracing::error!(target: "sluice::python", "{message}");
}
