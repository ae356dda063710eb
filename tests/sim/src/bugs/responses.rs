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

const fn answers(name: &'static str, answers: fn(&Call, &Memory) -> Option<Reply>) -> Bug {
    let lie = Mutation {
        answers,
        ..IDENTITY
    };
    Bug {
        name,
        mutation: lie,
    }
}

/// The version after this one.
fn next(version: Version) -> Version {
    Version(version.0.saturating_add(1))
}

/// The answer that the server would give if it applied this write to the last version that the transport carried.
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
            if let Some(claim) = view.claim.as_mut().filter(|_| revokes(call).is_some()) {
                claim.phase = ClaimPhase::Revoked;
                claim.expired = revokes(call) == Some("Expired");
            }
            Object::Request(Box::new(view))
        }
        _ => return None,
    };
    Some(Reply::Written(object))
}

/// Why a patch revokes a claim, if it does.
fn revokes(call: &Call) -> Option<&str> {
    let is_revoke = call
        .sets("/status/phase")
        .is_some_and(|phase| phase == "Revoked");
    let reason = call.sets("/status/reason").filter(|_| is_revoke);
    reason.and_then(serde_json::Value::as_str)
}

/// A live read of a limit or lock.
fn read_of_limit(call: &Call) -> Option<&Address> {
    match call {
        Call::Get(at) if matches!(at.kind, Kind::Limit | Kind::Lock) => Some(at),
        _ => None,
    }
}

/// Says that a limit or lock is absent, if the watch does not show it.
fn absent_from_cache(call: &Call, memory: &Memory) -> Option<Reply> {
    let at = read_of_limit(call)?;
    let absent = memory.object(at).is_none();
    absent.then_some(Reply::Found(None))
}

/// Says that a pod is gone, if the watch has lost sight of it in this way.
fn gone(call: &Call, memory: &Memory, how: Lost) -> Option<Reply> {
    let Call::Get(at) = call else { return None };
    let lost = at.kind == Kind::Pod && memory.lost(at) == Some(how);
    lost.then_some(Reply::Found(None))
}

/// All bugs of this file.
pub(super) const BUGS: &[Bug] = &[
    // Writes that are taken for applied.
    Bug {
        name: "UnknownIsApplied",
        mutation: Mutation {
            hears: |call, answer, memory| {
                if let (Call::Status(_), Err(Failure::Unknown(_))) = (call, &*answer)
                    && let Some(reply) = acknowledged(call, memory)
                {
                    *answer = Ok(reply);
                }
            },
            ..IDENTITY
        },
    },
    answers("RollbackWithoutAbort", |call, memory| {
        call.sets(ATTEMPT)?;
        acknowledged(call, memory)
    }),
    Bug {
        name: "TimeoutWithoutAbort",
        mutation: Mutation {
            answers: |call, memory| {
                let gives_up = call.sets(ATTEMPT)? == names::TIMED_OUT;
                acknowledged(call, memory).filter(|_| gives_up)
            },
            sends: |call, _| {
                if call.sets("/status/phase").is_some() {
                    untested(call, &[ATTEMPT]);
                }
            },
            ..IDENTITY
        },
    },
    answers("FreedBeforeRevoke", |call, memory| {
        revokes(call).filter(|reason| *reason != "ReleasedByOperator")?;
        acknowledged(call, memory)
    }),
    answers("OperatorFreesUntold", |call, memory| {
        revokes(call).filter(|reason| *reason == "ReleasedByOperator")?;
        acknowledged(call, memory)
    }),
    answers("EndedClaimStays", |call, _| {
        matches!(call, Call::DeleteClaim(_)).then_some(Reply::Done)
    }),
    // Live reads that are answered from what the watch has shown.
    answers("OpenWithoutLook", |call, memory| {
        let known = memory.object(read_of_limit(call)?)?;
        let Object::Limit(limit) = known else {
            return None;
        };
        let disabled = limit.spec.read()?.mode == Mode::Disabled;
        disabled.then(|| Reply::Found(Some(known.clone())))
    }),
    answers("AbsentWithoutLook", absent_from_cache),
    answers("DeniesFromCache", absent_from_cache),
    answers("ReleaseOnWatchDeleted", |call, memory| {
        gone(call, memory, Lost::Deleted)
    }),
    answers("ReleaseOnRelist", |call, memory| {
        gone(call, memory, Lost::Missing)
    }),
    answers("RecountFromCache", |call, memory| match call {
        Call::List(kind, scope) => Some(Reply::Listed(memory.watched(*kind, scope.as_ref()))),
        _ => None,
    }),
    Bug {
        name: "SameNameIsSame",
        mutation: Mutation {
            hears: |call, answer, memory| {
                if let (Call::Get(at), Ok(Reply::Found(Some(object)))) = (call, answer)
                    && let Some(first) = memory.first(at)
                {
                    request(object, |view| view.uid = first.clone());
                }
            },
            ..IDENTITY
        },
    },
    Bug {
        name: "RestoredPodsDisbelieved",
        mutation: Mutation {
            hears: |call, answer, memory| {
                if let (Call::Get(at), Ok(Reply::Found(Some(object)))) = (call, answer)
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
