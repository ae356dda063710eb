//! Finds running pods that ignored a missing limit or lock which now exists. They are never counted.

use std::collections::{BTreeMap, BTreeSet};

use super::Finding;
use super::finding::join_truncated;
use crate::cli::query::model::leases;
use crate::ledger::{LimitKey, LimitObject, Mode, RequestView, Uid};

/// Returns a warning if one of these pods runs without a lease on a limit that it requests.
pub(super) fn finding(limits: &[LimitObject], pods: &[RequestView]) -> Option<Finding> {
    let families: BTreeSet<&LimitKey> = limits
        .iter()
        .filter(|limit| limit.spec.read().is_some_and(|spec| spec.family.is_some()))
        .map(|limit| &limit.key)
        .collect();
    // Without a family, keys with a common prefix are unrelated limits.
    let family_or_self = |key: &LimitKey| match key.parent() {
        Some((family, _)) if families.contains(&family) => family,
        _ => key.clone(),
    };

    // A disabled limit counts no holders, and a startup limit no running pods.
    let counting = limits.iter().filter(|limit| {
        limit
            .spec
            .read()
            .is_some_and(|spec| spec.mode != Mode::Disabled && spec.startup_timeout.is_none())
    });
    let mut holders: BTreeMap<LimitKey, BTreeSet<&Uid>> = BTreeMap::new();
    for limit in counting {
        let uids = leases::entries(limit).map(|(lease, _)| &lease.uid);
        holders
            .entry(family_or_self(&limit.key))
            .or_default()
            .extend(uids);
    }

    let mut uncounted = Vec::new();
    for pod in pods {
        let (Ok(wants), Some(granted)) = (&pod.parsed, &pod.granted) else {
            continue;
        };
        let held = wants
            .mentions
            .iter()
            .filter(|mention| !mention.amount.is_rate());
        for key in held.map(|mention| family_or_self(&mention.limit)) {
            let was_granted = granted
                .leases
                .iter()
                .any(|lease| family_or_self(&lease.limit) == key);
            let lacks_lease = holders
                .get(&key)
                .is_some_and(|uids| !uids.contains(&pod.uid));
            if wants.ignore_missing && lacks_lease && !was_granted {
                uncounted.push(format!("{}/{} ({key})", pod.namespace, pod.name));
            }
        }
    }

    (!uncounted.is_empty()).then(|| {
        Finding::warning(
            "pods",
            format!(
                "running without being counted: {}",
                join_truncated(&uncounted)
            ),
            "they started with sluice.dev/if-missing: Ignore before the limit or lock existed; \
             replace them to count them",
        )
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cli::fixtures;

    #[test]
    fn pod_is_reported_only_if_an_existing_limit_should_count_it() {
        let lease = json!({"kind": "ConcurrencyLimit", "namespace": "team", "key": "db", "uid": "db", "slots": 1, "token": 1});
        for (name, mode, leases, holders, is_reported) in [
            ("db", "Active", json!([]), &[][..], true),
            ("other", "Active", json!([]), &[], false),
            ("db--replica", "Active", json!([]), &[], false),
            ("db", "Disabled", json!([]), &[], false),
            ("db", "Active", json!([lease]), &[], false),
            ("db", "Active", json!([]), &[("web", 1)], false),
        ] {
            let limit = fixtures::limit(name, json!({"slots": 1, "mode": mode}), holders);
            let record = json!({"attempt": 0, "leases": leases}).to_string();
            let annotations = json!({"sluice.dev/slots": "db", "sluice.dev/if-missing": "Ignore", "sluice.dev/granted": record});
            let mut pod = fixtures::waiting("web", 1, annotations);
            pod.data["spec"]["schedulingGates"] = json!([]);
            let found = finding(&[fixtures::read(&limit)], &[fixtures::pod(&pod).view]);
            assert_eq!(
                found.is_some(),
                is_reported,
                "{name} {mode} {leases} {holders:?}"
            );
        }
    }
}
