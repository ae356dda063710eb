//! Invariant 4: a live holder retains its lease across all incarnations of its limit. On a startup
//! limit, a pod retains it until it is Ready or times out, and only in one incarnation.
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
use crate::evidence::{has_ended, is_in_grace_period, may_have_started, was_released};
use crate::limit::{Limit, Mode};
use crate::request::Entry;
use crate::scope::Scope;
use crate::violation::Invariant;

/// Checks each status against the previous one.
pub(super) struct Release {
    scope: Scope,
}

impl Release {
    pub(super) fn new(scope: &Scope) -> Self {
        Self {
            scope: scope.clone(),
        }
    }

    /// Checks the removal of an entry.
    fn loss(
        &self,
        cluster: &ClusterState,
        change: &LimitChange,
        new: &Limit,
        entry: &Entry,
    ) -> Option<String> {
        if let Some(claimant) = cluster.claims.get(&entry.uid) {
            return claim_loss(cluster, change, new, entry, claimant);
        }
        let is_known = matches!(entry.kind.as_str(), "Pod" | "Job" | "Claim");
        if !is_known || was_released(cluster, &change.object_ref, new, &entry.uid) {
            return None;
        }

        let namespace = entry
            .namespace
            .as_deref()
            .unwrap_or(&change.object_ref.namespace);
        let Some(holder) = cluster.pods.get(&entry.uid) else {
            return (!self.scope.covers(namespace)).then(|| {
                format!(
                    "the lease of {} was removed, but this history does not cover namespace {namespace}: record it as well",
                    entry.holder()
                )
            });
        };

        let is_held = !entry.rate && !holder.last.gated;
        if is_held && !new.confirmed && is_in_grace_period(cluster, holder, new) {
            return Some(format!(
                "the lease of {} was removed during its grace period, without proof of termination",
                entry.holder()
            ));
        }

        let has_started =
            entry.kind == "Pod" && may_have_started(cluster, &change.object_ref, new, holder);
        // A pod's take from a rate is no longer held once its gate is open.
        if has_ended(holder, new) || has_started || entry.rate && !holder.last.gated {
            None
        } else if !holder.last.gated {
            let attempt = holder.last.attempt;
            let vanished = holder.gone && entry.linger_seconds == Some(0);
            let void = match holder.last.record() {
                // The pod was granted only other limits: its request was edited, and no policy incremented the attempt.
                // It never held this slot, so the lease may be removed as soon as the pod is deleted.
                Some(record) => {
                    record.lease_on(&change.object_ref).is_none()
                        && (entry.attempt < record.attempt || vanished)
                }
                // A user opened the gate, so the pod never held the leases of its earlier attempts. If it was deleted
                // while no controller was running, that user vouches for its termination, like one who removes the
                // finalizer (docs/internals/design.md 8).
                None => attempt.is_some_and(|attempt| entry.attempt < attempt) || vanished,
            };
            let message = format!(
                "the lease of {} was removed while its holder is live: phase {:?}, object {}, termination {:?}",
                entry.holder(),
                holder.last.phase,
                if holder.gone { "gone" } else { "present" },
                holder.end
            );
            (!void).then_some(message)
        } else {
            let is_current = holder
                .last
                .attempt
                .is_none_or(|attempt| attempt <= entry.attempt);
            is_current.then(|| {
                let attempt = entry.attempt;
                format!(
                    "the lease of {} for {attempt} was removed, but that attempt may still be opened",
                    entry.holder()
                )
            })
        }
    }
}

impl Rule for Release {
    fn check(&mut self, cluster: &ClusterState, change: &Change, report: &mut Report<'_>) {
        let Change::Limit(change) = change else {
            return;
        };
        let (Some(old), Some(new)) = (&change.old, &change.new) else {
            return;
        };

        let mut add = |message: String| report.add(Invariant::Release, &change.object_ref, message);
        let counts = new.mode != Mode::Disabled && old.status.fenced;
        let is_checked = |entry: &&Entry| counts && !cluster.exempt_holders.contains(&entry.uid);
        for entry in old.status.entries().filter(is_checked) {
            let message = match new.status.entry(&entry.uid) {
                None => self.loss(cluster, change, new, entry),
                Some(after) if after != entry => modification(cluster, change, new, entry, after),
                Some(_) => None,
            };
            message.map(&mut add);
        }

        if new.status.fenced && !old.status.fenced {
            uncounted_holders(cluster, change, new)
                .into_iter()
                .for_each(add);
        }
    }
}

/// Checks a modified entry. A change that makes it match the holder's record is a correction.
fn modification(
    cluster: &ClusterState,
    change: &LimitChange,
    limit: &Limit,
    before: &Entry,
    after: &Entry,
) -> Option<String> {
    let works = |holder: &Candidate<'_>| holder.is_granted() && holder.may_work(limit);
    let holder = cluster.candidate(&before.uid).filter(works)?;
    let lease = holder.record()?.lease_on(&change.object_ref)?;
    // A client may release part of its claim. The lease shrinks accordingly, and may lag one step behind.
    let shrinks = matches!(holder, Candidate::Claim(_))
        && (lease.amount.slots()..before.amount.slots()).contains(&after.amount.slots());
    let agrees = (lease.amount == after.amount || shrinks)
        && Some(after.attempt) == holder.attempt()
        && (after.token == lease.token || after.token == 0);
    let now = format!("{}, token {}, {}", after.amount, after.token, after.attempt);
    (!agrees).then(|| {
        format!(
            "the lease of {} became {now}, which differs from its record",
            before.holder()
        )
    })
}

/// Reports live holders that an incarnation does not count, although its recount has finished.
fn uncounted_holders(cluster: &ClusterState, change: &LimitChange, limit: &Limit) -> Vec<String> {
    let settled = cluster.limits.get(&change.object_ref).map(|it| &it.settled);
    let is_live = |uid: &String, holder: Candidate<'_>| {
        let terminal = matches!(holder, Candidate::Pod(pod) if pod.last.is_terminal());
        let recorded = holder
            .record()
            .and_then(|it| it.lease_on(&change.object_ref));
        holder.may_work(limit)
            && holder.is_adopted_by(limit)
            && !cluster.exempt_holders.contains(uid)
            && limit.serves(&change.object_ref, holder.namespace())
            && !terminal
            && recorded.is_some_and(|lease| !lease.rate)
            && !settled.is_some_and(|it| it.contains(uid))
            && !was_released(cluster, &change.object_ref, limit, uid)
    };
    cluster
        .candidates()
        .filter(|(uid, holder)| is_live(uid, *holder) && limit.status.entry(uid).is_none())
        .map(|(uid, holder)| {
            let kind = holder.kind_name();
let name = holder.name();
            format!("the recount finished without {kind} {name} ({uid}), which runs with a record of a lease here")
        })
        .collect()
}
