//! Advice for pods that are blocked by other pods of the same Deployment or StatefulSet.
//!
//! Either the workload has more replicas than there are slots, or a rolling update is deadlocked:
//! the old pods hold the slots, and the Deployment keeps them until new pods are ready.
//! `tests/it/cli/advice.rs` verifies that the advice works.

use k8s_openapi::api::apps::v1::{Deployment, ReplicaSet, StatefulSet};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::api::Api;

use crate::cli::args::Server;
use crate::cli::query::model::command_line::set_slots;
use crate::cli::query::model::request::{self, RequestInfo};
use crate::cli::query::model::workload::Workload;
use crate::cli::query::read::lookup;
use crate::cli::query::read::snapshot::Snapshot;
use crate::ledger::{Cause, HolderKind, Lease, LimitKey, LimitKind, RequestState};

/// The annotation that holds the template revision of a Deployment or ReplicaSet.
const REVISION: &str = "deployment.kubernetes.io/revision";

/// Why a pod waits for its own workload.
pub(in crate::cli) struct Diagnosis {
    /// The cause and the commands that resolve it.
    pub(in crate::cli) advice: String,
    /// Whether an update cannot finish. Otherwise the pod may be an intended standby.
    pub(in crate::cli) is_deadlock: bool,
}

/// Returns a diagnosis if the pod cannot start until another pod of its Deployment or StatefulSet
/// terminates.
pub(in crate::cli) async fn diagnose(
    server: &Server,
    pod: &RequestInfo,
    snapshot: &Snapshot,
) -> Option<Diagnosis> {
    let is_supported = |it: &&Workload| matches!(it.kind, "Deployment" | "StatefulSet");
    let workload = pod.workload.as_ref().filter(is_supported)?;
    let Some(RequestState::Waiting(Some(Cause::NoRoom(full)))) =
        snapshot.ledger.request_state(&pod.view.uid)
    else {
        return None;
    };

    let limit = snapshot.limits.get(&full)?;
    let status = limit.status.read()?;
    // Ready pods hold no slots of a startup limit, so every replica gets its turn.
    if limit.spec.read()?.startup_timeout.is_some() {
        return None;
    }

    let is_local_pod =
        |it: &&Lease| it.kind == HolderKind::Pod && it.namespace == pod.view.namespace;
    let keys = request::keys(status.entries().filter(is_local_pod));
    let holder_info = lookup::by_uid(&server.client, HolderKind::Pod, &keys).await;
    let mut holders: Vec<RequestInfo> = holder_info.into_values().flatten().collect();
    // An unread holder may belong to the workload, and would make the advised numbers wrong.
    if holders.len() < status.entries().filter(is_local_pod).count() {
        return None;
    }
    holders.retain(|it| it.workload.as_ref() == Some(workload));
    if holders.is_empty() {
        return None;
    }
    let (blockers, held_by_others) = if holders.len() == status.entries().count() {
        ("all holders are", 0)
    } else {
        let held = snapshot
            .ledger
            .held_beside_own_workload(&pod.view.uid, &full)?;
        ("the slots that it needs are held by", held)
    };

    let demand = snapshot.ledger.demand(&pod.view.uid);
    let slots_per_pod = demand.iter().find(|it| it.0 == full)?.1.units();
    let (is_current, rollout) = match workload.kind {
        "Deployment" => read_deployment(server, workload, pod, &holders).await?,
        _ => (
            true,
            read_stateful_set(server, workload, pod, &holders).await?,
        ),
    };
    let rollout = Rollout {
        running: u64::try_from(holders.len()).ok()?,
        slots_per_pod,
        held_by_others,
        ..rollout
    };

    let remedy = rollout.remedy(workload, pod.view.namespace.as_str(), &full);
    let is_deadlock = remedy.is_some() && !rollout.is_same_template;
    let advice = match remedy {
        Some(remedy) => format!("{blockers} pods of the same {workload}, {remedy}"),
        None if is_current => return None,
        None => format!(
            "the pod was created from an earlier template of {workload} and will be replaced"
        ),
    };
    Some(Diagnosis {
        advice,
        is_deadlock,
    })
}

/// Reads the Deployment of a waiting pod. Also returns whether the pod has the current template.
async fn read_deployment(
    server: &Server,
    workload: &Workload,
    pod: &RequestInfo,
    holders: &[RequestInfo],
) -> Option<(bool, Rollout)> {
    let namespace = pod.view.namespace.as_str();
    let deployments: Api<Deployment> = Api::namespaced(server.client.clone(), namespace);
    let deployment = deployments.get(&workload.name).await.ok()?;

    let template = pod.template.as_deref()?;
    let sets: Api<ReplicaSet> = Api::namespaced(server.client.clone(), namespace);
    let set = sets.get(&format!("{}-{template}", workload.name)).await;
    let revision = set.ok()?.metadata.annotations?.remove(REVISION);
    let current = deployment.metadata.annotations.as_ref()?.get(REVISION);
    let is_current = revision.as_ref() == current;

    let has_template = |it: &RequestInfo| it.template.as_deref() == Some(template);
    let rollout = Rollout {
        is_same_template: is_current && holders.iter().all(has_template),
        ..Rollout::of(&deployment)?
    };
    Some((is_current, rollout))
}

/// Reads the StatefulSet of a waiting pod. Its updates cannot deadlock, because each pod is stopped
/// before its replacement is created.
async fn read_stateful_set(
    server: &Server,
    workload: &Workload,
    pod: &RequestInfo,
    holders: &[RequestInfo],
) -> Option<Rollout> {
    let namespace = pod.view.namespace.as_str();
    let sets: Api<StatefulSet> = Api::namespaced(server.client.clone(), namespace);
    let spec = sets.get(&workload.name).await.ok()?.spec?;

    let start = spec.ordinals.and_then(|it| it.start).unwrap_or(0);
    let end = usize::try_from(start).ok()?.saturating_add(holders.len());
    let is_surplus = |name: &&str| {
        let ordinal = name.rsplit('-').next().and_then(|it| it.parse().ok());
        ordinal.is_some_and(|it: usize| it >= end)
    };
    let names = holders.iter().map(|it| it.view.name.as_str());
    let is_ordered = spec.pod_management_policy.as_deref() != Some("Parallel");
    let surplus = names.filter(|name| is_ordered && is_surplus(name));

    Some(Rollout {
        replicas: u64::try_from(spec.replicas.unwrap_or(1)).ok()?,
        surplus: surplus.map(str::to_owned).collect(),
        is_same_template: true,
        ..Rollout::default()
    })
}

/// The rollout state of a Deployment or StatefulSet whose pods leave too few slots of a limit.
#[derive(Clone, Debug, Default)]
struct Rollout {
    /// The desired number of pods.
    replicas: u64,
    /// `maxSurge` and `maxUnavailable`, as pod counts. `None` for the `Recreate` strategy.
    rolling: Option<(u64, u64)>,
    /// The number of its pods that hold slots.
    running: u64,
    /// Whether the holders and the waiting pod all have the current template, so that no update is
    /// in progress.
    is_same_template: bool,
    /// The slots requested per pod.
    slots_per_pod: u64,
    /// The slots that other long-running workloads hold.
    held_by_others: u64,
    /// The holders that a scale-down would not remove, because a StatefulSet removes no pod while
    /// one with a lower ordinal is not ready.
    surplus: Vec<String>,
}

impl Rollout {
    fn of(deployment: &Deployment) -> Option<Self> {
        let spec = deployment.spec.as_ref()?;
        let replicas = u64::try_from(spec.replicas.unwrap_or(1)).ok()?;
        let strategy = spec.strategy.as_ref();
        let rolls = strategy.is_none_or(|it| it.type_.as_deref() != Some("Recreate"));

        let rolling = strategy.and_then(|it| it.rolling_update.as_ref());
        let surge = rolling.and_then(|it| it.max_surge.as_ref());
        let surge = resolve_pod_count(surge, replicas, u64::div_ceil);
        let unavailable = rolling.and_then(|it| it.max_unavailable.as_ref());
        let unavailable = resolve_pod_count(unavailable, replicas, |all, of| {
            all.checked_div(of).unwrap_or(0)
        });
        // As in Kubernetes: without surge, at least one pod may be unavailable.
        let unavailable = unavailable.max(u64::from(surge == 0));

        Some(Self {
            replicas,
            rolling: rolls.then_some((surge, unavailable)),
            ..Self::default()
        })
    }

    /// Describes the deadlock and the command that resolves it. Returns `None` if the update can
    /// proceed unaided.
    fn remedy(&self, workload: &Workload, namespace: &str, limit: &LimitKey) -> Option<String> {
        let slots = |pods: u64| match limit.kind {
            LimitKind::Lock => String::new(),
            LimitKind::Limit => format!(
                ", or add slots to the limit: `{}`",
                set_slots(
                    limit,
                    pods.saturating_mul(self.slots_per_pod)
                        .saturating_add(self.held_by_others)
                )
            ),
        };

        if self.is_same_template {
            let replicas = self.replicas;
            let running = self.running;
            let pods = self.surplus.join(" ");
            if !pods.is_empty() && replicas <= running {
                return Some(format!(
                    "which is deadlocked, because Kubernetes removes no surplus pod while an \
                     earlier one is waiting: run `kubectl delete pod {pods} -n {namespace}`"
                ));
            }

            let delete = if pods.is_empty() {
                String::new()
            } else {
                format!(
                    " and then, because Kubernetes removes no pod while an earlier one is \
                     waiting, `kubectl delete pod {pods} -n {namespace}`"
                )
            };
            return (replicas > running).then(|| {
                format!(
                    "which has {replicas} replicas but capacity for only {running}; scale it \
                     down: `kubectl scale {}/{} -n {namespace} --replicas={running}`{delete}{}",
                    workload.kind.to_lowercase(),
                    workload.name,
                    slots(replicas)
                )
            });
        }

        let (surge, unavailable) = self.rolling?;
        // The Deployment stops an old pod only while more than the minimum number are available.
        let min_available = self.replicas.saturating_sub(unavailable);
        if self.running > min_available {
            return None;
        }

        let needed = self.replicas.saturating_sub(self.running).saturating_add(1);
        let (settings, patch) = match surge {
            0 => (
                format!("maxUnavailable to {needed}"),
                format!(r#"{{"maxUnavailable":{needed}}}"#),
            ),
            _ => (
                format!("maxSurge to 0 and maxUnavailable to {needed}"),
                format!(r#"{{"maxSurge":0,"maxUnavailable":{needed}}}"#),
            ),
        };
        Some(format!(
            "which keeps them until a new pod is ready: set \
             spec.strategy.rollingUpdate.{settings} (`kubectl patch deployment/{} -n \
             {namespace} -p '{{\"spec\":{{\"strategy\":{{\"rollingUpdate\":{patch}}}}}}}'`){}",
            workload.name,
            slots(min_available.saturating_add(1))
        ))
    }
}

/// Resolves a pod count or a percentage of `replicas`. Defaults to 25%.
fn resolve_pod_count(
    value: Option<&IntOrString>,
    replicas: u64,
    rounded: impl Fn(u64, u64) -> u64,
) -> u64 {
    let percent = match value {
        Some(IntOrString::Int(pods)) => return u64::try_from(*pods).unwrap_or(0),
        Some(IntOrString::String(text)) => text.trim_end_matches('%').parse().unwrap_or(0),
        None => 25,
    };
    rounded(replicas.saturating_mul(percent), 100)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Returns the advice when `running` pods hold slots, all with either the waiting pod's
    /// template or an earlier one.
    fn advice_for(
        replicas: u32,
        strategy: Value,
        running: u64,
        is_same_template: bool,
    ) -> Option<String> {
        let spec =
            json!({"replicas": replicas, "strategy": strategy, "selector": {}, "template": {}});
        let deployment = serde_json::from_value(json!({"metadata": {}, "spec": spec})).unwrap();
        let rollout = Rollout {
            running,
            is_same_template,
            slots_per_pod: 2,
            ..Rollout::of(&deployment).unwrap()
        };
        let limit = LimitKey::new(LimitKind::Limit, "ns".into(), "gpu".into());
        rollout.remedy(&Workload::parse("deploy/web").unwrap(), "ns", &limit)
    }

    #[test]
    fn rollout_advice_depends_on_strategy() {
        let rolling = |surge: u32, unavailable: u32| json!({"rollingUpdate": {"maxSurge": surge, "maxUnavailable": unavailable}});
        for (replicas, strategy, running, is_same_template, expected) in [
            // With the default strategy, a single replica is never allowed to be unavailable.
            (
                1,
                json!({}),
                1,
                false,
                Some("maxSurge to 0 and maxUnavailable to 1 ("),
            ),
            (
                3,
                rolling(0, 1),
                2,
                false,
                Some("rollingUpdate.maxUnavailable to 2 ("),
            ),
            (
                3,
                rolling(0, 1),
                2,
                false,
                Some("`sluice set slots gpu 6 -n ns`"),
            ),
            // The Deployment is allowed to stop an old pod, so it makes progress.
            (3, rolling(0, 1), 3, false, None),
            (3, rolling(1, 1), 3, false, None),
            (
                8,
                rolling(2, 0),
                8,
                false,
                Some("maxSurge to 0 and maxUnavailable to 1 ("),
            ),
            (2, json!({"type": "Recreate"}), 1, false, None),
            // No update is in progress, but there are more replicas than slots.
            (
                3,
                rolling(0, 1),
                2,
                true,
                Some("--replicas=2`, or add slots to the limit: `sluice set slots gpu 6 -n ns`"),
            ),
        ] {
            let advice = advice_for(replicas, strategy.clone(), running, is_same_template);
            let good = match expected {
                Some(part) => advice.as_deref().is_some_and(|it| it.contains(part)),
                None => advice.is_none(),
            };
            assert!(
                good,
                "{replicas} {strategy} {running} {is_same_template}: {advice:?}"
            );
        }
    }

    #[test]
    fn scaled_down_stateful_set_deadlocks_only_with_a_surplus_holder() {
        let limit = LimitKey::new(LimitKind::Limit, "ns".into(), "gpu".into());
        let remedy = |surplus| {
            let rollout = Rollout {
                replicas: 2,
                running: 2,
                is_same_template: true,
                surplus,
                ..Rollout::default()
            };
            rollout.remedy(&Workload::parse("sts/db").unwrap(), "ns", &limit)
        };
        assert!(
            remedy(vec!["db-2".to_owned()])
                .unwrap()
                .ends_with("`kubectl delete pod db-2 -n ns`")
        );
        assert_eq!(remedy(Vec::new()), None);
    }
}
