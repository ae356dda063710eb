//! Table-driven tests of [`super::decide`]. Randomized tests are in `history_tests`.

use std::time::Duration;

use super::decide::Reconciler;
use super::*;

const TIMING: Timing = Timing {
    lease_duration: Duration::from_secs(15),
    renew_deadline: Duration::from_secs(10),
    retry_period: Duration::from_secs(2),
};

fn at(milliseconds: u64) -> Instants {
    Instants {
        mono: Mono(Duration::from_millis(milliseconds)),
        wall_micros: 7,
    }
}

fn mono(milliseconds: u64) -> Mono {
    at(milliseconds).mono
}

fn lease(version: u128, holder: &str, epoch: u64) -> LeaseObject {
    LeaseObject {
        version,
        record: Record {
            holder: holder.to_owned(),
            duration_seconds: 15,
            acquired_micros: 7,
            renewed_micros: 7,
            transitions: 0,
            epoch,
        },
        rest: serde_json::Value::Null,
    }
}

/// Returns a synced candidate `a` whose initial read returned `found`.
fn candidate(found: Option<LeaseObject>) -> State {
    let mut state = State::new("a".to_owned(), TIMING);
    state.on_caches_synced();
    state.on_response(mono(0), mono(0), Answer::Found(found));
    state
}

/// Returns candidate `a` as the leader, holding version 5 of the Lease from an attempt started at
/// time 0.
fn leader() -> State {
    let mut state = candidate(None);
    state.on_response(mono(0), mono(100), Answer::Written(lease(5, "a", 1)));
    state
}

fn summary(step: &Step) -> String {
    match step {
        Step::Wait(None) => "wait".to_owned(),
        Step::Wait(Some(Mono(until))) => format!("wait until {}", until.as_millis()),
        Step::Read => "read".to_owned(),
        Step::Create(record) => format!("create {} epoch {}", record.holder, record.epoch),
        Step::Write(base, record) => format!(
            "write {} on {}: epoch {} transitions {}",
            if record.holder.is_empty() {
                "none"
            } else {
                &record.holder
            },
            base.version,
            record.epoch,
            record.transitions
        ),
        Step::StandDown(loss) => format!("stand down: {loss:?}"),
    }
}

/// Completes a read that finds version 3 of the Lease, which `b` holds.
fn read_unchanged(state: &mut State, started: u64, now: u64) {
    let found = Answer::Found(Some(lease(3, "b", 4)));
    state.on_response(mono(started), mono(now), found);
}

/// A mutation applied to the state before deciding.
type Change = fn(&mut State);

#[test]
fn decides_next_step_for_each_state() {
    let unread = || {
        let mut state = State::new("a".to_owned(), TIMING);
        state.on_caches_synced();
        state
    };
    let free = |version| candidate(Some(lease(version, "", 4)));
    let held = || candidate(Some(lease(3, "b", 4)));
    let nothing: Change = |_| {};
    let cases: Vec<(&str, State, Change, u64, &str)> = vec![
        ("nothing is known", unread(), nothing, 0, "read"),
        (
            "a read failed",
            unread(),
            |it| it.on_response(mono(0), mono(50), Answer::Failed),
            50,
            "wait until 2000",
        ),
        ("no Lease", candidate(None), nothing, 0, "create a epoch 1"),
        (
            "no Lease, statuses have epochs",
            candidate(None),
            |it| it.need_epoch(6),
            0,
            "create a epoch 6",
        ),
        (
            "released",
            free(3),
            nothing,
            0,
            "write a on 3: epoch 5 transitions 1",
        ),
        (
            "statuses have a higher epoch than the Lease",
            free(3),
            |it| it.need_epoch(9),
            0,
            "write a on 3: epoch 9 transitions 1",
        ),
        ("held", held(), nothing, 0, "wait until 13000"),
        ("held, and silent", held(), nothing, 60_000, "read"),
        (
            "a slow read delays the takeover",
            held(),
            |it| read_unchanged(it, 13_000, 18_000),
            18_000,
            "wait until 25000",
        ),
        (
            "an early read confirms nothing",
            held(),
            |it| read_unchanged(it, 1_000, 2_000),
            14_000,
            "read",
        ),
        (
            "a failed request restarts the wait",
            held(),
            |it| {
                it.on_response(mono(13_000), mono(20_000), Answer::Failed);
                read_unchanged(it, 20_000, 20_000);
            },
            20_000,
            "wait until 33000",
        ),
        (
            "held, but expired",
            held(),
            |it| read_unchanged(it, 13_000, 13_000),
            15_000,
            "write a on 3: epoch 5 transitions 1",
        ),
        (
            "renewed meanwhile",
            held(),
            |it| it.seen(mono(9_000), lease(4, "b", 4)),
            15_000,
            "wait until 22000",
        ),
        (
            "a repeated version is not a renewal",
            held(),
            |it| {
                it.seen(mono(9_000), lease(3, "b", 4));
                read_unchanged(it, 13_000, 13_000);
            },
            15_000,
            "write a on 3: epoch 5 transitions 1",
        ),
        (
            "released meanwhile",
            held(),
            |it| it.seen(mono(9_000), lease(4, "", 4)),
            9_000,
            "write a on 4: epoch 5 transitions 1",
        ),
        (
            "deleted meanwhile: waits for the maximum duration",
            held(),
            |it| {
                it.on_response(mono(9_000), mono(9_000), Answer::Found(None));
            },
            9_000,
            "wait until 39000",
        ),
        (
            "lost the race",
            free(3),
            |it| it.on_response(mono(0), mono(5), Answer::Conflict),
            5,
            "wait until 105",
        ),
        (
            "lost the race, and reads",
            free(3),
            |it| it.on_response(mono(0), mono(5), Answer::Conflict),
            105,
            "read",
        ),
        (
            "an acquisition that was applied but got no response",
            free(3),
            |it| {
                it.on_response(mono(0), mono(5_000), Answer::Failed);
                it.on_response(
                    mono(5_000),
                    mono(5_001),
                    Answer::Found(Some(lease(4, "a", 5))),
                );
            },
            5_001,
            "write a on 4: epoch 6 transitions 0",
        ),
        (
            "an implausible epoch in the Lease",
            candidate(Some(lease(3, "", u64::MAX))),
            nothing,
            0,
            "write a on 3: epoch 1 transitions 1",
        ),
        ("is the leader", leader(), nothing, 100, "wait until 2000"),
        (
            "renews",
            leader(),
            nothing,
            2_000,
            "write a on 5: epoch 1 transitions 0",
        ),
        (
            "cannot renew",
            leader(),
            |it| it.on_response(mono(2_000), mono(7_000), Answer::Failed),
            7_000,
            "read",
        ),
        (
            "cannot renew in time: continues its term",
            leader(),
            |it| {
                it.on_response(mono(2_000), mono(7_000), Answer::Failed);
                it.on_response(
                    mono(7_000),
                    mono(10_500),
                    Answer::Found(Some(lease(5, "a", 1))),
                );
            },
            10_500,
            "write a on 5: epoch 1 transitions 0",
        ),
        (
            "cannot renew in time, and another candidate holds the Lease",
            leader(),
            |it| {
                it.on_response(mono(2_000), mono(7_000), Answer::Failed);
                it.on_response(
                    mono(7_000),
                    mono(16_000),
                    Answer::Found(Some(lease(6, "b", 2))),
                );
            },
            16_000,
            "stand down: Taken(\"b\")",
        ),
        (
            "its reconciler is hung",
            leader(),
            |it| it.set_reconciler(Reconciler::Hung),
            2_000,
            "wait until 4000",
        ),
        (
            "its reconciler is hung, and the Lease is free",
            free(3),
            |it| it.set_reconciler(Reconciler::Hung),
            0,
            "wait until 2000",
        ),
        (
            "its deadline is measured from the start of the attempt",
            leader(),
            |it| {
                it.on_response(mono(2_000), mono(6_900), Answer::Written(lease(6, "a", 1)));
                assert_eq!(it.mandate(), Some((1, mono(12_000))));
            },
            12_000,
            "write a on 6: epoch 1 transitions 0",
        ),
        (
            "another writer touched the Lease",
            leader(),
            |it| it.on_response(mono(2_000), mono(2_005), Answer::Conflict),
            2_105,
            "read",
        ),
        (
            "observes another holder",
            leader(),
            |it| it.seen(mono(500), lease(6, "b", 2)),
            500,
            "stand down: Taken(\"b\")",
        ),
        (
            "an older version is ignored",
            leader(),
            |it| it.seen(mono(500), lease(4, "b", 0)),
            500,
            "wait until 2000",
        ),
        (
            "its Lease was deleted",
            leader(),
            |it| it.on_response(mono(500), mono(500), Answer::Found(None)),
            500,
            "create a epoch 2",
        ),
        (
            "a user cleared the holder",
            leader(),
            |it| it.seen(mono(500), lease(6, "", 1)),
            500,
            "write a on 6: epoch 2 transitions 1",
        ),
        (
            "a restored Lease has a lower epoch",
            leader(),
            |it| {
                it.on_response(mono(500), mono(500), Answer::Found(Some(lease(2, "a", 0))));
            },
            500,
            "write a on 2: epoch 1 transitions 0",
        ),
        (
            "a status has a higher epoch: reads first",
            leader(),
            |it| it.need_epoch(4),
            500,
            "read",
        ),
        (
            "a status has a higher epoch, and it is still the leader",
            leader(),
            |it| {
                it.need_epoch(4);
                it.on_response(mono(500), mono(500), Answer::Found(Some(lease(5, "a", 1))));
            },
            500,
            "write a on 5: epoch 4 transitions 0",
        ),
        (
            "resigns",
            leader(),
            State::leave,
            500,
            "write none on 5: epoch 1 transitions 0",
        ),
        (
            "has resigned",
            leader(),
            |it| {
                it.leave();
                it.on_response(mono(500), mono(505), Answer::Written(lease(6, "", 1)));
            },
            505,
            "stand down: Left",
        ),
        (
            "resigns as a follower",
            held(),
            State::leave,
            500,
            "stand down: Left",
        ),
    ];
    for (case, mut state, change, now, expected) in cases {
        change(&mut state);
        assert_eq!(summary(&decide(at(now), &state)), expected, "{case}");
    }
}

#[test]
fn slow_responses_extend_lease_duration() {
    let renewal = |state: &State, now| match decide(at(now), state) {
        Step::Write(_, record) => record,
        other => panic!("{other:?}"),
    };
    let mut state = leader();
    let mut written = |started, now, record| {
        let lease = LeaseObject {
            record,
            ..lease(6, "a", 1)
        };
        state.on_response(mono(started), mono(now), Answer::Written(lease));
        let record = renewal(&state, now.max(started + 2_000));
        (record, state.mandate().unwrap().1)
    };
    let (slow, _) = written(2_000, 5_000, lease(6, "a", 1).record);
    assert_eq!(slow.duration_seconds, 15 + 3 * 3);
    let (slower, until) = written(5_000, 13_000, slow);
    assert_eq!(slower.duration_seconds, 15 + 15, "the extension is capped");
    assert_eq!(
        until,
        mono(5_000 + 16_000),
        "two thirds of the duration, from the start of the attempt"
    );
    let (fast, until) = written(13_000, 13_010, slower);
    assert_eq!((fast.duration_seconds, until), (15, mono(13_000 + 20_000)));
}

#[test]
fn unsynced_candidate_waits() {
    let mut state = State::new("a".to_owned(), TIMING);
    state.on_response(mono(0), mono(0), Answer::Found(None));
    assert_eq!(decide(at(0), &state), Step::Wait(None));
}

#[test]
fn timings_that_allow_two_leaders_are_rejected() {
    let seconds = Duration::from_secs;
    let timing = |lease, deadline, period| Timing {
        lease_duration: lease,
        renew_deadline: deadline,
        retry_period: period,
    };
    assert!(
        timing(seconds(3), seconds(2), Duration::from_millis(500))
            .checked()
            .is_ok()
    );
    for wrong in [
        timing(seconds(10), seconds(10), seconds(2)),
        timing(seconds(15), seconds(10), seconds(9)),
        timing(seconds(15), seconds(10), seconds(0)),
        timing(
            Duration::from_millis(1500),
            seconds(1),
            Duration::from_millis(100),
        ),
    ] {
        assert!(wrong.checked().is_err(), "{wrong:?}");
    }
}
