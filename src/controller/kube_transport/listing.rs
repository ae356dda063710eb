//! Chooses the selector and the method for the list of each kind.

use futures::{StreamExt as _, TryStreamExt as _};
use kube::runtime::watcher::Config;
use tracing::warn;

use super::{KubeTransport, managed_selector};
use crate::controller::lists::{self, Method};
use crate::controller::translate::{self, ParseGuard, Wire};
use crate::controller::transport::{ByteCount, Failure, Kind, Object, ObjectStream};
use crate::controller::wire::{self, limit_kind};
use crate::ledger::Name;

/// The pods that a list includes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Phases {
    /// All pods, as a recount requires: a phase does not prove that a pod has terminated.
    All,
    /// Pods that have neither succeeded nor failed.
    Active,
}

impl KubeTransport {
    /// Lists the objects that the watch of `kind` covers.
    pub(super) fn list_objects(
        &self,
        kind: Kind,
        namespace: Option<&Name>,
        phases: Phases,
        bytes: ByteCount,
    ) -> ObjectStream<'_> {
        let all = Config::default();
        let request = |view| Object::Request(Box::new(view));
        match kind {
            Kind::Pod => {
                let api = self.api(kind, namespace);
                let pods = lists::list(&api, pod_selector(phases), Method::Streamed, bytes);
                skip_invalid(pods)
                    .map_ok(move |wire| request(self.pod(wire)))
                    .boxed()
            }
            Kind::Job => self.list_jobs(namespace, bytes),
            Kind::Claim => lists::list(&self.api(kind, namespace), all, Method::Streamed, bytes)
                .map_ok(move |claim| request(translate::claim(claim, self.priority_max)))
                .boxed(),
            Kind::Limit | Kind::Lock => {
                let limits = lists::list(&self.api(kind, namespace), all, Method::Unpaged, bytes);
                skip_invalid(limits)
                    .map_ok(move |wire| translate::limit_of(limit_kind(kind), wire))
                    .map_ok(|limit| Object::Limit(Box::new(limit)))
                    .boxed()
            }
            Kind::Namespace => lists::list(&self.api(kind, None), all, Method::Unpaged, bytes)
                .map_ok(wire::namespace)
                .boxed(),
            Kind::Node | Kind::Policy | Kind::Lease => {
                let unsupported = format!("cannot stream a list of kind {kind:?}");
                futures::stream::iter([Err(Failure::Refused(unsupported))]).boxed()
            }
        }
    }
}

fn pod_selector(phases: Phases) -> Config {
    let managed = Config::default().labels(&managed_selector());
    match phases {
        Phases::All => managed,
        Phases::Active => managed.fields("status.phase!=Succeeded,status.phase!=Failed"),
    }
}

/// Logs and skips the objects that failed to parse.
pub(super) fn skip_invalid<T: Wire + Send + 'static>(
    objects: lists::Objects<ParseGuard<T>>,
) -> lists::Objects<T> {
    let valid = objects.try_filter_map(|object| {
        let parsed = object.read().inspect_err(|why| warn!("{why}"));
        std::future::ready(Ok(parsed.ok()))
    });
    valid.boxed()
}
