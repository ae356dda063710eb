//! Tests the wording of explanations.

use jiff::Timestamp;

use super::*;
use crate::data::HeldBy;
use crate::store::name_status::tests::named;

/// Explains a wait for limits without slot names.
fn detail(waited: Duration, limits: &[LimitStatus], reported: Option<&StatusMessage>) -> String {
    super::detail(silent_for(waited), limits, &[], reported, &[])
}

fn silent_for(duration: Duration) -> ControllerWait {
    ControllerWait {
        duration,
        has_recent_report: false,
    }
}

fn holder(number: u32) -> HeldBy {
    HeldBy {
        who: format!("pod p{number}"),
        ..HeldBy::default()
    }
}

const SHORT_WAIT: Duration = Duration::from_secs(1);

fn limit(found: Found) -> LimitStatus {
    LimitStatus {
        what: "limit api".to_owned(),
        found: Some(found),
        missing: false,
    }
}

#[test]
fn repeated_figures_of_a_status_are_marked_as_possibly_outdated() {
    let unread = [LimitStatus {
        found: None,
        ..limit(Found::default())
    }];
    for (reason, seconds, is_marked) in [
        (Reason::WaitingForSlots, 3, false),
        (Reason::WaitingForSlots, 60, true),
        (Reason::LimitPaused, 60, false),
    ] {
        let status = StatusMessage {
            reason,
            message: "the controller's message".to_owned(),
            ahead: None,
            limit: None,
        };
        let text = detail(Duration::from_secs(seconds), &unread, Some(&status));
        assert!(text.starts_with("the controller's message"), "{text}");
        assert_eq!(text.contains("may be outdated"), is_marked, "{text}");
    }
}

#[test]
fn message_lists_refilling_and_held_slots() {
    let mut rated = Found {
        slots: Some(10),
        coming_back: 10,
        waiting: 1,
        ..Found::default()
    };
    assert_eq!(
        detail(SHORT_WAIT, &[limit(rated.clone())], None),
        "limit api: 10 of 10 slots are used and refilling, 1 waiting"
    );
    rated.held = 1;
    rated.coming_back = 9;
    rated.holders.push(HeldBy {
        who: "claim c".to_owned(),
        claim: Some("c".to_owned()),
        holder: "run 7".to_owned(),
    });
    assert_eq!(
        detail(SHORT_WAIT, &[limit(rated)], None),
        "limit api: 10 of 10 slots are used and refilling, held by claim c (run 7), 1 waiting"
    );
}

#[test]
fn message_explains_why_a_request_is_blocked() {
    let full = limit(Found {
        slots: Some(7),
        held: 7,
        waiting: 2,
        holders: (1..=7).map(holder).collect(),
        ..Found::default()
    });
    let missing = LimitStatus {
        what: "lock deploy".to_owned(),
        missing: true,
        ..LimitStatus::default()
    };
    assert_eq!(
        detail(SHORT_WAIT, &[full, missing], None),
        "limit api: 7 of 7 slots are held by pod p1, pod p2, pod p3, pod p4, pod p5 and 2 more, 2 waiting; \
         lock deploy does not exist"
    );
    assert_eq!(
        detail(SHORT_WAIT, &[], None),
        "failed to read what is blocking the request"
    );
    let paused = limit(Found {
        idle: "is paused".to_owned(),
        slots: Some(3),
        held: 2,
        waiting: 1,
        ..Found::default()
    });
    let paused = [paused];
    assert_eq!(detail(SHORT_WAIT, &paused, None), "limit api is paused");

    let reported = StatusMessage {
        reason: Reason::LimitPaused,
        message: r#"limit api is paused ("backup")"#.to_owned(),
        ahead: None,
        limit: None,
    };
    assert_eq!(
        detail(SHORT_WAIT, &paused, Some(&reported)),
        reported.message
    );
}

#[test]
fn brief_form_names_holders_by_description() {
    let claim = |name: &str, description: &str| HeldBy {
        who: format!("claim {name}"),
        claim: Some(name.to_owned()),
        holder: description.to_owned(),
    };
    let mut statuses = [limit(Found {
        slots: Some(3),
        held: 3,
        holders: vec![claim("a", ""), claim("b", "release 1.4 (beta)"), holder(1)],
        ..Found::default()
    })];
    abbreviate(&mut statuses);
    assert_eq!(
        detail(SHORT_WAIT, &statuses, None),
        "limit api: 3 of 3 slots are held by claim a, release 1.4 (beta), pod p1"
    );
}

#[test]
fn hold_is_listed_with_its_end_time() {
    let hold = HeldBy {
        who: "claim hold-1".to_owned(),
        claim: Some("hold-1".to_owned()),
        holder: "demo".to_owned(),
    };
    let state = State {
        errors: Vec::new(),
        limits: vec![limit(Found {
            held: 1,
            holders: vec![hold],
            ..Found::default()
        })],
        names: Vec::new(),
        hold_ends: [("hold-1".to_owned(), Timestamp::UNIX_EPOCH)].into(),
    };
    assert_eq!(
        detail(SHORT_WAIT, &state.displayed(), None),
        "limit api: held by claim hold-1 (demo until 1970-01-01T00:00:00Z)"
    );
}

#[test]
fn controller_message_is_kept_with_the_holders_of_the_blamed_limit() {
    let held = |what: &str, slots, number| LimitStatus {
        what: what.to_owned(),
        ..limit(Found {
            slots,
            held: 1,
            holders: vec![holder(number)],
            ..Found::default()
        })
    };
    let requested = [
        held("limit api", Some(1), 1),
        held("lock api", None, 2),
        held("limit own/db", Some(9), 3),
    ];
    for (kind, key, expected) in [
        (
            GrantedKind::ConcurrencyLimit,
            "api",
            "cause; now held by pod p1",
        ),
        (GrantedKind::Lock, "api", "cause; now held by pod p2"),
        (
            GrantedKind::ConcurrencyLimit,
            "db",
            "cause; now held by pod p3",
        ),
        (GrantedKind::ConcurrencyLimit, "unread", "cause"),
    ] {
        let reported = StatusMessage {
            reason: Reason::SlotsReserved,
            message: "cause".to_owned(),
            ahead: None,
            limit: Some(LimitReference {
                kind,
                namespace: "own".to_owned(),
                key: key.to_owned(),
                other_kind_exists: None,
            }),
        };
        assert_eq!(detail(SHORT_WAIT, &requested, Some(&reported)), expected);
    }
}

#[test]
fn unreadable_limit_is_reported_only_without_a_timely_report() {
    let hidden = LimitStatus {
        what: "limit own/api".to_owned(),
        ..LimitStatus::default()
    };
    assert_eq!(
        detail(SHORT_WAIT, std::slice::from_ref(&hidden), None),
        "limit own/api: not granted yet"
    );
    assert_eq!(
        detail(COUNTED_WITHIN, &[hidden], None),
        "permission denied reading limit own/api, and the controller has not reported a reason yet"
    );
}

#[test]
fn limit_with_a_paused_name_is_not_reported_as_free() {
    let spec = named(2, &[("1", "disk full")]);
    let names = [NameStatus::new(&spec, sluice_core::NAMES_SCHEMA, false)];
    let unused = [limit(Found {
        slots: Some(2),
        ..Found::default()
    })];
    assert_eq!(
        super::detail(silent_for(GRANTED_WITHIN), &unused, &names, None, &[]),
        r#"limit api: 0 of 2 slots are held, paused: 1 ("disk full")"#
    );
    // A running controller would have counted the request by now.
    assert!(
        super::detail(silent_for(COUNTED_WITHIN), &unused, &names, None, &[])
            .ends_with(NO_CONTROLLER)
    );
}

#[test]
fn any_sign_of_a_controller_prevents_that_report() {
    let minute = Duration::from_secs(60);
    let shared = || limit(Found::default());
    let blocking = limit(Found {
        waiting: 1,
        ..Found::default()
    });
    let unread = LimitStatus {
        found: None,
        ..shared()
    };
    let reported = StatusMessage {
        reason: Reason::WaitingForSlots,
        message: String::new(),
        ahead: None,
        limit: None,
    };
    let full = limit(Found {
        held: 1,
        ..Found::default()
    });
    let responding = ControllerWait {
        duration: minute,
        has_recent_report: true,
    };

    assert!(detail(minute, &[shared(), shared()], None).contains(NO_CONTROLLER));
    for text in [
        detail(minute, &[shared(), blocking], None),
        detail(minute, &[shared(), unread], None),
        detail(minute, &[full], Some(&reported)),
        super::detail(responding, &[shared()], &[], None, &[]),
    ] {
        assert!(!text.contains(NO_CONTROLLER), "{text}");
    }
}

#[test]
fn uncounted_request_reports_a_missing_controller() {
    let seconds = Duration::from_secs;
    let reports_no_controller = |waited: u64, found: Found| {
        detail(seconds(waited), &[limit(found)], None).contains("no controller is responding")
    };
    let free = Found::default();
    assert!(!reports_no_controller(2, free.clone()) && reports_no_controller(3, free.clone()));
    let full = Found {
        slots: Some(1),
        held: 1,
        ..Found::default()
    };
    assert!(!reports_no_controller(9, full.clone()) && reports_no_controller(10, full.clone()));
    let counted = Found { waiting: 1, ..full };
    assert!(!reports_no_controller(600, counted));
    let paused = Found {
        idle: "is paused".to_owned(),
        ..free
    };
    assert!(!reports_no_controller(9, paused));
}

#[test]
fn workers_and_locks_have_the_names_that_the_caller_used() {
    let lock = OnDemandLock::new("feature/ABC_12");
    let unread = [
        (false, "ops/gpu:big-co-4322f781".to_owned()),
        (true, lock.key().unwrap()),
    ]
    .map(|(lock, key)| LimitStatus::of(&Wanted { lock, key }));
    assert_eq!(
        super::detail(silent_for(SHORT_WAIT), &unread, &[], None, &[lock]),
        r#"limit ops/gpu:big_co: not granted yet; lock "feature/ABC_12": not granted yet"#
    );
}
