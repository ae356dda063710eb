//! Tests what events report about a wait: its holders, their problems and end times, and a timeout.

use crate::testing::claim_helpers::claim;
use crate::testing::harness::Harness;
use crate::testing::helpers::{
    SUSPENDED, create, harness, harness_with_specs, has_terminated, submit,
};
use crate::testing::pod;
use crate::testing::scenario::spec;
use crate::*;

fn events<'a>(harness: &'a Harness, reason: &str) -> Vec<&'a str> {
    let all = harness.events.iter();
    all.filter_map(|it| it.strip_prefix(reason)?.strip_prefix(' '))
        .collect()
}

/// Returns the holders that each `WaitingForSlots` event names.
pub(super) fn named(harness: &Harness) -> Vec<&str> {
    let notes = events(harness, "WaitingForSlots").into_iter();
    let holders = notes.map(|it| it.split_once("; held in this namespace by "));
    holders.map(|it| it.map_or("", |it| it.1)).collect()
}

fn described(name: &str, slots: &str, description: &str) -> RequestView {
    let mut view = claim(name, slots, 3_600);
    view.claim.as_mut().unwrap().description = Some(description.into());
    view
}

pub(super) fn change(harness: &mut Harness, uid: &Uid, change: impl FnOnce(&mut RequestView)) {
    let mut view = harness.server.pods[uid].clone();
    change(&mut view);
    harness.server.put_pod(view);
}

fn failing_after(seconds: u64, mut view: RequestView) -> RequestView {
    if let Ok(wants) = &mut view.parsed {
        (wants.timeout, wants.fail_on_timeout) = (Some(Span::seconds(seconds)), true);
    }
    view
}

#[test]
fn claim_is_named_by_its_escaped_and_truncated_description() {
    let mut harness = harness(&[("gpu", 4)]);
    let long = "é".repeat(100);
    for view in [
        described("claim-a", "gpu=2", "`run` \"7\"\n\u{1b}[2J\u{202e}"),
        described("claim-b", "gpu", &long),
        claim("claim-c", "gpu", 3_600),
        pod("waiter", "gpu"),
    ] {
        create(&mut harness, view);
        harness.settle_seconds(1);
    }
    harness.settle_seconds(2);
    let truncated = "é".repeat(bounds::DESCRIPTION_BYTES_MAX / 2);
    let expected =
        format!(r#""'run' \"7\"\n\u{{1b}}[2J\u{{202e}}" (2), "{truncated}...", claim-c"#);
    assert_eq!(named(&harness), [expected]);
}

#[test]
fn reservation_names_its_claim_without_repeating_the_kind() {
    for (large, expected) in [
        (claim("claim-z6tg", "gpu=2", 60), "claim-z6tg"),
        (claim("import", "gpu=2", 60), "claim import"),
        (described("claim-z6tg", "gpu=2", "demo"), "claim \"demo\""),
    ] {
        let mut harness = harness_with_specs([("gpu", spec("2", &["reserve=0"]))]);
        for view in [pod("holder", "gpu"), large, pod("small", "gpu")] {
            create(&mut harness, view);
            harness.settle_seconds(3);
        }
        let notes = events(&harness, "SlotsReserved");
        let expected = format!("is reserved for {expected}, which requested 2;");
        assert!(notes[0].contains(&expected), "{notes:?}");
    }
}

#[test]
fn nothing_is_reported_about_holders_in_other_namespaces() {
    let mut harness = harness_with_specs([("gpu", spec("2", &["fair"]))]);
    let stuck = create(&mut harness, pod("stuck", "gpu"));
    let mut hold = described("hold", "gpu", "secret");
    hold.claim.as_mut().unwrap().until = Some(harness.server.clock.after(Span::seconds(600)));
    create(&mut harness, hold);
    harness.settle_seconds(1);
    submit(&mut harness, "other", "guest", "gpu");
    harness.settle_seconds(3);
    change(&mut harness, &stuck, |it| {
        it.progress.stall = Some(Stall::NodeLost)
    });
    harness.settle_seconds(30);
    let expected = "limit ns/gpu is full; 2 of 2 slots are held, 0 by this namespace; 0 ahead";
    assert_eq!(events(&harness, "WaitingForSlots"), [expected]);
}

#[test]
fn stuck_holder_is_listed_first_and_each_change_is_reported() {
    let mut harness = harness(&[("gpu", 4)]);
    let [.., last] = ["a", "b", "c", "d"].map(|name| create(&mut harness, pod(name, "gpu")));
    create(&mut harness, pod("waiter", "gpu"));
    harness.settle_seconds(30);
    for stall in [Some(Stall::ImagePull), Some(Stall::NodeLost), None] {
        change(&mut harness, &last, |it| it.progress.stall = stall);
        harness.settle_seconds(30);
    }
    let expected = [
        "a, b, c, 1 more",
        "d (stuck: cannot pull its image), a, b, 1 more; d is stuck: for the fix, run \
         `sluice why climit/gpu -n ns`",
        "d (stuck: its node is not responding), a, b, 1 more; d is stuck: for the fix, run \
         `sluice why climit/gpu -n ns`",
        "a, b, c, 1 more",
    ];
    assert_eq!(named(&harness), expected);
}

#[test]
fn events_about_a_crashing_holder_back_off() {
    let mut harness = harness(&[("gpu", 1)]);
    let holder = create(&mut harness, pod("holder", "gpu"));
    create(&mut harness, pod("waiter", "gpu"));
    for restart in 0..=60 {
        let stall = (restart % 2 == 0).then_some(Stall::CrashLoopBackOff);
        change(&mut harness, &holder, |it| it.progress.stall = stall);
        harness.settle_seconds(10);
    }
    assert!(
        (3..=8).contains(&named(&harness).len()),
        "{:?}",
        harness.events
    );
    harness.settle_seconds(bounds::HOLDER_EVENT_BACKOFF_MAX.0 / 1000 + 10);
    let last = named(&harness).pop();
    assert!(
        last.unwrap()
            .starts_with("holder (stuck: CrashLoopBackOff);")
    );
}

#[test]
fn suspended_job_filling_its_share_is_reported() {
    let mut harness = harness_with_specs([("gpu", spec("2", &["max=1"]))]);
    let mut view = pod("train", "gpu");
    view.job = Some(SUSPENDED);
    let job = create(&mut harness, view);
    harness.settle_seconds(1);
    change(&mut harness, &job, |it| it.job = Some(SUSPENDED));
    create(&mut harness, pod("waiter", "gpu"));
    harness.settle_seconds(3);
    let notes = events(&harness, "NamespaceFull");
    let expected = "; held in this namespace by job/train (stuck: suspended); \
                    train is stuck: for the fix, run `sluice why climit/gpu -n ns`";
    assert!(notes[0].ends_with(expected), "{notes:?}");
}

#[test]
fn wait_event_reports_the_end_and_extension_of_a_hold() {
    const HOUR: Span = Span::seconds(3_600);
    let mut harness = harness(&[("staging", 1)]);
    // 2027-01-15T08:00:00Z.
    let morning = Micros(1_800_000_000_000_000);
    harness.server.clock = morning;
    let mut view = described("hold-7xk2p", "staging", "demo");
    let terms = view.claim.as_mut().unwrap();
    (terms.lease, terms.until) = (Some(bounds::HOLD_LEASE_MAX), Some(morning.after(HOUR)));
    let hold = create(&mut harness, view);
    harness.settle_seconds(1);
    create(&mut harness, pod("waiter", "staging"));
    harness.settle_seconds(3);
    change(&mut harness, &hold, |view| {
        let claim = view.claim.as_mut().unwrap();
        (claim.seq, claim.until) = (1, Some(morning.after(HOUR).after(HOUR)));
    });
    harness.settle_seconds(30);
    let expected = [
        "\"demo\" (hold ends at 2027-01-15T09:00:00Z)",
        "\"demo\" (hold ends at 2027-01-15T10:00:00Z)",
    ];
    assert_eq!(named(&harness), expected);
}

#[test]
fn timed_out_pod_or_job_gets_one_event_with_the_cause() {
    let full = "limit ns/gpu is full; 1 of 1 slots are held, 0 ahead; held in this namespace by \"nightly\"";
    let missing = "limit ns/db does not exist; correct the name if it is wrong; create it if it is new, or run without it (sluice.dev/if-missing: Ignore)";
    for (job, slots, word, cause) in [
        (None, "gpu", "pod", full),
        (None, "db", "pod", missing),
        (Some(SUSPENDED), "gpu", "Job", full),
    ] {
        let mut harness = harness(&[("gpu", 1)]);
        create(&mut harness, described("claim-a", "gpu", "nightly"));
        harness.settle_seconds(1);
        let view = failing_after(
            1,
            RequestView {
                job,
                ..pod("late", slots)
            },
        );
        let late = create(&mut harness, view);
        harness.settle_seconds(30);
        assert!(has_terminated(&harness, &late));
        let expected =
            format!("no slots within 1 s (sluice.dev/timeout); the {word} fails: {cause}");
        assert_eq!(events(&harness, "SlotTimeout"), [expected]);
    }
}

#[test]
fn failure_remains_the_latest_event_while_its_patch_is_pending() {
    let mut harness = harness(&[("gpu", 0)]);
    harness.denied = vec![PatchKind::Fail];
    create(&mut harness, failing_after(1, pod("late", "gpu")));
    harness.settle_seconds(30);

    let latest = events(&harness, "SlotTimeout").pop().unwrap();
    assert!(latest.starts_with("no slots within 1 s"), "{latest}");
}
