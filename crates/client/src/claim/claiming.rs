//! The `Claiming` state of [`ClaimLifecycle`]: creates a claim, or takes over an existing one with
//! the same name. No I/O.
//!
//! The name is an idempotency key. If the response to a create is lost, the client retries with the
//! same name and finds the claim from the first attempt.
//!
//! If the caller chose the ID, an existing claim is taken over provided that its user and request
//! match. A takeover is a compare-and-swap of the claim's session: the server rejects it if the
//! claim has changed since it was read. A claim that is finished or terminating must be deleted
//! first. A detached claim is only taken over, never created.
//!
//! A takeover renews the claim, and must then wait one lease for the previous holder. An acquisition
//! whose timeout is too short for that writes nothing and waits for the claim to end. Otherwise a
//! retry loop would keep a dead process's claim alive indefinitely.
//!
//! [`ClaimLifecycle`]: super::lifecycle::ClaimLifecycle

use std::sync::Arc;
use std::time::Duration;

use super::countdown::Countdown;
use super::events::{EventContext, StoreCall, StoreResponse};
use crate::data::{AcquireError, Backoff, ClaimRef, Plan, Stamp, lease_or_default, resolve_keys};
use crate::engine::{UnfinishedTakeover, host_id};
use crate::holder::Origin;
use crate::store::{
    ClaimVersion, DENIAL_DELAY, DENIAL_WINDOW, RETRY_BACKOFF, RETRY_WINDOW, Retryable as _,
    StoreError, Swap,
};
use sluice_api::claim::{ClaimPhase, PodReference, SlotClaimSpec};

/// Replaces [`RETRY_WINDOW`] for a try-once request. It starts at the first failure.
const TRY_ONCE_NO_RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long to wait for a finished claim to be deleted, which frees its name.
const NAME_FREE_TIMEOUT: Duration = Duration::from_secs(120);
/// The longest delay between two attempts in that time.
const NAME_FREE_INTERVAL_MAX: Duration = Duration::from_millis(2_500);

/// The immutable parameters of an acquisition.
#[derive(Clone, Debug, Default)]
pub(super) struct AcquireParams {
    pub(super) plan: Arc<Plan>,
    /// Name of the claim.
    pub(super) name: String,
    /// This client's session ID, which identifies the claims that it owns.
    pub(super) session: String,
    /// Namespace of the claim.
    pub(super) namespace: String,
    /// Whether the store is in this process, so that its watch misses no change.
    pub(super) is_in_process: bool,
    /// The caller's timeout.
    pub(super) timeout: Option<Countdown>,
    /// An earlier takeover of this name by this client, whose wait can be resumed.
    pub(super) unfinished: Option<UnfinishedTakeover>,
    /// UID of the claim that an earlier acquisition by this client held under this name and has
    /// given up.
    pub(super) previous: Option<String>,
    /// Whether an earlier create of this name by this client has an unknown outcome.
    pub(super) create_in_doubt: bool,
    /// Whether the request had a claim before. Any other claim with its ID is then a replacement's.
    pub(super) is_requeued: bool,
    /// The detached claim to resume, and the pod of this process.
    pub(super) detached: Option<(ClaimRef, Option<PodReference>)>,
}

/// A claim owned by this client, and how it was obtained.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Claimed {
    pub(super) claim: Arc<ClaimVersion>,
    pub(super) origin: Origin,
}

/// The state of an acquisition that has no claim yet.
#[derive(Debug)]
pub(super) struct Claiming {
    params: Arc<AcquireParams>,
    /// The request to send next. If `None`, `default_request` chooses one.
    next: Option<StoreCall>,
    /// The delay before the next request.
    delay: Countdown,
    backoff: Backoff,
    /// The delays while the name is becoming free, which usually takes one write.
    name_backoff: Backoff,
    /// The authenticated user name, once it has been queried.
    user: Option<String>,
    /// Limits that may have to be created first.
    limits: Vec<String>,
    failing_since: Option<Stamp>,
    /// When a finished claim was first found occupying the name.
    taken_since: Option<Stamp>,
    /// When the first create was sent.
    first_sent: Option<Stamp>,
    /// Whether a create got no response, and so may still be applied.
    in_doubt: bool,
    /// The last takeover sent. Even if it was rejected, an earlier one with the same sequence
    /// number may have been applied.
    swap: Option<PendingTakeover>,
    /// Whether this process has locked the claim name in its pod. Only needed for pod-bound claims.
    name_locked: bool,
    /// Whether the acquisition is waiting for a granted claim with its name to end.
    is_occupied: bool,
}

/// A takeover that has been sent.
#[derive(Debug)]
struct PendingTakeover {
    swap: Swap,
    sent: Stamp,
    /// Whether the previous holder is known to have given up the claim.
    predecessor_stopped: bool,
    /// When this client started waiting for the previous holder, if it did so earlier.
    waiting_since: Option<Stamp>,
}

/// The origin of a live claim that already has the acquisition's name.
#[derive(Debug)]
enum Occupant {
    /// This client created it, and the response was lost.
    OwnCreate,
    /// An earlier acquisition with the same ID created it, in this process or another.
    Predecessor,
    /// A process of this pod created it, usually before the container restarted.
    BeforeRestart,
    /// Another process took the ID over after this request's own claim had ended.
    Replacement,
    /// Another client has it, and the name is random or that of a hold.
    Stranger,
}

/// The result of a step; `None` if there is no claim yet.
type Step = Result<Option<Claimed>, AcquireError>;

impl Claiming {
    pub(super) fn new(params: Arc<AcquireParams>, limits: Vec<String>) -> Self {
        Self {
            params,
            next: None,
            delay: Countdown::default(),
            backoff: RETRY_BACKOFF,
            name_backoff: Backoff::for_polls(NAME_FREE_INTERVAL_MAX),
            user: None,
            limits,
            failing_since: None,
            taken_since: None,
            first_sent: None,
            in_doubt: false,
            swap: None,
            name_locked: false,
            is_occupied: false,
        }
    }

    /// Returns the time until the next request is due.
    pub(super) fn due_in(&self, now: Stamp) -> Duration {
        self.delay.left(now)
    }

    /// Returns the next request and records it as sent, so the caller must send it immediately.
    pub(super) fn start_request(&mut self, now: Stamp) -> StoreCall {
        let request = self.next.take().unwrap_or_else(|| self.default_request());
        if matches!(request, StoreCall::Create(_)) {
            self.first_sent.get_or_insert(now);
        }
        if request == StoreCall::User {
            // The server may never have responded.
            self.failing_since.get_or_insert(now);
        }
        request
    }

    /// Returns the request for the first missing prerequisite: the user name, a limit, or the claim
    /// itself.
    fn default_request(&self) -> StoreCall {
        if self.params.detached.is_some() || self.is_occupied {
            return StoreCall::Read;
        }
        match (&self.user, self.limits.last()) {
            (None, _) => StoreCall::User,
            (Some(_), Some(key)) => StoreCall::Limit(key.clone()),
            (Some(user), None) => StoreCall::Create(user.clone()),
        }
    }

    /// Returns whether the acquisition is waiting for a granted claim with its name to end.
    pub(super) fn is_occupied(&self) -> bool {
        self.is_occupied
    }

    /// Returns whether a create with an unknown outcome may still be applied.
    pub(super) fn is_in_doubt(&self) -> bool {
        self.in_doubt
    }

    /// Returns the UID of a claim whose takeover has an unknown outcome. The previous holder may
    /// still be using it.
    pub(super) fn takeover_in_doubt(&self) -> Option<&str> {
        self.swap
            .as_ref()
            .map(|takeover| takeover.swap.at.uid.as_str())
    }

    /// Handles the response to a request.
    pub(super) fn on_response(
        &mut self,
        request: &StoreCall,
        response: Result<StoreResponse, StoreError>,
        cx: &EventContext,
    ) -> Step {
        // A failure says nothing about the occupant. After a read, `found_predecessor` decides again.
        if response.is_ok() {
            self.is_occupied = false;
        }

        match (request, response) {
            (StoreCall::User, Ok(StoreResponse::User(user))) => {
                self.user = Some(user);
                self.failing_since = None;
                Ok(None)
            }
            (StoreCall::Limit(_), Ok(_) | Err(StoreError::Exists(_))) => {
                self.limits.pop();
                Ok(None)
            }
            (_, Err(error)) if error.is_denial() && self.can_retry_denial(cx) => {
                self.failing_since.get_or_insert(cx.now);
                self.delay = Countdown::new(cx.now, DENIAL_DELAY);
                Ok(None)
            }
            (StoreCall::Limit(key), Err(StoreError::Forbidden(denied))) => {
                let failed = |why: &str| format!("failed to create missing limit {key}: {why}");
                Err(AcquireError::Forbidden(denied.reworded(failed)))
            }
            (StoreCall::Create(_), Ok(StoreResponse::Written(claim))) => {
                Ok(Some(self.created(claim, cx)))
            }
            (StoreCall::Create(_), Err(StoreError::Exists(_))) => self.send_next(StoreCall::Read),
            (StoreCall::Read, Ok(StoreResponse::Found { claim, is_excluded })) => {
                self.failing_since = None;
                if self.params.detached.is_some() {
                    self.found_detached(&claim, cx)
                } else {
                    self.found(&claim, is_excluded, cx)
                }
            }
            (StoreCall::Read, Ok(_)) if self.params.detached.is_some() => {
                Err(self.missing_claim("the claim no longer exists because its lease expired"))
            }
            (StoreCall::LockName, Ok(_)) => {
                self.name_locked = true;
                self.send_next(StoreCall::Read)
            }
            (StoreCall::TakeOver(_), Ok(StoreResponse::Written(claim))) => {
                Ok(self.taken_over(claim, cx))
            }
            // The claim was deleted or has changed since it was read; the next request determines
            // which.
            (
                StoreCall::TakeOver(_) | StoreCall::Delete(_) | StoreCall::Release(..),
                Err(StoreError::NotFound(_) | StoreError::Refused(_)),
            )
            | (_, Ok(_)) => self.wait_for_name(cx),
            (_, Err(error)) if error.is_outage() => {
                self.in_doubt |= matches!(request, StoreCall::Create(_));
                self.retry(&error, cx)
            }
            (_, Err(error @ StoreError::Busy { .. })) => {
                // A throttled request waits for as long as a queued one would.
                if self.params.plan.may_wait() {
                    self.failing_since = None;
                }
                self.retry(&error, cx)
            }
            (_, Err(error @ StoreError::NoCredentials(_))) => self.retry(&error, cx),
            (_, Err(error)) => Err(error.for_request(&self.params.plan.summary)),
        }
    }

    /// Retries after a timeout or an overload response, or fails if those have persisted for too
    /// long.
    fn retry(&mut self, error: &StoreError, cx: &EventContext) -> Step {
        let since = *self.failing_since.get_or_insert(cx.now);
        let timeout = match self.params.plan.timeout {
            Some(Duration::ZERO) => TRY_ONCE_NO_RESPONSE_TIMEOUT,
            _ => RETRY_WINDOW,
        };

        if cx.now.at_most_since(since) > timeout {
            return Err(error.clone().for_request(&self.params.plan.summary));
        }
        self.back_off(cx)
    }

    /// Returns whether the server may be starting, and the caller has time for another attempt.
    fn can_retry_denial(&self, cx: &EventContext) -> bool {
        let failing_for = cx.now.at_most_since(self.failing_since.unwrap_or(cx.now));
        let has_time = match (self.params.plan.timeout, self.params.timeout) {
            (Some(Duration::ZERO), _) => failing_for < TRY_ONCE_NO_RESPONSE_TIMEOUT,
            (_, Some(timeout)) => timeout.left(cx.now) > DENIAL_DELAY,
            (_, None) => true,
        };
        // Other requests that keep failing would make the server appear to start indefinitely.
        let is_lasting = failing_for > RETRY_WINDOW + DENIAL_WINDOW;
        cx.server_starting && has_time && !is_lasting
    }

    /// Decides what to do with an existing claim of this name.
    fn found(&mut self, found: &Arc<ClaimVersion>, is_excluded: bool, cx: &EventContext) -> Step {
        if found.is_ending() {
            return self.wait_for_deletion(found, cx);
        }
        if self.takeover_applied(found) {
            return Ok(self.taken_over(Arc::clone(found), cx));
        }

        let spec = resolved(&found.spec, &self.params.namespace);
        match self.identify(found, &spec, is_excluded) {
            Occupant::OwnCreate => Ok(Some(self.found_own_create(found, cx))),
            Occupant::Predecessor => self.found_predecessor(found, &spec, cx),
            Occupant::BeforeRestart => self.found_after_restart(found, &spec, cx),
            Occupant::Replacement => Err(self.conflict("another process took it over")),
            Occupant::Stranger => Err(self.conflict("its name is already in use")),
        }
    }

    /// Determines the origin of `found`. `spec` is its spec with resolved keys.
    fn identify(&self, found: &ClaimVersion, spec: &SlotClaimSpec, is_excluded: bool) -> Occupant {
        let plan = &self.params.plan;
        if !is_excluded && self.matches_lost_create(found, spec) {
            return Occupant::OwnCreate;
        }

        // The name is the caller's ID, or else derived from the pod, or else random.
        match (&plan.id, &plan.pod) {
            _ if plan.spec.is_hold() => Occupant::Stranger,
            (Some(_), _) if self.params.is_requeued && !self.has_our_session(found) => {
                Occupant::Replacement
            }
            (Some(_), _) => Occupant::Predecessor,
            (None, Some(_)) => Occupant::BeforeRestart,
            (None, None) => Occupant::Stranger,
        }
    }

    /// Returns whether `found` is exactly what a create with an unknown outcome would have made.
    fn matches_lost_create(&self, found: &ClaimVersion, spec: &SlotClaimSpec) -> bool {
        let is_create_in_doubt = self.in_doubt || self.params.create_in_doubt;
        // A clone of this process has the same session, so a matching session is not enough.
        let is_unused = found.spec.renew.seq == 0 && !self.is_previous_claim(found);
        is_create_in_doubt
            && self.has_our_session(found)
            && is_unused
            && self
                .params
                .plan
                .difference(spec, &spec.user, true)
                .is_none()
    }

    fn has_our_session(&self, found: &ClaimVersion) -> bool {
        found.spec.session == self.params.session
    }

    /// Returns whether an earlier acquisition by this client held `found`, and has given it up.
    fn is_previous_claim(&self, found: &ClaimVersion) -> bool {
        self.params.previous.as_deref() == Some(found.uid.as_str())
    }

    /// Returns the claim that a create without a response has made.
    fn found_own_create(&self, found: &Arc<ClaimVersion>, cx: &EventContext) -> Claimed {
        let mut claimed = self.created(Arc::clone(found), cx);
        if self.params.create_in_doubt {
            // The claim may be older than this acquisition's create, so it is renewed before use.
            claimed.origin = Origin::AdoptedWaiting { sent: cx.now };
        }
        claimed
    }

    /// Takes over the claim of an earlier acquisition with the same ID, or waits for it to end. `spec`
    /// is its spec with resolved keys.
    fn found_predecessor(
        &mut self,
        found: &ClaimVersion,
        spec: &SlotClaimSpec,
        cx: &EventContext,
    ) -> Step {
        let user = self.user.as_deref().unwrap_or_default();
        let is_pending = found.status.phase == ClaimPhase::Pending;
        if let Some(difference) = self.params.plan.difference(spec, user, is_pending) {
            return Err(self.conflict(&difference));
        }

        // If the session is no longer ours, another process has taken over the claim and may be
        // using it.
        let predecessor_stopped = self.is_previous_claim(found) && self.has_our_session(found);
        // A pod-bound claim never expires, so only a takeover can end it.
        let expires = !is_pending && found.spec.pod_ref.is_none();
        if expires && !predecessor_stopped && !self.can_wait_for_predecessor(found, cx) {
            self.is_occupied = true;
            return self.back_off(cx);
        }
        self.take_over(found, predecessor_stopped, cx)
    }

    /// Decides what to do with a claim that predates a restart of this container. `spec` is its
    /// spec with resolved keys.
    fn found_after_restart(
        &mut self,
        found: &ClaimVersion,
        spec: &SlotClaimSpec,
        cx: &EventContext,
    ) -> Step {
        let plan = &self.params.plan;
        let user = self.user.as_deref().unwrap_or_default();
        // We hold the claim's name lock, so no process in this network namespace is using it.
        let unused = host_id::lock_proves_exit(&found.spec.session, &self.params.session);
        if found.spec.user != user || found.spec.pod_ref != plan.spec.pod_ref {
            let why = "its name is used by a claim of another user or pod";
            return Err(self.conflict(why));
        }

        let is_pending = found.status.phase == ClaimPhase::Pending;
        match plan.difference(spec, user, is_pending) {
            // A reusable claim cannot be taken over: its use count, and hence its next token,
            // is unknown.
            None if !found.spec.reusable => self.take_over(found, unused, cx),
            _ if unused => self.send_next(StoreCall::Release(found.at(), found.spec.renew.seq)),
            _ => Err(self.conflict(
                "its name belongs to a process of this pod in another network namespace, \
                 which may still be using it",
            )),
        }
    }

    /// Returns when this client started waiting for the previous holder of `found`, if an earlier
    /// acquisition took it over and nothing has been written since.
    fn waiting_since(&self, found: &ClaimVersion) -> Option<Stamp> {
        let earlier = self.params.unfinished.as_ref()?;
        let is_unchanged = found.uid == earlier.uid
            && found.spec.renew.seq == earlier.seq
            && found.spec.session == self.params.session;
        is_unchanged.then_some(earlier.since)
    }

    /// Returns whether the caller's timeout outlasts the lease of the previous holder of `found`.
    fn can_wait_for_predecessor(&self, found: &ClaimVersion, cx: &EventContext) -> bool {
        let waited = self
            .waiting_since(found)
            .map(|since| cx.now.at_least_since(since));
        let lease = lease_or_default(found.status.lease_duration_seconds);
        let needed = lease.saturating_sub(waited.unwrap_or_default());
        needed.is_zero()
            || self
                .params
                .timeout
                .is_none_or(|timeout| timeout.left(cx.now) > needed)
    }

    /// Takes over a detached claim, whose previous holder is known to have given it up.
    fn found_detached(&mut self, found: &Arc<ClaimVersion>, cx: &EventContext) -> Step {
        let params = Arc::clone(&self.params);
        let Some((claim, pod)) = &params.detached else {
            return self.back_off(cx);
        };

        if found.uid != claim.uid {
            return Err(self.missing_claim("the claim no longer exists because its lease expired"));
        }
        if self.takeover_applied(found) {
            return Ok(self.taken_over(Arc::clone(found), cx));
        }
        if found.spec.session != claim.session {
            return Err(self.conflict("it has already been resumed"));
        }
        if found.is_ending() || found.status.phase != ClaimPhase::Granted {
            return Err(self.missing_claim("the claim is no longer granted"));
        }

        match &found.spec.pod_ref {
            Some(bound_pod) if pod.as_ref() != Some(bound_pod) => {
                Err(AcquireError::Invalid(format!(
                    "claim {} is bound to pod {}: only a client that is bound to that pod can resume it",
                    claim.name, bound_pod.name
                )))
            }
            // The previous process unlocks the name shortly after detaching the claim.
            Some(_) if !self.name_locked => self.send_next(StoreCall::LockName),
            _ => self.take_over(found, true, cx),
        }
    }

    /// Waits for a finished or terminating claim to disappear, deleting it if necessary.
    fn wait_for_deletion(&mut self, found: &ClaimVersion, cx: &EventContext) -> Step {
        let since = *self.taken_since.get_or_insert(cx.now);
        if cx.now.at_most_since(since) > NAME_FREE_TIMEOUT {
            let why = format!(
                "timed out waiting for finished claim {} to be deleted",
                self.params.name
            );
            return Err(self.unavailable(&why));
        }

        if found.status.phase.is_final() && !found.deleting {
            return self.send_next(StoreCall::Delete(found.uid.clone()));
        }
        self.wait_for_name(cx)
    }

    /// Takes over `found` by replacing its session with ours.
    fn take_over(
        &mut self,
        found: &ClaimVersion,
        predecessor_stopped: bool,
        cx: &EventContext,
    ) -> Step {
        let swap = Swap {
            at: found.at(),
            seq: found.spec.renew.seq,
            version: found.version,
            session: self.params.session.clone(),
            new_seq: found.spec.renew.seq.saturating_add(1),
        };

        // An earlier takeover with the same sequence number may be the one that was applied, so
        // measure the lease from the first.
        let before = self.swap.as_ref().filter(|before| {
            before.swap.at.uid == swap.at.uid && before.swap.new_seq == swap.new_seq
        });
        let sent = before.map_or(cx.now, |before| before.sent);
        self.swap = Some(PendingTakeover {
            swap: swap.clone(),
            sent,
            predecessor_stopped,
            waiting_since: self.waiting_since(found),
        });
        self.send_next(StoreCall::TakeOver(swap))
    }

    /// Returns whether our takeover was applied even though its response was lost. No other process
    /// writes our session.
    fn takeover_applied(&self, found: &ClaimVersion) -> bool {
        self.swap
            .as_ref()
            .is_some_and(|PendingTakeover { swap, .. }| {
                swap.at.session != swap.session
                    && found.uid == swap.at.uid
                    && found.spec.session == swap.session
                    && found.spec.renew.seq == swap.new_seq
            })
    }

    /// Returns the result of a successful takeover.
    fn taken_over(&self, claim: Arc<ClaimVersion>, cx: &EventContext) -> Option<Claimed> {
        let swapped = self.swap.as_ref()?;
        let sent = swapped.sent;
        let predecessor_stopped = swapped.predecessor_stopped;
        let origin = match claim.status.phase {
            ClaimPhase::Pending => Origin::AdoptedWaiting { sent },
            _ => Origin::AdoptedGranted {
                sent,
                acknowledged: swapped.waiting_since.unwrap_or(cx.now),
                predecessor_stopped,
            },
        };
        Some(Claimed { claim, origin })
    }

    /// Returns the result of a successful create.
    fn created(&self, claim: Arc<ClaimVersion>, cx: &EventContext) -> Claimed {
        let first_sent = self.first_sent.unwrap_or(cx.now);
        let origin = Origin::Created { first_sent };
        Claimed { claim, origin }
    }

    fn send_next(&mut self, request: StoreCall) -> Step {
        self.next = Some(request);
        Ok(None)
    }

    /// Schedules a retry with backoff.
    fn back_off(&mut self, cx: &EventContext) -> Step {
        self.delay = Countdown::new(cx.now, self.backoff.pause(cx.jitter));
        Ok(None)
    }

    /// Schedules the next attempt to use a name whose claim is changing.
    fn wait_for_name(&mut self, cx: &EventContext) -> Step {
        self.delay = Countdown::new(cx.now, self.name_backoff.pause(cx.jitter));
        Ok(None)
    }

    fn missing_claim(&self, detail: &str) -> AcquireError {
        AcquireError::Missing {
            request: self.params.plan.summary.clone(),
            detail: detail.to_owned(),
            advice: None,
        }
    }

    fn unavailable(&self, why: &str) -> AcquireError {
        AcquireError::Unavailable(format!("{}: {why}", self.params.plan.summary))
    }

    fn conflict(&self, detail: &str) -> AcquireError {
        AcquireError::IdConflict {
            id: self.params.name.clone(),
            detail: detail.to_owned(),
        }
    }
}

/// Returns `spec` with resolved keys. An older client or the CLI may have spelled them otherwise.
fn resolved(spec: &SlotClaimSpec, namespace: &str) -> SlotClaimSpec {
    let mut spec = spec.clone();
    let limits = spec.slots.iter_mut().map(|entry| &mut entry.limit);
    let locks = spec.locks.iter_mut().map(|entry| &mut entry.lock);
    resolve_keys(limits.chain(locks), namespace);
    spec
}
