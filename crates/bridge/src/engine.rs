//! I/O thread internals: the runtime, capacity limits and shutdown.
//!
//! Jobs are counted so that a drain can detect when none remain. The engine never blocks its own
//! thread.

use std::{
    cell::RefCell,
    io,
    pin::Pin,
    sync::{Arc, Condvar, Mutex, mpsc},
    thread::{self, ThreadId},
    time::{Duration, Instant},
};

use tokio::{
    runtime::{Builder, Handle},
    sync::Notify,
    time::sleep_until,
};

use crate::cancel::Cancel;
use crate::error::{CallError, Closed};
use crate::portal::start_thread;
use crate::sync::{lock, wait_on};

/// Maximum number of concurrent jobs and futures on an I/O thread. Further ones are rejected.
pub const IO_JOBS: usize = 16_384;

/// Maximum number of concurrent timers that an I/O thread runs for futures on other executors.
pub const IO_TIMERS: usize = 16_384;

/// The name of the process-wide I/O thread.
const GLOBAL_NAME: &str = "sluice-io";

/// The process-wide I/O thread. [`global`] replaces it if it has been closed.
static GLOBAL: Mutex<Option<Arc<Owner>>> = Mutex::new(None);

thread_local! {
    static CURRENT_ENGINE: RefCell<Option<Arc<Engine>>> = const { RefCell::new(None) };
}

/// A future that completes at a deadline, or fails if no thread can run the timer.
pub(super) type Timer = Pin<Box<dyn Future<Output = Result<(), CallError>> + Send>>;

/// An engine, or the reason why it did not start. Dropping the owner closes the engine.
pub(super) struct Owner {
    pub(super) name: String,
    pub(super) engine: Result<Arc<Engine>, Closed>,
}

impl Owner {
    pub(super) fn new(name: &str, started: io::Result<Arc<Engine>>) -> Arc<Owner> {
        let name = name.to_owned();
        let engine = started.map_err(|error| Closed::NotStarted {
            portal: name.clone(),
            reason: error.to_string(),
        });
        Arc::new(Owner { name, engine })
    }

    pub(super) fn is_open(&self) -> bool {
        let engine = self.engine.as_ref();
        engine.is_ok_and(|engine| !lock(&engine.state).closed)
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        if let Ok(engine) = &self.engine {
            engine.close();
        }
    }
}

/// State shared by the thread, its tasks and its handles.
pub(super) struct Engine {
    name: String,
    pub(super) thread: ThreadId,
    handle: Handle,
    state: Mutex<EngineState>,
    /// Notified when no jobs remain.
    idle: Condvar,
    /// Notified to stop the thread.
    ended: Notify,
    pub(super) closing: Cancel,
}

#[derive(Default)]
struct EngineState {
    closed: bool,
    ended: bool,
    jobs: usize,
    timers: usize,
}

/// A permit for one job or timer, released on drop.
struct Permit {
    engine: Arc<Engine>,
    timer: bool,
}

impl Engine {
    /// Starts the thread. The runtime is built on that thread because it must not be dropped on
    /// another.
    pub(super) fn start(name: &str) -> io::Result<Arc<Engine>> {
        let (sender, receiver) = mpsc::sync_channel(1);
        let thread_name = name.to_owned();
        let body = move || {
            let runtime = match Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => runtime,
                Err(error) => return drop(sender.send(Err(error))),
            };
            let engine = Arc::new(Engine {
                name: thread_name,
                thread: thread::current().id(),
                handle: runtime.handle().clone(),
                state: Mutex::default(),
                idle: Condvar::new(),
                ended: Notify::new(),
                closing: Cancel::new(),
            });
            CURRENT_ENGINE.set(Some(Arc::clone(&engine)));
            if sender.send(Ok(Arc::clone(&engine))).is_err() {
                return;
            }
            runtime.block_on(engine.ended.notified());
            lock(&engine.state).ended = true;
            // Drop the remaining tasks without waiting for blocking ones.
            runtime.shutdown_background();
        };
        start_thread(name, body)?;
        receiver.recv().map_err(io::Error::other)?
    }

    fn acquire(self: &Arc<Self>, timer: bool) -> Result<Permit, Closed> {
        let mut state = lock(&self.state);
        // Work that is still draining may need timers.
        let closed = if timer { state.ended } else { state.closed };
        let (held, bound) = if timer {
            (&mut state.timers, IO_TIMERS)
        } else {
            (&mut state.jobs, IO_JOBS)
        };
        Closed::check(&self.name, closed, *held, bound)?;
        *held += 1;
        let engine = Arc::clone(self);
        Ok(Permit { engine, timer })
    }

    /// Spawns a future on the thread, unless the thread is closed or at capacity.
    pub(super) fn spawn(
        self: &Arc<Self>,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> Result<(), Closed> {
        let permit = self.acquire(false)?;
        self.handle.spawn(async move {
            let _permit = permit;
            work.await;
        });
        Ok(())
    }

    pub(super) fn close(&self) {
        let mut state = lock(&self.state);
        state.closed = true;
        if state.jobs == 0 {
            self.ended.notify_one();
        }
        drop(state);
        self.closing.cancel();
    }

    fn timer(self: &Arc<Self>, deadline: Instant) -> Result<Timer, Closed> {
        let permit = self.acquire(true)?;
        let portal = self.name.clone();
        let ended = CallError::from(Closed::Ended { portal });
        let mut task = AbortOnDrop(self.handle.spawn(async move {
            let _permit = permit;
            sleep_until(deadline.into()).await;
        }));
        Ok(Box::pin(
            async move { (&mut task.0).await.map_err(|_| ended) },
        ))
    }

    /// Closes the engine and waits for its jobs. See [`IoThread::drain`](super::IoThread::drain).
    pub(super) fn drain(&self, within: Duration) -> usize {
        self.close();
        let until = Instant::now().checked_add(within);
        let mut state = lock(&self.state);
        if is_io_thread() {
            return state.jobs;
        }
        while state.jobs > 0 && until.is_none_or(|until| Instant::now() < until) {
            state = wait_on(&self.idle, state, until);
        }
        if state.jobs > 0 {
            self.ended.notify_one();
        }
        state.jobs
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut state = lock(&self.engine.state);
        if self.timer {
            state.timers -= 1;
            return;
        }
        state.jobs -= 1;
        if state.jobs == 0 {
            self.engine.idle.notify_all();
            if state.closed {
                self.engine.ended.notify_one();
            }
        }
    }
}

struct AbortOnDrop(tokio::task::JoinHandle<()>);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Returns the process-wide I/O thread, starting it unless it is open.
pub(super) fn global() -> Arc<Owner> {
    let mut global = lock(&GLOBAL);
    if let Some(running) = global.as_ref().filter(|running| running.is_open()) {
        return Arc::clone(running);
    }
    let next = Owner::new(GLOBAL_NAME, Engine::start(GLOBAL_NAME));
    let previous = global.replace(Arc::clone(&next));
    // Unlock first: dropping the old handle may wake threads that call this function.
    drop(global);
    drop(previous);
    next
}

/// Creates a timer that works on any executor.
pub(super) fn timer(deadline: Instant) -> Timer {
    let engine = current_engine().map_or_else(|| global().engine.clone(), Ok);
    let timer = engine.and_then(|engine| engine.timer(deadline));
    timer.unwrap_or_else(|closed| Box::pin(std::future::ready(Err(closed.into()))))
}

/// Returns the current thread's engine, if it is an I/O thread.
fn current_engine() -> Option<Arc<Engine>> {
    CURRENT_ENGINE
        .try_with(|current_engine| current_engine.borrow().clone())
        .unwrap_or_default()
}

/// Returns whether the current thread is an I/O thread, which must never block.
pub(super) fn is_io_thread() -> bool {
    current_engine().is_some()
}
