//! Computes the commands that let a deadlocked Deployment finish its update.

use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use serde_json::json;

use crate::cli::command_line::changes;
use crate::ledger::{LimitKey, Span, Units, WorkloadCapacity};

/// How a Deployment replaces its pods.
pub(super) struct Strategy {
    /// The desired number of pods.
    pub(super) replicas: u64,
    /// `maxSurge` and `maxUnavailable`, as pod counts. `None` for the `Recreate` strategy.
    rolling: Option<(u64, u64)>,
    /// `progressDeadlineSeconds`.
    pub(super) deadline: Span,
    pub(super) is_paused: bool,
}

impl Strategy {
    pub(super) fn of(deployment: &Deployment) -> Option<Self> {
        let spec = deployment.spec.as_ref()?;
        let replicas = u64::try_from(spec.replicas.unwrap_or(1)).ok()?;
        let strategy = spec.strategy.as_ref();
        let rolls = strategy.is_none_or(|strategy| strategy.type_.as_deref() != Some("Recreate"));

        let rolling = strategy.and_then(|strategy| strategy.rolling_update.as_ref());
        let surge = rolling.and_then(|rolling| rolling.max_surge.as_ref());
        let surge = resolve_pod_count(surge, replicas, u64::div_ceil);
        let unavailable = rolling.and_then(|rolling| rolling.max_unavailable.as_ref());
        let unavailable = resolve_pod_count(unavailable, replicas, |all, of| {
            all.checked_div(of).unwrap_or(0)
        });
        // As in Kubernetes: without surge, at least one pod may be unavailable.
        let unavailable = unavailable.max(u64::from(surge == 0));

        let deadline = u64::try_from(spec.progress_deadline_seconds.unwrap_or(600)).ok()?;
        Some(Self {
            replicas,
            rolling: rolls.then_some((surge, unavailable)),
            deadline: Span::seconds(deadline),
            is_paused: spec.paused == Some(true),
        })
    }

    /// Returns the number of pods that the Deployment keeps available during an update.
    pub(super) fn min_available(&self) -> u64 {
        self.rolling.map_or(0, |(_, unavailable)| {
            self.replicas.saturating_sub(unavailable)
        })
    }
}

/// The slots of a workload whose pods leave too little of a limit for its waiting pod.
pub(super) struct Update {
    /// The number of its pods that hold slots.
    pub(super) running: u64,
    pub(super) capacity: WorkloadCapacity,
    /// The most slots that a pod of another template holds, if there is one.
    pub(super) old_request: Option<Units>,
    /// The slots that the workload cannot use. `None` for a lock or named slots, which have no size
    /// to set.
    pub(super) used_by_others: Option<Units>,
}

impl Update {
    /// Describes the commands that end the deadlock of the Deployment `name`, with their costs.
    pub(super) fn remedy(
        &self,
        strategy: &Strategy,
        name: &str,
        namespace: &str,
        limit: &LimitKey,
    ) -> String {
        let change = self.change_strategy(strategy, name, namespace);
        let change = change.as_deref().unwrap_or("request fewer slots");
        let needed = self
            .peak(strategy.min_available())
            .max(self.new_pods(strategy.replicas));
        format!("{change}{}", self.or_resize(limit, needed))
    }

    /// Returns the slots that `count` pods like the waiting one hold.
    fn new_pods(&self, count: u64) -> Units {
        count.saturating_mul(self.capacity.requested)
    }

    /// Returns the most slots that an update needs if it keeps `available` pods while another one
    /// starts. That is at its first step if the request shrinks, and otherwise at its last.
    fn peak(&self, available: u64) -> Units {
        let old_request = self.old_request.unwrap_or(self.capacity.requested);
        let kept = available.min(self.running);
        let kept_slots = kept.saturating_mul(old_request).min(self.capacity.held);
        let started = available.saturating_sub(kept).saturating_add(1);
        let first = kept_slots.saturating_add(self.new_pods(started));
        let last = self
            .new_pods(available)
            .saturating_add(old_request.min(kept_slots));
        first.max(last)
    }

    /// Returns the smallest change of the strategy that lets the update finish, or `None` if fewer
    /// pods would run afterwards.
    fn change_strategy(&self, strategy: &Strategy, name: &str, namespace: &str) -> Option<String> {
        let (surge, _) = strategy.rolling?;
        let capacity = self.capacity.available();
        if self.new_pods(self.running) > capacity {
            return None;
        }

        let available = (0..self.running).rfind(|pods| self.peak(*pods) <= capacity)?;
        let needed = strategy.replicas.saturating_sub(available);
        let (surge, fields) = match surge {
            0 => ("", json!({"maxUnavailable": needed})),
            _ => (
                "maxSurge to 0 and ",
                json!({"maxSurge": 0, "maxUnavailable": needed}),
            ),
        };
        Some(format!(
            "set spec.strategy.rollingUpdate.{surge}maxUnavailable to {needed} (`{}`), which \
             leaves {available} of its pods available during each update",
            changes::set_strategy(name, namespace, &fields)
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
                let command = changes::set_slots(limit, needed.saturating_add(others));
                format!(", or raise the limit for all its users: `{command}`")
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
