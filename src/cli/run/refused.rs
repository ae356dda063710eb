//! Translates acquisition errors into an exit code and a message that suggests a flag or command.
//!
//! Reads the requested limits and locks to identify a missing one. Tested against a real control
//! plane in `tests/it/cli/first_hour.rs`.

use super::ask::Ask;
use super::backend::named;
use crate::cli::error::{CliError, ended};
use crate::cli::exit;
use crate::cli::look::{Server, limits};
use crate::client::{AcquireError, TryAcquireError};
use crate::ledger::{LimitKind, Reason};

/// Converts an SDK acquisition error into a [`CliError`].
pub(super) async fn refused(server: &Server, ask: &Ask, error: TryAcquireError) -> CliError {
    let error = match error {
        TryAcquireError::Acquire(error) => error,
        full => {
            let message = match idle(server, ask).await {
                Some(why) => format!("{ask} was not granted: {why}"),
                None => full.to_string(),
            };
            return ended(exit::TIMEOUT, message);
        }
    };
    let reason = match &error {
        AcquireError::Denied { reason, .. } => Some(Reason::parse(reason)),
        _ => None,
    };
    let code = match &error {
        AcquireError::Timeout { .. } => exit::TIMEOUT,
        AcquireError::Denied { .. } if reason == Some(Reason::Superseded) => exit::SUPERSEDED,
        AcquireError::Missing { .. }
        | AcquireError::Denied { .. }
        | AcquireError::IdConflict { .. }
        | AcquireError::Forbidden(_) => exit::REFUSED,
        AcquireError::Invalid(_) => exit::USAGE,
        // Unavailable, cancelled, closed, or any other error that prevents the request.
        _ => exit::FAILED,
    };
    let message = match &error {
        AcquireError::Timeout { waited, .. } => idle(server, ask).await.map(|why| {
            format!(
                "{ask} was not granted within {:.1} s: {why}",
                waited.as_secs_f64()
            )
        }),
        AcquireError::Missing { .. } => missing(server, ask).await,
        AcquireError::Denied { .. } if reason == Some(Reason::WorkerUnknown) => Some(format!(
            "{ask}: this is a per-worker limit; add --worker NAME"
        )),
        AcquireError::Forbidden(_) => Some(format!(
            "{error}; ask a cluster administrator for the sluice-claimer role"
        )),
        _ => None,
    };
    ended(code, message.unwrap_or_else(|| error.to_string()))
}

/// Returns a warning if no controller is serving this request, in which case nothing can be
/// granted.
pub(super) async fn idle(server: &Server, ask: &Ask) -> Option<String> {
    let named = ask.mentions.iter();
    let named = named.filter_map(|it| it.namespace.as_deref());
    let namespaces = named.chain([server.namespace.as_str()]);
    let warnings = server.warnings(namespaces).await;
    warnings.into_iter().next()
}

/// Returns a message that names the missing limit or lock and suggests a fix.
async fn missing(server: &Server, ask: &Ask) -> Option<String> {
    for mention in &ask.mentions {
        let target = named(mention, &server.namespace);
        if !matches!(limits::find(server, &target).await, Ok(None)) {
            continue;
        }
        let other = target.other_kind();
        if matches!(limits::find(server, &other).await, Ok(Some(_))) {
            let (word, flag) = match other.kind {
                LimitKind::Limit => ("limit", "--slots"),
                LimitKind::Lock => ("lock", "--lock"),
            };
            return Some(format!(
                "{target} does not exist, but a {word} with that name does; use {flag} {}",
                other.text()
            ));
        }
        let why = limits::missing(server, &target).await;
        return Some(format!("{why}; to run without it, use --if-missing ignore"));
    }
    None
}
