//! Summary statistics for a history. The demo prints them on exit, and tests use them to count
//! writes.

use std::collections::BTreeMap;
use std::fmt;

use super::candidate::Candidate;
use super::change::Change;
use super::claim::Claim;
use super::cluster_state::ClusterState;
use super::pod::Pod;
use super::rules::running;
use super::version::{History, ObjectRef};

/// Statistics for a whole history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// Pods whose gate opened with a record.
    pub grants: usize,
    /// Claims that were granted.
    pub claims: usize,
    /// Each limit and lock that ever existed.
    pub limits: BTreeMap<ObjectRef, LimitSummary>,
}

/// Statistics for one limit or lock, across all its incarnations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LimitSummary {
    /// Largest capacity it had, in slots; 0 for a lock.
    pub slots: i64,
    /// Maximum number of slots (of a lock: holders) held at the same time by leases and adopted holders together.
    pub highest_held: i64,
    /// Maximum number of slots (for a lock, holders) used concurrently by runnable pods and held claims, according to
    /// their grant records.
    pub highest_running: i64,
    /// Number of leases granted.
    pub leases: usize,
    /// How many of these leases were taken for a rate.
    pub takes: usize,
    /// How many of these leases have slot names.
    pub named: usize,
    /// Number of status writes.
    pub status_versions: usize,
}

impl Summary {
    /// Records the slots in use on each limit that was just granted to this holder.
    fn record_running(&mut self, cluster: &ClusterState, uid: &str) {
        let record = cluster.candidate(uid).and_then(Candidate::record);
        for lease in record.into_iter().flat_map(|record| &record.leases) {
            let Some(current) = cluster.limit(&lease.limit) else {
                continue;
            };
            let sum = running(cluster, &lease.limit, current)
                .iter()
                .fold(0_i64, |sum, (_, it)| sum.saturating_add(it.slots()));
            let limit = self.limits.entry(lease.limit.clone()).or_default();
            limit.highest_running = limit.highest_running.max(sum);
        }
    }

    /// Returns the number of status writes per grant, or `None` if there were no grants.
    #[must_use]
    pub fn status_writes_per_grant(&self) -> Option<f64> {
        let writes: usize = self
            .limits
            .values()
            .map(|limit| limit.status_versions)
            .sum();
        let exact = |number: usize| u32::try_from(number).map(f64::from).ok();
        let grants = self.grants.saturating_add(self.claims);
        (grants > 0).then(|| Some(exact(writes)? / exact(grants)?))?
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (object_ref, limit) in &self.limits {
            let LimitSummary {
                slots,
                highest_held,
                highest_running,
                leases,
                takes,
                named: _,
                status_versions,
            } = limit;
            let capacity = if *slots > 0 {
                format!(" of {slots}")
            } else {
                String::new()
            };
            let rates = match takes {
                0 => String::new(),
                takes => format!(", {takes} of them for a rate"),
            };
            writeln!(
                formatter,
                "{object_ref}: at most {highest_running}{capacity} running, {highest_held} held; {leases} leases in \
                 {status_versions} status writes{rates}"
            )?;
        }

        write!(formatter, "{} pods granted", self.grants)?;
        if self.claims > 0 {
            write!(formatter, ", {} claims granted", self.claims)?;
        }

        match self.status_writes_per_grant() {
            Some(writes) => write!(
                formatter,
                ", {writes:.2} status writes and 1 patch for each"
            ),
            None => Ok(()),
        }
    }
}

impl History {
    /// Computes summary statistics.
    #[must_use]
    pub fn summary(&self) -> Summary {
        let mut cluster = ClusterState::default();
        let mut summary = Summary::default();
        for version in self.versions() {
            match cluster.apply(version) {
                Change::Limit(change) => {
                    let Some(new) = change.new else { continue };
                    let limit = summary.limits.entry(change.object_ref).or_default();
                    limit.slots = limit.slots.max(new.slots);
                    limit.highest_held = limit.highest_held.max(new.status.held());
                    limit.leases = limit.leases.saturating_add(change.fresh.len());
                    let takes = change.fresh.iter().filter(|entry| entry.rate).count();
                    limit.takes = limit.takes.saturating_add(takes);
                    let named = change
                        .fresh
                        .iter()
                        .filter(|entry| !entry.slot_names.is_empty());
                    limit.named = limit.named.saturating_add(named.count());
                    if change.old.is_some_and(|old| old.status != new.status) {
                        limit.status_versions = limit.status_versions.saturating_add(1);
                    }
                }
                Change::Pod(change) => {
                    let granted = change.became(Pod::is_granted);
                    if granted.is_some_and(|pod| pod.record().is_some()) {
                        summary.grants = summary.grants.saturating_add(1);
                        summary.record_running(&cluster, &change.uid);
                    }
                }
                Change::Claim(change) => {
                    if change.became(Claim::is_granted).is_some() {
                        summary.claims = summary.claims.saturating_add(1);
                        summary.record_running(&cluster, &change.uid);
                    }
                }
                Change::Node => {}
            }
        }
        summary
    }
}
