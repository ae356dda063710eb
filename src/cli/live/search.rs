//! Search for limits, pods, claims and Jobs by name, owner or kind, as in `job/render`.

use std::collections::BTreeSet;

use serde::Serialize;

use super::limit_row::{LiveLimitRow, is_counted, limit_row};
use super::live_snapshot::LiveSnapshot;
use super::request_row::{self, ROWS_MAX, RequestRow};
use super::requested::Selection;
use super::route::Route;
use crate::cli::args::kind;
use crate::cli::query::model::request::{self, RequestInfo};
use crate::cli::query::model::workload::Workload;
use crate::ledger::{LimitKey, Name};

/// The results of a search.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(crate) struct Matches {
    pub(crate) limits: Vec<LiveLimitRow>,
    pub(crate) requests: Vec<RequestRow>,
    /// Whether the results were truncated.
    pub(crate) more: bool,
    /// Whether the lookup of pods that are not watched is still in progress.
    pub(crate) pending: bool,
}

/// Finds objects whose name contains `text`, ignoring case. Exact names come first, then waiting requests.
pub(super) fn search(snapshot: &LiveSnapshot, text: &str, namespace: Option<&str>) -> Matches {
    let wanted = query_forms(text);
    let has = |names: &[String]| {
        names
            .iter()
            .map(|name| name.to_lowercase())
            .any(|name| wanted.iter().any(|query| name.contains(query)))
    };
    let in_scope = |of: &Name| namespace.is_none_or(|namespace| namespace == of.as_str());

    let selection = Selection::new(snapshot, namespace);
    let is_match = |key: &LimitKey| has(&names_of_limit(key));
    let cluster = &snapshot.cluster;
    let selected = cluster.limits.keys().filter(|key| selection.contains(key));
    // A missing limit has a page while requests wait for it.
    let awaited = snapshot.waits.by_limit.iter().filter(|(key, requests)| {
        requests
            .iter()
            .any(|request| is_counted(namespace, key, request))
    });
    let limits: BTreeSet<LimitKey> = selected
        .flat_map(|key| cluster.worker_keys(key).into_iter().chain([key.clone()]))
        .chain(awaited.map(|(key, _)| key.clone()))
        .chain(selection.unread.iter().cloned())
        .filter(is_match)
        .collect();
    let mut limits = Vec::from_iter(limits);
    limits.sort_by_cached_key(|key| key.label() != text);

    let mut requests: Vec<&RequestInfo> = snapshot
        .cluster
        .requests
        .values()
        .map(|request| &**request)
        .filter(|request| in_scope(&request.view.namespace) && has(&names(request)))
        .collect();
    // The page links to the pods of an owner by its name, which can be part of another's.
    let is_owned = |request: &&RequestInfo| request.owner.as_deref() == Some(text);
    if requests.iter().any(is_owned) {
        requests.retain(is_owned);
    }
    requests.sort_by_key(|request| {
        let view = &request.view;
        let is_exact = text.rsplit('/').next() == Some(view.name.as_str());
        (!is_exact, view.is_gate_open(), &view.namespace, &view.name)
    });

    let more = limits.len().max(requests.len()) > ROWS_MAX;
    limits.truncate(ROWS_MAX);
    requests.truncate(ROWS_MAX);

    let limits = limits
        .into_iter()
        .map(|key| limit_row(snapshot, &key, namespace));
    let requests = requests
        .into_iter()
        .map(|request| request_row::found(snapshot, request));
    Matches {
        limits: limits.collect(),
        requests: requests.collect(),
        more,
        pending: !snapshot.searched.contains(&Route::Search(text.to_owned())),
    }
}

/// Returns the query and, if it names a kind, its canonical form: `deploy/web` for
/// `deployment.apps/web`.
fn query_forms(text: &str) -> Vec<String> {
    let request = || {
        let (kind, name) = request::parse_name(text)?;
        Some(format!("{}/{name}", kind?.word()))
    };
    let limit = || {
        let (kind, name) = text.split_once('/')?;
        Some(format!("{}/{name}", kind::parse(kind)?.word()))
    };

    let workload = Workload::parse(text).map(|workload| workload.short());
    let other = workload.or_else(request).or_else(limit);
    std::iter::once(text.to_owned())
        .chain(other)
        .map(|form| form.to_lowercase())
        .collect()
}

fn names_of_limit(key: &LimitKey) -> Vec<String> {
    let names = [key.label(), key.text(), key.name.to_string()];
    let prefixes = [key.namespace.as_str(), key.kind.word()];
    names
        .into_iter()
        .flat_map(|name| prefixes.map(|prefix| format!("{prefix}/{name}")))
        .collect()
}

/// Returns the searchable names of a request and its owner.
fn names(request: &RequestInfo) -> Vec<String> {
    let view = &request.view;
    let mut names = vec![
        format!("{}/{}", view.namespace, view.name),
        format!("{}/{}", view.kind().word(), view.name),
    ];
    names.extend(request.owner.iter().chain(&request.holder).cloned());
    names.extend(request.workload.as_ref().map(Workload::short));
    names.extend(
        Workload::labelled(|label| view.labels.get(label)).map(|workload| workload.short()),
    );
    names
}
