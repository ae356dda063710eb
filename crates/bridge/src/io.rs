//! A dedicated I/O thread running a single-threaded tokio runtime.
//!
//! Blocking code submits its futures to this thread, which itself never blocks on a call. After it
//! is closed, accepted work still runs to completion, subject to the timeout of a drain. Any work
//! remaining when the thread exits is dropped, and its calls fail.

use std::{
    panic::AssertUnwindSafe,
    sync::Arc,
    thread::ThreadId,
    time::{Duration, Instant},
};

use futures::FutureExt;
use futures::future::{Either, select};

use crate::call::{Asynchronous, Call, Work, call_with};
use crate::cancel::Cancel;
use crate::cancelled::Cancelled;
use crate::context::{Context, InContext};
use crate::engine::{Engine, Owner, global, is_io_thread};
use crate::error::{CallError, Closed};
use crate::portal::{Job, Portal};
use crate::shared::{Runner, pair};

/// Returns the process-wide I/O thread, `sluice-io`, starting it on first use.
///
/// If the thread was closed, this starts a new one. If it cannot be started, all calls on the
/// returned handle fail with [`Closed::NotStarted`], and the next `io_thread` call tries again. The
/// process does not wait for this thread on exit; see [`IoThread::drain`].
pub fn io_thread() -> IoThread {
    IoThread { owner: global() }
}

/// An OS thread with a dedicated tokio runtime, for futures and short jobs.
///
/// Clones are handles to the same thread, which is closed when the last one is dropped. Jobs must
/// not block, because that stalls all other work. Tasks started with [`spawn`](IoThread::spawn)
/// count towards the job limit and are awaited by [`drain`](IoThread::drain); tasks spawned
/// directly with tokio are not.
///
/// ```
/// use sluice_bridge::{call, IoThread};
///
/// let io = IoThread::start("my-io")?;
/// let sum = call(&io, async { tokio::task::yield_now().await; 1 + 2 });
/// assert_eq!(sum.result(), Ok(3));
/// # Ok::<(), std::io::Error>(())
/// ```
#[derive(Clone)]
pub struct IoThread {
    pub(super) owner: Arc<Owner>,
}

impl IoThread {
    /// Starts a thread with the given name. Outside of tests, prefer [`io_thread`].
    ///
    /// # Errors
    ///
    /// Returns the OS error if the thread or its event queue cannot be created.
    pub fn start(name: &str) -> std::io::Result<IoThread> {
        let owner = Owner::new(name, Ok(Engine::start(name)?));
        Ok(IoThread { owner })
    }

    fn engine(&self) -> Result<&Arc<Engine>, Closed> {
        self.owner.engine.as_ref().map_err(Closed::clone)
    }

    /// Runs a future on the thread and blocks until it completes.
    ///
    /// The future inherits the current call's [`Cancel`], if any. For cleanup that must run even
    /// after that call is cancelled, use [`run_with`](IoThread::run_with) with a separate
    /// [`Cancel`]. This also works inside a tokio runtime, but blocks that runtime.
    ///
    /// # Errors
    ///
    /// Returns a [`CallError`] if the future produces no value. On an I/O thread, fails with
    /// [`Closed::OwnThread`] without starting the future.
    pub fn run<F>(&self, future: F) -> Result<F::Output, CallError>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        self.run_with(&Cancel::current(), future)
    }

    /// Like [`run`](IoThread::run), but times out after `duration`.
    ///
    /// # Errors
    ///
    /// See [`run`](IoThread::run).
    pub fn run_within<F>(&self, duration: Duration, future: F) -> Result<F::Output, CallError>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        self.run_with(&Cancel::current().child_within(duration), future)
    }

    /// Like [`run`](IoThread::run), but stops when `cancel` is cancelled.
    ///
    /// # Errors
    ///
    /// See [`run`](IoThread::run).
    pub fn run_with<F>(&self, cancel: &Cancel, future: F) -> Result<F::Output, CallError>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        if is_io_thread() {
            return Err(Closed::own_thread().into());
        }
        call_with(self, cancel, future).result()
    }

    /// Spawns a future without waiting for it. A panic is logged.
    ///
    /// The future inherits no [`Cancel`]. A drain waits for it, so a long-running future should
    /// stop when [`closing`](IoThread::closing) is cancelled.
    ///
    /// ```
    /// use sluice_bridge::io_thread;
    ///
    /// let (sender, receiver) = std::sync::mpsc::channel();
    /// io_thread().spawn(async move { drop(sender.send("released")) })?;
    /// assert_eq!(receiver.recv(), Ok("released"));
    /// # Ok::<(), sluice_bridge::Closed>(())
    /// ```
    ///
    /// # Errors
    ///
    /// Returns [`Closed`], and drops the future, if the thread rejects it.
    pub fn spawn(&self, future: impl Future<Output = ()> + Send + 'static) -> Result<(), Closed> {
        self.engine()?.spawn(Context::current().wrap(async move {
            if let Err(payload) = AssertUnwindSafe(future).catch_unwind().await {
                let error = CallError::from_panic(&*payload);
                tracing::error!(%error, "a future on the I/O thread panicked");
            }
        }))
    }

    /// Returns a [`Cancel`] that is cancelled when the thread is closed, for stopping long-running
    /// services.
    ///
    /// ```
    /// use sluice_bridge::IoThread;
    /// use std::time::Duration;
    ///
    /// let io = IoThread::start("services")?;
    /// let closing = io.closing();
    /// io.spawn(async move { drop(closing.cancelled().await) })?;
    /// assert_eq!(io.drain(Duration::from_secs(10)), 0);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn closing(&self) -> Cancel {
        match self.engine() {
            Ok(engine) => engine.closing.child(),
            Err(_) => Cancel::until(Instant::now()),
        }
    }

    /// Returns whether the thread is accepting work.
    pub fn is_open(&self) -> bool {
        self.owner.is_open()
    }

    /// Stops accepting new work. Work that was already accepted runs to completion.
    pub fn close(&self) {
        if let Ok(engine) = self.engine() {
            engine.close();
        }
    }

    /// Closes the thread and waits up to `within` for all work to complete. Returns the number of
    /// unfinished jobs.
    ///
    /// Unfinished jobs are dropped, and their calls fail with [`Closed::Ended`]. Call this at the
    /// end of `main`:
    ///
    /// ```standalone_crate
    /// use sluice_bridge::io_thread;
    /// use std::time::Duration;
    ///
    /// io_thread().spawn(async { tokio::task::yield_now().await })?;
    /// assert_eq!(io_thread().drain(Duration::from_secs(10)), 0);
    ///
    /// // Later calls start a new thread:
    /// assert_eq!(io_thread().run(async { 1 }), Ok(1));
    /// # Ok::<(), sluice_bridge::Closed>(())
    /// ```
    ///
    /// When called on an I/O thread, this only closes the thread, without waiting or dropping jobs.
    pub fn drain(&self, within: Duration) -> usize {
        self.engine().map_or(0, |engine| engine.drain(within))
    }
}

impl<F> Work<IoThread, Asynchronous> for F
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    type Output = F::Output;

    fn start(self, portal: &IoThread, cancel: Cancel) -> Call<F::Output> {
        let (runner, receiver) = pair(cancel, portal.name(), portal.thread(), true);
        let work = drive(runner, Context::current().wrap(self));
        if let Err(closed) = portal.engine().and_then(|engine| engine.spawn(work)) {
            receiver.shared.reject(closed);
        }
        Call { receiver }
    }
}

/// Polls a future to completion, or drops it when its call is cancelled or times out.
async fn drive<T, F>(runner: Runner<T>, mut work: InContext<F>)
where
    F: Future<Output = T>,
{
    let cancel = runner.cancel().clone();
    if let Err(error) = cancel.check() {
        return runner.finish(Err(error));
    }
    // This runtime's own timer does not count towards `IO_TIMERS`.
    let cancelled = Cancelled::new(&cancel, |deadline| {
        Box::pin(tokio::time::sleep_until(deadline.into()).map(Ok))
    });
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

impl Portal for IoThread {
    fn submit(&self, job: Job) -> Result<(), Closed> {
        self.engine()?.spawn(async move { job.run() })
    }

    fn thread(&self) -> Option<ThreadId> {
        self.engine().ok().map(|engine| engine.thread)
    }

    fn name(&self) -> &str {
        &self.owner.name
    }
}

impl std::fmt::Debug for IoThread {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("IoThread")
            .field("name", &self.owner.name)
            .field("open", &self.is_open())
            .finish_non_exhaustive()
    }
}
