//! Looks up individual pods, claims and Jobs, such as the holders of a limit.

use futures::stream::{self, StreamExt as _};
use kube::Client;
use kube::api::DynamicObject;

use super::requests::{self, READS_MAX};
use super::{claims, jobs, pods};
use crate::apiserver;
use crate::cli::api_error;
use crate::cli::query::model::request::{HolderInfo, ObjectKeys, RequestInfo};
use crate::ledger::{HolderKind, Name, Uid};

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
        HolderKind::Pod => pods::read(object, None),
        HolderKind::Claim => Ok(claims::read(object.clone(), None)),
        HolderKind::Job => jobs::read(object, &jobs::PriorityValues::new(), None),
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
    let mut found = match kind {
        HolderKind::Pod => pods::listed(client, keys).await,
        HolderKind::Claim | HolderKind::Job => HolderInfo::new(),
    };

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
