//! Decides whether a Deployment or StatefulSet can finish its update, and which commands let it.

use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use crate::cli::query::model::command_line::set_slots;
use crate::cli::query::model::workload::Workload;
use crate::ledger::{LimitKey, Units, WorkloadCapacity};

/// The rollout state of a Deployment or StatefulSet whose pods leave too few slots of a limit.
#[derive(Clone, Debug, Default)]
pub(super) struct Rollout {
    /// The desired number of pods.
    pub(super) replicas: u64,
    /// `maxSurge` and `maxUnavailable`, as pod counts. `None` for the `Recreate` strategy.
    pub(super) rolling: Option<(u64, u64)>,
    /// The number of its pods that hold slots.
    pub(super) running: u64,
    /// Whether the holders and the waiting pod all have the current template, so that no update is
    /// in progress.
    pub(super) is_same_template: bool,
    pub(super) capacity: WorkloadCapacity,
    /// The most slots that a pod of an earlier template holds.
    pub(super) old_request: Units,
    /// The slots that the workload cannot use. `None` for a lock or named slots, which have no size
    /// to set.
    pub(super) used_by_others: Option<Units>,
    /// The holders that a scale-down would not remove, because a StatefulSet removes no pod while
    /// one with a lower ordinal is not ready.
    pub(super) surplus: Vec<String>,
}

impl Rollout {
    pub(super) fn of(deployment: &Deployment) -> Option<Self> {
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

    /// Returns the number of pods that a Deployment keeps available during an update.
    pub(super) fn min_available(&self) -> u64 {
        self.rolling.map_or(0, |(_, unavailable)| {
            self.replicas.saturating_sub(unavailable)
        })
    }

    /// Describes the problem and the commands that resolve it. Returns `None` if the workload can
    /// proceed unaided.
    pub(super) fn remedy(
        &self,
        workload: &Workload,
        namespace: &str,
        limit: &LimitKey,
    ) -> Option<String> {
        if self.is_same_template {
            return self.remedy_for_replicas(workload, namespace, limit);
        }
        // The Deployment stops an old pod only while more than the minimum number are available.
        if self.running > self.min_available() {
            return None;
        }

        let strategy = self.change_strategy(workload, namespace);
        let strategy = strategy.as_deref().unwrap_or("request fewer slots");
        let needed = self
            .peak(self.min_available())
            .max(self.new_pods(self.replicas));
        let resize = self.or_resize(limit, needed);
        Some(format!(
            "which keeps them until a new pod is ready: {strategy}{resize}"
        ))
    }

    fn remedy_for_replicas(
        &self,
        workload: &Workload,
        namespace: &str,
        limit: &LimitKey,
    ) -> Option<String> {
        let Self {
            replicas, running, ..
        } = *self;
        let pods = self.surplus.join(" ");
        if replicas <= running {
            return (!pods.is_empty()).then(|| {
                format!(
                    "which is deadlocked, because Kubernetes removes no surplus pod while an \
                     earlier one is waiting: run `kubectl delete pod {pods} -n {namespace}`"
                )
            });
        }

        let delete = if pods.is_empty() {
            String::new()
        } else {
            format!(
                " and then, because Kubernetes removes no pod while an earlier one is waiting, \
                 `kubectl delete pod {pods} -n {namespace}`"
            )
        };
        let waiting = self.new_pods(replicas.saturating_sub(running));
        Some(format!(
            "which has {replicas} replicas but capacity for only {running}; scale it down: \
             `kubectl scale {}/{} -n {namespace} --replicas={running}`{delete}{}",
            workload.kind.to_lowercase(),
            workload.name,
            self.or_resize(limit, self.capacity.held.saturating_add(waiting))
        ))
    }

    /// Returns the slots that `count` pods like the waiting one hold.
    fn new_pods(&self, count: u64) -> Units {
        count.saturating_mul(self.capacity.requested)
    }

    /// Returns the most slots that an update needs if it keeps `available` pods while another one
    /// starts. That is at its first step if the request shrinks, and otherwise at its last.
    fn peak(&self, available: u64) -> Units {
        let kept = available.min(self.running);
        let kept_slots = kept
            .saturating_mul(self.old_request)
            .min(self.capacity.held);
        let started = available.saturating_sub(kept).saturating_add(1);
        let first = kept_slots.saturating_add(self.new_pods(started));
        let last = self
            .new_pods(available)
            .saturating_add(self.old_request.min(kept_slots));
        first.max(last)
    }

    /// Returns the smallest change of the strategy that lets the update finish, or `None` if fewer
    /// pods would run afterwards.
    fn change_strategy(&self, workload: &Workload, namespace: &str) -> Option<String> {
        let (surge, _) = self.rolling?;
        let capacity = self.capacity.available();
        if self.new_pods(self.running) > capacity {
            return None;
        }

        let available = (0..self.running).rfind(|pods| self.peak(*pods) <= capacity)?;
        let needed = self.replicas.saturating_sub(available);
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
            "set spec.strategy.rollingUpdate.{settings} (`kubectl patch deployment/{} -n \
             {namespace} -p '{{\"spec\":{{\"strategy\":{{\"rollingUpdate\":{patch}}}}}}}'`)",
            workload.name
        ))
    }

    /// Returns the alternative of enlarging the limit, so that the workload can hold `needed` slots.
    fn or_resize(&self, limit: &LimitKey, needed: Units) -> String {
        let is_too_small = needed > self.capacity.in_limit;
        if needed > self.capacity.in_namespace {
            let also = if is_too_small { "slots and " } else { "" };
            return format!(", or raise the limit's {also}maxSlotsPerNamespace");
        }
        match self.used_by_others {
            Some(others) if is_too_small => {
                let command = set_slots(limit, needed.saturating_add(others));
                format!(", or add slots to the limit: `{command}`")
            }
            _ => String::new(),
        }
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
    use crate::ledger::LimitKind;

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
            old_request: 2,
            capacity: WorkloadCapacity {
                requested: 2,
                held: running * 2,
                in_limit: running * 2,
                in_namespace: u64::MAX,
                holders: Vec::new(),
            },
            used_by_others: Some(0),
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
