//! `sluice why`: explains why a pod, claim or Job is waiting, what it holds, how it finished, or
//! why Sluice does not manage it.

mod limit;
mod subject;

use std::collections::BTreeSet;
use std::fmt::Write as _;

use crate::cli::error::CliError;
use crate::cli::look::controllers::is_idle;
pub(super) use crate::cli::look::explain::Answer;
use crate::cli::look::explain::{State, answer, holders, how, rollout};
use crate::cli::look::request::RequestRead;
use crate::cli::look::snapshot::Snapshot;
use crate::cli::look::{Scope, kind, target, words};
use crate::cli::output::{self, Format, Output};
use crate::cli::table::{Table, painted, printable};
use crate::ledger::{Ask, HolderKind};

/// Arguments of `sluice why`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  sluice why render-2whwv
  sluice why -n team pod/render-2whwv
  sluice why job/render                  explain the Job, or its longest-waiting pod
  sluice why claim/nightly-import
  sluice why lock/production             list unhealthy holders of a lock (or of climit/NAME)
  sluice why render-2whwv -o json | jq -r .reason

The message names holders that have terminated, cannot start, or are on a node that is not ready, if you can read their pods.
For a limit or lock, the JSON has only kind, namespace, name, reason, message and notes.")]
pub(super) struct Arguments {
    /// Object to explain: NAME, pod/NAME, claim/NAME, a workload (job/NAME, deploy/NAME,
    /// deployment.apps/NAME), or a limit or lock (climit/NAME, lock/NAME). A bare NAME refers to a
    /// pod if one exists, otherwise to a claim.
    #[arg(value_name = "POD|CLAIM")]
    subject: String,
    /// Value of the controller's --max-priority: the highest priority that sluice.dev/priority can
    /// raise a pod to.
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    max_priority: Option<i32>,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    scope: Scope,
}

pub(super) async fn run(arguments: Arguments) -> Result<(), CliError> {
    let prefix = arguments.subject.split_once('/').map(|it| it.0);
    if prefix.and_then(kind::spelled).is_some() {
        let server = arguments.scope.open().await?;
        let key = target::parse(&arguments.subject, false, &server.namespace)?;
        return limit::run(&server, &key, &arguments.output).await;
    }
    let subject = subject::Subject::parse(&arguments.subject)?;
    let server = arguments.scope.open().await?;
    let (read, note) = subject::read(&server, &subject, arguments.max_priority).await?;
    let namespaces = named_by(&read, &server.namespace);
    let besides = vec![read.clone()];
    let mut snapshot =
        Snapshot::read(&server, &namespaces, besides, arguments.max_priority).await?;
    if read.view.kind() != HolderKind::Claim && !read.view.is_gate_open() {
        let pod = (read.view.uid.clone(), read.view.namespace.clone());
        snapshot.hear(&server, [pod]).await;
    }
    let mut answer = answer(&read, &snapshot);
    if !is_idle(answer.reason()) {
        let warnings = snapshot.controllers.warnings([answer.namespace.as_str()]);
        answer.notes.splice(0..0, warnings);
    }
    answer.notes.extend(note);
    if let Some(remedy) = rollout::advice(&server, &read, &snapshot).await {
        answer.message.push_str(&remedy);
    }
    if answer.state == State::Waiting {
        let blocking = holders::blocking(&server, &read, &snapshot).await;
        answer.message.extend(blocking);
    } else {
        let is_workload = matches!(subject, subject::Subject::Workload(_));
        holders::add_to_holder(&mut answer, &server, &read, &snapshot, is_workload).await;
    }
    if arguments.output.format == Format::Table {
        output::warn(&answer.notes);
    }
    arguments
        .output
        .one(&answer, || text(&answer, &snapshot, &read))
}

/// Returns `current` plus the namespaces of all limits and locks that a request names or was
/// granted.
fn named_by(pod: &RequestRead, own: &str) -> BTreeSet<String> {
    let mut namespaces = BTreeSet::from([own.to_owned()]);
    if let Ask::Wants(wants) = &pod.view.ask {
        let all = wants.mentions.iter();
        namespaces.extend(all.map(|it| it.limit.namespace.to_string()));
    }
    let granted = pod.view.granted.iter().flat_map(|it| it.leases.iter());
    namespaces.extend(granted.map(|it| it.limit.namespace.to_string()));
    namespaces
}

fn text(answer: &Answer, snapshot: &Snapshot, pod: &RequestRead) -> String {
    let (how, tone) = how(answer, snapshot.now, pod);
    let mut out = painted(
        &format!(
            "{} {}/{} {how}: {}",
            pod.view.kind().word(),
            answer.namespace,
            answer.name,
            answer.reason
        ),
        tone,
    );
    // Writing to a String cannot fail.
    let _ = write!(out, "\n{}\n", printable(&answer.message));
    if let Some(command) = &answer.command {
        let _ = writeln!(out, "suggested fix: {command}");
    }
    if let Some(holder) = &answer.holder {
        let _ = writeln!(out, "requested by {holder}");
    }
    if answer.limits.is_empty() {
        return out;
    }
    let mut table = Table::new("NAMESPACE KEY WANTS HELD IN-USE OF POSITION");
    for part in &answer.limits {
        let slots = part.slots.map(|it| it.to_string());
        let amount = slots.or_else(|| part.mode.clone());
        let in_use = part.in_use.map(|it| it.to_string());
        let of = part.of.map(|it| it.to_string());
        let position = part.position.map(|it| it.to_string());
        table.row([
            part.namespace.as_str().into(),
            words::short(part.kind, &part.key).into(),
            amount.unwrap_or_default().into(),
            if part.held { "yes" } else { "no" }.into(),
            in_use.as_deref().unwrap_or("?").into(),
            of.as_deref().unwrap_or("-").into(),
            position.as_deref().unwrap_or("-").into(),
        ]);
    }
    let _ = write!(out, "\n{}", table.render());
    out
}
