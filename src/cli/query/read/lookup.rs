//! Looks up pods, claims and Jobs by UID, such as the holders of a limit.
//!
//! Many objects of one namespace are listed first. Absence from a list proves nothing, so the rest are read individually.
//! Tested in `tests/it/cli/common/cost.rs`.

use std::collections::BTreeMap;

use futures::stream::{self, StreamExt as _};
use kube::Client;
use kube::api::{DynamicObject, ListParams};
use serde_json::value::RawValue;

use super::requests::{self, READS_MAX};
use super::{claims, jobs, pods};
use crate::api::names;
use crate::apiserver;
use crate::cli::api_error;
use crate::cli::objects::PAGE_SIZE;
use crate::cli::query::model::request::{HolderInfo, ObjectKeys, RequestInfo};
use crate::controller::lists::page;
use crate::controller::translate::MetaOnly;
use crate::ledger::{HolderKind, Name, Uid};

/// The number of individual reads that justify one page of a list. A namespace can have thousands of
/// other requests, so a list is abandoned once it has cost as much as the reads that it would save.
const READS_PER_PAGE: usize = 16;

/// Returns an object that the caller has already read.
pub(crate) type Known<'a> = &'a (dyn Fn(&Uid) -> Option<RequestInfo> + Sync);

/// The reason why some objects were not read.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum ReadFailure {
    #[error("permission denied; ask a cluster administrator for permission to get them")]
    Forbidden,
    #[error("{0}")]
    Server(String),
    #[error("one command reads at most {0}")]
    TooMany(usize),
}

impl From<kube::Error> for ReadFailure {
    fn from(error: kube::Error) -> Self {
        if api_error::is_forbidden(&error) {
            Self::Forbidden
        } else {
            Self::Server(api_error::describe(&error))
        }
    }
}

/// Parses an object as the controller does, except that a Job's PriorityClass is ignored.
pub(crate) fn read(kind: HolderKind, object: &DynamicObject) -> Result<RequestInfo, String> {
    match kind {
        HolderKind::Pod => pods::read(object),
        HolderKind::Claim => Ok(claims::read(object.clone())),
        HolderKind::Job => jobs::read(object, &jobs::PriorityValues::new()),
    }
}

/// Looks up pods, claims or Jobs. Deleted objects map to `None`, and objects that cannot be read
/// are omitted.
pub(crate) async fn by_uid(client: &Client, kind: HolderKind, keys: &ObjectKeys) -> HolderInfo {
    by_uid_with_failure(client, kind, keys).await.0
}

/// Like [`by_uid`], but also returns the reason why an object was omitted.
pub(crate) async fn by_uid_with_failure(
    client: &Client,
    kind: HolderKind,
    keys: &ObjectKeys,
) -> (HolderInfo, Option<ReadFailure>) {
    let mut by_namespace: BTreeMap<Name, ObjectKeys> = BTreeMap::new();
    for (uid, key) in keys {
        let keys = by_namespace.entry(key.0.clone()).or_default();
        keys.insert(uid.clone(), key.clone());
    }
    let mut found = HolderInfo::new();
    for (namespace, keys) in by_namespace {
        found.extend(list(client, kind, Some(namespace.as_str()), &keys).await);
    }

    let rest = keys.iter().filter(|(uid, _)| !found.contains_key(*uid));
    // Clone the keys so that the future is `Send`.
    let rest: Vec<(Uid, (Name, Name))> =
        rest.map(|(uid, key)| (uid.clone(), key.clone())).collect();
    let reads = rest.into_iter().map(|(uid, (namespace, name))| async move {
        let api = requests::api(client, kind, Some(namespace.as_str()));
        let request = apiserver::get_opt(&api, name.as_str())
            .await?
            .and_then(|object| read(kind, &object).ok());
        let request = request.filter(|request| request.view.uid == uid);
        Ok::<_, ReadFailure>((uid, request))
    });
    let results: Vec<_> = stream::iter(reads)
        .buffer_unordered(READS_MAX)
        .collect()
        .await;

    let failure = results
        .iter()
        .find_map(|result| result.as_ref().err().cloned());
    found.extend(results.into_iter().flatten());
    (found, failure)
}

/// Splits `keys` into the objects that are known, and the keys of the others.
pub(super) fn split_known(mut keys: ObjectKeys, known: Known<'_>) -> (HolderInfo, ObjectKeys) {
    let found: HolderInfo = keys
        .keys()
        .filter_map(|uid| Some((uid.clone(), Some(known(uid)?))))
        .collect();
    keys.retain(|uid, _| !found.contains_key(uid));
    (found, keys)
}

/// Like [`by_uid`], but reads only the objects that are not known.
pub(super) async fn unless_known(
    client: &Client,
    kind: HolderKind,
    keys: ObjectKeys,
    known: Known<'_>,
) -> HolderInfo {
    let (mut found, rest) = split_known(keys, known);
    found.extend(by_uid(client, kind, &rest).await);
    found
}

/// Searches a list for these objects, with at most one page per [`READS_PER_PAGE`] of them. The caller
/// reads the rest individually, so a failed list is not an error.
pub(super) async fn list(
    client: &Client,
    kind: HolderKind,
    namespace: Option<&str>,
    keys: &ObjectKeys,
) -> HolderInfo {
    let parse = |text: &str| {
        let MetaOnly { metadata } = serde_json::from_str(text).ok()?;
        keys.get(metadata.uid.as_str())?;
        read(kind, &serde_json::from_str(text).ok()?).ok()
    };
    let api = requests::api(client, kind, namespace);
    let mut params = match kind {
        HolderKind::Pod | HolderKind::Job => ListParams::default().labels(names::MANAGED),
        HolderKind::Claim => ListParams::default(),
    }
    .limit(PAGE_SIZE);

    let mut found = HolderInfo::new();
    for _ in 0..keys.len() / READS_PER_PAGE {
        let listed = page::list(&api, &params, |object: Box<RawValue>| {
            if let Some(request) = parse(object.get()) {
                found.insert(request.view.uid.clone(), Some(request));
            }
        });
        match listed.await.ok().and_then(|metadata| metadata.continue_) {
            Some(token) if !token.is_empty() && found.len() < keys.len() => {
                params = params.continue_token(&token);
            }
            _ => break,
        }
    }
    found
}
