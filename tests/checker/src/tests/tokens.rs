//! Tests invariants 5 and 8: invalid tokens, attempts and recounts.

use super::{wrong, wrong_too};
use crate::violation::Invariant::{Recount, Token};

#[test]
fn a_token_is_given_again() {
    let later = "limit gpu 2; holder a gpu; pod b gpu; write gpu +b(token=101)";
    wrong(later, Token, "was issued before");
    let at_once = "limit gpu 2; pod a gpu; pod b gpu; write gpu +a +b(token=101)";
    wrong(at_once, Token, "together with another holder");
}

#[test]
fn tokens_go_back_over_a_recreation() {
    let history = "limit gpu 1; holder a gpu; delete a; delete gpu; limit gpu 1
        pod b gpu; write gpu +b(token=7)";
    wrong(history, Token, "was given token 7");
}

#[test]
fn a_waiting_pod_is_given_token_zero() {
    let history = "limit gpu 1; pod a gpu; write gpu +a(token=0)";
    wrong(history, Token, "was given token 0");
}

/// `b` has two tokens, and the first of them is the token of `a`.
#[test]
fn a_lease_that_is_reused_takes_a_token_for_each_use() {
    let history = "limit gpu 2; pod a gpu; pod b gpu; write gpu +a +b(uses=2)";
    wrong(history, Token, "together with another holder");
}

#[test]
fn last_token_is_the_highest() {
    let back = "limit gpu 1; write gpu lastToken=1";
    wrong(back, Token, "lastToken went back from 100 to 1");
    let below = "limit gpu 1; pod a gpu; write gpu +a lastToken=100";
    wrong(below, Token, "is above lastToken 100");
}

#[test]
fn an_attempt_goes_back() {
    let history = "pod a gpu; raise a; edit a attempt=0";
    wrong(history, Recount, "attempt 1 went back to attempt 0");
    let timed_out = "pod a gpu; edit a attempt=timed-out; edit a attempt=9";
    wrong(timed_out, Recount, "went back");
}

#[test]
fn a_new_incarnation_grants_before_its_recount() {
    let before = "create gpu 1; floor gpu; pod a gpu; write gpu +a";
    wrong(before, Recount, "had not yet fenced");
    let at_its_end = "create gpu 1; floor gpu; pod a gpu; write gpu fenced=true +a";
    wrong_too(at_its_end, Recount, "had not yet fenced");
}
