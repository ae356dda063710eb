//! Selects and reads the limits and locks of other namespaces that a team requests.
//!
//! Limits are listed by kind, because a family needs its workers and a misspelt name its neighbours.
//! Locks are read by name, because a namespace can have thousands of unrelated locks on demand.
//! Commands read these parts once, and the live views poll them.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::Namespace;
use kube::Client;
use kube::api::{Api, ListParams};

use super::limits;
use crate::apiserver;
use crate::cli::error::CliError;
use crate::cli::query::model::visibility::{Coverage, Part};
use crate::client::ServerClock;
use crate::controller::translate::label_map;
use crate::ledger::{LimitKey, LimitKind, LimitObject, Name};

/// The maximum number of namespaces to select. The limits and locks of further ones remain unread.
const NAMESPACES_MAX: usize = 8;
/// The maximum number of locks to read by name in one namespace. Above this, all its locks are listed.
const NAMED_LOCKS_MAX: usize = 16;

/// Returns the parts that contain the `requested` limits and locks, unless they are already `listed`.
pub(crate) fn parts<'a>(
    requested: impl IntoIterator<Item = &'a LimitKey>,
    listed: &Coverage,
) -> BTreeSet<Part> {
    let mut by_namespace: BTreeMap<&Name, BTreeSet<&LimitKey>> = BTreeMap::new();
    for key in requested {
        if listed.of(key).is_none() {
            by_namespace.entry(&key.namespace).or_default().insert(key);
        }
    }

    let mut parts = BTreeSet::new();
    for (namespace, keys) in by_namespace.into_iter().take(NAMESPACES_MAX) {
        let locks = keys
            .iter()
            .filter(|key| key.kind == LimitKind::Lock)
            .count();
        parts.extend(keys.into_iter().map(|key| {
            if key.kind == LimitKind::Lock && locks <= NAMED_LOCKS_MAX {
                Part::Named(key.clone())
            } else {
                Part::Kind(namespace.clone(), key.kind)
            }
        }));
    }
    parts
}

/// Lists the limits and locks of one part.
pub(crate) async fn read(
    client: &Client,
    clock: &ServerClock,
    part: &Part,
) -> Result<Vec<LimitObject>, CliError> {
    let params = match part {
        Part::Namespace(_) | Part::Kind(..) => ListParams::default(),
        Part::Named(key) => ListParams::default().fields(&format!("metadata.name={}", key.name)),
    };
    let namespace = Some(part.namespace().as_str());

    let mut found = Vec::new();
    for kind in part.kinds() {
        let listed = limits::list_selected(client, clock, kind, namespace, params.clone());
        found.extend(listed.await?);
    }
    Ok(found)
}

/// Reads the labels of one namespace, which a Role in that namespace permits. Without them, the
/// controller's statement explains its requests.
pub(crate) async fn labels_of(client: &Client, namespace: &str) -> Option<BTreeMap<Name, Name>> {
    let api: Api<Namespace> = Api::all(client.clone());
    let namespace = apiserver::get_opt(&api, namespace).await.ok()??;
    Some(label_map(namespace.metadata.labels))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::query::model::visibility::Listing;

    fn key(kind: LimitKind, namespace: &str, name: &str) -> LimitKey {
        LimitKey::new(kind, namespace.into(), name.into())
    }

    #[test]
    fn only_the_requested_kinds_and_locks_are_read() {
        let mut listed = Coverage::default();
        listed.record(Part::Namespace("team".into()), Listing::Read);
        let [own, matlab, deploy] = [
            key(LimitKind::Lock, "team", "own"),
            key(LimitKind::Limit, "licences", "matlab"),
            key(LimitKind::Lock, "platform", "deploy"),
        ];

        let selected = parts([&own, &matlab, &deploy], &listed);
        let limits = Part::Kind("licences".into(), LimitKind::Limit);
        assert_eq!(selected, [limits, Part::Named(deploy.clone())].into());

        for part in selected {
            listed.record(part, Listing::Read);
        }
        assert_eq!(parts([&own, &matlab, &deploy], &listed), BTreeSet::new());
        for unread in [
            matlab.other_kind(),
            key(LimitKind::Lock, "platform", "other"),
        ] {
            assert_eq!(listed.of(&unread), None, "{unread}");
        }
    }

    #[test]
    fn many_locks_of_a_namespace_take_one_list() {
        let locks: Vec<LimitKey> = (0..17)
            .map(|index| key(LimitKind::Lock, "platform", &format!("lock-{index}")))
            .collect();
        assert_eq!(parts(&locks[1..], &Coverage::default()).len(), 16);
        let all = Part::Kind("platform".into(), LimitKind::Lock);
        assert_eq!(parts(&locks, &Coverage::default()), [all].into());
    }
}
