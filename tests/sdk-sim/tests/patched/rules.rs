//! Shows that the focused workloads detect a violation of each rule of the ledger and the client.

use sluice::ledger::LedgerBug;
use sluice_client::SeededBug;
use sluice_sdk_sim::{Focus, Options, Violation, generate_focused, violations};

use super::SEEDS_PER_BUG;

fn client(bug: SeededBug) -> Options {
    Options {
        bug: Some(bug),
        ..Options::default()
    }
}

fn ledger(bug: LedgerBug) -> Options {
    Options {
        ledger_bug: Some(bug),
        ..Options::default()
    }
}

fn seeds(focus: Focus) -> impl Iterator<Item = u64> {
    (0..SEEDS_PER_BUG).filter(move |seed| Focus::of(*seed) == focus)
}

/// Returns whether a seed with this focus shows the expected violation.
fn is_found(options: Options, focus: Focus, expected: fn(&Violation) -> bool) -> bool {
    seeds(focus).any(|seed| {
        violations(&generate_focused(seed), options)
            .iter()
            .any(expected)
    })
}

#[test]
#[ignore = "needs the patches that .ci/seeded-bugs applies"]
fn waits_are_bounded_without_any_recall_heuristic() {
    let options = Options {
        ledger_bug: Some(LedgerBug::NoEarlyRecall),
        ..client(SeededBug::NoLocalEviction)
    };
    for seed in seeds(Focus::Pools) {
        let violations = violations(&generate_focused(seed), options);
        assert!(violations.is_empty(), "seed {seed}: {violations:?}");
    }
}

#[test]
#[ignore = "needs the patches that .ci/seeded-bugs applies"]
fn finds_a_pooled_claim_that_survives_a_change() {
    let expected = |it: &Violation| matches!(it, Violation::Closed(_));
    assert!(is_found(
        ledger(LedgerBug::ChangeNotRecalled),
        Focus::Changes,
        expected
    ));
}

#[test]
#[ignore = "needs the patches that .ci/seeded-bugs applies"]
fn finds_a_request_that_starves_behind_pooled_claims() {
    let expected = |it: &Violation| matches!(it, Violation::Wait(..));
    assert!(is_found(
        ledger(LedgerBug::WaitNotRecalled),
        Focus::Pools,
        expected
    ));
}

#[test]
#[ignore = "needs the patches that .ci/seeded-bugs applies"]
fn finds_allotments_that_are_never_marked() {
    let expected = |it: &Violation| matches!(it, Violation::Throughput(..));
    assert!(is_found(
        ledger(LedgerBug::AllotmentsNotMarked),
        Focus::Sharing,
        expected
    ));
}

#[test]
#[ignore = "needs the patches that .ci/seeded-bugs applies"]
fn finds_a_take_that_waits_for_all_of_its_debt() {
    let expected = |it: &Violation| matches!(it, Violation::Progress(_) | Violation::Wait(..));
    assert!(is_found(
        ledger(LedgerBug::TakeNotSized),
        Focus::Debt,
        expected
    ));
}

#[test]
#[ignore = "needs the patches that .ci/seeded-bugs applies"]
fn finds_a_back_off_that_suspends_nothing() {
    let expected = |it: &Violation| matches!(it, Violation::BackOff(..));
    assert!(is_found(
        ledger(LedgerBug::BackOffIgnored),
        Focus::BackOff,
        expected
    ));
}

#[test]
#[ignore = "needs the patches that .ci/seeded-bugs applies"]
fn finds_an_allotment_that_waits_for_a_share() {
    let expected = |it: &Violation| matches!(it, Violation::Throughput(..));
    assert!(is_found(
        ledger(LedgerBug::AllotmentWaitsForShare),
        Focus::Sharing,
        expected
    ));
}

#[test]
#[ignore = "needs the patches that .ci/seeded-bugs applies"]
fn finds_a_limit_that_is_two_to_the_client() {
    let expected = |it: &Violation| matches!(it, Violation::BackOff(..));
    assert!(is_found(
        client(SeededBug::KeysNotResolved),
        Focus::BackOff,
        expected
    ));
}

#[test]
#[ignore = "needs the patches that .ci/seeded-bugs applies"]
fn finds_debt_that_is_never_charged() {
    let expected = |it: &Violation| matches!(it, Violation::Debt(..));
    assert!(is_found(
        client(SeededBug::DebtDropped),
        Focus::Debt,
        expected
    ));
}

#[test]
#[ignore = "needs the patches that .ci/seeded-bugs applies"]
fn finds_a_call_that_overtakes_its_own_back_off() {
    let expected = |it: &Violation| matches!(it, Violation::BackOff(..));
    assert!(is_found(
        client(SeededBug::BackOffNotLocal),
        Focus::BackOff,
        expected
    ));
}

#[test]
#[ignore = "needs the patches that .ci/seeded-bugs applies"]
fn finds_light_clients_that_retain_their_allotments() {
    let expected = |it: &Violation| matches!(it, Violation::Throughput(..));
    assert!(is_found(
        client(SeededBug::UnderusedAllotmentRetained),
        Focus::Sharing,
        expected
    ));
}

#[test]
#[ignore = "needs the patches that .ci/seeded-bugs applies"]
fn finds_a_request_that_starves_in_its_process() {
    let expected = |it: &Violation| matches!(it, Violation::Wait(..));
    assert!(is_found(
        client(SeededBug::LaterClaimsCountAsAhead),
        Focus::Crowd,
        expected
    ));
}

#[test]
#[ignore = "needs the patches that .ci/seeded-bugs applies"]
fn finds_a_try_that_overtakes_its_own_release() {
    let expected = |it: &Violation| matches!(it, Violation::FalseError(..));
    assert!(is_found(
        client(SeededBug::TryOnceOvertakesRelease),
        Focus::Tries,
        expected
    ));
}

#[test]
#[ignore = "needs the patches that .ci/seeded-bugs applies"]
fn finds_a_claim_leaked_by_each_try_once_request() {
    let expected = |it: &Violation| matches!(it, Violation::Claims(..));
    assert!(is_found(
        client(SeededBug::EndedClaimRetained),
        Focus::Tries,
        expected
    ));
}

#[test]
#[ignore = "needs the patches that .ci/seeded-bugs applies"]
fn finds_a_takeover_that_never_finishes() {
    let expected = |it: &Violation| matches!(it, Violation::Progress(_));
    assert!(is_found(
        client(SeededBug::TakeoverCannotFinish),
        Focus::Restart,
        expected
    ));
}

#[test]
#[ignore = "needs the patches that .ci/seeded-bugs applies"]
fn finds_a_burst_after_a_network_stall() {
    let expected = |it: &Violation| matches!(it, Violation::Rate(..));
    assert!(is_found(
        client(SeededBug::TransitTimeIgnored),
        Focus::Stall,
        expected
    ));
}
