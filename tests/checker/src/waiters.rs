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

/// A request that only a lack of room can keep waiting.
struct Waiter<'a> {
    asker: Asker<'a>,
    wants: BTreeMap<ObjectRef, Want>,
    fits: bool,
    /// Its namespace holds too much of some limit. Requests of other namespaces need not wait for that.
    lacks_share: bool,
    /// Its place also depends on what its namespace holds, beside its age.
    is_fair: bool,
}

/// The pod or claim that asks.
#[derive(Clone, Copy)]
struct Asker<'a> {
    kind: Kind,
    namespace: &'a str,
    name: &'a str,
    uid: &'a str,
    created: &'a str,
    priority: i64,
    ignores_missing: bool,
}

/// Requests that wait although nothing stands in their way.
pub(super) fn grantable(world: &ClusterState) -> Vec<(ObjectRef, String)> {
    let pods = world.pods.values().filter(|it| !it.gone);
    let claims = world.claims.values().filter(|it| !it.gone);
    let waiters: Vec<Waiter<'_>> = pods
        .filter_map(|it| waiting_pod(world, &it.last))
        .chain(claims.filter_map(|it| waiting_claim(world, &it.last)))
        .collect();
    let told = |waiter: &&Waiter<'_>| {
        waiter.fits
            && !waiters.iter().any(|other| {
                may_go_before(other, waiter)
                    && (!other.lacks_share || other.asker.namespace == waiter.asker.namespace)
                    && other
                        .wants
                        .keys()
                        .any(|place| waiter.wants.contains_key(place))
            })
    };
    waiters
        .iter()
        .filter(told)
        .map(|waiter| {
            let Asker {
                kind,
                namespace,
                name,
                ..
            } = waiter.asker;
            let places: Vec<_> = waiter.wants.keys().map(ToString::to_string).collect();
            (
                ObjectRef::new(kind, namespace, name),
                format!(
                    "it waits, is next, and there is room in {}",
                    places.join(", ")
                ),
            )
        })
        .collect()
}

/// Returns `true` if this pod or claim is queued for the limit at `place`, and for no other.
pub(super) fn waits_only_for(world: &ClusterState, uid: &str, place: &ObjectRef) -> bool {
    let waiter = match world.candidate(uid) {
        Some(Candidate::Pod(pod)) => waiting_pod(world, &pod.last),
        Some(Candidate::Claim(claim)) => waiting_claim(world, &claim.last),
        None => None,
    };
    waiter.is_some_and(|it| it.wants.keys().eq([place]))
}

/// Where a limit shares fairly, a later request of the same priority may go first.
fn may_go_before(other: &Waiter<'_>, waiter: &Waiter<'_>) -> bool {
    let is_other = other.asker.uid != waiter.asker.uid;
    let is_fair = (other.is_fair || waiter.is_fair) && is_other;
    rank(&other.asker) < rank(&waiter.asker)
        || is_fair && other.asker.priority == waiter.asker.priority
}

/// Its place in the queue; the smallest is first.
fn rank<'a>(asker: &Asker<'a>) -> (std::cmp::Reverse<i64>, &'a str, &'a str) {
    let priority = std::cmp::Reverse(asker.priority);
    (priority, asker.created, asker.uid)
}

/// The pod, if only a lack of room can keep it waiting.
fn waiting_pod<'a>(world: &ClusterState, pod: &'a Pod) -> Option<Waiter<'a>> {
    let waits = pod.gated
        && pod.has_request
        && !pod.other_gates
        && !pod.deleting
        && !pod.is_terminal()
        && pod
            .attempt
            .is_some_and(|attempt| attempt != Attempt::TimedOut);
    let asker = Asker {
        kind: Kind::Pod,
        namespace: &pod.namespace,
        name: &pod.name,
        uid: &pod.uid,
        created: &pod.created,
        priority: pod.priority,
        ignores_missing: pod.ignores_missing,
    };
    let asks = || {
        let mut asks = wants(world, pod).ok()?;
        asks.extend(rates(world, pod).ok()?);
        Some(asks)
    };
    waiter(world, asker, waits.then(asks)??)
}

/// The claim, if only a lack of room can keep it waiting.
fn waiting_claim<'a>(world: &ClusterState, claim: &'a Claim) -> Option<Waiter<'a>> {
    let waits = claim.phase == Phase::Pending
        && !claim.release
        && !claim.deleting
        && claim
            .attempt
            .is_some_and(|attempt| attempt != Attempt::TimedOut);
    let asker = Asker {
        kind: Kind::Claim,
        namespace: &claim.namespace,
        name: &claim.name,
        uid: &claim.uid,
        created: &claim.created,
        priority: claim.priority,
        ignores_missing: claim.ignores_missing,
    };
    waiter(
        world,
        asker,
        waits.then(|| claim_wants(world, claim).ok())??,
    )
}

fn waiter<'a>(
    world: &ClusterState,
    asker: Asker<'a>,
    wants: BTreeMap<ObjectRef, Want>,
) -> Option<Waiter<'a>> {
    // No version of a limit shows how much its rate still allows.
    // So a request for a rate may wait, and others may wait for it.
    let decays = |place: &ObjectRef| {
        world
            .limit(place)
            .is_some_and(|limit| limit.decay.is_some())
    };
    let mut fits = !wants.keys().any(decays);
    let shares = |place: &ObjectRef| world.limit(place).is_some_and(|limit| limit.is_fair);
    let is_fair = wants.keys().any(shares);
    let is_named = |place: &ObjectRef| world.limit(place).is_some_and(|limit| limit.is_named());
    let named = wants.iter().filter(|(place, _)| is_named(place));
    if named.fold(0, |sum, (_, want)| want.amount.slots().saturating_add(sum)) > REQUEST_NAMES_MAX {
        return None;
    }
    let mut lacks_share = false;
    for (place, want) in &wants {
        match standing(world, &asker, place, want) {
            Standing::Aside => return None,
            Standing::Waits => fits = false,
            Standing::WaitsForShare => (fits, lacks_share) = (false, true),
            Standing::Fits => {}
        }
    }
    Some(Waiter {
        asker,
        wants,
        fits,
        lacks_share,
        is_fair,
    })
}

/// What one limit or lock means for a request.
enum Standing {
    Fits,
    Waits,
    /// Its namespace holds as much as it may.
    WaitsForShare,
    /// It waits for something else than room, so it is in no queue.
    Aside,
}

fn standing(world: &ClusterState, asker: &Asker<'_>, place: &ObjectRef, want: &Want) -> Standing {
    let family = want.family.as_ref().and_then(|family| world.limit(family));
    let Some(limit) = world.limit(place).or(family) else {
        return if asker.ignores_missing {
            Standing::Fits
        } else {
            Standing::Aside
        };
    };
    let allowed = asker.namespace == place.namespace || limit.allows == Allows::All;
    let share = limit.namespace_max.filter(|_| limit.decay.is_none());
    let most = share.map_or(limit.slots, |share| share.min(limit.slots));
    let too_small = limit.kind == Kind::Limit && want.amount.slots() > most;
    let too_small = too_small || exceeds_unpaused_names(place, limit, want.amount);
    match limit.mode {
        Mode::Paused => Standing::Aside,
        _ if !allowed || limit.status.unreadable > 0 => Standing::Aside,
        _ if limit.has_lost_names() => Standing::Aside,
        _ if limit.is_named() && world.is_job(asker.uid) => Standing::Aside,
        Mode::Disabled => Standing::Fits,
        Mode::Active if limit.family_label.is_some() && want.family.is_none() => Standing::Aside,
        // The worker has no limit of its own yet. The controller can
        // create one, unless the family has its maximum of workers.
        Mode::Active if limit.family_label.is_some() => {
            let full = workers(world, want.family.as_ref()) >= limit.workers_max;
            if full || too_small {
                Standing::Aside
            } else {
                Standing::Fits
            }
        }
        Mode::Active if too_small => Standing::Aside,
        Mode::Active
            if share.is_some_and(|most| !shares(place, limit, asker, want.amount, most)) =>
        {
            Standing::WaitsForShare
        }
        Mode::Active if has_room(limit, asker.uid, want.amount) => Standing::Fits,
        Mode::Active => Standing::Waits,
    }
}

/// Returns `true` if the request cannot fit until a name is resumed. `limit` is the family if the
/// worker's limit at `place` does not exist yet.
fn exceeds_unpaused_names(place: &ObjectRef, limit: &Limit, amount: Amount) -> bool {
    let worker = place.name.rsplit_once("--").map(|(_, worker)| worker);
    let paused = limit.paused_in_service(worker.filter(|_| limit.family_label.is_some()));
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
fn workers(world: &ClusterState, family: Option<&ObjectRef>) -> usize {
    let Some(family) = family else { return 0 };
    let prefix = format!("{}--", family.name);
    let is_worker = |place: &ObjectRef| {
        place.kind == family.kind
            && place.namespace == family.namespace
            && place.name.starts_with(&prefix)
            && world.limit(place).is_some()
    };
    world.places.keys().filter(|place| is_worker(place)).count()
}

/// Whether the request fits into the share of its namespace, beside all other holders of that namespace.
fn shares(place: &ObjectRef, limit: &Limit, asker: &Asker<'_>, amount: Amount, most: i64) -> bool {
    let theirs = limit.status.entries().filter(|entry| {
        let namespace = entry.namespace.as_deref().unwrap_or(&place.namespace);
        entry.uid != asker.uid && namespace == asker.namespace
    });
    theirs.fold(amount.slots(), |sum, it| {
        sum.saturating_add(it.amount.slots())
    }) <= most
}

/// Whether the request fits beside all other holders. Its own leases from an earlier grant do not count.
fn has_room(limit: &Limit, uid: &str, amount: Amount) -> bool {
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
