//! Tests the reconstruction of intervals and the output, with complete and incomplete logs.

use std::collections::BTreeSet;
use std::time::Instant;

use jiff::tz::TimeZone;
use serde_json::{Value, json};

use super::fixtures::{Term, read, read_bytes, rfc3339, time};
use super::log::{End, History};
use super::render::{render, rotations};
use super::selection::Selection;
use super::view::{Period, View};
use crate::cli::args::target;

pub(super) fn text(lines: &[String], period: Period) -> String {
    render(&View::new(&read(lines), period, None), &TimeZone::UTC)
}

pub(super) fn json(lines: &[String], period: Period) -> Value {
    serde_json::to_value(View::new(&read(lines), period, None)).unwrap()
}

/// `export` holds two slots from 00:01:00 to 00:10:00, and `load` one from 00:04:00 onwards.
fn sample_log() -> Vec<String> {
    let mut term = Term::new("a", 0, 0);
    term.lease(60, "granted", "export", 2, 60);
    term.lease(240, "granted", "load", 1, 240);
    term.lease(600, "released", "export", 2, 60);
    term.log(660, json!({"event": "alive"}));
    term.lines
}

#[test]
fn complete_log_gives_holders_coverage_and_summary() {
    let expected = "\
HOLDER       SLOTS   WAITED   FROM       UNTIL
job/export   2       20s      00:01:00   00:10:00
job/load     1       10s      00:04:00   after 00:11:00

The input covers 2026-12-26 00:00:00 UTC to 2026-12-26 00:11:00 UTC.

LIMIT     PEAK     AT-CAPACITY   COVERED   GRANTS   GAVE-UP   MEDIAN-WAIT   LONGEST-WAIT
team/db   3 of 3   6m            11m       2        0         15s           20s
";
    assert_eq!(text(&sample_log(), Period::Range(None, None)), expected);
    assert!(text(&sample_log(), Period::At(time(30))).contains("not held: team/db"));
    let since = json(&sample_log(), Period::Range(Some(time(601)), None));
    assert_eq!(since["items"].as_array().unwrap().len(), 1);
    let summary = &since["limits"][0];
    assert_eq!(
        [
            &summary["peak"],
            &summary["coveredSeconds"],
            &summary["grants"]
        ],
        [1, 59, 0]
    );
}

#[test]
fn gap_is_never_presented_as_not_held() {
    let without = |missing: &[usize]| -> Vec<String> {
        let lines = sample_log().into_iter().enumerate();
        lines
            .filter(|it| !missing.contains(&it.0))
            .map(|it| it.1)
            .collect()
    };
    for (lines, at, expected) in [
        (sample_log(), 700, "the use of team/db is unknown"),
        (without(&[0]), 30, "the use of team/db is unknown"),
        (
            without(&[1]),
            30,
            "00:00:00 UTC to 2026-12-26 00:04:00 UTC (1 line missing)",
        ),
        (
            without(&[0, 1, 2]),
            630,
            "had holders that the input does not identify",
        ),
        (without(&[3]), 630, "may have finished earlier"),
        (without(&[1, 2, 3]), 300, "may have held it throughout"),
    ] {
        let text = text(&lines, Period::At(time(at)));
        assert!(
            text.contains(expected) && !text.contains("not held"),
            "{text}"
        );
    }
    assert!(
        text(&without(&[0, 1, 2]), Period::Range(None, None)).contains("Holders may be missing")
    );
}

#[test]
fn new_leader_identifies_the_holders_that_it_inherits() {
    let mut term = Term::new("b", 100, 2);
    term.lease(101, "held", "export", 2, 10);
    term.log(160, json!({"event": "alive"}));
    let view = json(&term.lines, Period::At(time(130)));
    assert_eq!(view["items"][0]["from"], rfc3339(10));
    let summary = &view["limits"][0];
    assert_eq!([&summary["inUse"], &summary["unattributed"]], [2, 0]);
}

#[test]
fn summary_uses_the_capacity_at_the_time() {
    let mut term = Term::new("a", 0, 0);
    term.lease(10, "granted", "export", 2, 10);
    term.paused = 1;
    term.lease(20, "held", "export", 2, 10);
    term.lease(50, "released", "export", 2, 10);
    (term.capacity, term.paused) = (1, 0);
    term.lease(60, "granted", "load", 1, 60);
    term.lease(65, "released", "load", 1, 60);
    let summary = |until: Option<u64>| {
        let view = json(&term.lines, Period::Range(None, until.map(time)));
        let fields = [
            "peak",
            "peakCapacity",
            "capacity",
            "atCapacitySeconds",
            "grants",
        ];
        fields.map(|field| view["limits"][0][field].as_u64().unwrap())
    };
    assert_eq!(summary(None), [2, 3, 1, 35, 2]);
    assert_eq!(summary(Some(30)), [2, 3, 3, 10, 1]);
}

#[test]
fn rotated_log_is_reported() {
    let note = |lines: &[String]| rotations(&read(lines).coverage, &TimeZone::UTC);
    assert_eq!(note(&sample_log()), None);
    let note = note(&sample_log()[2..]).unwrap();
    assert!(
        note.contains("lacks 2 lines before 2026-12-26 00:04:00"),
        "{note}"
    );
}

#[test]
fn leader_log_silence_is_a_coverage_gap() {
    let mut term = Term::new("a", 0, 1);
    term.lease(10, "released", "export", 1, 0);
    term.log(600, json!({"event": "alive"}));
    let text = text(&term.lines, Period::At(time(300)));
    assert!(
        text.contains("is unknown") && text.contains("(no leader's log)"),
        "{text}"
    );
}

#[test]
fn adoption_continues_lease_until_last_release() {
    let (mut old, mut new) = (Term::new("a", 0, 0), Term::new("b", 100, 0));
    old.lease(10, "granted", "export", 2, 10);
    old.log(
        20,
        json!({"event": "deleted", "kind": "limit", "limit": "team/db"}),
    );
    let row = &json(&old.lines, Period::Range(None, None))["items"][0];
    assert_eq!([&row["until"], &row["cause"]], [&rfc3339(20), "deleted"]);
    old.lease(30, "adopted", "export", 2, 30);
    old.lease(40, "released", "export", 2, 30);
    new.in_use = 2;
    new.lease(110, "released", "export", 2, 30);
    let view = json(&[new.lines, old.lines].concat(), Period::Range(None, None));
    let [row] = view["items"].as_array().unwrap().as_slice() else {
        panic!("{view}");
    };
    assert_eq!([&row["from"], &row["until"]], [&rfc3339(10), &rfc3339(110)]);
    let gap = json!({"from": rfc3339(40), "until": rfc3339(100), "missingLines": null});
    assert_eq!(view["coverage"]["gaps"], json!([gap]));
}

#[test]
fn name_selects_its_hashed_lock_and_the_lock_with_that_key() {
    let hashed = |name| crate::cli::args::lock_name::hashed(name, "a").unwrap();
    let reference = target::parse("lock/feature/login", false, "").unwrap();
    let all = [hashed("feature/login"), hashed("feature/ABC_12"), reference];
    for (key, namespace, expected) in [
        ("lock/feature/login", None, [true, false, true]),
        ("feature/login", Some("a"), [true, false, true]),
        ("lock/feature/login", Some("b"), [false, false, true]),
        ("climit/feature/login", None, [false, false, false]),
        ("lock/feature/ABC_12", None, [false, true, false]),
    ] {
        let selection = Selection::new(Some(key), false, namespace).unwrap();
        let selected = all.each_ref().map(|it| selection.contains(it));
        assert_eq!(selected, expected, "{key}");
    }
    assert!(Selection::new(Some("GPU"), false, None).is_err());
}

#[test]
fn keys_and_holders_select_rows() {
    let all = ["a/db", "b/db", "lock/a/db", "a/db:w1", "a/dbx"];
    for (key, namespace, expected) in [
        (Some("db"), None, "a/db b/db lock/a/db a/db:w1"),
        (Some("db"), Some("b"), "b/db"),
        (Some("climit/a/db"), Some("b"), "a/db a/db:w1"),
        (Some("lock/db"), None, "lock/a/db"),
        (Some("db:w1"), None, "a/db:w1"),
        (None, Some("b"), "b/db"),
    ] {
        let selection = Selection::new(key, false, namespace).unwrap();
        let is_selected = |it: &&str| selection.contains(&target::parse(it, false, "").unwrap());
        let selected: Vec<&str> = all.into_iter().filter(is_selected).collect();
        assert_eq!(selected.join(" "), expected);
    }
    let history = read(&sample_log());
    for (holder, count) in [("Expo", 1), ("job/load", 1), ("team/", 2), ("pod/", 0)] {
        assert_eq!(
            View::new(&history, Period::Range(None, None), Some(holder))
                .items
                .len(),
            count
        );
    }
}

/// A lease that the generator granted: its name, slots, start and end.
type Held = (String, u64, u64, u64);

/// Generates `count` transitions, two seconds apart, with a new leader once in `failover` of them.
fn generate(random: &mut fastrand::Rng, count: u64, failover: u64) -> (Vec<String>, Vec<Held>) {
    let (mut lines, mut leases) = (Vec::new(), Vec::<Held>::new());
    let (mut term, mut open) = (Term::new("first", 0, 0), Vec::new());
    for now in (1..=count).map(|it| it * 2) {
        let slots = random.u64(1..=2);
        if random.u64(..failover) == 0 {
            lines.append(&mut term.lines);
            term = Term::new(&format!("term-{now}"), now, term.in_use);
        } else if term.in_use + slots <= 3 && (open.is_empty() || random.bool()) {
            let name = format!("job-{now}");
            term.lease(now, "granted", &name, slots, now);
            open.push(leases.len());
            leases.push((name, slots, now, u64::MAX));
        } else {
            let lease = &mut leases[open.swap_remove(random.usize(..open.len()))];
            term.lease(now, "released", &lease.0, lease.1, lease.2);
            lease.3 = now;
        }
    }
    lines.append(&mut term.lines);
    (lines, leases)
}

/// Checks every statement about time `at` against the generated leases. Returns whether the use was known.
fn check(history: &History, leases: &[Held], at: u64, seed: u64) -> bool {
    let held = leases.iter().filter(|it| it.2 <= at && at < it.3);
    let actual: BTreeSet<&str> = held.clone().map(|it| it.0.as_str()).collect();
    let view = View::new(history, Period::At(time(at)), None);
    let certain = view.items.iter().filter(|row| row.held_until.0 >= time(at));
    let certain: BTreeSet<&str> = certain.map(|row| row.holder.name).collect();
    assert!(certain.is_subset(&actual), "seed {seed} at {at}");
    let summary = &view.limits[0];
    if let Some(in_use) = summary.in_use {
        assert_eq!(
            in_use,
            held.map(|it| it.1).sum::<u64>(),
            "seed {seed} at {at}"
        );
        assert_eq!(
            summary.unattributed == Some(0),
            certain == actual,
            "seed {seed} at {at}"
        );
    }
    summary.in_use.is_some()
}

#[test]
fn complete_log_gives_exact_holders_in_any_order() {
    for seed in 0..50 {
        let mut random = fastrand::Rng::with_seed(seed);
        let (mut lines, leases) = generate(&mut random, 40, u64::MAX);
        let history = read(&lines);
        assert!(
            (1..80).all(|at| check(&history, &leases, at, seed)),
            "seed {seed}"
        );
        assert_eq!(history.limits[0].intervals.len(), leases.len());
        lines.extend_from_within(random.usize(..lines.len())..);
        random.shuffle(&mut lines);
        assert_eq!(read(&lines), history, "seed {seed}");
    }
}

#[test]
fn lossy_log_never_yields_false_statements() {
    let (mut known, mut unknown) = (0, 0);
    for seed in 0..200 {
        let mut random = fastrand::Rng::with_seed(seed);
        let (mut lines, leases) = generate(&mut random, 60, 15);
        lines.drain(..random.usize(..10));
        lines.retain(|_| random.u8(..6) > 0);
        random.shuffle(&mut lines);
        let history = read(&lines);
        for at in (1..130).step_by(2) {
            if check(&history, &leases, at, seed) {
                known += 1;
            } else {
                unknown += 1;
            }
        }
    }
    assert!(known > 1_000 && unknown > 1_000, "{known} {unknown}");
}

mod long {
    use super::*;

    /// Compares the whole command, from bytes to table, with merely parsing each line as JSON. For
    /// the figures, run it with `--release` and `--nocapture`.
    #[test]
    #[ignore = "is slow; .ci/long runs it"]
    fn million_lines_take_seconds() {
        let (lines, leases) = generate(&mut fastrand::Rng::with_seed(1), 999_999, 100_000);
        let input = lines.join("\n");
        let start = Instant::now();
        assert!(
            lines
                .iter()
                .all(|it| serde_json::from_str::<Value>(it).is_ok())
        );
        let baseline = start.elapsed();
        let start = Instant::now();
        let history = read_bytes(input.as_bytes(), super::super::BUFFER_BYTES)
            .0
            .unwrap();
        let output = render(
            &View::new(&history, Period::Range(None, None), None),
            &TimeZone::UTC,
        );
        let elapsed = start.elapsed();
        assert!(output.lines().count() > leases.len());
        let ratio = elapsed.as_secs_f64() / baseline.as_secs_f64();
        let result = format!(
            "{} lines, {} MB: {elapsed:.1?}, {ratio:.2} times the {baseline:.1?} of serde_json::Value",
            lines.len(),
            input.len() / 1_000_000
        );
        crate::cli::output::print_line(&result).unwrap();
        assert!(ratio < 5.0, "{result}");
    }
}

/// In the JSON log, `export` holds two slots of `db`. In the text log, the next leader grants one to `load`.
#[test]
fn logs_of_earlier_versions_are_read_whole() {
    let root = env!("CARGO_MANIFEST_DIR");
    for commit in ["45e3d8f9", "06be7f7e", "0c84debd"] {
        for (format, holder, slots) in
            [("json", "pod team/export", 2), ("text", "pod team/load", 1)]
        {
            let path = format!("{root}/tests/data/compatibility/{commit}/{format}.log");
            let log = std::fs::read_to_string(&path).unwrap();
            let (history, counts) = read_bytes(log.as_bytes(), 4096);
            let records = log.matches("sluice::history").count() as u64;
            assert_eq!((counts.records, counts.invalid), (records, 0), "{path}");

            let history = history.unwrap();
            let view = View::new(&history, Period::Range(None, None), None);
            let summary = &serde_json::to_value(view).unwrap()["limits"][0];
            assert_eq!(summary.get("gaveUp"), Some(&Value::Null), "{path}");

            let limits = history.limits;
            let db = limits.iter().find(|limit| limit.key.name.as_str() == "db");
            let [interval] = &db.unwrap().intervals[..] else {
                panic!("{path}: {db:?}")
            };
            let lease = &interval.lease;
            assert_eq!((lease.holder.as_str(), lease.slots), (holder, slots));
            assert!(matches!(interval.end, End::Released { .. }), "{path}");
        }
    }
}
