//! Invariant 4: a live holder retains its lease across all incarnations of its limit.
//!
//! A lease can be lost in three ways: it is removed from a status, it is changed into a different
//! lease, or a new incarnation completes its recount without it. The rule also reports removing the
//! lease of a gated request before its attempt is incremented, because an in-flight patch could
//! then open the gate without the lease.

use super::Rule;
use super::claim_end::claim_loss;
use crate::candidate::Candidate;
use crate::change::{Change, LimitChange};
use crate::checker::Report;
use crate::cluster_state::ClusterState;
use crate::evidence::{has_ended, was_released};
use crate::limit::{Limit, Mode};
use crate::request::Entry;
use crate::scope::Scope;
use crate::violation::Invariant;

/// Judges each status against the one before.
pub(super) struct Release {
    scope: Scope,
}

impl Release {
    pub(super) fn new(scope: &Scope) -> Self {
        Self {
            scope: scope.clone(),
        }
    }

    /// What is wrong with the removal of an entry.
    fn loss(
        &self,
        world: &ClusterState,
        change: &LimitChange,
        new: &Limit,
        entry: &Entry,
    ) -> Option<String> {
        if let Some(claimant) = world.claims.get(&entry.uid) {
            return claim_loss(world, change, new, entry, claimant);
        }
        let is_known = matches!(entry.kind.as_str(), "Pod" | "Job" | "Claim");
        if !is_known || was_released(world, &change.place, new, &entry.uid) {
            return None;
        }
        let namespace = entry
            .namespace
            .as_deref()
            .unwrap_or(&change.place.namespace);
        let Some(holder) = world.pods.get(&entry.uid) else {
            return (!self.scope.covers(namespace)).then(|| {
                format!(
                    "the lease of {} went, and this history does not cover namespace {namespace}: record it as well",
                    entry.holder()
                )
            });
        };
        if has_ended(holder, new) || entry.rate && !holder.last.gated {
            // What a pod took for a rate is not held any more once its gate is open.
            None
        } else if !holder.last.gated {
            let attempt = holder.last.attempt;
            let vanished = holder.gone && entry.linger_seconds == Some(0);
            let void = match holder.last.record() {
                // The pod was granted other limits only: its request was edited, and no policy raised the attempt. It
                // never had this slot, so the lease may go as soon as the pod has vanished.
                Some(record) => {
                    record.lease_on(&change.place).is_none()
                        && (entry.attempt < record.attempt || vanished)
                }
                // A person has opened the gate, so the pod never had what it was given before its attempt was raised. If
                // it vanished while no controller ran, that person vouches for its end, like a person who removes the
                // finalizer (docs/internals/design.md 8).
                None => attempt.is_some_and(|attempt| entry.attempt < attempt) || vanished,
            };
            let told = format!(
                "the lease of {} went while it lives: phase {:?}, object {}, its end {:?}",
                entry.holder(),
                holder.last.phase,
                if holder.gone { "gone" } else { "there" },
                holder.end
            );
            (!void).then_some(told)
        } else {
            let stands = holder
                .last
                .attempt
                .is_none_or(|attempt| attempt <= entry.attempt);
            stands.then(|| {
                let attempt = entry.attempt;
                format!(
                    "the lease of {} for {attempt} went, and that attempt may still be opened",
                    entry.holder()
                )
            })
        }
    }
}

impl Rule for Release {
    fn check(&mut self, world: &ClusterState, change: &Change, report: &mut Report<'_>) {
        let Change::Limit(change) = change else {
            return;
        };
        let (Some(old), Some(new)) = (&change.old, &change.new) else {
            return;
        };
        let mut add = |message: String| report.add(Invariant::Release, &change.place, message);
        let counts = new.mode != Mode::Disabled && old.status.fenced;
        let judged = |entry: &&Entry| counts && !world.excused.contains(&entry.uid);
        for entry in old.status.entries().filter(judged) {
            let message = match new.status.entry(&entry.uid) {
                None => self.loss(world, change, new, entry),
                Some(after) if after != entry => distortion(world, change, new, entry, after),
                Some(_) => None,
            };
            message.map(&mut add);
        }
        if new.status.fenced && !old.status.fenced {
            forgotten(world, change, new).into_iter().for_each(add);
        }
    }
}

/// What is wrong with a change of an entry. An entry that now agrees with the holder's record was corrected.
fn distortion(
    world: &ClusterState,
    change: &LimitChange,
    limit: &Limit,
    before: &Entry,
    after: &Entry,
) -> Option<String> {
    let works = |holder: &Candidate<'_>| holder.is_told() && holder.may_work(limit);
    let holder = world.candidate(&before.uid).filter(works)?;
    let lease = holder.record()?.lease_on(&change.place)?;
    // A program may give back a part of its claim. The lease follows, and may be one step behind.
    let shrinks = matches!(holder, Candidate::Claim(_))
        && (lease.amount.slots()..before.amount.slots()).contains(&after.amount.slots());
    let agrees = (lease.amount == after.amount || shrinks)
        && Some(after.attempt) == holder.attempt()
        && (after.token == lease.token || after.token == 0);
    let now = format!("{}, token {}, {}", after.amount, after.token, after.attempt);
    (!agrees).then(|| {
        format!(
            "the lease of {} became {now}, which its record does not say",
            before.holder()
        )
    })
}

/// Live holders that an incarnation does not count, although its recount is over.
fn forgotten(world: &ClusterState, change: &LimitChange, limit: &Limit) -> Vec<String> {
    let settled = world.places.get(&change.place).map(|it| &it.settled);
    let lives = |uid: &String, holder: Candidate<'_>| {
        let terminal = matches!(holder, Candidate::Pod(pod) if pod.last.is_terminal());
        let recorded = holder.record().and_then(|it| it.lease_on(&change.place));
        holder.may_work(limit)
            && !world.excused.contains(uid)
            && limit.serves(&change.place, holder.namespace())
            && !terminal
            && recorded.is_some_and(|lease| !lease.rate)
            && !settled.is_some_and(|it| it.contains(uid))
            && !was_released(world, &change.place, limit, uid)
    };
    world
        .candidates()
        .filter(|(uid, holder)| lives(uid, *holder) && limit.status.entry(uid).is_none())
        .map(|(uid, holder)| {
            let (word, name) = (holder.word(), holder.name());
            format!("the recount ended without {word} {name} ({uid}), which runs with a record of a lease here")
        })
        .collect()
}
