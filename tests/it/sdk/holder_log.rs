//! Records the intervals in which each holder considered its lease valid, and checks that their
//! slots never add up to more than the limit.

use std::sync::{Arc, Mutex};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use sluice::client::Loss;
use sluice_checker as checker;
use tokio::task::JoinHandle;

/// An interval in which a holder considered its lease valid.
#[derive(Clone, Debug)]
struct HoldInterval {
    /// UID of its claim.
    claim: String,
    slots: u32,
    from: Instant,
    from_micros: i64,
    until: Option<(Instant, i64)>,
}

/// Returns microseconds since the Unix epoch, by the same clock that the server uses for timestamps.
fn micros() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    i64::try_from(since.as_micros()).unwrap()
}

/// All hold intervals of a test.
#[derive(Clone, Debug, Default)]
pub(super) struct HolderLog(Arc<Mutex<Vec<HoldInterval>>>);

impl HolderLog {
    /// Starts an interval when a caller has acquired the slots of a claim, and returns its index.
    pub(super) fn begin(&self, claim: &str, slots: u32) -> usize {
        let mut all = self.0.lock().unwrap();
        all.push(HoldInterval {
            claim: claim.to_owned(),
            slots,
            from: Instant::now(),
            from_micros: micros(),
            until: None,
        });
        all.len() - 1
    }

    /// Ends an interval when its holder is about to release the slots or knows that it has lost them.
    pub(super) fn end(&self, index: usize) {
        self.0.lock().unwrap()[index].until = Some((Instant::now(), micros()));
    }

    /// Ends an interval when its holder is notified that it has lost its slots, and returns the loss.
    pub(super) fn end_with(
        &self,
        index: usize,
        lost: impl Future<Output = Loss> + Send + 'static,
    ) -> JoinHandle<Loss> {
        let holder_log = self.clone();
        tokio::spawn(async move {
            let loss = lost.await;
            holder_log.end(index);
            loss
        })
    }

    /// Fails if overlapping intervals ever add up to more than `slots`. The sum grows only when an interval starts, so
    /// only those instants are checked. Returns the peak number of overlapping intervals.
    pub(super) fn check(&self, slots: u32) -> usize {
        let all = self.0.lock().unwrap().clone();
        let mut peak = 0;
        for interval in &all {
            let at = interval.from;
            let is_open =
                |it: &&HoldInterval| it.from <= at && it.until.is_none_or(|(until, _)| until > at);
            let overlapping: Vec<&HoldInterval> = all.iter().filter(is_open).collect();
            let sum: u32 = overlapping.iter().map(|it| it.slots).sum();
            assert!(
                sum <= slots,
                "{sum} of {slots} slots considered held: {overlapping:#?}"
            );
            peak = peak.max(overlapping.len());
        }
        peak
    }

    /// Converts the intervals for `Fixture::finish_with`. Open intervals end now.
    pub(super) fn for_history(&self) -> Vec<checker::HolderInterval> {
        let all = self.0.lock().unwrap();
        let convert = |it: &HoldInterval| checker::HolderInterval {
            claim: it.claim.clone(),
            from_micros: it.from_micros,
            until_micros: it.until.map_or_else(micros, |(_, until)| until),
        };
        all.iter().map(convert).collect()
    }
}

#[test]
fn overcommitted_intervals_are_detected() {
    let holder_log = HolderLog::default();
    let first = holder_log.begin("a", 1);
    let second = holder_log.begin("b", 1);
    holder_log.end(first);
    let third = holder_log.begin("c", 1);
    assert_eq!(holder_log.check(2), 2);
    holder_log.begin("d", 1);
    holder_log.end(second);
    holder_log.end(third);
    assert!(std::panic::catch_unwind(|| holder_log.check(2)).is_err());
}
