//! The options for an outage, and the health state that they depend on.

use std::fmt;

/// What happens to work whose lease expires. See [`Request::on_loss`](crate::Request::on_loss).
///
/// ```
/// use sluice::client::OnLoss;
///
/// assert_eq!(OnLoss::default(), OnLoss::Stop);
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum OnLoss {
    /// The guard reports a loss, and the work must stop.
    #[default]
    Stop,
    /// The work continues, and may exceed the limit until it is counted again.
    Continue,
}

/// What happens to a request during an outage. See
/// [`Request::if_unavailable`](crate::Request::if_unavailable).
///
/// ```
/// use sluice::client::IfUnavailable;
///
/// assert_eq!(IfUnavailable::default(), IfUnavailable::Fail);
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum IfUnavailable {
    /// The request waits for the outage to end, or fails.
    #[default]
    Fail,
    /// The request succeeds without slots.
    Proceed,
}

/// Whether a client can be granted slots. See [`Client::health`](crate::Client::health).
///
/// ```
/// use sluice::client::{Client, Health};
///
/// assert_eq!(Client::embedded([("matlab", 2)])?.health(), Health::Healthy);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Health {
    /// No outage has been detected.
    #[default]
    Healthy,
    /// The API server does not respond.
    ServerUnreachable,
    /// The API server responds, but no controller does.
    NoController,
}

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Healthy => "a controller is responding",
            Self::ServerUnreachable => "the API server is not responding",
            Self::NoController => "no controller is responding",
        })
    }
}
