//! Resolves the argument of `sluice why` to a pod, a claim, a Job, a representative pod of a
//! workload, or a limit or lock.

use std::cmp::Reverse;

use jiff::Timestamp;
use kube::ResourceExt as _;
use kube::api::{DynamicObject, ListParams};
use serde_json::Value;

use crate::apiserver;
use crate::cli::args::{Server, target};
use crate::cli::command_line::{CommandLine, changes};
use crate::cli::error::{CliError, failed};
use crate::cli::objects::{list_as, list_matching};
use crate::cli::output::format;
use crate::cli::output::table::printable;
use crate::cli::query::model::request::{self, RequestInfo};
use crate::cli::query::model::workload::{CRON_JOB, PIPELINE_RUN, SCALED_JOB, Workload};
use crate::cli::query::read::{claims, cron_jobs, family, jobs, limits, pods, requests};
use crate::cli::query::report::explain::holders;
use crate::controller::translate::{ExternalController, LeftAlone, MetaOnly, MetaWire};
use crate::ledger::{HolderKind, LimitKey, Micros, Version, manual};

/// The object to explain.
pub(super) enum WhyTarget<'a> {
    Workload(Workload),
    /// A pod or claim, with its kind if the user specified one.
    Named(Option<HolderKind>, &'a str),
}

impl<'a> WhyTarget<'a> {
    pub(super) fn parse(text: &'a str) -> Result<Self, CliError> {
        if let Some(workload) = Workload::parse(text) {
            return Ok(Self::Workload(workload));
        }
        parse_name(text).map(|(kind, name)| Self::Named(kind, name))
    }
}

/// The object that the argument refers to.
pub(super) enum Found {
    /// A pod, claim or Job, with a note if it was chosen to represent a workload.
    Request(Box<RequestInfo>, Option<String>),
    /// A CronJob that has no Jobs.
    CronJob(Box<DynamicObject>),
    /// A limit or lock, with notes about other objects of the same name.
    Limit(LimitKey, Vec<String>),
}

/// Reads the target.
pub(super) async fn read(server: &Server, target: &WhyTarget<'_>) -> Result<Found, CliError> {
    match target {
        WhyTarget::Workload(cron) if cron.kind == CRON_JOB => {
            let Some(job) = newest_job(server, cron).await? else {
                return read_cron_job(server, cron).await;
            };
            let (request, note) = read_workload(server, &job).await?;
            let note = note.map_or_else(String::new, |note| format!("; {note}"));
            let of = format!("{cron}: showing its latest run, {job}{note}");
            Ok(Found::Request(Box::new(request), Some(of)))
        }
        WhyTarget::Workload(workload) => {
            let (request, note) = read_workload(server, workload).await?;
            Ok(Found::Request(Box::new(request), note))
        }
        WhyTarget::Named(kind, name) => match read_named(server, (*kind, name)).await {
            Ok(Some(request)) => Ok(Found::Request(Box::new(request), None)),
            Ok(None) => find_other(server, *kind, name).await,
            Err(error) if kind.is_none() && error.is_forbidden() => {
                let note = error.to_string();
                find_limit(server, name, Some(note)).await.ok_or(error)
            }
            Err(error) => Err(error),
        },
    }
}

/// The reason why a workload is explained through one of its pods.
enum PodFallback {
    /// The workload is not a Job, or the Job cannot be read. Its pods may still be readable.
    Unknown,
    /// The Job does not exist.
    Missing,
    /// The Job has finished, as this predicate describes.
    Finished(String),
    /// The Job does not request slots as a whole.
    LeftAlone {
        why: LeftAlone,
        suspended: bool,
        /// The controller that resumes the Job instead of Sluice.
        starter: Option<ExternalController>,
    },
}

impl PodFallback {
    /// Returns a note to add to the pod's explanation.
    fn note(&self) -> Option<String> {
        match self {
            Self::Finished(outcome) => Some(format!("the Job {outcome}")),
            Self::LeftAlone {
                why: why @ (LeftAlone::Kueue | LeftAlone::Owned),
                ..
            } => Some(why.sentence().to_owned()),
            _ => None,
        }
    }

    /// Returns the error message for a workload that has no pods either.
    fn without_pods(&self, workload: &Workload, namespace: &str) -> String {
        let name = &workload.name;
        match self {
            Self::Finished(outcome) => format!("{workload} has no pods, and {outcome}"),
            Self::Missing => format!(
                "{workload} does not exist in namespace {namespace}; run `{}` to \
                 list Jobs, or use -n to select another namespace. A deleted Job keeps its \
                 slots until its pods have terminated, and is listed by `sluice holders` until \
                 then",
                CommandLine::kubectl("get jobs").namespace(namespace)
            ),
            Self::LeftAlone {
                why: LeftAlone::AsksNothing | LeftAlone::TemplateAsks,
                suspended: true,
                starter: Some(starter),
            } => {
                let starter = match starter {
                    ExternalController::Kueue => "Kueue will start it when its queue has capacity",
                    ExternalController::Owner => "the controller that owns it will start it",
                };
                format!(
                    "{workload} is suspended: {starter}; run `{}` for details",
                    CommandLine::kubectl("describe job")
                        .arg(name)
                        .namespace(namespace)
                )
            }
            Self::LeftAlone {
                why: why @ (LeftAlone::AsksNothing | LeftAlone::TemplateAsks),
                suspended: true,
                starter: None,
            } => format!(
                "{workload} is suspended, and Sluice does not start it: {}. To start it, run `{}`",
                why.sentence(),
                changes::resume_job(name, namespace)
            ),
            Self::LeftAlone {
                why: why @ (LeftAlone::Kueue | LeftAlone::Owned),
                ..
            } => format!("{workload} has no pods yet: {}", why.sentence()),
            Self::Unknown | Self::LeftAlone { .. } => format!(
                "{workload} has no pods in namespace {namespace}; {}, or use -n to select \
                 another namespace",
                missing_pod_advice(workload, namespace)
            ),
        }
    }
}

/// Points to where a workload's controller reports why it has not created a pod.
fn missing_pod_advice(workload: &Workload, namespace: &str) -> String {
    let describe = CommandLine::kubectl("describe").arg(workload.qualified());
    let describe = format!("`{}`", describe.namespace(namespace));
    let events = format!(
        "if they are denied, `{}` has the cause",
        CommandLine::kubectl("get events")
            .namespace(namespace)
            .option("--field-selector", "reason=FailedCreate")
    );

    match workload.kind {
        PIPELINE_RUN => format!(
            "its status and that of its TaskRuns have the cause: run {describe} and `{}`",
            CommandLine::kubectl("describe taskruns.tekton.dev")
                .namespace(namespace)
                .option(
                    "-l",
                    format_args!("tekton.dev/pipelineRun={}", workload.name)
                )
        ),
        SCALED_JOB => format!("{events}. Otherwise run {describe} to see if a trigger is active"),
        // Workflow engines emit no FailedCreate events.
        _ if workload.is_engine_run() => format!("its status has the cause: run {describe}"),
        _ => format!("{events}. Otherwise run {describe} to see why"),
    }
}

/// Reads the Job itself, if it requests slots as a whole.
async fn read_job(server: &Server, name: &str) -> Result<RequestInfo, PodFallback> {
    let found = requests::api(&server.client, HolderKind::Job, Some(&server.namespace));
    let object = apiserver::get_opt(&found, name)
        .await
        .map_err(|_| PodFallback::Unknown)?
        .ok_or(PodFallback::Missing)?;

    if let Some(why) = jobs::unmanaged_reason(&object) {
        if let Some(condition) = final_condition(&object) {
            return Err(PodFallback::Finished(describe_outcome(condition)));
        }
        let suspended = object.data["spec"]["suspend"] == true;
        return Err(PodFallback::LeftAlone {
            why,
            suspended,
            starter: jobs::starter(&object),
        });
    }

    let classes = jobs::classes(&server.client).await;
    jobs::read(&object, &classes).map_err(|_| PodFallback::Unknown)
}

/// Returns the condition with which a Job has finished.
fn final_condition(job: &DynamicObject) -> Option<&Value> {
    let conditions = job.data["status"]["conditions"].as_array()?;
    conditions.iter().find(|condition| {
        let is_final = condition["type"] == "Complete" || condition["type"] == "Failed";
        is_final && condition["status"] == "True"
    })
}

/// Describes the [`final_condition`] of a Job whose pods wait for slots, as a predicate.
fn describe_outcome(condition: &Value) -> String {
    if condition["type"] == "Complete" {
        return "is complete".to_owned();
    }

    let field = |name: &str| printable(condition[name].as_str().unwrap_or_default());
    let failure = format!("has failed ({}): {}", field("reason"), field("message"));
    if condition["reason"] != "DeadlineExceeded" {
        return failure;
    }
    format!("{failure}; see {}", manual("workloads.md#jobs"))
}

/// Reads the Job of a pod without a request, if it requested slots as a whole and has finished. A
/// snapshot has only unfinished Jobs.
pub(super) async fn finished_whole_job(server: &Server, pod: &RequestInfo) -> Option<RequestInfo> {
    let owner = pod.workload.as_ref()?;
    if pod.has_request || owner.kind != "Job" {
        return None;
    }
    let job = read_job(server, &owner.name).await.ok()?;
    request::is_terminal(&job.phase).then_some(job)
}

/// How well a pod represents its workload. The lowest is displayed.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Relevance {
    Waiting(Micros, Version),
    Running(Micros, Version),
    /// Pods from an earlier template may have no request.
    WithoutRequest(Micros, Version),
    /// The last attempt decides the outcome.
    Finished(Reverse<(Micros, Version)>),
}

impl Relevance {
    fn of(pod: &RequestInfo) -> Self {
        let arrival = pod.view.arrival;
        let version = pod.view.version;
        match pod.phase.as_str() {
            "Gated" => Self::Waiting(arrival, version),
            phase if request::is_terminal(phase) => Self::Finished(Reverse((arrival, version))),
            _ if pod.has_request => Self::Running(arrival, version),
            _ => Self::WithoutRequest(arrival, version),
        }
    }
}

/// Reads the most [relevant](Relevance) pod of a workload. For a Job that requests slots as a whole, reads the Job itself.
async fn read_workload(
    server: &Server,
    workload: &Workload,
) -> Result<(RequestInfo, Option<String>), CliError> {
    let namespace = &server.namespace;
    let fallback = match workload.kind {
        "Job" => match read_job(server, &workload.name).await {
            Ok(job) => return Ok((job, None)),
            Err(fallback) => fallback,
        },
        _ => PodFallback::Unknown,
    };

    let mut count = 0_usize;
    let mut waiting = 0_usize;
    let mut best: Option<(Relevance, RequestInfo)> = None;
    let visit = |object: DynamicObject| {
        let Ok(pod) = pods::read(&object) else {
            return;
        };
        // Tekton's affinity assistant would hide a run's tasks, or that they have no pods.
        let is_task = pod.workload.as_ref().is_none_or(Workload::is_engine_run);
        if workload.kind == PIPELINE_RUN && !is_task && !pod.has_request {
            return;
        }

        count = count.saturating_add(1);
        let order = Relevance::of(&pod);
        waiting = waiting.saturating_add(usize::from(matches!(order, Relevance::Waiting(..))));
        if best.as_ref().is_none_or(|(least, _)| order < *least) {
            best = Some((order, pod));
        }
    };

    let api = requests::api(&server.client, HolderKind::Pod, Some(namespace));
    let is_owned = |pod: &MetaWire| workload.owns(pod);
    list_matching(&api, "pods", ListParams::default(), is_owned, visit).await?;
    let Some((_, pod)) = best else {
        return Err(CliError::Missing(
            fallback.without_pods(workload, namespace),
        ));
    };

    let mut note = format!(
        "{workload}: {waiting} of {} waiting; showing {}",
        format::counted(count, "pod"),
        pod.view.name,
    );
    if let Some(why) = fallback.note() {
        note = format!("{note}; {why}");
    }
    if workload.is_engine_run() && request::is_terminal(&pod.phase) {
        let advice = missing_pod_advice(workload, namespace);
        note = format!("{note}; if a later step has no pod, {advice}");
    }
    Ok((pod, Some(note)))
}

/// Finds the newest unfinished Job of a CronJob, or else its newest Job. Users rarely know the
/// generated name.
async fn newest_job(server: &Server, cron: &Workload) -> Result<Option<Workload>, CliError> {
    let mut newest: Option<((bool, Option<Timestamp>), String)> = None;
    let is_owned = |job: &MetaWire| {
        // The owner reference of a manual run is not always marked as the controller.
        job.owner_references
            .iter()
            .any(|owner| owner.kind == cron.kind && owner.name == cron.name)
    };
    let visit = |job: DynamicObject| {
        let is_finished = final_condition(&job).is_some();
        let created = job.metadata.creation_timestamp.as_ref().map(|time| time.0);
        newest = newest
            .take()
            .max(Some(((!is_finished, created), job.name_any())));
    };

    let api = requests::api(&server.client, HolderKind::Job, Some(&server.namespace));
    list_matching(&api, "jobs", ListParams::default(), is_owned, visit).await?;
    Ok(newest.map(|(_, name)| Workload { kind: "Job", name }))
}

/// Reads a CronJob that has no Jobs.
async fn read_cron_job(server: &Server, cron: &Workload) -> Result<Found, CliError> {
    let namespace = &server.namespace;
    let api = cron_jobs::api(&server.client, Some(namespace));
    let found = apiserver::get_opt(&api, &cron.name)
        .await
        .map_err(|source| {
            let what =
                format!("{cron} has no Jobs in namespace {namespace}, and reading it failed");
            failed(what, source)
        })?;
    let object = found.ok_or_else(|| {
        CliError::Missing(format!(
            "{cron} does not exist in namespace {namespace}; run `{}` to list CronJobs, or use -n \
             to select another namespace",
            CommandLine::kubectl("get cronjobs").namespace(namespace)
        ))
    })?;
    Ok(Found::CronJob(Box::new(object)))
}

/// Finds a workload called `name` that has pods, for when the user omitted the kind.
async fn find_workload(server: &Server, name: &str) -> Option<Workload> {
    let mut found = None;
    let visit = |pod: MetaOnly| {
        let workload =
            Workload::all_of((&pod.metadata).into()).find(|workload| workload.name == name);
        found = found.take().or(workload);
    };

    let api = requests::api(&server.client, HolderKind::Pod, Some(&server.namespace));
    // This only provides a hint, so errors are ignored.
    let _ = list_as(&api, "pods", ListParams::default(), visit).await;
    found
}

/// Parses the name of a pod or claim, with its kind if specified.
fn parse_name(text: &str) -> Result<(Option<HolderKind>, &str), CliError> {
    request::parse_name(text).ok_or_else(|| {
        CliError::Usage(format!(
            "invalid pod, claim or workload {text}: expected NAME, pod/NAME, claim/NAME, \
             job/NAME, cronjob/NAME, deploy/NAME, sts/NAME, workflow/NAME, pipelinerun/NAME, \
             taskrun/NAME, scaledjob/NAME, climit/NAME or lock/NAME; use -n to set the namespace"
        ))
    })
}

/// Reads the pod or claim called `name`. If no kind is specified, a pod takes precedence.
async fn read_named(
    server: &Server,
    (kind, name): (Option<HolderKind>, &str),
) -> Result<Option<RequestInfo>, CliError> {
    let namespace = &server.namespace;
    let pod = match kind {
        Some(HolderKind::Claim | HolderKind::Job) => Ok(None),
        Some(HolderKind::Pod) | None => read_pod(server, name).await,
    };

    // A pod that cannot be read may still exist, so the error is reported unless a claim is found.
    let mut read_error = None;
    match pod {
        Ok(Some(pod)) => return Ok(Some(pod)),
        Ok(None) => {}
        // Users who can read only claims must still be able to query them.
        Err(error) if kind.is_none() && error.is_forbidden() => read_error = Some(error),
        Err(error) => return Err(error),
    }

    if kind != Some(HolderKind::Pod) {
        let api = requests::api(&server.client, HolderKind::Claim, Some(namespace));
        match apiserver::get_opt(&api, name).await {
            Ok(Some(object)) => return Ok(Some(claims::read(object))),
            Ok(None) => {}
            Err(source) => {
                let what = format!("failed to read claim {namespace}/{name}");
                let error = failed(what, source);
                // A server without the CRD has no claims.
                if kind.is_some() || !error.is_unserved(&api).await {
                    read_error.get_or_insert(error);
                }
            }
        }
    }

    read_error.map_or(Ok(None), Err)
}

/// Finds a limit called `name`, or else a lock. Read errors are ignored, because the caller has a
/// more relevant error to report.
async fn find_limit(server: &Server, name: &str, note: Option<String>) -> Option<Found> {
    let key = target::parse(name, false, &server.namespace).ok()?;
    let lock = key.other_kind();
    let (of_limit, of_lock) = tokio::join!(
        family::find_or_derive(server, &key),
        limits::find(server, &lock)
    );

    let mut notes: Vec<String> = note.into_iter().collect();
    match (of_limit, of_lock) {
        (Ok(Some(_)), Ok(Some(_))) => {
            let why = CommandLine::sluice("why").target(&lock);
            notes.push(format!("{lock} exists too: run `{why}`"));
            Some(Found::Limit(key, notes))
        }
        (Ok(Some(_)), _) => Some(Found::Limit(key, notes)),
        (_, Ok(Some(_))) => Some(Found::Limit(lock, notes)),
        _ => None,
    }
}

/// Resolves a name that no pod or claim has to a limit or lock, or else builds the error.
async fn find_other(
    server: &Server,
    kind: Option<HolderKind>,
    name: &str,
) -> Result<Found, CliError> {
    let namespace = &server.namespace;
    if kind.is_none() {
        let hint = find_workload(server, name).await.map(|workload| {
            format!(
                "no pod or claim {namespace}/{name} was found, but {workload} exists: run `{}`",
                CommandLine::sluice("why")
                    .arg(workload.short())
                    .namespace(namespace)
            )
        });
        if let Some(limit) = find_limit(server, name, hint.clone()).await {
            return Ok(limit);
        }
        if let Some(hint) = hint {
            return Err(CliError::Missing(hint));
        }
    }

    let leases = match kind {
        Some(HolderKind::Claim | HolderKind::Job) => Vec::new(),
        Some(HolderKind::Pod) | None => holders::of_missing_pod(server, name).await,
    };
    if !leases.is_empty() {
        let leases = leases.join("; ");
        let message = format!("pod {namespace}/{name} does not exist; {leases}");
        return Err(CliError::Missing(message));
    }

    let (what, plural, ended) = match kind {
        Some(HolderKind::Pod) => ("pod", "pods", ""),
        Some(HolderKind::Claim | HolderKind::Job) => (
            "claim",
            "slotclaims",
            "; finished claims are deleted after a while",
        ),
        None => (
            "pod or claim",
            "pods,slotclaims",
            "; finished claims are deleted after a while, and a Job must be specified as job/NAME",
        ),
    };
    Err(CliError::Missing(format!(
        "{what} {namespace}/{name} does not exist; run `{}` to list them, or use -n to select \
         another namespace{ended}",
        CommandLine::kubectl("get").arg(plural).namespace(namespace)
    )))
}

async fn read_pod(server: &Server, name: &str) -> Result<Option<RequestInfo>, CliError> {
    let namespace = &server.namespace;
    let api = requests::api(&server.client, HolderKind::Pod, Some(namespace));
    let read_error = |source| failed(format!("failed to read pod {namespace}/{name}"), source);
    let found = apiserver::get_opt(&api, name).await.map_err(read_error)?;

    let request = found.map(|object| pods::read(&object));
    let invalid = |why| CliError::Unfinished(format!("pod {namespace}/{name} is invalid: {why}"));
    request.transpose().map_err(invalid)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cli::fixtures;

    #[test]
    fn podless_job_message_names_its_controller() {
        let job = Workload::parse("job/a").unwrap();
        let left_alone = |why, suspended| PodFallback::LeftAlone {
            why,
            suspended,
            starter: None,
        };
        let started_by = |starter| PodFallback::LeftAlone {
            why: LeftAlone::TemplateAsks,
            suspended: true,
            starter: Some(starter),
        };
        for (fallback, expected) in [
            (
                PodFallback::Missing,
                "Job a does not exist in namespace team",
            ),
            (PodFallback::Unknown, "Job a has no pods in namespace team"),
            (
                left_alone(LeftAlone::Kueue, true),
                "Job a has no pods yet: Kueue starts this Job",
            ),
            (
                left_alone(LeftAlone::AsksNothing, true),
                "Job a is suspended, and Sluice does not start it: the Job's own metadata has none of",
            ),
            (
                started_by(ExternalController::Kueue),
                "Job a is suspended: Kueue will start it when its queue has capacity",
            ),
            (
                started_by(ExternalController::Owner),
                "Job a is suspended: the controller that owns it will start it",
            ),
            (
                left_alone(LeftAlone::AsksNothing, false),
                "Job a has no pods in namespace team",
            ),
        ] {
            let text = fallback.without_pods(&job, "team");
            assert!(text.starts_with(expected), "{text}");
        }
    }

    #[test]
    fn finished_job_is_described_by_its_condition() {
        let failed = |reason| json!({"type": "Failed", "status": "True", "reason": reason, "message": "why"});
        let deadline = format!(
            "(DeadlineExceeded): why; see {}",
            manual("workloads.md#jobs")
        );
        for (condition, expected) in [
            (
                json!({"type": "Complete", "status": "True"}),
                Some("is complete"),
            ),
            (
                failed("BackoffLimitExceeded"),
                Some("has failed (BackoffLimitExceeded): why"),
            ),
            (failed("DeadlineExceeded"), Some(deadline.as_str())),
            (json!({"type": "Failed", "status": "False"}), None),
            (json!({"type": "Suspended", "status": "True"}), None),
        ] {
            let mut job = fixtures::job("a", 1, json!({}));
            job.data["status"] = json!({"conditions": [condition]});
            let outcome = final_condition(&job).map(describe_outcome);
            assert_eq!(outcome.is_some(), expected.is_some(), "{outcome:?}");
            let outcome = outcome.unwrap_or_default();
            assert!(outcome.ends_with(expected.unwrap_or_default()), "{outcome}");
        }
    }

    #[test]
    fn workload_is_represented_by_its_oldest_waiter_or_its_last_attempt() {
        let pod = |minute, phase: &str| {
            let mut pod = fixtures::waiting("a", minute, json!({"sluice.dev/slots": "db"}));
            pod.data["status"]["phase"] = phase.into();
            Relevance::of(&fixtures::pod(&pod))
        };
        let pods = [
            pod(3, "Pending"),
            pod(4, "Pending"),
            pod(2, "Succeeded"),
            pod(1, "Failed"),
        ];
        assert!(pods.is_sorted());
    }

    #[test]
    fn pod_and_claim_names_follow_kubectl_syntax() {
        for (input, expected) in [
            ("a", (None, "a")),
            ("Pod/a", (Some(HolderKind::Pod), "a")),
            ("claim/a", (Some(HolderKind::Claim), "a")),
            ("sclaim/a", (Some(HolderKind::Claim), "a")),
            ("SlotClaims/a", (Some(HolderKind::Claim), "a")),
            ("pods/a", (Some(HolderKind::Pod), "a")),
            ("slotclaim.sluice.dev/a", (Some(HolderKind::Claim), "a")),
        ] {
            assert_eq!(parse_name(input).unwrap(), expected, "{input}");
        }
        for bad in ["node/a", "pod/", "claim/", "a/b/c", "pod.apps/a"] {
            let error = parse_name(bad).unwrap_err().to_string();
            assert!(error.contains("pod/NAME, claim/NAME"), "{error}");
        }
    }
}
