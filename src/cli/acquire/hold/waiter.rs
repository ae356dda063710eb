//! Queues a new hold or resumes an existing one, waits for the grant, and cancels on failure.
//!
//! The claim is created with an end time that has already passed, and gets the real one only after
//! the grant. If this process dies while waiting, the controller therefore revokes the grant after
//! 15 s.

use std::cell::{Cell, OnceCell, RefCell};
use std::time::{Duration, Instant};

use jiff::Timestamp;

use super::claims::{Claims, failed};
use super::end_time::{self, EndTime, Hold};
use super::manifest;
use super::timer::Timer;
use crate::api::ClaimPhase;
use crate::cli::acquire::acquisition::acquire_error::to_cli_error;
use crate::cli::acquire::acquisition::backend::{Backend, Detail};
use crate::cli::acquire::acquisition::held::RELEASE_TIMEOUT;
use crate::cli::acquire::acquisition::request_args::{ValidatedRequest, limit_key};
use crate::cli::acquire::acquisition::warnings;
use crate::cli::acquire::process::signals::Signals;
use crate::cli::args::{ObjectName, Scope};
use crate::cli::command_line::changes;
use crate::cli::error::{CliError, with_exit_code};
use crate::cli::exit;
use crate::cli::poll::PollDelays;
use crate::cli::query::read::limits;
use crate::cli::query::report::mode::Inactive;
use crate::client::external::{Expiry, Response};
use crate::client::store::{ClaimVersion, NewClaim, Retry, StoreError};
use crate::client::{AcquireError, Store as _, TryAcquireError, external, random};
use crate::ledger::{Micros, Reason};

/// How often a lock that is created on demand may be deleted as idle before the claim finds it.
const RECREATIONS_MAX: usize = 3;

/// How a command got its claim.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    /// The command created the claim, or has none yet.
    Created,
    /// Another command with the same `--id` created the claim, and has not confirmed a grant.
    Joined,
    /// An earlier command has confirmed the grant.
    Confirmed,
}

/// One attempt to acquire a hold.
pub(super) struct Waiter<'a> {
    backend: &'a Backend,
    scope: &'a Scope,
    claims: OnceCell<Claims>,
    name: String,
    /// Whether the user chose the name, so that other commands may be using the same claim.
    has_id: bool,
    /// The session of the claim to cancel on failure, once such a claim may exist.
    session: RefCell<Option<String>>,
    origin: Cell<Origin>,
}

impl<'a> Waiter<'a> {
    pub(super) fn new(backend: &'a Backend, scope: &'a Scope, id: Option<&ObjectName>) -> Self {
        Self {
            backend,
            scope,
            claims: OnceCell::new(),
            name: id.map_or_else(manifest::random_name, |id| str::to_owned(id)),
            has_id: id.is_some(),
            session: RefCell::default(),
            origin: Cell::new(Origin::Created),
        }
    }

    /// Waits for the grant, and sets the end time.
    pub(super) async fn acquire(
        &self,
        request: &ValidatedRequest,
        end: EndTime,
    ) -> Result<Hold, CliError> {
        let since = Instant::now();
        if let (EndTime::At(_), None) = (end, request.timeout) {
            let now = Timestamp::now().as_microsecond().unsigned_abs();
            let remaining = end.duration(Micros(now));
            self.backend.log_in(request, Some(remaining)).await?;
        }

        let request = self.backend.prepare(request).await?;
        let claims = Claims::open(self.scope, self.backend.server_startup().await?).await?;
        let claims = self.claims.get_or_init(|| claims);

        let timer = Timer::start(&request);
        loop {
            let granted = tokio::select! {
                biased;
                granted = self.granted_before(claims, &request, &timer, end) => granted,
                expiry = timer.expired() => match expiry {
                    Expiry::TimedOut | Expiry::Unreported => Ok(None),
                    Expiry::Undecided | Expiry::InProcess => {
                        return Err(self.undecided(claims, &request, since.elapsed()).await);
                    }
                },
            };

            let result = match granted {
                Ok(Some(claim)) => {
                    match end_time::extend(claims, &self.name, Some(&claim.uid), end).await {
                        Err(_) if self.has_lapsed(claims, &request, &timer).await => continue,
                        confirmed => confirmed,
                    }
                }
                Err(error) => Err(error),
                Ok(None) => {
                    return Err(self.timed_out(claims, &request, since.elapsed()).await);
                }
            };

            // A cancelled command releases its claim, even if its retry is waiting for that claim
            // or is about to confirm the grant.
            if result.is_ok() || !self.is_joined_claim_released(claims).await {
                return result;
            }

            self.origin.set(Origin::Created);
            warnings::print(&format!(
                "claim/{}, which an earlier command created, was released; queueing again",
                self.name
            ));
        }
    }

    /// Waits for the grant. Returns `None` once the time of `--until` has passed.
    async fn granted_before(
        &self,
        claims: &Claims,
        request: &ValidatedRequest,
        timer: &Timer,
        end: EndTime,
    ) -> Result<Option<ClaimVersion>, CliError> {
        let (duration, timeout) = match end {
            EndTime::After(duration) => (duration, Duration::MAX),
            EndTime::At(_) => {
                let remaining = end.duration(claims.now().await?);
                (remaining, remaining)
            }
        };

        let granting = async {
            check_limits(claims, request, duration).await?;
            self.granted(claims, request, timer).await
        };
        tokio::time::timeout(timeout, granting)
            .await
            .ok()
            .transpose()
    }

    /// Returns `true` if the grant expired during its confirmation, and may be queued again.
    async fn has_lapsed(&self, claims: &Claims, request: &ValidatedRequest, timer: &Timer) -> bool {
        match claims.get(&self.name).await {
            Ok(Some(claim)) if claim.is_ending() && claim.spec.renew.seq == 0 => {
                matches!(self.decided(claims, request, timer, claim).await, Ok(None))
            }
            _ => false,
        }
    }

    /// Returns `true` if this command joined a claim that has since been released, or reached the
    /// timeout of the command that created it. The controller deletes a released claim immediately,
    /// so a missing or replaced claim counts as released.
    async fn is_joined_claim_released(&self, claims: &Claims) -> bool {
        if self.origin.get() != Origin::Joined {
            return false;
        }
        let Ok(claim) = claims.get(&self.name).await else {
            return false;
        };

        let joined =
            claim.filter(|claim| self.session.borrow().as_ref() == Some(&claim.spec.session));
        joined.is_none_or(|claim| {
            claim.spec.release || claim.deleting || claim.status.phase == ClaimPhase::TimedOut
        })
    }

    /// Explains in one line why the claim is still waiting.
    pub(super) async fn explain(
        &self,
        request: &ValidatedRequest,
        waited: Duration,
        detail: Detail,
    ) -> String {
        self.backend
            .explain_claim(request, Some(&self.name), waited, detail)
            .await
    }

    async fn granted(
        &self,
        claims: &Claims,
        request: &ValidatedRequest,
        timer: &Timer,
    ) -> Result<ClaimVersion, CliError> {
        let mut recreations = 0;
        loop {
            timer.on_enqueueing();
            for lock in request
                .mentions
                .iter()
                .filter_map(|mention| request.on_demand_lock(mention))
            {
                if let Err(error) = lock.create(&claims.store).await {
                    return Err(to_cli_error(&claims.server, request, error.into()).await);
                }
                timer.on_response(Response::Other);
            }

            let claim = self.enqueue(claims, request, timer).await?;
            timer.on_response(Response::Claim);

            let Some(claim) = self.decided(claims, request, timer, claim).await? else {
                continue;
            };
            if claim.status.phase == ClaimPhase::Granted && !claim.is_ending() {
                return Ok(claim);
            }

            let is_missing = Reason::parse(&claim.status.reason) == Reason::LimitNotFound;
            if !is_missing || request.on_demand.is_empty() || recreations == RECREATIONS_MAX {
                return Err(self.not_granted(claims, request, claim).await);
            }
            recreations += 1;
        }
    }

    /// Creates the claim, or returns an existing one that this command continues.
    async fn enqueue(
        &self,
        claims: &Claims,
        request: &ValidatedRequest,
        timer: &Timer,
    ) -> Result<ClaimVersion, CliError> {
        let session = format!("{:016x}", random::bits() >> 64);
        let spec = manifest::spec(request, claims.user().await?, session, claims.now().await?);
        let new = NewClaim {
            name: self.name.as_str().into(),
            spec: Box::new(spec),
        };

        let mut delays = PollDelays::new();
        loop {
            match claims.get(&self.name).await? {
                // The response to an earlier create was lost.
                Some(claim) if claim.spec.session == new.spec.session => {
                    return Ok(claim);
                }
                Some(claim) if is_removable(&claim) => remove_ended(claims, &claim).await?,
                Some(claim) if claim.is_ending() => delays.sleep().await,
                Some(_) if !self.has_id => {
                    let message =
                        format!("claim/{} already exists; run the command again", self.name);
                    return Err(with_exit_code(exit::FAILED, message));
                }
                Some(claim) => {
                    manifest::ensure_same_hold(&claim, &new.spec, claims.namespace())?;
                    self.origin.set(match claim.spec.renew.seq {
                        0 => Origin::Joined,
                        _ => Origin::Confirmed,
                    });
                    self.session.replace(Some(claim.spec.session.clone()));
                    return Ok(claim);
                }
                None => {
                    self.origin.set(Origin::Created);
                    self.session.replace(Some(new.spec.session.clone()));
                    timer.on_response(Response::Other);
                    match claims.retry(|| claims.store.create(&new)).await {
                        Ok(claim) => return Ok(claim),
                        Err(StoreError::Exists(_)) => {}
                        Err(error) => return Err(not_created(claims, error).await),
                    }
                }
            }
        }
    }

    /// Waits until the claim is no longer pending. Returns its last version, or `None` to queue again.
    async fn decided(
        &self,
        claims: &Claims,
        request: &ValidatedRequest,
        timer: &Timer,
        claim: ClaimVersion,
    ) -> Result<Option<ClaimVersion>, CliError> {
        // The controller does not time out a claim that an earlier command created without one.
        if request.timeout == Some(Duration::ZERO) && claim.spec.timeout_seconds != Some(0) {
            return Ok(Some(claim));
        }

        let report = |observed: &ClaimVersion| {
            if !observed.status.reason.is_empty() {
                timer.on_blocked();
            }
        };

        let locks = request
            .mentions
            .iter()
            .filter_map(|mention| request.on_demand_lock(mention));
        let mut last = external::wait(&claims.store, claim, locks.collect(), report)
            .await
            .map_err(|error| failed(&format!("failed to wait for claim/{}", self.name), error))?;

        if let Some(claim) = &mut last {
            claim.deleting |= claim.status.phase == ClaimPhase::Pending;
        }
        Ok(last)
    }

    /// Returns the error for a claim that will not be granted.
    async fn not_granted(
        &self,
        claims: &Claims,
        request: &ValidatedRequest,
        claim: ClaimVersion,
    ) -> CliError {
        let summary = request.to_string();
        let is_ending = claim.is_ending();

        let error = match claim.status.phase {
            ClaimPhase::Denied => AcquireError::denied(&summary, &claim.status).into(),
            phase if phase == ClaimPhase::TimedOut || !is_ending => TryAcquireError::full(
                summary,
                self.backend
                    .obstacles(request, Some(&self.name), Duration::ZERO, Detail::Full)
                    .await,
            ),
            phase => {
                let cause = match phase {
                    ClaimPhase::Revoked => "expired before this command could confirm the grant",
                    _ => "was released or deleted while it was waiting",
                };
                let message = format!("{summary} is not held: claim/{} {cause}", self.name);
                return with_exit_code(exit::FAILED, message);
            }
        };

        to_cli_error(&claims.server, request, error).await
    }

    /// Returns the error for a claim that the controller has neither granted nor found blocked.
    async fn undecided(
        &self,
        claims: &Claims,
        request: &ValidatedRequest,
        waited: Duration,
    ) -> CliError {
        if let Some(denial) = claims.take_denial() {
            return failed(&format!("failed to hold {request}"), denial);
        }

        let cause = match self.probe(claims).await {
            // The controller is responding, but postpones the decision on a try during a recount.
            Ok(Some(claim)) if !claim.status.reason.is_empty() => {
                return self.timed_out(claims, request, waited).await;
            }
            Ok(Some(_)) => "no controller is responding; run `sluice check`".to_owned(),
            Ok(None) => "the API server did not create the claim in time".to_owned(),
            Err(denial @ StoreError::Forbidden(_)) => {
                return failed(&format!("failed to hold {request}"), denial);
            }
            Err(error) => format!("the API server is not responding: {error}"),
        };
        with_exit_code(exit::FAILED, format!("failed to hold {request}: {cause}"))
    }

    /// Reads the claim without delaying an error noticeably.
    async fn probe(&self, claims: &Claims) -> Result<Option<ClaimVersion>, StoreError> {
        let read = || claims.store.get(&self.name);
        Retry::IMMEDIATE.send(&claims.store, read).await
    }

    async fn timed_out(
        &self,
        claims: &Claims,
        request: &ValidatedRequest,
        waited: Duration,
    ) -> CliError {
        if let Some(denial) = claims.take_denial() {
            return failed(&format!("failed to hold {request}"), denial);
        }
        if let Err(error) = self.probe(claims).await
            && error.is_outage()
        {
            let message =
                format!("failed to hold {request}: the API server is not responding: {error}");
            return with_exit_code(exit::FAILED, message);
        }

        let detail = self
            .backend
            .obstacles(request, Some(&self.name), waited, Detail::Full)
            .await;
        let error = AcquireError::timeout(request.to_string(), waited, detail);
        to_cli_error(&claims.server, request, error.into()).await
    }

    /// Releases the claim after a failure, and returns `error`. If the claim may remain, the
    /// message includes the command that releases it.
    pub(super) async fn cancel(&self, error: CliError, signals: &mut Signals) -> CliError {
        let (Some(claims), Some(session)) = (self.claims.get(), self.session.take()) else {
            return error;
        };
        // The command that created the claim may still be waiting for it.
        if self.origin.get() == Origin::Joined {
            return error;
        }
        // The hold remains, so only the message of an interruption needs a correction.
        if self.origin.get() == Origin::Confirmed && !matches!(error, CliError::Killed { .. }) {
            return error;
        }

        let releasing = tokio::time::timeout(RELEASE_TIMEOUT, self.release(claims, &session));
        if matches!(signals.unless_interrupted(releasing).await, Some(Ok(true))) {
            return error;
        }

        let remedy = format!(
            "claim/{name} may still be waiting or held; run `{}`",
            changes::release_claim(&self.name, claims.namespace()),
            name = self.name
        );
        match error {
            CliError::Killed { signal, .. } => CliError::Killed {
                signal,
                message: format!("interrupted: {remedy}"),
            },
            error => with_exit_code(error.code(), format!("{error}. The {remedy}")),
        }
    }

    /// Releases the claim if it has this session. Returns `false` if it may remain.
    async fn release(&self, claims: &Claims, session: &str) -> bool {
        let mut delays = PollDelays::new();
        loop {
            let claim = match claims.retry(|| claims.store.get(&self.name)).await {
                Ok(Some(claim)) if claim.spec.session == session => claim,
                Ok(_) => return true,
                Err(_) => return false,
            };
            if claim.status.phase == ClaimPhase::TimedOut && is_removable(&claim) {
                // If this fails, the controller deletes the claim later.
                let _ = remove_ended(claims, &claim).await;
            }
            if claim.is_ending() {
                return true;
            }

            let seq = claim.spec.renew.seq;
            // Another command with the same `--id` may have reported success.
            if self.has_id && seq > 0 {
                return false;
            }

            let at = claim.at();
            match claims.retry(|| claims.store.release(&at, Some(seq))).await {
                Ok(claim) if claim.status.phase == ClaimPhase::TimedOut => {}
                Ok(_) | Err(StoreError::NotFound(_)) => return true,
                Err(StoreError::Refused(_)) => delays.sleep().await,
                Err(_) => return false,
            }
        }
    }
}

/// Fails if a readable limit or lock would cap the lease below `duration`, so that the user does
/// not learn this only after the wait. Warns about one that is disabled.
async fn check_limits(
    claims: &Claims,
    request: &ValidatedRequest,
    duration: Duration,
) -> Result<(), CliError> {
    for mention in &request.mentions {
        let target = limit_key(mention, claims.namespace());
        let read = || limits::find(&claims.server, &target);
        let object = Retry::SHORT.run_with(claims.store.startup(), read).await;
        let object = object.ok().flatten();

        if let Some(disabled) = object
            .as_ref()
            .and_then(|object| Inactive::disabled(&target, object))
        {
            warnings::print(&format!(
                "{target} is Disabled, so this hold excludes no other request; to enforce it, run `{}`",
                disabled.command()
            ));
        }

        if let Some(seconds) = object
            .and_then(|object| object.data["spec"]["leaseDurationSeconds"].as_u64())
            .filter(|seconds| *seconds < duration.as_secs())
        {
            return Err(end_time::too_long(&target.to_string(), seconds));
        }
    }
    Ok(())
}

/// Returns whether a command may delete the claim. A release is not enough: a controller that misses
/// it would treat the deleted claim as a vanished holder, and retain its slots for a whole lease.
fn is_removable(claim: &ClaimVersion) -> bool {
    claim.status.phase.is_final() && !claim.deleting
}

/// Deletes a removable claim, to free its name.
async fn remove_ended(claims: &Claims, claim: &ClaimVersion) -> Result<(), CliError> {
    match claims
        .retry(|| claims.store.delete(&claim.name, &claim.uid))
        .await
    {
        Ok(()) | Err(StoreError::NotFound(_)) => Ok(()),
        Err(StoreError::Refused(_))
            if claims
                .get(&claim.name)
                .await?
                .is_none_or(|current| current.uid != claim.uid) =>
        {
            Ok(())
        }
        Err(error) => {
            let what = format!("failed to replace claim/{}, which has ended", claim.name);
            Err(failed(&what, error))
        }
    }
}

async fn not_created(claims: &Claims, error: StoreError) -> CliError {
    let namespace = claims.namespace();
    let StoreError::NotFound(why) = error else {
        return failed(
            &format!("failed to create a claim in namespace {namespace}"),
            error,
        );
    };

    let message = if limits::namespace_is_missing(&claims.server, namespace).await {
        limits::no_namespace(namespace).to_string()
    } else {
        format!(
            "failed to create a claim: {why}; Sluice's CRDs are not installed on this cluster, or \
         --context selects the wrong cluster"
        )
    };
    with_exit_code(exit::REFUSED, message)
}
