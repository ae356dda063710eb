//! Seeded, weighted selection of request and watch faults.

use std::time::Duration;

use fastrand::Rng;

/// One in this many requests has a fault.
const ONE_IN: u32 = 5;
/// The average time between two faults of a watch, in milliseconds.
const WATCH_FAULT_INTERVAL_MILLIS: u64 = 3_000;

/// A fault in a non-watch request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    DelayBefore(Duration),
    DelayAfter(Duration),
    DropBefore,
    DropAfter,
    /// The client gets no response, and the request is forwarded after this delay.
    Late(Duration),
    /// The request is sent twice. The client gets the second response or the first.
    Duplicate {
        second: bool,
    },
    DuplicateLate(Duration),
    Reject(u16),
    /// The response is correct, but its `Date` is two hours ahead or behind.
    WrongDate {
        ahead: bool,
    },
    Truncate,
}

/// A fault of a watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WatchFault {
    End,
    Break,
    Pause(Duration),
    DropEvent,
    Gone,
}

/// Draws the fault for a request, if any.
pub(super) fn of_request(rng: &mut Rng, is_write: bool) -> Option<Fault> {
    if rng.u32(..ONE_IN) > 0 {
        return None;
    }
    // It makes no difference if a read is sent late or twice.
    let most = if is_write { 100 } else { 66 };
    Some(match rng.u32(..most) {
        0..10 => Fault::DelayBefore(millis(rng, 10, 1_500)),
        10..12 => Fault::WrongDate { ahead: rng.bool() },
        12..18 => Fault::DelayAfter(millis(rng, 10, 1_500)),
        18..21 => Fault::DelayBefore(millis(rng, 3_000, 9_000)),
        21..31 => Fault::DropBefore,
        31..44 => Fault::DropAfter,
        44..58 => Fault::Reject(code(rng)),
        58..66 => Fault::Truncate,
        66..78 => Fault::Late(millis(rng, 100, 8_000)),
        78..90 => Fault::Duplicate { second: rng.bool() },
        _ => Fault::DuplicateLate(millis(rng, 100, 8_000)),
    })
}

fn code(rng: &mut Rng) -> u16 {
    // 422 is rarer, because a real server that rejects a write twice will always reject it.
    match rng.u32(..19) {
        0..4 => 409,
        4..7 => 410,
        7 => 422,
        8..11 => 429,
        11..14 => 500,
        14..17 => 503,
        _ => 504,
    }
}

/// Draws the next fault of a watch, and the time until then.
pub(super) fn of_watch(rng: &mut Rng) -> (Duration, WatchFault) {
    let delay = millis(rng, 50, 2 * WATCH_FAULT_INTERVAL_MILLIS);
    let fault = match rng.u32(..100) {
        0..25 => WatchFault::End,
        25..40 => WatchFault::Break,
        40..65 => WatchFault::Pause(millis(rng, 300, 6_000)),
        65..85 => WatchFault::DropEvent,
        _ => WatchFault::Gone,
    };
    (delay, fault)
}

fn millis(rng: &mut Rng, least: u64, most: u64) -> Duration {
    Duration::from_millis(rng.u64(least..=most))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_fault_occurs_and_a_seed_repeats_its_faults() {
        let draw = |seed| {
            let mut rng = Rng::with_seed(seed);
            (0..5_000)
                .map(|_| of_request(&mut rng, true))
                .collect::<Vec<_>>()
        };
        let drawn = draw(7);
        assert_eq!(drawn, draw(7));
        assert_ne!(drawn, draw(8));
        let kinds: BTreeSet<String> = drawn
            .iter()
            .flatten()
            .map(|fault| match fault {
                Fault::Reject(code) => format!("reject {code}"),
                other => format!("{other:?}")
                    .split(['(', ' '])
                    .next()
                    .unwrap()
                    .to_owned(),
            })
            .collect();
        assert_eq!(kinds.len(), 9 + 7, "{kinds:?}");
        let faulted = drawn.iter().flatten().count();
        assert!((800..1_200).contains(&faulted), "{faulted}");
    }

    #[test]
    fn reads_are_never_duplicated_or_late() {
        let mut rng = Rng::with_seed(1);
        for _ in 0..5_000 {
            let fault = of_request(&mut rng, false);
            assert!(!matches!(
                fault,
                Some(Fault::Late(_) | Fault::Duplicate { .. } | Fault::DuplicateLate(_))
            ));
        }
    }
}
