//! Randomized tests that no interval contains more takes than the limit allows.

use super::*;
use crate::testing::server::Change;

/// The tick and slot count of every granted take.
pub(super) struct Told {
    pub(super) read: usize,
    pub(super) takes: Vec<(u64, u64)>,
}

impl Told {
    pub(super) fn read(&mut self, world: &World) {
        for entry in &world.server.log[self.read..] {
            let Change::Pod {
                now: Some(now),
                before: Some(before),
            } = &entry.change
            else {
                continue;
            };
            let Ask::Wants(wants) = &now.ask else {
                continue;
            };
            if now.granted.is_some() && before.granted.is_none() && now.claim.is_none() {
                let rates = wants.mentions.iter().filter(|it| it.amount.is_rate());
                let slots = rates.map(|it| it.amount.units()).sum();
                self.takes.push((world.tick, slots));
            }
        }
        self.read = world.server.log.len();
    }

    /// Checks that no interval contains more takes than the capacity plus the refill during that
    /// interval.
    pub(super) fn judge(&self, capacity: u64, rate: Decay) -> Result<(), String> {
        for (first, (from, _)) in self.takes.iter().enumerate() {
            let mut sum = 0;
            for (to, slots) in &self.takes[first..] {
                sum += slots;
                let back = u64::from(rate.slots) * (to - from);
                if sum * rate.period.0 > capacity * rate.period.0 + back {
                    return Err(format!(
                        "{sum} slots granted from {from} to {to}, but only {capacity} slots and {back} parts fit"
                    ));
                }
            }
        }
        Ok(())
    }
}

#[test]
fn random_faults_never_let_more_be_taken_than_the_rate_allows() {
    let mut told_in_all = 0;
    for seed in 1..=60 {
        let mut dice = Dice::new(seed);
        let capacity = 2 + dice.roll(8);
        let rate = decay(1 + u32::try_from(dice.roll(7)).unwrap(), 1 + dice.roll(5));
        let controllers = 1 + (seed % 2) as usize;
        let mut world = World::new(seed, 10, controllers);
        world
            .server
            .create_limit(limit("api"), rated(capacity, rate));
        world.server.create_limit(limit("gpu"), limit_spec(2));
        let mut told = Told {
            read: 0,
            takes: Vec::new(),
        };
        let mut pods = 0;
        for step in 0..1_200 {
            if step < 800 && dice.one_in(12) {
                pods += 1;
                let slots = 1 + dice.roll(capacity.min(3));
                let holds = if dice.one_in(3) { "gpu=1" } else { "" };
                let name = format!("p{pods}");
                let mut view = rate_pod(&name, &format!("api={slots}"), holds);
                view.arrival = world.server.clock;
                world.server.put_pod(view);
            }
            if dice.one_in(40) {
                let mut pods = world.server.pods.values();
                let running = pods.find(|it| it.is_gate_open() && it.node.is_none());
                if let Some(view) = running.cloned() {
                    put_ended(&mut world, view);
                }
            }
            if dice.one_in(60)
                && let Some(view) = world.server.pods.values().find(|it| !it.is_gate_open())
            {
                let uid = view.uid.clone();
                world.server.delete_pod(&uid);
            }
            if dice.one_in(200) {
                world.crash(dice.roll(controllers as u64) as usize);
            }
            if dice.one_in(5) || !world.step() {
                world.advance(1 + dice.roll(300));
            }
            told.read(&world);
        }
        told.judge(capacity, rate)
            .unwrap_or_else(|wrong| panic!("seed {seed}: {wrong}"));
        told_in_all += told.takes.len();
        // Eventually no request is waiting, and no take remains in the status as a lease.
        world.faults = 0;
        for _ in 0..60 {
            let runs = |it: &&RequestView| it.is_gate_open() && it.progress.phase == PodPhase::Live;
            let running: Vec<_> = world.server.pods.values().filter(runs).cloned().collect();
            for view in running {
                end(&mut world, view.name.as_str());
            }
            world.settle(10);
        }
        let waiting = world.server.pods.values().filter(|it| !it.is_gate_open());
        let waits: Vec<_> = waiting.map(|it| it.name.clone()).collect();
        assert!(
            waits.is_empty(),
            "seed {seed}: {waits:?} still waiting\n{}",
            world.server.story(20)
        );
        assert_eq!(status(&world).units(), 0, "seed {seed}");
    }
    assert!(told_in_all > 500, "only {told_in_all} takes were granted");
}
