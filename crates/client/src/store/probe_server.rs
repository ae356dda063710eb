//! Checks whether the API server responds.

use std::time::Duration;

use super::{Priority, RequestPermit, Retry, Store, StoreError, limiter};

/// Timeout for the read that checks whether the server responds.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// The shorter timeout for a server that has never responded.
const FIRST_PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// Placeholder name to read if there is no claim yet. An empty name would list all claims.
pub(crate) const NO_CLAIM: &str = "none";

/// Which results of a read count as an outage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum OutageEvidence {
    /// Only a failure. A slow response says nothing against an earlier report of the controller.
    Failure,
    /// A failure, or a slow response.
    FailureOrDelay,
}

/// The API server does not respond, for this reason.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct ServerOutage(String);

/// Checks that the server responds by reading `claim`, which need not exist. `has_responded` is set
/// if the server has responded before.
pub(crate) async fn check_responds(
    store: &dyn Store,
    claim: &str,
    has_responded: bool,
    evidence: OutageEvidence,
) -> Result<(), ServerOutage> {
    // The requests in flight are evidence enough, and the caller's timeout has expired.
    if limiter::is_saturated(store) {
        return match limiter::queue_error(store) {
            StoreError::Unknown(why) => Err(ServerOutage(why)),
            _ => Ok(()),
        };
    }
    let _permit = RequestPermit::acquire(store, Priority::Ordinary).await;

    let timeout = if has_responded {
        PROBE_TIMEOUT
    } else {
        FIRST_PROBE_TIMEOUT
    };
    let claim = if claim.is_empty() { NO_CLAIM } else { claim };

    let read = || Retry::IMMEDIATE.run(|| store.get(claim));
    let response = async {
        match read().await {
            // One failure is not an outage, but its `Retry-After` exceeds the retry window.
            Err(StoreError::Unavailable { pause, .. }) => tokio::time::sleep(pause).await,
            response => return response,
        }
        read().await
    };

    match tokio::time::timeout(timeout, response).await {
        Ok(Err(StoreError::Unknown(why) | StoreError::Unavailable { why, .. })) => {
            Err(ServerOutage(why))
        }
        Err(_) if evidence == OutageEvidence::FailureOrDelay => {
            Err(ServerOutage(no_response(store)))
        }
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Returns the cause for a request that timed out.
pub(crate) fn no_response(store: &dyn Store) -> String {
    match store.server() {
        Some(server) => format!("request to {server} timed out"),
        None => "request timed out".to_owned(),
    }
}
