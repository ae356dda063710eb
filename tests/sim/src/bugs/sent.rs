//! Seeded bugs in a controller's writes: a patch that lacks a precondition, or a status with
//! incorrect contents.

use sluice::ledger::{Amount, Lease, Level, LimitState, Token};

use super::Bug;
use super::memory::Memory;
use super::mutation::{Delivery, IDENTITY, Mutation, untested, written};
use crate::server::{ATTEMPT, Call};

/// Where a pod says what it asks for.
const REQUEST: [&str; 4] = [
    "/metadata/annotations/sluice.dev~1slots",
    "/metadata/annotations/sluice.dev~1locks",
    "/metadata/annotations/sluice.dev~1rate-limits",
    "/metadata/annotations/sluice.dev~1if-missing",
];

const fn sends(name: &'static str, sends: fn(&mut Call, &Memory)) -> Bug {
    let lie = Mutation { sends, ..IDENTITY };
    Bug {
        name,
        mutation: lie,
    }
}

/// Whether this status ends the recount of a new limit.
fn ends_recount(before: Option<&LimitState>, status: &LimitState) -> bool {
    status.fenced && before.is_some_and(|before| !before.fenced)
}

/// All bugs of this file.
pub(super) const BUGS: &[Bug] = &[
    // Patches.
    sends("OpenGateUntestedAttempt", |call, _| {
        if call.opens_gate() {
            untested(call, &[ATTEMPT]);
        }
    }),
    sends("OpenGateUntestedRequest", |call, _| {
        if call.opens_gate() {
            untested(call, &REQUEST);
        }
    }),
    sends("OpenGateUntestedWorker", |call, _| {
        if call.opens_gate() {
            untested(call, &["/metadata/labels/"]);
        }
    }),
    sends("AbortUntestedGate", |call, _| {
        if call.is_abort() {
            untested(call, &["/spec/schedulingGates/"]);
        }
    }),
    sends("AbortUntestedAttempt", |call, _| {
        if call.is_abort() {
            untested(call, &[ATTEMPT]);
        }
    }),
    sends("ClaimGrantUntestedAttempt", |call, _| {
        if call
            .sets("/status")
            .is_some_and(|status| status["phase"] == "Granted")
        {
            untested(call, &["/status/attempt"]);
        }
    }),
    sends("RevokeUntestedSeq", |call, _| {
        untested(call, &["/spec/renew/seq"]);
    }),
    // Statuses.
    sends("FirstLeaseLostAtStart", |call, memory| {
        written(call, |key, status| {
            if !memory.has_written(key) && !status.leases.is_empty() {
                status.leases.remove(0);
            }
        });
    }),
    sends("ShrinkEvicts", |call, memory| {
        written(call, |key, status| {
            let spec = memory.limit(key).and_then(|limit| limit.spec.read());
            let capacity = spec.map_or(0, |spec| spec.capacity);
            while status.units() > capacity && status.leases.pop().is_some() {}
        });
    }),
    sends("AdoptTwice", |call, _| {
        written(call, |_, status| {
            let again = status.entries().next().cloned();
            status.leases.extend(again);
        });
    }),
    sends("RecountAdoptsNobody", |call, memory| {
        written(call, |key, status| {
            let before = memory.limit(key).and_then(|limit| limit.status.read());
            if ends_recount(before.map(AsRef::as_ref), status) {
                status.leases = before.map_or_else(Vec::new, |it| it.leases.clone());
                status.adopted = before.map_or_else(Vec::new, |it| it.adopted.clone());
            }
        });
    }),
    sends("FloorOverCapacity", |call, _| {
        written(call, |_, status| {
            if !status.fenced {
                status.last_token = Token(status.last_token.0.saturating_add(1));
            }
        });
    }),
    sends("LingerNotWritten", |call, _| {
        written(call, |_, status| {
            status.leases.iter_mut().for_each(|it| it.linger = None);
        });
    }),
    sends("TakeComesBackAtOnce", |call, _| {
        written(call, |_, status| status.level = None);
    }),
    sends("UsedTwice", |call, _| {
        written(call, |_, status| {
            status.level = status.level.map(|level| Level {
                parts: level.parts.saturating_mul(2),
                ..level
            });
        });
    }),
    sends("AbortedTakeCounts", |call, memory| {
        written(call, |key, status| {
            let before = memory.limit(key).and_then(|limit| limit.status.read());
            let Some(before) = before else { return };
            let stays = |take: &Lease| status.leases.iter().any(|it| it.uid == take.uid);
            let takes = before.leases.iter();
            let gone = takes
                .filter(|it| matches!(it.amount, Amount::Rate(_)) && !stays(it))
                .map(|it| it.amount.units())
                .sum();
            // The status has a new level if the units were used.
            if gone > 0 && status.level.is_none() {
                let (parts, parts_per_slot) = (gone, 1);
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
            delivery: Delivery::Unawaited,
            ..IDENTITY
        },
    },
    Bug {
        name: "RetryOnFreshVersion",
        mutation: Mutation {
            delivery: Delivery::Insistent,
            ..IDENTITY
        },
    },
];
