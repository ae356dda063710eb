//! Seeded bugs in which a controller overlooks some state. The transport hides that state in the
//! objects it delivers.

use sluice::controller::transport::Object;
use sluice::ledger::{
    Admits, Amount, ClaimPhase, Containers, Decay, LeaseTerms, Micros, Mode, Order, PodPhase,
    Progress, ReleasePolicy, Sharing, Span,
};

use super::Bug;
use super::mutation::{IDENTITY, Mutation, claim, request, spec, status, untested, written};
use crate::simulation::SECOND;

/// Longer than any run lasts.
const NEVER: Span = Span::seconds(1_000_000_000);
const HOUR: Span = Span::seconds(3_600);
/// The status that a kubelet reports once all containers have terminated.
const PROVEN: Progress = Progress {
    phase: PodPhase::Terminal,
    containers: Containers::AllTerminated,
    ready: false,
    by_pod_gc: false,
    stall: None,
    stall_from: Micros(0),
    grace: Span(0),
};

const fn object_bug(name: &'static str, on_object: fn(&mut Object, &super::memory::Memory)) -> Bug {
    let mutation = Mutation {
        on_object,
        ..IDENTITY
    };
    Bug { name, mutation }
}

/// The bugs in this module.
pub(super) const BUGS: &[Bug] = &[
    // Limits and locks.
    object_bug("PresumedWithoutSettling", |object, _| {
        spec(object, |spec| {
            if let ReleasePolicy::Presumed { settle } = &mut spec.release {
                *settle = Span(0);
            }
        });
    }),
    object_bug("TerminatingWithoutTimeout", |object, _| {
        spec(object, |spec| {
            spec.terminating_timeout = spec.terminating_timeout.map(|_| Span(0));
        });
    }),
    object_bug("StartupLostInFailover", |object, memory| {
        if memory.has_inherited(object) {
            spec(object, |spec| spec.startup_timeout = None);
        }
    }),
    object_bug("ConfirmedByTime", |object, _| {
        spec(object, |spec| {
            if spec.release == ReleasePolicy::Confirmed {
                let settle = Span::seconds(15);
                spec.release = ReleasePolicy::Presumed { settle };
            }
        });
    }),
    object_bug("IgnoresNamespaces", |object, _| {
        spec(object, |spec| spec.admits = Admits::All);
    }),
    object_bug("GrantBeyondCapacity", |object, _| {
        spec(object, |spec| {
            spec.capacity = spec.capacity.saturating_add(1)
        });
    }),
    object_bug("NoReservation", |object, _| {
        spec(object, |spec| {
            if let Order::Backfill { reserve_after } = &mut spec.order {
                *reserve_after = NEVER;
            }
        });
    }),
    object_bug("StrictIsBackfill", |object, _| {
        spec(object, |spec| {
            if spec.order == Order::Strict {
                let reserve_after = NEVER;
                spec.order = Order::Backfill { reserve_after };
            }
        });
    }),
    object_bug("SharingIgnored", |object, _| {
        spec(object, |spec| spec.sharing = Sharing::FirstCome);
    }),
    object_bug("TooManyWorkers", |object, _| {
        spec(object, |spec| {
            if let Some(family) = &mut spec.family {
                family.workers_max = 1_000;
            }
        });
    }),
    object_bug("TakenWithoutDecay", |object, _| {
        spec(object, |spec| {
            let slots = 1;
            let period = Span::seconds(1);
            spec.decay.get_or_insert(Decay { slots, period });
        });
    }),
    object_bug("OperatorIgnored", |object, _| {
        if let Object::Limit(limit) = object {
            limit.released.clear();
        }
    }),
    object_bug("ReportIgnored", |object, _| {
        if let Object::Limit(limit) = object {
            limit.external_usage = None;
        }
    }),
    // The scenario reports 2 first, and then less.
    object_bug("ReportNeverDecreases", |object, _| {
        if let Object::Limit(limit) = object
            && let Some(external_usage) = &mut limit.external_usage
        {
            external_usage.slots = external_usage.slots.max(2);
        }
    }),
    object_bug("NoRecount", |object, _| {
        status(object, |status| status.fenced = true);
    }),
    object_bug("LevelForgotten", |object, _| {
        status(object, |status| status.level = None);
    }),
    object_bug("FractionLost", |object, _| {
        status(object, |status| {
            if let Some(level) = &mut status.level {
                let whole = level.parts.checked_div(level.parts_per_slot).unwrap_or(0);
                level.parts = whole.saturating_mul(level.parts_per_slot);
            }
        });
    }),
    Bug {
        name: "OpenWithoutMark",
        mutation: Mutation {
            on_object: |object, _| {
                let Object::Limit(limit) = &*object else {
                    return;
                };
                let spec = limit.spec.read();
                if spec.is_some_and(|spec| spec.mode == Mode::Disabled) {
                    status(object, |status| {
                        (status.open, status.fenced) = (true, false)
                    });
                }
            },
            on_call: |call, _| {
                written(call, |_, status| {
                    if status.open {
                        (status.open, status.fenced) = (false, true);
                    }
                });
            },
            ..IDENTITY
        },
    },
    // Pods.
    object_bug("PriorityIgnored", |object, _| {
        request(object, |view| view.priority = 0);
    }),
    // The order is the same, but a blocked request reserves only after `reserveAfterSeconds`.
    object_bug("LowerPriorityOvertakes", |object, _| {
        request(object, |view| {
            if view.priority < 0 {
                (view.priority, view.arrival) = (0, view.arrival.after(HOUR));
            }
        });
    }),
    object_bug("OutdatedWaits", |object, _| {
        request(object, |view| {
            if let Ok(wants) = &mut view.parsed {
                wants.only_latest = None;
            }
        });
    }),
    object_bug("IgnoresForeignGates", |object, _| {
        request(object, |view| view.gates.others = false);
    }),
    object_bug("ReleaseOnDeletionTimestamp", |object, _| {
        request(object, |view| {
            if view.deleting && view.claim.is_none() {
                view.progress = PROVEN;
            }
        });
    }),
    object_bug("TerminalIsProof", |object, _| {
        request(object, |view| {
            if view.progress.phase == PodPhase::Terminal {
                view.progress = PROVEN;
            }
        });
    }),
    // In the directed run, the containers are ready as soon as they are reported.
    object_bug("ContainersReadyIsReady", |object, _| {
        request(object, |view| {
            view.progress.ready |= view.progress.containers == Containers::SomeNotTerminated;
        });
    }),
    object_bug("LateEditCounts", |object, _| {
        request(object, |view| {
            if view.claim.is_none() {
                view.granted = None;
            }
        });
    }),
    // Claims.
    object_bug("MaxHoldIgnored", |object, _| {
        claim(object, |claim| claim.hold_max = None);
    }),
    object_bug("EveryRevokeIsExpiry", |object, _| {
        claim(object, |claim| claim.expired = true);
    }),
    object_bug("LockDelayIgnored", |object, _| {
        claim(object, |claim| {
            if let Some(terms) = &mut claim.terms {
                terms.lock_delay = Span(0);
            }
        });
        let mut delay = Span(0);
        spec(object, |spec| delay = spec.lock_delay);
        status(object, |status| {
            for lease in status.leases.iter_mut().chain(&mut status.adopted) {
                lease.linger = lease.linger.map(|linger| linger.minus(delay));
            }
        });
    }),
    object_bug("VanishedClaimFreesImmediately", |object, memory| {
        let vanished = memory.has_lost(object);
        claim(object, |claim| {
            if vanished || claim.phase == ClaimPhase::Revoked {
                let lease = Span(0);
                let lock_delay = Span(0);
                claim.terms = Some(LeaseTerms { lease, lock_delay });
            }
        });
        status(object, |status| {
            for lease in status.leases.iter_mut().chain(&mut status.adopted) {
                lease.linger = lease.linger.map(|_| Span(0));
            }
        });
    }),
    object_bug("ExpiryWithoutGuard", |object, _| {
        claim(object, |claim| {
            if let Some(terms) = &mut claim.terms {
                // A controller waits for 5 % longer than the lease.
                terms.lease = Span(terms.lease.0.saturating_mul(10) / 21);
            }
        });
    }),
    object_bug("RecallShrinksLease", |object, _| {
        request(object, |view| {
            let reuse = view.claim.as_mut().and_then(|claim| claim.reuse.as_mut());
            let (Some(reuse), Some(granted)) = (reuse, &mut view.granted) else {
                return;
            };
            let before = reuse.copies;
            let left = reuse.usable().max(1);
            reuse.copies = left;
            let mut leases = granted.leases.to_vec();
            for lease in &mut leases {
                if let Amount::Slots(slots) = &mut lease.amount {
                    *slots = *slots / before * left;
                }
            }
            granted.leases = leases.into();
        });
    }),
    object_bug("ReleaseIgnored", |object, _| {
        claim(object, |claim| claim.release = false);
    }),
    Bug {
        name: "RenewalIgnored",
        mutation: Mutation {
            on_object: |object, _| claim(object, |claim| claim.seq = 0),
            on_call: |call, _| untested(call, &["/spec/renew/seq"]),
            ..IDENTITY
        },
    },
    // Holds.
    object_bug("HoldCountsFromFirstObservation", |object, memory| {
        request(object, |view| {
            let first_seen = memory.first_seen(&view.uid).unwrap_or_default();
            let age = first_seen.since(view.arrival);
            if let Some(claim) = &mut view.claim {
                claim.until = claim.until.map(|until| until.after(age));
            }
        });
    }),
    // A lease of zero makes the controller revoke immediately.
    object_bug("WrongDateSkipsGrace", |object, memory| {
        claim(object, |claim| {
            let is_long_past = |until| memory.server_time.since(until) > HOUR;
            if let Some(terms) = &mut claim.terms
                && claim.until.is_some_and(is_long_past)
            {
                terms.lease = Span(0);
            }
        });
    }),
    object_bug("HoldEndsEarly", |object, _| {
        claim(object, |claim| {
            claim.until = claim
                .until
                .map(|it| Micros(it.0.saturating_sub(2 * SECOND)));
        });
    }),
    object_bug("DeletedHoldEndsImmediately", |object, memory| {
        if memory.has_lost(object) {
            claim(object, |claim| {
                claim.until = claim.until.and(Some(memory.server_time))
            });
        }
    }),
    // The server's clock.
    Bug {
        name: "TokenIgnoresClock",
        mutation: Mutation {
            clock: |_| 0,
            ..IDENTITY
        },
    },
];
