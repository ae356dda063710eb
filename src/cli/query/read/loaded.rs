//! Loads a limit or lock together with its workers.
//!
//! A family has no leases: they are in the limits of its workers. Every command that reports the
//! holders or the usage of a key therefore reads them through [`LoadedLimit`]. Tested in
//! `tests/it/cli/views`.

use std::collections::BTreeSet;

use kube::api::DynamicObject;

use super::{family, limits, missing};
use crate::cli::args::Server;
use crate::cli::error::CliError;
use crate::cli::query::model::leases;
use crate::ledger::{Lease, LimitKey, LimitKind, LimitObject, Micros};

/// A limit or lock, and the limits of its workers if it is a family.
pub(crate) struct LoadedLimit {
    /// The object as the API server returned it.
    pub(crate) object: DynamicObject,
    pub(crate) limit: LimitObject,
    pub(crate) workers: Vec<LimitObject>,
}

impl LoadedLimit {
    /// Reads a limit or lock and its workers. If it does not exist, the error includes a suggestion.
    pub(crate) async fn read(server: &Server, key: &LimitKey) -> Result<Self, CliError> {
        let Some(object) = family::find_or_derive(server, key).await? else {
            return Err(missing::error(server, key).await);
        };
        Self::with_workers(server, key.kind, object).await
    }

    /// Reads the workers of an object that the caller has already read or written.
    pub(crate) async fn with_workers(
        server: &Server,
        kind: LimitKind,
        object: DynamicObject,
    ) -> Result<Self, CliError> {
        let limit = limits::read(kind, object.clone(), Micros(server.clock.micros()));

        let mut workers = Vec::new();
        if limits::is_family(&object) {
            let namespace = Some(limit.key.namespace.as_str());
            workers = limits::list(&server.client, &server.clock, kind, namespace).await?;
            workers.retain(|worker| family::family_key(worker).as_ref() == Some(&limit.key));
        }
        Ok(Self {
            object,
            limit,
            workers,
        })
    }

    /// Returns the limit, followed by its workers.
    pub(crate) fn all(&self) -> Vec<&LimitObject> {
        std::iter::once(&self.limit).chain(&self.workers).collect()
    }

    /// Returns the oldest lease of each holder, oldest first. A holder can have leases in several
    /// workers.
    pub(crate) fn holders(&self) -> Vec<&Lease> {
        let mut leases: Vec<&Lease> = self
            .all()
            .into_iter()
            .flat_map(leases::entries)
            .map(|(lease, _)| lease)
            .collect();
        leases.sort_by_key(|lease| (lease.granted_at, lease.token));

        let mut seen = BTreeSet::new();
        leases.retain(|lease| seen.insert(lease.uid.clone()));
        leases
    }

    /// Returns the number of slots held, or the number of holders of a lock.
    pub(crate) fn held(&self) -> u64 {
        self.all()
            .into_iter()
            .map(leases::held)
            .fold(0, u64::saturating_add)
    }
}

#[cfg(test)]
impl LoadedLimit {
    /// Creates a limit with these workers.
    pub(crate) fn for_test(object: DynamicObject, workers: &[DynamicObject]) -> Self {
        use crate::cli::fixtures;

        Self {
            limit: fixtures::read(&object),
            workers: workers.iter().map(fixtures::read).collect(),
            object,
        }
    }
}
