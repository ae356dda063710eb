//! The pure core: everything about slots, order, leases, tokens and recovery is decided here and only
//! here. **Start reading in this file.**
//!
//! [`Ledger`] is a synchronous state machine in the manner of quinn-proto. Its caller does all IO: it reports each
//! event to [`Ledger::handle`], calls [`Ledger::poll_effect`] and carries out each effect until that returns `None`,
//! and then sleeps until [`Ledger::poll_deadline`] or the next event. All other methods are getters. The caller also
//! passes in the time, which never goes back.
//!
//! # Parts
//!
//! Each part owns its state, and uses only the parts above it in this table. This file and the files beside it are
//! the router: they pass each event to the part that it concerns, and carry out the actions that requests return.
//!
//! | folder | what it is |
//! |---|---|
//! | `data` | the input and output of the ledger, as plain values; all bounds, by name |
//! | `messages` | all texts that users read |
//! | `limit` | one limit or lock: its durable status, its queued changes, and the write under way. It never sees a request |
//! | `queue` | which request is next |
//! | `request` | one pod, claim or Job. It reads the other parts, and returns a list of actions |
//!
//! Events are handled in one direction. An event marks limits and requests for review ([`work`]). The router then
//! reviews each of them in its current state. A request returns actions ([`actions`]), the actions change limits, and
//! a limit returns its next status.
//!
//! The rest of the router:
//!
//! | file | what it does |
//! |---|---|
//! | `limit_news`, `request_news` | take in new versions of limits and of requests |
//! | `status_writes` | asks a limit for its next status |
//! | `recount` | counts the running holders of a new limit before that limit grants anything |
//! | `recall` | asks programs to give back slots that other requests wait for |
//! | `family` | decides which workers of a family have a limit of their own |
//! | `only_latest` | finds waiting requests that a newer request replaces |
//! | `term` | says whether anything may be decided at all |
//! | `memory`, `notices`, `write_pacing`, `loop_guard` | bound memory, events, writes and work |
//! | `questions`, `audit` | read everything and change nothing |
//!
//! The ledger does not use `server`: that file models how an API server answers each write, for servers in memory.
//!
//! # What it never does
//!
//! No IO, no clock, no async, no randomness, no hash-ordered iteration, no Kubernetes types: only `std` and its own
//! modules. The lints below deny such calls, and a test compiles this folder alone, without any dependency. `handle`
//! never fails: an object that cannot be understood is set aside with a cause, and everything else goes on.
//!
//! # The protocol
//!
//! Record the leases before you open the gate, and confirm the end of a holder before you free its slots
//! (docs/internals/design.md, section 5). Before a holder is told of its grant, its lease is durable in the status of
//! every limit that it takes from. A lease leaves a status only on stable evidence: either the holder has ended, or
//! its attempt was raised while its gate was still closed. Every status write is conditional on the version that it
//! was computed from.
//!
//! **How it is tested.** Unit tests beside the rules; golden stories in `tests/scenarios`; random
//! histories against a modelled API server with faults at every request, each state judged by
//! [`audit`] and by the project's judge, which reads only the server's log (`testing`).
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

/// The name that [`OpenGate`] had.
#[deprecated(note = "it is called `OpenGate`")]
pub type Reveal = OpenGate;

/// The name that [`Trouble`] had.
#[deprecated(note = "it is called `Trouble`")]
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

/// The state machine. See the module documentation for how to drive it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ledger {
    options: Options,
    /// Whether it may decide.
    term: Term,
    /// Limits, queues and the time: requests base their decisions on these.
    context: Context,
    /// All known requests, and holders of which only a lease is known. Boxed, because a map moves its values.
    requests: BTreeMap<Uid, Box<Request>>,
    /// Limits and requests that are to be reviewed, and effects for the caller.
    work: Work,
    looks: Looks,
    /// Live reads of requests.
    reads: Reads,
    recounts: Recounts,
    /// How much memory the requests of each namespace take.
    tenants: Tenants,
    notices: Notices,
    turns: Turns,
    /// Admission policies that are not in force, where that is known.
    guards_missing: Option<Arc<str>>,
    /// What the CRDs of the server lack, where that is known.
    crds_lacking: Option<Arc<str>>,
    /// Nodes that were asked about, and when.
    nodes_asked: BTreeMap<Name, Tick>,
    /// Status writes so far.
    writes: u64,
    stats: Stats,
    /// Scratch buffer for actions, reused to save allocations.
    actions: Actions,
}

impl Ledger {
    /// An empty ledger: it decides nothing until [`Command::Lead`].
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

    /// Tells the ledger what happened. If `now.tick` is earlier than in a previous call, the previous tick counts.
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

    /// The next effect that the caller has to carry out. `None`: there is nothing to do until the next event or
    /// deadline.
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

    /// When to call `handle` again if no event comes before.
    pub fn poll_deadline(&self) -> Option<Tick> {
        self.epoch().and_then(|_| self.work.next_wake())
    }

    /// All counts so far. The lists in them are emptied, so each entry is returned once.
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
                // A follower drops its timers. They are set again when it leads.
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

    /// Reviews a request in its current state: first what it asks for, then what is to be done.
    fn review(&mut self, uid: &Uid) {
        self.place(uid);
        self.ask(uid, Request::review);
        self.note_newest(uid);
        self.note_kept(uid);
    }

    /// Lets a request decide, and carries out the actions that it returns.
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

    /// Starts every grant that is possible now, among all requests that a change in these limits can affect.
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
        // A waiting request counts in the status of one limit: the one that it waits for. That may be another limit
        // now.
        for id in concerned {
            let limit = self.context.queue_waits_for(id);
            for key in self.context.queues.count_for(id, limit) {
                self.work.write(&key);
            }
        }
    }

    /// Marks all requests that name a limit for review.
    fn look_at_requests_of(&mut self, key: &LimitKey) {
        if let Some(limit) = self.context.limits.get(key) {
            self.work.requests(limit.named_by().iter().cloned());
        }
    }
}
