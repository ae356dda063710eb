//! `sluice hold`: holds slots and locks until a fixed time, without a running process.
//!
//! A hold is a claim with `spec.renew.until`.
//!
//! - [`waiter`]: waits for a grant through the SDK, confirms it, and cancels it on failure.
//! - [`join`]: waits for the claim of another command with the same `--id`.
//! - [`end_time`]: sets or extends the end time of a granted hold.
//! - [`claims`]: API requests with retries, and the server's time.
//! - [`receipt`]: the output.
//!
//! Tested against a real control plane in `tests/it/cli/hold`.

mod claims;
mod end_time;
mod join;
mod receipt;
mod waiter;

use std::time::Duration;

use jiff::Timestamp;

use crate::api::claim::{MAX_HOLD_SECONDS, MAX_HOLDER_LENGTH};
use crate::api::duration::parse_duration;
use crate::cli::acquire::acquisition::backend::Backend;
use crate::cli::acquire::acquisition::keys::OnDemandNames;
use crate::cli::acquire::acquisition::keys::{LockOptions, Subcommand};
use crate::cli::acquire::acquisition::request_args::{
    self, AcquireOptions, CommonOptions, RequestArgs, ValidatedRequest,
};
use crate::cli::acquire::acquisition::{export, progress, warnings};
use crate::cli::acquire::process::signals::Signals;
use crate::cli::args::ObjectName;
use crate::cli::args::moment::{self, InvalidMoment, Moment, Occurrence};
use crate::cli::error::CliError;
use crate::cli::exit;
use crate::cli::output::Output;
use crate::cli::output::format::timestamp;
use crate::cli::query::model::request;
use crate::ledger::HolderKind;
use claims::Claims;
use end_time::EndTime;
pub(crate) use receipt::HoldOutput;
use waiter::Waiter;

/// Arguments of `sluice hold`.
#[derive(Debug, clap::Args)]
#[command(after_help = format!("\
Examples:
  sluice hold staging --for 4h --reason demo
  sluice hold --lock production --until 18:00
  # Extend a hold to six hours from now
  sluice hold claim/hold-7xk2p --for 6h
  # Choose the name of the claim
  sluice hold lock/production --for 1h --id \"ci-$PIPELINE\"
  # Extend that hold, and print its variables
  sluice hold \"claim/ci-$PIPELINE\" --for 1h --export

The command waits in the queue, prints the claim and its end time, and exits. The slots stay held
until then, or until you run `sluice release claim/NAME`. Nothing is stopped when a hold ends.

claim/NAME never shortens a hold and never acquires the slots again: if the hold has ended, the exit
code is 122.

{}", exit::HELP_WITHOUT_COMMAND))]
pub(crate) struct Arguments {
    /// Limits and locks to hold, such as staging, gpu=2,lock/production or lock/schema:shared, or
    /// the hold to extend.
    #[arg(value_name = "KEY[=N],…|claim/NAME")]
    keys: String,
    /// Time from the grant, or from now, until the hold ends, such as 4h. At most 24h, or the lease
    /// duration of a limit that has one.
    #[arg(long = "for", value_name = "TIME", value_parser = parse_hold_time, required_unless_present = "until")]
    duration: Option<Duration>,
    /// End of the hold, such as 18:00, "2026-12-24 18:00" or an RFC 3339 time, within the same
    /// maximum as --for. The command waits no longer than that.
    #[arg(long, value_name = "TIME", value_parser = parse_end, conflicts_with = "duration")]
    until: Option<Moment>,
    /// Print shell commands that export the same variables as `sluice acquire --export`, and
    /// SLUICE_HOLD_OWNER, which stops child scripts from releasing the inherited claim. On failure,
    /// print a command that fails with the same exit code.
    #[arg(long, conflicts_with = "format")]
    export: bool,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    new: NewHoldArgs,
    #[command(flatten)]
    options: CommonOptions,
}

/// Options that apply only to a new hold.
#[derive(Debug, Default, PartialEq, clap::Args)]
#[command(next_help_heading = "Request")]
struct NewHoldArgs {
    /// Purpose of the hold, displayed by `sluice holders`. Defaults to the host name.
    #[arg(long, value_name = "TEXT", value_parser = parse_reason)]
    reason: Option<String>,
    /// Name of the claim. Repeating the command with the same name resumes the wait or extends the
    /// hold, and queues again if the hold has ended. Defaults to a random name.
    #[arg(long, value_name = "NAME")]
    id: Option<ObjectName>,
    /// Treat every KEY as a lock, as if it started with lock/.
    #[arg(long)]
    lock: bool,
    /// Accepted only to explain it, because clap would suggest `--namespace`.
    #[arg(long, hide = true)]
    name: Option<String>,
    /// Maximum time to wait, such as 90s or 1h30m. Use 0 to try once. If omitted, wait
    /// indefinitely.
    #[arg(long, value_name = "TIME")]
    timeout: Option<String>,
    /// Worker whose slots to use, for limits with perWorker. Defaults to SLUICE_WORKER, WORKER_ID or
    /// the pod's mounted label sluice.dev/worker.
    #[arg(long, value_name = "NAME")]
    worker: Option<String>,
    /// Queue priority; higher values go first. Values above 0 must be allowed by an administrator.
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    priority: Option<i32>,
    /// Name of a group in which only the newest request waits. An older command that is still
    /// waiting exits with code 121.
    #[arg(long, value_name = "NAME")]
    only_latest: Option<String>,
    #[command(flatten)]
    locks: LockOptions,
}

fn parse_hold_time(text: &str) -> Result<Duration, String> {
    let duration = parse_duration(text).map_err(|reason| reason.to_string())?;
    if duration.subsec_nanos() != 0 {
        return Err("expected whole seconds".to_owned());
    }
    if duration.as_secs() > u64::from(MAX_HOLD_SECONDS.unsigned_abs()) {
        let hours = MAX_HOLD_SECONDS / 3_600;
        return Err(format!(
            "a hold lasts at most {hours}h from now; extend it later with `sluice hold claim/NAME`"
        ));
    }
    Ok(duration)
}

/// Parses `--until`. The general message would suggest an age, which is in the past.
fn parse_end(text: &str) -> Result<Moment, String> {
    text.parse().map_err(|_: InvalidMoment| {
        "expected a local time such as 18:00 or \"2026-12-24 18:00\", or an RFC 3339 time such as \
         2026-12-24T18:00:00Z; for a duration, use --for"
            .to_owned()
    })
}

fn parse_reason(text: &str) -> Result<String, String> {
    if text.trim().is_empty() || text.chars().count() > MAX_HOLDER_LENGTH {
        return Err(format!("expected 1 to {MAX_HOLDER_LENGTH} characters"));
    }
    Ok(text.to_owned())
}

pub(crate) async fn run(arguments: Arguments) -> Result<u8, CliError> {
    let result = match arguments.claim_name() {
        Ok(Some(name)) => extend(&arguments, &name).await,
        Ok(None) => acquire(&arguments).await,
        Err(error) => Err(error),
    };
    let result = result.map_err(|error| error.unless_quiet(arguments.options.quiet));
    export::fail_in_shell(arguments.export, result.map(|()| 0))
}

impl Arguments {
    /// Returns the name of the hold to extend, if the positional argument is a claim.
    fn claim_name(&self) -> Result<Option<ObjectName>, CliError> {
        let Some((kind, name)) = self.keys.split_once('/') else {
            return Ok(None);
        };
        if request::parse_name(&format!("{kind}/name")).and_then(|(kind, _)| kind)
            != Some(HolderKind::Claim)
        {
            return Ok(None);
        }

        let name: ObjectName = name
            .parse()
            .map_err(|reason| CliError::Usage(format!("invalid claim name {name:?}: {reason}")))?;
        if self.new != NewHoldArgs::default() {
            return Err(CliError::Usage(format!(
                "cannot extend claim/{}: --reason, --id, --timeout, --worker, --priority, \
                 --only-latest, --lock, --create and --shared apply only to a new hold; remove \
                 them",
                &*name
            )));
        }
        Ok(Some(name))
    }

    fn end_time(&self) -> Result<EndTime, CliError> {
        let Some(until) = &self.until else {
            return Ok(EndTime::After(self.duration.unwrap_or_default()));
        };

        let now = Timestamp::now();
        let at = until.resolve(&moment::local_zone()?, now, Occurrence::Next)?;
        let seconds = timestamp(at).duration_since(now).as_secs();
        if (1..=i64::from(MAX_HOLD_SECONDS)).contains(&seconds) {
            Ok(EndTime::At(at))
        } else {
            Err(CliError::Usage(format!(
                "--until: expected a time within the next {}h",
                MAX_HOLD_SECONDS / 3_600
            )))
        }
    }

    fn request(&self) -> Result<ValidatedRequest, CliError> {
        if self.new.name.is_some() {
            let message = "--name: a hold gets any free slot name and cannot choose one; to name the claim, use --id";
            return Err(CliError::Usage(message.to_owned()));
        }

        let options = AcquireOptions {
            timeout: self.new.timeout.clone(),
            worker: self.new.worker.clone(),
            priority: self.new.priority,
            holder: self.new.reason.clone(),
            only_latest: self.new.only_latest.clone(),
            locks: self.new.locks,
            ..AcquireOptions::default()
        };

        let request =
            RequestArgs::positional(Subcommand::Hold, &self.keys, self.new.lock, options)?;
        Ok(ValidatedRequest {
            id: self.new.id.clone(),
            ..request.validate(&request_args::default_holder("sluice hold"))?
        })
    }
}

async fn extend(arguments: &Arguments, name: &str) -> Result<(), CliError> {
    let end = arguments.end_time()?;
    let claims = Claims::open(&arguments.options.scope, Default::default()).await?;
    let hold = end_time::extend(&claims, name, None, end).await?;
    receipt::print(arguments, claims.namespace(), &hold, &OnDemandNames::new())
}

async fn acquire(arguments: &Arguments) -> Result<(), CliError> {
    let mut request = arguments.request()?;
    let end = arguments.end_time()?;
    if let EndTime::At(_) = end {
        request.timeout = Some(
            request
                .timeout
                .unwrap_or(Duration::MAX)
                .min(end.remaining()),
        );
    }
    let scope = &arguments.options.scope;
    let quiet = arguments.options.quiet;

    let mut signals = Signals::listen()?;
    let backend = Backend::open(scope, None, warnings::print).await?;
    let waiter = Waiter::new(&backend, scope);

    let holding = async {
        let hold = waiter.acquire(&request, end).await?;
        let is_changed = |reason: &&String| **reason != hold.claim.spec.holder;
        if arguments.new.reason.as_ref().filter(is_changed).is_some() {
            warnings::print("--reason has no effect, because the hold already exists");
        }
        Ok(hold)
    };
    let hold = progress::with_progress(holding, &backend, &request, &mut signals, quiet).await;

    let result = hold
        .and_then(|hold| receipt::print(arguments, backend.namespace(), &hold, &request.on_demand));
    let result = match result {
        Ok(()) => Ok(()),
        Err(error) => Err(waiter.cancel(error, &mut signals).await),
    };
    signals.unless_interrupted(backend.close()).await;
    result
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;

    #[derive(clap::Parser)]
    struct TestCli {
        #[command(flatten)]
        arguments: Arguments,
    }

    /// Returns the claim to extend or the request, or the error.
    fn parsed(line: &str) -> Result<String, String> {
        let cli = TestCli::try_parse_from(std::iter::once("hold").chain(line.split(' ')));
        let arguments = cli.map_err(|error| error.to_string())?.arguments;
        arguments.end_time().map_err(|error| error.to_string())?;
        let parsed = arguments.claim_name().and_then(|name| match name {
            Some(name) => Ok(format!("extend {}", &*name)),
            None => Ok(arguments.request()?.to_string()),
        });
        parsed.map_err(|error| error.to_string())
    }

    #[test]
    fn argument_is_a_request_or_a_claim() {
        for (line, expected) in [
            ("staging --for 24h", "staging"),
            (
                "lock/a:shared,ops/gpu=2 --for 1s",
                "ops/gpu=2, lock/a:shared",
            ),
            ("slock/a --shared --for 1h", "lock/a:shared"),
            (
                "lock/feature/ABC_12 --create --for 1h",
                "lock/feature/ABC_12",
            ),
            (
                "--lock a,lock/b:shared --until 18:00",
                "lock/a, lock/b:shared",
            ),
            ("--lock slock/a,ops/b --for 1h", "lock/a, lock/ops/b"),
            (
                "--lock lock/feature/ABC_12 --create --for 1h",
                "lock/feature/ABC_12",
            ),
            (
                "--lock feature/ABC_12 --create --for 1h",
                "lock/feature/ABC_12",
            ),
            ("claim/ci-7 --for 1h", "extend ci-7"),
            ("slotclaims.sluice.dev/ci-7 --for 1h", "extend ci-7"),
        ] {
            assert_eq!(parsed(line).as_deref(), Ok(expected), "{line}");
        }
    }

    #[test]
    fn invalid_arguments_are_explained() {
        let long_reason = format!("a --for 1h --reason {}", "x".repeat(257));
        for (line, reason) in [
            ("a", "--for <TIME>"),
            ("a --for 24h1s", "at most 24h"),
            ("a --until 2020-01-01", "within the next 24h"),
            ("a --until 2h", "within the next 24h"),
            ("a --until 6pm", "such as 18:00"),
            ("a --for 1h --until 18:00", "cannot be used with"),
            ("a --for 1h --name birch", "cannot choose one"),
            ("a --for 0s", "longer than 0s"),
            ("a --for 4", "needs a unit"),
            ("a --for 1500ms", "whole seconds"),
            ("a=0 --for 1h", "KEY: entry \"a=0\""),
            ("a --for 1h --id CI_1", "lowercase letters"),
            ("a --for 1h --id=", "is a variable unset?"),
            ("a --for 1h --reason=", "1 to 256 characters"),
            (long_reason.as_str(), "1 to 256 characters"),
            ("--lock climit/a --for 1h", "conflicts with the kind prefix"),
            ("a --for 1h --create", "applies only to locks"),
            ("a --for 1h --export -o json", "cannot be used with"),
            ("claim/ --for 1h", "is a variable unset?"),
            ("claim/a --for 1h --reason b", "only to a new hold"),
        ] {
            let error = parsed(line).unwrap_err();
            assert!(error.contains(reason), "{line}: {error}");
        }
    }
}
