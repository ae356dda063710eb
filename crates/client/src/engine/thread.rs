//! A client's I/O thread and its dedicated runtime, which drives the connections created within it.
//!
//! Clients built from a caller's `kube::Client` share one thread that never stops. The caller's own
//! requests may use pooled connections driven by this thread, and would fail if it stopped.

use std::cell::Cell;
use std::io;
#[cfg(feature = "cluster")]
use std::sync::Mutex;

#[cfg(feature = "cluster")]
use tokio::runtime::EnterGuard;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

#[cfg(feature = "cluster")]
use crate::data::locked;

thread_local! {
    static IS_IO_THREAD: Cell<bool> = const { Cell::new(false) };
}

/// Marks the current thread as an I/O thread.
fn mark_io_thread() {
    IS_IO_THREAD.set(true);
}

/// Returns whether the current thread is a client's I/O thread, which must not block.
pub(crate) fn is_io_thread() -> bool {
    IS_IO_THREAD.get()
}

/// A handle to an I/O thread and its runtime.
pub(crate) struct Thread {
    pub(super) handle: Handle,
    pub(super) stop: oneshot::Sender<()>,
}

/// The shared thread and the ID of the process that started it. A forked child must start a new
/// one.
#[cfg(feature = "cluster")]
static SHARED: Mutex<Option<(u32, Thread)>> = Mutex::new(None);

impl Thread {
    /// Returns the shared thread that never stops, starting it if necessary.
    #[cfg(feature = "cluster")]
    pub(crate) fn shared() -> io::Result<Self> {
        let process = std::process::id();
        let mut shared = locked(&SHARED);
        let handle = match &*shared {
            Some((of, thread)) if *of == process => thread.handle.clone(),
            _ => {
                let thread = Self::start()?;
                let handle = thread.handle.clone();
                *shared = Some((process, thread));
                handle
            }
        };

        let (stop, _) = oneshot::channel();
        Ok(Self { handle, stop })
    }

    /// Uses the current thread and its runtime instead of starting one.
    #[cfg(feature = "testing")]
    pub(crate) fn current(handle: Handle) -> Self {
        mark_io_thread();
        let (stop, _) = oneshot::channel();
        Self { handle, stop }
    }

    /// Starts a thread that stops when the returned value is dropped.
    pub(crate) fn start() -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel::<()>();

        std::thread::Builder::new()
            .name("sluice-client".to_owned())
            .spawn(move || {
                mark_io_thread();
                let _ = runtime.block_on(stopped);
                // Do not wait for a hanging DNS lookup.
                runtime.shutdown_background();
            })?;
        Ok(Self { handle, stop })
    }

    /// Enters the runtime, so that it drives the connections created before the guard is dropped.
    #[cfg(feature = "cluster")]
    pub(crate) fn enter(&self) -> EnterGuard<'_> {
        self.handle.enter()
    }
}
