//! Translates acquisition errors into an exit code and a message that suggests a flag or command.
//!
//! The SDK determines the cause and the kind of advice; this module words it for the subcommand in
//! use. Reads the requested limits and locks to identify a missing one. Tested against a real
//! control plane in `tests/it/cli/common/getting_started.rs`.

use super::keys::{Subcommand, key};
use super::request_args::{ValidatedRequest, limit_key};
use crate::api::request::{Mention, MentionKind};
use crate::api::worker;
use crate::cli::args::{Server, kind};
use crate::cli::error::{CliError, with_exit_code};
use crate::cli::exit;
use crate::cli::query::read::controller_health::read_warnings;
use crate::cli::query::read::family;
use crate::cli::query::read::limits;
use crate::cli::query::read::missing::{self, Absence};
use crate::client::{AcquireError, Advice, TryAcquireError};
use crate::ledger::{LimitKey, LimitKind, Reason};

/// How long to check for a controller if the API server may be unreachable.
const DIAGNOSIS_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(2);

/// Converts an SDK acquisition error into a [`CliError`].
pub(crate) async fn to_cli_error(
    server: &Server,
    request: &ValidatedRequest,
    error: TryAcquireError,
) -> CliError {
    let error = match error {
        TryAcquireError::Acquire(error) => error.after_waiting(request.spent),
        full => {
            let message = match controller_warning(server, request).await {
                Some(cause) => format!("{request} was not granted: {cause}"),
                None => full.to_string(),
            };
            return with_exit_code(exit::TIMEOUT, message);
        }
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
        AcquireError::Unavailable(_) => {
            tokio::time::timeout(DIAGNOSIS_TIMEOUT, controller_warning(server, request))
                .await
                .ok()
                .flatten()
                .map(|cause| format!("{request} was not granted: {cause}"))
        }
        AcquireError::Missing { .. } => describe_missing(server, request).await,
        _ => None,
    };

    let message = message.unwrap_or_else(|| with_advice(&error, request));
    with_exit_code(exit_code(&error), message)
}

fn exit_code(error: &AcquireError) -> u8 {
    match error {
        AcquireError::Timeout { .. } => exit::TIMEOUT,
        AcquireError::Denied { reason, .. } if Reason::parse(reason) == Reason::Superseded => {
            exit::SUPERSEDED
        }
        AcquireError::Missing { .. }
        | AcquireError::Denied { .. }
        | AcquireError::IdConflict { .. }
        | AcquireError::Forbidden(_) => exit::REFUSED,
        AcquireError::Invalid(_) => exit::USAGE,
        // Unavailable, cancelled, closed, or any other error that prevents the request.
        _ => exit::FAILED,
    }
}

/// Formats the error with the change to the command line that resolves it, if there is one.
fn with_advice(error: &AcquireError, request: &ValidatedRequest) -> String {
    let advice = match error.advice() {
        Some(Advice::NameWorker) => {
            let advice = match &request.worker_from_environment {
                // The variable applies only to a limit that was read, and found to be per worker.
                Some(worker) => format!("add --worker {worker}"),
                None => "add --worker NAME, or set SLUICE_WORKER to a valid label value".to_owned(),
            };
            return format!("{request}: this is a per-worker limit; {advice}");
        }
        Some(Advice::CreateOrIgnore) => {
            let has_lock = request
                .mentions
                .iter()
                .any(|mention| mention.kind() == MentionKind::Lock);
            return format!(
                "{}; correct the name, or create it with `sluice create`{}",
                error.problem(),
                options_if_missing(has_lock, request.subcommand)
            );
        }
        Some(Advice::HoldSlots) => {
            "to hold its slots while a command runs, use `sluice run --slots`"
        }
        Some(Advice::UnbindPod) => "omit --pod",
        Some(Advice::RequestAsLimit) => "request it as a limit",
        Some(Advice::RequestAsLock) => "request it as a lock",
        _ => return error.to_string(),
    };
    format!("{}; {advice}", error.problem())
}

/// Returns a warning if no controller is serving this request, in which case nothing can be
/// granted.
pub(super) async fn controller_warning(
    server: &Server,
    request: &ValidatedRequest,
) -> Option<String> {
    let namespaces = request
        .mentions
        .iter()
        .filter_map(|mention| mention.namespace.as_deref())
        .chain([server.namespace.as_str()]);
    read_warnings(server, namespaces).await.into_iter().next()
}

/// Returns the options for a name that exists in no namespace.
fn options_if_missing(is_lock: bool, subcommand: Subcommand) -> String {
    let mut options = String::new();
    if is_lock {
        options.push_str("; to create the lock on demand, add --create");
    }
    if subcommand != Subcommand::Hold {
        options.push_str("; to run without it, use --if-missing ignore");
    }
    options
}

/// Returns a message that names the missing limit or lock and suggests a fix. Returns `None` if the
/// controller's message is the better one, because only the controller can search all namespaces.
async fn describe_missing(server: &Server, request: &ValidatedRequest) -> Option<String> {
    for mention in &request.mentions {
        let target = limit_key(mention, &server.namespace);
        if !matches!(limits::find(server, &target).await, Ok(None)) {
            continue;
        }
        // The controller creates a worker's limit on demand.
        if matches!(family::family(server, &target, None).await, Ok(Some(_))) {
            continue;
        }

        if let Some(advice) = misread_as(server, mention, &target, request.subcommand).await {
            return Some(format!("{target} does not exist, but {advice}"));
        }

        let (absence, error) = missing::explain(server, &target).await;
        return match absence {
            Absence::Mistaken => Some(error.to_string()),
            Absence::Everywhere => {
                let is_lock = target.kind == LimitKind::Lock;
                let options = options_if_missing(is_lock, request.subcommand);
                Some(format!("{error}{options}"))
            }
            Absence::Unsearched => None,
        };
    }
    None
}

/// Suggests how to request an existing object that the user probably meant: one of the other kind,
/// or one whose kind prefix was parsed as a namespace.
async fn misread_as(
    server: &Server,
    mention: &Mention,
    target: &LimitKey,
    subcommand: Subcommand,
) -> Option<String> {
    let (mention, meant) = match mention.namespace.as_deref().and_then(kind::parse) {
        Some(kind) if limits::namespace_is_missing(server, target.namespace.as_str()).await => {
            let mention = Mention {
                namespace: None,
                ..mention.clone()
            };
            let own = server.namespace.as_str().into();
            (mention, LimitKey::new(kind, own, target.name.clone()))
        }
        _ => (mention.clone(), target.other_kind()),
    };
    limits::find(server, &meant).await.ok()??;

    let key = worker::label(&key(&mention)).into_owned();
    let form = match (meant.kind, subcommand) {
        (LimitKind::Limit, Subcommand::Run) => format!("--slots {key}"),
        (LimitKind::Limit, Subcommand::Lock) => format!("`sluice run --slots {key}`"),
        (LimitKind::Limit, Subcommand::Hold | Subcommand::RateLimit) => key,
        (LimitKind::Lock, Subcommand::Run) => format!("--lock {key}"),
        (LimitKind::Lock, Subcommand::Hold) => format!("lock/{key}"),
        (LimitKind::Lock, Subcommand::Lock | Subcommand::RateLimit) => {
            format!("`sluice lock {key}`")
        }
    };
    let kind = meant.kind.word();
    Some(format!("a {kind} with that name does; use {form}"))
}
