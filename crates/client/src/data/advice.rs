//! Separates the cause of a failed acquisition from the fix, which each interface words in terms of
//! its own arguments.
//!
//! The advice follows from the error's variant and the controller's reason, with one exception. All
//! missing limits have one reason, and no status field tells which limit is missing or whether the name
//! belongs to the other kind. For those, this module searches the message for the fragments that it
//! shares with the controller. A message without any is displayed in full, and has no [`Advice`].

use sluice_api::worker;
use sluice_core::{Reason, fragments};

use super::{AcquireError, Denial, Plan};

/// The start of each piece of advice that the controller appends to `LimitNotFound`.
const IF_MISSING: [(&str, Advice); 4] = [
    (fragments::CORRECT_THE_NAME, Advice::CreateOrIgnore),
    (fragments::CREATE_IT, Advice::CreateOrIgnore),
    (fragments::REQUEST_AS_LIMIT, Advice::RequestAsLimit),
    (fragments::REQUEST_AS_LOCK, Advice::RequestAsLock),
];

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
            Self::Forbidden(denied) => Some(denied.denial.clone()),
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
pub(crate) fn for_claims(reason: Reason, message: &str) -> &str {
    let ending = match reason {
        Reason::NoDecay => fragments::OR_USE_SLOTS,
        Reason::WorkerUnknown => fragments::BUT_THE_LABEL,
        _ => return message,
    };
    message
        .split_once(ending)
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

#[cfg(test)]
mod tests {
    use super::*;

    // The messages in these tests are those of the previous release's controller, which a cluster may
    // still run. Never update them.

    #[test]
    fn previous_release_gets_the_same_advice_for_a_missing_limit() {
        for (detail, advice, problem) in [
            (
                "limit ns/db does not exist; create it, or run without it (sluice.dev/if-missing: Ignore)",
                Some(Advice::CreateOrIgnore),
                "db: limit ns/db does not exist",
            ),
            (
                "lock ns/db does not exist; a limit with that name exists: request it under slots, not under locks",
                Some(Advice::RequestAsLimit),
                "db: lock ns/db does not exist; a limit with that name exists",
            ),
            (
                "limit ns/db does not exist; a lock with that name exists: request it under locks, not under slots",
                Some(Advice::RequestAsLock),
                "db: limit ns/db does not exist; a lock with that name exists",
            ),
            (
                "limit ns/db does not exist; did you mean dbs?",
                None,
                "db: limit ns/db does not exist; did you mean dbs?",
            ),
        ] {
            let error = AcquireError::Missing {
                request: "db".to_owned(),
                detail: detail.to_owned(),
            };
            assert_eq!(error.advice(), advice, "{detail}");
            assert_eq!(error.problem(), problem);
        }
    }

    #[test]
    fn previous_release_loses_its_advice_for_pods() {
        for (reason, message, expected) in [
            (
                "NoDecay",
                "limit ns/db has no spec.decay, so its slots would never refill; add spec.decay, or use sluice.dev/slots",
                "limit ns/db has no spec.decay, so its slots would never refill; add spec.decay",
            ),
            (
                "WorkerUnknown",
                "limit ns/db has separate slots for each worker, but the pod's label team is missing",
                "limit ns/db has separate slots for each worker",
            ),
        ] {
            assert_eq!(for_claims(Reason::parse(reason), message), expected);
        }
    }

    #[test]
    fn advice_for_a_denial_follows_from_its_reason_alone() {
        for (reason, advice) in [
            ("NoDecay", Some(Advice::HoldSlots)),
            ("WorkerUnknown", Some(Advice::NameWorker)),
            ("ExceedsLimit", None),
        ] {
            let error = AcquireError::Denied {
                request: "db".to_owned(),
                reason: reason.to_owned(),
                detail: "any wording; create it".to_owned(),
            };
            assert_eq!(error.advice(), advice, "{reason}");
        }
    }
}
