//! Finds the mistakes in the request of a CronJob's next run.
//!
//! A mistake is a cause that the template and the limits' specs determine. Whatever may have changed by
//! the time of the run is none, and neither is a limit that cannot be read.

use super::request_status::request_status;
use crate::cli::query::read::snapshot::Snapshot;
use crate::ledger::{Reason, RequestStatus, Uid};

/// Returns the status that the run would have, if it could not start until a user acts.
pub(crate) fn mistake(snapshot: &Snapshot, uid: &Uid) -> Option<RequestStatus> {
    let status = request_status(snapshot, uid)?;
    // A schedule may scale a limit to zero outside the hours of the run.
    let is_drained = status
        .limit
        .as_ref()
        .and_then(|key| snapshot.limits.get(key)?.spec.read())
        .is_some_and(|spec| spec.capacity == 0);

    // A worker's label is not checked, because Kubernetes or a webhook may add it to the pod.
    let is_mistake = match status.reason {
        Reason::ExceedsLimit => !is_drained,
        Reason::LimitNotFound
        | Reason::NoDecay
        | Reason::NamespaceNotAllowed
        | Reason::PodsOnly
        | Reason::BadAnnotation => true,
        _ => false,
    };
    is_mistake.then_some(status)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::{Value, json};

    use super::*;
    use crate::cli::fixtures::{self, limit};
    use crate::cli::query::model::visibility::{Listing, Visibility};
    use crate::cli::query::read::cron_jobs::next_run;
    use crate::cli::query::read::snapshot::Observed;

    /// Returns the snapshot for a CronJob with these annotations on its Job or on its pods.
    fn snapshot(annotations: &Value, is_whole: bool) -> Snapshot {
        let metadata = json!({"annotations": annotations, "labels": {"sluice.dev/worker": "w1"}});
        let mut job = json!({"spec": {"template": {"spec": {"containers": [{"name": "c"}]}}}});
        if is_whole {
            job["metadata"] = metadata;
        } else {
            job["spec"]["template"]["metadata"] = metadata;
        }
        let cron_job = json!({"metadata": {"name": "nightly", "namespace": "team", "uid": "cron"},
            "spec": {"jobTemplate": job}});
        let run = next_run(&serde_json::from_value(cron_job).unwrap());

        let holders = [("holder", 3)];
        let limits = [
            limit("db", json!({"slots": 3}), &holders),
            limit("night", json!({"slots": 0}), &[]),
            limit("paused", json!({"slots": 1, "mode": "Paused"}), &[]),
            limit("gpu", json!({"slots": 2, "perWorker": {}}), &[]),
            limit(
                "pool",
                json!({"slots": 2, "perWorker": {"podLabel": "added-later"}}),
                &[],
            ),
        ];
        Snapshot::of_next_runs(Observed {
            limits: limits.iter().map(fixtures::read).collect(),
            requests: run.into_iter().map(Arc::new).collect(),
            visibility: Visibility::complete(),
            now: fixtures::NOW,
            ..Observed::default()
        })
    }

    #[test]
    fn only_requests_that_need_a_correction_are_mistakes() {
        let slots = |slots: &str| json!({"sluice.dev/slots": slots});
        let impatient = json!({"sluice.dev/slots": "typo", "sluice.dev/timeout": "0s", "sluice.dev/on-timeout": "Fail"});
        for (annotations, expected) in [
            (slots("typo"), Some(Reason::LimitNotFound)),
            (impatient, Some(Reason::LimitNotFound)),
            (
                json!({"sluice.dev/locks": "db"}),
                Some(Reason::LimitNotFound),
            ),
            (slots("db=4"), Some(Reason::ExceedsLimit)),
            (slots("gpu=3"), Some(Reason::ExceedsLimit)),
            (
                json!({"sluice.dev/rate-limits": "db"}),
                Some(Reason::NoDecay),
            ),
            (slots("db=3"), None),
            (slots("gpu=2"), None),
            (slots("pool"), None),
            (slots("night"), None),
            (slots("paused"), None),
            (
                json!({"sluice.dev/slots": "typo", "sluice.dev/if-missing": "Ignore"}),
                None,
            ),
            (json!({}), None),
        ] {
            for is_whole in [false, true] {
                let found = mistake(&snapshot(&annotations, is_whole), &"cron".into());
                let reason = found.map(|status| status.reason);
                assert_eq!(reason, expected, "{annotations}, whole: {is_whole}");
            }
        }
    }

    #[test]
    fn member_gets_no_verdict_on_an_unreadable_limit_and_no_advice_to_create_one() {
        let as_member = |slots: &str| {
            let mut snapshot = snapshot(&json!({"sluice.dev/slots": slots}), false);
            let listings = [("team", Listing::Read), ("closed", Listing::Denied)];
            fixtures::restrict(&mut snapshot, &listings);
            mistake(&snapshot, &"cron".into()).map(|status| status.message)
        };
        assert_eq!(as_member("closed/db=99"), None);
        assert_eq!(as_member("unlisted/db"), None);
        let message = as_member("matlab").unwrap();
        assert!(
            message.ends_with("for one in another namespace"),
            "{message}"
        );
    }
}
