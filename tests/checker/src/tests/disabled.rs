//! Tests gates that open past a Disabled limit. The record lists the limit with token 0, and no
//! status has a lease for it.

use super::{assert_valid, assert_violation};
use crate::violation::Invariant;

#[test]
fn gate_may_open_past_disabled_limit_until_recount_finishes() {
    assert_valid(
        "limit gpu 1; edit gpu mode=Disabled; write gpu open=true fenced=false
         pod a gpu; pod b gpu; send b gpu; open_gate a gpu; edit gpu mode=Active; floor gpu; arrive b
         write gpu adopted=a,b fenced=true open=false",
    );
}

#[test]
fn pod_with_earlier_lease_may_start_with_uncounted_pod() {
    assert_valid(
        "limit gpu 1; pod a gpu; pod b gpu; write gpu +b; send b gpu
         edit gpu mode=Disabled; write gpu open=true fenced=false; open_gate a gpu; arrive b",
    );
}

#[test]
fn gate_opened_after_reenabled_limit_recounts_is_reported() {
    let history = "limit gpu 1; edit gpu mode=Disabled; write gpu open=true fenced=false
        pod a gpu; edit gpu mode=Active; write gpu leases= fenced=true open=false; open_gate a gpu";
    assert_violation(history, Invariant::OpenGate, "no matching lease exists");
}
