//! The sans-IO core of Sluice, which makes every decision about slots, ordering, leases, tokens and
//! recovery.
//!
//! [`Ledger`] is a synchronous state machine in the style of quinn-proto. The caller performs all
//! IO and supplies a monotonic time. It drives the ledger in a loop:
//!
//! 1. Pass each event to [`Ledger::handle`].
//! 2. Call [`Ledger::poll_effect`] and execute each effect, until it returns `None`.
//! 3. Sleep until [`Ledger::poll_deadline`] or the next event.
//!
//! All other methods are getters.
//!
//! # Layers
//!
//! Each layer owns its state and depends only on the layers below it. **Start reading in
//! `ledger/mod.rs`.**
//!
//! | module | responsibility |
//! |---|---|
//! | `ledger` | [`Ledger`]: handles commands, runs the work queue and returns effects |
//! | `request` | one pod, claim or Job; reads the lower layers and returns a list of actions |
//! | `queue` | grant order |
//! | `limit` | one limit or lock: its durable status, queued changes and in-flight write |
//! | `messages` | all user-facing text |
//! | `data` | the ledger's inputs and outputs as plain values, and all named bounds |
//!
//! The ledger does not use [`server`], which models the API server's response to each write for
//! in-memory servers. `testing` is the harness for tests, the simulation and the benchmark.
//!
//! # Purity
//!
//! The core uses only `std` and its own modules: no IO, clock, async, randomness, hash-ordered
//! iteration or Kubernetes types. The lints below deny such calls, and a test compiles this folder
//! without any dependency. `handle` cannot fail: an invalid object is quarantined with a cause, and
//! all other objects proceed.
//!
//! # Protocol
//!
//! Record the leases before opening the gate, and confirm that a holder has terminated before
//! freeing its slots (docs/internals/design.md, section 5).
//!
//! - A holder is notified of its grant only once its lease is durable in the status of every limit
//!   it takes from.
//! - A lease is removed only on stable evidence: the holder has terminated, or its attempt was
//!   raised while its gate was still closed.
//! - Every status write is conditional on the version it was computed from.
//!
//! # Testing
//!
//! Besides unit tests and the golden scenarios in `tests/scenarios`, random histories run against a
//! modelled API server that can inject a fault into any request. Each state is checked by [`audit`]
//! and by the history checker, which reads only the server's log.
#![deny(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    clippy::disallowed_macros
)]
#![deny(
    clippy::arithmetic_side_effects,
    clippy::indexing_slicing,
    clippy::wildcard_enum_match_arm
)]
#![cfg_attr(
    test,
    allow(
        clippy::arithmetic_side_effects,
        clippy::indexing_slicing,
        clippy::wildcard_enum_match_arm
    )
)]

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

mod data;
mod limit;
mod messages;
mod queue;
mod request;

mod actions;
pub mod audit;
mod family;
mod limit_news;
mod loop_guard;
mod memory;
mod notices;
mod only_latest;
mod questions;
mod recall;
mod recount;
mod request_news;
pub mod server;
mod status_writes;
mod term;
mod timers;
mod work;
mod write_pacing;

#[cfg(any(test, feature = "testing"))]
#[allow(
    clippy::arithmetic_side_effects,
    clippy::disallowed_macros,
    clippy::disallowed_methods,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    clippy::wildcard_enum_match_arm
)]
#[cfg_attr(not(test), allow(unused))]
#[doc(hidden)]
pub mod testing;

pub use data::{
    About, Admits, Amount, Ask, Attempt, Batch, ChildOutcome, ChildWrite, ClaimAction,
    ClaimDeletion, ClaimOptions, ClaimPhase, ClaimView, Command, Condition, Containers, Decay,
    Effect, End, Epoch, Event, ExternalUsage, Extra, FamilyRef, FamilySpec, Found, Gates, Granted,
    GrantedLease, Guard, HolderKind, JobView, LOCK_UNITS, Lease, LeaseTerms, Level,
    LimitConditions, LimitKey, LimitKind, LimitObject, LimitPlace, LimitSpec, LimitState,
    MemoryBounds, Mention, Micros, Mode, Name, Now, OpenGate, Operator, Options, Order, Owner,
    Parsed, ParsedRequest, PatchKind, PatchOutcome, PodPhase, Progress, ReleasePolicy,
    RequestAction, RequestPatch, RequestText, RequestView, Requirement, Reuse, ReusePurpose,
    RevokeReason, SEGMENT_SEPARATOR, Sharing, Span, Stats, StatusWrite, Tick, Token, Uid, Units,
    Version, WriteOutcome, bounds, is_misspelt, later_format,
};
pub use messages::{
    Cause, NO_PODS, Reason, RequestPhase, RequestStatus, ahead_in, is_met_by_controllers,
    is_missing, lacks_room, unread,
};
pub use questions::{BlockedRequests, LimitSummary, RequestState, Wait, Waiter};

/// The previous name of [`OpenGate`].
#[deprecated(note = "renamed to `OpenGate`")]
pub type Reveal = OpenGate;

/// The previous name of [`BlockedRequests`].
#[deprecated(note = "renamed to `BlockedRequests`")]
pub type Stuck = BlockedRequests;

/// The previous name of [`BlockedRequests`].
#[deprecated(note = "renamed to `BlockedRequests`")]
pub type Trouble = BlockedRequests;

/// The previous name of [`RequestStatus`].
#[deprecated(note = "renamed to `RequestStatus`")]
pub type Told = RequestStatus;

/// The previous name of [`LimitConditions`].
#[deprecated(note = "renamed to `LimitConditions`")]
pub type LimitWords = LimitConditions;

/// The previous name of [`ParsedRequest`].
#[deprecated(note = "renamed to `ParsedRequest`")]
pub type Wants = ParsedRequest;

/// The previous name of [`ExternalUsage`].
#[deprecated(note = "renamed to `ExternalUsage`")]
pub type Outside = ExternalUsage;

/// The previous name of [`LeaseTerms`].
#[deprecated(note = "renamed to `LeaseTerms`")]
pub type Terms = LeaseTerms;

use limit::Limits;
use loop_guard::{LoopGuard, ReconcileKey};
use memory::MemoryQuota;
use notices::EventRecorder;
use queue::{
    Context, OnlyLatestIndex, Pass, PassOutcome, PooledClaims, Queues, ReplacementCredits,
};
use recount::Recounts;
pub use request::Uncounted;
use request::{Actions, Request};
use request_news::RequestReads;
use term::Leadership;
use timers::Timer;
use work::WorkQueue;
use write_pacing::WritePacer;

/// The state machine that decides which requests get slots. See the [crate documentation](crate)
/// for how to drive it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ledger {
    options: Options,
    /// Whether this process is the leader, and in which epoch.
    leadership: Leadership,
    /// The limits, queues and time on which requests base their decisions.
    context: Context,
    /// All tracked requests, including holders known only through a lease. Boxed, because a
    /// `BTreeMap` moves its values.
    requests: BTreeMap<Uid, Box<Request>>,
    /// Limits and requests to reconcile, and effects for the caller.
    work_queue: WorkQueue,
    loop_guard: LoopGuard,
    /// Live reads of requests.
    reads: RequestReads,
    recounts: Recounts,
    /// The memory used by the requests of each namespace.
    memory_quota: MemoryQuota,
    event_recorder: EventRecorder,
    write_pacer: WritePacer,
    /// Admission policies that are not in force, if known.
    guards_missing: Option<Arc<str>>,
    /// Features missing from the installed CRDs, if known.
    crds_lacking: Option<Arc<str>>,
    /// When each recently checked node was read.
    nodes_checked: BTreeMap<Name, Tick>,
    /// The number of status writes so far.
    writes: u64,
    stats: Stats,
    /// Scratch buffer for actions, reused to save allocations.
    actions: Actions,
}

impl Ledger {
    /// Creates an empty ledger, which makes no decisions until it receives [`Command::Lead`].
    pub fn new(options: Options) -> Self {
        Self {
            leadership: Leadership::default(),
            context: Context {
                now: Now::default(),
                latest: Micros::default(),
                limits: Limits::default(),
                queues: Queues::default(),
                pooled: PooledClaims::default(),
                replacement_credits: ReplacementCredits::default(),
                only_latest: OnlyLatestIndex::default(),
                namespaces: BTreeMap::new(),
                claims: options.claims,
            },
            options,
            requests: BTreeMap::new(),
            work_queue: WorkQueue::default(),
            loop_guard: LoopGuard::default(),
            reads: RequestReads::default(),
            recounts: Recounts::default(),
            memory_quota: MemoryQuota::default(),
            event_recorder: EventRecorder::default(),
            write_pacer: WritePacer::default(),
            guards_missing: None,
            crds_lacking: None,
            nodes_checked: BTreeMap::new(),
            writes: 0,
            stats: Stats::default(),
            actions: Actions::new(),
        }
    }

    /// Handles an event. If `now.tick` is earlier than in a previous call, the previous tick is
    /// used.
    pub fn handle(&mut self, now: Now, command: Command) {
        self.advance(now);
        match command {
            Command::LimitSeen(object) => self.on_limit_event(*object),
            Command::LimitDeleted(object) => self.on_limit_deleted(&object),
            Command::LimitsListed {
                kind,
                scope,
                objects,
            } => self.on_limits_listed(kind, scope.as_ref(), objects),
            Command::LimitRead { limit, found } => self.on_limit_read(&limit, found),
            Command::StatusWritten {
                limit,
                batch,
                outcome,
            } => self.on_status_written(&limit, &batch, outcome),
            Command::ChildWritten { limit, outcome } => self.on_worker_written(&limit, outcome),
            Command::RequestSeen(view) => self.observe_request(view),
            Command::RequestRelisted(view) => self.on_request_relisted(view),
            Command::RequestVanished(view) => self.on_request_vanished(view),
            Command::RequestsRelisted {
                kind,
                scope,
                present,
            } => self.on_relist_complete(kind, scope.as_ref(), &present),
            Command::RequestRead { uid, found } => self.on_request_read(&uid, found),
            Command::RequestPatched {
                uid,
                patch,
                outcome,
            } => self.on_request_patched(&uid, patch, outcome),
            Command::ClaimDeleted { uid, outcome } => self.on_claim_deleted(&uid, &outcome),
            Command::HolderPodRead { uid, found } => self.on_holder_pod_read(&uid, &found),
            Command::JobPodsRead { job, running } => self.on_job_pods_read(&job, running),
            Command::NodeRead {
                node,
                out_of_service,
            } => self.on_node_read(&node, out_of_service),
            Command::RequestsListed { ticket, listed } => self.on_requests_listed(ticket, listed),
            Command::NamespaceSeen { name, labels } => self.on_namespace_event(&name, labels),
            Command::GuardsSeen { missing } => self.on_guards_checked(missing),
            Command::CrdsSeen { lacking } => self.on_crds_checked(lacking),
            Command::Lead { epoch } => self.become_leader(epoch),
            Command::Tick => {}
        }
        self.fire_timers();
    }

    /// Returns the next effect for the caller to execute, or `None` if there is nothing to do until
    /// the next event or deadline.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        if self.epoch().is_none() {
            self.drain_as_follower();
        }
        if !self.leads() {
            return None;
        }
        loop {
            if let Some(effect) = self.work_queue.next_effect() {
                return Some(effect);
            }
            if let Some(uid) = self.work_queue.next_request() {
                if self.may_reconcile(|| ReconcileKey::Request(uid.clone())) {
                    self.reconcile(&uid);
                }
            } else if let Some(mut limits) = self.work_queue.next_passes() {
                limits.retain(|key| self.may_reconcile(|| ReconcileKey::Limit(key.clone())));
                self.grant(&limits);
            } else if let Some(key) = self.work_queue.next_limit() {
                if self.may_reconcile(|| ReconcileKey::Limit(key.clone())) {
                    self.reconcile_limit(&key);
                }
            } else if !self.start_reads() && !self.start_listing() {
                self.loop_guard.end_pass();
                return None;
            }
        }
    }

    /// Returns when to call [`handle`](Self::handle) again if no event arrives first.
    pub fn poll_deadline(&self) -> Option<Tick> {
        self.epoch().and_then(|_| self.work_queue.next_wake())
    }

    /// Returns the cumulative counters. The sample lists are drained, so each entry is returned
    /// once.
    pub fn take_stats(&mut self) -> Stats {
        let stats = self.stats.clone();
        self.stats.waits.clear();
        self.stats.holds.clear();
        self.stats.endless.clear();
        stats
    }

    fn advance(&mut self, now: Now) {
        let context = &mut self.context;
        context.now.tick = context.now.tick.max(now.tick);
        context.now.server = now.server;
        context.latest = context.latest.max(now.server);
    }

    fn fire_timers(&mut self) {
        let is_follower = self.epoch().is_none();
        while let Some(timer) = self.work_queue.pop_due(self.context.now.tick) {
            if is_follower {
                // A follower drops its timers. They are set again when it becomes the leader.
                continue;
            }
            match timer {
                Timer::Request(uid) => self.work_queue.request(&uid),
                Timer::Limit(key) => self.work_queue.write(&key),
                Timer::Level(key) => self.work_queue.pass(&key),
                Timer::WaitEvent(uid) => self.emit_wait_event(&uid),
                Timer::Summary => self.emit_summaries(),
                Timer::Listing => {}
            }
        }
    }

    /// Reconciles a request: resolves the limits it names, then decides its next step.
    fn reconcile(&mut self, uid: &Uid) {
        self.update_queue_state(uid);
        self.with_request(uid, Request::reconcile);
        self.update_only_latest(uid);
        self.update_pooled(uid);
    }

    /// Calls `decide` on a request and applies the resulting actions.
    fn with_request(
        &mut self,
        uid: &Uid,
        decide: impl FnOnce(&mut Request, &Context, &mut Actions),
    ) {
        let mut actions = std::mem::take(&mut self.actions);
        if let Some(request) = self.requests.get_mut(uid) {
            decide(request, &self.context, &mut actions);
        }
        for action in actions.drain(..) {
            self.apply_action(uid, action);
        }
        self.actions = actions;
    }

    /// Starts every possible grant among the requests that a change in `limits` can affect.
    fn grant(&mut self, limits: &BTreeSet<LimitKey>) {
        let affected = self.context.queues.connected(limits);
        let mut pass = Pass::new(&affected, &self.context);
        let mut blocked = Vec::new();
        while let Some(outcome) = pass.next(&self.context) {
            match outcome {
                PassOutcome::Grantable(uid, shape) => {
                    if self.may_reconcile(|| ReconcileKey::Request(uid.clone())) {
                        self.with_request(&uid, |request, context, actions| {
                            request.acquire(shape, context, actions);
                        });
                    }
                }
                PassOutcome::TooManyCopies(uid) => {
                    if let Some(request) = self.requests.get_mut(&uid) {
                        request.fall_back_to_one_copy();
                        self.work_queue.request(&uid);
                    }
                }
                PassOutcome::Blocked(head) => {
                    let Some(request) = self.requests.get_mut(&head.uid) else {
                        continue;
                    };
                    if request.mark_tried() {
                        let soon = self.context.now.tick.after(Span(1));
                        self.work_queue.wake(soon, Timer::Request(head.uid.clone()));
                    }
                    self.context.queues.set_pinned(head.shape, head.is_pinned);
                    blocked.push(head);
                }
            }
        }
        self.recall(limits, &blocked);
        for (key, at) in pass.wakeups() {
            self.work_queue.wake(at, Timer::Level(key));
        }
        // A waiting request is counted in the status of only the limit that blocks it, which may
        // have changed.
        for id in affected {
            let limit = self.context.blocking_limit(id);
            for key in self.context.queues.set_blocked_on(id, limit) {
                self.work_queue.write(&key);
            }
        }
    }

    /// Enqueues all requests that name a limit.
    fn enqueue_requests_of(&mut self, key: &LimitKey) {
        if let Some(limit) = self.context.limits.get(key) {
            self.work_queue.requests(limit.named_by().iter().cloned());
        }
    }
}
