//! Tests invalid claim lifecycles: phases, attempts, renewals and revocations. A lease lasts 20 s
//! and may expire after 21 s.

use super::claims::held;
use super::{right, wrong};
use crate::violation::Invariant::{ClaimLife, OpenGateOnce, Recount};

#[test]
fn final_phases_are_final() {
    let revoked = held("at 40; revoke a Expired; write a phase=Pending");
    wrong(&revoked, ClaimLife, "Revoked became Pending");
    let granted = held("write a phase=TimedOut");
    wrong(&granted, ClaimLife, "Granted became TimedOut");
}

#[test]
fn only_the_holder_says_that_it_was_released() {
    let script = held("write a phase=Released");
    wrong(&script, ClaimLife, "its holder did not release it");
}

#[test]
fn the_terms_of_a_grant_do_not_change() {
    let script = held("write a leaseDurationSeconds=15");
    wrong(&script, OpenGateOnce, "what it was told was changed");
}

#[test]
fn a_program_may_keep_less_of_a_claim_and_never_more() {
    let more = held("edit a copies=5; write a copies=1; write a copies=4");
    wrong(&more, OpenGateOnce, "4 acquisitions use it, not 1");
    right(held("edit a copies=5; write a copies=1; write a copies=1"));
}

#[test]
fn attempt_seq_release_and_request_never_go_back() {
    let attempt = "claim a gpu; raise a; write a attempt=0";
    wrong(attempt, Recount, "went back to attempt 0");
    let seq = held("renew a 5; renew a 4");
    wrong(&seq, ClaimLife, "seq went back from 5 to 4");
    let release = held("give-back a; edit a release=false");
    wrong(&release, ClaimLife, "taken back");
    let wish = held(r#"edit a slots=[{"limit":"gpu","slots":2}]"#);
    wrong(&wish, ClaimLife, "what it asks for was changed");
}

#[test]
fn a_claim_is_revoked_before_its_lease_is_over() {
    let renewed = held("at 15; renew a 1; at 22; revoke a Expired");
    wrong(&renewed, ClaimLife, "after its last renewal, seq 1");
    let granted = held("at 20; revoke a Expired");
    wrong(&granted, ClaimLife, "its lease lasts 21000 ms");
}

#[test]
fn only_a_grant_that_waited_long_and_was_never_renewed_lapses() {
    let lapsed = |granted_at: i64, renewal: &str| {
        let revoked_at = granted_at + 16;
        format!(
            "at 1; limit gpu 1; claim a gpu; at {granted_at}; write gpu +a; open_gate a gpu; {renewal}
             at {revoked_at}; revoke a Expired"
        )
    };
    right(lapsed(21, "").as_str());
    let reason = "its lease lasts 21000 ms";
    wrong(lapsed(9, "").as_str(), ClaimLife, reason);
    wrong(lapsed(21, "renew a 1").as_str(), ClaimLife, reason);
}

#[test]
fn a_grant_lapses_too_soon() {
    let history = "at 1; limit gpu 1; claim a gpu; at 20; write gpu +a; open_gate a gpu
        at 33; revoke a Expired";
    wrong(history, ClaimLife, "its lease lasts 15000 ms");
}

#[test]
fn a_claim_that_follows_a_pod_does_not_expire() {
    let history = r#"at 1; limit gpu 1; claim a gpu podRef={"name":"p","uid":"u"}
        write gpu +a; open_gate a gpu; at 500; revoke a Expired"#;
    wrong(history, ClaimLife, "lives as long as a pod");
}
