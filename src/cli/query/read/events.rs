//! Reads the latest controller events for pods and Jobs.
//!
//! Events carry causes that limits and pods do not reveal, and are the only source for users who
//! cannot read the limits. Claims report the same information in their status. Tested in
//! `tests/it/cli/request_status.rs`.

use std::collections::BTreeMap;

use futures::stream::{self, StreamExt as _};
use k8s_openapi::api::core::v1::Event;
use kube::Client;
use kube::api::{Api, ListParams};

use super::requests::READS_MAX;
use crate::api::names;
use crate::cli::output::table::printable;
use crate::cli::query::model::request::LatestEvent;
use crate::ledger::{Micros, Name, Reason, Uid};

/// The maximum number of pods to read events for in one call. Each pod costs one API request.
const PODS_MAX: usize = 32;
/// The maximum number of events to list per reason.
const LISTED_MAX: u32 = 500;

/// The reason of the event about a misspelt annotation key.
const UNKNOWN_ANNOTATION: &str = "UnknownAnnotation";

/// The reasons for writes that the API server rejected. Only events have the server's message.
pub(in crate::cli) const REJECTION_REASONS: [Reason; 3] = [
    Reason::RevealRefused,
    Reason::AbortRefused,
    Reason::LimitNotCreated,
];

/// Returns the latest event of each pod, omitting pods with no readable event.
pub(in crate::cli) async fn last(
    client: &Client,
    pods: impl IntoIterator<Item = (Uid, Name)>,
) -> BTreeMap<Uid, LatestEvent> {
    let reads = pods
        .into_iter()
        .take(PODS_MAX)
        .map(|(uid, namespace)| async move {
            let api: Api<Event> = Api::namespaced(client.clone(), namespace.as_str());
            let params = ListParams::default().fields(&format!("involvedObject.uid={uid}"));
            let found = api.list(&params).await.ok()?;
            Some((uid, newest(found.items)?))
        });

    let summaries: Vec<Option<(Uid, LatestEvent)>> = stream::iter(reads)
        .buffer_unordered(READS_MAX)
        .collect()
        .await;
    summaries.into_iter().flatten().collect()
}

/// Returns the pods with a rejected-write event: cluster-wide, or else in the namespace `own`.
pub(in crate::cli) async fn rejected(client: &Client, own: &str) -> BTreeMap<Uid, LatestEvent> {
    match rejected_in(client, None).await {
        Some(found) => found,
        None => rejected_in(client, Some(own)).await.unwrap_or_default(),
    }
}

/// Returns `None` if the events cannot be listed.
async fn rejected_in(
    client: &Client,
    namespace: Option<&str>,
) -> Option<BTreeMap<Uid, LatestEvent>> {
    let api: Api<Event> = match namespace {
        Some(namespace) => Api::namespaced(client.clone(), namespace),
        None => Api::all(client.clone()),
    };
    let lists = REJECTION_REASONS.map(|reason| {
        let params = ListParams::default()
            .limit(LISTED_MAX)
            .fields(&format!("reason={reason}"));
        let api = api.clone();
        async move { api.list(&params).await.map(|found| found.items) }
    });
    let found = futures::future::try_join_all(lists).await.ok()?;

    let mut by_pod: BTreeMap<Uid, Vec<Event>> = BTreeMap::new();
    for event in found.into_iter().flatten() {
        if let Some(uid) = event.involved_object.uid.as_deref() {
            by_pod.entry(uid.into()).or_default().push(event);
        }
    }

    Some(
        by_pod
            .into_iter()
            .filter_map(|(uid, events)| Some((uid, newest(events)?)))
            .collect(),
    )
}

fn newest(events: Vec<Event>) -> Option<LatestEvent> {
    // These do not explain a wait, so they must not hide an earlier event.
    let is_uninformative =
        |reason: &str| Reason::parse(reason) == Reason::Pending || reason == UNKNOWN_ANNOTATION;
    let ours = events
        .into_iter()
        .filter(|event| event.reporting_component.as_deref() == Some(names::REPORTER))
        .filter(|event| !event.reason.as_deref().is_some_and(is_uninformative));
    let last = ours.max_by_key(time_of)?;

    let time = time_of(&last);
    let message = printable(&last.message.unwrap_or_default());
    Some(LatestEvent {
        summary: (last.reason?, message),
        time,
    })
}

fn time_of(event: &Event) -> Option<Micros> {
    let precise = event.event_time.as_ref().map(|at| at.0);
    let time = precise.or_else(|| event.last_timestamp.as_ref().map(|at| at.0))?;
    u64::try_from(time.as_microsecond()).ok().map(Micros)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn newest_controller_event_is_selected() {
        let event = |reason: &str, second: u32, by: &str| -> Event {
            let event = json!({
                "metadata": {}, "involvedObject": {}, "reason": reason, "message": "why\u{7}",
                "reportingComponent": by, "eventTime": format!("2026-11-21T10:00:{second:02}.000000Z"),
            });
            serde_json::from_value(event).unwrap()
        };
        let events = vec![
            event("RevealRefused", 9, names::REPORTER),
            event("WaitingForSlots", 2, names::REPORTER),
            event("Pending", 20, names::REPORTER),
            event("UnknownAnnotation", 25, names::REPORTER),
            event("FailedScheduling", 30, "default-scheduler"),
        ];
        let summary = ("RevealRefused".to_owned(), "why\\u{7}".to_owned());
        let time = Some(Micros(1_795_255_209_000_000));
        assert_eq!(newest(events), Some(LatestEvent { summary, time }));
        assert_eq!(newest(Vec::new()), None);
    }
}
