//! Explains the state of one pod, claim or Job. Shared by `sluice why` and the live views.

pub(crate) mod advice;
mod classify;
pub(crate) mod deadlocks;
mod engine_run;
pub(crate) mod holders;
mod occupancy;
mod progress;
mod rollout;
mod state;
pub(crate) mod template;
mod text;

use std::borrow::Cow;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::Serialize;

use crate::cli::command_line::CommandLine;
use crate::cli::output::format::{self, Time};
use crate::cli::output::table::Tone;
use crate::cli::query::model::diagnosis::Diagnosis;
use crate::cli::query::model::request::{self, RequestInfo};
use crate::cli::query::read::questions::Usage;
use crate::cli::query::read::snapshot::Snapshot;
use crate::cli::query::report::holds::{self, Hold};
use crate::cli::query::report::overtaking::{Overtakable, is_blocked_by_holders};
use crate::cli::query::report::{named_slots, rows, suggest};
use crate::ledger::{Amount, HolderKind, LimitKey, Micros, Reason};
use classify::{classify, entries};
pub(crate) use rollout::StuckRollout;
pub(crate) use state::State;
pub(crate) use text::text;

/// The state of a pod, claim or Job, and the reason for it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Explanation {
    /// `Pod`, `SlotClaim` or `Job`.
    pub(crate) kind: &'static str,
    /// Namespace of the object.
    pub(crate) namespace: String,
    /// Name of the object.
    pub(crate) name: String,
    /// UID of the object.
    uid: String,
    /// `Waiting`, `Granting`, `Aborting`, `Held`, `Ended` or `NotOurs`.
    #[schemars(with = "String")]
    pub(crate) state: State,
    /// Machine-readable reason in CamelCase. Matches the event reason of a waiting request, and the
    /// status reason of a finished claim.
    pub(crate) reason: Cow<'static, str>,
    /// `reason` as an enum. Those that only an explanation can have, such as `NotManaged`, are
    /// [`Reason::Unknown`].
    #[serde(skip)]
    pub(crate) code: Reason,
    /// Human-readable message.
    pub(crate) message: String,
    /// The parts of `message`. The first fact is the request's status.
    #[serde(skip)]
    diagnosis: Diagnosis,
    /// Command that fixes the problem, if a single command does.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) command: Option<String>,
    /// Phase of the pod or claim, as displayed by `sluice holders`.
    phase: String,
    /// Holder description (`spec.holder`), which for a hold is its reason. Only for a claim.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) holder: Option<String>,
    /// Entries that pod rules requested for the pod, as `RULE=ENTRY` pairs. Absent if no rule
    /// applied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pod_rules: Option<String>,
    /// User who owns the hold. Only for a hold.
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<String>,
    /// End time of the hold. Only for a granted hold.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    until: Option<Time>,
    /// Creation time. A waiting request has been waiting since this time.
    since: String,
    /// Priority. Higher values are granted first.
    priority: i32,
    #[serde(flatten)]
    overtakable: Overtakable,
    /// Whether later requests can start first, as a sentence.
    #[serde(skip)]
    overtaking_rule: Option<String>,
    /// Limits and locks that the object requests or holds.
    pub(crate) limits: Vec<LimitDetail>,
    /// Holds on the limit or lock that the request is waiting for, the first to end first. Absent
    /// if there are none that you have permission to read.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) holds: Vec<Hold>,
    /// The description of the object itself, if it is a hold.
    #[serde(skip)]
    pub(crate) own_hold: Option<Hold>,
    /// The Job of a pod, if the Job requests slots as a whole and the pod requests nothing.
    #[serde(skip)]
    whole_job: Option<String>,
    /// Warnings, such as data that could not be read.
    pub(crate) notes: Vec<String>,
}

impl Explanation {
    /// Adds facts, options and a link to the message.
    pub(crate) fn add(&mut self, more: Diagnosis) {
        self.diagnosis.merge(more);
        self.message = self.diagnosis.to_string();
    }

    /// Replaces the request's status and its options with a diagnosis that restates it.
    fn replace_status(&mut self, diagnosis: Diagnosis) {
        let previous = std::mem::replace(&mut self.diagnosis, diagnosis);
        self.add(Diagnosis {
            facts: previous.facts.into_iter().skip(1).collect(),
            ..Diagnosis::default()
        });
    }

    /// Returns the lines below the headline: the facts, the options, the command and the link.
    pub(crate) fn lines(&self, now: Micros) -> Vec<String> {
        let mut diagnosis = self.diagnosis.clone();
        diagnosis.facts.extend(self.requester_and_holds(now));
        diagnosis.facts.extend(self.overtaking_rule.clone());
        diagnosis.lines(self.command.as_deref())
    }

    /// Like [`Self::lines`], without the command, the requester and the holds.
    pub(crate) fn message_lines(&self) -> Vec<String> {
        let mut diagnosis = self.diagnosis.clone();
        diagnosis.facts.extend(self.overtaking_rule.clone());
        diagnosis.lines(None)
    }

    /// Returns lines that name the requester, and the holds that block the request.
    fn requester_and_holds(&self, now: Micros) -> Vec<String> {
        let own = self
            .own_hold
            .as_ref()
            .map(|hold| hold.summary(now))
            .or_else(|| Some(format!("requested by {}", self.holder.as_ref()?)));
        let rules = self.pod_rules.as_ref().map(|rules| {
            format!(
                "requested by pod rules: {rules} (a cluster administrator sets them in the \
                 chart value admission.podRules)"
            )
        });
        let blocking = holds::lines(&self.holds, now);
        own.into_iter().chain(rules).chain(blocking).collect()
    }
}

/// The request's use of one limit or lock.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct LimitDetail {
    #[serde(skip)]
    pub(crate) limit: LimitKey,
    #[serde(skip)]
    usage: Usage,
    /// `limit` or `lock`.
    pub(crate) kind: &'static str,
    /// Namespace of the limit or lock.
    pub(crate) namespace: String,
    /// Key of the limit or lock.
    pub(crate) key: String,
    /// Name with which a lock was created on demand. Only if the key is its hash.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) lock_name: Option<String>,
    /// Number of slots held or requested. Absent for a lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) slots: Option<u32>,
    /// Names of the slots held. Only for a named limit.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) slot_names: Vec<String>,
    /// `exclusive` or `shared`. Only for a lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) mode: Option<String>,
    /// Whether the slots or the lock are held.
    pub(crate) held: bool,
    /// Fencing token. Only if held.
    #[serde(skip_serializing_if = "Option::is_none")]
    token: Option<u64>,
    /// Time of the grant. Only if held.
    #[serde(skip_serializing_if = "Option::is_none")]
    since: Option<String>,
    /// Total slots, for a family those of all its workers. Absent for a lock, and for a limit that
    /// does not exist or that you do not have permission to read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) of: Option<u64>,
    /// Number of slots held, or number of holders of a lock. For a rate limit, includes used slots
    /// that have not been refilled yet. Absent if you do not have permission to read the limit or
    /// lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) in_use: Option<u64>,
    /// Queue position, starting at 1. Absent if the request cannot be granted even when slots are
    /// free, or if you do not have permission to read all waiting requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) position: Option<usize>,
}

/// Builds the explanation for a pod, claim or Job.
pub(crate) fn explain(pod: &RequestInfo, snapshot: &Snapshot) -> Explanation {
    let (state, reason, status) = classify(pod, snapshot);
    let code = Reason::parse(&reason);
    let whole_job = whole_job(pod, state, snapshot);
    let mut diagnosis = match &whole_job {
        None => Diagnosis::of_fact(status),
        Some(job) => of_pod_of_whole_job(pod, job),
    };
    diagnosis.facts.extend(pod.unknown_annotation.clone());

    let view = &pod.view;
    // Only the snapshot's copy has a raised priority.
    let loaded = snapshot.requests.get(&view.uid).map_or(pod, Arc::as_ref);
    let (user, until) = holds::user_and_end(Some(pod), snapshot.now);
    let full = snapshot
        .cause(&view.uid)
        .filter(|cause| is_blocked_by_holders(cause.code()))
        .and_then(|cause| cause.limit().cloned());

    let own_holders = full.as_ref().and_then(|key| {
        own_job_holds(pod, key, snapshot).or_else(|| engine_run::own_holders(pod, key, snapshot))
    });
    diagnosis
        .facts
        .extend(own_holders.or_else(|| engine_run::waiting_step(pod, state, snapshot)));

    let command = suggest::command(code, &view.uid, snapshot);
    if command.is_some() {
        let cost = suggest::cost(code);
        diagnosis.facts.extend(cost.map(str::to_owned));
    }

    Explanation {
        kind: request::kind(view.kind()),
        namespace: view.namespace.to_string(),
        name: view.name.to_string(),
        uid: view.uid.to_string(),
        state,
        command: command.as_ref().map(ToString::to_string),
        overtakable: Overtakable::of(snapshot, &view.uid, code),
        overtaking_rule: is_blocked_by_holders(code)
            .then(|| snapshot.overtaking_rule(&view.uid))
            .flatten(),
        reason,
        code,
        message: diagnosis.to_string(),
        diagnosis,
        phase: pod.phase.clone(),
        holder: pod.holder.clone(),
        pod_rules: pod.rules.clone(),
        user,
        until,
        since: format::time(view.arrival),
        priority: loaded.view.priority,
        limits: limit_details(pod, snapshot),
        holds: full.map_or_else(Vec::new, |key| holds::of_limit(snapshot, &key)),
        own_hold: Hold::of(pod, snapshot.now),
        whole_job,
        notes: snapshot.visibility.notes.clone(),
    }
}

/// Points from a pod without a request to the Job that requests its slots.
fn of_pod_of_whole_job(pod: &RequestInfo, job: &str) -> Diagnosis {
    let why = CommandLine::sluice("why")
        .arg(format_args!("job/{job}"))
        .namespace(&pod.view.namespace);
    let mut diagnosis = Diagnosis::of_fact(format!(
        "Job {job} requests the slots for all its pods, so the pod needs no request: run `{why}`"
    ));
    diagnosis.facts.extend(
        pod.unscheduled
            .iter()
            .map(|cause| format!("the pod is unschedulable: {cause}")),
    );
    diagnosis
}

/// Returns the name of the whole Job that owns a pod without a request.
fn whole_job(pod: &RequestInfo, state: State, snapshot: &Snapshot) -> Option<String> {
    let job = pod.workload.as_ref()?;
    if state != State::NotOurs || job.kind != "Job" {
        return None;
    }
    let is_whole = snapshot.requests.values().any(|other| {
        other.has_request
            && other.view.kind() == HolderKind::Job
            && other.view.namespace == pod.view.namespace
            && other.view.name.as_str() == job.name
    });
    is_whole.then(|| job.name.clone())
}

/// Reports a pod that is waiting for a limit that its own Job holds as a whole.
fn own_job_holds(pod: &RequestInfo, key: &LimitKey, snapshot: &Snapshot) -> Option<String> {
    let job = pod
        .workload
        .as_ref()
        .filter(|workload| workload.kind == "Job")?;
    let mut leases = snapshot.limits.get(key)?.status.read()?.entries();
    leases.find(|lease| {
        lease.kind == HolderKind::Job
            && lease.name.as_str() == job.name
            && lease.namespace == pod.view.namespace
    })?;

    Some(format!(
        "the pod's own {job} is a holder until its pods finish, which can deadlock: use \
         separate limits for the Job and its pods"
    ))
}

/// Returns the limits and locks that a request needs or holds.
fn limit_details(pod: &RequestInfo, snapshot: &Snapshot) -> Vec<LimitDetail> {
    let uid = &pod.view.uid;
    let held = entries(snapshot, uid);
    let mut requested = snapshot.demand(uid);
    if requested.is_empty()
        && !pod.view.is_gate_open()
        && let Ok(wants) = &pod.view.parsed
    {
        requested = wants
            .mentions
            .iter()
            .map(|mention| (mention.limit.clone(), mention.amount))
            .collect();
    }
    for (limit, lease, _) in &held {
        if !requested.iter().any(|(key, _)| *key == limit.key) {
            requested.push((limit.key.clone(), lease.amount));
        }
    }

    let detail = |(key, amount): (LimitKey, Amount)| {
        let key = snapshot.aliased(&key).clone();
        let usage = snapshot.usage(&key);
        let (in_use, of) = match usage {
            Usage::Known { in_use, slots, .. } => (Some(in_use), slots),
            Usage::Missing => (Some(0), None),
            Usage::Unread(_) => (None, None),
        };
        let lease = held
            .iter()
            .find(|(limit, ..)| limit.key == key)
            .map(|(_, lease, _)| *lease);
        let (slots, mode) = format::parts(amount);

        LimitDetail {
            kind: key.kind.word(),
            namespace: key.namespace.to_string(),
            key: key.text(),
            lock_name: rows::lock_name(&key),
            slots,
            slot_names: lease.map(named_slots::held).unwrap_or_default(),
            mode,
            held: lease.is_some(),
            token: lease.map(|lease| lease.token.0),
            since: lease.map(|lease| format::time(lease.granted_at)),
            of,
            in_use,
            position: snapshot.position(uid, &key),
            usage,
            limit: key,
        }
    };
    requested.into_iter().map(detail).collect()
}

/// Returns the request's state as a predicate to follow its name, and the tone to display it in.
pub(crate) fn describe_state(
    explanation: &Explanation,
    now: Micros,
    pod: &RequestInfo,
) -> (String, Tone) {
    let age = format::age(now, pod.view.arrival);
    match explanation.state {
        State::Waiting | State::Aborting => (format!("has been waiting for {age}"), Tone::Notable),
        State::Granting => ("is being granted".to_owned(), Tone::Good),
        State::Held if pod.view.claim.is_some() => {
            (format!("holds its slots ({})", pod.phase), Tone::Good)
        }
        State::Held if explanation.code == Reason::AwaitingProof => (
            format!("still holds its slots ({})", pod.phase),
            Tone::Notable,
        ),
        State::Held if pod.phase == "Running" => ("is running".to_owned(), Tone::Good),
        State::Held if explanation.limits.iter().any(|limit| limit.held) => {
            (format!("holds its slots ({})", pod.phase), Tone::Good)
        }
        State::Held => (format!("is not waiting ({})", pod.phase), Tone::Good),
        State::Ended => (format!("has finished ({})", pod.phase), Tone::Plain),
        State::NotOurs if let Some(job) = &explanation.whole_job => {
            (format!("belongs to the whole Job {job}"), Tone::Plain)
        }
        State::NotOurs => ("is not managed by Sluice".to_owned(), Tone::Plain),
    }
}

#[cfg(test)]
mod basis_tests;
#[cfg(test)]
mod reason_tests;
#[cfg(test)]
mod tests;
