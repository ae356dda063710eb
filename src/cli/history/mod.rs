//! `sluice history`: shows who held a limit or lock and who gave up, from the controller's log.
//!
//! [`reader`] and [`parse`] turn bytes into records, [`log`] turns records into intervals, and
//! [`view`], [`summary`] and [`render`] select, count and print them. None of these does IO. Any line may be missing
//! from the input, so a limit is reported as not held only where [`coverage`] proves it.

use std::ffi::OsString;
use std::fs::File;
use std::io::{BufRead, BufReader, IsTerminal as _};
use std::path::Path;
use std::time::Duration;

use jiff::Timestamp;
use jiff::tz::TimeZone;

use crate::cli::args::lock_name;
use crate::cli::args::moment::{self, Moment, Occurrence};
use crate::cli::args::{Namespace, Scope};
use crate::cli::error::CliError;
use crate::cli::output::format::{Time, counted, timestamp};
use crate::cli::output::{self, Format, Output};
use crate::cli::query::read::limits;
use crate::ledger::{LimitKey, LimitKind, Micros};
use log::Log;
use reader::{Counts, ENTRY_BYTES_MAX, InputError, Reader};
use selection::Selection;
use view::{Period, View};

mod cluster;
mod coverage;
mod csv;
#[cfg(test)]
mod fixtures;
mod log;
mod parse;
#[cfg(test)]
mod parse_tests;
mod reader;
mod record;
mod render;
mod selection;
mod summary;
#[cfg(test)]
mod summary_tests;
#[cfg(test)]
mod tests;
mod usage;
mod view;

/// Size of the buffer for files and standard input, in bytes.
const BUFFER_BYTES: usize = 256 << 10;
/// Time after which a silent standard input is reported.
const STDIN_NOTICE_AFTER: Duration = Duration::from_secs(5);
/// The formats that [`parse`] and [`csv`] read.
const FORMATS: &str = "The supported formats are the controller's own text and JSON lines, also after a prefix \
    such as that of kubectl or logcli; the JSON of Docker, Fluent Bit, Vector, Loki, CloudWatch, \
    Cloud Logging, Elasticsearch, journald and OpenTelemetry; and CSV with a header that names a \
    column message, line or log";

/// Arguments of `sluice history`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without FILE, the command reads standard input. If that is a terminal or empty, it reads the
controllers' logs through the API server. Without --namespace, it shows all namespaces.

Examples:
  sluice history warehouse --at 03:00
  sluice history lock/production --since 12h
  sluice history --holder finance-export controller.log
  kubectl logs -n sluice-system -l app.kubernetes.io/name=sluice --tail=-1 | sluice history

Exit code: 0 on success, 1 if the input cannot be read or has no history, 2 for invalid arguments.")]
pub(crate) struct Arguments {
    /// Limit or lock, such as warehouse, licences/ansys or lock/production. Defaults to all.
    #[arg(value_name = "KEY")]
    key: Option<OsString>,
    /// Log files of the controllers, or - for standard input.
    #[arg(value_name = "FILE")]
    files: Vec<OsString>,
    /// Show only locks.
    #[arg(long)]
    lock: bool,
    /// Time at which to show the holders, such as 03:00, "2026-12-24 03:00", an RFC 3339 time, or
    /// an age such as 2h or 1d.
    #[arg(long, value_name = "TIME", conflicts_with_all = ["since", "until"])]
    at: Option<Moment>,
    /// Start of the period to show, in the same formats as --at.
    #[arg(long, value_name = "TIME")]
    since: Option<Moment>,
    /// End of the period to show, in the same formats as --at.
    #[arg(long, value_name = "TIME")]
    until: Option<Moment>,
    /// Part of the name, user or description of the holders to show.
    #[arg(long, value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    holder: Option<String>,
    /// Namespace of the controller's pods, whose logs are read instead of standard input. Defaults
    /// to sluice-system.
    #[arg(long, value_name = "NAME")]
    controller_namespace: Option<Namespace>,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    scope: Scope,
}

pub(crate) async fn run(mut arguments: Arguments) -> Result<(), CliError> {
    if let Some(file) = arguments.key.take_if(|key| is_file(key)) {
        arguments.files.insert(0, file);
    }
    let key = arguments.key.as_ref().map(|key| key.to_string_lossy());
    let namespace = arguments.scope.explicit_namespace();
    let selection = Selection::new(key.as_deref(), arguments.lock, namespace)?;
    let zone = moment::local_zone()?;

    let mut reader = Reader::new(Log::new(selection.clone()));
    let mut names = Vec::new();
    let mut notes = read(&arguments, &mut reader, &mut names).await?;
    let (log, counts) = reader.finish();
    notes.extend(skipped(counts));
    let Some(history) = log.finish() else {
        output::print_notes(&notes);
        return Err(no_history(counts));
    };
    notes.extend(render::rotations(&history.coverage, &zone));

    let mut resolve = |moment: &Option<Moment>| {
        let end = history.coverage.until;
        moment
            .as_ref()
            .map(|moment| resolve(moment, &zone, end, &mut notes))
            .transpose()
    };
    let since = resolve(&arguments.since)?;
    let until = resolve(&arguments.until)?;
    if since.zip(until).is_some_and(|(since, until)| since > until) {
        let message = "--since is later than --until; add a date to each";
        return Err(CliError::Usage(message.to_owned()));
    }
    let period = resolve(&arguments.at)?.map_or(Period::Range(since, until), Period::At);

    let mut view = View::new(&history, period, arguments.holder.as_deref());
    view.notes = notes;
    if let Some(name) = selection.lock_name() {
        let namespaces = history.limits.iter().map(|limit| &limit.key.namespace);
        names
            .extend(namespaces.filter_map(|namespace| lock_name::hashed(name, namespace.as_str())));
    }
    view.add_lock_names(&names);

    if arguments.output.format != Format::Table {
        let caveats = render::caveats(&view, &zone);
        view.notes.extend(caveats);
    }
    arguments.output.one(&view, || {
        output::print_notes(&view.notes);
        render::render(&view, &zone)
    })
}

/// Returns `true` if the first argument is a file rather than KEY. A plain word is always a key,
/// whatever files the current directory has.
fn is_file(argument: &OsString) -> bool {
    let path = Path::new(argument);
    let text = argument.to_string_lossy();
    text == "-"
        || text.starts_with(['/', '.'])
        || (text.contains(['/', '.']) && path.exists() && !path.is_dir())
}

/// Resolves a time, and adds a note if the user may have meant a later day.
fn resolve(
    moment: &Moment,
    zone: &TimeZone,
    input_end: Micros,
    notes: &mut Vec<String>,
) -> Result<Micros, CliError> {
    let now = Timestamp::now();
    let time = moment.resolve(zone, now, Occurrence::LastUntil(input_end))?;

    let age = now.duration_since(timestamp(time));
    if matches!(moment, Moment::TimeOfDay(_)) && age.as_hours() >= 24 {
        notes.push(format!(
            "using {}, the last such time before the input ends; add a date to select another day",
            render::full_time(Time(time), zone)
        ));
    }
    Ok(time)
}

/// Reads the files, or else standard input, or else the controllers' logs. Returns notes about logs
/// that could not be read. In the last case, adds the keys of the existing locks to `names`.
async fn read(
    arguments: &Arguments,
    reader: &mut Reader,
    names: &mut Vec<LimitKey>,
) -> Result<Vec<String>, CliError> {
    let namespace = arguments.controller_namespace.as_deref();
    let stdin = [OsString::from("-")];
    let files = match arguments.files.as_slice() {
        [] if namespace.is_none() && stdin_has_data().await => &stdin,
        [] => {
            let server = arguments.scope.open().await?;
            let client = &server.client;
            let clock = &server.clock;
            let scope = arguments.scope.explicit_namespace();
            // Without permission to list the locks, their keys are displayed.
            let locks = limits::list(client, clock, LimitKind::Lock, scope).await;
            names.extend(locks.into_iter().flatten().map(|lock| lock.key));
            return cluster::read(&server.client, namespace, reader).await;
        }
        _ if namespace.is_some() => {
            let message = "--controller-namespace cannot be used with files";
            return Err(CliError::Usage(message.to_owned()));
        }
        files => files,
    };

    for file in files {
        let (name, result) = if file == "-" {
            ("standard input".into(), read_all(std::io::stdin(), reader))
        } else {
            let opened = File::open(file).map_err(InputError::Io);
            (
                file.to_string_lossy(),
                opened.and_then(|input| read_all(input, reader)),
            )
        };
        result.map_err(|error| CliError::Unfinished(format!("failed to read {name}: {error}")))?;
    }
    Ok(Vec::new())
}

/// Waits for the first byte or the end of standard input. Under `cron` and in CI it is not a
/// terminal, but empty.
async fn stdin_has_data() -> bool {
    if std::io::stdin().is_terminal() {
        return false;
    }

    let is_empty = || {
        std::io::stdin()
            .lock()
            .fill_buf()
            .is_ok_and(<[u8]>::is_empty)
    };
    let mut probe = tokio::task::spawn_blocking(is_empty);
    let probed = match tokio::time::timeout(STDIN_NOTICE_AFTER, &mut probe).await {
        Ok(probed) => probed,
        Err(_) => {
            output::print_stderr(
                "waiting for log lines on standard input; add </dev/null to read the controllers' logs instead",
            );
            probe.await
        }
    };

    let is_empty = probed.unwrap_or(false);
    if is_empty {
        // The command before the pipe may have failed, and may have selected another cluster.
        output::print_notes(&["standard input is empty; reading the controllers' logs".to_owned()]);
    }
    !is_empty
}

fn read_all(input: impl std::io::Read, reader: &mut Reader) -> Result<(), InputError> {
    reader.read(BufReader::with_capacity(BUFFER_BYTES, input))
}

/// Returns notes about the entries that were skipped.
fn skipped(counts: Counts) -> impl Iterator<Item = String> {
    let invalid = format!(
        "with {} but no valid record: truncated, or in an unknown format. {FORMATS}",
        record::TARGET
    );
    let oversized = format!("longer than {} MiB", ENTRY_BYTES_MAX >> 20);

    [(counts.invalid, invalid), (counts.oversized, oversized)]
        .into_iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, cause)| format!("skipped {} {cause}", counted(count, "line")))
}

fn no_history(counts: Counts) -> CliError {
    CliError::Missing(format!(
        "no history found in {} of input, so the holders are unknown; include the leader's \
         whole log (kubectl logs needs --tail=-1 with a selector), and check that the \
         controller is recent enough and that SLUICE_LOG enables {}",
        counted(counts.lines, "line"),
        record::TARGET
    ))
}
