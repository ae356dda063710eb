//! Converts watch events into ledger commands.
//!
//! One task runs per kind and served namespace, and no objects are cached. The end of each list
//! produces a command that marks it complete. An object that fails to parse is logged and skipped
//! without stopping the watch.

use std::collections::BTreeSet;

use futures::future::Fuse;
use futures::{FutureExt as _, StreamExt as _};
use tokio::sync::mpsc::Sender;
use tokio::time::{Instant, sleep_until};
use tracing::warn;

use super::config::RELIST_INTERVAL;
use super::kube_transport::SharedTransport;
use super::metrics::Metrics;
use super::transport::{Kind, Object, Watched};
use super::watch_audit::{self, WatchAudit};
use super::wire::limit_kind;
use crate::ledger::{Command, End, HolderKind, LimitObject, Name, Uid};

/// A message to the reconciler.
#[derive(Debug)]
pub(super) enum ReconcilerMessage {
    /// A command for the ledger.
    Command(Command),
    /// One watch has completed its initial list.
    InitialListDone,
}

/// Watches one kind in one namespace, or cluster-wide, until the receiver is dropped.
///
/// Relists periodically to recover from lost events, which watch caches have been known to cause.
pub(super) async fn watch(
    transport: SharedTransport,
    kind: Kind,
    scope: Option<Name>,
    reconciler: Sender<ReconcilerMessage>,
    metrics: Metrics,
) {
    let mut first = true;
    while !reconciler.is_closed() {
        let mut relist_at = next_relist();
        let mut audit = WatchAudit::default();
        let mut audit_list = Fuse::terminated();
        let mut events = transport.watch(kind, scope.as_ref());
        let mut listing = Some(Listing::default());
        loop {
            let event = tokio::select! {
                biased;
                event = events.next() => event,
                () = sleep_until(relist_at), if listing.is_none() => {
                    if !matches!(kind, Kind::Limit | Kind::Lock) {
                        break;
                    }
                    relist_at = next_relist();
                    audit.start();
                    audit_list = watch_audit::list(&transport, kind, scope.as_ref()).boxed().fuse();
                    continue;
                }
                listed = &mut audit_list => match listed {
                    Some(versions) if audit.matches(&versions) => continue,
                    _ => break,
                },
            };

            let Some(event) = event else { return };
            audit.record(&event);
            let complete = event == Watched::ListEnd;
            let command = match event {
                Watched::Listing => {
                    listing = Some(Listing::default());
                    None
                }
                Watched::Listed(object) => listing.get_or_insert_default().push(object),
                Watched::ListEnd => {
                    let listed = listing.take().unwrap_or_default();
                    listed.finish(kind, scope.clone())
                }
                Watched::Seen(object) => on_applied(object),
                Watched::Gone(object) => on_deleted(object),
                Watched::Broken(why) => {
                    metrics.record_watch_error(kind.as_str());
                    warn!(?kind, %why, "watch reported an error");
                    // A controller without permission to list Jobs still serves pods and claims.
                    if kind == Kind::Job && std::mem::take(&mut first) {
                        let _ = reconciler.send(ReconcilerMessage::InitialListDone).await;
                    }
                    continue;
                }
            };
            if let Some(command) = command
                && reconciler
                    .send(ReconcilerMessage::Command(command))
                    .await
                    .is_err()
            {
                return;
            }

            if complete
                && std::mem::take(&mut first)
                && reconciler
                    .send(ReconcilerMessage::InitialListDone)
                    .await
                    .is_err()
            {
                return;
            }
        }
    }
}

/// Returns the time of the next relist. Jitter separates replicas that started together.
fn next_relist() -> Instant {
    Instant::now() + RELIST_INTERVAL.mul_f64(0.75 + fastrand::f64() / 2.0)
}

/// The objects received so far in a list.
#[derive(Default)]
struct Listing {
    limits: Vec<LimitObject>,
    requests: BTreeSet<Uid>,
}

impl Listing {
    fn push(&mut self, object: Object) -> Option<Command> {
        match object {
            Object::Limit(limit) => {
                self.limits.push(*limit);
                None
            }
            Object::Request(view) => {
                // The set must not grow with the cluster's history. Omitting a finished request
                // costs at most a live read, if it still has a lease.
                if view.end() != End::Confirmed || view.needs_cleanup() {
                    self.requests.insert(view.uid.clone());
                }
                Some(Command::RequestRelisted(view))
            }
            other => on_applied(other),
        }
    }

    fn finish(self, kind: Kind, scope: Option<Name>) -> Option<Command> {
        let kind = match kind {
            Kind::Limit | Kind::Lock => {
                return Some(Command::LimitsListed {
                    kind: limit_kind(kind),
                    scope,
                    objects: self.limits,
                });
            }
            Kind::Pod => HolderKind::Pod,
            Kind::Claim => HolderKind::Claim,
            Kind::Job => HolderKind::Job,
            Kind::Namespace | Kind::Node | Kind::Policy | Kind::Lease => return None,
        };
        Some(Command::RequestsRelisted {
            kind,
            scope,
            present: self.requests,
        })
    }
}

fn on_applied(object: Object) -> Option<Command> {
    match object {
        Object::Limit(limit) => Some(Command::LimitSeen(limit)),
        Object::Request(view) => Some(Command::RequestSeen(view)),
        Object::Namespace(name, labels) => Some(Command::NamespaceSeen {
            name,
            labels: Some(labels),
        }),
        Object::Node { .. } | Object::Policy(_) | Object::Other => None,
    }
}

fn on_deleted(object: Object) -> Option<Command> {
    match object {
        Object::Limit(limit) => Some(Command::LimitDeleted(limit)),
        Object::Request(view) => Some(Command::RequestVanished(view)),
        Object::Namespace(name, _) => Some(Command::NamespaceSeen { name, labels: None }),
        Object::Node { .. } | Object::Policy(_) | Object::Other => None,
    }
}
