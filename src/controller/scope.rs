//! Supervises the watches and the initial search of the cluster, or of one listed namespace.
//!
//! Deleting a namespace deletes the controller's Role in it. Such a namespace must not stop the
//! others, so the ledger is notified instead of waiting for its lists. Tested by
//! `tests/it/chart/served_namespaces.rs`.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::{info, warn};

use super::sweep::initial_search;
use super::transport::{Address, Kind};
use super::watches;
use super::watches::context::{ReconcilerMessage, Scope, WatchContext};
use crate::backoff::Backoff;
use crate::ledger::{Command, Name, NamespaceAccess};

const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(10));
/// The retries before a denial counts, which take about four seconds. An API server that is
/// starting denies requests until it has loaded the roles.
const RETRIES_BEFORE_DENIED: u32 = 4;

/// Returns one scope per namespace, or the whole cluster if there are none.
pub(super) fn all(namespaces: &[String]) -> Vec<Scope> {
    let scope = |namespace| Scope {
        namespace,
        ..Scope::default()
    };
    if namespaces.is_empty() {
        return vec![scope(None)];
    }
    namespaces
        .iter()
        .map(|name| Some(name.as_str().into()))
        .map(scope)
        .collect()
}

/// Returns the kinds that are watched in a scope.
pub(super) fn watched_kinds(scope: &Scope) -> Vec<Kind> {
    let mut kinds = vec![Kind::Limit, Kind::Lock, Kind::Pod, Kind::Claim, Kind::Job];
    // Limits select namespaces by label, but only a cluster-wide controller may watch those.
    if scope.namespace.is_none() {
        kinds.push(Kind::Namespace);
    }
    kinds
}

/// Delivers the objects of a scope to the reconciler, until this future is dropped.
pub(super) async fn supervise(context: WatchContext, scope: Scope) {
    let Some(name) = scope.namespace.clone() else {
        let mut watches = JoinSet::new();
        sync(&context, &scope, &mut watches).await;
        let _ = context
            .reconciler
            .send(ReconcilerMessage::ScopeSynced)
            .await;
        return future::pending().await;
    };
    let namespace = ListedNamespace {
        context,
        scope,
        name,
        reported: None,
    };
    namespace.run().await;
}

/// Starts the watches in `tasks`, and waits for their lists and the initial search.
async fn sync(context: &WatchContext, scope: &Scope, tasks: &mut JoinSet<()>) {
    let mut lists = Vec::new();
    for kind in watched_kinds(scope) {
        let (listed, listed_rx) = oneshot::channel();
        tasks.spawn(watches::watch(context.clone(), kind, scope.clone(), listed));
        lists.push(listed_rx);
    }

    initial_search::run(context, scope).await;
    if future::try_join_all(lists).await.is_err() {
        // A watch has exited without its list, so this process must not grant.
        future::pending::<()>().await;
    }
}

struct ListedNamespace {
    context: WatchContext,
    scope: Scope,
    name: Name,
    /// The access of which the ledger was last notified.
    reported: Option<NamespaceAccess>,
}

impl ListedNamespace {
    async fn run(mut self) {
        let mut backoff = RETRY_BACKOFF;
        let mut retries = 0;
        loop {
            if self.watch_until_denied().await {
                backoff = RETRY_BACKOFF;
                retries = 0;
            }

            if self.exists().await == Some(false) {
                self.report(NamespaceAccess::Absent).await;
                while self.exists().await != Some(true) {
                    sleep(backoff.pause(0.5)).await;
                }
                // The ledger must stop assuming that the namespace is empty.
                retries = RETRIES_BEFORE_DENIED;
            }

            if retries == RETRIES_BEFORE_DENIED {
                self.report(NamespaceAccess::Denied).await;
            } else {
                retries += 1;
            }
            sleep(backoff.pause(0.5)).await;
        }
    }

    /// Returns `true` if the namespace was read completely before a request was denied.
    async fn watch_until_denied(&mut self) -> bool {
        let scope = self.scope.clone();
        let mut denied = std::pin::pin!(scope.denied.notified());
        let mut watches = JoinSet::new();
        let is_synced = tokio::select! {
            biased;
            () = &mut denied => false,
            () = sync(&self.context, &scope, &mut watches) => true,
        };
        if is_synced {
            self.report(NamespaceAccess::Readable).await;
            denied.await;
        }
        watches.shutdown().await;
        is_synced
    }

    /// Returns `None` if the namespace could not be read.
    async fn exists(&self) -> Option<bool> {
        let at = Address::of_namespace(&self.name);
        Some(self.context.transport.get(&at).await.ok()?.is_some())
    }

    async fn report(&mut self, access: NamespaceAccess) {
        let is_unreadable = access != NamespaceAccess::Readable;
        self.scope
            .is_unreadable
            .store(is_unreadable, Ordering::Relaxed);

        let previous = self.reported.replace(access);
        let reconciler = &self.context.reconciler;
        if previous.unwrap_or(NamespaceAccess::Readable) != access {
            log_access(&self.name, access);
            let name = self.name.clone();
            let command = Command::NamespaceAccessChanged { name, access };
            let _ = reconciler.send(ReconcilerMessage::Command(command)).await;
        }
        if previous.is_none() {
            let _ = reconciler.send(ReconcilerMessage::ScopeSynced).await;
        }
    }
}

fn log_access(namespace: &Name, access: NamespaceAccess) {
    match access {
        NamespaceAccess::Readable => info!(%namespace, "served namespace is readable again"),
        NamespaceAccess::Absent => warn!(
            %namespace,
            "served namespace does not exist; treating it as empty. Remove it from controller.namespaces"
        ),
        NamespaceAccess::Denied => warn!(
            %namespace,
            "permission denied reading a served namespace; the limits that serve it grant nothing. \
             To restore its Role, run `helm upgrade RELEASE CHART -n NAMESPACE \
             --reset-then-reuse-values`, force a reconciliation if Flux manages the release, or \
             apply the manifests again. If it was deleted, remove it from controller.namespaces"
        ),
    }
}
