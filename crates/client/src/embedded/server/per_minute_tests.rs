//! Tests of per-minute limits, in virtual time.

use std::collections::BTreeMap;

use super::super::limit_key;
use super::*;
use crate::convert::limit_spec;
use crate::embedded::by_minute;
use crate::embedded::requests::new_stored_claim;
use crate::store::NewClaim;
use sluice_api::claim::{ClaimKind, ClaimSlots, SlotClaimSpec};
use sluice_api::limit::ConcurrencyLimitSpec;
use sluice_core::{ClaimPhase, LimitKind, Micros, Now, Uid};

struct Sim {
    server: EmbeddedServer,
    limit: LimitKey,
    waiting: BTreeMap<Uid, u32>,
    /// The admitted requests, as (time in milliseconds, slots).
    admitted: Vec<(u64, u32)>,
}

fn at(milliseconds: u64) -> Now {
    Now {
        tick: Tick(milliseconds),
        server: Micros(1_700_000_000_000_000 + milliseconds * 1_000),
    }
}

impl Sim {
    fn new(most: u32) -> Self {
        let mut server = EmbeddedServer::new(at(0));
        let limit = limit_key(LimitKind::Limit, "embedded", "llm");
        let spec = by_minute(ConcurrencyLimitSpec::with_slots(1), most);
        server.create_limit(limit.clone(), limit_spec(spec).unwrap());
        server.set_most(limit.clone(), Some(most));
        server.flush();
        Self {
            server,
            limit,
            waiting: BTreeMap::new(),
            admitted: Vec::new(),
        }
    }

    fn request(&mut self, slots: u32) {
        let pace = self.server.pace(&self.limit).unwrap();
        let entry = ClaimSlots {
            limit: "llm".to_owned(),
            slots: i32::try_from(slots.min(pace.at_once)).unwrap(),
            worker: None,
            min_slots: None,
        };
        let spec = SlotClaimSpec {
            slots: vec![entry],
            kind: ClaimKind::RateLimit,
            ..SlotClaimSpec::default()
        };
        let name = format!("claim-{}", self.server.next_uid()).into();
        let spec = Box::new(spec);
        let claim = NewClaim { name, spec };
        let row = new_stored_claim(&mut self.server, claim).unwrap();
        self.waiting.insert(row.view.uid.clone(), slots);
        self.server.insert(row);
        self.server.flush();
        self.grants();
    }

    /// Handles each granted request as the client would.
    fn grants(&mut self) {
        let is_granted = |uid: &&Uid| {
            let row = self.server.stored(uid);
            row.is_some_and(|row| row.phase() == ClaimPhase::Granted)
        };
        let granted: Vec<Uid> = self.waiting.keys().filter(is_granted).cloned().collect();
        for uid in granted {
            let slots = self.waiting.remove(&uid).unwrap();
            self.server.release(&uid);
            let pace = self.server.pace(&self.limit).unwrap();
            let take = Take {
                limit: "llm".to_owned(),
                named: slots,
                slots,
            };
            let wait = if slots > pace.at_once {
                self.server.let_through(&[(self.limit.clone(), take)])
            } else {
                Span(0)
            };
            self.admitted
                .push((self.server.now().tick.0 + wait.0, slots));
            self.server.flush();
        }
    }

    fn run_until(&mut self, end: u64) {
        while let Some(due) = self.server.deadline().filter(|due| due.0 <= end) {
            let now = due.0.max(self.server.now().tick.0);
            self.server.advance(at(now));
            self.server.tick();
            self.grants();
        }
        self.server.advance(at(end));
    }

    /// Returns the most slots admitted in any 60-second window.
    fn peak_per_minute(&mut self) -> u32 {
        self.admitted.sort_unstable();
        let from = |(begin, _): &(u64, u32)| {
            let within = |(time, _): &&(u64, u32)| (*begin..=begin + 60_000).contains(time);
            self.admitted.iter().filter(within).map(|it| it.1).sum()
        };
        self.admitted.iter().map(from).max().unwrap_or(0)
    }
}

#[test]
fn sustained_load_gets_exactly_the_per_minute_limit() {
    for (most, least) in [(1, 3), (5, 13), (50, 150)] {
        check_sustained_load(most, least);
    }
}

#[test]
#[ignore = "takes seconds; tests/run runs it"]
fn sustained_load_gets_exactly_a_large_per_minute_limit() {
    check_sustained_load(500, 1_500);
}

fn check_sustained_load(most: u32, least: usize) {
    let mut sim = Sim::new(most);
    for _ in 0..most * 4 {
        sim.request(1);
    }
    sim.run_until(200_000);
    let peak = sim.peak_per_minute();
    assert!(peak <= most, "{peak} of {most}");
    assert!(sim.admitted.len() >= least, "{}", sim.admitted.len());
}

#[test]
fn idle_limit_admits_a_full_minute_immediately() {
    for most in [1, 5, 500] {
        let mut sim = Sim::new(most);
        sim.request(most);
        assert_eq!(sim.admitted, [(0, most)]);
        sim.run_until(200_000);
        sim.request(most);
        sim.request(1);
        sim.run_until(400_000);
        assert_eq!(sim.admitted[1], (200_000, most));
        assert!(sim.admitted[2].0 > 260_000, "{:?}", sim.admitted);
    }
}

#[test]
#[ignore = "takes seconds; tests/run runs it"]
fn mixed_sizes_never_exceed_the_per_minute_limit() {
    let mut random = fastrand::Rng::with_seed(41);
    for most in [1, 5, 500] {
        for _ in 0..60 {
            let (mut sim, mut now) = (Sim::new(most), 0);
            let (largest, gap) = (
                random.u32(1..=most),
                [100, 5_000, 60_000][random.usize(..3)],
            );
            for _ in 0..60 {
                now += random.u64(0..=gap);
                sim.run_until(now);
                let is_large = random.u8(..) < 60;
                sim.request(if is_large { random.u32(1..=largest) } else { 1 });
            }
            sim.run_until(now + 60 * 200_000);
            assert!(sim.waiting.is_empty(), "{:?}", sim.waiting);
            assert!(
                sim.peak_per_minute() <= most,
                "{} of {most}: {:?}",
                sim.peak_per_minute(),
                sim.admitted
            );
        }
    }
}
