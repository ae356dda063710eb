//! A model of how the API server handles each of the ledger's writes: the preconditions it checks
//! and the changes it makes.
//!
//! It is shared by all in-memory servers: those of the embedded client, the tests and benchmarks,
//! and the simulation, which parses the JSON that controllers send. It makes no decisions about
//! slots, and the ledger never calls it. Everything that runs on those servers tests it.

use std::sync::Arc;

use super::data::{
    Attempt, ChildOutcome, ChildWrite, ClaimAction, ClaimPhase, ClaimView, FamilyRef, Gates,
    Granted, Guard, LimitKey, LimitObject, LimitSpec, Name, OpenGate, Owner, Parsed, PodPhase,
    RequestAction, RequestText, RequestView, RevokeReason, StatusWrite, Uid, Version, WriteOutcome,
};

/// Returns a newly created limit or lock.
pub fn created(key: LimitKey, uid: Uid, version: Version, spec: LimitSpec) -> LimitObject {
    LimitObject {
        key,
        uid,
        version,
        generation: 1,
        deleting: false,
        spec: Parsed::Read(spec),
        status: Parsed::Read(Arc::default()),
        owner: None,
        released: Default::default(),
        quarantine: None,
        external_usage: None,
        unmatched_setting: None,
    }
}

/// Writes the status of a limit or lock and sets its version to `version`. The write conflicts if
/// the object has changed since it was read.
pub fn write_status(
    object: Option<&mut LimitObject>,
    write: StatusWrite,
    version: Version,
) -> WriteOutcome {
    let Some(object) = object else {
        return WriteOutcome::NotFound;
    };

    let is_current = match write.guard {
        Guard::Version(version) => object.version == version,
        Guard::Tested { generation, batch } => {
            let status = object.status.read();
            object.generation == generation
                && status.and_then(|status| status.batch.clone()) == batch
        }
    };
    if object.uid != write.uid || !is_current {
        return WriteOutcome::Conflict;
    }

    object.version = version;
    object.status = Parsed::Read(write.status);
    WriteOutcome::Applied(Box::new(object.clone()))
}

/// Creates, updates or deletes a worker limit. `object` is the stored object, which is modified in
/// place.
pub fn write_child(
    object: &mut Option<LimitObject>,
    write: ChildWrite,
    version: Version,
    fresh_uid: impl FnOnce() -> Uid,
) -> ChildOutcome {
    let rejected = |message: &str| ChildOutcome::Doubtful(message.to_owned());
    let owner = |family: FamilyRef| Owner {
        uid: family.uid,
        generation: family.generation,
        slots: Some(family.slots),
        manual_slots: family.manual_slots,
        is_overridden: Some(family.is_overridden),
    };

    match (write, object) {
        (ChildWrite::Create { .. }, Some(_)) => rejected("the object already exists"),
        (
            ChildWrite::Create {
                limit,
                family,
                spec,
            },
            object,
        ) => {
            let mut fresh = created(limit, fresh_uid(), version, spec);
            fresh.owner = Some(owner(family));
            *object = Some(fresh.clone());
            ChildOutcome::Written(Box::new(fresh))
        }
        (
            ChildWrite::Update {
                uid,
                generation,
                parent_generation,
                family,
                spec,
                ..
            },
            Some(object),
        ) if object.uid == uid
            && object.generation == generation
            && object.owner.as_ref().map(|owner| owner.generation) == Some(parent_generation) =>
        {
            object.owner = Some(owner(family));
            if object.spec.read() != Some(&spec) {
                object.generation = object.generation.saturating_add(1);
            }
            object.spec = Parsed::Read(spec);
            object.version = version;
            ChildOutcome::Written(Box::new(object.clone()))
        }
        (
            ChildWrite::Delete {
                uid,
                version: expected,
                ..
            },
            object,
        ) if object
            .as_ref()
            .is_some_and(|object| object.uid == uid && object.version == expected) =>
        {
            *object = None;
            ChildOutcome::Deleted
        }
        _ => rejected("the object has been modified"),
    }
}

/// Patches a pod or claim. Returns `false` and changes nothing if a precondition of the patch
/// fails.
pub fn patch(view: &mut RequestView, action: RequestAction) -> bool {
    match action {
        RequestAction::OpenGate(opening) => return open_gate(view, *opening),
        RequestAction::RaiseAttempt { from, gate, to } => {
            if view.text.attempt != from || view.gates.ours != Some(gate) {
                return false;
            }
            set_attempt(view, to);
        }
        RequestAction::StripFinalizer { .. } => view.finalizer = false,
        RequestAction::Label { .. } => view.managed = true,
        RequestAction::Fail { .. } => view.progress.phase = PodPhase::Terminal,
        RequestAction::Claim(action) => return patch_claim(view, action),
    }
    true
}

fn open_gate(view: &mut RequestView, opening: OpenGate) -> bool {
    let labels = &view.labels;
    let same = |(label, value): &(Name, Option<Name>)| {
        labels.get(label.as_str()) == value.as_ref().map(Name::as_str)
    };
    let alone = Gates {
        ours: Some(0),
        others: false,
    };
    let is_unedited = view.text == opening.text
        && opening.labels.iter().all(same)
        && view.job.map(|job| job.size) == opening.job_size;
    if !is_unedited || view.gates != alone {
        return false;
    }

    view.gates.ours = None;
    if let Some(job) = &mut view.job {
        job.suspended = false;
    }
    view.granted = Some(Granted {
        attempt: opening.attempt,
        leases: opening.leases.into(),
    });
    view.finalizer |= opening.finalizers.is_some();
    true
}

/// Sets the attempt and its annotation.
pub fn set_attempt(view: &mut RequestView, to: Attempt) {
    let text = RequestText {
        attempt: Some(to.to_string().into()),
        ..(*view.text).clone()
    };
    view.text = Arc::new(text);
    view.attempt = Some(to);
}

/// Patches the status of a claim. Returns `false` and changes nothing if a precondition of the
/// patch fails.
pub fn patch_claim(view: &mut RequestView, action: ClaimAction) -> bool {
    let Some(claim) = &mut view.claim else {
        return false;
    };
    let attempt = view.attempt;
    let is_pending = |from: Attempt| claim.phase == ClaimPhase::Pending && attempt == Some(from);

    match action {
        ClaimAction::Grant {
            attempt,
            leases,
            terms,
            refills,
            copies,
            is_hold,
            ..
        } if is_pending(attempt) => {
            claim.explained |= is_hold;
            claim.phase = ClaimPhase::Granted;
            if let Some(reuse) = &mut claim.reuse {
                reuse.refills = refills;
                reuse.copies = copies;
            }
            claim.terms = Some(terms);
            view.granted = Some(Granted {
                attempt,
                leases: leases.into(),
            });
        }
        ClaimAction::Explain { attempt, .. } if is_pending(attempt) => {
            claim.explained = true;
            return true;
        }
        ClaimAction::RaiseAttempt { from, to } if is_pending(from) => {
            view.attempt = Some(to);
            return true;
        }
        ClaimAction::Refuse { from, phase, .. } if is_pending(from) => {
            claim.phase = phase;
            view.attempt = Some(Attempt::TimedOut);
        }
        ClaimAction::Recall { allowed } => return recall(claim, allowed),
        ClaimAction::Revoke { seq, reason, .. }
            if claim.phase == ClaimPhase::Granted && claim.seq == seq =>
        {
            claim.phase = ClaimPhase::Revoked;
            claim.expired = matches!(reason, RevokeReason::Expired | RevokeReason::PodEnded);
        }
        ClaimAction::Finish {
            from,
            attempt: expected,
        } if claim.phase == from && attempt == Some(expected) && claim.release => {
            claim.phase = ClaimPhase::Released;
        }
        ClaimAction::Grant { .. }
        | ClaimAction::Explain { .. }
        | ClaimAction::RaiseAttempt { .. }
        | ClaimAction::Refuse { .. }
        | ClaimAction::Revoke { .. }
        | ClaimAction::Finish { .. } => return false,
    }

    view.gates.ours = None;
    view.deleting = false;
    true
}

fn recall(claim: &mut ClaimView, allowed: u32) -> bool {
    let Some(reuse) = &mut claim.reuse else {
        return false;
    };
    if claim.phase != ClaimPhase::Granted || allowed > reuse.allowed {
        return false;
    }

    reuse.allowed = allowed;
    true
}
