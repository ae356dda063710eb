//! Replacement credit: slots that a workload released with one pod and may take again with the
//! next.
//!
//! The pods of a Deployment, StatefulSet or DaemonSet run until they are replaced. If a large
//! request has reserved the free slots, a rollout could deadlock: the replacement pod waits for
//! that request, which waits for the workload's other pods, which Kubernetes replaces only after
//! the first replacement is ready. A replacement therefore bypasses reservations as long as its
//! workload holds no more slots than before. Job pods run to completion, and get no credit.
//!
//! Credit is not persisted. For a while after a leader change, any pod of such a workload that was
//! already waiting counts as a replacement. Tested in `ledger/tests/services.rs`.

use std::collections::BTreeMap;

use crate::data::bounds::REPLACED_WITHIN;
use crate::data::{LimitKey, Name, Now, RequestView, Tick, Units};

use super::SortKey;

/// The label on ReplicaSet pods that contains the template hash, which is also part of the pod
/// name.
const TEMPLATE_HASH: &str = "pod-template-hash";
/// The label on StatefulSet pods.
const STATEFUL_SET_POD: &str = "statefulset.kubernetes.io/pod-name";
/// The label on StatefulSet and DaemonSet pods.
const REVISION: &str = "controller-revision-hash";
/// The length of the random suffix of a generated name.
const RANDOM_SUFFIX_LEN: usize = 5;

/// The units that each workload has recently released.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct ReplacementCredits {
    units: BTreeMap<(LimitKey, Name, Name), (Units, Tick)>,
    /// The time of the next sweep for expired entries.
    next_sweep_at: Tick,
    /// The time at which this process became the leader.
    leader_since: Now,
}

impl ReplacementCredits {
    /// Records the start of a leadership term. Credit from before the term is unknown.
    pub(crate) fn on_term_start(&mut self, now: Now) {
        self.leader_since = now;
    }

    /// Credits a pod's workload with the units that the pod released.
    pub(crate) fn credit(&mut self, limit: &LimitKey, pod: &RequestView, units: Units, now: Tick) {
        let Some(workload) = workload_of(pod) else {
            return;
        };
        if self.next_sweep_at <= now {
            self.next_sweep_at = now.after(REPLACED_WITHIN);
            self.units.retain(|_, (_, until)| *until > now);
        }
        let key = (limit.clone(), pod.namespace.clone(), workload);
        let (sum, until) = self.units.entry(key).or_insert((0, now));
        if *until <= now {
            *sum = 0;
        }
        *sum = sum.saturating_add(units);
        *until = now.after(REPLACED_WITHIN);
    }

    /// Deducts the units granted to a pod from its workload's credit.
    pub(crate) fn debit(&mut self, limit: &LimitKey, pod: &RequestView, units: Units) {
        let Some(workload) = workload_of(pod) else {
            return;
        };
        let key = (limit.clone(), pod.namespace.clone(), workload);
        if let Some((sum, _)) = self.units.get_mut(&key) {
            *sum = sum.saturating_sub(units);
            if *sum == 0 {
                self.units.remove(&key);
            }
        }
    }

    /// Returns the units of a limit for which a workload's next pods may bypass reservations.
    pub(super) fn balance(
        &self,
        limit: &LimitKey,
        namespace: &Name,
        workload: &Name,
        sort_key: &SortKey,
        now: Tick,
    ) -> Units {
        let term_start = self.leader_since;
        if sort_key.rank.arrival < term_start.server && now < term_start.tick.after(REPLACED_WITHIN)
        {
            return Units::MAX;
        }
        let key = (limit.clone(), namespace.clone(), workload.clone());
        let known = self.units.get(&key).filter(|(_, until)| *until > now);
        known.map_or(0, |(units, _)| *units)
    }
}

/// Infers the name of a pod's Deployment, StatefulSet or DaemonSet from the pod's labels and name.
/// Returns `None` for other pods.
pub(crate) fn workload_of(pod: &RequestView) -> Option<Name> {
    let name = pod.name.as_str();
    let label = |key: &str| pod.labels.get(key).map(Name::as_str);
    if label(STATEFUL_SET_POD).is_some() {
        return name.rsplit_once('-').map(|(set, _)| set.into());
    }
    let generated = name.len().checked_sub(RANDOM_SUFFIX_LEN);
    let generated = generated.and_then(|length| name.get(..length))?;
    let Some(hash) = label(TEMPLATE_HASH) else {
        return label(REVISION).map(|_| generated.trim_end_matches('-').into());
    };
    // In a long name, the hash is truncated or missing.
    let generated = generated.trim_end_matches('-');
    let lengths = (0..=hash.len()).rev();
    let mut cut = lengths.filter_map(|length| {
        let part = hash.get(..length)?;
        generated.strip_suffix(part)?.strip_suffix('-')
    });
    Some(cut.next().unwrap_or(generated).into())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::testing::pod;

    #[test]
    fn pod_belongs_to_the_workload_that_replaces_it() {
        let long = "n".repeat(55);
        for (name, labels, workload) in [
            (
                "web-696b8d9f59-bbkzf",
                vec![(TEMPLATE_HASH, "696b8d9f59")],
                Some("web"),
            ),
            (
                "web-5c654df7d-98gk4",
                vec![(TEMPLATE_HASH, "5c654df7d")],
                Some("web"),
            ),
            (
                &format!("{long}-69bbkzf"),
                vec![(TEMPLATE_HASH, "696b8d9f59")],
                Some(&*long),
            ),
            (
                "kafka-12",
                vec![(STATEFUL_SET_POD, "kafka-12"), (REVISION, "x")],
                Some("kafka"),
            ),
            ("agent-x7k2p", vec![(REVISION, "x")], Some("agent")),
            (
                "render-x7k2p",
                vec![("batch.kubernetes.io/job-name", "render")],
                None,
            ),
            ("ab", vec![(TEMPLATE_HASH, "x")], None),
        ] {
            let mut view = pod(name, "gpu=1");
            let labels = labels.into_iter();
            view.labels = Arc::new(
                labels
                    .map(|(key, value)| (key.into(), value.into()))
                    .collect(),
            );
            assert_eq!(workload_of(&view), workload.map(Name::from), "{name}");
        }
    }
}
