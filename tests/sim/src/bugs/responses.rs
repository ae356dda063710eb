//! Seeded bugs in which a controller assumes a response instead of querying or waiting for the API
//! server. The transport fabricates the response.

use std::sync::Arc;

use sluice::api::names;
use sluice::controller::transport::{Address, Failure, Kind, Object};
use sluice::ledger::{Attempt, ClaimPhase, LimitObject, Mode, Parsed, RequestView, Version};

use super::Bug;
use super::memory::{Lost, Memory};
use super::mutation::{IDENTITY, Mutation, request, untested};
use crate::server::{ATTEMPT, Call, Reply};

const fn respond(name: &'static str, respond: fn(&Call, &Memory) -> Option<Reply>) -> Bug {
    let mutation = Mutation {
        respond,
        ..IDENTITY
    };
    Bug { name, mutation }
}

/// The version after this one.
fn next(version: Version) -> Version {
    Version(version.0.saturating_add(1))
}

/// Returns the reply that the server would send if it applied this write to the last observed version.
pub(super) fn acknowledged(call: &Call, memory: &Memory) -> Option<Reply> {
    let object = match call {
        Call::Status(write) => {
            let known = memory.limit(&write.limit)?;
            Object::Limit(Box::new(LimitObject {
                status: Parsed::Read(Arc::clone(&write.status)),
                version: next(known.version),
                ..known.clone()
            }))
        }
        Call::Patch(at, ..) => {
            let known = memory.request(at)?;
            let mut view = RequestView {
                version: next(known.version),
                ..known.clone()
            };
            if let Some(attempt) = call.sets(ATTEMPT).and_then(serde_json::Value::as_str) {
                view.attempt = attempt.parse().map(Attempt::Number).ok();
                if attempt == names::TIMED_OUT {
                    view.attempt = Some(Attempt::TimedOut);
                }
                Arc::make_mut(&mut view.text).attempt = Some(attempt.into());
            }
            if let Some(claim) = view.claim.as_mut()
                && revokes(call).is_some()
            {
                claim.phase = ClaimPhase::Revoked;
                claim.expired = revokes(call) == Some("Expired");
            }
            Object::Request(Box::new(view))
        }
        _ => return None,
    };
    Some(Reply::Written(object))
}

/// Returns the reason if this patch revokes a claim.
fn revokes(call: &Call) -> Option<&str> {
    let is_revoke = call
        .sets("/status/phase")
        .is_some_and(|phase| phase == "Revoked");
    if !is_revoke {
        return None;
    }
    let reason = call.sets("/status/reason");
    reason.and_then(serde_json::Value::as_str)
}

/// Returns the address if this call is a live read of a limit or lock.
fn read_of_limit(call: &Call) -> Option<&Address> {
    match call {
        Call::Get(at) if matches!(at.kind, Kind::Limit | Kind::Lock) => Some(at),
        _ => None,
    }
}

/// Reports a limit or lock as absent if the watch has not delivered it.
fn absent_from_cache(call: &Call, memory: &Memory) -> Option<Reply> {
    let at = read_of_limit(call)?;
    let absent = memory.object(at).is_none();
    absent.then_some(Reply::Found(None))
}

/// Reports a pod as gone if it disappeared from the watch in this way.
fn gone(call: &Call, memory: &Memory, how: Lost) -> Option<Reply> {
    let Call::Get(at) = call else { return None };
    let lost = at.kind == Kind::Pod && memory.lost(at) == Some(how);
    lost.then_some(Reply::Found(None))
}

/// The bugs in this module.
pub(super) const BUGS: &[Bug] = &[
    // Writes that are assumed to be applied.
    Bug {
        name: "UnknownIsApplied",
        mutation: Mutation {
            on_response: |call, response, memory| {
                if let (Call::Status(_), Err(Failure::Unknown(_))) = (call, &*response)
                    && let Some(reply) = acknowledged(call, memory)
                {
                    *response = Ok(reply);
                }
            },
            ..IDENTITY
        },
    },
    respond("RollbackWithoutAbort", |call, memory| {
        call.sets(ATTEMPT)?;
        acknowledged(call, memory)
    }),
    Bug {
        name: "TimeoutWithoutAbort",
        mutation: Mutation {
            respond: |call, memory| {
                let gives_up = call.sets(ATTEMPT)? == names::TIMED_OUT;
                let response = acknowledged(call, memory);
                if gives_up { response } else { None }
            },
            on_call: |call, _| {
                if call.sets("/status/phase").is_some() {
                    untested(call, &[ATTEMPT]);
                }
            },
            ..IDENTITY
        },
    },
    respond("FreedBeforeRevoke", |call, memory| {
        revokes(call).filter(|reason| *reason != "ReleasedByOperator")?;
        acknowledged(call, memory)
    }),
    respond("OperatorFreesBeforeRevoke", |call, memory| {
        revokes(call).filter(|reason| *reason == "ReleasedByOperator")?;
        acknowledged(call, memory)
    }),
    respond("EndedClaimStays", |call, _| {
        matches!(call, Call::DeleteClaim(_)).then_some(Reply::Done)
    }),
    // Live reads that are served from the watch cache.
    respond("OpenWithoutLiveRead", |call, memory| {
        let known = memory.object(read_of_limit(call)?)?;
        let Object::Limit(limit) = known else {
            return None;
        };
        let disabled = limit.spec.read()?.mode == Mode::Disabled;
        disabled.then(|| Reply::Found(Some(known.clone())))
    }),
    respond("AbsentWithoutLiveRead", absent_from_cache),
    respond("DeniesFromCache", absent_from_cache),
    respond("ReleaseOnWatchDeleted", |call, memory| {
        gone(call, memory, Lost::Deleted)
    }),
    respond("ReleaseOnRelist", |call, memory| {
        gone(call, memory, Lost::Missing)
    }),
    respond("RecountFromCache", |call, memory| match call {
        Call::List(kind, scope) => Some(Reply::Listed(memory.watched(*kind, scope.as_ref()))),
        _ => None,
    }),
    Bug {
        name: "SameNameIsSame",
        mutation: Mutation {
            on_response: |call, response, memory| {
                if let (Call::Get(at), Ok(Reply::Found(Some(object)))) = (call, response)
                    && let Some(first) = memory.first(at)
                {
                    request(object, |view| view.uid = first.clone());
                }
            },
            ..IDENTITY
        },
    },
    Bug {
        name: "RestoredPodsIgnored",
        mutation: Mutation {
            on_response: |call, response, memory| {
                if let (Call::Get(at), Ok(Reply::Found(Some(object)))) = (call, response)
                    && let Some(known) = memory.request(at)
                {
                    request(object, |view| {
                        if view.uid == known.uid && view.version < known.version {
                            *view = known.clone();
                        }
                    });
                }
            },
            ..IDENTITY
        },
    },
];
