//! The claim of a new hold, and the conditions under which `--id` continues an existing claim.

use std::time::Duration;

use super::end_time;
use crate::api::claim::{ClaimLock, ClaimSlots, MAX_HOLD_SECONDS, Renewal, SlotClaimSpec};
use crate::api::request::Amount;
use crate::api::status::LockMode;
use crate::cli::acquire::acquisition::keys::key;
use crate::cli::acquire::acquisition::request_args::ValidatedRequest;
use crate::cli::command_line::CommandLine;
use crate::cli::error::{CliError, with_exit_code};
use crate::cli::exit;
use crate::client::convert::claim_mentions;
use crate::client::store::ClaimVersion;
use crate::ledger::Micros;
use crate::ledger::bounds::SHORT_TIMEOUT_MAX;

/// The characters that Kubernetes uses in generated names.
const NAME_ALPHABET: &str = "bcdfghjklmnpqrstvwxz2456789";
/// The length of the random part of a name.
const NAME_SUFFIX_LENGTH: usize = 5;

/// Returns a name such as `hold-7xk2p`. A name derived from the user would let two pipelines of one
/// ServiceAccount share a lock.
pub(super) fn random_name() -> String {
    let alphabet: Vec<char> = NAME_ALPHABET.chars().collect();
    let suffix = (0..NAME_SUFFIX_LENGTH).filter_map(|_| fastrand::choice(&alphabet));
    format!("hold-{}", suffix.collect::<String>())
}

/// Returns the request's timeout if it is so short that only the controller's report may end the wait.
fn short_timeout(request: &ValidatedRequest) -> Option<Duration> {
    let short = Duration::from_millis(SHORT_TIMEOUT_MAX.0);
    request.timeout.filter(|timeout| *timeout < short)
}

/// Builds the spec of a hold that ends at `now`.
pub(super) fn spec(
    request: &ValidatedRequest,
    user: String,
    session: String,
    now: Micros,
) -> SlotClaimSpec {
    let mut spec = SlotClaimSpec {
        holder: request.holder.clone(),
        priority: request.priority,
        // A long timeout applies to this command only, because a later one may resume the wait.
        timeout_seconds: short_timeout(request).map(|timeout| timeout.as_secs_f64().ceil() as i32),
        lease_duration_seconds: Some(MAX_HOLD_SECONDS),
        only_latest: request.only_latest.clone(),
        user,
        session,
        renew: Renewal {
            until: Some(end_time::after(now, Duration::ZERO).to_string()),
            ..Renewal::default()
        },
        ..SlotClaimSpec::default()
    };

    for mention in &request.mentions {
        let lock = |mode| ClaimLock {
            lock: key(mention),
            mode,
        };
        match mention.amount {
            Amount::Slots(slots) | Amount::Rate(slots) => spec.slots.push(ClaimSlots {
                limit: key(mention),
                slots: i32::try_from(slots).unwrap_or(i32::MAX),
                worker: None,
                min_slots: None,
            }),
            Amount::Shared => spec.locks.push(lock(LockMode::Shared)),
            Amount::Exclusive => spec.locks.push(lock(LockMode::Exclusive)),
        }
    }
    spec
}

/// Fails unless `existing` is a hold of the same user for the same slots and locks as `new`.
pub(super) fn ensure_same_hold(
    existing: &ClaimVersion,
    new: &SlotClaimSpec,
    namespace: &str,
) -> Result<(), CliError> {
    let requested = |spec| {
        let mentions = claim_mentions(spec, &namespace.into()).ok()?;
        let mut entries: Vec<_> = mentions
            .iter()
            .map(|mention| (mention.limit.clone(), mention.amount))
            .collect();
        entries.sort_by(|a, b| a.0.cmp(&b.0));
        Some(entries)
    };

    let old = &existing.spec;
    let difference = if old.user != new.user {
        format!("belongs to {:?}, and you are {:?}", old.user, new.user)
    } else if !old.is_hold() {
        "is not a hold".to_owned()
    } else if requested(old) != requested(new) {
        "requests other slots or locks".to_owned()
    } else {
        return Ok(());
    };

    let name = &existing.name;
    Err(with_exit_code(
        exit::REFUSED,
        format!(
            "claim/{name} already exists and {difference}; use another --id, or inspect it with `{}`",
            CommandLine::sluice("why")
                .arg(format_args!("claim/{name}"))
                .namespace(namespace)
        ),
    ))
}
