//! The inputs and outputs of [`ClaimLifecycle`](super::lifecycle::ClaimLifecycle), as plain data.

use std::sync::Arc;
use std::time::Duration;

use crate::data::{AcquireError, Loss, Stamp};
use crate::holder::Intent;
use crate::store::{ClaimAt, ClaimVersion, StoreError, Swap};

/// An input to the state machine.
#[derive(Clone, Debug)]
pub(super) enum LifecycleEvent {
    /// Time has passed.
    Timer,
    /// The result of the last request.
    Response(Result<StoreResponse, StoreError>),
    /// The watch delivered this version of a claim with our name.
    Watched(Arc<ClaimVersion>),
    /// The watch may have missed a change.
    MaybeStale,
    /// The caller stopped waiting.
    GaveUp,
    /// The guard is gone. The intent determines what happens to the claim.
    GuardDropped(Intent),
}

/// An action for the claim task to execute.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Action {
    /// Send this request, dropping any request in flight.
    Send(StoreCall),
    /// The client now owns this claim, which may still be pending.
    Claimed(Arc<ClaimVersion>),
    /// Notify the caller that the claim is granted.
    HandOver(Arc<ClaimVersion>),
    /// Return this error to the caller.
    Fail(AcquireError),
    /// The request cannot be granted in time.
    TimedOut,
    /// The request is known to be blocked.
    Blocked,
    /// Repeated requests got no response.
    ServerFailing,
    /// A limit or lock of the waiting claim was deleted.
    Recreate,
    /// Some of the requested limits do not exist.
    LimitsMissing,
    /// The controller recalled slots, which the client releases after their current uses.
    Recalled,
    /// The claim has expired and is being released. Queue the request again afterwards.
    Requeue,
    /// The release got no response. Repeat it in the background, with this last renewal.
    ReleaseLater(ClaimAt, i64),
    /// Finish as if released, and release the claim once no copy of its create can arrive. The task
    /// substitutes this for a release, because only the engine knows of such copies.
    FinishAndReleaseLater(ClaimAt, i64),
    /// The claim is lost.
    Lost(Loss),
    /// Finish the task. Always the last action.
    Finish(TaskOutcome),
}

/// The outcome of a claim task.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum TaskOutcome {
    /// The acquisition got no claim.
    NoClaim {
        error: Option<AcquireError>,
        /// Whether a create with an unknown outcome may still be applied.
        in_doubt: bool,
        /// UID of a claim that we may have taken over. The previous holder may still consider its
        /// lease valid.
        takeover_uid: Option<String>,
    },
    /// The claim is finished and needs no release.
    Finished,
    /// The claim is left to expire, or to be resumed by another process.
    Detached,
    /// A later acquisition by this client took over the claim.
    Yielded,
    /// A release was sent.
    Released(Result<(), UnconfirmedRelease>),
}

/// The server did not confirm a release in time. The message is that of the last failure.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[error("{0}")]
pub(super) struct UnconfirmedRelease(pub(super) String);

/// A request made by the state machine. At most one is in flight, and all but `LockName` go to the
/// server.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum StoreCall {
    /// Queries the authenticated user name.
    User,
    /// Creates the limit with this key from the request's template.
    Limit(String),
    /// Creates the claim for this user.
    Create(String),
    /// Reads the claim by name.
    Read,
    /// Takes over a claim by replacing its session with ours.
    TakeOver(Swap),
    /// Releases a claim if its last renewal has this sequence number.
    Release(ClaimAt, i64),
    /// Deletes the claim if it has this UID.
    Delete(String),
    /// Renews a claim.
    Renew(ClaimAt, Renewal),
    /// Reads a pod-bound claim in place of a renewal.
    Confirm(Renewal),
    /// Locks the claim name against other processes in this pod.
    LockName,
}

/// One renewal attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Renewal {
    pub(super) seq: i64,
    /// The last sequence number observed on the claim.
    pub(super) after: i64,
    /// Timeout for this attempt.
    pub(super) timeout: Duration,
    /// The number of copies still needed, if fewer than were granted.
    pub(super) copies: Option<i32>,
}

/// The response to a [`StoreCall`].
#[derive(Clone, Debug, PartialEq)]
pub(super) enum StoreResponse {
    /// The request succeeded and returned nothing.
    Done,
    /// The authenticated user name.
    User(String),
    /// The claim after the write.
    Written(Arc<ClaimVersion>),
    /// The claim that was read.
    Found {
        claim: Arc<ClaimVersion>,
        /// Whether the claim cannot be a lost create: it is finished, or this client must not modify it.
        is_excluded: bool,
    },
    /// No claim has that name.
    Missing,
}

/// The time of an event, and the other environmental inputs of the state machine.
#[derive(Clone, Copy, Debug)]
pub(super) struct EventContext {
    pub(super) now: Stamp,
    /// A random number from 0 to 1, used for jitter.
    pub(super) jitter: f64,
    /// Whether the claim watch is healthy.
    pub(super) watch_healthy: bool,
    /// Whether the API server may have yet to load its roles.
    pub(super) server_starting: bool,
}
