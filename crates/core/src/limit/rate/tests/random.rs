//! Randomized tests that no interval contains more takes than the limit allows.

use super::*;
use crate::testing::server::Change;

/// The tick and slot count of every granted take.
pub(super) struct TakeLog {
    pub(super) read: usize,
    pub(super) takes: Vec<(u64, u64)>,
}

impl TakeLog {
    pub(super) fn read(&mut self, harness: &Harness) {
        for entry in &harness.server.log[self.read..] {
            let Change::Pod {
                now: Some(now),
                before: Some(before),
            } = &entry.change
            else {
                continue;
            };
            let Ok(wants) = &now.parsed else {
                continue;
            };
            if now.granted.is_some() && before.granted.is_none() && now.claim.is_none() {
                let rates = wants.mentions.iter().filter(|it| it.amount.is_rate());
                let slots = rates.map(|it| it.amount.slots()).sum();
                self.takes.push((harness.tick, slots));
            }
        }
        self.read = harness.server.log.len();
    }

    /// Checks that no interval contains more takes than the capacity plus the refill during that
    /// interval.
    pub(super) fn check(&self, capacity: u64, rate: Decay) -> Result<(), String> {
        for (first, (from, _)) in self.takes.iter().enumerate() {
            let mut sum = 0;
            for (to, slots) in &self.takes[first..] {
                sum += slots;
                let refilled = u64::from(rate.slots) * (to - from);
                if sum * rate.period.0 > capacity * rate.period.0 + refilled {
                    return Err(format!(
                        "{sum} slots granted from {from} to {to}, but only {capacity} slots and {refilled} parts fit"
                    ));
                }
            }
        }
        Ok(())
    }
}

#[test]
fn random_faults_never_exceed_the_rate() {
    assert_rate_under_faults(4, 33);
}

/// More than `minimum` takes must be granted.
fn assert_rate_under_faults(seeds: u64, minimum: usize) {
    let mut total_granted = 0;
    for seed in 1..=seeds {
        let mut rng = Rng::new(seed);
        let capacity = 2 + rng.roll(8);
        let rate = decay(1 + u32::try_from(rng.roll(7)).unwrap(), 1 + rng.roll(5));
        let controllers = 1 + (seed % 2) as usize;
        let mut harness = Harness::new(seed, 10, controllers);
        harness
            .server
            .create_limit(limit("api"), rated(capacity, rate));
        harness.server.create_limit(limit("gpu"), limit_spec(2));
        let mut log = TakeLog {
            read: 0,
            takes: Vec::new(),
        };
        let mut pods = 0;
        for step in 0..1_200 {
            if step < 800 && rng.one_in(12) {
                pods += 1;
                let slots = 1 + rng.roll(capacity.min(3));
                let holds = if rng.one_in(3) { "gpu=1" } else { "" };
                let name = format!("p{pods}");
                let mut view = rate_pod(&name, &format!("api={slots}"), holds);
                view.arrival = harness.server.clock;
                harness.server.put_pod(view);
            }
            if rng.one_in(40) {
                let mut pods = harness.server.pods.values();
                let running = pods.find(|it| it.is_gate_open() && it.node.is_none());
                if let Some(view) = running.cloned() {
                    put_terminated(&mut harness, view);
                }
            }
            if rng.one_in(60)
                && let Some(view) = harness.server.pods.values().find(|it| !it.is_gate_open())
            {
                let uid = view.uid.clone();
                harness.server.delete_pod(&uid);
            }
            if rng.one_in(200) {
                harness.crash(rng.roll(controllers as u64) as usize);
            }
            if rng.one_in(5) || !harness.step() {
                harness.advance_ms(1 + rng.roll(300));
            }
            log.read(&harness);
        }
        log.check(capacity, rate)
            .unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
        total_granted += log.takes.len();
        // Eventually no request is waiting, and no take remains in the status as a lease.
        harness.faults = 0;
        for _ in 0..60 {
            let runs = |it: &&RequestView| it.is_gate_open() && it.progress.phase == PodPhase::Live;
            let running: Vec<_> = harness.server.pods.values().filter(runs).cloned().collect();
            for view in running {
                terminate(&mut harness, view.name.as_str());
            }
            harness.settle_seconds(10);
        }
        let waiting = harness.server.pods.values().filter(|it| !it.is_gate_open());
        let names: Vec<_> = waiting.map(|it| it.name.clone()).collect();
        assert!(
            names.is_empty(),
            "seed {seed}: {names:?} still waiting\n{}",
            harness.server.format_log(20)
        );
        assert_eq!(status(&harness).slots(), 0, "seed {seed}");
    }
    assert!(
        total_granted > minimum,
        "only {total_granted} takes were granted"
    );
}

mod long {
    use super::*;

    #[test]
    #[ignore = "is slow; .ci/long runs it"]
    fn random_faults_never_exceed_the_rate_with_all_seeds() {
        assert_rate_under_faults(60, 500);
    }
}
