//! Lists the objects of a snapshot, starting with the queried namespaces, and widens the lists as
//! far as [`Reach`] requires. Tested in `objects_tests.rs`.

use std::collections::BTreeSet;
use std::sync::Arc;

use k8s_openapi::api::core::v1::Namespace;
use kube::Client;
use kube::api::{Api, ApiResource, DynamicObject};

use super::reach::{self, Reach};
use super::snapshot::{Labels, Observed};
use super::waiting::Reader;
use super::{limits, shared};
use crate::cli::args::Server;
use crate::cli::error::CliError;
use crate::cli::objects::list_all;
use crate::cli::query::model::visibility::{Coverage, Denials, Listing, Part};
use crate::controller::translate::label_map;
use crate::ledger::{LimitKey, LimitKind};

/// The subject of a snapshot.
#[derive(Clone, Copy)]
pub(super) struct Query<'a> {
    pub(super) server: &'a Server,
    /// The limits and locks whose queues must be complete. If there are none, all are.
    pub(super) keys: &'a BTreeSet<LimitKey>,
    /// The user's `--max-priority`.
    pub(super) priority_max: Option<i32>,
}

impl Query<'_> {
    /// Reads the objects within `reach`, or within a wider one if they refer to others.
    pub(super) async fn read(self, mut reach: Reach) -> Result<Observed, CliError> {
        let namespaces = self.namespaces();
        let (mut objects, mut denials) = loop {
            let mut objects = Observed::default();
            let mut denials = Denials::default();
            self.read_limits(reach, &mut objects, &mut denials).await?;

            // The limits alone often show that the requests of these namespaces are not enough.
            let mut needed =
                Reach::needed(self.keys, &objects.limits, &objects.visibility.limits, &[]);
            if needed <= reach {
                let reader = Reader {
                    server: self.server,
                    namespaces: &namespaces,
                    cluster_wide: reach == Reach::Cluster,
                };
                let requests = reader.all(&mut objects.visibility, &mut denials).await?;
                objects.requests = requests.into_iter().map(Arc::new).collect();
                self.read_requested_limits(&mut objects, &mut denials)
                    .await?;
                needed = Reach::needed(
                    self.keys,
                    &objects.limits,
                    &objects.visibility.limits,
                    &objects.requests,
                );
            }
            if needed <= reach {
                break (objects, denials);
            }
            reach = needed;
        };

        if reach > Reach::Namespaces && objects.limits.iter().any(limits::has_namespace_selector) {
            self.read_labels(&mut objects, &mut denials).await?;
        }
        objects.visibility.notes.extend(denials.note());
        Ok(objects)
    }

    /// Reads only the limits, the locks and the labels that they select.
    pub(super) async fn read_without_requests(self) -> Result<Observed, CliError> {
        let mut objects = Observed::default();
        let mut denials = Denials::default();
        self.read_limits(Reach::AllLimits, &mut objects, &mut denials)
            .await?;
        if objects.limits.iter().any(limits::has_namespace_selector) {
            self.read_labels(&mut objects, &mut denials).await?;
        }
        Ok(objects)
    }

    /// Returns the current namespace, and those of the keys.
    fn namespaces(self) -> BTreeSet<String> {
        let of_keys = self.keys.iter().map(|key| key.namespace.to_string());
        of_keys.chain([self.server.namespace.clone()]).collect()
    }

    /// Reads the limits and locks. If a cluster-wide list is forbidden, reads those of the current
    /// namespace and the queried ones.
    async fn read_limits(
        self,
        reach: Reach,
        objects: &mut Observed,
        denials: &mut Denials,
    ) -> Result<(), CliError> {
        let Server { client, clock, .. } = self.server;
        if reach > Reach::Namespaces {
            match limits::list_both(client, clock, None).await {
                Err(error) if error.is_forbidden() => {}
                found => {
                    objects.limits = found?;
                    objects.visibility.limits = Coverage::Cluster;
                    return Ok(());
                }
            }
        }

        let own = Part::Namespace(self.server.namespace.as_str().into());
        self.read_parts([own].into(), objects, denials).await?;
        let queried = shared::parts(self.keys, &objects.visibility.limits);
        self.read_parts(queried, objects, denials).await
    }

    /// Reads the limits and locks of other namespaces that the relevant requests name.
    async fn read_requested_limits(
        self,
        objects: &mut Observed,
        denials: &mut Denials,
    ) -> Result<(), CliError> {
        let keys = if self.keys.is_empty() {
            let requests = objects.requests.iter();
            requests
                .flat_map(|request| request.limit_keys())
                .cloned()
                .collect()
        } else {
            reach::involved(self.keys, &objects.requests)
        };
        let requested = shared::parts(&keys, &objects.visibility.limits);
        self.read_parts(requested, objects, denials).await
    }

    async fn read_parts(
        self,
        parts: BTreeSet<Part>,
        objects: &mut Observed,
        denials: &mut Denials,
    ) -> Result<(), CliError> {
        let Server { client, clock, .. } = self.server;
        for part in parts {
            let listing = match shared::read(client, clock, &part).await {
                Ok(limits) => {
                    objects.limits.extend(limits);
                    Listing::Read
                }
                Err(error) if error.is_forbidden() => {
                    for kind in part.kinds() {
                        let plural = match kind {
                            LimitKind::Limit => "limits",
                            LimitKind::Lock => "locks",
                        };
                        denials.record(plural, format!("in namespace {}", part.namespace()));
                    }
                    Listing::Denied
                }
                Err(error) => return Err(error),
            };
            objects.visibility.limits.record(part, listing);
        }
        Ok(())
    }

    /// Reads the labels of all namespaces. If that is forbidden, reads those of the queried ones.
    async fn read_labels(
        self,
        objects: &mut Observed,
        denials: &mut Denials,
    ) -> Result<(), CliError> {
        let client = &self.server.client;
        match labels(client).await {
            Err(error) if error.is_forbidden() => {}
            found => {
                objects.labels = found?;
                return Ok(());
            }
        }

        let namespaces = self.namespaces();
        for name in &namespaces {
            if let Some(labels) = shared::labels_of(client, name).await {
                objects.labels.push((name.as_str().into(), labels));
            }
        }

        objects.visibility.lacks_labels = objects.labels.len() < namespaces.len();
        denials.record("the labels", "of all namespaces".to_owned());
        Ok(())
    }
}

/// Reads the labels of all namespaces.
pub(crate) async fn labels(client: &Client) -> Result<Labels, CliError> {
    let resource = ApiResource::erase::<Namespace>(&());
    let api: Api<DynamicObject> = Api::all_with(client.clone(), &resource);
    let objects = list_all(&api, "namespaces", |_| true).await?;

    let labels = objects.into_iter().map(|namespace| {
        let meta = namespace.metadata;
        (meta.name.unwrap_or_default().into(), label_map(meta.labels))
    });
    Ok(labels.collect())
}

#[cfg(test)]
#[path = "objects_tests.rs"]
mod tests;
