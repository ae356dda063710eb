//! I/O thread internals: the runtime, capacity limits and shutdown.
//!
//! Jobs are counted so that a drain can detect when none remain. A future is dropped when its call
//! is cancelled. The engine never blocks its own thread.

use std::{
    cell::RefCell,
    io,
    panic::AssertUnwindSafe,
    pin::pin,
    sync::{Arc, Condvar, Mutex, mpsc},
    thread::{self, ThreadId},
    time::{Duration, Instant},
};

use futures::{
    FutureExt,
    future::{Either, select},
};
use tokio::{
    runtime::{Builder, Handle},
    sync::Notify,
    time::sleep_until,
};

use super::{
    CallError, Cancel, Closed, InContext,
    cancelled::Timer,
    portal::start_thread,
    shared::{Runner, lock, wait_on},
};

/// Maximum number of concurrent jobs and futures on an I/O thread. Further ones are rejected.
pub const IO_JOBS: usize = 16_384;

/// Maximum number of concurrent timers that an I/O thread runs for futures on other executors.
pub const IO_TIMERS: usize = 16_384;

thread_local! {
    static HERE: RefCell<Option<Arc<Engine>>> = const { RefCell::new(None) };
}

/// State shared by the thread, its tasks and its handles.
pub(super) struct Engine {
    name: String,
    pub(super) thread: ThreadId,
    handle: Handle,
    gate: Mutex<Gate>,
    /// Notified when no jobs remain.
    idle: Condvar,
    /// Notified to stop the thread.
    ended: Notify,
    pub(super) closing: Cancel,
}

#[derive(Default)]
struct Gate {
    closed: bool,
    ended: bool,
    jobs: usize,
    timers: usize,
}

/// A permit for one job or timer, released on drop.
struct Place {
    engine: Arc<Engine>,
    timer: bool,
}

impl Engine {
    /// Starts the thread. The runtime is built on that thread because it must not be dropped on
    /// another.
    pub(super) fn start(name: &str) -> io::Result<Arc<Engine>> {
        let (sender, receiver) = mpsc::sync_channel(1);
        let named = name.to_owned();
        let body = move || {
            let runtime = match Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => runtime,
                Err(error) => return drop(sender.send(Err(error))),
            };
            let engine = Arc::new(Engine {
                name: named,
                thread: thread::current().id(),
                handle: runtime.handle().clone(),
                gate: Mutex::default(),
                idle: Condvar::new(),
                ended: Notify::new(),
                closing: Cancel::new(),
            });
            HERE.set(Some(Arc::clone(&engine)));
            if sender.send(Ok(Arc::clone(&engine))).is_err() {
                return;
            }
            runtime.block_on(engine.ended.notified());
            lock(&engine.gate).ended = true;
            // Drop the remaining tasks without waiting for blocking ones.
            runtime.shutdown_background();
        };
        start_thread(name, body)?;
        receiver.recv().map_err(io::Error::other)?
    }

    fn enter(self: &Arc<Self>, timer: bool) -> Result<Place, Closed> {
        let mut gate = lock(&self.gate);
        // Work that is still draining may need timers.
        let closed = if timer { gate.ended } else { gate.closed };
        let (held, bound) = match timer {
            true => (&mut gate.timers, IO_TIMERS),
            false => (&mut gate.jobs, IO_JOBS),
        };
        Closed::check(&self.name, closed, *held, bound)?;
        *held += 1;
        let engine = Arc::clone(self);
        Ok(Place { engine, timer })
    }

    /// Spawns a future on the thread, unless the thread is closed or at capacity.
    pub(super) fn spawn(
        self: &Arc<Self>,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> Result<(), Closed> {
        let place = self.enter(false)?;
        self.handle.spawn(async move {
            let _place = place;
            work.await;
        });
        Ok(())
    }

    pub(super) fn is_open(&self) -> bool {
        !lock(&self.gate).closed
    }

    pub(super) fn close(&self) {
        let mut gate = lock(&self.gate);
        gate.closed = true;
        if gate.jobs == 0 {
            self.ended.notify_one();
        }
        drop(gate);
        self.closing.cancel();
    }

    pub(super) fn timer(self: &Arc<Self>, deadline: Instant) -> Result<Timer, Closed> {
        let place = self.enter(true)?;
        let portal = self.name.clone();
        let ended = CallError::from(Closed::Ended { portal });
        let mut task = AbortOnDrop(self.handle.spawn(async move {
            let _place = place;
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
        let mut gate = lock(&self.gate);
        if is_here() {
            return gate.jobs;
        }
        while gate.jobs > 0 && until.is_none_or(|until| Instant::now() < until) {
            gate = wait_on(&self.idle, gate, until);
        }
        if gate.jobs > 0 {
            self.ended.notify_one();
        }
        gate.jobs
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut gate = lock(&self.engine.gate);
        if self.timer {
            gate.timers -= 1;
            return;
        }
        gate.jobs -= 1;
        if gate.jobs == 0 {
            self.engine.idle.notify_all();
            if gate.closed {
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

/// Returns the current thread's engine, if it is an I/O thread.
pub(super) fn here() -> Option<Arc<Engine>> {
    HERE.try_with(|here| here.borrow().clone())
        .unwrap_or_default()
}

/// Returns whether the current thread is an I/O thread, which must never block.
pub(super) fn is_here() -> bool {
    HERE.try_with(|here| here.borrow().is_some())
        .unwrap_or(false)
}

/// Polls a future to completion, or drops it when its call is cancelled or times out.
pub(super) async fn drive<T, F>(runner: Runner<T>, mut work: InContext<F>)
where
    F: Future<Output = T>,
{
    let cancel = runner.cancel().clone();
    if let Err(error) = cancel.check() {
        return runner.finish(Err(error));
    }
    let cancelled = pin!(cancel.cancelled_on_io());
    let current = Some(cancel.clone());
    let work = std::future::poll_fn(move |task| {
        Cancel::with_current(current.clone(), || work.poll_unpin(task))
    });
    let work = Box::pin(AssertUnwindSafe(work).catch_unwind());
    match select(work, cancelled).await {
        Either::Left((outcome, _)) => {
            runner.finish(outcome.map_err(|payload| CallError::from_panic(&*payload)));
        }
        Either::Right((error, work)) => {
            // Run the future's destructors before reporting the result.
            drop(work);
            runner.finish(Err(error));
        }
    }
}
