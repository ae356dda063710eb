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
/// How long after its lease was written a holder may begin to believe, in microseconds.
const HEARD_WITHIN_MICROS: i64 = 60 * SECOND_MICROS;

/// A time span in which a holder believed that it held what its claim was granted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HolderInterval {
    /// uid of the claim.
    pub claim: String,
    /// Its start, in microseconds since 1970.
    pub from_micros: i64,
    /// Its end, in microseconds since 1970: the release was sent, the holder learned of a loss, or its own deadline came.
    pub until_micros: i64,
}

/// A time span in which a holder believed or ran.
struct Stretch {
    name: String,
    amount: Amount,
    from: i64,
    until: i64,
}

/// What the server's history says about holders.
#[derive(Default)]
struct Evidence {
    /// Slots of each limit, each with the time from which they were set.
    slots: BTreeMap<ObjectRef, Vec<(i64, i64)>>,
    pods: BTreeMap<ObjectRef, BTreeMap<String, Stretch>>,
    /// What each claim was granted.
    grants: BTreeMap<String, (String, Vec<(ObjectRef, Amount)>)>,
    /// The time from which nothing is promised of a claim on a limit.
    excused: BTreeMap<(String, ObjectRef), i64>,
}

/// Judges what holders believed. To believe in a claim that was never granted breaks the invariant as well.
#[must_use]
pub fn check_holder_intervals(
    history: &History,
    beliefs: &[HolderInterval],
    assumptions: &Assumptions,
) -> Vec<Violation> {
    let mut report = Report::new(assumptions);
    report.revision = history.revision();
    let evidence = Evidence::of(history);
    let mut stretches: BTreeMap<ObjectRef, Vec<Stretch>> = BTreeMap::new();
    for (place, pods) in evidence.pods {
        stretches
            .entry(place)
            .or_default()
            .extend(pods.into_values());
    }
    for belief in beliefs {
        let Some((name, leases)) = evidence.grants.get(&belief.claim) else {
            let place = ObjectRef::new(Kind::Claim, "", belief.claim.clone());
            let message = "its holder believed to hold, and it was never granted".to_owned();
            report.add(Invariant::HolderInterval, &place, message);
            continue;
        };
        for (place, amount) in leases {
            let excused = evidence.excused.get(&(belief.claim.clone(), place.clone()));
            stretches.entry(place.clone()).or_default().push(Stretch {
                name: name.clone(),
                amount: *amount,
                from: belief.from_micros,
                until: excused.map_or(belief.until_micros, |it| belief.until_micros.min(*it)),
            });
        }
    }
    for (place, stretches) in &stretches {
        let slots = evidence.slots.get(place).map_or(&[][..], Vec::as_slice);
        for message in too_many(place, stretches, slots) {
            report.add(Invariant::HolderInterval, place, message);
        }
    }
    report.violations
}

impl Evidence {
    fn of(history: &History) -> Self {
        let mut evidence = Self::default();
        let mut world = ClusterState::default();
        for version in history.versions() {
            match world.take(version) {
                Change::Limit(change) => evidence.note_limit(&world, &change),
                Change::Pod(change) => evidence.note_told(&world, &change.uid),
                Change::Claim(change) => evidence.note_told(&world, &change.uid),
                Change::Node => {}
            }
        }
        evidence
    }

    fn note_limit(&mut self, world: &ClusterState, change: &LimitChange) {
        let now = world.now.saturating_mul(1_000);
        if let Some(new) = &change.new {
            let slots = self.slots.entry(change.place.clone()).or_default();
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
            let word = super::evidence::was_released(world, &change.place, old, &entry.uid);
            let claim = world.claims.get(&entry.uid);
            let lost = claim.is_some_and(|claim| word || !counted && !claim.holds());
            if !stays && lost {
                let key = (entry.uid.clone(), change.place.clone());
                self.excused.entry(key).or_insert(now);
            }
        }
    }

    /// Notes a pod whose gate opened or that has ended, or a claim that was granted.
    fn note_told(&mut self, world: &ClusterState, uid: &str) {
        let now = world.now.saturating_mul(1_000);
        let Some(holder) = world.candidate(uid).filter(|it| it.is_told()) else {
            return;
        };
        let record = holder.record().into_iter().flat_map(|it| &it.leases);
        let counted = record.filter(|lease| lease.token != 0 && !lease.rate);
        match holder {
            Candidate::Claim(claim) => {
                // Each acquisition believes that it holds its own part.
                let copies = claim.last.copies;
                let leases = counted.map(|it| (it.limit.clone(), it.amount.shared_by(copies)));
                let leases: Vec<_> = leases.collect();
                for (place, _) in leases
                    .iter()
                    .filter(|_| claim.may_believe() && !claim.holds())
                {
                    let limit = world.limit(place);
                    let forgets = limit
                        .is_none_or(|limit| !counts(limit) && limit.status.entry(uid).is_none());
                    if forgets {
                        let key = (uid.to_owned(), place.clone());
                        self.excused.entry(key).or_insert(now);
                    }
                }
                let grant = (holder.name().to_owned(), leases);
                self.grants.entry(uid.to_owned()).or_insert(grant);
            }
            Candidate::Pod(pod) => {
                let over = pod.gone || pod.last.deleting || pod.last.is_terminal();
                for lease in counted {
                    let pods = self.pods.entry(lease.limit.clone()).or_default();
                    let stretch = pods.entry(uid.to_owned()).or_insert_with(|| Stretch {
                        name: holder.name().to_owned(),
                        amount: lease.amount,
                        from: now.saturating_add(SECOND_MICROS),
                        until: i64::MAX,
                    });
                    if over {
                        stretch.until = stretch.until.min(now);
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

/// Reports where too many holders believe or run at the same time. It looks whenever one of them begins.
fn too_many(place: &ObjectRef, stretches: &[Stretch], slots: &[(i64, i64)]) -> Vec<String> {
    let mut ordered: Vec<&Stretch> = stretches.iter().filter(|it| it.from < it.until).collect();
    ordered.sort_by_key(|it| it.from);
    let mut active: Vec<&Stretch> = Vec::new();
    let mut told = Vec::new();
    let mut sets = BTreeSet::new();
    for newcomer in ordered {
        active.retain(|it| it.until > newcomer.from);
        active.push(newcomer);
        let since = active.iter().map(|it| it.from).min().unwrap_or_default();
        let sum = active
            .iter()
            .fold(0_i64, |sum, it| sum.saturating_add(it.amount.slots()));
        let excess = match place.kind {
            Kind::Lock => {
                let alone = active.iter().any(|it| it.amount == Amount::Exclusive);
                alone && active.len() > 1
            }
            _ => sum > most_slots(slots, since, newcomer.from),
        };
        let names: Vec<&str> = active.iter().map(|it| it.name.as_str()).collect();
        if excess && sets.insert(names.join(", ")) {
            let (names, at) = (names.join(", "), newcomer.from);
            told.push(format!(
                "at {at} µs these believe or run with {sum} of it together: {names}"
            ));
        }
    }
    told
}

/// The most slots that a limit may have had in this time span, and shortly before: a lease that fitted stays good.
fn most_slots(slots: &[(i64, i64)], from: i64, until: i64) -> i64 {
    let mut most = 0;
    for (index, (began, count)) in slots.iter().enumerate() {
        let next = slots
            .get(index.saturating_add(1))
            .map_or(i64::MAX, |it| it.0);
        let ended = next.saturating_add(HEARD_WITHIN_MICROS);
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

    fn belief(script: &Script, claim: &str, from: i64, until: i64) -> HolderInterval {
        let micros = |seconds: i64| (START_SECONDS + seconds) * SECOND_MICROS;
        HolderInterval {
            claim: script.uid(claim),
            from_micros: micros(from),
            until_micros: micros(until),
        }
    }

    fn found(script: &Script, beliefs: &[HolderInterval]) -> Vec<String> {
        let violations = check_holder_intervals(&script.history(), beliefs, &Assumptions::none());
        violations.iter().map(ToString::to_string).collect()
    }

    #[track_caller]
    fn is_found(script: &Script, beliefs: &[HolderInterval], reason: &str) {
        let found = found(script, beliefs);
        let is_told = found.len() == 1 && found[0].contains(reason);
        assert!(is_told, "{found:?}");
    }

    /// One slot. `a` has it until its release after 20 s, and then `b` has it.
    fn handoff() -> (Script, HolderInterval, HolderInterval) {
        let mut script = Script::from("at 1; limit gpu 1; claimant a gpu");
        let a = belief(&script, "a", 1, 20);
        script.play("at 20; give-back a; write gpu -a; at 21; claimant b gpu");
        let b = belief(&script, "b", 21, 30);
        (script, a, b)
    }

    #[test]
    fn holders_that_follow_each_other_are_right() {
        let (script, a, b) = handoff();
        assert_eq!(found(&script, &[b, a]), Vec::<String>::new());
    }

    #[test]
    fn two_holders_that_believe_at_the_same_time_are_found() {
        let (script, mut a, b) = handoff();
        a.until_micros = b.from_micros + 1;
        is_found(&script, &[a, b], "with 2 of it together: a, b");
    }

    #[test]
    fn two_tasks_of_a_program_that_use_one_claim_at_once_are_found() {
        let (script, a, b) = handoff();
        let mut again = a.clone();
        again.from_micros = a.until_micros - 1;
        is_found(&script, &[a, again, b], "with 2 of it together: a, a");
    }

    #[test]
    fn a_running_pod_counts_beside_a_holder_that_believes() {
        let (mut script, _, b) = handoff();
        script.play("at 22; holder p gpu; run p");
        is_found(&script, &[b], "b, p");
        // A pod that has ended before does not count.
        let (mut script, _, mut b) = handoff();
        script.play("at 22; holder p gpu; at 25; delete p");
        (b.from_micros, b.until_micros) = (b.until_micros, b.until_micros + 1);
        assert_eq!(found(&script, &[b]), Vec::<String>::new());
    }

    #[test]
    fn a_belief_in_a_claim_that_was_never_granted_is_found() {
        let script = Script::from("at 1; limit gpu 1; claim a gpu");
        is_found(&script, &[belief(&script, "a", 1, 2)], "never granted");
    }

    #[test]
    fn nothing_is_promised_after_an_operator_has_released_a_holder() {
        let mut script = Script::from("at 1; limit gpu 1; claimant a gpu");
        let a = belief(&script, "a", 1, 30);
        script
            .play("at 5; release gpu a; revoke a ReleasedByOperator; write gpu -a; claimant b gpu");
        let b = belief(&script, "b", 6, 30);
        assert_eq!(found(&script, &[a, b]), Vec::<String>::new());
    }

    /// One slot, which `a` has until this happens. Then the limit is created again, and `b` has the slot.
    fn over_two_limits(happens: &str) -> Vec<String> {
        let mut script = Script::from("at 1; limit gpu 1; claimant a gpu");
        let a = belief(&script, "a", 1, 14);
        script.play(&format!(
            "at 5; {happens}; delete gpu; limit gpu 1; claimant b gpu"
        ));
        let b = belief(&script, "b", 6, 9);
        found(&script, &[a, b])
    }

    #[test]
    fn a_recreated_limit_counts_claims_that_exist_and_no_others() {
        assert_eq!(over_two_limits("delete a"), Vec::<String>::new());
        let found = over_two_limits("");
        assert!(found.len() == 1 && found[0].contains("a, b"), "{found:?}");
    }
}
