//! Converts a `SlotClaim` to a request, and builds the controller's JSON patches for claims.
//!
//! A stored claim may have fields that the server would now reject, for example after a schema
//! change or an edit in etcd. Such a claim becomes an invalid request with an error message, and is
//! denied without affecting any other. Its valid fields still apply, so it can be renewed, released
//! and revoked as usual.

use kube::api::DynamicObject;
use serde::Deserialize as _;
use serde_json::{Value, json};

use super::patch::{add, remove, test, without_nulls};
use super::pod::{arrival, effective_priority, lease_granted, version};
use super::status::{attempt_number, attempt_of, time};
use crate::api::claim::{
    ClaimGrant, ClaimPhase as ApiPhase, HOLD_REASON, LimitReference, SlotClaimSpec, SlotClaimStatus,
};
use crate::controller::transport::PatchOperation;
use crate::convert::{api_decay, claim_grant, claim_view, claim_wants, limit_reference};
use crate::ledger::{
    Amount, Attempt, ClaimAction, ClaimView, Granted, GrantedLease, InvalidRequest, LimitKey, Name,
    RequestView, Span,
};

/// Maximum length of a status message, in characters. The API rejects longer ones.
const MESSAGE_CHARS_MAX: usize = crate::api::claim::MAX_MESSAGE_LENGTH;

/// Converts a claim to a request. `priority_max` is the highest priority above 0 that a claim can
/// request.
pub fn claim(object: DynamicObject, priority_max: Option<i32>) -> RequestView {
    let meta = object.metadata;
    let mut data = object.data;
    let namespace: Name = meta.namespace.clone().unwrap_or_default().into();
    let spec = data.get_mut("spec").map(Value::take).unwrap_or_default();
    let status = data.get_mut("status").map(Value::take).unwrap_or_default();
    let (spec, spec_broken) = match SlotClaimSpec::deserialize(&spec) {
        Ok(spec) => (spec, None),
        Err(error) => (parse_valid_fields(&spec), Some(format!("spec: {error}"))),
    };
    let read = if status.is_null() {
        Ok(SlotClaimStatus::default())
    } else {
        serde_json::from_value(status).map_err(|error| format!("status: {error}"))
    };

    let (status, status_broken) = match read {
        Ok(status) => (status, None),
        // The phase is unknown, so assume that the claim is granted and holds whatever the limits'
        // statuses record.
        Err(why) => (
            SlotClaimStatus {
                phase: ApiPhase::Granted,
                ..SlotClaimStatus::default()
            },
            Some(why),
        ),
    };

    let parsed = match status_broken.or(spec_broken) {
        Some(why) => Err(InvalidRequest(why.into())),
        None => claim_wants(&spec, &namespace).map_err(|why| InvalidRequest(why.into())),
    };
    let non_empty = |text: &str| (!text.is_empty()).then(|| Name::from(text));
    let claim = ClaimView {
        description: non_empty(&spec.holder),
        user: non_empty(&spec.user),
        session: non_empty(&spec.session),
        ..claim_view(&spec, &status, &namespace)
    };

    let uid = meta.uid.unwrap_or_default().into();
    let name = meta.name.unwrap_or_default().into();
    let view = RequestView::for_claim(uid, namespace, name, parsed, claim);
    RequestView {
        version: version(meta.resource_version.as_deref().unwrap_or_default()),
        arrival: arrival(meta.creation_timestamp.as_ref()),
        priority: effective_priority(0, spec.priority, priority_max),
        attempt: attempt_of(status.attempt).ok(),
        granted: granted(&status, spec.copies_in(&status)),
        deleting: view.deleting || meta.deletion_timestamp.is_some(),
        ..view
    }
}

/// Parses the fields of an invalid spec one by one, and retains the valid ones.
///
/// `renew.seq` is extracted even if the rest of `renew` is invalid, because the patch that revokes
/// a claim tests it. So is `renew.until`, so that a hold retains its end time.
fn parse_valid_fields(spec: &Value) -> SlotClaimSpec {
    let valid = spec
        .as_object()
        .into_iter()
        .flatten()
        .filter_map(|(name, value)| {
            let value = match value.get("seq") {
                Some(seq) if name == "renew" => {
                    json!({"seq": seq, "until": value["until"].as_str()})
                }
                _ => value.clone(),
            };
            SlotClaimSpec::deserialize(json!({(name.as_str()): &value})).ok()?;
            Some((name.clone(), value))
        });
    SlotClaimSpec::deserialize(Value::Object(valid.collect())).unwrap_or_default()
}

fn whole_seconds(span: Span) -> u64 {
    span.0.div_ceil(1000)
}

/// Returns the grant recorded in a status, scaled to `copies` acquisitions. Returns `None` if the
/// claim is neither granted nor revoked, or if no controller could have written the status.
fn granted(status: &SlotClaimStatus, copies: u32) -> Option<Granted> {
    if !matches!(status.phase, ApiPhase::Granted | ApiPhase::Revoked) {
        return None;
    }
    let lease = |grant: &ClaimGrant| {
        let lease = lease_granted(&grant.lease()?)?;
        let amount = match lease.amount {
            Amount::Slots(slots) if grant.rate => Amount::Rate(slots),
            amount => amount,
        };
        Some(GrantedLease {
            amount: amount.times(copies),
            ..lease
        })
    };

    let leases = status.grants.iter().map(lease);
    Some(Granted {
        attempt: attempt_of(status.attempt).ok()?,
        leases: leases.collect::<Option<_>>()?,
    })
}

/// Returns the patch operations for a claim's status, excluding the uid test.
pub(super) fn claim_operations(action: &ClaimAction) -> Vec<PatchOperation> {
    match action {
        ClaimAction::Grant {
            attempt,
            leases,
            terms,
            at,
            uses,
            copies,
            refills,
            is_hold,
        } => {
            let mut operations = still_pending(*attempt);
            let is_rate = !leases.is_empty() && leases.iter().all(|lease| lease.amount.is_rate());
            // Rate limit slots refill over time, so such a claim is never renewed and does not
            // expire.
            let terms = if is_rate { None } else { Some(terms) };
            let grants = leases.iter().map(|lease| claim_grant(lease, *copies));
            let status = json!({
                "phase": "Granted",
                "attempt": attempt_number(*attempt),
                "reason": is_hold.then_some(HOLD_REASON),
                "grants": grants.collect::<Vec<_>>(),
                "grantedAt": time(*at),
                "leaseDurationSeconds": terms.map(|terms| whole_seconds(terms.lease)),
                "lockDelaySeconds": terms.map(|terms| whole_seconds(terms.lock_delay)),
                "expiresAt": terms.map(|terms| time(at.after(terms.lease))),
                "uses": Some(uses).filter(|uses| **uses > 1),
                "copies": Some(copies).filter(|copies| **copies > 1),
                "comesBack": refills.map(api_decay),
            });
            operations.push(add("/status", without_nulls(status)));
            operations
        }
        ClaimAction::RaiseAttempt { from, to } => {
            let mut operations = still_pending(*from);
            operations.push(add(
                "/status",
                json!({"phase": "Pending", "attempt": attempt_number(*to)}),
            ));
            operations
        }
        ClaimAction::Refuse {
            from,
            phase,
            reason,
            message,
            ahead,
            limit,
            other_kind_exists,
        } => {
            let mut operations = still_pending(*from);
            operations.push(add(
                "/status",
                json!({
                    "phase": phase.word(),
                    "attempt": attempt_number(Attempt::TimedOut),
                    "reason": reason,
                    "message": truncate_message(message),
                }),
            ));
            operations.extend(message_fields(*ahead, limit.as_ref(), *other_kind_exists));
            operations
        }
        ClaimAction::Revoke {
            seq,
            reason,
            message,
        } => vec![
            test("/spec/renew/seq", json!(seq)),
            test("/status/phase", json!("Granted")),
            add("/status/phase", json!("Revoked")),
            add("/status/reason", json!(reason.word())),
            add("/status/message", json!(truncate_message(message))),
        ],
        ClaimAction::Recall { allowed } => vec![
            test("/status/phase", json!("Granted")),
            add("/status/allowedCopies", json!(allowed)),
        ],
        ClaimAction::Explain {
            attempt,
            reason,
            message,
            ahead,
            limit,
            other_kind_exists,
        } => {
            let mut operations = still_pending(*attempt);
            operations.push(add("/status/reason", json!(reason)));
            operations.push(add("/status/message", json!(truncate_message(message))));
            operations.extend(message_fields(*ahead, limit.as_ref(), *other_kind_exists));
            operations
        }
        ClaimAction::Finish { from, attempt } => vec![
            test("/spec/release", json!(true)),
            test("/status/phase", json!(from.word())),
            test("/status/attempt", json!(attempt_number(*attempt))),
            add("/status/phase", json!("Released")),
        ],
    }
}

/// Returns the operations that set the structured fields beside a claim's message.
///
/// Each clears the value of an earlier message. The API server prunes a null `ahead`.
fn message_fields(
    ahead: Option<u32>,
    limit: Option<&LimitKey>,
    other_kind_exists: Option<bool>,
) -> Vec<PatchOperation> {
    let limit = limit.map(|limit| LimitReference {
        other_kind_exists,
        ..limit_reference(limit)
    });
    let mut operations = vec![
        add("/status/ahead", json!(ahead)),
        add("/status/limit", json!(limit)),
    ];
    // Without the `add`, this would fail if the field is absent.
    if limit.is_none() {
        operations.push(remove("/status/limit"));
    }
    operations
}

/// Returns operations that test that the claim is still pending in this attempt. The schema
/// defaults the status, so these fields always exist.
fn still_pending(attempt: Attempt) -> Vec<PatchOperation> {
    vec![
        test("/status/phase", json!("Pending")),
        test("/status/attempt", json!(attempt_number(attempt))),
    ]
}

fn truncate_message(message: &str) -> String {
    message.chars().take(MESSAGE_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ledger::{LeaseTerms, LimitKey, LimitKind, Micros, Token};

    fn read(value: Value) -> RequestView {
        claim(serde_json::from_value(value).unwrap(), None)
    }

    fn manifest(spec: Value, status: Value) -> Value {
        json!({
            "apiVersion": "sluice.dev/v1alpha1", "kind": "SlotClaim",
            "metadata": {"name": "c", "namespace": "ns", "uid": "u", "resourceVersion": "7",
                         "creationTimestamp": "2026-11-21T10:00:00Z"},
            "spec": spec, "status": status,
        })
    }

    #[test]
    fn reads_the_end_of_a_hold_and_tolerates_an_invalid_one() {
        let until = |until: &str, more: Value| {
            let mut spec =
                json!({"slots": [{"limit": "gpu"}], "renew": {"seq": 1, "until": until}});
            spec.as_object_mut()
                .unwrap()
                .extend(more.as_object().cloned().unwrap());
            let view = read(manifest(spec, Value::Null));
            (view.claim.unwrap().until, view.parsed.is_ok())
        };
        let (valid, end) = ("1970-01-01T01:00:02+01:00", Some(Micros(2_000_000)));
        assert_eq!(until(valid, json!({})), (end, true));
        assert_eq!(until(valid, json!({"priority": "high"})), (end, false));
        let ancient = until("0001-01-01T00:00:00Z", json!({}));
        assert_eq!(ancient, (Some(Micros(0)), true));
        for invalid in ["2026-13-45T99:00:00Z", "9999-12-31T23:59:59Z", "soon"] {
            assert_eq!(until(invalid, json!({})), (Some(Micros::NEVER), true));
        }
        for ignored_with in [
            json!({"podRef": {"name": "p", "uid": "u"}}),
            json!({"reusable": true}),
            json!({"kind": "RateLimit"}),
        ] {
            assert_eq!(until(valid, ignored_with), (None, true));
        }
    }

    #[test]
    fn pending_claim_is_converted() {
        let view = read(manifest(
            json!({"slots": [{"limit": "gpu", "slots": 2, "worker": "w1"}, {"limit": "other/db"}],
                   "locks": [{"lock": "schema", "mode": "Shared"}], "timeoutSeconds": 0,
                   "leaseDurationSeconds": 30, "renew": {"seq": 4}}),
            json!({"phase": "Pending", "attempt": 1}),
        ));
        assert!(!view.is_gate_open());
        assert_eq!(view.attempt, Some(Attempt::Number(1)));
        let Ok(wants) = &view.parsed else {
            panic!("{:?}", view.parsed)
        };
        let names: Vec<String> = wants
            .mentions
            .iter()
            .map(|it| format!("{} {:?}", it.limit, it.amount))
            .collect();
        assert_eq!(
            names,
            [
                "limit ns/gpu:w1 Slots(2)",
                "limit other/db Slots(1)",
                "lock ns/schema Shared"
            ]
        );
        assert!(wants.deny_missing && wants.timeout == Some(Span(0)));
        let claim = view.claim.unwrap();
        assert_eq!((claim.seq, claim.lease), (4, Some(Span::seconds(30))));
    }

    #[test]
    fn grant_survives_a_round_trip() {
        let lease = GrantedLease {
            limit: LimitKey::new(LimitKind::Limit, "ns".into(), "gpu--w1".into()),
            limit_uid: "limit".into(),
            amount: Amount::Slots(4),
            token: Token(9),
            slot_names: None,
            via: None,
        };
        let operations = claim_operations(&ClaimAction::Grant {
            attempt: Attempt::Number(0),
            leases: vec![lease.clone()],
            terms: LeaseTerms {
                lease: Span::seconds(60),
                lock_delay: Span::seconds(5),
            },
            at: Micros(1_700_000_000_000_000),
            uses: 1,
            copies: 2,
            refills: None,
            is_hold: false,
        });
        let Some(PatchOperation::Add { value, .. }) = operations.last() else {
            panic!("{operations:?}")
        };
        let view = read(manifest(
            json!({"slots": [{"limit": "gpu", "slots": 2}], "reusable": true, "copies": 5}),
            value.clone(),
        ));
        assert!(view.is_gate_open());
        assert_eq!(view.granted.unwrap().leases.as_ref(), [lease]);
        let terms = view.claim.unwrap().terms.unwrap();
        assert_eq!(
            (terms.expiry(), terms.linger()),
            (Span(63_000), Span(68_000))
        );
    }

    #[test]
    fn unparsable_claim_becomes_an_invalid_request() {
        let bad = read(manifest(json!({"slots": [{"limit": "GPU"}]}), Value::Null));
        assert!(
            matches!(&bad.parsed, Err(InvalidRequest(why)) if why.contains("\"GPU\"")),
            "{:?}",
            bad.parsed
        );
        let broken = read(manifest(json!({"slots": 7}), json!({"phase": "Lost"})));
        assert!(broken.parsed.is_err() && broken.is_gate_open());
    }

    #[test]
    fn valid_fields_of_an_invalid_spec_still_apply() {
        let status = json!({"phase": "Granted", "leaseDurationSeconds": 60});
        let spec = json!({"slots": 7, "renew": {"seq": 3, "time": 5}, "release": true, "maxHoldSeconds": 9,
                          "podRef": {"name": "p", "uid": "u"}, "priority": "high"});
        let view = read(manifest(spec, status));
        assert!(matches!(&view.parsed, Err(InvalidRequest(why)) if why.starts_with("spec: ")));
        let claim = view.claim.unwrap();
        assert_eq!((claim.seq, claim.release), (3, true));
        assert_eq!(claim.hold_max, Some(Span::seconds(9)));
        assert_eq!(claim.pod, Some(("u".into(), "p".into())));
        assert!(read(manifest(json!("none"), Value::Null)).claim.is_some());
    }

    #[test]
    fn claim_released_while_pending_counts_as_deleting() {
        let spec = json!({"slots": [{"limit": "gpu"}], "release": true});
        assert!(read(manifest(spec.clone(), json!({"phase": "Pending"}))).deleting);
        assert!(!read(manifest(spec, json!({"phase": "Granted"}))).deleting);
    }
}
