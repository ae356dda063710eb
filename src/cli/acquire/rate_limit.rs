//! `sluice rate-limit`: consumes slots from a rate limit. Nothing is held afterwards.

use crate::api::request::{Amount, MAX_WEIGHT, MentionKind};
use crate::cli::acquire::acquisition::backend::Backend;
use crate::cli::acquire::acquisition::keys::Subcommand;
use crate::cli::acquire::acquisition::outage::IfUnavailable;
use crate::cli::acquire::acquisition::request_args::{
    AcquireOptions, RequestArgs, ValidatedRequest,
};
use crate::cli::acquire::acquisition::{progress, request_args, warnings};
use crate::cli::acquire::process::signals::Signals;
use crate::cli::args::Scope;
use crate::cli::error::CliError;
use crate::cli::exit;

/// Arguments of `sluice rate-limit`.
#[derive(Debug, clap::Args)]
#[command(after_help = format!("\
Examples:
  sluice rate-limit api && curl https://api.example.com/
  sluice rate-limit api=5 --timeout 30s
  sluice rate-limit calls,tokens=1200
  while sluice rate-limit mails --timeout 0; do ./send-one.sh; done

The limit must have spec.decay (`sluice create api --slots 10 --decay 2/1s`), or the request is
rejected.

{}", exit::HELP_WITHOUT_COMMAND))]
pub(crate) struct Arguments {
    /// Rate limits and the slots to consume from each, such as api or calls,tokens=1200.
    #[arg(value_name = "KEY[=N],…")]
    keys: String,
    /// Number of slots to consume from each limit, instead of =N. Defaults to 1.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_WEIGHT)))]
    slots: Option<u32>,
    /// Maximum time to wait, such as 90s. Use 0 to try once. If omitted, wait indefinitely.
    #[arg(long, value_name = "TIME")]
    timeout: Option<String>,
    /// Worker whose slots to use, for limits with perWorker. Defaults to SLUICE_WORKER, WORKER_ID or
    /// the pod's mounted label sluice.dev/worker.
    #[arg(long, value_name = "NAME")]
    worker: Option<String>,
    /// Queue priority; higher values go first. Values above 0 must be allowed by an administrator.
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    priority: Option<i32>,
    /// Action to take if the limit does not exist.
    #[arg(long, value_enum, value_name = "WHAT", default_value_t)]
    if_missing: request_args::IfMissing,
    /// Action to take if the API server or the controller does not respond.
    #[arg(long, value_enum, value_name = "WHAT", default_value_t)]
    if_unavailable: IfUnavailable,
    /// Do not print progress, or an error if the slots are not granted in time; check the exit code
    /// instead.
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    scope: Scope,
}

pub(crate) async fn run(arguments: Arguments) -> Result<u8, CliError> {
    let mut signals = Signals::listen()?;
    let request = validate(&arguments)?;
    let backend = Backend::open(&arguments.scope, None, warnings::print).await?;

    let acquiring = backend.take(&request);
    let quiet = arguments.quiet;
    let result = progress::with_progress(acquiring, &backend, &request, &mut signals, quiet).await;
    signals.unless_interrupted(backend.close()).await;
    result
        .map(|()| 0)
        .map_err(|error| error.unless_quiet(quiet))
}

fn validate(arguments: &Arguments) -> Result<ValidatedRequest, CliError> {
    let options = AcquireOptions {
        timeout: arguments.timeout.clone(),
        worker: arguments.worker.clone(),
        priority: arguments.priority,
        if_missing: arguments.if_missing,
        ..AcquireOptions::default()
    };
    let request = RequestArgs::positional(Subcommand::RateLimit, &arguments.keys, false, options)?;
    let mut request = request.validate(&request_args::default_holder("sluice rate-limit"))?;
    request.outage.if_unavailable = arguments.if_unavailable;

    if let Some(lock) = request
        .mentions
        .iter()
        .find(|mention| mention.kind() == MentionKind::Lock)
    {
        let message = format!("{} is a lock; only limits can have a rate", lock.key);
        return Err(CliError::Usage(message));
    }

    if let Some(slots) = arguments.slots {
        if arguments.keys.contains('=') {
            let message = "--slots conflicts with =N after a key; use only one of them";
            return Err(CliError::Usage(message.to_owned()));
        }
        for mention in &mut request.mentions {
            mention.amount = Amount::Slots(slots);
        }
    }
    Ok(request)
}
