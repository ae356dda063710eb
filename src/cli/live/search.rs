//! Search for limits, pods, claims and Jobs by name, owner or kind, as in `job/render`.

use serde::Serialize;

use super::lines::{Line, line, workers};
use super::picture::Picture;
use super::request_row::{self, ROWS_MAX, RequestRow};
use crate::cli::look::kind;
use crate::cli::look::request::{self, RequestRead};
use crate::cli::look::workload::Workload;
use crate::ledger::{LimitObject, Name};

/// The results of a search.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(in crate::cli) struct Matches {
    pub(in crate::cli) limits: Vec<Line>,
    pub(in crate::cli) requests: Vec<RequestRow>,
    /// Whether the results were truncated.
    pub(in crate::cli) more: bool,
}

/// Finds objects whose name contains `text`, ignoring case. Waiting requests come first.
pub(super) fn found(picture: &Picture, text: &str, namespace: Option<&str>) -> Matches {
    let wanted = spellings(text);
    let has = |names: &[String]| {
        let mut names = names.iter().map(|it| it.to_lowercase());
        names.any(|name| wanted.iter().any(|it| name.contains(it)))
    };
    let is_shown = |of: &Name| namespace.is_none_or(|it| it == of.as_str());
    let limits = picture.snapshot.limits.values();
    let mut limits: Vec<&LimitObject> = limits
        .filter(|it| is_shown(&it.key.namespace) && has(&names_of_limit(it)))
        .collect();
    let requests = picture.snapshot.requests.values().map(|it| &**it);
    let mut requests: Vec<&RequestRead> = requests
        .filter(|it| is_shown(&it.view.namespace) && has(&names(it)))
        .collect();
    requests.sort_by_key(|it| {
        let view = &it.view;
        (view.is_gate_open(), &view.namespace, &view.name)
    });
    let more = limits.len().max(requests.len()) > ROWS_MAX;
    limits.truncate(ROWS_MAX);
    requests.truncate(ROWS_MAX);
    let workers = workers(picture);
    let limits = limits.into_iter().map(|it| line(picture, it, &workers));
    let requests = requests
        .into_iter()
        .map(|it| request_row::found(picture, it));
    Matches {
        limits: limits.collect(),
        requests: requests.collect(),
        more,
    }
}

/// Returns the query and, if it names a kind, its canonical form: `deploy/web` for
/// `deployment.apps/web`.
fn spellings(text: &str) -> Vec<String> {
    let request = || {
        let (kind, name) = request::spelled(text)?;
        Some(format!("{}/{name}", kind?.word()))
    };
    let limit = || {
        let (kind, name) = text.split_once('/')?;
        Some(format!("{}/{name}", kind::spelled(kind)?.word()))
    };
    let workload = Workload::spelled(text).map(|it| it.short());
    let other = workload.or_else(request).or_else(limit);
    let all = std::iter::once(text.to_owned()).chain(other);
    all.map(|it| it.to_lowercase()).collect()
}

fn names_of_limit(limit: &LimitObject) -> [String; 2] {
    let key = &limit.key;
    [
        format!("{}/{}", key.namespace, key.text()),
        format!("{}/{}", key.kind.word(), key.text()),
    ]
}

/// Returns the searchable names of a request and its owner.
fn names(read: &RequestRead) -> Vec<String> {
    let view = &read.view;
    let mut names = vec![
        format!("{}/{}", view.namespace, view.name),
        format!("{}/{}", view.kind().word(), view.name),
    ];
    names.extend(read.owner.iter().chain(&read.holder).cloned());
    names.extend(read.workload.as_ref().map(Workload::short));
    names
}
