//! Finds requests that are grantable but still waiting at the end of a history. Pods and claims
//! share one queue.
//!
//! Tested through [`super::check_quiescent`].

use std::collections::BTreeMap;

use super::candidate::Candidate;
use super::claim::{Claim, Phase};
use super::cluster_state::ClusterState;
use super::limit::{Allows, Limit, Mode};
use super::pod::Pod;
use super::request::{Amount, Attempt};
use super::resolve::{Want, claim_wants, rates, wants};
use super::version::{Kind, ObjectRef};

/// Maximum number of leases in one status. A full status keeps further requests waiting.
pub(super) const LEASES_MAX: usize = 1000;
/// Maximum number of named slots in one request. A larger request is never granted.
const REQUEST_NAMES_MAX: i64 = 256;

/// A request that can be blocked only by insufficient capacity.
struct Waiter<'a> {
    requester: Requester<'a>,
    wants: BTreeMap<ObjectRef, Want>,
    fits: bool,
    /// Its namespace holds too much of some limit. Requests of other namespaces need not wait for that.
    lacks_share: bool,
    /// Whether its queue position depends on its namespace's usage as well as its age.
    is_fair: bool,
}

/// The pod or claim that made a request.
#[derive(Clone, Copy)]
struct Requester<'a> {
    kind: Kind,
    namespace: &'a str,
    name: &'a str,
    uid: &'a str,
    created: &'a str,
    priority: i64,
    ignores_missing: bool,
}

/// Returns the requests that are still waiting although nothing blocks them.
pub(super) fn grantable(cluster: &ClusterState) -> Vec<(ObjectRef, String)> {
    let pods = cluster.pods.values().filter(|it| !it.gone);
    let claims = cluster.claims.values().filter(|it| !it.gone);
    let waiters: Vec<Waiter<'_>> = pods
        .filter_map(|it| waiting_pod(cluster, &it.last))
        .chain(claims.filter_map(|it| waiting_claim(cluster, &it.last)))
        .collect();
    let is_grantable = |waiter: &&Waiter<'_>| {
        waiter.fits
            && !waiters.iter().any(|other| {
                may_go_before(other, waiter)
                    && (!other.lacks_share
                        || other.requester.namespace == waiter.requester.namespace)
                    && other
                        .wants
                        .keys()
                        .any(|object_ref| waiter.wants.contains_key(object_ref))
            })
    };
    waiters
        .iter()
        .filter(is_grantable)
        .map(|waiter| {
            let Requester {
                kind,
                namespace,
                name,
                ..
            } = waiter.requester;
            let limits: Vec<_> = waiter.wants.keys().map(ToString::to_string).collect();
            (
                ObjectRef::new(kind, namespace, name),
                format!(
                    "it is waiting, is next in the queue, and there is free capacity in {}",
                    limits.join(", ")
                ),
            )
        })
        .collect()
}

/// Returns the amount for which a pod or claim is queued at `object_ref`, if it requests no other limit.
pub(super) fn only_amount(
    cluster: &ClusterState,
    uid: &str,
    object_ref: &ObjectRef,
) -> Option<Amount> {
    let waiter = match cluster.candidate(uid) {
        Some(Candidate::Pod(pod)) => waiting_pod(cluster, &pod.last),
        Some(Candidate::Claim(claim)) => waiting_claim(cluster, &claim.last),
        None => None,
    };
    let wants = waiter.filter(|it| it.wants.len() == 1)?.wants;
    wants.get(object_ref).map(|want| want.amount)
}

/// Where a limit shares fairly, a later request of the same priority may go first.
fn may_go_before(other: &Waiter<'_>, waiter: &Waiter<'_>) -> bool {
    let is_other = other.requester.uid != waiter.requester.uid;
    let is_fair = (other.is_fair || waiter.is_fair) && is_other;
    rank(&other.requester) < rank(&waiter.requester)
        || is_fair && other.requester.priority == waiter.requester.priority
}

/// Returns the queue sort key. The smallest is first.
fn rank<'a>(requester: &Requester<'a>) -> (std::cmp::Reverse<i64>, &'a str, &'a str) {
    let priority = std::cmp::Reverse(requester.priority);
    (priority, requester.created, requester.uid)
}

/// Returns the pod as a waiter, if only insufficient capacity can block it.
fn waiting_pod<'a>(cluster: &ClusterState, pod: &'a Pod) -> Option<Waiter<'a>> {
    let waits = pod.gated
        && pod.has_request
        && !pod.other_gates
        && !pod.deleting
        && !pod.is_terminal()
        && pod
            .attempt
            .is_some_and(|attempt| attempt != Attempt::TimedOut);
    let requester = Requester {
        kind: Kind::Pod,
        namespace: &pod.namespace,
        name: &pod.name,
        uid: &pod.uid,
        created: &pod.created,
        priority: pod.priority,
        ignores_missing: pod.ignores_missing,
    };

    let requested = || {
        let mut requested = wants(cluster, pod).ok()?;
        requested.extend(rates(cluster, pod).ok()?);
        Some(requested)
    };
    waiter(cluster, requester, waits.then(requested)??)
}

/// Returns the claim as a waiter, if only insufficient capacity can block it.
fn waiting_claim<'a>(cluster: &ClusterState, claim: &'a Claim) -> Option<Waiter<'a>> {
    let waits = claim.phase == Phase::Pending
        && !claim.release
        && !claim.deleting
        && claim
            .attempt
            .is_some_and(|attempt| attempt != Attempt::TimedOut);
    let requester = Requester {
        kind: Kind::Claim,
        namespace: &claim.namespace,
        name: &claim.name,
        uid: &claim.uid,
        created: &claim.created,
        priority: claim.priority,
        ignores_missing: claim.ignores_missing,
    };
    waiter(
        cluster,
        requester,
        waits.then(|| claim_wants(cluster, claim).ok())??,
    )
}

fn waiter<'a>(
    cluster: &ClusterState,
    requester: Requester<'a>,
    wants: BTreeMap<ObjectRef, Want>,
) -> Option<Waiter<'a>> {
    // A limit's versions do not reveal its remaining rate. So a request for a rate may wait, and others may wait behind it.
    let decays = |object_ref: &ObjectRef| {
        cluster
            .limit(object_ref)
            .is_some_and(|limit| limit.decay.is_some())
    };
    let mut fits = !wants.keys().any(decays);
    let shares =
        |object_ref: &ObjectRef| cluster.limit(object_ref).is_some_and(|limit| limit.is_fair);
    let is_fair = wants.keys().any(shares);
    let is_named = |object_ref: &ObjectRef| {
        cluster
            .limit(object_ref)
            .is_some_and(|limit| limit.is_named())
    };
    let named = wants.iter().filter(|(object_ref, _)| is_named(object_ref));
    if named.fold(0, |sum, (_, want)| want.amount.slots().saturating_add(sum)) > REQUEST_NAMES_MAX {
        return None;
    }

    let mut lacks_share = false;
    for (object_ref, want) in &wants {
        match fit(cluster, &requester, object_ref, want) {
            Fit::NotQueued => return None,
            Fit::Waits => fits = false,
            Fit::WaitsForShare => (fits, lacks_share) = (false, true),
            Fit::Fits => {}
        }
    }

    Some(Waiter {
        requester,
        wants,
        fits,
        lacks_share,
        is_fair,
    })
}

/// The state of a request with respect to one limit or lock.
enum Fit {
    Fits,
    Waits,
    /// Its namespace has used up its share.
    WaitsForShare,
    /// It is blocked by something other than capacity, so it is not queued.
    NotQueued,
}

fn fit(
    cluster: &ClusterState,
    requester: &Requester<'_>,
    object_ref: &ObjectRef,
    want: &Want,
) -> Fit {
    let family = want
        .family
        .as_ref()
        .and_then(|family| cluster.limit(family));
    let Some(limit) = cluster.limit(object_ref).or(family) else {
        return if requester.ignores_missing {
            Fit::Fits
        } else {
            Fit::NotQueued
        };
    };

    let allowed = requester.namespace == object_ref.namespace || limit.allows == Allows::All;
    let share = if limit.decay.is_none() {
        limit.max_of(requester.namespace)
    } else {
        None
    };
    let most = share.map_or(limit.slots, |share| share.min(limit.slots));
    let too_small = limit.kind == Kind::Limit && want.amount.slots() > most;
    let too_small = too_small || exceeds_unpaused_names(object_ref, limit, want.amount);

    match limit.mode {
        Mode::Paused => Fit::NotQueued,
        Mode::Active if is_paused_worker(object_ref, limit) => Fit::NotQueued,
        _ if !allowed || limit.status.unreadable > 0 => Fit::NotQueued,
        _ if limit.has_lost_names() => Fit::NotQueued,
        _ if limit.is_named() && cluster.is_job(requester.uid) => Fit::NotQueued,
        Mode::Disabled => Fit::Fits,
        Mode::Active if limit.family_label.is_some() && want.family.is_none() => Fit::NotQueued,
        // The worker has no limit yet. The controller can create one, unless the family has reached `maxWorkers`.
        Mode::Active if limit.family_label.is_some() => {
            let full = workers(cluster, want.family.as_ref()) >= limit.workers_max;
            if full || too_small {
                Fit::NotQueued
            } else {
                Fit::Fits
            }
        }
        Mode::Active if too_small => Fit::NotQueued,
        Mode::Active
            if share
                .is_some_and(|most| !shares(object_ref, limit, requester, want.amount, most)) =>
        {
            Fit::WaitsForShare
        }
        Mode::Active if has_capacity(limit, requester.uid, want.amount) => Fit::Fits,
        Mode::Active => Fit::Waits,
    }
}

/// Returns `true` if `limit` is a family that pauses the worker at `object_ref`, which has no limit.
fn is_paused_worker(object_ref: &ObjectRef, limit: &Limit) -> bool {
    let worker = object_ref.name.rsplit_once("--");
    worker.is_some_and(|(_, worker)| limit.paused_workers.contains(worker))
}

/// Returns `true` if the request cannot fit until a name is resumed. `limit` is the family if the
/// worker's limit at `object_ref` does not exist yet.
fn exceeds_unpaused_names(object_ref: &ObjectRef, limit: &Limit, amount: Amount) -> bool {
    let worker = object_ref.name.rsplit_once("--").map(|(_, worker)| worker);
    let is_family = limit.family_label.is_some();
    let paused = limit.paused_in_service(if is_family { worker } else { None });
    !paused.is_empty() && amount.slots().saturating_add(count(paused.len())) > limit.slots
}

/// Returns the slots of a named limit that are neither held nor available: its idle paused names,
/// or all slots while a holder's names are unknown.
fn withheld_slots(limit: &Limit) -> i64 {
    let entries = || limit.status.entries();
    if limit.is_named() && entries().any(|entry| !entry.is_named()) {
        return limit.slots;
    }
    let mut paused = limit.paused_in_service(None);
    paused.retain(|name| !entries().any(|entry| entry.slot_names.contains(name)));
    count(paused.len())
}

fn count(length: usize) -> i64 {
    i64::try_from(length).unwrap_or(i64::MAX)
}

/// How many workers of a family have limits.
fn workers(cluster: &ClusterState, family: Option<&ObjectRef>) -> usize {
    let Some(family) = family else { return 0 };
    let prefix = format!("{}--", family.name);
    let is_worker = |object_ref: &ObjectRef| {
        object_ref.kind == family.kind
            && object_ref.namespace == family.namespace
            && object_ref.name.starts_with(&prefix)
            && cluster.limit(object_ref).is_some()
    };
    cluster
        .limits
        .keys()
        .filter(|object_ref| is_worker(object_ref))
        .count()
}

/// Returns `true` if the request fits its namespace's share, together with the namespace's other holders.
fn shares(
    object_ref: &ObjectRef,
    limit: &Limit,
    requester: &Requester<'_>,
    amount: Amount,
    most: i64,
) -> bool {
    let theirs = limit.status.entries().filter(|entry| {
        let namespace = entry.namespace.as_deref().unwrap_or(&object_ref.namespace);
        entry.uid != requester.uid && namespace == requester.namespace
    });
    theirs.fold(amount.slots(), |sum, it| {
        sum.saturating_add(it.amount.slots())
    }) <= most
}

/// Returns `true` if the request fits together with all other holders. Its leases from an earlier grant do not count.
fn has_capacity(limit: &Limit, uid: &str, amount: Amount) -> bool {
    let mut others = limit.status.entries().filter(|entry| entry.uid != uid);
    let fits = match amount {
        Amount::Slots(slots) => {
            let held = others.fold(slots, |sum, entry| sum.saturating_add(entry.amount.slots()));
            let unavailable = limit.outside.saturating_add(withheld_slots(limit));
            held.saturating_add(unavailable) <= limit.slots
        }
        Amount::Exclusive => others.next().is_none(),
        Amount::Shared => others.all(|entry| entry.amount == Amount::Shared),
    };
    fits && limit.status.leases.len() < LEASES_MAX
}
