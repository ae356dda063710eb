//! Seeded bugs in a controller's writes: a patch that lacks a precondition, or a status with
//! incorrect contents.

use sluice::ledger::{Amount, Lease, Level, LimitState, Token};

use super::Bug;
use super::memory::Memory;
use super::mutation::{IDENTITY, Mutation, WriteMode, untested, written};
use crate::server::{ATTEMPT, Call};

/// The paths of a pod's request annotations.
const REQUEST: [&str; 4] = [
    "/metadata/annotations/sluice.dev~1slots",
    "/metadata/annotations/sluice.dev~1locks",
    "/metadata/annotations/sluice.dev~1rate-limits",
    "/metadata/annotations/sluice.dev~1if-missing",
];

const fn on_call(name: &'static str, on_call: fn(&mut Call, &Memory)) -> Bug {
    let mutation = Mutation {
        on_call,
        ..IDENTITY
    };
    Bug { name, mutation }
}

/// Returns `true` if this status completes the recount of a new limit.
fn ends_recount(before: Option<&LimitState>, status: &LimitState) -> bool {
    status.fenced && before.is_some_and(|before| !before.fenced)
}

/// The bugs in this module.
pub(super) const BUGS: &[Bug] = &[
    // Patches.
    on_call("OpenGateUntestedAttempt", |call, _| {
        if call.opens_gate() {
            untested(call, &[ATTEMPT]);
        }
    }),
    on_call("OpenGateUntestedRequest", |call, _| {
        if call.opens_gate() {
            untested(call, &REQUEST);
        }
    }),
    on_call("OpenGateUntestedWorker", |call, _| {
        if call.opens_gate() {
            untested(call, &["/metadata/labels/"]);
        }
    }),
    on_call("AbortUntestedGate", |call, _| {
        if call.is_abort() {
            untested(call, &["/spec/schedulingGates/"]);
        }
    }),
    on_call("AbortUntestedAttempt", |call, _| {
        if call.is_abort() {
            untested(call, &[ATTEMPT]);
        }
    }),
    on_call("ClaimGrantUntestedAttempt", |call, _| {
        if call
            .sets("/status")
            .is_some_and(|status| status["phase"] == "Granted")
        {
            untested(call, &["/status/attempt"]);
        }
    }),
    on_call("RevokeUntestedSeq", |call, _| {
        untested(call, &["/spec/renew/seq"]);
    }),
    // Statuses.
    on_call("FirstLeaseLostAtStart", |call, memory| {
        written(call, |key, status| {
            if !memory.has_written(key) && !status.leases.is_empty() {
                status.leases.remove(0);
            }
        });
    }),
    on_call("ShrinkEvicts", |call, memory| {
        written(call, |key, status| {
            let spec = memory.limit(key).and_then(|limit| limit.spec.read());
            let capacity = spec.map_or(0, |spec| spec.capacity);
            while status.slots() > capacity && status.leases.pop().is_some() {}
        });
    }),
    on_call("AdoptTwice", |call, _| {
        written(call, |_, status| {
            let again = status.entries().next().cloned();
            status.leases.extend(again);
        });
    }),
    on_call("RecountSkipsAdoption", |call, memory| {
        written(call, |key, status| {
            let before = memory.limit(key).and_then(|limit| limit.status.read());
            if ends_recount(before.map(AsRef::as_ref), status) {
                status.leases = before.map_or_else(Vec::new, |it| it.leases.clone());
                status.adopted = before.map_or_else(Vec::new, |it| it.adopted.clone());
            }
        });
    }),
    on_call("FloorOverCapacity", |call, _| {
        written(call, |_, status| {
            if !status.fenced {
                status.last_token = Token(status.last_token.0.saturating_add(1));
            }
        });
    }),
    on_call("LingerNotWritten", |call, _| {
        written(call, |_, status| {
            status.leases.iter_mut().for_each(|it| it.linger = None);
        });
    }),
    on_call("TakeRefillsImmediately", |call, _| {
        written(call, |_, status| status.level = None);
    }),
    on_call("UsedTwice", |call, _| {
        written(call, |_, status| {
            status.level = status.level.map(|level| Level {
                parts: level.parts.saturating_mul(2),
                ..level
            });
        });
    }),
    on_call("AbortedTakeCounts", |call, memory| {
        written(call, |key, status| {
            let before = memory.limit(key).and_then(|limit| limit.status.read());
            let Some(before) = before else { return };
            let stays = |take: &Lease| status.leases.iter().any(|it| it.uid == take.uid);
            let takes = before.leases.iter();
            let gone = takes
                .filter(|it| matches!(it.amount, Amount::Rate(_)) && !stays(it))
                .map(|it| it.amount.slots())
                .sum();
            // The status has a new level if the slots were used.
            if gone > 0 && status.level.is_none() {
                let parts = gone;
                let parts_per_slot = 1;
                status.level = Some(Level {
                    parts,
                    parts_per_slot,
                });
            }
        });
    }),
    Bug {
        name: "OpenGateBeforeDurable",
        mutation: Mutation {
            write_mode: WriteMode::Unawaited,
            ..IDENTITY
        },
    },
    Bug {
        name: "RetryOnFreshVersion",
        mutation: Mutation {
            write_mode: WriteMode::RetryOnConflict,
            ..IDENTITY
        },
    },
];
