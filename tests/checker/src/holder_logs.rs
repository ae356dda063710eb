//! Checks holders' logs against the server's history: the number of holders that are running or
//! consider their lease valid must never exceed the limit's slots.
//!
//! A holder times its lease on its local clock and does not notify the server when it stops, so the
//! store alone does not reveal its lease state. Log timestamps use the wall clock of the API
//! server's host. A running pod counts from the second after its gate opened until the first sign
//! of termination, so there are no false positives.
//!
//! These holders have no guarantee and are not counted:
//!
//! - holders that a Disabled limit admitted without counting them;
//! - holders that an operator released, from the release onward;
//! - holders whose claim is deleted or revoked, when their limit is deleted or Disabled.

use std::collections::{BTreeMap, BTreeSet};

use super::assumptions::Assumptions;
use super::candidate::Candidate;
use super::change::{Change, LimitChange};
use super::checker::Report;
use super::cluster_state::ClusterState;
use super::limit::{Limit, Mode};
use super::request::Amount;
use super::version::{History, Kind, ObjectRef};
use super::violation::{Invariant, Violation};

/// One second in microseconds. The server stamps writes to the second.
const SECOND_MICROS: i64 = 1_000_000;
/// Maximum delay between writing a lease and its holder starting to use it, in microseconds.
const GRANT_DELAY_MAX_MICROS: i64 = 60 * SECOND_MICROS;

/// An interval during which a holder considered its claim's lease valid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HolderInterval {
    /// UID of the claim.
    pub claim: String,
    /// Its start, in microseconds since 1970.
    pub from_micros: i64,
    /// Its end, in microseconds since 1970: when the holder sent the release, learned of a loss, or reached its deadline.
    pub until_micros: i64,
}

/// An interval during which a claim's holder considered its lease valid, or a pod ran.
struct Usage {
    name: String,
    amount: Amount,
    from: i64,
    until: i64,
}

/// Facts about holders, collected from the server's history.
#[derive(Default)]
struct Evidence {
    /// Each limit's capacities, with the time at which each took effect.
    slots: BTreeMap<ObjectRef, Vec<(i64, i64)>>,
    pods: BTreeMap<ObjectRef, BTreeMap<String, Usage>>,
    /// The name and granted amounts of each claim.
    grants: BTreeMap<String, (String, Vec<(ObjectRef, Amount)>)>,
    /// The time from which a claim has no guarantee on a limit.
    exempt_from: BTreeMap<(String, ObjectRef), i64>,
}

/// Checks holder intervals against the history. An interval for a claim that was never granted is also a violation.
#[must_use]
pub fn check_holder_intervals(
    history: &History,
    intervals: &[HolderInterval],
    assumptions: &Assumptions,
) -> Vec<Violation> {
    let mut report = Report::new(assumptions);
    report.revision = history.revision();
    let evidence = Evidence::of(history);
    let mut usages: BTreeMap<ObjectRef, Vec<Usage>> = BTreeMap::new();
    for (object_ref, pods) in evidence.pods {
        usages
            .entry(object_ref)
            .or_default()
            .extend(pods.into_values());
    }

    for interval in intervals {
        let Some((name, leases)) = evidence.grants.get(&interval.claim) else {
            let object_ref = ObjectRef::new(Kind::Claim, "", interval.claim.clone());
            let message =
                "its holder considered the lease valid, but the claim was never granted".to_owned();
            report.add(Invariant::HolderInterval, &object_ref, message);
            continue;
        };
        for (object_ref, amount) in leases {
            let exempt_from = evidence
                .exempt_from
                .get(&(interval.claim.clone(), object_ref.clone()));
            usages.entry(object_ref.clone()).or_default().push(Usage {
                name: name.clone(),
                amount: *amount,
                from: interval.from_micros,
                until: exempt_from
                    .map_or(interval.until_micros, |it| interval.until_micros.min(*it)),
            });
        }
    }

    for (object_ref, usages) in &usages {
        let slots = evidence
            .slots
            .get(object_ref)
            .map_or(&[][..], Vec::as_slice);
        for message in overcommits(object_ref, usages, slots) {
            report.add(Invariant::HolderInterval, object_ref, message);
        }
    }
    report.violations
}

impl Evidence {
    fn of(history: &History) -> Self {
        let mut evidence = Self::default();
        let mut cluster = ClusterState::default();
        for version in history.versions() {
            match cluster.apply(version) {
                Change::Limit(change) => evidence.record_limit(&cluster, &change),
                Change::Pod(change) => evidence.record_holder(&cluster, &change.uid),
                Change::Claim(change) => evidence.record_holder(&cluster, &change.uid),
                Change::Node => {}
            }
        }
        evidence
    }

    fn record_limit(&mut self, cluster: &ClusterState, change: &LimitChange) {
        let now = cluster.now.saturating_mul(1_000);
        if let Some(new) = &change.new {
            let slots = self.slots.entry(change.object_ref.clone()).or_default();
            if slots.last().is_none_or(|(_, last)| *last != new.slots) {
                slots.push((now, new.slots));
            }
        }

        let Some(old) = &change.old else { return };
        let counted = change.new.as_deref().is_some_and(counts);
        for entry in old.status.entries() {
            let stays = change
                .new
                .as_ref()
                .is_some_and(|new| new.status.entry(&entry.uid).is_some());
            let is_released =
                super::evidence::was_released(cluster, &change.object_ref, old, &entry.uid);
            let claim = cluster.claims.get(&entry.uid);
            let lost = claim.is_some_and(|claim| is_released || !counted && !claim.holds());
            if !stays && lost {
                let key = (entry.uid.clone(), change.object_ref.clone());
                self.exempt_from.entry(key).or_insert(now);
            }
        }
    }

    /// Records a pod whose gate opened or that has terminated, or a claim that was granted.
    fn record_holder(&mut self, cluster: &ClusterState, uid: &str) {
        let now = cluster.now.saturating_mul(1_000);
        let Some(holder) = cluster.candidate(uid).filter(|it| it.is_granted()) else {
            return;
        };

        let record = holder.record().into_iter().flat_map(|it| &it.leases);
        let counted = record.filter(|lease| lease.token != 0 && !lease.rate);
        match holder {
            Candidate::Claim(claim) => {
                // Each acquisition uses only its share.
                let copies = claim.last.copies;
                let leases = counted.map(|it| (it.limit.clone(), it.amount.shared_by(copies)));
                let leases: Vec<_> = leases.collect();
                let is_lingering = claim.may_consider_valid() && !claim.holds();
                for (object_ref, _) in &leases {
                    let limit = cluster.limit(object_ref);
                    let forgets = limit
                        .is_none_or(|limit| !counts(limit) && limit.status.entry(uid).is_none());
                    if is_lingering && forgets {
                        let key = (uid.to_owned(), object_ref.clone());
                        self.exempt_from.entry(key).or_insert(now);
                    }
                }
                let grant = (holder.name().to_owned(), leases);
                self.grants.entry(uid.to_owned()).or_insert(grant);
            }
            Candidate::Pod(pod) => {
                let over = pod.gone || pod.last.deleting || pod.last.is_terminal();
                for lease in counted {
                    let pods = self.pods.entry(lease.limit.clone()).or_default();
                    let usage = pods.entry(uid.to_owned()).or_insert_with(|| Usage {
                        name: holder.name().to_owned(),
                        amount: lease.amount,
                        from: now.saturating_add(SECOND_MICROS),
                        until: i64::MAX,
                    });
                    if over {
                        usage.until = usage.until.min(now);
                    }
                }
            }
        }
    }
}

/// Whether a limit counts its holders, and has finished its recount.
fn counts(limit: &Limit) -> bool {
    limit.mode != Mode::Disabled && limit.status.fenced
}

/// Reports overlapping intervals that exceed the capacity. Checks at the start of each interval.
fn overcommits(object_ref: &ObjectRef, usages: &[Usage], slots: &[(i64, i64)]) -> Vec<String> {
    let mut ordered: Vec<&Usage> = usages.iter().filter(|it| it.from < it.until).collect();
    ordered.sort_by_key(|it| it.from);
    let mut active: Vec<&Usage> = Vec::new();
    let mut messages = Vec::new();
    let mut sets = BTreeSet::new();
    for latest in ordered {
        active.retain(|it| it.until > latest.from);
        active.push(latest);
        let since = active.iter().map(|it| it.from).min().unwrap_or_default();
        let sum = active
            .iter()
            .fold(0_i64, |sum, it| sum.saturating_add(it.amount.slots()));
        let excess = match object_ref.kind {
            Kind::Lock => {
                let alone = active.iter().any(|it| it.amount == Amount::Exclusive);
                alone && active.len() > 1
            }
            _ => sum > highest_capacity(slots, since, latest.from),
        };
        let names: Vec<&str> = active.iter().map(|it| it.name.as_str()).collect();
        if excess && sets.insert(names.join(", ")) {
            let names = names.join(", ");
            let at = latest.from;
            messages.push(format!(
                "at {at} µs concurrent holders use a total of {sum}: {names}"
            ));
        }
    }
    messages
}

/// Returns the highest capacity of a limit during or shortly before this interval. A lease that fit remains valid.
fn highest_capacity(slots: &[(i64, i64)], from: i64, until: i64) -> i64 {
    let mut most = 0;
    for (index, (began, count)) in slots.iter().enumerate() {
        let next = slots
            .get(index.saturating_add(1))
            .map_or(i64::MAX, |it| it.0);
        let ended = next.saturating_add(GRANT_DELAY_MAX_MICROS);
        if *began <= until && ended >= from {
            most = most.max(*count);
        }
    }
    most
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::builder::{START_SECONDS, Script};

    fn interval(script: &Script, claim: &str, from: i64, until: i64) -> HolderInterval {
        let micros = |seconds: i64| (START_SECONDS + seconds) * SECOND_MICROS;
        HolderInterval {
            claim: script.uid(claim),
            from_micros: micros(from),
            until_micros: micros(until),
        }
    }

    fn found(script: &Script, intervals: &[HolderInterval]) -> Vec<String> {
        let violations = check_holder_intervals(&script.history(), intervals, &Assumptions::none());
        violations.iter().map(ToString::to_string).collect()
    }

    #[track_caller]
    fn assert_reported(script: &Script, intervals: &[HolderInterval], reason: &str) {
        let found = found(script, intervals);
        let has_reason = found.len() == 1 && found[0].contains(reason);
        assert!(has_reason, "{found:?}");
    }

    /// One slot. `a` has it until its release after 20 s, and then `b` has it.
    fn handoff() -> (Script, HolderInterval, HolderInterval) {
        let mut script = Script::from("at 1; limit gpu 1; claimant a gpu");
        let a = interval(&script, "a", 1, 20);
        script.play("at 20; release-claim a; write gpu -a; at 21; claimant b gpu");
        let b = interval(&script, "b", 21, 30);
        (script, a, b)
    }

    #[test]
    fn sequential_holders_are_valid() {
        let (script, a, b) = handoff();
        assert_eq!(found(&script, &[b, a]), Vec::<String>::new());
    }

    #[test]
    fn overlapping_holders_are_reported() {
        let (script, mut a, b) = handoff();
        a.until_micros = b.from_micros + 1;
        assert_reported(&script, &[a, b], "a total of 2: a, b");
    }

    #[test]
    fn concurrent_uses_of_one_claim_are_reported() {
        let (script, a, b) = handoff();
        let mut again = a.clone();
        again.from_micros = a.until_micros - 1;
        assert_reported(&script, &[a, again, b], "a total of 2: a, a");
    }

    #[test]
    fn running_pod_counts_together_with_claims() {
        let (mut script, _, b) = handoff();
        script.play("at 22; holder p gpu; run p");
        assert_reported(&script, &[b], "b, p");
        // A pod that terminated earlier does not count.
        let (mut script, _, mut b) = handoff();
        script.play("at 22; holder p gpu; at 25; delete p");
        (b.from_micros, b.until_micros) = (b.until_micros, b.until_micros + 1);
        assert_eq!(found(&script, &[b]), Vec::<String>::new());
    }

    #[test]
    fn interval_of_ungranted_claim_is_reported() {
        let script = Script::from("at 1; limit gpu 1; claim a gpu");
        assert_reported(&script, &[interval(&script, "a", 1, 2)], "never granted");
    }

    #[test]
    fn holder_released_by_operator_is_exempt() {
        let mut script = Script::from("at 1; limit gpu 1; claimant a gpu");
        let a = interval(&script, "a", 1, 30);
        script
            .play("at 5; release gpu a; revoke a ReleasedByOperator; write gpu -a; claimant b gpu");
        let b = interval(&script, "b", 6, 30);
        assert_eq!(found(&script, &[a, b]), Vec::<String>::new());
    }

    /// `a` holds the only slot until `commands` run. Then the limit is re-created and `b` is granted the slot.
    fn across_recreation(commands: &str) -> Vec<String> {
        let mut script = Script::from("at 1; limit gpu 1; claimant a gpu");
        let a = interval(&script, "a", 1, 14);
        script.play(&format!(
            "at 5; {commands}; delete gpu; limit gpu 1; claimant b gpu"
        ));
        let b = interval(&script, "b", 6, 9);
        found(&script, &[a, b])
    }

    #[test]
    fn recreated_limit_counts_only_existing_claims() {
        assert_eq!(across_recreation("delete a"), Vec::<String>::new());
        let found = across_recreation("");
        assert!(found.len() == 1 && found[0].contains("a, b"), "{found:?}");
    }
}
