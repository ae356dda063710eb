//! Records the intervals in which each holder considered its lease valid, and checks that their
//! slots never add up to more than the limit.

use std::sync::{Arc, Mutex};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use sluice::client::Loss;
use sluice_checker as judge;
use tokio::task::JoinHandle;

/// One belief: for which claim, how many slots, from when, until when.
#[derive(Clone, Debug)]
struct HoldInterval {
    /// UID of its claim.
    claim: String,
    slots: u32,
    from: Instant,
    from_micros: i64,
    until: Option<(Instant, i64)>,
}

/// Microseconds since 1970, by the clock that the server stamps with as well.
fn micros() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    i64::try_from(since.as_micros()).unwrap()
}

/// All beliefs of a test.
#[derive(Clone, Debug, Default)]
pub(super) struct HolderLog(Arc<Mutex<Vec<HoldInterval>>>);

impl HolderLog {
    /// Begins a belief, when a caller has got the slots of a claim; returns its index.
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

    /// Ends a belief, when its holder is about to release the slots or knows that it has lost them.
    pub(super) fn end(&self, index: usize) {
        self.0.lock().unwrap()[index].until = Some((Instant::now(), micros()));
    }

    /// Ends a belief when its holder hears that it has lost its slots; returns the loss.
    pub(super) fn end_with(
        &self,
        index: usize,
        lost: impl Future<Output = Loss> + Send + 'static,
    ) -> JoinHandle<Loss> {
        let beliefs = self.clone();
        tokio::spawn(async move {
            let loss = lost.await;
            beliefs.end(index);
            loss
        })
    }

    /// Fails if at any time more slots were believed to be held than there are. The sum grows only when a belief begins, so
    /// only those times are checked. Returns the highest number of beliefs at a time.
    pub(super) fn check(&self, slots: u32) -> usize {
        let all = self.0.lock().unwrap().clone();
        let mut most = 0;
        for begun in &all {
            let at = begun.from;
            let believing =
                |it: &&HoldInterval| it.from <= at && it.until.is_none_or(|(until, _)| until > at);
            let believers: Vec<&HoldInterval> = all.iter().filter(believing).collect();
            let sum: u32 = believers.iter().map(|it| it.slots).sum();
            assert!(
                sum <= slots,
                "{sum} of {slots} slots believed: {believers:#?}"
            );
            most = most.max(believers.len());
        }
        most
    }

    /// The beliefs in the form that `Fixture::finish_with` takes. A belief that has not ended ends now.
    pub(super) fn for_history(&self) -> Vec<judge::HolderInterval> {
        let all = self.0.lock().unwrap();
        let belief = |it: &HoldInterval| judge::HolderInterval {
            claim: it.claim.clone(),
            from_micros: it.from_micros,
            until_micros: it.until.map_or_else(micros, |(_, until)| until),
        };
        all.iter().map(belief).collect()
    }
}

#[test]
fn more_beliefs_than_slots_are_noticed() {
    let beliefs = HolderLog::default();
    let first = beliefs.begin("a", 1);
    let second = beliefs.begin("b", 1);
    beliefs.end(first);
    let third = beliefs.begin("c", 1);
    assert_eq!(beliefs.check(2), 2);
    beliefs.begin("d", 1);
    beliefs.end(second);
    beliefs.end(third);
    assert!(std::panic::catch_unwind(|| beliefs.check(2)).is_err());
}
