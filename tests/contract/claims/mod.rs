//! Contract tests for claims.

use serde_json::{Value, json};
use sluice::controller::translate::request_patch;
use sluice::controller::transport::{Address, Failure, Kind, Object, PatchOperation, Subresource};
use sluice::ledger::{
    Attempt, ClaimAction, ClaimDeletion, ClaimPhase, HolderKind, LeaseTerms, Micros, RequestAction,
    RequestPatch, RequestView, RevokeReason, Span, Version,
};

use super::backends::Backend;
use super::backends::helpers::{is_conflict, is_invalid};

fn claim_at(backend: &impl Backend, name: &str) -> Address {
    Address {
        kind: Kind::Claim,
        namespace: Some(backend.namespace()),
        name: name.into(),
    }
}

async fn claim(backend: &impl Backend, name: &str) -> Option<RequestView> {
    match backend
        .transport()
        .get(&claim_at(backend, name))
        .await
        .unwrap()
    {
        Some(Object::Request(view)) => Some(*view),
        None => None,
        other => panic!("{name}: {other:?}"),
    }
}

/// Patches the spec of a claim, as its holder does.
async fn hold(
    backend: &impl Backend,
    name: &str,
    writes: &[(&str, Value)],
) -> Result<Object, Failure> {
    let add = |(path, value): &(&str, Value)| PatchOperation::Add {
        path: (*path).to_owned(),
        value: value.clone(),
    };
    let operations: Vec<PatchOperation> = writes.iter().map(add).collect();
    let at = claim_at(backend, name);
    backend
        .transport()
        .patch(&at, Subresource::Main, &operations)
        .await
}

/// Patches a claim, as a controller does.
async fn control(
    backend: &impl Backend,
    seen: &RequestView,
    action: ClaimAction,
) -> Result<Object, Failure> {
    let (part, operations) = request_patch(&RequestPatch {
        uid: seen.uid.clone(),
        namespace: seen.namespace.clone(),
        name: seen.name.clone(),
        kind: HolderKind::Claim,
        action: RequestAction::Claim(action),
    });
    let at = claim_at(backend, seen.name.as_str());
    backend.transport().patch(&at, part, &operations).await
}

fn renewal(seq: i64) -> (&'static str, Value) {
    ("/spec/renew", json!({"seq": seq}))
}

pub(crate) async fn claim_renewals_increase_and_release_is_final(backend: &impl Backend) {
    backend.create_claim("c", "gpu").await;
    let seen = claim(backend, "c").await.unwrap();
    assert_eq!(seen.attempt, Some(Attempt::Number(0)));
    assert_eq!(seen.claim.unwrap().phase, ClaimPhase::Pending);
    hold(backend, "c", &[renewal(1)]).await.unwrap();
    // Repeating a renewal changes nothing. A smaller number, a number that is too large, and a different renewal with the
    // same number are rejected.
    hold(backend, "c", &[renewal(1)]).await.unwrap();
    is_invalid(hold(backend, "c", &[renewal(0)]).await);
    is_invalid(hold(backend, "c", &[renewal(1_002)]).await);
    let again = json!({"seq": 1, "time": "2026-01-01T00:00:00.000000Z"});
    is_invalid(hold(backend, "c", &[("/spec/renew", again)]).await);
    hold(backend, "c", &[renewal(1_001)]).await.unwrap();
    // A new session requires a new renewal.
    let swap = ("/spec/session", json!("other"));
    is_invalid(hold(backend, "c", std::slice::from_ref(&swap)).await);
    hold(backend, "c", &[swap.clone(), renewal(1_002)])
        .await
        .unwrap();
    is_invalid(hold(backend, "c", &[("/spec/holder", json!("somebody else"))]).await);
    hold(backend, "c", &[("/spec/release", json!(true))])
        .await
        .unwrap();
    is_invalid(hold(backend, "c", &[("/spec/release", json!(false))]).await);
    is_invalid(hold(backend, "c", &[renewal(1_003)]).await);
    assert!(claim(backend, "c").await.unwrap().deleting);
}

pub(crate) async fn claim_grant_revoke_and_delete_are_conditional(backend: &impl Backend) {
    backend.create_claim("c", "gpu").await;
    let seen = claim(backend, "c").await.unwrap();
    let grant = |attempt: u32| ClaimAction::Grant {
        attempt: Attempt::Number(attempt),
        leases: Vec::new(),
        terms: LeaseTerms {
            lease: Span::seconds(20),
            lock_delay: Span::seconds(4),
        },
        at: Micros(1_767_225_600_000_000),
        uses: 1,
        copies: 1,
        refills: None,
        is_hold: false,
    };
    let raise = ClaimAction::RaiseAttempt {
        from: Attempt::Number(0),
        to: Attempt::Number(1),
    };
    control(backend, &seen, raise.clone()).await.unwrap();
    is_invalid(control(backend, &seen, raise).await);
    is_invalid(control(backend, &seen, grant(0)).await);
    control(backend, &seen, grant(1)).await.unwrap();
    is_invalid(control(backend, &seen, grant(1)).await);
    hold(backend, "c", &[renewal(2)]).await.unwrap();
    let revoke = |seq: u64| ClaimAction::Revoke {
        seq,
        reason: RevokeReason::Expired,
        message: "its holder is silent".into(),
    };
    is_invalid(control(backend, &seen, revoke(1)).await);
    let before = claim(backend, "c").await.unwrap();
    control(backend, &seen, revoke(2)).await.unwrap();
    is_invalid(control(backend, &seen, revoke(2)).await);
    let after = claim(backend, "c").await.unwrap();
    let ended = after.claim.unwrap();
    assert_eq!((ended.phase, ended.expired), (ClaimPhase::Revoked, true));
    assert_eq!(ended.terms.unwrap().lock_delay, Span::seconds(4));
    // A final phase stays, even if a patch tests nothing.
    let back = [PatchOperation::Add {
        path: "/status/phase".to_owned(),
        value: json!("Granted"),
    }];
    let at = claim_at(backend, "c");
    is_invalid(
        backend
            .transport()
            .patch(&at, Subresource::Status, &back)
            .await,
    );
    is_invalid(hold(backend, "c", &[renewal(3)]).await);
    let deletion = |version: Version| ClaimDeletion {
        uid: seen.uid.clone(),
        namespace: seen.namespace.clone(),
        name: seen.name.clone(),
        version,
    };
    is_conflict(
        backend
            .transport()
            .delete_claim(&deletion(before.version))
            .await,
    );
    let of_another = ClaimDeletion {
        uid: "somebody".into(),
        ..deletion(after.version)
    };
    is_conflict(backend.transport().delete_claim(&of_another).await);
    backend
        .transport()
        .delete_claim(&deletion(after.version))
        .await
        .unwrap();
    assert_eq!(claim(backend, "c").await, None);
}

pub(crate) async fn hold_expiry_changes_only_with_a_renewal(backend: &impl Backend) {
    let extension = |seq: i64, until: &str| [("/spec/renew", json!({"seq": seq, "until": until}))];
    let until = async || claim(backend, "c").await.unwrap().claim.unwrap().until;
    backend.create_claim("c", "gpu").await;
    assert_eq!(until().await, None);
    let first = extension(1, "2026-01-01T00:00:00Z");
    hold(backend, "c", &first).await.unwrap();
    assert_eq!(until().await, Some(Micros(1_767_225_600_000_000)));
    hold(backend, "c", &first).await.unwrap();
    is_invalid(hold(backend, "c", &extension(1, "2026-01-01T00:01:00Z")).await);
    is_invalid(hold(backend, "c", &[renewal(1)]).await);
    let second = extension(2, "2026-01-01T00:01:00Z");
    hold(backend, "c", &second).await.unwrap();
    assert_eq!(until().await, Some(Micros(1_767_225_660_000_000)));
    // A client that does not know the field drops it with its next renewal.
    hold(backend, "c", &[renewal(3)]).await.unwrap();
    assert_eq!(until().await, None);
}
