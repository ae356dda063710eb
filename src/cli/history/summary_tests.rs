//! Tests the ungranted requests, and the summary per namespace.

use serde_json::{Value, json};

use super::fixtures::{Term, read, time};
use super::tests::{json, text};
use super::view::{Period, View};

const ALL: Period = Period::Range(None, None);
const HOUR: u64 = 3_600;

/// `vision` holds two slots for the first two hours, and `interns` one from 00:30:00 to the end, at 03:00:00.
fn shared_log() -> Term {
    let mut term = Term::new("a", 0, 0);
    term.namespace = "vision";
    term.lease(0, "granted", "train", 2, 0);
    term.namespace = "interns";
    term.lease(HOUR / 2, "granted", "study", 1, HOUR / 2);
    term.ungranted(HOUR / 2 + 30, "vacuum", "timeout", 600);
    term.ungranted(HOUR / 2 + 40, "typo", "cancelled", 5);
    term.namespace = "vision";
    term.ungranted(HOUR / 2 + 50, "deploy", "superseded", 7);
    term.lease(2 * HOUR, "released", "train", 2, 0);
    term.namespace = "interns";
    term.lease(3 * HOUR, "held", "study", 1, HOUR / 2);
    term
}

fn by_namespace(view: &Value, field: &str) -> Value {
    let namespaces = view["limits"][0]["namespaces"].as_array().unwrap().iter();
    namespaces
        .map(|it| (it["namespace"].as_str().unwrap(), it[field].clone()))
        .collect()
}

#[test]
fn shared_limit_has_its_ungranted_requests_and_a_row_per_namespace() {
    let expected = "\
NAMESPACE   HOLDER      SLOTS   WAITED   FROM       UNTIL
vision      job/train   2       20s      00:00:00   02:00:00
interns     job/study   1       10s      00:30:00   after 03:00:00

NAMESPACE   NOT-GRANTED   WAITED   UNTIL      CAUSE
interns     pod/vacuum    10m      00:30:30   timeout
interns     pod/typo      5s       00:30:40   cancelled
vision      pod/deploy    7s       00:30:50   superseded

The input covers 2026-12-26 00:00:00 UTC to 2026-12-26 03:00:00 UTC.
Cancelled requests include the claims that a client withdrew, for example because its pool no longer needed them.

LIMIT     PEAK     AT-CAPACITY   COVERED   GRANTS   GAVE-UP   CANCELLED   SUPERSEDED   MEDIAN-WAIT   LONGEST-WAIT
team/db   3 of 3   90m           3h        2        1         1           1            15s           10m

NAMESPACE   SLOT-HOURS   GRANTS   GAVE-UP   CANCELLED   SUPERSEDED   MEDIAN-WAIT   LONGEST-WAIT
interns     2.50         1        1         1           0            10s           10m
vision      4.00         1        0         0           1            20s           20s
";
    assert_eq!(text(&shared_log().lines, ALL), expected);
    let interns = json!({
        "namespace": "interns", "slotSeconds": 9_000, "grants": 1, "gaveUp": 1, "cancelled": 1, "superseded": 0,
        "medianWaitSeconds": 10, "longestWaitSeconds": 600,
    });
    assert_eq!(
        json(&shared_log().lines, ALL)["limits"][0]["namespaces"][0],
        interns
    );
}

#[test]
fn slot_time_counts_only_where_it_is_selected_and_covered() {
    let seconds = |lines: &[String], since: u64, until: u64| {
        let period = Period::Range(Some(time(since)), Some(time(until)));
        by_namespace(&json(lines, period), "slotSeconds")
    };
    let mut lines = shared_log().lines;
    assert_eq!(
        seconds(&lines, HOUR, HOUR + 100),
        json!({"interns": 100, "vision": 200})
    );
    assert_eq!(
        seconds(&lines, 2 * HOUR, 9 * HOUR),
        json!({"interns": HOUR})
    );

    // The missing line leaves a gap of 20 s, although both leases certainly spanned it.
    lines.remove(4);
    let expected = json!({"interns": 9_000 - 20, "vision": 4 * HOUR - 40});
    assert_eq!(seconds(&lines, 0, 9 * HOUR), expected);
    // Their later lines name grants from before the input.
    assert_eq!(
        seconds(&lines[4..], 0, 9 * HOUR),
        json!({"interns": 8_950, "vision": 2 * 5_350})
    );
}

#[test]
fn timeout_counts_once_across_leaders_limits_and_repeated_input() {
    let (old, mut new) = (shared_log(), Term::new("b", HOUR, 3));
    new.ungranted(HOUR + 1, "vacuum", "timeout", 2_000);
    let other_limit = new.lines[1].replace("team/db", "team/aa");
    let lines = [new.lines, vec![other_limit], old.lines.clone(), old.lines].concat();
    let view = json(&lines, ALL);
    let [summary] = view["limits"].as_array().unwrap().as_slice() else {
        panic!("{view}");
    };
    assert_eq!(
        [&summary["gaveUp"], &summary["longestWaitSeconds"]],
        [1, 600]
    );
}

#[test]
fn omitted_requests_are_counted_but_not_listed() {
    let mut term = Term::new("a", 0, 0);
    term.ungranted(10, "first", "timeout", 5);
    let omitted = json!({
        "event": "omitted", "kind": "limit", "limit": "team/db", "holder_namespace": "batch", "count": 400,
        "waited_seconds": 9, "cause": "timeout",
    });
    term.log(70, omitted);
    let lines = [term.lines.clone(), term.lines].concat();
    let view = json(&lines, ALL);
    assert_eq!(
        by_namespace(&view, "gaveUp"),
        json!({"batch": 400, "team": 1})
    );
    assert_eq!(view["limits"][0]["longestWaitSeconds"], 9);
    assert_eq!(view["ungranted"].as_array().unwrap().len(), 1);
    assert_eq!(view["coverage"]["gaps"], json!([]));
    assert!(text(&lines, ALL).contains("Counted but not listed: 400 requests"));
}

#[test]
fn period_and_holder_select_ungranted_requests() {
    let history = read(&shared_log().lines);
    for (period, holder, expected) in [
        (Period::At(time(HOUR / 2)), None, "vacuum"),
        (Period::At(time(HOUR / 2 + 44)), None, "deploy"),
        (
            Period::Range(Some(time(HOUR / 2 + 31)), None),
            None,
            "typo deploy",
        ),
        (ALL, Some("interns/"), "vacuum typo"),
    ] {
        let view = View::new(&history, period, holder);
        let names: Vec<_> = view.ungranted.iter().map(|it| it.requester.name).collect();
        assert_eq!(names.join(" "), expected);
    }
}

#[test]
fn count_is_unknown_while_the_period_includes_an_earlier_release() {
    let earlier = Term::new("earlier", 0, 0).lines[0].replace("version", "unknown");
    let lines = [vec![earlier], shared_log().lines].concat();
    let gave_up = |period| json(&lines, period)["limits"][0]["gaveUp"].clone();
    assert_eq!(gave_up(ALL), Value::Null);
    assert!(text(&lines, ALL).contains("an earlier release logged only"));
    assert_eq!(gave_up(Period::Range(Some(time(1)), None)), 1);
}
