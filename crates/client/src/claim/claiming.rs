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
//! [`ClaimLifecycle`]: super::lifecycle::ClaimLifecycle

use std::sync::Arc;
use std::time::Duration;

use super::messages::{Answer, Call, Moment};
use crate::data::{AcquireError, Backoff, ClaimRef, Plan, Stamp};
use crate::engine::place;
use crate::hold::Origin;
use crate::store::{ClaimVersion, StoreError, Swap};
use sluice_api::claim::{ClaimPhase, PodReference};

/// How long the server may be unresponsive before the acquisition fails.
const UNANSWERED_MAX: Duration = Duration::from_secs(30);
/// Like [`NO_RESPONSE_TIMEOUT`], for a try-once request.
const TRY_UNANSWERED_MAX: Duration = Duration::from_secs(1);
/// How long to wait for a finished claim to be deleted, which frees its name.
const ROOM_MAX: Duration = Duration::from_secs(120);
/// Initial retry backoff.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// Maximum retry backoff.
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// The immutable parameters of an acquisition.
#[derive(Clone, Debug)]
pub(super) struct ClaimTerms {
    pub(super) plan: Arc<Plan>,
    /// Name of the claim.
    pub(super) name: String,
    /// This client's session ID, which identifies the claims that it owns.
    pub(super) session: String,
    pub(super) namespace: String,
    /// UID of the claim that an earlier acquisition by this client held under this name and has
    /// given up.
    pub(super) former: Option<String>,
    /// Whether an earlier create of this name by this client has an unknown outcome.
    pub(super) unanswered: bool,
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
    terms: Arc<ClaimTerms>,
    /// The request to send next. If `None`, `default_request` chooses one.
    next: Option<Call>,
    /// Start and length of the delay before the next request.
    pause: (Stamp, Duration),
    backoff: Backoff,
    /// The authenticated user name, once it has been queried.
    user: Option<String>,
    /// Limits that may have to be created first.
    limits: Vec<String>,
    unanswered_since: Option<Stamp>,
    /// When a finished claim was first found occupying the name.
    taken_since: Option<Stamp>,
    /// When the first create was sent.
    first_sent: Option<Stamp>,
    /// Whether a create got no response, and so may still be applied.
    open: bool,
    /// The last takeover sent. Even if it was rejected, an earlier one with the same sequence
    /// number may have been applied.
    swap: Option<Swapped>,
    /// Whether this process has locked the claim name in its pod. Only needed for pod-bound claims.
    name_taken: bool,
}

/// A takeover that has been sent.
#[derive(Debug)]
struct Swapped {
    swap: Swap,
    sent: Stamp,
    /// Whether the previous holder is known to have given up the claim.
    former_ended: bool,
}

/// The result of a step; `None` if there is no claim yet.
type Step = Result<Option<Claimed>, AcquireError>;

impl Claiming {
    pub(super) fn new(terms: Arc<ClaimTerms>, limits: Vec<String>) -> Self {
        Self {
            terms,
            next: None,
            pause: (Stamp::default(), Duration::ZERO),
            backoff: Backoff::new(PAUSE_MIN, PAUSE_MAX),
            user: None,
            limits,
            unanswered_since: None,
            taken_since: None,
            first_sent: None,
            open: false,
            swap: None,
            name_taken: false,
        }
    }

    /// Returns the time until the next request is due.
    pub(super) fn due_in(&self, now: Stamp) -> Duration {
        let (since, pause) = self.pause;
        pause.saturating_sub(now.at_most_since(since))
    }

    /// Returns the next request, which the caller must send immediately.
    pub(super) fn send(&mut self, now: Stamp) -> Call {
        let request = self.next.take().unwrap_or_else(|| self.missing());
        if matches!(request, Call::Create(_)) {
            self.first_sent.get_or_insert(now);
        }
        request
    }

    /// Returns the request for the first missing prerequisite: the user name, a limit, or the claim
    /// itself.
    fn missing(&self) -> Call {
        if self.terms.detached.is_some() {
            return Call::Read;
        }
        match (&self.user, self.limits.last()) {
            (None, _) => Call::User,
            (Some(_), Some(key)) => Call::Limit(key.clone()),
            (Some(user), None) => Call::Create(user.clone()),
        }
    }

    /// Returns whether a create with an unknown outcome may still be applied.
    pub(super) fn is_open(&self) -> bool {
        self.open
    }

    /// Returns the UID of a claim whose takeover has an unknown outcome. The previous holder may
    /// still be using it.
    pub(super) fn may_have_swapped(&self) -> Option<&str> {
        self.swap.as_ref().map(|it| it.swap.at.uid.as_str())
    }

    /// Handles the response to a request.
    pub(super) fn answered(
        &mut self,
        request: &Call,
        answer: Result<Answer, StoreError>,
        at: &Moment,
    ) -> Step {
        match (request, answer) {
            (Call::User, Ok(Answer::User(user))) => {
                self.user = Some(user);
                Ok(None)
            }
            (Call::Limit(_), Ok(_) | Err(StoreError::Exists(_))) => {
                self.limits.pop();
                Ok(None)
            }
            (Call::Limit(key), Err(StoreError::Forbidden(why))) => Err(AcquireError::Forbidden(
                format!("failed to create missing limit {key}: {why}"),
            )),
            (Call::Create(_), Ok(Answer::Written(claim))) => Ok(Some(self.created(claim, at))),
            (Call::Create(_), Err(StoreError::Exists(_))) => self.at_once(Call::Read),
            (Call::Read, Ok(Answer::Found { claim, settled })) => {
                self.unanswered_since = None;
                match self.terms.detached.is_some() {
                    true => self.found_detached(&claim, at),
                    false => self.found(&claim, settled, at),
                }
            }
            (Call::Read, Ok(_)) if self.terms.detached.is_some() => {
                Err(self.missing_claim("the claim no longer exists because its lease expired"))
            }
            (Call::TakeName, Ok(_)) => {
                self.name_taken = true;
                self.at_once(Call::Read)
            }
            (Call::TakeOver(_), Ok(Answer::Written(claim))) => Ok(self.taken_over(claim, at)),
            // The claim was deleted or has changed since it was read; the next request determines
            // which.
            (
                Call::TakeOver(_) | Call::Delete(_) | Call::Release(..),
                Err(StoreError::NotFound(_) | StoreError::Refused(_)),
            )
            | (_, Ok(_)) => self.later(at),
            (_, Err(error @ StoreError::Unknown(_))) => {
                self.open |= matches!(request, Call::Create(_));
                self.again(&error, at)
            }
            (_, Err(error @ StoreError::Busy { .. })) => self.again(&error, at),
            (_, Err(error)) => Err(self.refusal(error)),
        }
    }

    /// Retries after a timeout or an overload response, or fails if those have persisted for too
    /// long.
    fn again(&mut self, error: &StoreError, at: &Moment) -> Step {
        let since = *self.unanswered_since.get_or_insert(at.now);
        let most = match self.terms.plan.timeout {
            Some(Duration::ZERO) => TRY_UNANSWERED_MAX,
            _ => UNANSWERED_MAX,
        };
        if at.now.at_most_since(since) > most {
            return Err(self.unavailable(&error.to_string()));
        }
        self.later(at)
    }

    /// Decides what to do with an existing claim of this name.
    fn found(&mut self, found: &Arc<ClaimVersion>, settled: bool, at: &Moment) -> Step {
        let terms = Arc::clone(&self.terms);
        let plan = &terms.plan;
        if found.is_ending() {
            return self.make_room(found, at);
        }
        if self.has_swapped(found) {
            return Ok(self.taken_over(Arc::clone(found), at));
        }
        let own = found.spec.session == terms.session;
        let former = terms.former.as_deref() == Some(found.uid.as_str());
        // A clone of this process has the same session, so a matching session is not enough.
        let is_untouched = found.spec.renew.seq == 0 && !settled;
        let is_lost_answer = (self.open || terms.unanswered) && !former && is_untouched;
        if own && is_lost_answer && plan.difference(&found.spec, &found.spec.user).is_none() {
            return Ok(Some(self.created(Arc::clone(found), at)));
        }
        let user = self.user.as_deref().unwrap_or_default();
        if plan.id.is_none() && plan.pod.is_some() {
            // The claim predates a restart of this container. We hold its name lock, so no process
            // in this network namespace is using it.
            let unused = place::names_prove(&found.spec.session, &terms.session);
            if found.spec.user != user || found.spec.pod_ref != plan.spec.pod_ref {
                let why = "its name is used by a claim of another user or pod";
                return Err(self.conflict(why));
            }
            let mut former = found.spec.clone();
            if found.status.phase == ClaimPhase::Granted {
                // The timeout is irrelevant once the claim is granted.
                former.timeout_seconds = plan.spec.timeout_seconds;
            }
            return match plan.difference(&former, user) {
                // A reusable claim cannot be taken over: its use count, and hence its next token,
                // is unknown.
                None if !found.spec.reusable => self.take_over(found, unused, at),
                _ if unused => self.at_once(Call::Release(found.at(), found.spec.renew.seq)),
                _ => Err(self.conflict(
                    "its name belongs to a process of this pod in another network namespace, which may still be using it",
                )),
            };
        }
        if plan.id.is_none() {
            // The name is random, so this is no coincidence: the claim belongs to another client.
            return Err(self.conflict("its name is already in use"));
        }
        if let Some(difference) = plan.difference(&found.spec, user) {
            return Err(self.conflict(&difference));
        }
        // If the session is no longer ours, another process has taken over the claim and may be
        // using it.
        self.take_over(found, former && own, at)
    }

    /// Takes over a detached claim, whose previous holder is known to have given it up.
    fn found_detached(&mut self, found: &Arc<ClaimVersion>, at: &Moment) -> Step {
        let terms = Arc::clone(&self.terms);
        let Some((claim, pod)) = &terms.detached else {
            return self.later(at);
        };
        if found.uid != claim.uid {
            return Err(self.missing_claim("the claim no longer exists because its lease expired"));
        }
        if self.has_swapped(found) {
            return Ok(self.taken_over(Arc::clone(found), at));
        }
        if found.spec.session != claim.session {
            return Err(self.conflict("it has already been resumed"));
        }
        if found.is_ending() || found.status.phase != ClaimPhase::Granted {
            return Err(self.missing_claim("the claim is no longer granted"));
        }
        match &found.spec.pod_ref {
            Some(lives_as) if pod.as_ref() != Some(lives_as) => {
                Err(AcquireError::Invalid(format!(
                    "claim {} is bound to pod {}: only a client in that pod (ClientBuilder::pod) can resume it",
                    claim.name, lives_as.name
                )))
            }
            // The previous process unlocks the name shortly after detaching the claim.
            Some(_) if !self.name_taken => self.at_once(Call::TakeName),
            _ => self.take_over(found, true, at),
        }
    }

    /// Waits for a finished or terminating claim to disappear, deleting it if necessary.
    fn make_room(&mut self, found: &ClaimVersion, at: &Moment) -> Step {
        let since = *self.taken_since.get_or_insert(at.now);
        if at.now.at_most_since(since) > ROOM_MAX {
            let why = format!(
                "timed out waiting for finished claim {} to be deleted",
                self.terms.name
            );
            return Err(self.unavailable(&why));
        }
        if found.status.phase.is_final() && !found.deleting {
            return self.at_once(Call::Delete(found.uid.clone()));
        }
        self.later(at)
    }

    /// Takes over `found` by replacing its session with ours.
    fn take_over(&mut self, found: &ClaimVersion, former_ended: bool, at: &Moment) -> Step {
        let swap = Swap {
            at: found.at(),
            seq: found.spec.renew.seq,
            version: found.version,
            session: self.terms.session.clone(),
            new_seq: found.spec.renew.seq.saturating_add(1),
        };
        // An earlier takeover with the same sequence number may be the one that was applied, so
        // measure the lease from the first.
        let before = self.swap.as_ref().filter(|before| {
            before.swap.at.uid == swap.at.uid && before.swap.new_seq == swap.new_seq
        });
        let sent = before.map_or(at.now, |before| before.sent);
        self.swap = Some(Swapped {
            swap: swap.clone(),
            sent,
            former_ended,
        });
        self.at_once(Call::TakeOver(swap))
    }

    /// Returns whether our takeover was applied even though its response was lost. No other process
    /// writes our session.
    fn has_swapped(&self, found: &ClaimVersion) -> bool {
        self.swap.as_ref().is_some_and(|Swapped { swap, .. }| {
            swap.at.session != swap.session
                && found.uid == swap.at.uid
                && found.spec.session == swap.session
                && found.spec.renew.seq == swap.new_seq
        })
    }

    /// Returns the result of a successful takeover.
    fn taken_over(&self, claim: Arc<ClaimVersion>, at: &Moment) -> Option<Claimed> {
        let swapped = self.swap.as_ref()?;
        let (sent, former_ended) = (swapped.sent, swapped.former_ended);
        let origin = match claim.status.phase {
            ClaimPhase::Pending => Origin::AdoptedWaiting { sent },
            _ => Origin::AdoptedGranted {
                sent,
                acknowledged: at.now,
                former_ended,
            },
        };
        Some(Claimed { claim, origin })
    }

    /// Returns the result of a successful create.
    fn created(&self, claim: Arc<ClaimVersion>, at: &Moment) -> Claimed {
        let first_sent = self.first_sent.unwrap_or(at.now);
        let origin = Origin::Created { first_sent };
        Claimed { claim, origin }
    }

    fn at_once(&mut self, request: Call) -> Step {
        self.next = Some(request);
        Ok(None)
    }

    /// Schedules a retry with backoff.
    fn later(&mut self, at: &Moment) -> Step {
        self.pause = (at.now, self.backoff.pause(at.roll));
        Ok(None)
    }

    fn refusal(&self, error: StoreError) -> AcquireError {
        let shown = &self.terms.plan.shown;
        match error {
            StoreError::Forbidden(why) if self.terms.plan.spec.pod_ref.is_some() => {
                AcquireError::Forbidden(format!(
                    "{why} (run in that pod with its mounted token, or do not bind the claim to a pod: omit the pod in the SDK, \
                     or --pod for `sluice run`)"
                ))
            }
            StoreError::Forbidden(why) => AcquireError::Forbidden(why),
            StoreError::Invalid(why) | StoreError::Refused(why) => {
                AcquireError::Invalid(format!("{shown}: {why}"))
            }
            StoreError::NotFound(why) => AcquireError::Missing {
                request: shown.clone(),
                detail: format!(
                    "{why}; check that Sluice is installed and that namespace {} exists",
                    self.terms.namespace
                ),
            },
            StoreError::Exists(why) | StoreError::Unknown(why) | StoreError::Busy { why, .. } => {
                self.unavailable(&why)
            }
        }
    }

    fn missing_claim(&self, detail: &str) -> AcquireError {
        AcquireError::Missing {
            request: self.terms.plan.shown.clone(),
            detail: detail.to_owned(),
        }
    }

    fn unavailable(&self, why: &str) -> AcquireError {
        AcquireError::Unavailable(format!("{}: {why}", self.terms.plan.shown))
    }

    fn conflict(&self, detail: &str) -> AcquireError {
        AcquireError::IdConflict {
            id: self.terms.name.clone(),
            detail: detail.to_owned(),
        }
    }
}
