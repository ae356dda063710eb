//! Periodic sweep that labels pods and Jobs which request slots but lack the managed label.
//!
//! The controller only watches labelled objects, so it would otherwise never observe objects that
//! admission missed or that were edited manually. Only the leader sweeps, when `schedule` decides.
//! Tested by `tests/it/scenarios/{past_admission,unguarded}.rs`.
//!
//! Rare sweeps suffice, because the policy *request* denies an annotated pod without the gate and
//! label, so only an administrator's edit creates one. They are more frequent where that policy is
//! missing or does not apply.

pub(super) mod initial_search;
mod schedule;
mod unlabelled;

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tracing::{debug, info, warn};

use self::unlabelled::{Search, Target};
use super::checks::policy_check::Admission;
use super::kube_transport::SharedTransport;
use super::translate;
use super::transport::{Address, ByteCount, Failure, PodMetadata};
use super::watches::context::{ReconcilerMessage, Scope, WatchContext};
use super::watches::list_budget::BudgetedList;
use crate::election::changed;
use crate::ledger::{Command, HolderKind, Name, RequestAction, RequestPatch, Uid};
use schedule::{Extent, Schedule};

/// Runs the sweeps of one controller.
pub(super) struct Sweeper {
    context: WatchContext,
    scopes: Vec<Scope>,
    /// The targets whose last search failed. Partial sweeps repeat them.
    failed: BTreeSet<Target>,
    /// The Jobs that need no label, so that each is read only once.
    skipped: BTreeSet<Uid>,
    /// The value of `skipped` before the current full sweep.
    previously_skipped: BTreeSet<Uid>,
}

impl Sweeper {
    pub(super) fn new(context: WatchContext, scopes: Vec<Scope>) -> Self {
        Self {
            context,
            scopes,
            failed: BTreeSet::new(),
            skipped: BTreeSet::new(),
            previously_skipped: BTreeSet::new(),
        }
    }

    /// Sweeps once this process is the leader. The initial search is complete when `ready` changes.
    pub(super) async fn run(
        mut self,
        mut ready: watch::Receiver<bool>,
        mut admission_updates: watch::Receiver<Admission>,
    ) {
        let search_started = Instant::now();
        changed(&mut ready).await;
        let initial_search = search_started..Instant::now();

        changed(&mut self.context.leader_since).await;
        let bytes = self.context.searched_bytes.get();
        self.context.budget.record(BudgetedList::Sweep, bytes);
        let mut schedule = Schedule::after_search(initial_search, Instant::now());
        loop {
            let admission = admission_updates.borrow_and_update().clone();
            let (due, extent) = schedule.next(&admission, self.context.budget.interval());
            let started = Instant::now();
            if due > started {
                tokio::select! {
                    biased;
                    () = changed(&mut admission_updates) => {}
                    () = sleep_until(due) => {}
                }
                continue;
            }

            match extent {
                Extent::Full => self.sweep_all().await,
                Extent::Partial => self.sweep_unprotected(&admission).await,
            }
            schedule.record_sweep(extent, &admission, started..Instant::now());
        }
    }

    fn readable_scopes(&self) -> Vec<Option<Name>> {
        let is_readable = |scope: &&Scope| !scope.is_unreadable.load(Ordering::Relaxed);
        self.scopes
            .iter()
            .filter(is_readable)
            .map(|scope| scope.namespace.clone())
            .collect()
    }

    async fn sweep_all(&mut self) {
        self.previously_skipped = std::mem::take(&mut self.skipped);
        self.failed.clear();
        let bytes = ByteCount::default();
        for target in Target::all(&self.readable_scopes()) {
            self.sweep(target, &bytes).await;
        }

        self.previously_skipped.clear();
        self.context.budget.record(BudgetedList::Sweep, bytes.get());
    }

    /// Sweeps the namespaces that admission excludes, and repeats the searches that failed.
    async fn sweep_unprotected(&mut self, admission: &Admission) {
        let scopes: Vec<Option<Name>> = admission
            .excluded_namespaces
            .iter()
            .flatten()
            .cloned()
            .map(Some)
            .collect();
        let mut targets = std::mem::take(&mut self.failed);
        targets.extend(Target::all(&scopes));

        let readable = self.readable_scopes();
        targets.retain(|target| readable.contains(&None) || readable.contains(&target.scope));
        for target in targets {
            self.sweep(target, &ByteCount::default()).await;
        }
    }

    async fn sweep(&mut self, target: Target, bytes: &ByteCount) {
        let Err(failure) = self.label_all(&target, bytes).await else {
            return;
        };
        if target.is_forbidden_by(&failure) {
            debug!(%failure, "failed to list unlabelled Jobs");
        } else {
            warn!(kind = ?target.kind, %failure, "failed to search for unlabelled objects; will retry within ten minutes");
        }
        self.failed.insert(target);
    }

    /// Labels the objects of one target that request slots. A failure for one object does not stop
    /// the search.
    async fn label_all(&mut self, target: &Target, bytes: &ByteCount) -> Result<(), Failure> {
        let transport = self.context.transport.clone();
        let mut search = Search::new(&transport, target, bytes.clone());
        let mut result = Ok(());
        while let Some(objects) = search.next_page().await? {
            for object in &objects {
                result = result.and(self.on_found(target, object).await);
            }
        }
        result
    }

    async fn on_found(&mut self, target: &Target, object: &PodMetadata) -> Result<(), Failure> {
        if target.kind == HolderKind::Job {
            let uid = &object.uid;
            let was_skipped = self.skipped.contains(uid) || self.previously_skipped.contains(uid);
            if was_skipped
                || target
                    .read(&self.context.transport, object)
                    .await?
                    .is_none()
            {
                self.skipped.insert(uid.clone());
                return Ok(());
            }
        }

        // The ledger counts an object without its label too, and retries the patch.
        if !label(&self.context.transport, target.kind, object).await
            && let Some(view) = target.read(&self.context.transport, object).await?
        {
            let message = ReconcilerMessage::Command(Command::RequestFound(view));
            let _ = self.context.reconciler.send(message).await;
        }
        Ok(())
    }
}

/// Adds the managed label. Returns `false` if the patch failed.
async fn label(transport: &SharedTransport, kind: HolderKind, object: &PodMetadata) -> bool {
    let patch = RequestPatch {
        uid: object.uid.clone(),
        namespace: object.namespace.clone(),
        name: object.name.clone(),
        kind,
        action: RequestAction::Label {
            labelled: object.labelled,
        },
    };
    let at = Address::of_request(kind, &patch.namespace, &patch.name);
    let (subresource, operations) = translate::request_patch(&patch);
    match transport.patch(&at, subresource, &operations).await {
        Ok(_) => {
            info!(namespace = %patch.namespace, name = %patch.name, ?kind, "labelled an object that admission missed");
            true
        }
        Err(failure) => {
            warn!(namespace = %patch.namespace, name = %patch.name, ?kind, %failure, "failed to label an object that admission missed");
            false
        }
    }
}
