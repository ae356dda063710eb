//! Simulation parameters derived from the seed: cluster setup and fault intensity.

use super::persistent_faults::PersistentFault;
use crate::bugs::Bug;
use crate::rng::Rng;
use crate::server::{Rules, Setup};

/// Parameters of one simulation.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// The seed, from which everything else follows.
    pub seed: u64,
    /// Events until the faults stop.
    pub events: u64,
    /// The server's configuration.
    pub setup: Setup,
    /// The number of controllers.
    pub controllers: usize,
    /// Whether they elect a leader. Otherwise all of them always act as the leader.
    pub elects: bool,
    /// Whether they serve two listed namespaces instead of all.
    pub scoped: bool,
    /// How many of a thousand requests suffer a network fault.
    pub faulty_per_mille: u64,
    /// The average time between two faults of the nemesis, in milliseconds; 0: no such faults.
    pub nemesis_interval_ms: u64,
    /// The average time between two user actions, in milliseconds.
    pub user_interval_ms: u64,
    /// The maximum message latency without a fault, in microseconds.
    pub latency_max_us: u64,
    /// The maximum watch lag without a fault, in microseconds.
    pub lag_max_us: u64,
    /// Faults that continue after the nemesis has stopped.
    pub persistent_faults: Vec<PersistentFault>,
    /// Whether limits have slot names, and users edit them.
    pub has_names: bool,
    /// Whether some limits are startup limits, and pods become Ready late or never.
    pub has_startup: bool,
    /// Whether users create holds.
    pub has_holds: bool,
    /// Whether users refrain from quarantines, rollbacks and edits of what only controllers should write.
    pub is_orderly: bool,
    /// Violations of rules whose names contain one of these are ignored, to see what else is wrong.
    pub ignored: Vec<String>,
    /// The bug of the controllers, if they have one.
    pub bug: Option<&'static Bug>,
}

/// How many events a simulation has before its faults stop.
pub const EVENTS: u64 = 2_000;

impl Plan {
    /// The plan of a seed.
    pub fn of(seed: u64) -> Self {
        let mut rng = Rng::new(seed ^ 0x51_0b_1c_e5);
        // Rules hide wrong writes. So a third of all seeds has no epoch rule, and a third has no rules at all.
        let rules = match seed % 3 {
            0 => Rules::All,
            1 => Rules::WithoutEpoch,
            _ => Rules::None,
        };

        let setup = Setup {
            rules,
            guards: !rng.one_in(4),
            raises: !rng.one_in(3),
        };
        Self {
            seed,
            events: EVENTS,
            setup,
            controllers: if rng.one_in(4) { 3 } else { 1 + rng.index(2) },
            elects: rng.one_in(2),
            scoped: rng.one_in(5),
            faulty_per_mille: rng.one_of(&[5, 20, 50, 120]),
            nemesis_interval_ms: rng.one_of(&[2_000, 8_000, 20_000]),
            user_interval_ms: rng.one_of(&[150, 500, 1_500]),
            latency_max_us: rng.one_of(&[3_000, 20_000, 200_000]),
            lag_max_us: rng.one_of(&[2_000, 50_000, 2_000_000]),
            persistent_faults: PersistentFault::of(seed),
            // A quarter of all seeds, in blocks of four, so that some also have persistent faults.
            has_names: seed / 4 % 4 == 1,
            // Coprime with the periods above, so that holds meet all rules, names and persistent faults.
            has_holds: seed % 5 < 2,
            // A limit cannot have both names and `startup`, so this is another quarter.
            has_startup: seed / 4 % 4 == 3,
            is_orderly: false,
            ignored: Vec::new(),
            bug: None,
        }
    }

    /// Whether violations of this rule count.
    pub fn checks_rule(&self, rule: &str) -> bool {
        !self.ignored.iter().any(|it| rule.contains(it.as_str()))
    }

    /// Returns `true` if the plan has this persistent fault.
    pub fn has(&self, fault: PersistentFault) -> bool {
        self.persistent_faults.contains(&fault)
    }

    /// Returns how stale the cache behind a status write can be, in milliseconds. Only a single controller on a fast
    /// network without faults has such a bound.
    pub fn lag_max_ms(&self) -> Option<i64> {
        let has_faults = self.faulty_per_mille > 0 || self.nemesis_interval_ms > 0;
        let is_fast = self.latency_max_us.max(self.lag_max_us) <= 50_000;
        (self.controllers == 1 && is_fast && !has_faults).then_some(2_000)
    }

    /// Returns a plan without faults or user activity.
    pub fn quiet(seed: u64) -> Self {
        Self {
            latency_max_us: 50_000,
            lag_max_us: 50_000,
            user_interval_ms: 0,
            controllers: 1,
            scoped: false,
            elects: false,
            ..Self::calm(seed)
        }
    }

    /// The same cluster without faults, slot names or startup limits.
    pub fn calm(seed: u64) -> Self {
        Self {
            faulty_per_mille: 0,
            nemesis_interval_ms: 0,
            persistent_faults: Vec::new(),
            has_names: false,
            has_startup: false,
            ..Self::of(seed)
        }
    }
}
