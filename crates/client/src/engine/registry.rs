//! Tracks a client's tasks, and assigns each claim name to one task at a time so that an ID is
//! never held twice. Tested by `tests/it/sdk/ids.rs`.
//!
//! The entries also show whether this client blocks its own request. A timeout needs that evidence
//! if no controller has reported on the request, so blocked claims are remembered after they end.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::Engine;
use super::claim_update::ClaimUpdate;
use crate::data::{Plan, ReleaseError, Stamp, Wanted};
use crate::holder::{HolderState, Intent, Successor};

/// Maximum number of different blocked requests to remember after their claims have ended.
const ENDED_BLOCKS_MAX: usize = 64;

/// Why another acquisition by this client retains a claim name.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NameConflict {
    /// Its request has this difference.
    #[error("{0}")]
    DifferentRequest(String),
    /// It has resumed the same detached claim.
    #[error("it has already been resumed")]
    AlreadyResumed,
}

/// The task that owns a claim name.
pub(super) struct RegistryEntry {
    pub(super) task: u64,
    pub(super) holder_state: Arc<HolderState>,
    /// The task's request; `None` for a resumed claim.
    pub(super) plan: Option<Arc<Plan>>,
    pub(super) updates: Arc<watch::Sender<Option<ClaimUpdate>>>,
    /// Whether the claim has been reported as blocked, and not granted since.
    is_blocked: bool,
}

/// A blocked claim that was given up. Requests that waited behind it time out at about the same time.
pub(super) struct EndedBlock {
    plan: Arc<Plan>,
    /// A reading of the monotonic clock.
    at: Duration,
}

impl RegistryEntry {
    /// Describes how `plan` differs from this task's request. A resumed claim has no request, and so
    /// differs from none.
    fn differs_from_own(&self, plan: &Plan, is_waiting: bool) -> Option<String> {
        // A plan has no user: it is added when the claim is created.
        let user = "";
        plan.difference(&self.plan.as_ref()?.spec, user, is_waiting)
    }

    /// Returns whether the claim was granted, and has not been given up.
    fn is_held(&self) -> bool {
        // In this order, because a concurrent release also ends the wait.
        !self.holder_state.is_waiting() && self.holder_state.intent() == Intent::Keep
    }

    /// Returns whether the claim may be on one of these limits and locks. A resumed claim has no
    /// plan, and may hold anything.
    fn competes_for(&self, wanted: &[Wanted]) -> bool {
        self.plan
            .as_ref()
            .is_none_or(|plan| plan.wanted().iter().any(|limit| wanted.contains(limit)))
    }

    /// Returns whether this claim proves that a request for `plan` cannot be granted now.
    fn blocks(&self, plan: &Plan, has_same_name: bool) -> bool {
        let own = self.plan.as_ref();
        if self.is_blocked {
            return has_same_name || own.is_some_and(|own| own.needs_no_more_than(plan));
        }
        self.is_held() && (has_same_name || own.is_some_and(|own| own.excludes(plan)))
    }
}

/// A task's ownership of a claim name, which is freed on drop.
pub(crate) struct Registration {
    engine: Arc<Engine>,
    task: u64,
    name: String,
    pub(crate) updates: watch::Receiver<Option<ClaimUpdate>>,
}

/// The result of [`TaskCountGuard::register`].
pub(crate) struct Registered {
    pub(crate) registration: Registration,
    /// The claim of an earlier acquisition by this client under the same name, whose holder is known
    /// to have stopped. Its takeover need not wait for a lease.
    pub(crate) stopped_claim_uid: Option<String>,
}

/// Keeps a task in the engine's task count until dropped.
pub(crate) struct TaskCountGuard {
    engine: Arc<Engine>,
    task: u64,
    disarmed: bool,
}

impl TaskCountGuard {
    pub(crate) fn new(engine: &Arc<Engine>, task: u64) -> Self {
        Self {
            engine: Arc::clone(engine),
            task,
            disarmed: false,
        }
    }

    /// Disarms the guard. The task stays counted until [`Engine::untrack_task`] is called with the
    /// returned ID.
    pub(crate) fn disarm(mut self) -> u64 {
        self.disarmed = true;
        self.task
    }

    /// Returns the engine that tracks the task.
    pub(crate) fn engine(&self) -> &Arc<Engine> {
        &self.engine
    }

    /// Registers this task as the owner of a claim name.
    ///
    /// If another acquisition by this client owns the name, waits until the application has given
    /// up those slots and the other task has yielded. `plan` is `None` to resume a detached claim.
    ///
    /// Fails if the other acquisition has a different request, or if this client has already
    /// resumed the claim. The other acquisition then keeps its claim.
    pub(crate) async fn register(
        &self,
        name: &str,
        holder_state: &Arc<HolderState>,
        plan: Option<&Arc<Plan>>,
    ) -> Result<Registered, NameConflict> {
        let is_resuming = plan.is_none();
        let mut stopped_claim_uid = None;
        // Held until the name is ours: the previous task yields its claim only while a successor is
        // waiting.
        let mut _successor = None;
        let mut changed = self.engine.changed.subscribe();

        loop {
            let other = {
                let mut inner = self.engine.inner();
                match inner.names.get(name) {
                    None => {
                        let (updates, receiver) = watch::channel(None);
                        let entry = RegistryEntry {
                            task: self.task,
                            holder_state: Arc::clone(holder_state),
                            plan: plan.cloned(),
                            updates: Arc::new(updates),
                            is_blocked: false,
                        };
                        inner.names.insert(name.to_owned(), entry);
                        let registration = Registration {
                            engine: Arc::clone(&self.engine),
                            task: self.task,
                            name: name.to_owned(),
                            updates: receiver,
                        };
                        return Ok(Registered {
                            registration,
                            stopped_claim_uid,
                        });
                    }
                    Some(entry) => {
                        if let Some(plan) = plan
                            && let Some(difference) =
                                entry.differs_from_own(plan, entry.holder_state.is_waiting())
                        {
                            return Err(NameConflict::DifferentRequest(difference));
                        }
                        if is_resuming && entry.holder_state.intent() == Intent::Keep {
                            return Err(NameConflict::AlreadyResumed);
                        }
                        Arc::clone(&entry.holder_state)
                    }
                }
            };

            let successor = Successor::displace(&other);
            successor.wait_for_predecessor().await;
            _successor = Some(successor);

            // If the other acquisition itself took over the claim, an even earlier holder may still
            // be using it.
            let predecessor_may_hold = other.lease(|lease, now| lease.predecessor_may_hold(now));
            let uid = other.uid();
            if !uid.is_empty() && predecessor_may_hold != Some(true) {
                stopped_claim_uid = Some(uid);
            }

            if changed.changed().await.is_err() {
                // Unreachable: the engine owns the sender, and `self` keeps the engine alive.
                std::future::pending::<()>().await;
            }
        }
    }
}

impl Engine {
    /// Returns whether an acquisition of this client holds the named claim for the same request.
    pub(crate) fn is_held_for(&self, name: &str, plan: &Plan) -> bool {
        let inner = self.inner();
        inner.names.get(name).is_some_and(|entry| {
            // A held claim is no longer waiting.
            let is_waiting = false;
            entry.is_held() && entry.differs_from_own(plan, is_waiting).is_none()
        })
    }

    /// Returns whether another acquisition of this client holds what `plan` needs, or has been
    /// blocked ahead of it. `holder_state` is the acquisition of `plan`, which has waited `since` then.
    pub(crate) fn is_blocked_locally(
        &self,
        plan: &Plan,
        holder_state: &Arc<HolderState>,
        since: Stamp,
    ) -> bool {
        let inner = self.inner();
        let was_ahead =
            |block: &EndedBlock| block.at > since.monotonic && block.plan.needs_no_more_than(plan);
        inner.ended_blocks.iter().any(was_ahead)
            || inner.names.iter().any(|(name, entry)| {
                !Arc::ptr_eq(&entry.holder_state, holder_state)
                    && entry.blocks(plan, name == holder_state.name())
            })
    }

    /// Returns whether this client has an allotment of a rate limit, or a blocked take.
    pub(crate) fn is_rate_limited(&self, key: &str) -> bool {
        let inner = self.inner();
        inner.names.values().any(|entry| {
            let names_limit =
                |plan: &Arc<Plan>| plan.wanted().iter().any(|wanted| wanted.key == key);
            (entry.is_blocked || entry.is_held())
                && entry
                    .plan
                    .as_ref()
                    .is_some_and(|plan| plan.is_take() && names_limit(plan))
        })
    }

    /// Releases this client's expired claims on the limits and locks of `plan`, if the application
    /// knows of their loss. It may be acquiring again while it still has the old guard.
    pub(crate) fn release_expired_for(&self, plan: &Plan) {
        let inner = self.inner();
        let expired: Vec<Arc<HolderState>> = inner
            .expired
            .iter()
            .filter_map(|name| inner.names.get(name))
            .filter(|entry| entry.competes_for(&plan.wanted()))
            .map(|entry| Arc::clone(&entry.holder_state))
            .collect();
        // The release of a pooled claim's guard takes this lock.
        drop(inner);

        for holder_state in expired {
            holder_state.release_known_losses(self.events.has_listener());
        }
    }

    /// Returns a future for each release by this client on the limits and locks of `plan`. It
    /// completes when the claim's task has exited; a lost guard has its result before that.
    pub(crate) fn releases_for(&self, plan: &Plan) -> Vec<impl Future<Output = ()> + use<>> {
        let wanted = plan.wanted();
        let inner = self.inner();
        let mut competing: Vec<&RegistryEntry> = inner
            .names
            .values()
            .filter(|entry| entry.holder_state.intent() == Intent::Release)
            .filter(|entry| entry.competes_for(&wanted))
            .collect();
        // Sort to keep simulations deterministic.
        competing.sort_by_key(|entry| entry.task);
        competing
            .iter()
            .map(|entry| Arc::clone(&entry.updates))
            .map(|updates| async move { updates.closed().await })
            .collect()
    }
}

impl Registration {
    /// Records that the claim's lease has expired, although the claim may still hold its slots.
    pub(crate) fn mark_expired(&self) {
        self.engine.inner().expired.insert(self.name.clone());
    }

    /// Records whether the claim is reported as blocked.
    pub(crate) fn set_blocked(&self, is_blocked: bool) {
        if let Some(entry) = self.engine.inner().names.get_mut(&self.name) {
            entry.is_blocked = is_blocked;
        }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let at = self.engine.now().monotonic;
        let mut inner = self.engine.inner();
        inner.expired.remove(&self.name);
        let own = inner.names.get(&self.name).map(|entry| entry.task);
        if own == Some(self.task)
            && let Some(entry) = inner.names.remove(&self.name)
            && entry.is_blocked
            && let Some(plan) = entry.plan
        {
            let blocks = &mut inner.ended_blocks;
            blocks.retain(|block| block.plan.summary != plan.summary);
            if blocks.len() == ENDED_BLOCKS_MAX {
                blocks.remove(0);
            }
            blocks.push(EndedBlock { plan, at });
        }
        drop(inner);

        self.engine.notify_change();
    }
}

impl Drop for TaskCountGuard {
    fn drop(&mut self) {
        if self.disarmed {
            return;
        }

        let holder_state = self.engine.inner().tasks.remove(&self.task);
        // Wake anyone waiting on the task, in case it panicked.
        if let Some(holder_state) = holder_state {
            holder_state.finish(Err(ReleaseError::Unavailable {
                claim: holder_state.name().to_owned(),
                detail: "the claim's task stopped unexpectedly".to_owned(),
            }));
        }
        self.engine.notify_change();
    }
}
