//! Seeded workloads with steady arrivals, in which the longest job takes an hour to two days.

use sluice_core::testing::replay::{DAY, HOUR, Job, JobKind, MINUTE, Workload, random_duration};
use sluice_core::testing::rng::Rng;
use sluice_core::testing::server::limit;
use sluice_core::testing::{limit_spec, lock};
use sluice_core::{Amount, Decay, FamilySpec, LOCK_SLOTS, LimitSpec, Sharing, Span};

/// The number of namespaces that submit the background jobs.
pub(super) const NAMESPACES: u64 = 4;
const ONE: Amount = Amount::Slots(1);

/// A workload under construction.
pub(super) struct Generator {
    rng: Rng,
    workload: Workload,
    /// The duration of the longest ordinary job.
    pub(super) longest: u64,
    /// The time at which arrivals stop.
    pub(super) horizon: u64,
}

impl Generator {
    pub(super) fn new(seed: u64) -> Self {
        let longest = [2 * DAY, 8 * HOUR, HOUR][(seed % 3) as usize];
        Self {
            rng: Rng::new(seed),
            workload: Workload::default(),
            longest,
            horizon: 15 * longest,
        }
    }

    /// Requests for several busy limits: two limits, a lock, a worker and a rate.
    pub(super) fn several_limits(&mut self, sharing: Sharing) -> Workload {
        let mut choices = Vec::new();
        for name in ["a", "b"] {
            let slots = self.rng.between(1, 4);
            let limit = self.limit(name, slots, sharing);
            self.saturate(limit, ONE, slots);
            let amount = Amount::Slots(self.rng.between(1, slots) as u32);
            choices.push((limit, amount));
        }
        let (lock, worker) = (self.lock(), self.worker());
        self.saturate(lock, Amount::Shared, 2);
        self.saturate(worker, ONE, 1);
        let rate = self.saturated_rate(sharing);
        choices.extend([
            (lock, Amount::Exclusive),
            (worker, ONE),
            (rate, Amount::Rate(2)),
        ]);
        for _ in 0..4 {
            let mut demand = choices.clone();
            for _ in 0..self.rng.between(1, 3) {
                demand.remove(self.rng.index(demand.len()));
            }
            let arrival = self.rng.roll(self.horizon / 2);
            let priority = i32::from(self.rng.one_in(4));
            self.job(arrival, &demand).priority = priority;
        }
        self.finish()
    }

    /// Requests for a whole limit, which small jobs keep busy.
    pub(super) fn wide_requests(&mut self) -> Workload {
        let slots = self.rng.between(2, 6);
        let limit = self.limit("a", slots, Sharing::FirstCome);
        self.saturate(limit, ONE, slots);
        for _ in 0..4 {
            let arrival = self.rng.roll(self.horizon / 2);
            self.job(arrival, &[(limit, Amount::Slots(slots as u32))]);
        }
        self.finish()
    }

    /// A fair limit with fewer slots than namespaces, one of which has a backlog.
    pub(super) fn backlog(&mut self) -> Workload {
        let slots = self.rng.between(1, 2);
        let limit = self.limit("a", slots, Sharing::Fair);
        for _ in 0..150 {
            self.job(0, &[(limit, ONE)]).namespace = 0;
        }
        self.saturate(limit, ONE, slots);
        self.finish()
    }

    /// Requests for a whole limit, of which a long-running workload with rolling updates holds one slot.
    pub(super) fn beside_a_deployment(&mut self) -> Workload {
        let limit = self.limit("a", 6, Sharing::FirstCome);
        let longest = self.longest;
        for update in 0..self.horizon / longest {
            let pod = self.job(update * longest, &[(limit, ONE)]);
            (pod.kind, pod.namespace, pod.priority) = (JobKind::Service, 0, 1);
            pod.duration = 2 * longest;
            self.job(update * longest + MINUTE, &[(limit, Amount::Slots(6))]);
        }
        self.saturate(limit, ONE, 4);
        self.finish()
    }

    /// Requests for a busy limit, which an earlier holder of a lock or their own worker blocks.
    pub(super) fn blocked_elsewhere(&mut self) -> Workload {
        let limit = self.limit("a", 4, Sharing::FirstCome);
        let exclusive = (self.lock(), Amount::Exclusive);
        let worker = self.worker();
        self.job(0, &[exclusive]).duration = self.horizon;
        for _ in 0..5 {
            let arrival = self.rng.roll(self.horizon);
            self.job(arrival, &[(limit, Amount::Slots(4)), exclusive]);
        }
        for _ in 0..100 {
            self.job(0, &[(limit, ONE), (worker, ONE)]);
        }
        self.saturate(limit, ONE, 3);
        self.finish()
    }

    /// A request for a busy limit and a lock. After `longest`, a holder that never ends overtakes it.
    pub(super) fn endless_overtaker(&mut self) -> Workload {
        let limit = self.limit("a", 4, Sharing::FirstCome);
        let exclusive = (self.lock(), Amount::Exclusive);
        self.job(0, &[(limit, ONE)]).duration = self.longest + MINUTE;
        self.job(0, &[exclusive]).duration = self.longest;
        self.job(0, &[(limit, Amount::Slots(4)), exclusive]);
        self.job(MINUTE, &[exclusive]).duration = self.horizon;
        self.saturate(limit, ONE, 4);
        self.finish()
    }

    /// Requests for one worker each of two or three families, which admit only one or two.
    pub(super) fn full_families(&mut self) -> Workload {
        let mut families = Vec::new();
        for family in 0..self.rng.between(2, 3) {
            let workers_max = 1 + self.rng.index(2);
            families.push(
                [0, 1, 2, 3, 4].map(|it| self.worker_of(&format!("f{family}--w{it}"), workers_max)),
            );
        }
        for _ in 0..30 {
            let workers = families
                .iter()
                .map(|it| (it[self.rng.index(it.len())], ONE));
            let demand: Vec<_> = workers.collect();
            let arrival = self.rng.roll(self.longest);
            let priority = i32::from(self.rng.one_in(4));
            self.job(arrival, &demand).priority = priority;
        }
        self.finish()
    }

    fn limit(&mut self, name: &str, slots: u64, sharing: Sharing) -> usize {
        let mut spec = limit_spec(slots);
        spec.sharing = sharing;
        self.workload.add_limit(limit(name), spec)
    }

    fn lock(&mut self) -> usize {
        let spec = limit_spec(LOCK_SLOTS);
        self.workload.add_limit(lock("lock"), spec)
    }

    fn worker(&mut self) -> usize {
        self.worker_of("family--one", 10)
    }

    fn worker_of(&mut self, name: &str, workers_max: usize) -> usize {
        let spec = LimitSpec {
            family: Some(FamilySpec {
                label: "worker".into(),
                overrides: Default::default(),
                paused: Default::default(),
                workers_max,
                idle: Span(10 * MINUTE),
            }),
            ..limit_spec(1)
        };
        self.workload.add_limit(limit(name), spec)
    }

    fn saturated_rate(&mut self, sharing: Sharing) -> usize {
        let rate = self.limit("rate", 2, sharing);
        let period = Span(self.longest / 10);
        self.workload.limits[rate].1.decay = Some(Decay { slots: 1, period });
        for take in 0..self.horizon / period.0 {
            let arrival = take.saturating_sub(4) * period.0;
            self.job(arrival, &[(rate, Amount::Rate(1))]).duration = MINUTE;
        }
        rate
    }

    /// Adds streams of jobs, each of which arrives well before its predecessor can finish.
    fn saturate(&mut self, limit: usize, amount: Amount, streams: u64) {
        for _ in 0..streams {
            let mut due: u64 = 0;
            while due < self.horizon {
                let arrival = due.saturating_sub(self.longest / 4);
                due += self.job(arrival, &[(limit, amount)]).duration;
            }
        }
    }

    fn job(&mut self, arrival: u64, demand: &[(usize, Amount)]) -> &mut Job {
        // A claim cannot combine a take with held slots.
        let is_claim = self.rng.one_in(4) && !demand.iter().any(|it| it.1.is_rate());
        self.workload.jobs.push_mut(Job {
            kind: if is_claim {
                JobKind::Claim
            } else {
                JobKind::Pod
            },
            arrival,
            duration: random_duration(&mut self.rng, self.longest),
            demand: demand.to_vec(),
            namespace: self.rng.roll(NAMESPACES),
            priority: 0,
        })
    }

    fn finish(&mut self) -> Workload {
        let mut workload = std::mem::take(&mut self.workload);
        workload.jobs.sort_by_key(|job| job.arrival);
        for _ in 0..self.rng.roll(8) {
            workload.restarts.push(self.rng.roll(self.horizon));
        }
        workload.restarts.sort_unstable();
        workload
    }
}
