//! Reports what an outage leaves behind: an OOM-killed controller, disabled limits, and workloads
//! that are backing off because the webhook was unreachable.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::{Event, Pod};
use kube::ResourceExt as _;
use kube::api::{Api, ListParams};
use kube::core::Selector;

use super::admission::is_webhook_failure;
use super::deployment::Release;
use super::finding::join_truncated;
use super::{CheckContext, Finding};
use crate::cli::output::table::printable;
use crate::ledger::{LimitObject, Mode};

/// The maximum number of pods or events to read.
const READ_MAX: u32 = 500;
/// The longest backoff of a Job or ReplicaSet after a failed pod creation, in microseconds.
const BACKOFF_MAX: i64 = 1_000 * 1_000_000;

/// Reports controller replicas whose latest container exit was an OOM kill.
pub(super) async fn oom_kills(context: &CheckContext, release: &Release) -> Option<Finding> {
    let selector = release.deployment.spec.as_ref()?.selector.clone();
    let replicas = ListParams::default().labels_from(&Selector::try_from(selector).ok()?);
    let pods: Api<Pod> = Api::namespaced(context.client.clone(), &release.deployment.namespace()?);
    // The `placement` check reports a missing permission.
    let pods = pods.list(&replicas.limit(READ_MAX)).await.ok()?;

    let killed: Vec<String> = pods
        .iter()
        .filter(|pod| was_oom_killed(pod))
        .map(|pod| pod.name_any())
        .collect();
    (!killed.is_empty()).then(|| {
        Finding::warning(
            "memory",
            format!(
                "the controller was OOMKilled in pod {}",
                join_truncated(&killed)
            ),
            "raise controller.resources.limits.memory in the chart's values",
        )
    })
}

fn was_oom_killed(pod: &Pod) -> bool {
    let containers = pod
        .status
        .iter()
        .flat_map(|status| &status.container_statuses)
        .flatten();
    let mut exits = containers
        .flat_map(|container| container.state.iter().chain(&container.last_state))
        .filter_map(|state| state.terminated.as_ref());
    exits.any(|exit| exit.reason.as_deref() == Some("OOMKilled"))
}

/// Reports limits and locks that admit everything.
pub(super) fn disabled(limits: &[LimitObject]) -> Option<Finding> {
    let is_disabled = |limit: &&LimitObject| {
        limit
            .spec
            .read()
            .is_some_and(|spec| spec.mode == Mode::Disabled)
    };
    let keys = limits.iter().filter(is_disabled).map(|limit| &limit.key);
    // A worker's limit follows its family.
    let names: Vec<String> = keys
        .filter(|key| key.parent().is_none())
        .map(|key| format!("{}/{}", key.namespace, key.short()))
        .collect();
    (!names.is_empty()).then(|| {
        Finding::warning(
            "disabled",
            format!(
                "mode Disabled, so nothing is limited: {}",
                join_truncated(&names)
            ),
            "resume each one once it should apply again",
        )
    })
}

/// Reports workloads whose latest attempt to create a pod failed at the webhook. They retry with
/// exponential backoff, so they stay down after the controller has recovered.
pub(super) async fn backoffs(context: &CheckContext) -> Option<Finding> {
    let api: Api<Event> = Api::all(context.client.clone());
    let of_reason = async |reason: &str| {
        let params = ListParams::default().fields(&format!("reason={reason}"));
        api.list(&params.limit(READ_MAX))
            .await
            .ok()
            .map(|list| list.items)
    };

    let now = i64::try_from(context.clock.micros()).ok()?;
    let mut failures = of_reason("FailedCreate").await?;
    failures.retain(|failure| {
        is_webhook_failure(failure.message.as_deref().unwrap_or_default())
            && now.saturating_sub(last_seen(failure)) < BACKOFF_MAX
    });
    if failures.is_empty() {
        return None;
    }

    let workloads = backing_off(&failures, &of_reason("SuccessfulCreate").await?);
    (!workloads.is_empty()).then(|| {
        Finding::warning(
            "backoff",
            format!(
                "waiting to retry pods that were denied while the webhook was unreachable: {}",
                join_truncated(&workloads)
            ),
            "once a controller is ready, they retry within 17 minutes",
        )
    })
}

/// Returns the workloads that have created no pod since their failure.
fn backing_off(failures: &[Event], successes: &[Event]) -> Vec<String> {
    let has_recovered = |failure: &Event| {
        successes.iter().any(|success| {
            success.involved_object.uid == failure.involved_object.uid
                && last_seen(success) >= last_seen(failure)
        })
    };

    let names = failures
        .iter()
        .filter(|event| !has_recovered(event))
        .map(|event| &event.involved_object)
        .map(|object| {
            let kind = object.kind.as_deref().unwrap_or_default();
            let namespace = object.namespace.as_deref().unwrap_or_default();
            let name = object.name.as_deref().unwrap_or_default();
            printable(&format!("{kind} {namespace}/{name}"))
        });
    names.collect::<BTreeSet<_>>().into_iter().collect()
}

fn last_seen(event: &Event) -> i64 {
    let time = event
        .last_timestamp
        .as_ref()
        .or(event.metadata.creation_timestamp.as_ref());
    time.map_or(0, |time| time.0.as_microsecond())
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;
    use crate::cli::fixtures;

    #[test]
    fn oom_kill_is_found_before_and_after_the_restart() {
        let pod = |field: &str, reason: &str| {
            let container =
                json!({"name": "c", field: {"terminated": {"exitCode": 137, "reason": reason}}});
            from_value(json!({"status": {"containerStatuses": [container]}})).unwrap()
        };
        assert!(was_oom_killed(&pod("state", "OOMKilled")));
        assert!(was_oom_killed(&pod("lastState", "OOMKilled")));
        assert!(!was_oom_killed(&pod("lastState", "Error")));
    }

    #[test]
    fn only_disabled_limits_are_listed() {
        let limit = |name, mode| {
            fixtures::read(&fixtures::limit(
                name,
                json!({"slots": 1, "mode": mode}),
                &[],
            ))
        };
        assert_eq!(disabled(&[limit("a", "Paused")]), None);
        let found = disabled(&[limit("a", "Active"), limit("b", "Disabled")])
            .unwrap()
            .found;
        assert!(found.ends_with(": team/b"), "{found}");
    }

    #[test]
    fn workload_is_backing_off_until_it_creates_a_pod() {
        let event = |name: &str, minute: u8| -> Event {
            let object = json!({"kind": "Job", "namespace": "ci", "name": name, "uid": name});
            let at = format!("2026-11-21T10:{minute:02}:00Z");
            from_value(json!({"metadata": {}, "involvedObject": object, "lastTimestamp": at}))
                .unwrap()
        };
        let failures = [event("a", 5), event("a", 6), event("b", 5), event("c", 5)];
        let found = backing_off(&failures, &[event("a", 1), event("b", 7)]);
        assert_eq!(found, ["Job ci/a", "Job ci/c"]);
    }
}
