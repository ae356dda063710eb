//! Structured details of why an acquisition was not granted, for callers that need more than the
//! error message.

use std::sync::{Arc, Mutex};

use super::{LimitStatus, locked};

/// The state that prevented an acquisition from being granted.
///
/// ```
/// let none = sluice::client::Obstacles::default();
/// assert!(none.limits.is_empty() && none.ahead.is_none());
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Obstacles {
    /// The requested limits and locks, with their usage and holders.
    pub limits: Vec<LimitStatus>,
    /// Number of requests that were ahead in the queue. `None` if the controller has not reported
    /// it yet, which takes a few seconds.
    pub ahead: Option<u32>,
    /// Whether a new limit is still counting its holders, so its slots may be free.
    pub(crate) is_recounting: bool,
    /// Whether the controller has written a reason to the request's claim.
    pub(crate) is_reported: bool,
    /// Whether the state of the limits indicates that no controller is running.
    pub(crate) is_controller_absent: bool,
    /// Whether the request timed out without evidence that it was blocked.
    pub(crate) is_undecided: bool,
}

/// A handle that receives the [`Obstacles`] of a failed request. Pass it to
/// [`Request::explain`](crate::Request::explain).
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let client = sluice::client::Client::embedded([("matlab", 1)])?;
/// let why = sluice::client::Explanation::default();
/// let held = client.concurrency("matlab").holder("run 7").acquire().await?;
/// assert!(client.concurrency("matlab").explain(&why).try_acquire().await.is_err());
/// let found = why.obstacles().limits[0].found.clone().unwrap();
/// assert_eq!(found.holders[0].holder, "run 7");
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, Default)]
pub struct Explanation(Arc<Mutex<Obstacles>>);

impl Explanation {
    /// Returns the obstacles of the most recent failed attempt, or an empty value if there was
    /// none.
    pub fn obstacles(&self) -> Obstacles {
        locked(&self.0).clone()
    }

    /// Returns whether the most recent timeout is no evidence that the slots are in use, because no
    /// controller responded.
    #[doc(hidden)]
    pub fn is_undecided(&self) -> bool {
        locked(&self.0).is_undecided
    }

    pub(crate) fn fill(&self, obstacles: Obstacles) {
        *locked(&self.0) = obstacles;
    }
}
