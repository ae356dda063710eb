//! The state machine of one pod, claim or Job that requests slots.
//!
//! A request reads the limits, the queues and the time ([`Context`]), modifies only itself, and
//! returns a list of [`Action`]s. Its fields are private to this module. Start with `reconcile.rs`.
//!
//! | file | contents |
//! |---|---|
//! | `reconcile.rs` | the recovery table of docs/internals/design.md 5.1 |
//! | `resolve.rs` | the amounts that a request takes from each limit |
//! | `grant.rs` | writing leases and opening the gate |
//! | `abort.rs` | rolling back a grant |
//! | `timeout.rs` | wait timeouts |
//! | `only_latest.rs` | superseded requests |
//! | `observe.rs` | watch events, live reads and patch responses |
//! | `presence.rs` | whether the object still exists |
//! | `termination.rs` | whether the holder has terminated |
//! | `release.rs` | freeing the slots of a terminated holder |
//! | `adopt.rs` | counting running holders that have no lease |
//! | `claim.rs` | admission and deletion of claims |
//! | `claim_expiry.rs` | lease expiry and revocation of claims |
//! | `copies.rs` | concurrent use of one claim |
//! | `job.rs` | whole Jobs |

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
    /// The latest observed version.
    view: Box<RequestView>,
    /// The first observed version.
    first_version: Version,
    /// The estimated memory use, in kilobytes.
    weight: usize,
    /// Whether the object exists. While it is unresolved, `view` is synthesized from a lease.
    presence: Presence,
    /// The progress of the grant.
    phase: Phase,
    /// The state with respect to the queues.
    place: Place,
    /// The annotations and labels that the request was resolved from. It is resolved again when
    /// they change.
    resolved_from: Option<Source>,
    /// The worker labels used for resolution, with their values.
    worker_labels: Vec<(Name, Option<Name>)>,
    /// Limits whose acknowledged status has a lease for this request.
    held: BTreeSet<LimitKey>,
    /// Limits that the request references.
    named: BTreeSet<LimitKey>,
    /// The schedule for live reads of the object.
    live_read: LiveRead,
    /// The version that was known when the latest live read started.
    read_base: Version,
    /// When termination was first presumed.
    presumed_since: Option<Tick>,
    /// Whether the pod's node is confirmed to be out of service.
    node_out: bool,
    /// The time until which the request is ineligible, and the cause.
    retry_after: Option<(Tick, Cause)>,
    /// When the request was first observed.
    first_seen: Tick,
    /// How long the request had already waited when it was first observed, according to its
    /// creation timestamp. `None` if the watch delivered its creation.
    waited_before: Option<Span>,
    /// The cause reported by the latest event.
    told: Option<Cause>,
    /// Whether a patch that is not part of the grant (finalizer, label, phase) is in flight.
    side_patch: bool,
    /// The earliest time for the next side patch.
    side_patch_after: Tick,
    /// The annotations last observed with the gate open, for detecting edits that come too late.
    settled_text: Option<Arc<RequestText>>,
    /// Whether an event has reported the timeout.
    timeout_told: bool,
    /// When the request was first observed holding its slots.
    held_since: Option<Tick>,
    /// Claim-specific state.
    claim: ClaimWatch,
    /// Job-specific state.
    job: JobWatch,
}

/// The progress of a request's grant.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Phase {
    /// No grant or abort is in progress.
    Waiting,
    /// The leases are being written.
    Acquiring(Plan),
    /// All leases are durable, and the patch that opens the gate is being sent.
    OpeningGate(Plan, Sending),
    /// The attempt is being raised.
    Aborting(Abort),
    /// The gate is open, or the request has terminated.
    Held,
}

impl Request {
    /// Creates a request from its first observed version.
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

    /// Returns when this process first observed the request.
    pub(crate) fn first_seen(&self) -> Tick {
        self.first_seen
    }

    /// Creates a request for a holder that is known only from this lease. Its pod or claim may have
    /// terminated while no controller was running.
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

    /// Resets the request to a version restored from backup. All later decisions are discarded, but
    /// reads and patches in flight are still tracked.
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

    /// Returns the most recent memory estimate, in kilobytes.
    pub(crate) fn weight(&self) -> usize {
        self.weight
    }

    /// Recomputes and returns the memory estimate.
    pub(crate) fn weigh(&mut self) -> usize {
        self.weight = self.view.weight();
        self.weight
    }

    /// Returns `true` if the request is known only from its leases.
    pub(crate) fn is_unresolved(&self) -> bool {
        self.presence.is_unresolved()
    }

    /// Returns `true` if the request is waiting, as far as is known.
    pub(crate) fn is_waiting(&self) -> bool {
        !self.view.is_gate_open() && self.presence.may_exist()
    }

    /// Returns `true` if a follower may forget the request. Pods with our finalizer and finished
    /// claims are retained, because a leader must remove the finalizer and eventually delete the
    /// claim.
    pub(crate) fn is_over(&self) -> bool {
        let ended = self.end_seen() == End::Confirmed;
        let kept = self.view.finalizer || self.is_claim();
        (self.is_unwatched() || ended && !kept) && self.held.is_empty()
    }

    pub(crate) fn place(&self) -> &Place {
        &self.place
    }

    /// Sets the queue state and returns the previous one.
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

    /// Returns the limits whose acknowledged status has a lease for this request.
    pub(crate) fn held(&self) -> &BTreeSet<LimitKey> {
        &self.held
    }

    /// Records that a limit's status now has a lease for this request.
    pub(crate) fn lease_came(&mut self, key: &LimitKey) {
        self.held.insert(key.clone());
    }

    /// Records that a limit's status no longer has a lease for this request.
    pub(crate) fn lease_left(&mut self, key: &LimitKey, now: Tick) {
        self.held.remove(key);
        self.look_anew(now);
    }

    /// Handles a lease that was removed or reduced. No lease is rewritten for the request until a
    /// live read confirms what it holds.
    pub(crate) fn look_anew(&mut self, now: Tick) {
        if !self.is_unresolved() {
            self.presence.invalidate_alive();
            self.live_read.schedule(now);
        }
    }

    /// Returns the limits that the request references.
    pub(crate) fn named(&self) -> &BTreeSet<LimitKey> {
        &self.named
    }

    /// Sets the referenced limits and returns the previous ones.
    pub(crate) fn set_named(&mut self, named: BTreeSet<LimitKey>) -> BTreeSet<LimitKey> {
        std::mem::replace(&mut self.named, named)
    }

    /// Makes the request ineligible until the given time.
    pub(crate) fn hold_back(&mut self, until: Tick, cause: Cause) {
        self.retry_after = Some((until, cause));
    }

    /// Returns the termination state, as far as is known.
    pub(crate) fn end_seen(&self) -> End {
        judge(&self.view, self.presence.gone())
    }

    /// Returns the cause reported by the latest event.
    pub(crate) fn told(&self) -> Option<&Cause> {
        self.told.as_ref()
    }

    /// Records that an event reported `cause`.
    pub(crate) fn set_told(&mut self, cause: Cause) {
        self.told = Some(cause);
    }

    /// Returns the progress of the grant, without its associated data.
    pub(crate) fn stage(&self) -> Stage {
        match &self.phase {
            Phase::Waiting => Stage::Waiting,
            Phase::Acquiring(_) | Phase::OpeningGate(..) => Stage::Granting,
            Phase::Aborting(_) => Stage::Aborting,
            Phase::Held => Stage::Held,
        }
    }

    /// Returns the retry state of the patch that opens the gate or raises the attempt.
    fn sending_mut(&mut self) -> Option<&mut Sending> {
        match &mut self.phase {
            Phase::OpeningGate(_, sending) => Some(sending),
            Phase::Aborting(abort) => Some(&mut abort.sending),
            Phase::Waiting | Phase::Acquiring(_) | Phase::Held => None,
        }
    }

    /// Iterates over the attempts of the request's durable leases.
    fn attempts<'a>(
        &'a self,
        context: &'a Context,
    ) -> impl Iterator<Item = (&'a LimitKey, Attempt)> {
        let leases = self.leases(context);
        leases.map(|(key, _, lease)| (key, lease.attempt))
    }
}

/// The progress of a request's grant, without its associated data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Stage {
    Waiting,
    /// The leases are being written, or the gate is being opened.
    Granting,
    /// The attempt is being raised.
    Aborting,
    /// The gate is open, or the request has terminated.
    Held,
}
