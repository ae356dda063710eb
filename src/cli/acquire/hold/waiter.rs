//! Acquires a hold: waits for a grant, confirms it by setting the end time, and cancels it on failure.
//!
//! The SDK creates the claim, waits for it, and withdraws it if the wait ends early.

use std::cell::{OnceCell, RefCell};
use std::time::{Duration, Instant};

use super::claims::Claims;
use super::end_time::{self, EndTime, Hold};
use super::join;
use crate::cli::acquire::acquisition::acquire_error::to_cli_error;
use crate::cli::acquire::acquisition::backend::Backend;
use crate::cli::acquire::acquisition::held::RELEASE_TIMEOUT;
use crate::cli::acquire::acquisition::request_args::{ValidatedRequest, limit_key};
use crate::cli::acquire::acquisition::warnings;
use crate::cli::acquire::process::signals::Signals;
use crate::cli::args::Scope;
use crate::cli::command_line::changes;
use crate::cli::error::{CliError, with_exit_code};
use crate::cli::exit;
use crate::cli::query::read::limits;
use crate::cli::query::report::mode::Inactive;
use crate::client::store::{ClaimAt, Retry, StoreError};
use crate::client::{AcquireError, Store as _, TryAcquireError};

/// The characters that Kubernetes uses in generated names.
const NAME_ALPHABET: &str = "bcdfghjklmnpqrstvwxz2456789";
/// The length of the random part of a name.
const NAME_SUFFIX_LENGTH: usize = 5;

/// Which commands may be using a claim.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    /// This command created it under a random name, which no other knows.
    Private,
    /// This command created it, and another with the same `--id` may have confirmed it.
    Created,
    /// Another command with the same `--id` created it.
    Joined,
}

/// One attempt to acquire a hold.
pub(super) struct Waiter<'a> {
    backend: &'a Backend,
    scope: &'a Scope,
    claims: OnceCell<Claims>,
    /// The claim whose confirmation has started, and which a failure may therefore leave held.
    confirming: RefCell<Option<(ClaimAt, Origin)>>,
}

impl<'a> Waiter<'a> {
    pub(super) fn new(backend: &'a Backend, scope: &'a Scope) -> Self {
        Self {
            backend,
            scope,
            claims: OnceCell::new(),
            confirming: RefCell::default(),
        }
    }

    /// Waits for the grant, and sets the end time.
    pub(super) async fn acquire(
        &self,
        request: &ValidatedRequest,
        end: EndTime,
    ) -> Result<Hold, CliError> {
        let started = Instant::now();
        let mut request = self.backend.prepare(request).await?;
        let claims = Claims::open(self.scope, self.backend.server_startup().await?).await?;
        let claims = self.claims.get_or_init(|| claims);
        check_limits(claims, &request, end.remaining()).await?;

        loop {
            request.spent = started.elapsed();
            let Some((claim, origin)) = self.wait(claims, &request).await? else {
                continue;
            };

            self.confirming.replace(Some((claim.clone(), origin)));
            let name = &claim.name;
            let error = match end_time::extend(claims, name, Some(&claim.uid), end).await {
                Ok(hold) => return Ok(hold),
                Err(error) if error.code() == exit::LOST => error,
                Err(error) => return Err(error),
            };
            self.confirming.take();

            let current = claims.get(name).await?;
            if current.is_some_and(|current| current.has_expired()) {
                // A new claim could supersede a request that arrived later.
                let has_time = request.timeout.is_none_or(|time| started.elapsed() < time);
                if !has_time || request.only_latest.is_some() {
                    let cause = "expired before this command could confirm the grant";
                    let message = format!("{request} is not held: claim/{name} {cause}");
                    return Err(with_exit_code(exit::FAILED, message));
                }
            } else if origin == Origin::Joined {
                warnings::print(&format!(
                    "claim/{name}, which an earlier command created, was released; queueing again"
                ));
            } else {
                return Err(error);
            }
        }
    }

    /// Joins or creates the claim, and waits for it. Returns `None` if another command has just created it.
    async fn wait(
        &self,
        claims: &Claims,
        request: &ValidatedRequest,
    ) -> Result<Option<(ClaimAt, Origin)>, CliError> {
        if let Some(claim) = join::find(claims, request).await? {
            let at = claim.at();
            join::wait(self.backend, claims, request, claim).await?;
            return Ok(Some((at, Origin::Joined)));
        }

        let (name, origin) = match request.id.as_deref() {
            Some(id) => (id.to_owned(), Origin::Created),
            None => (random_name(), Origin::Private),
        };
        match self.backend.request(request).await?.hold(&name).await {
            Ok(claim) => Ok(Some((claim, origin))),
            Err(TryAcquireError::Acquire(AcquireError::IdConflict { .. })) => Ok(None),
            Err(error) => Err(to_cli_error(&claims.server, request, error).await),
        }
    }

    /// Releases a granted claim after a failure, and returns `error`. If the claim may remain, the
    /// message includes the command that releases it.
    pub(super) async fn cancel(&self, error: CliError, signals: &mut Signals) -> CliError {
        let (Some(claims), Some((claim, origin))) = (self.claims.get(), self.confirming.take())
        else {
            return error;
        };
        // The hold remains, so only the message of an interruption needs a correction.
        if origin == Origin::Joined && !matches!(error, CliError::Killed { .. }) {
            return error;
        }

        let releasing = tokio::time::timeout(RELEASE_TIMEOUT, release(claims, &claim, origin));
        if let Some(Ok(true)) = signals.unless_interrupted(releasing).await {
            return error;
        }

        let remedy = format!(
            "claim/{} may still be held; run `{}`",
            claim.name,
            changes::release_claim(&claim.name, claims.namespace()),
        );
        match error {
            CliError::Killed { signal, .. } => CliError::Killed {
                signal,
                message: format!("interrupted: {remedy}"),
            },
            error => with_exit_code(error.code(), format!("{error}. The {remedy}")),
        }
    }
}

/// Releases the claim, unless another command may have reported it as held. Returns `false` if it may remain.
async fn release(claims: &Claims, claim: &ClaimAt, origin: Origin) -> bool {
    let last_renewal = match origin {
        Origin::Private => None,
        Origin::Created => Some(0),
        Origin::Joined => return false,
    };
    let released = claims
        .retry(|| claims.store.release(claim, last_renewal))
        .await;
    matches!(released, Ok(_) | Err(StoreError::NotFound(_)))
}

/// Returns a name such as `hold-7xk2p`. A name derived from the user would let two pipelines of one
/// ServiceAccount share a lock.
fn random_name() -> String {
    let alphabet: Vec<char> = NAME_ALPHABET.chars().collect();
    let suffix = (0..NAME_SUFFIX_LENGTH).filter_map(|_| fastrand::choice(&alphabet));
    format!("hold-{}", suffix.collect::<String>())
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
