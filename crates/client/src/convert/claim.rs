//! Converts a `SlotClaim` to the ledger's data.

use std::sync::Arc;

use sluice_api::Via as ApiVia;
use sluice_api::claim::{ClaimGrant, ClaimIfMissing, ClaimKind, LimitReference, SlotClaimSpec};
use sluice_api::claim::{ClaimPhase as ApiPhase, ClaimSlots, SlotClaimStatus};
use sluice_api::granted::GrantedKind;
use sluice_api::key::{Key, QualifiedKey};
use sluice_api::status::LockMode;
use sluice_core::Via;
use sluice_core::{Amount, GrantedLease, LimitKey, LimitKind, Mention, Name, ParsedRequest, Span};
use sluice_core::{ClaimPhase, ClaimView, LeaseTerms, Micros, Reuse, ReusePurpose, RevokeReason};

/// Converts the fields that are specific to claims. Omits the description, the user and the
/// session, which an embedded ledger does not need.
pub fn claim_view(spec: &SlotClaimSpec, status: &SlotClaimStatus, namespace: &Name) -> ClaimView {
    ClaimView {
        phase: match status.phase {
            ApiPhase::Pending => ClaimPhase::Pending,
            ApiPhase::Granted => ClaimPhase::Granted,
            ApiPhase::Denied => ClaimPhase::Denied,
            ApiPhase::TimedOut => ClaimPhase::TimedOut,
            ApiPhase::Revoked => ClaimPhase::Revoked,
            ApiPhase::Released => ClaimPhase::Released,
        },
        seq: u64::try_from(spec.renew.seq).unwrap_or(0),
        explained: !status.reason.is_empty(),
        release: spec.release,
        expired: [RevokeReason::Expired, RevokeReason::PodEnded]
            .iter()
            .any(|reason| reason.word() == status.reason),
        lease: spec.lease_duration_seconds.map(seconds),
        hold_max: spec.max_hold_seconds.map(seconds),
        pod: spec
            .pod_ref
            .as_ref()
            .map(|pod| (pod.uid.as_str().into(), pod.name.as_str().into())),
        terms: status.lease_duration_seconds.map(|lease| LeaseTerms {
            lease: seconds(lease),
            lock_delay: status.lock_delay_seconds.map(seconds).unwrap_or_default(),
        }),
        takeover: spec.takeover,
        until: spec.is_hold().then(|| until(spec)),
        description: None,
        user: None,
        session: None,
        is_back_off: spec.kind == ClaimKind::BackOff,
        min_slots: min_slots(spec),
        reuse: (spec.reusable && !is_taken(spec)).then(|| Reuse {
            // A session may be copied into another namespace, where it counts as a different
            // client.
            program: format!("{namespace}/{}", spec.session).into(),
            purpose: match spec.kind {
                ClaimKind::Concurrency | ClaimKind::BackOff => ReusePurpose::Hold,
                ClaimKind::RateLimit => ReusePurpose::Rate,
            },
            copies: spec.copies_in(status),
            allowed: match status.allowed_copies {
                Some(copies) => u32::try_from(copies).unwrap_or(0),
                None => u32::MAX,
            },
            refills: status.comes_back.and_then(|decay| super::decay(decay).ok()),
        }),
    }
}

/// Returns the fewest slots that a take accepts for each entry, or nothing if no amount is flexible.
fn min_slots(spec: &SlotClaimSpec) -> Vec<u32> {
    let least = |entry: &ClaimSlots| entry.min_slots.filter(|least| *least > 0);
    if !is_taken(spec) || spec.slots.iter().all(|entry| least(entry).is_none()) {
        return Vec::new();
    }
    spec.slots
        .iter()
        .map(|entry| least(entry).unwrap_or(entry.slots.unsigned_abs()))
        .collect()
}

/// Returns the end of a hold. A hold with an invalid time lasts as long as its lease.
fn until(spec: &SlotClaimSpec) -> Micros {
    spec.hold_until().map_or(Micros::NEVER, |until| {
        super::micros(until).unwrap_or_default()
    })
}

/// Converts a lease to its form in a claim's status, with the slots divided among `copies`
/// acquisitions.
pub fn claim_grant(lease: &GrantedLease, copies: u32) -> ClaimGrant {
    let each = |slots: u32| slots.checked_div(copies).unwrap_or(slots);
    let (slots, rate, mode) = match lease.amount {
        Amount::Slots(slots) => (Some(each(slots)), false, None),
        Amount::Rate(slots) => (Some(each(slots)), true, None),
        Amount::Shared => (None, false, Some(LockMode::Shared)),
        Amount::Exclusive => (None, false, Some(LockMode::Exclusive)),
    };

    let limit = limit_reference(&lease.limit);
    ClaimGrant {
        kind: limit.kind,
        namespace: limit.namespace,
        key: limit.key,
        uid: lease.limit_uid.to_string(),
        slots: slots.map(|slots| i32::try_from(slots).unwrap_or(i32::MAX)),
        slot_names: super::api_slot_names(lease.slot_names.as_deref()),
        rate,
        mode,
        token: i64::try_from(lease.token.0).unwrap_or(i64::MAX),
        via: lease.via.map(api_via),
    }
}

/// Converts the membership of a lease to its form in the grant record of a pod or claim.
pub fn api_via(via: Via) -> ApiVia {
    match via {
        Via::Plain => ApiVia::Plain,
        Via::Key => ApiVia::Key,
        Via::Label(hash) => ApiVia::Label(hash),
    }
}

/// Converts the key of a limit or lock to its form in a claim's status.
pub fn limit_reference(limit: &LimitKey) -> LimitReference {
    LimitReference {
        kind: match limit.kind {
            LimitKind::Limit => GrantedKind::ConcurrencyLimit,
            LimitKind::Lock => GrantedKind::Lock,
        },
        namespace: limit.namespace.to_string(),
        key: limit.text(),
        other_kind_exists: None,
    }
}

/// Converts API seconds to a [`Span`], clamping negative values to zero.
pub fn seconds(seconds: i32) -> Span {
    Span::seconds(u64::try_from(seconds).unwrap_or(0))
}

/// Parses and validates the request of a claim in `namespace`.
pub fn claim_wants(spec: &SlotClaimSpec, namespace: &Name) -> Result<ParsedRequest, String> {
    Ok(wants_of(spec, claim_mentions(spec, namespace)?))
}

/// Builds a claim's request from its spec and the result of `claim_mentions`.
pub fn wants_of(spec: &SlotClaimSpec, mentions: Arc<[Mention]>) -> ParsedRequest {
    ParsedRequest {
        mentions,
        ignore_missing: spec.if_missing == ClaimIfMissing::Ignore,
        timeout: spec.timeout_seconds.map(seconds),
        fail_on_timeout: true,
        deny_missing: spec.if_missing == ClaimIfMissing::Deny,
        only_latest: spec.only_latest.as_deref().map(Name::from),
    }
}

/// Parses the limits and locks of a claim in `namespace`. Of the spec, only the slots, locks and
/// kind affect the result.
pub fn claim_mentions(spec: &SlotClaimSpec, namespace: &Name) -> Result<Arc<[Mention]>, String> {
    let rate = is_taken(spec);
    let mut mentions = Vec::with_capacity(spec.slots.len().saturating_add(spec.locks.len()));
    for entry in &spec.slots {
        let slots = u32::try_from(entry.slots).map_err(|_| {
            format!(
                "spec.slots: limit {} has an invalid number of slots: {}",
                entry.limit, entry.slots
            )
        })?;

        let key = qualified("spec.slots", &entry.limit)?;
        let name = match &entry.worker {
            Some(worker) => key
                .key
                .child(&super::limit::segment(worker))
                .map_err(|why| format!("spec.slots: worker of limit {}: {why}", entry.limit))?,
            None => key.key,
        };

        let amount = if spec.kind == ClaimKind::BackOff {
            // The ledger checks on arrival that a take of one slot would be valid.
            Amount::Rate(1)
        } else if rate {
            Amount::Rate(slots)
        } else {
            Amount::Slots(slots)
        };
        mentions.push(mention(
            LimitKind::Limit,
            key.namespace,
            &name,
            namespace,
            amount,
        ));
    }

    for entry in &spec.locks {
        let key = qualified("spec.locks", &entry.lock)?;
        let amount = match entry.mode {
            LockMode::Shared => Amount::Shared,
            LockMode::Exclusive => Amount::Exclusive,
        };
        mentions.push(mention(
            LimitKind::Lock,
            key.namespace,
            &key.key,
            namespace,
            amount,
        ));
    }

    Ok(mentions.into())
}

/// Returns whether the claim only consumes slots of rate limits and holds nothing. A reusable claim
/// for a single limit holds an allotment of its rate instead; a claim for several limits cannot.
fn is_taken(spec: &SlotClaimSpec) -> bool {
    spec.kind == ClaimKind::RateLimit && (!spec.reusable || spec.slots.len() != 1)
}

fn qualified(field: &str, text: &str) -> Result<QualifiedKey, String> {
    QualifiedKey::parse(text).map_err(|why| format!("{field}: {text:?}: {why}"))
}

fn mention(kind: LimitKind, of: Option<String>, key: &Key, own: &Name, amount: Amount) -> Mention {
    Mention {
        limit: super::limit_key(
            kind,
            of.map_or_else(|| own.clone(), Name::from),
            &key.object_name(),
        ),
        amount,
    }
}
