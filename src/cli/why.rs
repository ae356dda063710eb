//! `sluice why`: why a pod, claim or Job waits, what it holds, how it has ended, or why Sluice does not manage it.

pub(super) mod holders;
mod limit;
pub(super) mod rollout;
mod subject;
mod verdict;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt::Write as _;

use schemars::JsonSchema;
use serde::Serialize;

use crate::cli::error::CliError;
use crate::cli::look::controllers::is_idle;
use crate::cli::look::request::{self, RequestRead};
use crate::cli::look::snapshot::Snapshot;
use crate::cli::look::{Scope, kind, remedy, rows, target, words};
use crate::cli::output::{self, Format, Output};
use crate::cli::table::printable;
use crate::cli::table::{Table, Tone, painted};
use crate::ledger::{Amount, Ask, HolderKind, LimitKey, LimitKind, Micros};
use verdict::{entries, judge};

/// Arguments of `sluice why`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  sluice why render-2whwv
  sluice why -n team pod/render-2whwv
  sluice why job/render                  the Job, or its pod that has waited longest
  sluice why claim/nightly-import
  sluice why lock/production             holders of a lock (or of climit/NAME) that have a problem
  sluice why render-2whwv -o json | jq -r .reason

The message names holders that have terminated, cannot start, or are on a node that is not ready, if you can read their pods.
For a limit or lock, the JSON has only kind, namespace, name, reason, message and notes.")]
pub(super) struct Arguments {
    /// The pod or claim: NAME, pod/NAME, claim/NAME, or a workload such as job/NAME or deploy/NAME, also as kubectl
    /// prints it (deployment.apps/NAME). A NAME alone is a pod if there is one, else a claim. Or a limit or lock:
    /// climit/NAME, lock/NAME.
    #[arg(value_name = "POD|CLAIM")]
    subject: String,
    /// The controller's --max-priority: what sluice.dev/priority may ask for beyond a pod's own.
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    max_priority: Option<i32>,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    scope: Scope,
}

/// The answer.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct Answer {
    /// `Pod`, `SlotClaim` or `Job`.
    pub(super) kind: &'static str,
    /// Its namespace.
    pub(super) namespace: String,
    /// Its name.
    pub(super) name: String,
    /// Its uid.
    uid: String,
    /// `Waiting`, `Granting`, `Aborting`, `Held`, `Ended`, or `NotOurs`.
    pub(super) state: &'static str,
    /// Why, in one word: while it waits the reason of its event, of a claim that has ended that of its status.
    pub(super) reason: Cow<'static, str>,
    /// Why, in one or two sentences.
    pub(super) message: String,
    /// The command that helps, where one alone does.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) command: Option<String>,
    /// Phase of the pod or claim, as `sluice holders` shows it.
    phase: String,
    /// The holder's own description (`spec.holder` of a claim). Not of a pod.
    #[serde(skip_serializing_if = "Option::is_none")]
    holder: Option<String>,
    /// When it was created. If it waits, it has waited since then.
    since: String,
    /// Its priority; higher goes first.
    priority: i32,
    /// The limits and locks it asks for or holds.
    pub(super) limits: Vec<Share>,
    /// What could not be read.
    notes: Vec<String>,
}

/// What it has to do with one limit or lock.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct Share {
    /// `limit` or `lock`.
    kind: &'static str,
    /// Its namespace.
    namespace: String,
    /// Its key.
    key: String,
    /// Slots that it holds or asks for. Not of a lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    slots: Option<u32>,
    /// `exclusive` or `shared`. Only of a lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    mode: Option<String>,
    /// It holds them.
    pub(super) held: bool,
    /// Its fencing token, where it holds.
    #[serde(skip_serializing_if = "Option::is_none")]
    token: Option<u64>,
    /// Since when it holds.
    #[serde(skip_serializing_if = "Option::is_none")]
    since: Option<String>,
    /// Total slots. Absent for a lock, and for a limit that does not exist or may not be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    of: Option<u64>,
    /// Slots that are held, or holders of a lock. Of a rate limit also the slots that were used and have not come back. Absent
    /// where it may not be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    in_use: Option<u64>,
    /// Place in the queue, from 1. Absent for a request that cannot be granted even if slots are free, and where not all
    /// that wait may be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) position: Option<usize>,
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
    if !is_idle(&answer.reason) {
        let warnings = snapshot.controllers.warnings([answer.namespace.as_str()]);
        answer.notes.splice(0..0, warnings);
    }
    answer.notes.extend(note);
    if let Some(remedy) = rollout::advice(&server, &read, &snapshot).await {
        answer.message.push_str(&remedy);
    }
    if answer.state == "Waiting" {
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

/// The namespace `own`, and the namespaces of all limits and locks that a request names or was granted.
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

/// The answer about a pod, claim or Job.
pub(super) fn answer(pod: &RequestRead, snapshot: &Snapshot) -> Answer {
    let (state, reason, message) = judge(pod, snapshot);
    let view = &pod.view;
    Answer {
        kind: request::kind(view.kind()),
        namespace: view.namespace.to_string(),
        name: view.name.to_string(),
        uid: view.uid.to_string(),
        state,
        command: remedy::command(&reason, &view.uid, snapshot),
        reason,
        message,
        phase: pod.phase.clone(),
        holder: pod.holder.clone(),
        since: words::time(view.arrival),
        priority: view.priority,
        limits: parts(pod, snapshot),
        notes: snapshot.rights.notes.clone(),
    }
}

/// The limits and locks that a request asks for or holds.
fn parts(pod: &RequestRead, snapshot: &Snapshot) -> Vec<Share> {
    let uid = &pod.view.uid;
    let held = entries(snapshot, uid);
    let mut wanted = snapshot.ledger.demand(uid);
    if wanted.is_empty()
        && !pod.view.is_gate_open()
        && let Ask::Wants(wants) = &pod.view.ask
    {
        wanted = wants
            .mentions
            .iter()
            .map(|it| (it.limit.clone(), it.amount))
            .collect();
    }
    for (limit, lease, _) in &held {
        if !wanted.iter().any(|(key, _)| *key == limit.key) {
            wanted.push((limit.key.clone(), lease.amount));
        }
    }
    let part = |(key, amount): (LimitKey, Amount)| {
        let limit = snapshot.limits.get(&key);
        let lease = held.iter().find(|it| it.0.key == key).map(|it| it.1);
        let waiters = snapshot.ledger.waiters(&key);
        let own = waiters.iter().find(|it| it.uid == *uid);
        let (slots, mode) = words::parts(amount);
        Share {
            kind: key.kind.word(),
            namespace: key.namespace.to_string(),
            key: key.text(),
            slots,
            mode,
            held: lease.is_some(),
            token: lease.map(|it| it.token.0),
            since: lease.map(|it| words::time(it.granted_at)),
            of: limit
                .filter(|_| key.kind == LimitKind::Limit)
                .and_then(|it| it.spec.read())
                .map(|it| it.capacity),
            in_use: snapshot.has_read(&key).then(|| limit.map_or(0, rows::used)),
            position: own
                .filter(|_| !snapshot.is_partly_read(&key))
                .and_then(|it| it.position),
        }
    };
    wanted.into_iter().map(part).collect()
}

/// The state of a request, written to follow its name, and how to highlight it.
pub(super) fn how(answer: &Answer, now: Micros, pod: &RequestRead) -> (String, Tone) {
    let age = words::age(now, pod.view.arrival);
    match answer.state {
        "Waiting" | "Aborting" => (format!("has waited for {age}"), Tone::Notable),
        "Granting" => ("is being granted".to_owned(), Tone::Good),
        "Held" if pod.view.claim.is_some() => (format!("holds ({})", pod.phase), Tone::Good),
        "Held" if answer.reason == holders::AWAITING_PROOF => (
            format!("still has its slots ({})", pod.phase),
            Tone::Notable,
        ),
        "Held" if pod.phase == "Running" => ("runs".to_owned(), Tone::Good),
        "Held" if answer.limits.iter().any(|it| it.held) => {
            (format!("has its slots ({})", pod.phase), Tone::Good)
        }
        "Held" => (format!("does not wait ({})", pod.phase), Tone::Good),
        "Ended" => (format!("has ended ({})", pod.phase), Tone::Plain),
        _ => ("is not managed by Sluice".to_owned(), Tone::Plain),
    }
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
        let _ = writeln!(out, "to solve it: {command}");
    }
    if let Some(holder) = &answer.holder {
        let _ = writeln!(out, "asked for by {holder}");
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

#[cfg(test)]
#[path = "why_tests.rs"]
mod tests;
