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
    Effect, End, Epoch, Event, Extra, FamilyRef, FamilySpec, Found, Gates, Granted, GrantedLease,
    Guard, HolderKind, JobView, LOCK_UNITS, Lease, Level, LimitKey, LimitKind, LimitObject,
    LimitPlace, LimitSpec, LimitState, LimitWords, MemoryBounds, Mention, Micros, Mode, Name, Now,
    OpenGate, Operator, Options, Order, Outside, Owner, Parsed, PatchKind, PatchOutcome, PodPhase,
    Progress, ReleasePolicy, RequestAction, RequestPatch, RequestText, RequestView, Requirement,
    Reuse, ReusePurpose, RevokeReason, SEGMENT_SEPARATOR, Sharing, Span, Stats, StatusWrite, Terms,
    Tick, Token, Uid, Units, Version, Wants, WriteOutcome, bounds, is_misspelt, later_format,
};
pub use messages::{
    Cause, NO_PODS, Reason, RequestPhase, Told, ahead_in, is_met_by_controllers, is_missing,
    lacks_room, unread,
};
pub use questions::{LimitSummary, RequestState, Trouble, Wait, Waiter};

/// The previous name of [`OpenGate`].
#[deprecated(note = "renamed to `OpenGate`")]
pub type Reveal = OpenGate;

/// The previous name of [`BlockedRequests`].
#[deprecated(note = "renamed to `BlockedRequests`")]
pub type Stuck = Trouble;

use limit::Limits;
use loop_guard::{Looked, Looks};
use memory::Tenants;
use notices::Notices;
use queue::{Context, KeptClaims, Newest, Outcome, Pass, Queues, Vacant};
use recount::Recounts;
pub use request::Uncounted;
use request::{Actions, Request};
use request_news::Reads;
use term::Term;
use timers::Timer;
use work::Work;
use write_pacing::Turns;

/// The state machine that decides which requests get slots. See the [crate documentation](crate)
/// for how to drive it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ledger {
    options: Options,
    /// Whether this process is the leader, and in which epoch.
    term: Term,
    /// The limits, queues and time on which requests base their decisions.
    context: Context,
    /// All tracked requests, including holders known only through a lease. Boxed, because a
    /// `BTreeMap` moves its values.
    requests: BTreeMap<Uid, Box<Request>>,
    /// Limits and requests to reconcile, and effects for the caller.
    work: Work,
    looks: Looks,
    /// Live reads of requests.
    reads: Reads,
    recounts: Recounts,
    /// The memory used by the requests of each namespace.
    tenants: Tenants,
    notices: Notices,
    turns: Turns,
    /// Admission policies that are not in force, if known.
    guards_missing: Option<Arc<str>>,
    /// Features missing from the installed CRDs, if known.
    crds_lacking: Option<Arc<str>>,
    /// When each recently checked node was read.
    nodes_asked: BTreeMap<Name, Tick>,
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
            term: Term::default(),
            context: Context {
                now: Now::default(),
                latest: Micros::default(),
                limits: Limits::default(),
                queues: Queues::default(),
                kept: KeptClaims::default(),
                vacant: Vacant::default(),
                newest: Newest::default(),
                namespaces: BTreeMap::new(),
                claims: options.claims,
            },
            options,
            requests: BTreeMap::new(),
            work: Work::default(),
            looks: Looks::default(),
            reads: Reads::default(),
            recounts: Recounts::default(),
            tenants: Tenants::default(),
            notices: Notices::default(),
            turns: Turns::default(),
            guards_missing: None,
            crds_lacking: None,
            nodes_asked: BTreeMap::new(),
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
            Command::LimitSeen(object) => self.limit_shown(*object),
            Command::LimitDeleted(object) => self.limit_deleted(&object),
            Command::LimitsListed {
                kind,
                scope,
                objects,
            } => self.limits_listed(kind, scope.as_ref(), objects),
            Command::LimitRead { limit, found } => self.limit_read(&limit, found),
            Command::StatusWritten {
                limit,
                batch,
                outcome,
            } => self.status_written(&limit, &batch, outcome),
            Command::ChildWritten { limit, outcome } => self.worker_written(&limit, outcome),
            Command::RequestSeen(view) => self.request_seen(view),
            Command::RequestRelisted(view) => self.request_relisted(view),
            Command::RequestVanished(view) => self.request_vanished(view),
            Command::RequestsRelisted {
                kind,
                scope,
                present,
            } => self.requests_relisted(kind, scope.as_ref(), &present),
            Command::RequestRead { uid, found } => self.request_read(&uid, found),
            Command::RequestPatched {
                uid,
                patch,
                outcome,
            } => self.request_patched(&uid, patch, outcome),
            Command::ClaimDeleted { uid, outcome } => self.claim_deleted(&uid, &outcome),
            Command::HolderPodRead { uid, found } => self.holder_pod_read(&uid, &found),
            Command::JobPodsRead { job, running } => self.job_pods_read(&job, running),
            Command::NodeRead {
                node,
                out_of_service,
            } => self.node_read(&node, out_of_service),
            Command::RequestsListed { ticket, listed } => self.requests_listed(ticket, listed),
            Command::NamespaceSeen { name, labels } => self.namespace_seen(&name, labels),
            Command::GuardsSeen { missing } => self.guards_seen(missing),
            Command::CrdsSeen { lacking } => self.crds_seen(lacking),
            Command::Lead { epoch } => self.lead(epoch),
            Command::Tick => {}
        }
        self.fire_timers();
    }

    /// Returns the next effect for the caller to execute, or `None` if there is nothing to do until
    /// the next event or deadline.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        if self.epoch().is_none() {
            self.follow();
        }
        if !self.leads() {
            return None;
        }
        loop {
            if let Some(effect) = self.work.next_effect() {
                return Some(effect);
            }
            if let Some(uid) = self.work.next_request() {
                if self.may_look(|| Looked::Request(uid.clone())) {
                    self.review(&uid);
                }
            } else if let Some(mut limits) = self.work.next_passes() {
                limits.retain(|key| self.may_look(|| Looked::Limit(key.clone())));
                self.grant(&limits);
            } else if let Some(key) = self.work.next_limit() {
                if self.may_look(|| Looked::Limit(key.clone())) {
                    self.write_if_needed(&key);
                }
            } else if !self.start_reads() && !self.start_listing() {
                self.looks.end_pass();
                return None;
            }
        }
    }

    /// Returns when to call [`handle`](Self::handle) again if no event arrives first.
    pub fn poll_deadline(&self) -> Option<Tick> {
        self.epoch().and_then(|_| self.work.next_wake())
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
        let follows = self.epoch().is_none();
        while let Some(timer) = self.work.due(self.context.now.tick) {
            if follows {
                // A follower drops its timers. They are set again when it becomes the leader.
                continue;
            }
            match timer {
                Timer::Request(uid) => self.work.request(&uid),
                Timer::Limit(key) => self.work.write(&key),
                Timer::Level(key) => self.work.pass(&key),
                Timer::Notice(uid) => self.notice(&uid),
                Timer::Summary => self.summarise(),
                Timer::Listing => {}
            }
        }
    }

    /// Reconciles a request: resolves the limits it names, then decides its next step.
    fn review(&mut self, uid: &Uid) {
        self.place(uid);
        self.ask(uid, Request::review);
        self.note_newest(uid);
        self.note_kept(uid);
    }

    /// Calls `decide` on a request and applies the resulting actions.
    fn ask(&mut self, uid: &Uid, look: impl FnOnce(&mut Request, &Context, &mut Actions)) {
        let mut actions = std::mem::take(&mut self.actions);
        if let Some(request) = self.requests.get_mut(uid) {
            look(request, &self.context, &mut actions);
        }
        for action in actions.drain(..) {
            self.carry_out(uid, action);
        }
        self.actions = actions;
    }

    /// Starts every possible grant among the requests that a change in `limits` can affect.
    fn grant(&mut self, limits: &BTreeSet<LimitKey>) {
        let concerned = self.context.queues.connected(limits);
        let mut pass = Pass::new(&concerned, &self.context);
        let mut blocked = Vec::new();
        while let Some(outcome) = pass.next(&self.context) {
            match outcome {
                Outcome::Goes(uid, shape) => {
                    if self.may_look(|| Looked::Request(uid.clone())) {
                        self.ask(&uid, |request, context, actions| {
                            request.acquire(shape, context, actions);
                        });
                    }
                }
                Outcome::TooMany(uid) => {
                    if let Some(request) = self.requests.get_mut(&uid) {
                        request.ask_for_one();
                        self.work.request(&uid);
                    }
                }
                Outcome::Blocked(head) => {
                    let Some(request) = self.requests.get_mut(&head.uid) else {
                        continue;
                    };
                    if request.note_tried() {
                        let soon = self.context.now.tick.after(Span(1));
                        self.work.wake(soon, Timer::Request(head.uid.clone()));
                    }
                    self.context.queues.keep_turn(head.shape, head.keeps_turn);
                    blocked.push(head);
                }
            }
        }
        self.recall(limits, &blocked);
        for (key, at) in pass.wakes() {
            self.work.wake(at, Timer::Level(key));
        }
        // A waiting request is counted in the status of only the limit that blocks it, which may
        // have changed.
        for id in concerned {
            let limit = self.context.queue_waits_for(id);
            for key in self.context.queues.count_for(id, limit) {
                self.work.write(&key);
            }
        }
    }

    /// Enqueues all requests that name a limit.
    fn look_at_requests_of(&mut self, key: &LimitKey) {
        if let Some(limit) = self.context.limits.get(key) {
            self.work.requests(limit.named_by().iter().cloned());
        }
    }
}
