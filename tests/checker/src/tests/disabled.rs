//! Tests gates that open past a Disabled limit. The record lists the limit with token 0, and no
//! status has a lease for it.

use super::{right, wrong};
use crate::violation::Invariant;

#[test]
fn a_gate_opens_past_a_disabled_limit_before_the_recount_is_over() {
    right(
        "limit gpu 1; edit gpu mode=Disabled; write gpu open=true fenced=false
         pod a gpu; pod b gpu; send b gpu; open_gate a gpu; edit gpu mode=Active; floor gpu; arrive b
         write gpu adopted=a,b fenced=true open=false",
    );
}

#[test]
fn a_pod_with_an_earlier_lease_starts_beside_one_that_was_let_through() {
    right(
        "limit gpu 1; pod a gpu; pod b gpu; write gpu +b; send b gpu
         edit gpu mode=Disabled; write gpu open=true fenced=false; open_gate a gpu; arrive b",
    );
}

#[test]
fn opened_past_a_formerly_disabled_limit_after_its_recount() {
    let history = "limit gpu 1; edit gpu mode=Disabled; write gpu open=true fenced=false
        pod a gpu; edit gpu mode=Active; write gpu leases= fenced=true open=false; open_gate a gpu";
    wrong(history, Invariant::OpenGate, "no lease says so");
}
