//! Translates acquisition errors into an exit code and a message that suggests a flag or command.
//!
//! Reads the requested limits and locks to identify a missing one. Tested against a real control
//! plane in `tests/it/cli/first_hour.rs`.

use super::backend::limit_key;
use super::request_args::ValidatedRequest;
use crate::cli::args::Server;
use crate::cli::error::{CliError, with_exit_code};
use crate::cli::exit;
use crate::cli::query::limits;
use crate::client::{AcquireError, TryAcquireError};
use crate::ledger::{LimitKind, Reason};

/// Converts an SDK acquisition error into a [`CliError`].
pub(super) async fn to_cli_error(
    server: &Server,
    request: &ValidatedRequest,
    error: TryAcquireError,
) -> CliError {
    let error = match error {
        TryAcquireError::Acquire(error) => error,
        full => {
            let message = match controller_warning(server, request).await {
                Some(cause) => format!("{request} was not granted: {cause}"),
                None => full.to_string(),
            };
            return with_exit_code(exit::TIMEOUT, message);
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
        AcquireError::Timeout { waited, .. } => {
            controller_warning(server, request).await.map(|cause| {
                format!(
                    "{request} was not granted within {:.1} s: {cause}",
                    waited.as_secs_f64()
                )
            })
        }
        AcquireError::Missing { .. } => describe_missing(server, request).await,
        AcquireError::Denied { .. } if reason == Some(Reason::WorkerUnknown) => Some(format!(
            "{request}: this is a per-worker limit; add --worker NAME"
        )),
        AcquireError::Forbidden(_) => Some(format!(
            "{error}; ask a cluster administrator for the sluice-claimer role"
        )),
        _ => None,
    };
    with_exit_code(code, message.unwrap_or_else(|| error.to_string()))
}

/// Returns a warning if no controller is serving this request, in which case nothing can be
/// granted.
pub(super) async fn controller_warning(
    server: &Server,
    request: &ValidatedRequest,
) -> Option<String> {
    let named = request.mentions.iter();
    let named = named.filter_map(|it| it.namespace.as_deref());
    let namespaces = named.chain([server.namespace.as_str()]);
    let warnings = server.warnings(namespaces).await;
    warnings.into_iter().next()
}

/// Returns a message that names the missing limit or lock and suggests a fix.
async fn describe_missing(server: &Server, request: &ValidatedRequest) -> Option<String> {
    for mention in &request.mentions {
        let target = limit_key(mention, &server.namespace);
        if !matches!(limits::find(server, &target).await, Ok(None)) {
            continue;
        }
        let other = target.other_kind();
        if matches!(limits::find(server, &other).await, Ok(Some(_))) {
            let (kind, flag) = match other.kind {
                LimitKind::Limit => ("limit", "--slots"),
                LimitKind::Lock => ("lock", "--lock"),
            };
            return Some(format!(
                "{target} does not exist, but a {kind} with that name does; use {flag} {}",
                other.text()
            ));
        }
        let cause = limits::missing(server, &target).await;
        return Some(format!(
            "{cause}; to run without it, use --if-missing ignore"
        ));
    }
    None
}
