//! Reads the waiting requests and holders that are visible to the user, and records which ones may be missing.

use std::collections::BTreeSet;

use super::{claims, jobs, pods, requests};
use crate::cli::args::Server;
use crate::cli::error::CliError;
use crate::cli::query::model::request::RequestInfo;
use crate::cli::query::model::visibility::{Denials, HiddenRequests, Visibility};
use crate::ledger::{HolderKind, Name};

/// Returns the other namespaces whose limits or locks the current one requests, as far as its
/// requests are readable.
pub(crate) async fn requested_namespaces(server: &Server) -> BTreeSet<Name> {
    let reader = Reader {
        server,
        namespaces: &BTreeSet::from([server.namespace.clone()]),
        cluster_wide: false,
    };
    let requests = reader
        .all(&mut Visibility::default(), &mut Denials::default())
        .await
        .unwrap_or_default();
    requests
        .iter()
        .flat_map(RequestInfo::limit_keys)
        .map(|key| key.namespace.clone())
        .filter(|namespace| namespace.as_str() != server.namespace)
        .collect()
}

/// A reader for waiting requests.
pub(super) struct Reader<'a> {
    pub(super) server: &'a Server,
    /// The queried namespaces.
    pub(super) namespaces: &'a BTreeSet<String>,
    /// Whether requests in all other namespaces are relevant too.
    pub(super) cluster_wide: bool,
}

impl Reader<'_> {
    /// Reads all live pods, claims and Jobs. A failure to read claims or Jobs only adds a note.
    pub(super) async fn all(
        &self,
        visibility: &mut Visibility,
        denials: &mut Denials,
    ) -> Result<Vec<RequestInfo>, CliError> {
        let mut found = self
            .read(HolderKind::Pod, "pods", visibility, denials)
            .await?;

        for (kind, plural, not_found_note) in [
            (
                HolderKind::Claim,
                "claims",
                "the slotclaims CRD is not installed",
            ),
            (
                HolderKind::Job,
                "Jobs",
                "this server does not serve the Job API",
            ),
        ] {
            let api = requests::api(&self.server.client, kind, None);
            match self.read(kind, plural, visibility, denials).await {
                Ok(more) => found.extend(more),
                Err(error) if error.is_unserved(&api).await => {
                    let note = format!("{not_found_note}, so there are no {plural}");
                    visibility.notes.push(note);
                }
                Err(error) => {
                    let note = format!("{error}; some waiting requests are not shown");
                    visibility.mark_hidden(HiddenRequests::All, note);
                }
            }
        }
        Ok(found)
    }

    /// Lists one kind: cluster-wide if that is needed and permitted, otherwise in the queried
    /// namespaces.
    async fn read(
        &self,
        kind: HolderKind,
        plural: &'static str,
        visibility: &mut Visibility,
        denials: &mut Denials,
    ) -> Result<Vec<RequestInfo>, CliError> {
        if self.cluster_wide {
            match self.list(kind, None, &mut visibility.notes).await {
                Err(error) if error.is_forbidden() => {
                    visibility.hidden = visibility.hidden.max(HiddenRequests::OtherNamespaces);
                    denials.record(plural, "in other namespaces".to_owned());
                }
                found => return found,
            }
        }

        let mut found = Vec::new();
        for namespace in self.namespaces {
            match self
                .list(kind, Some(namespace), &mut visibility.notes)
                .await
            {
                // The denial for other namespaces was recorded above.
                Err(error) if error.is_forbidden() => {
                    if !self.cluster_wide || *namespace == self.server.namespace {
                        visibility.hidden = HiddenRequests::All;
                        denials.record(plural, format!("in namespace {namespace}"));
                    }
                }
                more => found.extend(more?),
            }
        }
        Ok(found)
    }

    async fn list(
        &self,
        kind: HolderKind,
        namespace: Option<&str>,
        notes: &mut Vec<String>,
    ) -> Result<Vec<RequestInfo>, CliError> {
        let client = &self.server.client;
        match kind {
            HolderKind::Pod => pods::list_relevant(client, namespace, notes).await,
            HolderKind::Claim => claims::list_relevant(client, namespace).await,
            HolderKind::Job => jobs::list_relevant(client, namespace).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::client::ServerClock;
    use crate::mock_api_server::mock_client;

    /// Returns an empty mock server that responds with 404 for one kind.
    fn server(unknown: &'static str) -> Server {
        let client = mock_client(move |request| {
            if request.uri().path().ends_with(unknown) {
                (
                    404,
                    json!({"kind": "Status", "code": 404, "message": "not found"}),
                )
            } else if request.uri().query().is_none() {
                (200, json!({"kind": "APIResourceList", "resources": []}))
            } else {
                (200, json!({"metadata": {}, "items": []}))
            }
        });
        Server {
            client,
            clock: ServerClock::default(),
            namespace: "team".to_owned(),
        }
    }

    #[tokio::test]
    async fn unserved_kind_is_reported() {
        for (unknown, why) in [
            (
                "/slotclaims",
                "the slotclaims CRD is not installed, so there are no claims",
            ),
            (
                "/jobs",
                "this server does not serve the Job API, so there are no Jobs",
            ),
        ] {
            let reader = Reader {
                server: &server(unknown),
                namespaces: &["team".to_owned()].into(),
                cluster_wide: false,
            };
            let mut visibility = Visibility::default();
            let found = reader.all(&mut visibility, &mut Denials::default()).await;
            assert!(found.unwrap().is_empty());
            assert_eq!(visibility.hidden, HiddenRequests::Nothing);
            assert_eq!(visibility.notes, [why]);
        }
    }
}
