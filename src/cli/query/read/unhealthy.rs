//! Finds holders that are stuck, or are waiting for proof of termination.
//!
//! Pods and nodes are read with the user's credentials, and a pod that cannot be read is not
//! reported. The number of API requests is bounded. Tested in `tests/it/cli/why/unhealthy.rs`.

mod groups;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::stream::{self, StreamExt as _};
use k8s_openapi::api::core::v1::Node;
use kube::Client;
use kube::api::{Api, ApiResource, DynamicObject};

use super::job_health::JobFinding;
use super::lookup::{self, Known, ReadFailure};
use super::requests::READS_MAX;
use super::{controller_health, job_health, limits};
use crate::apiserver;
use crate::cli::output::format;
use crate::cli::query::model::health::{self, HolderProblem, Severity};
use crate::cli::query::model::leases;
use crate::cli::query::model::request::{self, HolderInfo, ObjectKeys};
use crate::cli::query::model::stall_remedy::Remedy;
use crate::controller::translate;
use crate::ledger::{
    End, HolderKind, Lease, LimitKey, LimitObject, Micros, Name, ReleasePolicy, Span, Stall, Uid,
};
pub(crate) use groups::{Group, diagnose, groups, messages};

/// The maximum number of pods to look up individually. With more holders, pods are listed first.
const LOOKUPS_MAX: usize = 1_000;
/// The maximum number of claims to read for their `podRef`, description or end time.
const CLAIMS_MAX: usize = 64;
/// The maximum number of nodes to read. For the rest, readiness is inferred from the pod's
/// conditions.
const NODES_MAX: usize = 32;
/// The maximum number of limits to read a second time.
const REREADS_MAX: usize = 16;
/// The time within which a controller removes the lease of a pod that was deleted normally.
const RELEASED_WITHIN: Duration = Duration::from_secs(1);
/// The maximum number of holders that one command describes.
pub(crate) const DESCRIBED_MAX: usize = 5;

/// A holder with a problem.
#[derive(Clone, Debug)]
pub(crate) struct Unhealthy {
    pub(crate) limit: LimitKey,
    pub(crate) lease: Lease,
    /// The pod that has the problem, if the holder is a claim with a `podRef`.
    pod_ref: Option<Name>,
    pub(crate) problem: HolderProblem,
    /// The limit's `terminatingTimeoutSeconds`, if it applies to this problem.
    timeout: Option<Span>,
    /// Whether the slots stay held until there is proof of termination or an administrator releases
    /// them.
    pub(crate) needs_proof: bool,
    /// Whether no controller serves the holder's namespace.
    is_unserved: bool,
}

impl Unhealthy {
    /// Returns the problem as a sentence that starts with the holder's name. `similar` is the number
    /// of other holders that have the same owner and problem.
    fn summary(&self, similar: usize) -> String {
        let lease = &self.lease;
        let description = &self.problem.description;
        let namespace = &lease.namespace;
        let name = &lease.name;
        let limit = &self.limit;

        let mut text = match &self.pod_ref {
            Some(pod) => {
                format!("claim {namespace}/{name} holds {limit} for pod {pod}, which {description}")
            }
            None => {
                let kind = lease.kind.word();
                format!("{kind} {namespace}/{name} holds {limit} and {description}")
            }
        };

        if similar > 0 {
            let others = format::counted(similar, &format!("more {}", lease.kind.word()));
            text.push_str(&format!(", like {others}"));
            text.extend(
                self.problem
                    .owner
                    .iter()
                    .map(|owner| format!(" of {owner}")),
            );
        }
        if let Some(timeout) = self.timeout {
            let seconds = timeout.0 / 1000;
            text.push_str(&format!(
                "; once deleted, it is released {seconds} s after its grace period (terminatingTimeoutSeconds)"
            ));
        }
        if self.needs_proof {
            text.push_str("; it is waiting for proof of termination (AwaitingProof)");
        }
        text
    }

    /// Returns the cause if the holder retains its slots until a user acts.
    pub(crate) fn stall(&self) -> Option<Stall> {
        let stall = self.problem.stall;
        // Without a need for proof, the slots are freed after the settling time.
        stall.filter(|stall| *stall != Stall::Unconfirmed || self.needs_proof || self.is_unserved)
    }

    /// Returns how to free the slots of a stuck holder.
    pub(crate) fn remedy(&self) -> Option<Remedy> {
        if self.is_unserved {
            let reason = "namespace is not served";
            return Some(Remedy::release(&self.limit, &self.lease, reason));
        }
        Some(Remedy::of(
            self.stall()?,
            &self.problem,
            &self.limit,
            &self.lease,
        ))
    }

    /// Creates the report of a holder that has a problem of its own.
    pub(crate) fn new(limit: &LimitObject, lease: &Lease, problem: HolderProblem) -> Self {
        let is_unreachable = matches!(problem.stall, Some(Stall::NodeLost | Stall::NotTerminating));
        let timeout = if is_unreachable && lease.kind == HolderKind::Pod {
            limit.spec.read().and_then(|spec| spec.terminating_timeout)
        } else {
            None
        };

        Self {
            timeout,
            limit: limit.key.clone(),
            lease: lease.clone(),
            pod_ref: None,
            needs_proof: requires_proof(limit) && problem.severity != Severity::Informational,
            problem,
            is_unserved: false,
        }
    }

    /// Creates the report of a holder in a namespace that no controller serves.
    fn unserved(limit: &LimitObject, lease: &Lease) -> Self {
        let description = "is in a namespace that no controller serves, so its end is not observed";
        Self {
            is_unserved: true,
            needs_proof: false,
            ..Self::new(
                limit,
                lease,
                HolderProblem::stuck(Stall::Unconfirmed, description),
            )
        }
    }
}

/// Returns the problem of a lease whose claim no longer exists.
fn deleted_claim(lease: &Lease) -> HolderProblem {
    let stall = Stall::ClaimDeleted;
    let expiry = lease
        .describe_expiry()
        .map_or_else(String::new, |expiry| format!(" (its lease {expiry})"));
    HolderProblem::stuck(stall, format!("{}{expiry}", stall.describe()))
}

/// Returns when a pod or Job that has ended is released, if its lease records that.
fn pending_release(limit: &LimitObject, lease: &Lease) -> Option<String> {
    if requires_proof(limit) {
        return None;
    }
    lease.describe_release()
}

/// Returns the problem of a Job that has no pod left, if its lease is waiting for one.
fn ended_job(limit: &LimitObject, lease: &Lease) -> Option<HolderProblem> {
    let release = pending_release(limit, lease)?;
    Some(HolderProblem::transient(format!(
        "has ended, but a deleted pod may still be running ({release})"
    )))
}

/// The result of an inspection.
#[derive(Debug, Default)]
pub(crate) struct Report {
    /// The holders with a problem. Those that need proof come first.
    pub(crate) unhealthy: Vec<Unhealthy>,
    /// The number of holders whose pods were not read, and the reason. `None` if all were read.
    pub(crate) unread: Option<(usize, ReadFailure)>,
}

/// Returns whether a limit or lock has `releasePolicy: Confirmed`.
pub(crate) fn requires_proof(limit: &LimitObject) -> bool {
    limit
        .spec
        .read()
        .is_some_and(|spec| spec.release == ReleasePolicy::Confirmed)
}

/// Returns whether a view of `namespace`, or of the cluster, includes a holder: that namespace has the
/// limit, or the holder.
pub(crate) fn concerns(namespace: Option<&str>, limit: &LimitKey, lease: &Lease) -> bool {
    namespace
        .is_none_or(|name| name == limit.namespace.as_str() || name == lease.namespace.as_str())
}

/// Inspects the holders of these limits and locks, and the pods of their claims and Jobs. `only` selects a single holder.
pub(crate) async fn inspect(
    client: &Client,
    limits: &[&LimitObject],
    only: Option<&Uid>,
    now: Micros,
) -> Report {
    let is_selected = |_: &LimitObject, lease: &Lease| only.is_none_or(|uid| *uid == lease.uid);
    inspect_where(client, limits, &is_selected, &|_| None, now).await
}

/// Like [`inspect`], for the holders whose lease matches a predicate. Known holders are not read again.
pub(crate) async fn inspect_where(
    client: &Client,
    limits: &[&LimitObject],
    is_selected: &(dyn Fn(&LimitObject, &Lease) -> bool + Sync),
    known: Known<'_>,
    now: Micros,
) -> Report {
    let mut leases = Vec::new();
    for limit in limits {
        let held = leases::entries(limit)
            .map(|(lease, _)| lease)
            .filter(|lease| !lease.amount.is_rate() && is_selected(limit, lease));
        leases.extend(held.map(|lease| (*limit, lease)));
    }

    let mut unhealthy = take_unserved(client, &mut leases).await;
    let of_kind = |kind| {
        request::keys(
            leases
                .iter()
                .map(|(_, lease)| *lease)
                .filter(|lease| lease.kind == kind),
        )
    };
    let mut keys = of_kind(HolderKind::Pod);
    let jobs = job_health::inspect(client, of_kind(HolderKind::Job), known, now).await;
    let claims = oldest_claims(leases.iter().map(|(_, lease)| *lease));
    let claims = lookup::unless_known(client, HolderKind::Claim, claims, known).await;

    let pod_of = |claim: &Uid| {
        let request = claims.get(claim)?.as_ref()?;
        request.view.claim.as_ref()?.pod.clone()
    };
    for (_, lease) in &leases {
        let pod = pod_of(&lease.uid);
        keys.extend(pod.map(|(uid, name)| (uid, (lease.namespace.clone(), name))));
    }
    let (holder_info, failure) = read_pods(client, keys.clone(), known).await;
    let nodes = read_nodes(client, &holder_info).await;

    let diagnosed = leases.into_iter().filter_map(|(limit, lease)| {
        if let Some(finding) = jobs.get(&lease.uid) {
            let problem = match finding {
                JobFinding::Problem(problem) => problem.clone(),
                JobFinding::Ended => ended_job(limit, lease)?,
            };
            return Some(Unhealthy::new(limit, lease, problem));
        }
        if let Some(None) = claims.get(&lease.uid) {
            return Some(Unhealthy::new(limit, lease, deleted_claim(lease)));
        }

        let pod_ref = pod_of(&lease.uid);
        let pod = holder_info
            .get(pod_ref.as_ref().map_or(&lease.uid, |(uid, _)| uid))?
            .as_ref();
        // A claim is revoked automatically when its pod has terminated or is gone.
        if pod_ref.is_some() && pod.is_none_or(|pod| pod.view.end() != End::Live) {
            return None;
        }

        let is_node_ready = pod.and_then(|pod| nodes.get(pod.view.node.as_ref()?).copied());
        let mut problem = health::diagnose(pod, is_node_ready, lease.granted_at, now)?;
        if pod.is_none()
            && let Some(release) = pending_release(limit, lease)
        {
            problem.description += &format!(", but may still be running ({release})");
        }
        Some(Unhealthy {
            pod_ref: pod_ref.map(|(_, name)| name),
            ..Unhealthy::new(limit, lease, problem)
        })
    });
    unhealthy.extend(diagnosed);

    remove_released(client, &holder_info, &mut unhealthy).await;
    unhealthy.sort_by_key(|holder| {
        (
            !holder.needs_proof,
            holder.problem.severity,
            holder.lease.granted_at,
        )
    });
    let unread = keys.len().saturating_sub(holder_info.len());
    Report {
        unhealthy,
        unread: (unread > 0)
            .then(|| (unread, failure.unwrap_or(ReadFailure::TooMany(LOOKUPS_MAX)))),
    }
}

/// Removes and reports the holders of shared limits whose namespace has left `controller.namespaces`.
async fn take_unserved(
    client: &Client,
    leases: &mut Vec<(&LimitObject, &Lease)>,
) -> Vec<Unhealthy> {
    if leases
        .iter()
        .all(|(limit, lease)| lease.namespace == limit.key.namespace)
    {
        return Vec::new();
    }
    let releases = controller_health::releases(client, None)
        .await
        .unwrap_or_default();
    let is_served = |namespace: &Name| {
        releases
            .iter()
            .any(|release| release.serves(namespace.as_str()))
    };
    let unserved = leases.extract_if(.., |(limit, lease)| {
        is_served(&limit.key.namespace) && !is_served(&lease.namespace)
    });
    unserved
        .map(|(limit, lease)| Unhealthy::unserved(limit, lease))
        .collect()
}

/// Returns the keys of the [`CLAIMS_MAX`] oldest claims among these holders.
pub(crate) fn oldest_claims<'a>(holders: impl Iterator<Item = &'a Lease>) -> ObjectKeys {
    let mut claims: Vec<&Lease> = holders
        .filter(|lease| lease.kind == HolderKind::Claim)
        .collect();
    claims.sort_by_key(|lease| (lease.granted_at, lease.token));

    // A claim has a lease on each of its limits.
    let mut seen = BTreeSet::new();
    claims.retain(|lease| seen.insert(lease.uid.clone()));
    request::keys(claims.into_iter().take(CLAIMS_MAX))
}

async fn read_pods(
    client: &Client,
    keys: ObjectKeys,
    known: Known<'_>,
) -> (HolderInfo, Option<ReadFailure>) {
    let (mut holder_info, mut rest) = lookup::split_known(keys, known);
    if rest.len() > LOOKUPS_MAX {
        holder_info.extend(lookup::list(client, HolderKind::Pod, None, &rest).await);
    }

    rest.retain(|uid, _| !holder_info.contains_key(uid));
    let rest: ObjectKeys = rest.into_iter().take(LOOKUPS_MAX).collect();
    let (found, failure) = lookup::by_uid_with_failure(client, HolderKind::Pod, &rest).await;
    holder_info.extend(found);
    (holder_info, failure)
}

/// Returns whether the nodes of these pods are ready. Omits nodes that cannot be read.
async fn read_nodes(client: &Client, holder_info: &HolderInfo) -> BTreeMap<Name, bool> {
    let mut pods: Vec<_> = holder_info.values().flatten().collect();
    pods.sort_by_key(|pod| !(pod.view.deleting || pod.view.progress.stall.is_some()));
    let mut names = BTreeSet::new();
    for node in pods.into_iter().filter_map(|pod| pod.view.node.clone()) {
        if names.len() < NODES_MAX {
            names.insert(node);
        }
    }

    let resource = ApiResource::erase::<Node>(&());
    let api: &Api<DynamicObject> = &Api::all_with(client.clone(), &resource);
    let reads = names.into_iter().map(|name| async move {
        let node = api.get(name.as_str()).await.ok()?;
        Some((name, health::is_ready(&node)))
    });
    let nodes: Vec<_> = stream::iter(reads)
        .buffer_unordered(READS_MAX)
        .collect()
        .await;
    nodes.into_iter().flatten().collect()
}

/// Removes pods and claims that were deleted normally after their limit was read, which would
/// otherwise look like holders that vanished without proof.
async fn remove_released(
    client: &Client,
    holder_info: &HolderInfo,
    unhealthy: &mut Vec<Unhealthy>,
) {
    let is_gone = |holder: &Unhealthy| matches!(holder_info.get(&holder.lease.uid), Some(None));
    let keys: BTreeSet<LimitKey> = unhealthy
        .iter()
        .filter(|holder| {
            (holder.needs_proof && is_gone(holder)) || holder.stall() == Some(Stall::ClaimDeleted)
        })
        .map(|holder| holder.limit.clone())
        .collect();

    if !keys.is_empty() {
        tokio::time::sleep(RELEASED_WITHIN).await;
    }
    for key in keys.into_iter().take(REREADS_MAX) {
        let Ok(object) = apiserver::get_opt(&limits::api(client, &key), key.name.as_str()).await
        else {
            continue;
        };

        let limit = object.map(|object| translate::limit(key.kind, object));
        let held = request::keys(
            limit
                .iter()
                .flat_map(leases::entries)
                .map(|(lease, _)| lease),
        );
        unhealthy.retain(|holder| holder.limit != key || held.contains_key(&holder.lease.uid));
    }
}
