//! Sets or extends the end time of a granted hold, by compare-and-swap on `spec.renew.seq`.
//!
//! The controller's revocation tests the same number, so an acknowledged write proves that the
//! slots were held without interruption. The end time never moves backwards.

use std::time::Duration;

use jiff::Timestamp;

use super::claims::{Claims, failed};
use crate::api::ClaimPhase;
use crate::cli::error::{CliError, with_exit_code};
use crate::cli::exit;
use crate::client::convert;
use crate::client::store::{ClaimVersion, StoreError};
use crate::ledger::Micros;

/// Maximum number of writes that may lose to concurrent extensions.
const ATTEMPTS_MAX: usize = 100;

/// A hold whose end time the API server has acknowledged.
pub(super) struct Hold {
    pub(super) claim: ClaimVersion,
    pub(super) until: Micros,
    /// The server's time when the end time was computed.
    pub(super) now: Micros,
}

/// The requested end of a hold.
#[derive(Clone, Copy, Debug)]
pub(super) enum EndTime {
    /// A time after the grant or the extension.
    After(Duration),
    At(Micros),
}

impl EndTime {
    /// Returns how long a hold lasts that is granted or extended at `now`.
    fn duration(self, now: Micros) -> Duration {
        match self {
            Self::After(duration) => duration,
            Self::At(at) => Duration::from_micros(at.0.saturating_sub(now.0)),
        }
    }

    /// Like [`Self::duration`], by the local clock, which the user chose the time by.
    pub(super) fn remaining(self) -> Duration {
        self.duration(convert::micros(Timestamp::now()).unwrap_or_default())
    }

    fn timestamp(self, now: Micros) -> Timestamp {
        match self {
            Self::After(duration) => after(now, duration),
            Self::At(at) => after(at, Duration::ZERO),
        }
    }
}

/// Makes the hold `name` last at least until `end`. If `uid` is set, a claim with another UID
/// counts as ended.
pub(super) async fn extend(
    claims: &Claims,
    name: &str,
    uid: Option<&str>,
    end: EndTime,
) -> Result<Hold, CliError> {
    let what = format!("failed to set the end time of claim/{name}");
    let mut uid = uid.map(str::to_owned);
    let mut rejected: Option<(i64, StoreError)> = None;

    for _ in 0..ATTEMPTS_MAX {
        let claim = claims
            .get(name)
            .await?
            .filter(|claim| claim.uid == *uid.get_or_insert_with(|| claim.uid.clone()))
            .ok_or_else(|| not_found(claims, name))?;
        let now = claims.now().await?;
        check(&claim, end.duration(now))?;

        let seq = claim.spec.renew.seq;
        // If nothing has changed, the rejection was not caused by a concurrent write.
        if let Some((_, error)) = rejected.take().filter(|(last, _)| *last == seq) {
            return Err(failed(&what, error));
        }

        let until = end
            .timestamp(now)
            .max(claim.spec.hold_until().unwrap_or_default());
        let at = claim.at();
        match claims
            .retry(|| claims.store.renew_until(&at, seq, until))
            .await
        {
            Ok(claim) => {
                let until = convert::micros(until).unwrap_or_default();
                return Ok(Hold { claim, until, now });
            }
            Err(error @ (StoreError::Refused(_) | StoreError::NotFound(_))) => {
                rejected = Some((seq, error));
            }
            Err(error @ StoreError::Forbidden(_)) => {
                return Err(other_user(claims, &claim)
                    .await
                    .unwrap_or_else(|| failed(&what, error)));
            }
            Err(error) => return Err(failed(&what, error)),
        }
    }

    let message = format!("{what}: another client keeps renewing it; run the command again");
    Err(with_exit_code(exit::FAILED, message))
}

/// Returns the time `duration` after `now`, rounded to the nearest second.
fn after(now: Micros, duration: Duration) -> Timestamp {
    let seconds = now.0.saturating_add(500_000) / 1_000_000 + duration.as_secs();
    let seconds = i64::try_from(seconds).unwrap_or(i64::MAX);
    Timestamp::from_second(seconds).unwrap_or(Timestamp::MAX)
}

/// Fails unless `claim` is a granted hold that can last for `duration`.
fn check(claim: &ClaimVersion, duration: Duration) -> Result<(), CliError> {
    let name = &claim.name;
    let status = &claim.status;
    let lease = status.lease_duration_seconds.unwrap_or(0).unsigned_abs();
    let (code, problem) = if claim.is_ending() {
        let cause = match status.phase {
            _ if claim.spec.release => "it was released",
            _ if claim.deleting => "it was deleted",
            _ => &status.message,
        };
        let problem = format!(
            "has ended ({cause}), and others may have used its slots since; start a new hold"
        );
        (exit::LOST, problem)
    } else if claim.spec.is_hold() && status.phase == ClaimPhase::Pending {
        let problem = format!(
            "is still waiting; to wait for it, repeat the original command with --id {name}"
        );
        (exit::REFUSED, problem)
    } else if !claim.spec.is_hold() {
        let problem = "is not a hold, so only its own process can renew it";
        (exit::REFUSED, problem.to_owned())
    } else if duration.is_zero() {
        let problem = "was not granted before the time of --until";
        (exit::TIMEOUT, problem.to_owned())
    } else if duration.as_secs() > u64::from(lease) {
        return Err(too_long(
            &format!("a limit or lock of claim/{name}"),
            lease.into(),
        ));
    } else {
        return Ok(());
    };
    Err(with_exit_code(code, format!("claim/{name} {problem}")))
}

/// Returns the error for a hold that exceeds the lease duration that `limit` allows.
pub(super) fn too_long(limit: &str, seconds: u64) -> CliError {
    with_exit_code(
        exit::REFUSED,
        format!(
            "the hold is too long: {limit} allows at most {seconds} s at a time \
             (spec.leaseDurationSeconds); use --for {seconds}s, and extend the hold before it \
             ends"
        ),
    )
}

fn not_found(claims: &Claims, name: &str) -> CliError {
    with_exit_code(
        exit::LOST,
        format!(
            "claim/{name} does not exist in namespace {}: the hold has ended or was released, \
             or the name is wrong; start a new hold",
            claims.namespace()
        ),
    )
}

/// Returns an error that names the claim's owner, if that is not the current user.
async fn other_user(claims: &Claims, claim: &ClaimVersion) -> Option<CliError> {
    let owner = &claim.spec.user;
    let user = claims.user().await.ok()?;
    (*owner != user).then(|| {
        with_exit_code(
            exit::REFUSED,
            format!(
                "cannot extend claim/{}: it belongs to {owner:?}, and you are {user:?}; log in \
                 as that user. If each login or CI job has a new user name, use a \
                 ServiceAccount token, or on EKS a fixed role_session_name",
                claim.name
            ),
        )
    })
}
