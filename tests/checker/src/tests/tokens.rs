//! Tests invariants 5 and 8: invalid tokens, attempts and recounts.

use super::{assert_includes_violation, assert_violation};
use crate::violation::Invariant::{Recount, Token};

#[test]
fn reissued_token_is_reported() {
    let later = "limit gpu 2; holder a gpu; pod b gpu; write gpu +b(token=101)";
    assert_violation(later, Token, "was issued before");
    let same_write = "limit gpu 2; pod a gpu; pod b gpu; write gpu +a +b(token=101)";
    assert_violation(same_write, Token, "together with another holder");
}

#[test]
fn lower_token_after_recreation_is_reported() {
    let history = "limit gpu 1; holder a gpu; delete a; delete gpu; limit gpu 1
        pod b gpu; write gpu +b(token=7)";
    assert_violation(history, Token, "was given token 7");
}

#[test]
fn token_zero_for_waiting_pod_is_reported() {
    let history = "limit gpu 1; pod a gpu; write gpu +a(token=0)";
    assert_violation(history, Token, "was given token 0");
}

/// `b` has two tokens, and the first of them is the token of `a`.
#[test]
fn reused_lease_takes_one_token_per_use() {
    let history = "limit gpu 2; pod a gpu; pod b gpu; write gpu +a +b(uses=2)";
    assert_violation(history, Token, "together with another holder");
}

#[test]
fn last_token_is_the_highest() {
    let back = "limit gpu 1; write gpu lastToken=1";
    assert_violation(back, Token, "lastToken decreased from 100 to 1");
    let below = "limit gpu 1; pod a gpu; write gpu +a lastToken=100";
    assert_violation(below, Token, "is above lastToken 100");
}

#[test]
fn decreased_attempt_is_reported() {
    let history = "pod a gpu; raise a; edit a attempt=0";
    assert_violation(history, Recount, "attempt 1 decreased to attempt 0");
    let timed_out = "pod a gpu; edit a attempt=timed-out; edit a attempt=9";
    assert_violation(timed_out, Recount, "decreased");
}

#[test]
fn grant_before_recount_is_reported() {
    let before = "create gpu 1; floor gpu; pod a gpu; write gpu +a";
    assert_violation(before, Recount, "had not yet fenced");
    let at_its_end = "create gpu 1; floor gpu; pod a gpu; write gpu fenced=true +a";
    assert_includes_violation(at_its_end, Recount, "had not yet fenced");
}
