//! Tests invalid claim lifecycles: phases, attempts, renewals and revocations. A lease lasts 20 s
//! and may expire after 21 s.

use super::claims::held;
use super::{assert_valid, assert_violation};
use crate::violation::Invariant::{ClaimLife, OpenGateOnce, Recount};

#[test]
fn final_phases_never_change() {
    let revoked = held("at 40; revoke a Expired; write a phase=Pending");
    assert_violation(&revoked, ClaimLife, "Revoked became Pending");
    let granted = held("write a phase=TimedOut");
    assert_violation(&granted, ClaimLife, "Granted became TimedOut");
}

#[test]
fn released_phase_requires_release_by_holder() {
    let script = held("write a phase=Released");
    assert_violation(&script, ClaimLife, "its holder did not release it");
}

#[test]
fn grant_terms_are_immutable() {
    let script = held("write a leaseDurationSeconds=15");
    assert_violation(&script, OpenGateOnce, "the terms of its grant were changed");
}

#[test]
fn claim_copies_never_increase() {
    let more = held("edit a copies=5; write a copies=1; write a copies=4");
    assert_violation(&more, OpenGateOnce, "4 acquisitions use it, not 1");
    assert_valid(held("edit a copies=5; write a copies=1; write a copies=1"));
}

#[test]
fn attempt_seq_release_and_request_are_never_reverted() {
    let attempt = "claim a gpu; raise a; write a attempt=0";
    assert_violation(attempt, Recount, "decreased to attempt 0");
    let seq = held("renew a 5; renew a 4");
    assert_violation(&seq, ClaimLife, "seq decreased from 5 to 4");
    let release = held("release-claim a; edit a release=false");
    assert_violation(&release, ClaimLife, "reverted");
    let request = held(r#"edit a slots=[{"limit":"gpu","slots":2}]"#);
    assert_violation(&request, ClaimLife, "its request was changed");
}

#[test]
fn revocation_before_expiry_is_reported() {
    let renewed = held("at 15; renew a 1; at 22; revoke a Expired");
    assert_violation(&renewed, ClaimLife, "after its last renewal, seq 1");
    let granted = held("at 20; revoke a Expired");
    assert_violation(&granted, ClaimLife, "its lease lasts 21000 ms");
}

#[test]
fn only_unrenewed_grant_after_long_wait_may_lapse() {
    let lapsed = |granted_at: i64, renewal: &str| {
        let revoked_at = granted_at + 16;
        format!(
            "at 1; limit gpu 1; claim a gpu; at {granted_at}; write gpu +a; open_gate a gpu; {renewal}
             at {revoked_at}; revoke a Expired"
        )
    };
    assert_valid(lapsed(21, "").as_str());
    let reason = "its lease lasts 21000 ms";
    assert_violation(lapsed(9, "").as_str(), ClaimLife, reason);
    assert_violation(lapsed(21, "renew a 1").as_str(), ClaimLife, reason);
}

#[test]
fn early_lapse_is_reported() {
    let history = "at 1; limit gpu 1; claim a gpu; at 20; write gpu +a; open_gate a gpu
        at 33; revoke a Expired";
    assert_violation(history, ClaimLife, "its lease lasts 15000 ms");
}

#[test]
fn claim_with_pod_ref_never_expires() {
    let history = r#"at 1; limit gpu 1; claim a gpu podRef={"name":"p","uid":"u"}
        write gpu +a; open_gate a gpu; at 500; revoke a Expired"#;
    assert_violation(history, ClaimLife, "lives as long as a pod");
}
