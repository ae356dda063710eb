//! The mutations that a faulty transport applies, and helpers for building them.

use std::sync::Arc;

use sluice::controller::transport::{Object, PatchOperation};
use sluice::ledger::{ClaimView, LimitKey, LimitSpec, LimitState, Parsed, RequestView};

use super::memory::Memory;
use crate::server::{Call, Reply};
use crate::transport::Response;

/// How a bug alters the traffic between a controller and the server. [`IDENTITY`] alters nothing.
pub(super) struct Mutation {
    /// Alters an object in a response or watch event.
    pub(super) on_object: fn(&mut Object, &Memory),
    /// Alters an outgoing call.
    pub(super) on_call: fn(&mut Call, &Memory),
    /// Responds in place of the server, which does not receive the call.
    pub(super) respond: fn(&Call, &Memory) -> Option<Reply>,
    /// Alters the server's response.
    pub(super) on_response: fn(&Call, &mut Response, &Memory),
    /// Alters the controller's reading of the server's clock, in microseconds.
    pub(super) clock: fn(u64) -> u64,
    /// How statuses are written.
    pub(super) write_mode: WriteMode,
}

/// How a status is written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WriteMode {
    /// The status is written once, and the server's response is returned.
    Plain,
    /// The status is acknowledged as soon as it is sent.
    Unawaited,
    /// After a conflict the same status is sent again, on the newest version.
    RetryOnConflict,
}

/// Alters nothing.
pub(super) const IDENTITY: Mutation = Mutation {
    on_object: |_, _| {},
    on_call: |_, _| {},
    respond: |_, _| None,
    on_response: |_, _, _| {},
    clock: |micros| micros,
    write_mode: WriteMode::Plain,
};

/// Changes the spec of a limit or lock.
pub(super) fn spec(object: &mut Object, change: impl FnOnce(&mut LimitSpec)) {
    if let Object::Limit(limit) = object
        && let Parsed::Read(spec) = &mut limit.spec
    {
        change(spec);
    }
}

/// Changes the status of a limit or lock.
pub(super) fn status(object: &mut Object, change: impl FnOnce(&mut LimitState)) {
    if let Object::Limit(limit) = object
        && let Parsed::Read(status) = &mut limit.status
    {
        change(Arc::make_mut(status));
    }
}

/// Changes a request.
pub(super) fn request(object: &mut Object, change: impl FnOnce(&mut RequestView)) {
    if let Object::Request(view) = object {
        change(view);
    }
}

/// Changes a claim in an object.
pub(super) fn claim(object: &mut Object, change: impl FnOnce(&mut ClaimView)) {
    request(object, |view| {
        if let Some(claim) = &mut view.claim {
            change(claim);
        }
    });
}

/// Changes the status in an outgoing write.
pub(super) fn written(call: &mut Call, change: impl FnOnce(&LimitKey, &mut LimitState)) {
    if let Call::Status(write) = call {
        change(&write.limit, Arc::make_mut(&mut write.status));
    }
}

/// Removes the tests of these paths, and of all paths below them, from a patch.
pub(super) fn untested(call: &mut Call, paths: &[&str]) {
    if let Call::Patch(_, _, operations) = call {
        operations.retain(|operation| match operation {
            PatchOperation::Test { path, .. } => !paths.iter().any(|it| path.starts_with(it)),
            _ => true,
        });
    }
}
