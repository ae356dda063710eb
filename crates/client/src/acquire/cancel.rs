//! Applies a request's cancellation token to the whole call.
//!
//! A call also waits for logins, reads, retry delays and the creation of locks. All of these are
//! cancel-safe, so one race around the call covers them. The claim's task watches the token too,
//! which withdraws the claim of a caller that is not being polled.

use tokio_util::sync::CancellationToken;

use crate::data::AcquireError;
use crate::request::Request;

/// Runs `call` until it finishes or `token` is cancelled. A result that is ready wins.
pub(crate) async fn until_cancelled<T, F>(
    token: CancellationToken,
    request: Request,
    call: impl FnOnce(Request) -> F,
) -> Result<T, AcquireError>
where
    F: Future<Output = Result<T, AcquireError>>,
{
    tokio::select! {
        biased;
        result = call(request.clone()) => result,
        () = token.cancelled() => Err(AcquireError::Cancelled { request: summary(request)? }),
    }
}

/// Formats a request as other errors do. Fails if it is invalid.
fn summary(mut request: Request) -> Result<String, AcquireError> {
    for lock in &request.on_demand {
        request.draft.locks.push((lock.key()?, lock.mode));
    }
    request.client.resolve(&mut request.draft);

    let plan = request.draft.plan()?;
    Ok(plan.map(|plan| plan.summary).unwrap_or_default())
}
