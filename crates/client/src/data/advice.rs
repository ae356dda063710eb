//! Separates the cause of a failed acquisition from the fix, which each interface words in terms of
//! its own arguments.
//!
//! The controller words its advice for pod annotations, and uses one reason for all missing limits.
//! This is the only place that recognizes that advice. The result is for display only: a message
//! that is worded differently is displayed in full.

use sluice_api::worker;
use sluice_core::Reason;

use super::{AcquireError, Denial, Plan};

/// The start of each piece of advice that the controller appends to `LimitNotFound`.
const IF_MISSING: [(&str, Advice); 3] = [
    ("; create it", Advice::CreateOrIgnore),
    (": request it under slots", Advice::RequestAsLimit),
    (": request it under locks", Advice::RequestAsLock),
];
/// The start of each message ending that applies only to pods.
const FOR_PODS: [&str; 2] = [", or use sluice.dev/slots", ", but the pod's label "];

/// A change to a request that can make it succeed. See [`AcquireError::advice`].
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let client = sluice::client::Client::embedded([("matlab", 2)])?;
/// if let Err(error) = client.concurrency("db").acquire().await
///     && error.advice() == Some(sluice::client::Advice::CreateOrIgnore)
/// {
///     eprintln!("{}; add it to limits.yaml", error.problem());
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Advice {
    /// Allow more time or more retries.
    WaitLonger,
    /// Create the missing limit or lock, or run without it.
    CreateOrIgnore,
    /// Request slots instead of a lock, because the name belongs to a limit.
    RequestAsLimit,
    /// Request a lock instead of slots, because the name belongs to a lock.
    RequestAsLock,
    /// Hold the slots instead of taking them from a rate, because they do not refill.
    HoldSlots,
    /// Name a worker, because the limit has separate slots for each.
    NameWorker,
    /// Do not bind the claim to a pod.
    UnbindPod,
    /// Create a new client.
    NewClient,
}

impl AcquireError {
    /// Returns why the API server denied the request, if it did.
    pub fn denial(&self) -> Option<Denial> {
        match self {
            Self::Forbidden(message) => Some(Denial::of(message)),
            _ => None,
        }
    }

    /// Returns the change to the request that can make it succeed, if one is known.
    pub fn advice(&self) -> Option<Advice> {
        match self {
            Self::Timeout { .. } => Some(Advice::WaitLonger),
            Self::Missing { detail, .. } => split_missing(detail).map(|(_, advice)| advice),
            Self::Denied { reason, .. } => match Reason::parse(reason) {
                Reason::NoDecay => Some(Advice::HoldSlots),
                Reason::WorkerUnknown => Some(Advice::NameWorker),
                _ => None,
            },
            Self::Closed => Some(Advice::NewClient),
            _ => (self.denial()? == Denial::PodBinding).then_some(Advice::UnbindPod),
        }
    }

    /// Returns the message without the controller's wording of [`advice`](Self::advice), so that
    /// you can append your own.
    pub fn problem(&self) -> String {
        match self {
            Self::Missing { request, detail } if let Some((cause, _)) = split_missing(detail) => {
                format!("{request}: {cause}")
            }
            _ => self.to_string(),
        }
    }
}

fn split_missing(detail: &str) -> Option<(&str, Advice)> {
    IF_MISSING
        .into_iter()
        .find_map(|(start, advice)| Some((detail.split_once(start)?.0, advice)))
}

/// Returns the controller's message without an ending that applies only to pods.
pub(crate) fn for_claims(message: &str) -> &str {
    FOR_PODS
        .iter()
        .find_map(|start| message.split_once(start))
        .map_or(message, |(cause, _)| cause)
}

/// Appends the fix to the API server's message of a 404 response to a create.
pub(crate) fn not_found(message: &str) -> String {
    if message.starts_with("namespaces ") {
        format!("{message}; create the namespace, or use an existing one")
    } else {
        format!("{message}; check that Sluice is installed on this cluster")
    }
}

/// Returns the error for a request that the controller denied with this message, because a limit is
/// missing. A limit that is named like a worker cannot be created, so it gets other advice.
pub(crate) fn missing(plan: &Plan, detail: String) -> AcquireError {
    let advice = plan.wanted().into_iter().find_map(|wanted| {
        let key = wanted.key.rsplit('/').next()?;
        let advice = worker::advice_without_family(key)?;
        let limit = worker::with_names(&wanted.key);
        detail
            .contains(key)
            .then(|| format!("limit {limit} does not exist: {advice}"))
    });

    AcquireError::Missing {
        request: worker::with_names(&plan.summary),
        detail: advice.unwrap_or(detail),
    }
}
