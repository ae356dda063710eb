//! Tests valid claim histories, and at least one invalid lease or grant for each rule that counts
//! claims.
//!
//! Leases last 20 s and the lock delay is 5 s, so a deleted claim's slots stay reserved for 26 s.

use super::{right, wrong, wrong_too};
use crate::builder::Script;
use crate::violation::Invariant::{
    Capacity, OneLease, OpenGate, Physical, Recount, Release, Token,
};

/// One limit of one slot, held by claim `a`. Then come these commands.
pub(super) fn held(commands: &str) -> Script {
    let mut script = Script::from("at 1; limit gpu 1; claimant a gpu");
    script.play(commands);
    script
}

#[test]
fn a_claim_is_granted_renewed_released_and_deleted() {
    let commands = "at 30; renew a 1; give-back a; write gpu -a; delete a; holder p gpu";
    right(held(commands));
}

#[test]
fn a_released_claim_may_be_kept_as_such() {
    right(held("give-back a; write gpu -a; write a phase=Released"));
}

#[test]
fn a_lease_that_ran_out_goes_after_the_lock_delay() {
    let commands = "at 22; revoke a Expired; at 27; write gpu -a; claimant b gpu";
    right(held(commands));
}

#[test]
fn a_grant_that_its_holder_never_confirms_lapses() {
    right(
        "at 1; limit gpu 1; claim a gpu; at 20; write gpu +a; open_gate a gpu; at 35; revoke a Expired",
    );
}

#[test]
fn a_claim_that_vanished_or_was_revoked_by_force_lingers() {
    right(held("at 5; renew a 1; delete a; at 31; write gpu -a"));
    right(held("at 5; revoke a MaxHold; at 31; write gpu -a"));
    // The holder knows of the revoke, because it has released the claim.
    right(held("at 5; revoke a MaxHold; give-back a; write gpu -a"));
}

#[test]
fn an_operator_frees_the_slots_of_a_claim_after_the_revoke() {
    let commands = "release gpu a; revoke a ReleasedByOperator; write gpu -a; claimant b gpu";
    right(held(commands));
}

/// `b` is deleted before it was granted.
#[test]
fn claims_that_wait_give_up_their_attempts_first() {
    right(
        "limit gpu 1; claim a gpu; write gpu +a; raise a; write gpu -a
         write a phase=TimedOut attempt=4294967296
         claim b gpu; write gpu +b; delete b; write gpu -b",
    );
}

#[test]
fn a_new_incarnation_counts_claims() {
    let commands = "delete gpu; create gpu 1; floor gpu; write gpu leases=a fenced=true";
    right(held(commands));
}

#[test]
fn a_claim_may_ask_for_a_family_and_a_lock() {
    right(
        r#"create gpu 1 perWorker={}; limit gpu--w1 1; lock db
        claim a - slots=[{"limit":"gpu","worker":"w1"}] locks=[{"lock":"db","mode":"Shared"}]
        write gpu--w1 +a; write db +a(mode=Shared); open_gate a gpu--w1 db"#,
    );
}

// --- 1, 2 and 5: leases of claims count like those of pods, each holder has one entry, and tokens are new

#[test]
fn a_claim_beside_a_pod_is_too_many() {
    let history = "limit gpu 1; holder p gpu; claim a gpu; write gpu +a";
    wrong(history, Capacity, "more than 1");
}

#[test]
fn a_claim_stands_in_a_limit_twice() {
    let history = "limit gpu 2; claim a gpu; write gpu +a; write gpu +a";
    wrong(history, OneLease, "twice");
}

#[test]
fn a_claim_is_given_an_old_token() {
    let history = "limit gpu 2; holder p gpu; claim a gpu; write gpu +a(token=100)";
    wrong(history, Token, "given token 100");
}

#[test]
fn a_claim_is_given_a_lease_before_the_recount() {
    let history = "create gpu 1; floor gpu; claim a gpu; write gpu +a";
    wrong(history, Recount, "not yet fenced");
}

// --- 3: all or nothing

#[test]
fn granted_with_a_part_of_what_it_asks_for() {
    let half = r#"limit gpu 1; limit db 1; claim a - slots=[{"limit":"gpu"},{"limit":"db"}]
        write gpu +a; open_gate a gpu"#;
    wrong(half, OpenGate, "asks for 1 slot of limit ns/db");
    let less = r#"limit gpu 2; claim a - slots=[{"limit":"gpu","slots":2}]
        write gpu +a; open_gate a gpu"#;
    wrong(less, OpenGate, "was given 1 slot");
}

#[test]
fn granted_before_its_lease_is_durable() {
    let commands = "claim b gpu; open_gate b gpu(token=101)";
    wrong_too(held(commands), OpenGate, "no lease says so");
}

#[test]
fn granted_with_a_lease_of_a_former_attempt() {
    let history = "limit gpu 1; claim a gpu; write gpu +a; raise a; open_gate a gpu";
    wrong(history, OpenGate, "no lease says so");
}

// --- 4: leases of claims stay

#[test]
fn a_lease_goes_while_its_claim_holds() {
    let reason = "neither released nor revoked";
    wrong(held("write gpu -a"), Release, reason);
    // An operator has freed the slots, but the claim was not revoked.
    wrong(held("release gpu a; write gpu -a"), Release, reason);
}

#[test]
fn a_lease_goes_before_its_time() {
    for (commands, reason) in [
        ("at 22; revoke a Expired; at 25", "after its lease ran out"),
        (
            "at 5; revoke a MaxHold; at 29",
            "after it was revoked by force",
        ),
        ("at 5; renew a 1; delete a; at 29", "after its object went"),
    ] {
        let mut script = held(commands);
        script.play("write gpu -a");
        wrong(&script, Release, reason);
    }
}

#[test]
fn a_waiting_claims_lease_goes_before_its_attempt_was_raised() {
    let history = "limit gpu 1; claim a gpu; write gpu +a; write gpu -a";
    wrong(history, Release, "may still be granted");
}

#[test]
fn a_claims_lease_becomes_another() {
    let script = held("write gpu -a +a(token=101,attempt=3)");
    wrong(&script, Release, "which its record does not say");
}

#[test]
fn a_new_incarnation_forgets_a_claim() {
    let script = held("delete gpu; limit gpu 1");
    wrong(&script, Release, "the recount ended without claim a");
}

// --- 7: claims that hold at the same time

#[test]
fn two_claims_hold_one_slot() {
    let script = held("write gpu -a; claimant b gpu");
    let reason = "2 slots of limit ns/gpu run, and it has 1: a, b";
    wrong_too(&script, Physical, reason);
}

#[test]
fn an_exclusive_claim_is_not_alone() {
    let history = r#"lock db; claim a - locks=[{"lock":"db"}]; write db +a; open_gate a db; write db -a
        claim b - locks=[{"lock":"db"}]; write db +b; open_gate b db"#;
    wrong_too(history, Physical, "excludes the others: a, b");
}
