//! Tests for the history's entries about requests that end without a grant.

use super::history::lines;
use crate::testing::claim_helpers::{claim, claim_with_timeout, release};
use crate::testing::harness::Harness;
use crate::testing::helpers::{SUSPENDED, create, harness, terminate};
use crate::testing::pod;
use crate::*;

/// Returns a harness in which `gpu` is full, and `db` is free.
fn full() -> (Harness, Uid) {
    let mut harness = harness(&[("db", 1), ("gpu", 1)]);
    let holder = create(&mut harness, pod("holder", "gpu"));
    lines(&mut harness);
    (harness, holder)
}

fn wanting(mut view: RequestView, edit: impl FnOnce(&mut ParsedRequest)) -> RequestView {
    edit(view.parsed.as_mut().unwrap());
    view
}

fn failing_after(seconds: u64, view: RequestView) -> RequestView {
    wanting(view, |wants| {
        (wants.timeout, wants.fail_on_timeout) = (Some(Span::seconds(seconds)), true);
    })
}

/// Creates a request, and lets it wait.
fn wait(harness: &mut Harness, view: RequestView, seconds: u64) -> Uid {
    let uid = create(harness, view);
    harness.drain();
    harness.settle_seconds(seconds);
    uid
}

#[test]
fn timeout_is_recorded_once_for_the_limit_that_blocked() {
    let job = RequestView {
        job: Some(SUSPENDED),
        ..pod("late", "db, gpu")
    };
    for view in [pod("late", "db, gpu"), claim("late", "db, gpu", 600), job] {
        let (mut harness, _) = full();
        wait(&mut harness, failing_after(10, view), 30);
        assert_eq!(lines(&mut harness), ["Timeout late gpu waited 10"]);
        // The finished object still exists.
        harness.crash(0);
        harness.settle_seconds(600);
        assert_eq!(lines(&mut harness), ["Held holder=1 gpu 1/1 waited 0"]);
    }
}

#[test]
fn lagging_watch_does_not_repeat_a_timeout() {
    let (mut harness, _) = full();
    wait(&mut harness, failing_after(10, pod("late", "gpu")), 9);
    let before = harness.server.log.len();
    harness.settle_seconds(2);
    assert_eq!(lines(&mut harness), ["Timeout late gpu waited 10"]);

    for position in before..harness.server.log.len() {
        let Some(event) = harness.server.log[position].change.watch_event() else {
            continue;
        };
        let now = harness.now();
        harness.controllers[0].ledger.handle(now, event);
        harness.advance_ms(1);
    }
    assert_eq!(lines(&mut harness), [""; 0]);
}

#[test]
fn failover_after_the_timeout_neither_repeats_nor_loses_it() {
    let mut interrupted = 0;
    for steps in 0..12 {
        let (mut harness, _) = full();
        let uid = wait(&mut harness, failing_after(10, pod("late", "db, gpu")), 9);
        harness.advance_ms(1_000);
        for _ in 0..steps {
            harness.step();
        }
        let stored = &harness.server.pods[&uid];
        let has_failed = stored.end() == End::Confirmed;
        interrupted += usize::from(stored.attempt == Some(Attempt::TimedOut) && !has_failed);

        let mut entries = std::mem::take(&mut harness.controllers[0].history);
        harness.crash(0);
        harness.settle_seconds(30);
        entries.append(&mut harness.controllers[0].history);
        entries.retain(|it| matches!(it, HistoryEntry::Ungranted(_)));
        match &entries[..] {
            [HistoryEntry::Ungranted(it)] => {
                assert_eq!(
                    (it.cause, &*it.limit.text()),
                    (UngrantedCause::Timeout, "gpu")
                );
            }
            // The crash loses the line of a patch that was in flight.
            [] if has_failed => {}
            _ => panic!("{steps} steps: {entries:?}"),
        }
    }
    assert!(interrupted > 0);
}

#[test]
fn withdrawn_claim_has_timed_out_only_at_its_timeout() {
    for (seconds, expected) in [(5, "Cancelled"), (9, "Timeout")] {
        let (mut harness, _) = full();
        let uid = wait(&mut harness, claim_with_timeout("script", 10), seconds);
        release(&mut harness, &uid);
        let expected = format!("{expected} script gpu waited {seconds}");
        assert_eq!(lines(&mut harness), [expected]);
    }
}

#[test]
fn claim_that_is_denied_at_its_timeout_is_cancelled() {
    let (mut harness, _) = full();
    create(
        &mut harness,
        failing_after(10, claim("large", "gpu=2", 600)),
    );
    // Only a new claim is denied, so the controller must see it late.
    harness.advance_ms(10_500);
    assert_eq!(lines(&mut harness), ["Cancelled large gpu waited 9"]);
}

#[test]
fn deleted_pod_is_cancelled_and_its_wait_spans_a_failover() {
    let (mut harness, _) = full();
    // This timeout only causes an event.
    let view = wanting(pod("a", "gpu"), |wants| {
        wants.timeout = Some(Span::seconds(5))
    });
    let uid = wait(&mut harness, view, 100);
    harness.crash(0);
    lines(&mut harness);
    harness.server.delete_pod(&uid);
    assert_eq!(lines(&mut harness), ["Cancelled a gpu waited 99"]);
}

#[test]
fn superseded_request_is_no_timeout() {
    for view in [pod("old", "gpu"), claim("old", "gpu", 600)] {
        let (mut harness, _) = full();
        let latest = |view| wanting(view, |wants| wants.only_latest = Some("deploy".into()));
        wait(&mut harness, latest(view), 5);
        wait(&mut harness, latest(pod("new", "gpu")), 5);
        assert_eq!(lines(&mut harness), ["Superseded old gpu waited 5"]);
    }
}

#[test]
fn request_that_no_limit_kept_waiting_is_not_recorded() {
    let mut gated = pod("gated", "gpu");
    gated.gates.others = true;
    let mut forbidden = pod("forbidden", "gpu");
    forbidden.namespace = "other".into();
    for (view, seconds) in [(pod("brief", "gpu"), 1), (gated, 60), (forbidden, 60)] {
        let (mut harness, _) = full();
        let uid = wait(&mut harness, view, seconds);
        harness.server.delete_pod(&uid);
        assert_eq!(lines(&mut harness), [""; 0]);
    }
}

/// The client withdraws after each message of its grant in turn.
#[test]
fn request_is_either_granted_or_ungranted() {
    let mut outcomes = std::collections::BTreeSet::new();
    for steps in 0..16 {
        let (mut harness, holder) = full();
        let uid = wait(&mut harness, claim("one", "gpu", 600), 5);
        terminate(&mut harness, &holder);
        for _ in 0..steps {
            harness.step();
        }
        release(&mut harness, &uid);
        harness.settle_seconds(3);
        let lines = lines(&mut harness);
        let own = lines.iter().filter(|it| it.contains(" one"));
        let kinds: Vec<_> = own.filter_map(|it| it.split(' ').next()).collect();
        outcomes.insert(kinds.join(" "));
    }
    assert_eq!(
        Vec::from_iter(outcomes),
        ["Cancelled", "Granted Released(Confirmed)"]
    );
}
