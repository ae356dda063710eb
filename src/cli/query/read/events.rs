//! Reads the latest controller events for pods and Jobs.
//!
//! Events carry causes that limits and pods do not reveal, and are the only source for users who
//! cannot read the limits. Claims report the same information in their status. Tested in
//! `tests/it/cli/why/request_status.rs`.

use std::collections::BTreeMap;

use futures::stream::{self, StreamExt as _};
use k8s_openapi::api::core::v1::Event;
use kube::Client;
use kube::api::{Api, ListParams};

use super::requests::READS_MAX;
use crate::api::names;
use crate::cli::error::CliError;
use crate::cli::objects::list_pages;
use crate::cli::query::model::request::{LatestEvents, Statement};
use crate::client::convert;
use crate::controller::translate::event::{read_old_pods, read_related};
use crate::ledger::{Micros, Name, Reason, Uid};

/// The maximum number of pods to read events for in one call. Each pod costs one API request.
const PODS_MAX: usize = 32;
/// The maximum number of events to list per reason.
const LISTED_MAX: u32 = 500;

/// The reason of the event about a misspelt annotation key.
const UNKNOWN_ANNOTATION: &str = "UnknownAnnotation";

/// The reasons for writes that the API server rejected. Only events have the server's message.
pub(crate) const REJECTION_REASONS: [Reason; 3] = [
    Reason::RevealRefused,
    Reason::AbortRefused,
    Reason::LimitNotCreated,
];

/// The latest events of each pod or Job. Those without a readable event are omitted.
pub(crate) type Events = BTreeMap<Uid, LatestEvents>;

/// Returns the field selector for the controller's events.
pub(crate) fn selector() -> String {
    format!("reportingComponent={}", names::REPORTER)
}

/// Reads the events of these pods and Jobs, with one request for each.
pub(crate) async fn of_requests(
    client: &Client,
    requests: impl IntoIterator<Item = (Uid, Name)>,
) -> Events {
    let reads = requests
        .into_iter()
        .take(PODS_MAX)
        .map(|(uid, namespace)| async move {
            let api: Api<Event> = Api::namespaced(client.clone(), namespace.as_str());
            let params = ListParams::default().fields(&format!("involvedObject.uid={uid}"));
            let found = api.list(&params).await;
            found.map(|list| list.items).unwrap_or_default()
        });

    let found: Vec<Vec<Event>> = stream::iter(reads)
        .buffer_unordered(READS_MAX)
        .collect()
        .await;
    latest(found.into_iter().flatten().filter_map(read))
}

/// Reads the events of all pods and Jobs in a namespace, with one paged list.
pub(super) async fn of_namespace(client: &Client, namespace: &Name) -> Result<Events, CliError> {
    let api: Api<Event> = Api::namespaced(client.clone(), namespace.as_str());
    let params = ListParams::default().fields(&selector());
    let mut events = Events::new();
    list_pages(&api, "events", params, |event| {
        if let Some((uid, event)) = read(event) {
            events.entry(uid).or_default().record(event);
        }
    })
    .await?;
    Ok(events)
}

/// Reads the events of those `waiting` requests for which the API server has rejected a write. They
/// are searched for cluster-wide, or else in the namespace `own`.
pub(crate) async fn of_rejected(
    client: &Client,
    own: &str,
    waiting: &BTreeMap<Uid, Name>,
) -> Events {
    let mut events = match rejections(client, None).await {
        Some(found) => found,
        None => rejections(client, Some(own)).await.unwrap_or_default(),
    };
    events.retain(|uid, _| waiting.contains_key(uid));

    // A newer event may report that the request is waiting for slots again.
    let rejected: Vec<(Uid, Name)> = waiting
        .iter()
        .filter(|(uid, _)| events.contains_key(*uid))
        .map(|(uid, namespace)| (uid.clone(), namespace.clone()))
        .collect();
    events.extend(of_requests(client, rejected).await);
    events
}

/// Returns `None` if the events cannot be listed.
async fn rejections(client: &Client, namespace: Option<&str>) -> Option<Events> {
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
    Some(latest(found.into_iter().flatten().filter_map(read)))
}

/// Retains the latest events of each object.
pub(crate) fn latest(all: impl IntoIterator<Item = (Uid, Statement)>) -> Events {
    let mut events = Events::new();
    for (uid, event) in all {
        events.entry(uid).or_default().record(event);
    }
    events
}

/// Parses an event of the controller, and returns it with the UID of its object.
pub(crate) fn read(event: Event) -> Option<(Uid, Statement)> {
    let statement = Statement {
        time: time_of(&event),
        limit: event.related.and_then(read_related),
        old_pods: event.metadata.annotations.as_ref().and_then(read_old_pods),
        ..Statement::new(&event.reason?, &event.message.unwrap_or_default())
    };
    let is_ours = event.reporting_component.as_deref() == Some(names::REPORTER);
    // These do not explain a wait, so they must not hide an earlier event.
    let is_uninformative =
        statement.reason == Reason::Pending || statement.reason_name == UNKNOWN_ANNOTATION;
    (is_ours && !is_uninformative).then_some((event.involved_object.uid?.into(), statement))
}

fn time_of(event: &Event) -> Option<Micros> {
    let precise = event.event_time.as_ref().map(|at| at.0);
    let time = precise.or_else(|| event.last_timestamp.as_ref().map(|at| at.0))?;
    convert::micros(time)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn wait_is_explained_by_the_newest_controller_event_other_than_a_timeout() {
        let event = |reason: &str, second: u32, by: &str| -> Event {
            let event = json!({
                "metadata": {}, "involvedObject": {"uid": "pod"}, "reason": reason, "message": "why\u{7}",
                "reportingComponent": by, "eventTime": format!("2026-11-21T10:00:{second:02}.000000Z"),
            });
            serde_json::from_value(event).unwrap()
        };
        let events = vec![
            event("RevealRefused", 9, names::REPORTER),
            event("WaitingForSlots", 2, names::REPORTER),
            event("Pending", 20, names::REPORTER),
            event("UnknownAnnotation", 25, names::REPORTER),
            event("SlotTimeout", 27, names::REPORTER),
            event("FailedScheduling", 30, "default-scheduler"),
        ];
        let time = Some(Micros(1_795_255_209_000_000));
        let latest = &latest(events.into_iter().filter_map(read))[&Uid::from("pod")];
        let expected = Statement {
            time,
            message: "why\\u{7}".to_owned(),
            ..Statement::new("RevealRefused", "")
        };
        assert_eq!(latest.of_wait(), Some(&expected));
        assert_eq!(latest.newest().unwrap().reason, Reason::SlotTimeout);
    }
}
