//! A round's fault schedule, generated up front from the seed.
//!
//! Each kind of fault occurs once per period at a random offset, so the timing varies but the
//! number of faults is fixed.

use std::time::Duration;

use fastrand::Rng;

use crate::flags::LEASE_SECONDS;

/// How many controllers there are.
pub(crate) const CONTROLLERS: usize = 3;
/// The longest period for each kind of fault, in seconds.
const KILL_EVERY: f64 = 5.5;
const STOP_EVERY: f64 = 18.0;
const PARTITION_EVERY: f64 = 20.0;
const SERVER_RESTART_EVERY: f64 = 28.0;
const ETCD_KILL_EVERY: f64 = 55.0;
const RESTORE_EVERY: f64 = 150.0;
const COMPACTION_EVERY: f64 = 5.0;
/// The fraction at the start of each period in which no fault occurs.
const LEAD: f64 = 0.3;

/// A fault of a controller's process.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum ProcessFault {
    /// SIGKILL. Another process is started this much later.
    Kill { downtime: Duration },
    /// SIGSTOP, for this long.
    Stop { time: Duration },
    /// The controller cannot reach the server for this long. If `silent`, requests hang instead of failing.
    Partition { time: Duration, silent: bool },
}

/// A control plane fault, or a step that prepares one.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum StoreFault {
    ServerRestart,
    EtcdKill,
    Compaction,
    /// Takes the backup for the next restore.
    Backup,
    Restore,
}

/// The faults of a round, each list in order of time.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Plan {
    /// The time, the controller's index and the fault.
    pub(crate) process_faults: Vec<(Duration, usize, ProcessFault)>,
    pub(crate) store_faults: Vec<(Duration, StoreFault)>,
}

impl Plan {
    /// Draws the faults for a round of this many seconds.
    pub(crate) fn draw(rng: &mut Rng, seconds: f64) -> Self {
        let mut process_faults = Vec::new();
        for at in moments(rng, seconds, KILL_EVERY) {
            let downtime = between(rng, 0.0, 2.0);
            process_faults.push((
                at,
                rng.usize(..CONTROLLERS),
                ProcessFault::Kill { downtime },
            ));
        }
        for at in moments(rng, seconds, STOP_EVERY) {
            let lease = LEASE_SECONDS as f64;
            let time = between(rng, lease + 0.5, 2.5 * lease);
            process_faults.push((at, rng.usize(..CONTROLLERS), ProcessFault::Stop { time }));
        }
        for at in moments(rng, seconds, PARTITION_EVERY) {
            let time = between(rng, 1.0, 8.0);
            let silent = rng.bool();
            process_faults.push((
                at,
                rng.usize(..CONTROLLERS),
                ProcessFault::Partition { time, silent },
            ));
        }
        let mut store_faults = Vec::new();
        for (every, fault) in [
            (SERVER_RESTART_EVERY, StoreFault::ServerRestart),
            (ETCD_KILL_EVERY, StoreFault::EtcdKill),
            (COMPACTION_EVERY, StoreFault::Compaction),
            (RESTORE_EVERY, StoreFault::Restore),
        ] {
            for at in moments(rng, seconds, every) {
                store_faults.push((at, fault));
                if fault == StoreFault::Restore {
                    let age = between(rng, 3.0, 20.0);
                    store_faults.push((at.saturating_sub(age), StoreFault::Backup));
                }
            }
        }
        process_faults.sort_by_key(|(at, _, _)| *at);
        // If both are due at the same moment, the backup comes before the restore.
        store_faults.sort_by_key(|(at, fault)| (*at, *fault == StoreFault::Restore));
        Self {
            process_faults,
            store_faults,
        }
    }
}

/// One moment in each period. There is at least one period.
fn moments(rng: &mut Rng, seconds: f64, every: f64) -> Vec<Duration> {
    let periods = (seconds / every).ceil().max(1.0);
    let period = seconds / periods;
    let mut begin = 0.0;
    let mut moments = Vec::new();
    while begin + period <= seconds + 0.001 {
        moments.push(between(rng, begin + LEAD * period, begin + period));
        begin += period;
    }
    moments
}

fn between(rng: &mut Rng, least: f64, most: f64) -> Duration {
    Duration::from_secs_f64(least + rng.f64() * (most - least))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_minutes_have_faults_of_every_kind() {
        let plan = Plan::draw(&mut Rng::with_seed(3), 120.0);
        let store_faults = |wanted| {
            plan.store_faults
                .iter()
                .filter(|(_, it)| *it == wanted)
                .count()
        };
        assert_eq!(store_faults(StoreFault::ServerRestart), 5);
        assert_eq!(store_faults(StoreFault::EtcdKill), 3);
        assert_eq!(store_faults(StoreFault::Backup), 1);
        assert_eq!(store_faults(StoreFault::Restore), 1);
        assert_eq!(store_faults(StoreFault::Compaction), 24);
        let kills = plan
            .process_faults
            .iter()
            .filter(|(_, _, it)| matches!(it, ProcessFault::Kill { .. }));
        assert_eq!(kills.count(), 22);
        assert!(plan.process_faults.is_sorted_by_key(|(at, _, _)| *at));
    }

    #[test]
    fn backup_precedes_restore_and_stops_outlast_leases() {
        for seed in 0..200 {
            let plan = Plan::draw(&mut Rng::with_seed(seed), 240.0);
            let first = plan
                .store_faults
                .iter()
                .find(|(_, it)| matches!(it, StoreFault::Backup | StoreFault::Restore));
            assert_eq!(first.unwrap().1, StoreFault::Backup);
            for (_, _, fault) in &plan.process_faults {
                if let ProcessFault::Stop { time } = fault {
                    assert!(*time > Duration::from_secs(LEASE_SECONDS));
                }
            }
        }
    }

    #[test]
    fn same_seed_produces_same_plan() {
        let draw = |seed| Plan::draw(&mut Rng::with_seed(seed), 60.0);
        assert_eq!(draw(1), draw(1));
        assert_ne!(draw(1), draw(2));
    }
}
