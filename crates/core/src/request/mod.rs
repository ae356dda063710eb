//! One pod, claim or Job that asks for slots, from when it is first seen until it can be forgotten.
//!
//! A request reads limits, queues and the time ([`Context`]), changes only itself, and returns a list of actions
//! ([`Action`]). Its fields are private to this folder. Start with `step.rs`.
//!
//! | question | file |
//! |---|---|
//! | what is to be done in each situation? | `step.rs`: the table of docs/internals/design.md 5.1 |
//! | what does it take from which limits? | `resolve.rs` |
//! | what must be true before its gate opens? | `grant.rs` |
//! | how is a grant taken back? | `abort.rs` |
//! | how long does it wait? | `timeout.rs` |
//! | has a newer request taken its place? | `latest.rs` |
//! | has a pod or claim ended? | `end.rs` |
//! | when are the slots of a dead holder free? | `holder.rs` |
//! | which running holders are not counted yet? | `count_running.rs` |
//! | may a claim wait, and how does it end? | `claim.rs` |
//! | how long may a claim's holder use its slots? | `lease.rs` |
//! | how many acquisitions may use a claim at the same time? | `copies.rs` |
//! | how does a whole Job differ from a pod? | `job.rs` |
//! | what follows from answers and live reads? | `answer.rs` |

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::data::{
    Ask, Attempt, ClaimPhase, ClaimView, End, Gates, HolderKind, JobView, Lease, LimitKey, Micros,
    Name, Progress, RequestText, RequestView, Span, Tick, Uid, Version, Wants,
};
use crate::messages::Cause;
use crate::queue::{Context, Place, Rank};

mod abort;
mod answer;
mod audit;
mod claim;
mod copies;
mod count_running;
mod end;
mod grant;
mod holder;
mod job;
mod latest;
mod lease;
mod linger;
mod live_read;
mod plan;
mod presence;
mod resolve;
mod sending;
mod step;
mod timeout;
mod uncounted;
mod values;

pub(crate) use end::{Gone, judge};
pub use uncounted::Uncounted;
pub(crate) use values::{Action, Actions, Ground, Release};

use abort::Abort;
use claim::ClaimWatch;
use job::JobWatch;
use live_read::LiveRead;
use plan::Plan;
use presence::Presence;
use resolve::Source;
use sending::Sending;

/// A request and its state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Request {
    /// Last version seen.
    view: Box<RequestView>,
    /// Version in which it was first seen.
    first_version: Version,
    /// About how many kilobytes it takes.
    weight: usize,
    /// Whether the object exists. While it is unresolved, `view` is synthesized from a lease.
    presence: Presence,
    /// How far its grant has come.
    phase: Phase,
    /// Its place in the queues.
    place: Place,
    /// The annotations and labels from which it was resolved. It is resolved again when they change.
    resolved_from: Option<Source>,
    /// Worker labels it was resolved from, with their values.
    worker_labels: Vec<(Name, Option<Name>)>,
    /// Limits whose acknowledged status names it.
    held: BTreeSet<LimitKey>,
    /// Limits that it names.
    named: BTreeSet<LimitKey>,
    /// The schedule for live reads of the object.
    live_read: LiveRead,
    /// The version known when the last live read began.
    read_base: Version,
    /// Since when its end is presumed.
    presumed_since: Option<Tick>,
    /// Its node is proven to be out of service.
    node_out: bool,
    /// It is granted nothing before this time, for this cause.
    retry_after: Option<(Tick, Cause)>,
    /// When it was first seen.
    first_seen: Tick,
    /// How long it had already waited when it was first seen, by its time stamp. `None`: a watch showed it when it
    /// was created.
    waited_before: Option<Span>,
    /// The cause that its last event named.
    told: Option<Cause>,
    /// A patch beside the grant (finalizer, label, phase) is under way.
    side_patch: bool,
    /// No side patch before then.
    side_patch_after: Tick,
    /// Its annotations when its gate was first seen open. Later edits change nothing.
    settled_text: Option<Arc<RequestText>>,
    /// An event has said that its timeout has passed.
    timeout_told: bool,
    /// When it was first seen holding its slots.
    held_since: Option<Tick>,
    /// What was seen of a claim.
    claim: ClaimWatch,
    /// What was seen of a Job.
    job: JobWatch,
}

/// How far the grant of a request has come.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Phase {
    /// It has nothing under way.
    Waiting,
    /// Its leases are being written.
    Acquiring(Plan),
    /// All its leases are durable, and the patch that opens its gate is under way.
    OpeningGate(Plan, Sending),
    /// Its attempt is being raised.
    Aborting(Abort),
    /// Its gate is open, or it has ended.
    Held,
}

impl Request {
    /// A request that was seen for the first time.
    pub(crate) fn new(view: Box<RequestView>, now: Tick) -> Self {
        Self {
            first_version: view.version,
            weight: view.weight(),
            view,
            presence: Presence::watched(),
            phase: Phase::Waiting,
            place: Place::NotWaiting,
            resolved_from: None,
            worker_labels: Vec::new(),
            held: BTreeSet::new(),
            named: BTreeSet::new(),
            live_read: LiveRead::default(),
            read_base: Version(0),
            presumed_since: None,
            node_out: false,
            retry_after: None,
            first_seen: now,
            waited_before: None,
            told: None,
            side_patch: false,
            side_patch_after: Tick(0),
            settled_text: None,
            timeout_told: false,
            held_since: None,
            claim: ClaimWatch::default(),
            job: JobWatch::default(),
        }
    }

    /// When this process saw it first.
    pub(crate) fn first_seen(&self) -> Tick {
        self.first_seen
    }

    /// Makes a request for a holder of which only this lease is known. Its pod or claim may have ended while no
    /// controller ran.
    pub(crate) fn unresolved(lease: &Lease, now: Tick) -> Self {
        let claim = ClaimView {
            phase: ClaimPhase::Granted,
            ..ClaimView::default()
        };
        let view = RequestView {
            uid: lease.uid.clone(),
            namespace: lease.namespace.clone(),
            name: lease.name.clone(),
            version: Version(0),
            arrival: Micros(0),
            priority: 0,
            ask: Ask::Wants(Wants::default()),
            text: Arc::default(),
            labels: Arc::default(),
            managed: true,
            attempt: Some(lease.attempt),
            gates: Gates::default(),
            granted: None,
            deleting: false,
            finalizers: Arc::default(),
            finalizer: false,
            node: None,
            progress: Progress::default(),
            claim: (lease.kind == HolderKind::Claim).then_some(claim),
            job: (lease.kind == HolderKind::Job).then(JobView::default),
        };
        Self {
            presence: Presence::unresolved(),
            ..Self::new(Box::new(view), now)
        }
    }

    /// A restored backup shows the request in this version. All decisions about it since then are void, but reads and
    /// patches under way are not.
    pub(crate) fn restore(&mut self, view: Box<RequestView>, now: Tick) {
        let old = std::mem::replace(self, Self::new(view, now));
        self.held = old.held;
        self.named = old.named;
        self.live_read = old.live_read.without_schedule();
        self.side_patch = old.side_patch;
    }

    pub(crate) fn view(&self) -> &RequestView {
        &self.view
    }

    fn uid(&self) -> &Uid {
        &self.view.uid
    }

    pub(crate) fn is_claim(&self) -> bool {
        self.view.claim.is_some()
    }

    pub(crate) fn is_job(&self) -> bool {
        self.view.job.is_some()
    }

    /// About how many kilobytes it takes, as it was last weighed.
    pub(crate) fn weight(&self) -> usize {
        self.weight
    }

    /// Weighs it as it is now.
    pub(crate) fn weigh(&mut self) -> usize {
        self.weight = self.view.weight();
        self.weight
    }

    /// Only its leases are known.
    pub(crate) fn is_unresolved(&self) -> bool {
        self.presence.is_unresolved()
    }

    /// It waits, as far as is known.
    pub(crate) fn is_waiting(&self) -> bool {
        !self.view.is_gate_open() && self.presence.may_exist()
    }

    /// Whether a follower may forget it. A pod with our finalizer and a claim that has ended are kept: the leader has
    /// to remove the finalizer, and to delete the claim after a while.
    pub(crate) fn is_over(&self) -> bool {
        let ended = self.end_seen() == End::Confirmed;
        let kept = self.view.finalizer || self.is_claim();
        (self.is_unwatched() || ended && !kept) && self.held.is_empty()
    }

    pub(crate) fn place(&self) -> &Place {
        &self.place
    }

    /// Sets its place in the queues. Returns the previous one.
    pub(crate) fn set_place(&mut self, place: Place) -> Place {
        std::mem::replace(&mut self.place, place)
    }

    pub(crate) fn rank(&self) -> Rank {
        let view = &self.view;
        Rank::new(
            view.priority,
            view.arrival,
            self.first_version,
            view.uid.clone(),
        )
    }

    /// Limits whose acknowledged status names it.
    pub(crate) fn held(&self) -> &BTreeSet<LimitKey> {
        &self.held
    }

    /// The status of this limit names it from now on.
    pub(crate) fn lease_came(&mut self, key: &LimitKey) {
        self.held.insert(key.clone());
    }

    /// The status of this limit no longer names it, so a live read has to show again whether it runs.
    pub(crate) fn lease_left(&mut self, key: &LimitKey, now: Tick) {
        self.held.remove(key);
        self.look_anew(now);
    }

    /// A status shows less of it than before. No lease is written for it again before a live read has shown what it
    /// holds.
    pub(crate) fn look_anew(&mut self, now: Tick) {
        if !self.is_unresolved() {
            self.presence.invalidate_alive();
            self.live_read.schedule(now);
        }
    }

    /// Limits that it names.
    pub(crate) fn named(&self) -> &BTreeSet<LimitKey> {
        &self.named
    }

    /// Sets the limits that it names. Returns the previous ones.
    pub(crate) fn set_named(&mut self, named: BTreeSet<LimitKey>) -> BTreeSet<LimitKey> {
        std::mem::replace(&mut self.named, named)
    }

    /// Grants it nothing before this time, for this cause.
    pub(crate) fn hold_back(&mut self, until: Tick, cause: Cause) {
        self.retry_after = Some((until, cause));
    }

    /// Whether it has ended, as far as is known.
    pub(crate) fn end_seen(&self) -> End {
        judge(&self.view, self.presence.gone())
    }

    /// The cause that its last event named.
    pub(crate) fn told(&self) -> Option<&Cause> {
        self.told.as_ref()
    }

    /// An event has named this cause.
    pub(crate) fn set_told(&mut self, cause: Cause) {
        self.told = Some(cause);
    }

    /// How far it has come.
    pub(crate) fn stage(&self) -> Stage {
        match &self.phase {
            Phase::Waiting => Stage::Waiting,
            Phase::Acquiring(_) | Phase::OpeningGate(..) => Stage::Granting,
            Phase::Aborting(_) => Stage::Aborting,
            Phase::Held => Stage::Held,
        }
    }

    /// The patch that opens its gate, or raises its attempt.
    fn sending_mut(&mut self) -> Option<&mut Sending> {
        match &mut self.phase {
            Phase::OpeningGate(_, sending) => Some(sending),
            Phase::Aborting(abort) => Some(&mut abort.sending),
            Phase::Waiting | Phase::Acquiring(_) | Phase::Held => None,
        }
    }

    /// Its durable leases, with their attempts.
    fn attempts<'a>(
        &'a self,
        context: &'a Context,
    ) -> impl Iterator<Item = (&'a LimitKey, Attempt)> {
        let leases = self.leases(context);
        leases.map(|(key, _, lease)| (key, lease.attempt))
    }
}

/// How far a request has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Stage {
    Waiting,
    /// Its leases are being written, or its gate is being opened.
    Granting,
    /// Its attempt is being raised.
    Aborting,
    /// Its gate is open, or it has ended.
    Held,
}
