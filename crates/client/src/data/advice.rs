//! Separates the cause of a failed acquisition from the fix, which each interface words in terms of
//! its own arguments.
//!
//! The advice follows from the error's variant, and from the reason and the fields of the claim's status.
//! If a controller omits those fields, its message is displayed unchanged, and has no [`Advice`].

use sluice_api::claim::{LimitReference, SlotClaimStatus};
use sluice_api::granted::GrantedKind;
use sluice_api::key::Key;
use sluice_api::worker;
use sluice_core::{LimitKey, LimitKind, Reason, does_not_exist, other_kind_exists};

use super::printable::printable;
use super::{AcquireError, Denial};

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
            Self::Missing { advice, .. } => *advice,
            Self::Denied { reason, .. } => match Reason::parse(reason) {
                Reason::NoDecay => Some(Advice::HoldSlots),
                Reason::WorkerUnknown => Some(Advice::NameWorker),
                _ => None,
            },
            Self::Closed => Some(Advice::NewClient),
            _ => (self.denial()? == Denial::PodBinding).then_some(Advice::UnbindPod),
        }
    }

    /// Returns the message without the wording of [`advice`](Self::advice), so that
    /// you can append your own.
    pub fn problem(&self) -> String {
        match self {
            Self::Missing {
                request, detail, ..
            } => format!("{request}: {}", printable(detail)),
            _ => self.to_string(),
        }
    }

    /// Returns the error for a claim that the controller denied with this status. `request`
    /// summarizes the claim.
    #[doc(hidden)]
    pub fn denied(request: &str, status: &SlotClaimStatus) -> Self {
        if Reason::parse(&status.reason) != Reason::LimitNotFound {
            return Self::Denied {
                request: request.to_owned(),
                reason: status.reason.clone(),
                detail: status.message.clone(),
            };
        }

        let explained = status.limit.as_ref().and_then(explain_missing);
        let (detail, advice) = explained.unwrap_or_else(|| (status.message.clone(), None));
        Self::Missing {
            request: request.to_owned(),
            detail,
            advice,
        }
    }
}

/// Returns the cause and the fix for a missing limit or lock, or `None` if only the controller's
/// message has them.
fn explain_missing(limit: &LimitReference) -> Option<(String, Option<Advice>)> {
    // A limit that is named like a worker cannot be created.
    if let Some(advice) = worker::advice_without_family(&limit.key) {
        let name = worker::label(&limit.key);
        let cause = format!("limit {}/{name} does not exist: {advice}", limit.namespace);
        return Some((cause, None));
    }

    let (kind, as_other_kind) = match limit.kind {
        GrantedKind::ConcurrencyLimit => (LimitKind::Limit, Advice::RequestAsLock),
        GrantedKind::Lock => (LimitKind::Lock, Advice::RequestAsLimit),
    };
    let name = Key::parse(&limit.key).ok()?.object_name();
    let key = LimitKey::new(kind, limit.namespace.as_str().into(), name.into());
    Some(if limit.other_kind_exists? {
        let other = other_kind_exists(&key.other_kind());
        (
            format!("{key} does not exist; {other}"),
            Some(as_other_kind),
        )
    } else {
        (does_not_exist(&key), Some(Advice::CreateOrIgnore))
    })
}

/// Returns the end of the message about a missing limit or lock, in terms of the Rust SDK.
pub(super) fn if_missing(advice: Option<Advice>) -> &'static str {
    match advice {
        Some(Advice::CreateOrIgnore) => {
            "; correct the name if it is wrong; create it if it is new, or run without it (if_missing)"
        }
        Some(Advice::RequestAsLimit) => ": request it under slots, not under locks",
        Some(Advice::RequestAsLock) => ": request it under locks, not under slots",
        _ => "",
    }
}

/// Appends the fix to the API server's message of a 404 response to a create.
pub(crate) fn not_found(message: &str) -> String {
    if message.starts_with("namespaces ") {
        format!("{message}; create the namespace, or use an existing one")
    } else {
        format!("{message}; check that Sluice is installed on this cluster")
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// A message that contains every piece of advice, to show that none is read from it.
    const MESSAGE: &str = "any wording; correct the name; create it: request it under locks";

    fn missing(limit: Value) -> AcquireError {
        let status = json!({"reason": "LimitNotFound", "message": MESSAGE, "limit": limit});
        AcquireError::denied("db", &serde_json::from_value(status).unwrap())
    }

    fn reference(kind: &str, key: &str, other_kind_exists: Option<bool>) -> Value {
        json!({"kind": kind, "namespace": "ns", "key": key, "otherKindExists": other_kind_exists})
    }

    #[test]
    fn advice_for_a_missing_limit_follows_from_the_fields_of_the_status() {
        for (limit, advice, problem, fix) in [
            (
                reference("ConcurrencyLimit", "db", Some(false)),
                Advice::CreateOrIgnore,
                "db: limit ns/db does not exist",
                "create it",
            ),
            (
                reference("Lock", "db", Some(true)),
                Advice::RequestAsLimit,
                "db: lock ns/db does not exist; a limit with that name exists",
                "request it under slots",
            ),
            (
                reference("ConcurrencyLimit", "db", Some(true)),
                Advice::RequestAsLock,
                "db: limit ns/db does not exist; a lock with that name exists",
                "request it under locks",
            ),
        ] {
            let error = missing(limit);
            assert_eq!(error.advice(), Some(advice));
            assert_eq!(error.problem(), problem);
            let message = error.to_string();
            assert!(
                message.starts_with(problem) && message.contains(fix),
                "{message}"
            );
        }
    }

    #[test]
    fn status_without_the_fields_is_displayed_unchanged() {
        for limit in [Value::Null, reference("ConcurrencyLimit", "db", None)] {
            let error = missing(limit);
            assert_eq!(error.advice(), None);
            assert_eq!(error.to_string(), format!("db: {MESSAGE}"));
            assert_eq!(error.problem(), error.to_string());
        }
    }

    #[test]
    fn limit_that_is_named_like_a_worker_gets_no_advice_to_create_it() {
        let key = worker::with_segments("db:GPU_small");
        let error = missing(reference("ConcurrencyLimit", &key, Some(false)));
        assert_eq!(error.advice(), None);
        let expected = "db: limit ns/db:GPU_small does not exist: GPU_small is valid only";
        assert!(error.to_string().starts_with(expected), "{error}");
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
