//! Blocking support: [`Wait::wait`] blocks on any of the SDK's futures, so synchronous code uses
//! the same types as async code.
//!
//! The client's I/O thread does all the work, so a waiting thread needs no runtime and blocks no
//! runtime but its own. Waiting on the I/O thread itself would deadlock, and is reported as an
//! error. `tests/sdk_shared/blocking.rs` tests this inside and outside of runtimes.

use crate::data::{LimitStatus, Loss, WouldDeadlock};
use crate::engine::{DrainReport, is_io_thread};

/// An extension trait for blocking on the SDK's futures from synchronous code.
///
/// # Examples
///
/// ```
/// use sluice::client::{Client, Wait as _};
///
/// let client = Client::embedded([("matlab", 2)])?;
/// let slots = client.concurrency("matlab").acquire().wait()?;
/// slots.release().wait()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub trait Wait: Future + Sized {
    /// Blocks the current thread until the future completes.
    ///
    /// This works inside or outside of an async runtime, and calls may be nested. A `Result` is
    /// returned as is; any other output is wrapped in `Ok`.
    ///
    /// # Errors
    ///
    /// On a client's I/O thread, drops the future and fails with [`WouldDeadlock`].
    ///
    /// # Examples
    ///
    /// ```
    /// use sluice::client::{Client, Wait as _};
    /// use std::time::Duration;
    ///
    /// let client = Client::embedded([("matlab", 2)])?;
    /// let answer = client.concurrency("matlab").run(async |slots| slots.check().map(|()| 42)).wait()?;
    /// assert_eq!(answer, 42);
    /// assert!(client.close(Duration::from_secs(10)).wait()?.is_clean());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    fn wait(self) -> <Self::Output as Outcome>::Waited
    where
        Self::Output: Outcome,
    {
        if is_io_thread() {
            return Self::Output::refused(WouldDeadlock);
        }
        pollster::block_on(self).waited()
    }
}

impl<F: Future> Wait for F {}

/// A future's output that [`Wait::wait`] can combine with a [`WouldDeadlock`] error.
///
/// # Examples
///
/// ```
/// use sluice::client::{AcquireError, Outcome, WouldDeadlock};
///
/// /// Holds for any `Result` whose error implements `From<WouldDeadlock>`.
/// fn is_outcome<T: Outcome>() {}
/// is_outcome::<Result<u32, AcquireError>>();
/// ```
pub trait Outcome {
    /// The type returned by [`Wait::wait`].
    type Waited;

    /// Converts the output of a completed future.
    #[doc(hidden)]
    fn waited(self) -> Self::Waited;

    /// Returns the result for a thread that must not block.
    #[doc(hidden)]
    fn refused(error: WouldDeadlock) -> Self::Waited;
}

impl<T, E: From<WouldDeadlock>> Outcome for Result<T, E> {
    type Waited = Self;

    fn waited(self) -> Self {
        self
    }

    fn refused(error: WouldDeadlock) -> Self {
        Err(error.into())
    }
}

/// Implements [`Outcome`] for outputs that have no error of their own.
macro_rules! infallible_outcomes {
    ($($output:ty),*) => {$(
        impl Outcome for $output {
            type Waited = Result<Self, WouldDeadlock>;

            fn waited(self) -> Self::Waited {
                Ok(self)
            }

            fn refused(error: WouldDeadlock) -> Self::Waited {
                Err(error)
            }
        }
    )*};
}

infallible_outcomes!(DrainReport, Loss, Vec<LimitStatus>, ());

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{AcquireError, Client, ReleaseError, RunError};

    const TIMEOUT: Duration = Duration::from_secs(30);

    #[test]
    fn blocking_wait_on_the_io_thread_fails() {
        let client = Client::embedded([("gpu", 1)]).unwrap();
        let held = client.concurrency("gpu").acquire().wait().unwrap();
        let io_client = client.clone();
        let (sender, receiver) = std::sync::mpsc::channel();
        client.engine().spawn(async move {
            let acquired = io_client.concurrency("gpu").acquire().wait().unwrap_err();
            sender
                .send((acquired, held.release().wait().unwrap_err()))
                .unwrap();
        });
        let (acquired, released) = receiver.recv_timeout(TIMEOUT).unwrap();
        assert!(
            matches!(&acquired, AcquireError::WouldDeadlock(why) if why.to_string().contains("wait for itself")),
            "{acquired}"
        );
        assert!(
            matches!(released, ReleaseError::WouldDeadlock(_)),
            "{released}"
        );
        // The slots were still released.
        let next = client.concurrency("gpu").timeout(TIMEOUT).acquire().wait();
        next.unwrap().release().wait().unwrap();
    }

    #[test]
    fn inner_wait_does_not_consume_the_outer_wakeup() {
        let client = Client::embedded([("gpu", 1)]).unwrap();
        let (sender, receiver) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            let request = client.concurrency("gpu").max_hold(Duration::from_secs(1));
            let ended = request.run(async |slots| -> Result<(), WouldDeadlock> {
                // Both waits are woken while the inner one is parked.
                slots.lost().wait()?;
                std::future::pending().await
            });
            sender.send(ended.wait()).unwrap();
        });
        let ended = receiver.recv_timeout(TIMEOUT).unwrap();
        assert!(matches!(ended, Err(RunError::Lost(_))), "{ended:?}");
    }
}
