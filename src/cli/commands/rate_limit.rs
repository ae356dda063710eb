//! `sluice rate-limit`: consumes slots from a rate limit. Nothing is held afterwards.

use crate::api::key::Key;
use crate::api::request::{Amount, MAX_WEIGHT, Mention};
use crate::cli::args::{Scope, TargetArgs};
use crate::cli::commands::run::backend::Backend;
use crate::cli::commands::run::request_args::ValidatedRequest;
use crate::cli::commands::run::signals::Signals;
use crate::cli::commands::run::{progress, request_args, warnings};
use crate::cli::error::CliError;
use crate::cli::exit;
use crate::ledger::LimitKind;

/// Arguments of `sluice rate-limit`.
#[derive(Debug, clap::Args)]
#[command(after_help = format!("\
Examples:
  sluice rate-limit api && curl https://api.example.com/
  sluice rate-limit api --slots 5 --timeout 30s
  while sluice rate-limit mails --timeout 0; do ./send-one.sh; done

The limit must have spec.decay (`sluice create api --slots 10 --decay 2/1s`), or the request is
rejected.

{}", exit::HELP_WITHOUT_COMMAND))]
pub(in crate::cli) struct Arguments {
    #[command(flatten)]
    named: TargetArgs,
    /// Number of slots to consume.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_WEIGHT)))]
    slots: u32,
    /// Maximum time to wait, such as 90s. Use 0 to try once. If omitted, wait indefinitely.
    #[arg(long, value_name = "TIME")]
    timeout: Option<String>,
    /// Worker whose slots to use, for limits with perWorker.
    #[arg(long, value_name = "NAME")]
    worker: Option<String>,
    /// Queue priority; higher values go first. Values above 0 must be allowed by the operator.
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    priority: Option<i32>,
    /// Action to take if the limit does not exist.
    #[arg(long, value_enum, value_name = "WHAT", default_value_t)]
    if_missing: request_args::IfMissing,
    /// Do not print progress, or an error if the slots are not granted in time; check the exit code
    /// instead.
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    scope: Scope,
}

pub(in crate::cli) async fn run(arguments: Arguments) -> Result<u8, CliError> {
    let mut signals = Signals::listen()?;
    // Validate the key before contacting the server.
    arguments.named.target("")?;
    let backend = Backend::open(&arguments.scope, None, warnings::print).await?;
    let target = arguments.named.target(backend.namespace())?;
    if target.kind == LimitKind::Lock {
        let message = format!("{target} is a lock; only limits can have a rate");
        return Err(CliError::Usage(message));
    }
    let key = Key::from_object_name(target.name.as_str());
    let is_own = target.namespace.as_str() == backend.namespace();
    let request = ValidatedRequest {
        mentions: vec![Mention {
            namespace: (!is_own).then(|| target.namespace.to_string()),
            key: key.map_err(|message| CliError::Usage(message.to_string()))?,
            amount: Amount::Slots(arguments.slots),
        }],
        timeout: request_args::timeout(arguments.timeout.as_deref())?,
        lease: None,
        worker: arguments.worker,
        priority: arguments.priority,
        holder: request_args::default_holder("sluice rate-limit"),
        if_missing: arguments.if_missing.into(),
        only_latest: None,
        warnings: Vec::new(),
    };
    let (acquiring, quiet) = (backend.take(&request), arguments.quiet);
    let result = progress::with_progress(acquiring, &backend, &request, &mut signals, quiet).await;
    backend.close().await;
    result
        .map(|()| 0)
        .map_err(|error| error.unless_quiet(quiet))
}
