//! The state machine of one pod, claim or Job that requests slots.
//!
//! A request reads the limits, the queues and the time ([`Context`]), modifies only itself, and
//! returns a list of [`Action`]s. Its fields are private to this module. Start with `reconcile.rs`.
//!
//! | file | contents |
//! |---|---|
//! | `reconcile.rs` | the recovery table of docs/internals/design.md 5.1 |
//! | `values.rs` | the actions and other values that a request returns |
//! | `resolve.rs` | the amounts that a request takes from each limit |
//! | `membership.rs` | the family membership of a holder |
//! | `plan.rs` | the plan of a grant in progress, and whether it is still valid |
//! | `grant.rs` | writing leases and opening the gate |
//! | `abort.rs` | rolling back a grant |
//! | `patch_retry.rs` | retries of the patches that open a gate or raise an attempt |
//! | `timeout.rs` | wait timeouts |
//! | `ungranted.rs` | the history's entry for a request that ends without a grant |
//! | `timers.rs` | when a holder's timers start |
//! | `wait_report.rs` | what events have reported about the wait |
//! | `only_latest.rs` | superseded requests |
//! | `observe.rs` | watch events, live reads and patch responses |
//! | `live_read.rs` | the pacing of live reads |
//! | `presence.rs` | whether the object still exists |
//! | `termination.rs` | whether the holder has terminated |
//! | `terminating.rs` | pods that stay terminating |
//! | `grace.rs` | the grace periods of deleted pods, which can outlast a force deletion |
//! | `startup.rs` | pods that release their slots once they are Ready |
//! | `running.rs` | holders whose gate is open |
//! | `release.rs` | freeing the slots of a terminated holder |
//! | `cleanup.rs` | removing our finalizer, and forgetting the request |
//! | `linger.rs` | what happens to a lease whose holder vanishes |
//! | `adopt.rs` | counting running holders that have no lease |
//! | `uncounted.rs` | which limits will adopt such a holder |
//! | `claim.rs` | admission and deletion of claims |
//! | `claim_expiry.rs` | lease expiry and revocation of claims |
//! | `hold.rs` | claims that end at a given time |
//! | `copies.rs` | concurrent use of one claim |
//! | `reuse.rs` | when a pooled claim or an allotment is recalled |
//! | `take_size.rs` | takes that accept fewer slots |
//! | `back_off.rs` | claims that suspend rate limits |
//! | `prompt_status.rs` | causes that a claim's client needs immediately |
//! | `job.rs` | whole Jobs |
//! | `stuck.rs` | holders that make no progress |
//! | `footprint.rs` | the memory that a request needs |
//! | `audit.rs` | invariant checks |

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::data::{
    Attempt, ClaimPhase, ClaimView, End, Gates, HolderKind, JobView, Lease, LimitKey, Micros, Name,
    ParsedRequest, Progress, RequestText, RequestView, Span, Tick, Uid, Version,
};
use crate::messages::Cause;
use crate::queue::{Context, QueueState, Rank};

mod abort;
mod adopt;
mod audit;
mod back_off;
mod claim;
mod claim_expiry;
mod cleanup;
mod copies;
mod footprint;
mod grace;
mod grant;
mod hold;
mod job;
mod linger;
mod live_read;
mod membership;
mod observe;
mod only_latest;
mod patch_retry;
mod plan;
mod presence;
mod prompt_status;
mod reconcile;
mod release;
mod resolve;
mod reuse;
mod running;
mod startup;
mod stuck;
mod take_size;
mod terminating;
mod termination;
mod timeout;
mod timers;
mod uncounted;
mod ungranted;
mod values;
mod wait_report;

pub(crate) use termination::{DeletionEvidence, classify};
pub use uncounted::Uncounted;
pub(crate) use values::{Action, Actions, Footprint, Release, ReleaseReason};

use abort::Abort;
use claim::ClaimObservations;
use grace::GracePeriods;
use job::JobObservations;
use live_read::LiveRead;
use patch_retry::PatchRetry;
use plan::Plan;
use presence::Presence;
use resolve::ResolveInput;
use stuck::StallState;
use wait_report::WaitReport;
pub(crate) use wait_report::{EventSubject, LatestEvent, Notices};

/// Why a request is not granted again before a deadline.
#[derive(Clone, PartialEq, Eq, Debug)]
struct GrantBackoff {
    until: Tick,
    cause: Cause,
}

/// A request and its state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Request {
    /// The latest observed version.
    view: Box<RequestView>,
    /// The first observed version.
    first_version: Version,
    /// What the memory quotas have been charged.
    footprint: Footprint,
    /// Whether the object exists. While the request is lease-only, `view` is synthesized from a lease.
    presence: Presence,
    /// The progress of the grant.
    phase: Phase,
    /// The state with respect to the queues.
    queue_state: QueueState,
    /// The annotations and labels that the request was resolved from. It is resolved again when
    /// they change.
    resolved_from: Option<ResolveInput>,
    /// The worker labels used for resolution, with their values.
    worker_labels: Vec<(Name, Option<Name>)>,
    /// Limits whose acknowledged status has a lease for this request.
    held: BTreeSet<LimitKey>,
    /// Limits that the request references.
    referenced: BTreeSet<LimitKey>,
    /// The schedule for live reads of the object.
    live_read: LiveRead,
    /// The version that was known when the latest live read started.
    read_base: Version,
    /// When termination was first presumed, or a Job ended while its pods may be running.
    presumed_since: Option<Tick>,
    /// The grace periods of the pod, or of the Job's pods. Boxed, because most requests have none.
    grace: Option<Box<GracePeriods>>,
    /// Whether the pod's node is confirmed to be out of service.
    node_out_of_service: bool,
    /// The time until which the request is ineligible, and the cause.
    retry_after: Option<GrantBackoff>,
    /// When the request was first observed.
    first_seen: Tick,
    /// How long the request had already waited when it was first observed, according to its
    /// creation timestamp. `None` if the watch delivered its creation.
    waited_before: Option<Span>,
    /// The cause reported by the latest event.
    reported_cause: Option<Cause>,
    /// The other facts that events have reported about the wait.
    wait_report: WaitReport,
    /// Whether a patch that is not part of the grant (finalizer, label, phase) is in flight.
    side_patch: bool,
    /// The earliest time for the next side patch.
    side_patch_after: Tick,
    /// The annotations last observed with the gate open, for detecting edits that come too late.
    granted_text: Option<Arc<RequestText>>,
    /// Whether an event has reported a misspelt annotation key.
    unknown_annotation_reported: bool,
    /// When the request was first observed holding its slots.
    held_since: Option<Tick>,
    /// Whether a version of the pod before the latest one was Ready.
    was_ready: bool,
    /// Claim-specific state.
    claim: ClaimObservations,
    /// Job-specific state.
    job: JobObservations,
    /// Whether the holder is stuck.
    stall: StallState,
}

/// The progress of a request's grant.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Phase {
    /// No grant or abort is in progress.
    Waiting,
    /// The leases are being written.
    Acquiring(Plan),
    /// All leases are durable, and the patch that opens the gate is being sent.
    OpeningGate(Plan, PatchRetry),
    /// The attempt is being raised.
    Aborting(Abort),
    /// The gate is open, or the request has terminated.
    Held,
}

impl Request {
    /// Creates a request from its first observed version.
    pub(crate) fn new(view: Box<RequestView>, now: Tick) -> Self {
        let mut request = Self {
            first_version: view.version,
            footprint: Footprint::default(),
            view,
            presence: Presence::watched(),
            phase: Phase::Waiting,
            queue_state: QueueState::NotWaiting,
            resolved_from: None,
            worker_labels: Vec::new(),
            held: BTreeSet::new(),
            referenced: BTreeSet::new(),
            live_read: LiveRead::default(),
            read_base: Version(0),
            presumed_since: None,
            grace: None,
            node_out_of_service: false,
            retry_after: None,
            first_seen: now,
            waited_before: None,
            reported_cause: None,
            wait_report: WaitReport::default(),
            side_patch: false,
            side_patch_after: Tick(0),
            granted_text: None,
            unknown_annotation_reported: false,
            held_since: None,
            was_ready: false,
            claim: ClaimObservations::default(),
            job: JobObservations::default(),
            stall: StallState::default(),
        };
        request.observe_own_grace(now);
        request
    }

    /// Returns when this process first observed the request.
    pub(crate) fn first_seen(&self) -> Tick {
        self.first_seen
    }

    /// Creates a request for a holder that is known only from this lease. Its pod or claim may have
    /// terminated while no controller was running.
    pub(crate) fn lease_only(lease: &Lease, now: Tick) -> Self {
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
            parsed: Ok(ParsedRequest::default()),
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
            unknown_annotation: None,
            worker_labels: None,
            owner: None,
        };
        Self {
            presence: Presence::lease_only(),
            ..Self::new(Box::new(view), now)
        }
    }

    /// Resets the request to a version restored from backup. All later decisions are discarded, but
    /// reads and patches in flight are still tracked.
    pub(crate) fn restore(&mut self, view: Box<RequestView>, now: Tick) {
        let old = std::mem::replace(self, Self::new(view, now));
        self.held = old.held;
        self.footprint = old.footprint;
        self.referenced = old.referenced;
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

    /// Returns what the memory quotas have been charged.
    pub(crate) fn footprint(&self) -> Footprint {
        self.footprint
    }

    /// Records a new charge.
    pub(crate) fn set_footprint(&mut self, footprint: Footprint) {
        self.footprint = footprint;
    }

    /// Returns `true` if the request is known only from its leases: this process has never observed
    /// its pod, claim or Job.
    pub(crate) fn is_lease_only(&self) -> bool {
        self.presence.is_lease_only()
    }

    /// Returns `true` if the request is waiting, as far as is known.
    pub(crate) fn is_waiting(&self) -> bool {
        !self.view.is_gate_open() && self.presence.may_exist()
    }

    /// Returns `true` if a follower may forget the request. Pods with our finalizer and finished
    /// claims are retained, because a leader must remove the finalizer and eventually delete the
    /// claim. So are requests that a sweep found, because a leader must count them.
    pub(crate) fn can_forget(&self) -> bool {
        let has_left_watch = self.is_unwatched() && !self.presence.is_only_listed();
        self.is_finished() || (has_left_watch && self.held.is_empty())
    }

    /// Returns `true` if the request has terminated, has no lease, and needs no cleanup.
    fn is_finished(&self) -> bool {
        self.termination() != End::Live && self.held.is_empty() && !self.view.needs_cleanup()
    }

    pub(crate) fn queue_state(&self) -> &QueueState {
        &self.queue_state
    }

    /// Sets the queue state and returns the previous one.
    pub(crate) fn set_queue_state(&mut self, queue_state: QueueState) -> QueueState {
        std::mem::replace(&mut self.queue_state, queue_state)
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
    pub(crate) fn on_lease_added(&mut self, key: &LimitKey) {
        self.held.insert(key.clone());
        self.forget_grace_record();
    }

    /// Records that a limit's status no longer has a lease for this request.
    pub(crate) fn on_lease_removed(&mut self, key: &LimitKey, now: Tick) {
        self.held.remove(key);
        self.require_live_read(now);
    }

    /// Handles a lease that was removed or reduced. No lease is rewritten for the request until a
    /// live read confirms what it holds.
    pub(crate) fn require_live_read(&mut self, now: Tick) {
        if !self.is_lease_only() {
            self.presence.invalidate_alive();
            self.live_read.schedule(now);
        }
    }

    /// Returns the limits that the request references.
    pub(crate) fn referenced(&self) -> &BTreeSet<LimitKey> {
        &self.referenced
    }

    /// Sets the referenced limits and returns the previous ones.
    pub(crate) fn set_referenced(&mut self, referenced: BTreeSet<LimitKey>) -> BTreeSet<LimitKey> {
        std::mem::replace(&mut self.referenced, referenced)
    }

    /// Makes the request ineligible until the given time.
    pub(crate) fn park(&mut self, until: Tick, cause: Cause) {
        self.retry_after = Some(GrantBackoff { until, cause });
    }

    /// Returns the termination state, as far as is known.
    pub(crate) fn termination(&self) -> End {
        classify(&self.view, self.presence.gone())
    }

    /// Returns the cause reported by the latest event.
    pub(crate) fn reported_cause(&self) -> Option<&Cause> {
        self.reported_cause.as_ref()
    }

    /// Records that an event reported `cause`.
    pub(crate) fn set_reported_cause(&mut self, cause: Cause) {
        self.reported_cause = Some(cause);
    }

    /// Returns the progress of the grant, without its associated data.
    pub(crate) fn phase_kind(&self) -> PhaseKind {
        match &self.phase {
            Phase::Waiting => PhaseKind::Waiting,
            Phase::Acquiring(_) | Phase::OpeningGate(..) => PhaseKind::Granting,
            Phase::Aborting(_) => PhaseKind::Aborting,
            Phase::Held => PhaseKind::Held,
        }
    }

    /// Returns the retry state of the patch that opens the gate or raises the attempt.
    fn retry_mut(&mut self) -> Option<&mut PatchRetry> {
        match &mut self.phase {
            Phase::OpeningGate(_, retry) => Some(retry),
            Phase::Aborting(abort) => Some(&mut abort.retry),
            Phase::Waiting | Phase::Acquiring(_) | Phase::Held => None,
        }
    }

    /// Iterates over the attempts of the request's durable leases.
    fn attempts<'a>(
        &'a self,
        context: &'a Context,
    ) -> impl Iterator<Item = (&'a LimitKey, Attempt)> {
        self.leases(context)
            .map(|(key, _, lease)| (key, lease.attempt))
    }
}

/// The progress of a request's grant, without its associated data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PhaseKind {
    Waiting,
    /// The leases are being written, or the gate is being opened.
    Granting,
    /// The attempt is being raised.
    Aborting,
    /// The gate is open, or the request has terminated.
    Held,
}
