//! Blocks a thread on an SDK future with the GIL released. Ctrl-C interrupts the wait. Under
//! gevent, the `gevent` module blocks only the greenlet.
//!
//! Futures make progress on the SDK's I/O thread, which never calls into Python. Tested by
//! `tests/test_signals.py`.
//!
//! The runtime of pyo3-async-runtimes does not survive a fork.

use std::cell::Cell;
use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{Thread, ThreadId};
use std::time::Duration;

use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::gevent;

/// How often a waiting thread checks for interruption. A signal wakes the main thread immediately,
/// unless it arrives just before the wait. The loss of an enclosing block, and asynchronous exceptions
/// such as Prefect's timeouts, are noticed within this interval.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Whether the process is exiting.
static IS_EXITING: AtomicBool = AtomicBool::new(false);

thread_local! {
    /// Whether this thread closes the clients at exit. In a `multiprocessing` child it need not be the main thread.
    static CLOSES: Cell<bool> = const { Cell::new(false) };
}

/// Marks the process as exiting. Only daemon threads remain, and they must not reacquire the GIL: a
/// finalizing interpreter would kill the thread inside Rust code, which crashes the process.
pub(crate) fn on_exit() {
    CLOSES.set(true);
    IS_EXITING.store(true, Ordering::SeqCst);
}

/// Returns whether the process is exiting.
pub(crate) fn is_exiting() -> bool {
    IS_EXITING.load(Ordering::SeqCst)
}

fn park_forever() -> ! {
    loop {
        std::thread::park();
    }
}

/// Blocks this thread until the future is ready. If a signal handler raises, as for Ctrl-C, the
/// future is dropped, which cancels the request. A thread polls it at least every [`POLL_INTERVAL`].
///
/// The first poll keeps the GIL, because slots are usually free. That cannot deadlock: no thread
/// waits for the GIL while it holds an SDK lock.
pub(crate) fn wait<F>(py: Python<'_>, mut future: F) -> PyResult<F::Output>
where
    F: Future + Send + Unpin,
    F::Output: Send,
{
    if let Poll::Ready(done) = poll_once(Pin::new(&mut future)) {
        return Ok(done);
    }

    // Greenlets no longer run during process exit.
    if !is_exiting()
        && let Some(gevent_waker) = gevent::gevent_waker(py)?
    {
        return gevent::wait(&gevent_waker, future);
    }

    block_thread(py, future)
}

/// Raises the exception that stops an enclosing block, or one that another thread has sent to this one.
pub(crate) fn raise_pending(py: Python<'_>) -> PyResult<()> {
    static RAISE: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let raise = RAISE.import(py, "sluice._interrupt", "raise_if_interrupted")?;
    raise.call0().map(drop)
}

fn block_thread<F>(py: Python<'_>, mut future: F) -> PyResult<F::Output>
where
    F: Future + Send + Unpin,
    F::Output: Send,
{
    let socket = is_main_thread(py)?.then(SocketWaker::new).transpose()?;
    let waker = match &socket {
        Some((_, socket)) => Waker::from(Arc::clone(socket)),
        None => Waker::from(Arc::new(Unpark(std::thread::current()))),
    };

    loop {
        let polled = py.detach(|| {
            let polled = Pin::new(&mut future).poll(&mut Context::from_waker(&waker));
            match &socket {
                _ if polled.is_ready() => {}
                Some((reads, _)) => SocketWaker::wait(reads),
                None => std::thread::park_timeout(POLL_INTERVAL),
            }
            if socket.is_none() && is_exiting() && !CLOSES.get() {
                park_forever();
            }
            polled
        });
        if let Poll::Ready(done) = polled {
            return Ok(done);
        }

        py.check_signals()?;
        raise_pending(py)?;
    }
}

/// Polls a future without a waker, for futures that may be ready immediately.
pub(crate) fn poll_once<F: Future + ?Sized>(future: Pin<&mut F>) -> Poll<F::Output> {
    future.poll(&mut Context::from_waker(Waker::noop()))
}

/// Returns Python's identifier for this thread. Under gevent, each greenlet has its own.
pub(crate) fn this_thread(py: Python<'_>) -> PyResult<u64> {
    static THIS: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let this = THIS.import(py, "threading", "get_ident")?.call0()?;
    this.extract()
}

/// Returns the operating system's thread, which all of its greenlets and tasks share. Runs no Python code.
pub(crate) fn os_thread() -> ThreadId {
    thread_local! {
        static ID: ThreadId = std::thread::current().id();
    }
    ID.with(|id| *id)
}

/// Returns whether this is the main thread, the only one that handles signals.
fn is_main_thread(py: Python<'_>) -> PyResult<bool> {
    static MAIN: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    // Not cached, because a forked child may have a different main thread.
    let main = MAIN.import(py, "threading", "main_thread")?.call0()?;
    main.getattr("ident")?.eq(this_thread(py)?)
}

/// Wakes a parked thread.
struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Wakes a thread that is polling the other end of the socket.
struct SocketWaker(UnixStream);

impl SocketWaker {
    fn new() -> std::io::Result<(UnixStream, Arc<Self>)> {
        let (reads, writes) = UnixStream::pair()?;
        reads.set_nonblocking(true)?;
        writes.set_nonblocking(true)?;
        Ok((reads, Arc::new(Self(writes))))
    }

    /// Waits for a wakeup or a signal.
    fn wait(mut reads: &UnixStream) {
        let time = Timespec::try_from(POLL_INTERVAL).ok();
        let _ = poll(&mut [PollFd::new(reads, PollFlags::IN)], time.as_ref());
        let _ = reads.read(&mut [0; 16]);
    }
}

impl Wake for SocketWaker {
    fn wake(self: Arc<Self>) {
        // If the socket is full, a wakeup is already pending.
        let _ = (&self.0).write(&[1]);
    }
}
