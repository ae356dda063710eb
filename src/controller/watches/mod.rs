//! Converts watch events into ledger commands.
//!
//! One task runs per kind and served namespace, and no objects are cached. The end of each list
//! produces a command that marks it complete. An object that fails to parse is logged and skipped
//! without stopping the watch.
//!
//! Periodic lists run beside the watch, which is restarted only if it differs from such a list.
//!
//! kube's `watcher` is not used, because it buffers each page of a list, whose size tenants control, and
//! its lists have no timeout.

mod audit;
pub(super) mod context;
pub(super) mod list_budget;
mod periodic_list;
mod relist;

use futures::{StreamExt as _, stream};
use tokio::sync::{Notify, oneshot};
use tracing::warn;

use self::audit::{Comparison, WatchAudit};
use self::context::{ReconcilerMessage, Scope, WatchContext};
use self::relist::Relist;
use super::transport::{Kind, Object, Watched};
use super::wire::limit_kind;
use crate::ledger::{Command, HolderKind, LimitObject, Name};

/// Watches one kind in one namespace, or cluster-wide, until the receiver is dropped. Notifies
/// `listed` once the initial list has been delivered.
pub(super) async fn watch(
    context: WatchContext,
    kind: Kind,
    scope: Scope,
    listed: oneshot::Sender<()>,
) {
    let mut watcher = Watcher {
        context: &context,
        kind,
        scope: scope.namespace.as_ref(),
        denied: &scope.denied,
        listed: Some(listed),
        limits: Vec::new(),
        relist: None,
        audit: WatchAudit::default(),
    };
    while watcher.run().await == Exit::Restart {}
}

/// Why a watch ended.
#[derive(PartialEq, Eq)]
enum Exit {
    Restart,
    Shutdown,
}

struct Watcher<'a> {
    context: &'a WatchContext,
    kind: Kind,
    scope: Option<&'a Name>,
    denied: &'a Notify,
    /// `None` once the scope has stopped waiting for the initial list.
    listed: Option<oneshot::Sender<()>>,
    /// The limits received so far in the watch's own list.
    limits: Vec<LimitObject>,
    /// The list in progress, whether the watch's own or a periodic one.
    relist: Option<Relist>,
    audit: WatchAudit,
}

impl Watcher<'_> {
    async fn run(&mut self) -> Exit {
        let context = self.context;
        let mut rollback = std::pin::pin!(context.rollback.notified());
        let mut events = context.transport.watch(self.kind, self.scope);
        let mut periodic = stream::pending().boxed();
        while !context.reconciler.is_closed() {
            tokio::select! {
                biased;
                () = &mut rollback => return Exit::Restart,
                event = events.next() => {
                    let Some(event) = event else { break };
                    // The watch's own list replaces a periodic one.
                    if event == Watched::Listing {
                        periodic = stream::pending().boxed();
                    } else if event == Watched::ListEnd {
                        periodic = periodic_list::lists(context, self.kind, self.scope);
                    }
                    self.on_watch_event(event).await;
                }
                Some(item) = periodic.next() => {
                    if item == Watched::ListEnd && !self.passes_audit() {
                        return Exit::Restart;
                    }
                    self.on_periodic_item(item).await;
                }
            }
        }
        Exit::Shutdown
    }

    async fn on_watch_event(&mut self, event: Watched) {
        self.audit.record(&event);
        if let Some(relist) = &mut self.relist {
            relist.on_watch_event(&event);
        }

        let is_denied = matches!(event, Watched::Denied(_));
        match event {
            Watched::Listing => {
                self.limits.clear();
                self.relist = Some(Relist::default());
            }
            Watched::Listed(Object::Limit(limit)) => self.limits.push(*limit),
            Watched::Listed(object) => self.on_listed(object).await,
            Watched::ListEnd => {
                let command = self.finish_own_list();
                self.send(command).await;
                self.mark_synced();
            }
            Watched::Seen(object) => self.send(on_applied(object)).await,
            Watched::Gone(object) => self.send(on_deleted(object)).await,
            Watched::Broken(why) | Watched::Denied(why) => {
                self.context.metrics.record_watch_error(self.kind.as_str());
                warn!(kind = ?self.kind, %why, "watch reported an error");
                // A controller without permission to list Jobs still serves pods and claims.
                if self.kind == Kind::Job {
                    self.mark_synced();
                } else if is_denied {
                    self.denied.notify_waiters();
                }
            }
        }
    }

    async fn on_periodic_item(&mut self, item: Watched) {
        match item {
            Watched::Listing => {
                self.audit.start();
                self.relist = Some(Relist::default());
            }
            Watched::Listed(Object::Limit(limit)) => self.audit.record_listed(&limit),
            Watched::Listed(object) => self.on_listed(object).await,
            Watched::ListEnd => {
                let command = self.finish_periodic_list();
                self.send(command).await;
            }
            Watched::Broken(why) | Watched::Denied(why) => {
                self.relist = None;
                self.context.metrics.record_watch_error(self.kind.as_str());
                warn!(kind = ?self.kind, %why, "failed to check a watch for lost events; will retry");
            }
            Watched::Seen(_) | Watched::Gone(_) => {}
        }
    }

    /// Returns `false` if the periodic list differs from this watch of limits or locks.
    fn passes_audit(&self) -> bool {
        let finding = self.audit.compare();
        if finding == Comparison::Consistent {
            return true;
        }

        warn!(kind = ?self.kind, ?finding, "watch differs from a list; restarting it");
        if finding == Comparison::RolledBack {
            self.context.rollback.notify_waiters();
        }
        false
    }

    async fn on_listed(&mut self, object: Object) {
        let relist = self.relist.get_or_insert_default();
        if relist.is_outdated(&object) {
            return;
        }

        let command = match object {
            Object::Request(view) => {
                relist.record_listed(&view);
                Some(Command::RequestRelisted(view))
            }
            other => on_applied(other),
        };
        self.send(command).await;
    }

    fn finish_own_list(&mut self) -> Option<Command> {
        let present = self.relist.take().unwrap_or_default().into_present();
        let scope = self.scope.cloned();
        if matches!(self.kind, Kind::Limit | Kind::Lock) {
            return Some(Command::LimitsListed {
                kind: limit_kind(self.kind),
                scope,
                objects: std::mem::take(&mut self.limits),
            });
        }
        Some(Command::RequestsRelisted {
            kind: holder_kind(self.kind)?,
            scope,
            present,
        })
    }

    fn finish_periodic_list(&mut self) -> Option<Command> {
        let present = self.relist.take().unwrap_or_default().into_present();
        let scope = self.scope.cloned();
        if matches!(self.kind, Kind::Limit | Kind::Lock) {
            return Some(Command::LimitsAudited {
                kind: limit_kind(self.kind),
                scope,
                present: self.audit.present().clone(),
            });
        }
        Some(Command::RequestsAudited {
            kind: holder_kind(self.kind)?,
            scope,
            present,
        })
    }

    fn mark_synced(&mut self) {
        if let Some(listed) = self.listed.take() {
            let _ = listed.send(());
        }
    }

    async fn send(&self, command: Option<Command>) {
        if let Some(command) = command {
            // The receiver is gone during shutdown.
            let message = ReconcilerMessage::Command(command);
            let _ = self.context.reconciler.send(message).await;
        }
    }
}

fn holder_kind(kind: Kind) -> Option<HolderKind> {
    match kind {
        Kind::Pod => Some(HolderKind::Pod),
        Kind::Claim => Some(HolderKind::Claim),
        Kind::Job => Some(HolderKind::Job),
        Kind::Limit | Kind::Lock | Kind::Namespace | Kind::Node | Kind::Policy | Kind::Lease => {
            None
        }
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
