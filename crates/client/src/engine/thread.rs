//! The thread of a client, with a runtime of its own: connections that are made inside belong to it.
//!
//! Clients that got a `kube::Client` from the caller share one thread, which never ends. The caller's own requests may use
//! connections that belong to this thread, and would fail if it ended.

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
    static DOES_IO: Cell<bool> = const { Cell::new(false) };
}

/// Notes that this thread does the I/O of a client from now on.
fn note_io_thread() {
    DOES_IO.set(true);
}

/// Whether this thread does the I/O of a client, and must not wait.
pub(crate) fn does_io() -> bool {
    DOES_IO.get()
}

/// A thread with a runtime.
pub(crate) struct Thread {
    pub(super) handle: Handle,
    pub(super) stop: oneshot::Sender<()>,
}

/// The thread that never ends, and the id of its process: a forked child has to start its own thread.
#[cfg(feature = "cluster")]
static LASTING: Mutex<Option<(u32, Thread)>> = Mutex::new(None);

impl Thread {
    /// Returns the thread that never ends. Starts it if there is none yet.
    #[cfg(feature = "cluster")]
    pub(crate) fn lasting() -> io::Result<Self> {
        let process = std::process::id();
        let mut lasting = locked(&LASTING);
        let handle = match &*lasting {
            Some((of, thread)) if *of == process => thread.handle.clone(),
            _ => {
                let thread = Self::start()?;
                let handle = thread.handle.clone();
                *lasting = Some((process, thread));
                handle
            }
        };
        let (stop, _) = oneshot::channel();
        Ok(Self { handle, stop })
    }

    /// Uses the current thread and its runtime instead of starting one.
    #[cfg(feature = "testing")]
    pub(crate) fn current(handle: Handle) -> Self {
        note_io_thread();
        let (stop, _) = oneshot::channel();
        Self { handle, stop }
    }

    /// Starts a thread. It ends when the returned value is dropped.
    pub(crate) fn start() -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel::<()>();
        std::thread::Builder::new()
            .name("sluice-client".to_owned())
            .spawn(move || {
                note_io_thread();
                let _ = runtime.block_on(stopped);
                // Does not wait for a DNS lookup that hangs.
                runtime.shutdown_background();
            })?;
        Ok(Self { handle, stop })
    }

    /// Enters the runtime. Connections that are made before the guard is dropped belong to this thread.
    #[cfg(feature = "cluster")]
    pub(crate) fn enter(&self) -> EnterGuard<'_> {
        self.handle.enter()
    }
}
