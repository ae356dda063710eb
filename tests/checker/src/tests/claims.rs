//! Tests valid claim histories, and at least one invalid lease or grant for each rule that counts
//! claims.
//!
//! Leases last 20 s and the lock delay is 5 s, so a deleted claim's slots stay reserved for 26 s.

use super::{assert_includes_violation, assert_valid, assert_violation};
use crate::builder::Script;
use crate::violation::Invariant::{
    Capacity, OneLease, OpenGate, Physical, Recount, Release, Token,
};

/// One limit of one slot, held by claim `a`. Then runs `commands`.
pub(super) fn held(commands: &str) -> Script {
    let mut script = Script::from("at 1; limit gpu 1; claimant a gpu");
    script.play(commands);
    script
}

#[test]
fn claim_is_granted_renewed_released_and_deleted() {
    let commands = "at 30; renew a 1; release-claim a; write gpu -a; delete a; holder p gpu";
    assert_valid(held(commands));
}

#[test]
fn released_claim_may_be_retained() {
    assert_valid(held(
        "release-claim a; write gpu -a; write a phase=Released",
    ));
}

#[test]
fn expired_lease_is_removed_after_lock_delay() {
    let commands = "at 22; revoke a Expired; at 27; write gpu -a; claimant b gpu";
    assert_valid(held(commands));
}

#[test]
fn unconfirmed_grant_lapses() {
    assert_valid(
        "at 1; limit gpu 1; claim a gpu; at 20; write gpu +a; open_gate a gpu; at 35; revoke a Expired",
    );
}

#[test]
fn deleted_or_force_revoked_claim_lingers() {
    assert_valid(held("at 5; renew a 1; delete a; at 31; write gpu -a"));
    assert_valid(held("at 5; revoke a MaxHold; at 31; write gpu -a"));
    // The holder has released the claim, so it knows of the revocation.
    assert_valid(held(
        "at 5; revoke a MaxHold; release-claim a; write gpu -a",
    ));
}

#[test]
fn operator_release_frees_slots_after_revocation() {
    let commands = "release gpu a; revoke a ReleasedByOperator; write gpu -a; claimant b gpu";
    assert_valid(held(commands));
}

/// `b` is deleted before it was granted.
#[test]
fn waiting_claims_abandon_attempt_before_lease_removal() {
    assert_valid(
        "limit gpu 1; claim a gpu; write gpu +a; raise a; write gpu -a
         write a phase=TimedOut attempt=4294967296
         claim b gpu; write gpu +b; delete b; write gpu -b",
    );
}

#[test]
fn new_incarnation_counts_claims() {
    let commands = "delete gpu; create gpu 1; floor gpu; write gpu leases=a fenced=true";
    assert_valid(held(commands));
}

#[test]
fn claim_may_request_family_and_lock() {
    assert_valid(
        r#"create gpu 1 perWorker={}; limit gpu--w1 1; lock db
        claim a - slots=[{"limit":"gpu","worker":"w1"}] locks=[{"lock":"db","mode":"Shared"}]
        write gpu--w1 +a; write db +a(mode=Shared); open_gate a gpu--w1 db"#,
    );
}

// --- 1, 2 and 5: leases of claims count like those of pods, each holder has one entry, and tokens are new

#[test]
fn claims_and_pods_share_capacity() {
    let history = "limit gpu 1; holder p gpu; claim a gpu; write gpu +a";
    assert_violation(history, Capacity, "more than 1");
}

#[test]
fn duplicate_claim_entry_is_reported() {
    let history = "limit gpu 2; claim a gpu; write gpu +a; write gpu +a";
    assert_violation(history, OneLease, "twice");
}

#[test]
fn claim_with_old_token_is_reported() {
    let history = "limit gpu 2; holder p gpu; claim a gpu; write gpu +a(token=100)";
    assert_violation(history, Token, "given token 100");
}

#[test]
fn claim_lease_before_recount_is_reported() {
    let history = "create gpu 1; floor gpu; claim a gpu; write gpu +a";
    assert_violation(history, Recount, "not yet fenced");
}

// --- 3: all or nothing

#[test]
fn partial_grant_is_reported() {
    let half = r#"limit gpu 1; limit db 1; claim a - slots=[{"limit":"gpu"},{"limit":"db"}]
        write gpu +a; open_gate a gpu"#;
    assert_violation(half, OpenGate, "requests 1 slot of limit ns/db");
    let less = r#"limit gpu 2; claim a - slots=[{"limit":"gpu","slots":2}]
        write gpu +a; open_gate a gpu"#;
    assert_violation(less, OpenGate, "was given 1 slot");
}

#[test]
fn grant_before_durable_lease_is_reported() {
    let commands = "claim b gpu; open_gate b gpu(token=101)";
    assert_includes_violation(held(commands), OpenGate, "no matching lease exists");
}

#[test]
fn grant_with_lease_of_previous_attempt_is_reported() {
    let history = "limit gpu 1; claim a gpu; write gpu +a; raise a; open_gate a gpu";
    assert_violation(history, OpenGate, "no matching lease exists");
}

// --- 4: leases of claims stay

#[test]
fn lease_removal_from_held_claim_is_reported() {
    let reason = "neither released nor revoked";
    assert_violation(held("write gpu -a"), Release, reason);
    // An operator has freed the slots, but the claim was not revoked.
    assert_violation(held("release gpu a; write gpu -a"), Release, reason);
}

#[test]
fn early_lease_removal_is_reported() {
    for (commands, reason) in [
        ("at 22; revoke a Expired; at 25", "after its lease expired"),
        (
            "at 5; revoke a MaxHold; at 29",
            "after it was revoked by force",
        ),
        (
            "at 5; renew a 1; delete a; at 29",
            "after its object was deleted",
        ),
    ] {
        let mut script = held(commands);
        script.play("write gpu -a");
        assert_violation(&script, Release, reason);
    }
}

#[test]
fn claim_lease_removal_before_attempt_increment_is_reported() {
    let history = "limit gpu 1; claim a gpu; write gpu +a; write gpu -a";
    assert_violation(history, Release, "may still be granted");
}

#[test]
fn modified_claim_lease_is_reported() {
    let script = held("write gpu -a +a(token=101,attempt=3)");
    assert_violation(&script, Release, "which differs from its record");
}

#[test]
fn claim_missed_by_recount_is_reported() {
    let script = held("delete gpu; limit gpu 1");
    assert_violation(&script, Release, "the recount finished without claim a");
}

// --- 7: claims that hold at the same time

#[test]
fn two_claims_on_one_slot_are_reported() {
    let script = held("write gpu -a; claimant b gpu");
    let reason = "2 slots of limit ns/gpu, but the capacity is 1: a, b";
    assert_includes_violation(&script, Physical, reason);
}

#[test]
fn two_exclusive_claims_are_reported() {
    let history = r#"lock db; claim a - locks=[{"lock":"db"}]; write db +a; open_gate a db; write db -a
        claim b - locks=[{"lock":"db"}]; write db +b; open_gate b db"#;
    assert_includes_violation(history, Physical, "excludes the others: a, b");
}
