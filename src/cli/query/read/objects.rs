//! Lists the objects of a snapshot, starting with the queried namespaces, and widens the lists as
//! far as [`Reach`] requires. Tested in `objects_tests.rs`.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::Namespace;
use kube::Client;
use kube::api::{Api, ApiResource, DynamicObject};

use super::limits;
use super::reach::{self, Reach};
use super::waiting::Reader;
use crate::apiserver;
use crate::cli::args::Server;
use crate::cli::error::CliError;
use crate::cli::objects::list_all;
use crate::cli::query::model::lock_names::LockNames;
use crate::cli::query::model::request::RequestInfo;
use crate::cli::query::model::visibility::{Coverage, Denials, Listing, Visibility};
use crate::controller::translate::label_map;
use crate::ledger::{LimitKey, LimitObject, Name};

/// The maximum number of namespaces whose limits are read only because a request names them.
pub(crate) const REQUESTED_NAMESPACES_MAX: usize = 8;

/// Labels by namespace.
pub(crate) type Labels = Vec<(Name, BTreeMap<Name, Name>)>;

/// The subject of a snapshot.
#[derive(Clone, Copy)]
pub(super) struct Query<'a> {
    pub(super) server: &'a Server,
    /// The limits and locks whose queues must be complete. If there are none, all are.
    pub(super) keys: &'a BTreeSet<LimitKey>,
    /// The controller's `--max-priority`.
    pub(super) priority_max: Option<i32>,
}

/// The objects that the user can read.
#[derive(Default)]
pub(super) struct Objects {
    pub(super) limits: Vec<LimitObject>,
    pub(super) lock_names: LockNames,
    pub(super) labels: Labels,
    pub(super) requests: Vec<RequestInfo>,
    pub(super) visibility: Visibility,
}

impl Query<'_> {
    /// Reads the objects within `reach`, or within a wider one if they refer to others.
    pub(super) async fn read(self, mut reach: Reach) -> Result<Objects, CliError> {
        let namespaces = self.namespaces();
        let (mut objects, mut denials) = loop {
            let mut objects = Objects::default();
            let mut denials = Denials::default();
            self.read_limits(reach, &mut objects, &mut denials).await?;

            // The limits alone often show that the requests of these namespaces are not enough.
            let mut needed = Reach::needed(self.keys, &objects.limits, &[]);
            if needed <= reach {
                let reader = Reader {
                    server: self.server,
                    namespaces: &namespaces,
                    cluster_wide: reach == Reach::Cluster,
                    priority_max: self.priority_max,
                };
                objects.requests = reader.all(&mut objects.visibility, &mut denials).await?;
                if reach > Reach::Namespaces {
                    self.read_requested_limits(&mut objects, &mut denials)
                        .await?;
                }
                needed = Reach::needed(self.keys, &objects.limits, &objects.requests);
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

    /// Returns the current namespace, and those of the keys.
    fn namespaces(self) -> BTreeSet<String> {
        let of_keys = self.keys.iter().map(|key| key.namespace.to_string());
        of_keys.chain([self.server.namespace.clone()]).collect()
    }

    /// Reads the limits and locks. If a cluster-wide list is forbidden, reads those of the queried
    /// namespaces.
    async fn read_limits(
        self,
        reach: Reach,
        objects: &mut Objects,
        denials: &mut Denials,
    ) -> Result<(), CliError> {
        let Server { client, clock, .. } = self.server;
        if reach > Reach::Namespaces {
            match limits::list_both_named(client, clock, None, &mut objects.lock_names).await {
                Err(error) if error.is_forbidden() => {}
                found => {
                    objects.limits = found?;
                    objects.visibility.limits = Coverage::Cluster;
                    return Ok(());
                }
            }
        }

        for namespace in self.namespaces() {
            self.read_limits_in(namespace.into(), objects, denials)
                .await?;
        }
        Ok(())
    }

    /// Reads the limits and locks of the other namespaces that the relevant requests name.
    async fn read_requested_limits(
        self,
        objects: &mut Objects,
        denials: &mut Denials,
    ) -> Result<(), CliError> {
        let keys = if self.keys.is_empty() {
            let requests = objects.requests.iter();
            requests
                .flat_map(RequestInfo::limit_keys)
                .cloned()
                .collect()
        } else {
            reach::involved(self.keys, &objects.requests)
        };
        let unlisted: BTreeSet<Name> = keys
            .into_iter()
            .map(|key| key.namespace.clone())
            .filter(|namespace| objects.visibility.limits.of(namespace).is_none())
            .collect();

        for namespace in unlisted.into_iter().take(REQUESTED_NAMESPACES_MAX) {
            self.read_limits_in(namespace, objects, denials).await?;
        }
        Ok(())
    }

    async fn read_limits_in(
        self,
        namespace: Name,
        objects: &mut Objects,
        denials: &mut Denials,
    ) -> Result<(), CliError> {
        let Server { client, clock, .. } = self.server;
        let names = &mut objects.lock_names;
        let found = limits::list_both_named(client, clock, Some(namespace.as_str()), names).await;
        let listing = match found {
            Err(error) if error.is_forbidden() => {
                for kind in ["limits", "locks"] {
                    denials.record(kind, format!("in namespace {namespace}"));
                }
                Listing::Denied
            }
            found => {
                objects.limits.extend(found?);
                Listing::Read
            }
        };
        objects.visibility.limits.record(namespace, listing);
        Ok(())
    }

    /// Reads the labels of all namespaces. If that is forbidden, reads those of the queried ones.
    async fn read_labels(
        self,
        objects: &mut Objects,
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

        let api: Api<Namespace> = Api::all(client.clone());
        let namespaces = self.namespaces();
        for name in &namespaces {
            // A Role in a namespace is enough to read that namespace's labels.
            if let Ok(Some(namespace)) = apiserver::get_opt(&api, name).await {
                let labels = label_map(namespace.metadata.labels);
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
