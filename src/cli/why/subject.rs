//! Reads the object that `sluice why` is asked about: a pod, a claim, a Job, or a pod of a workload. Tested below and
//! on the real control plane (`tests/it/cli`).

use jiff::Timestamp;
use kube::ResourceExt as _;
use kube::api::{DynamicObject, ListParams};

use crate::cli::error::{CliError, failed};
use crate::cli::look::explain::holders;
use crate::cli::look::request::{self, RequestRead};
use crate::cli::look::workload::{CRON_JOB, Workload};
use crate::cli::look::{Server, claims, jobs, pods};
use crate::cli::objects::list_pages;
use crate::controller::translate::{LeftAlone, Starter};
use crate::ledger::{HolderKind, Version};

/// What the user asks about.
pub(super) enum Subject<'a> {
    Workload(Workload),
    /// A pod or a claim, with its kind if the user has given one.
    Named(Option<HolderKind>, &'a str),
}

impl<'a> Subject<'a> {
    pub(super) fn parse(text: &'a str) -> Result<Self, CliError> {
        if let Some(workload) = Workload::spelled(text) {
            return Ok(Self::Workload(workload));
        }
        named(text).map(|(kind, name)| Self::Named(kind, name))
    }
}

/// Reads what the user asks about. Adds a note if one pod stands for several.
pub(super) async fn read(
    server: &Server,
    subject: &Subject<'_>,
    priority_max: Option<i32>,
) -> Result<(RequestRead, Option<String>), CliError> {
    match subject {
        Subject::Workload(cron) if cron.kind == CRON_JOB => {
            let job = newest_job(server, cron).await?;
            let (read, note) = read_workload(server, &job, priority_max).await?;
            let note = note.map_or_else(String::new, |note| format!("; {note}"));
            let of = format!("{cron}: this is about {job}, its newest Job{note}");
            Ok((read, Some(of)))
        }
        Subject::Workload(workload) => read_workload(server, workload, priority_max).await,
        Subject::Named(kind, name) => {
            let read = read_named(server, (*kind, name), priority_max).await?;
            Ok((read, None))
        }
    }
}

/// Why the answer about a Job is about one of its pods.
enum ByPods {
    /// The workload is no Job, or the Job cannot be read. Its pods may be readable.
    Unknown,
    /// There is no Job of this name.
    Missing,
    /// The Job does not ask for slots as a whole.
    LeftAlone {
        why: LeftAlone,
        suspended: bool,
        /// What resumes the Job in place of Sluice.
        starter: Option<Starter>,
    },
}

impl ByPods {
    /// A note to add to the answer about a pod.
    fn note(&self) -> Option<&'static str> {
        match self {
            Self::LeftAlone {
                why: why @ (LeftAlone::Kueue | LeftAlone::Owned),
                ..
            } => Some(why.sentence()),
            _ => None,
        }
    }

    /// The error message if there are no pods either.
    fn without_pods(&self, workload: &Workload, namespace: &str) -> String {
        let name = &workload.name;
        match self {
            Self::Missing => format!(
                "{workload} does not exist in namespace {namespace}; `kubectl get jobs` lists them, and -n chooses another namespace. A deleted Job keeps its slots until its pods have ended: `sluice holders` shows it"
            ),
            Self::LeftAlone {
                why: LeftAlone::AsksNothing | LeftAlone::TemplateAsks,
                suspended: true,
                starter: Some(starter),
            } => {
                let starter = match starter {
                    Starter::Kueue => "Kueue starts it when its queue has room",
                    Starter::Owner => "the controller that owns it starts it",
                };
                format!(
                    "{workload} is suspended: {starter}; `kubectl describe job {name} -n {namespace}` says more"
                )
            }
            Self::LeftAlone {
                why: why @ (LeftAlone::AsksNothing | LeftAlone::TemplateAsks),
                suspended: true,
                starter: None,
            } => format!(
                "{workload} is suspended, and Sluice does not start it: {}. To start it: kubectl patch job {name} -n {namespace} -p '{{\"spec\":{{\"suspend\":false}}}}'",
                why.sentence()
            ),
            Self::LeftAlone {
                why: why @ (LeftAlone::Kueue | LeftAlone::Owned),
                ..
            } => format!("{workload} has no pods yet: {}", why.sentence()),
            Self::Unknown | Self::LeftAlone { .. } => format!(
                "{workload} has no pods in namespace {namespace}; `kubectl describe` says why, and -n chooses another namespace"
            ),
        }
    }
}

/// Reads the Job itself, if it asks for slots as a whole.
async fn read_job(
    server: &Server,
    name: &str,
    priority_max: Option<i32>,
) -> Result<RequestRead, ByPods> {
    let found = request::api(&server.client, HolderKind::Job, Some(&server.namespace));
    let found = found.get_opt(name).await.map_err(|_| ByPods::Unknown)?;
    let object = found.ok_or(ByPods::Missing)?;
    if let Some(why) = jobs::left_alone(&object) {
        let suspended = object.data["spec"]["suspend"] == true;
        return Err(ByPods::LeftAlone {
            why,
            suspended,
            starter: jobs::starter(&object),
        });
    }
    let classes = jobs::classes(&server.client).await;
    jobs::read(&object, &classes, priority_max).map_err(|_| ByPods::Unknown)
}

/// Reads the pod of a workload that has waited longest, else one that has not ended, else any. Reads a Job itself if it
/// asks for slots as a whole.
async fn read_workload(
    server: &Server,
    workload: &Workload,
    priority_max: Option<i32>,
) -> Result<(RequestRead, Option<String>), CliError> {
    let namespace = &server.namespace;
    let by_pods = match workload.kind {
        "Job" => match read_job(server, &workload.name, priority_max).await {
            Ok(job) => return Ok((job, None)),
            Err(by_pods) => by_pods,
        },
        _ => ByPods::Unknown,
    };
    let (mut count, mut waiting) = (0_usize, 0_usize);
    let mut best: Option<((u8, u64, Version), RequestRead)> = None;
    let look = |object: DynamicObject| {
        if !workload.owns(&object) {
            return;
        }
        let Ok(pod) = pods::read(&object, priority_max) else {
            return;
        };
        count = count.saturating_add(1);
        let order = match pod.phase.as_str() {
            "Gated" => 0,
            phase if request::is_over(phase) => 3,
            // Prefer pods that ask for something: those of an earlier template may not.
            _ => 2_u8.saturating_sub(u8::from(pod.asks)),
        };
        waiting = waiting.saturating_add(usize::from(order == 0));
        let order = (order, pod.view.arrival.0, pod.view.version);
        if best.as_ref().is_none_or(|(least, _)| order < *least) {
            best = Some((order, pod));
        }
    };
    let api = request::api(&server.client, HolderKind::Pod, Some(namespace));
    list_pages(&api, "pods", ListParams::default(), look).await?;
    let Some((_, pod)) = best else {
        return Err(CliError::Missing(by_pods.without_pods(workload, namespace)));
    };
    let note = format!(
        "{workload}: {waiting} of {count} pods wait; this is about {}{}",
        pod.view.name,
        by_pods
            .note()
            .map_or_else(String::new, |why| format!("; {why}"))
    );
    Ok((pod, Some(note)))
}

/// The newest Job of a CronJob. Its name ends with a number that people do not know.
async fn newest_job(server: &Server, cron: &Workload) -> Result<Workload, CliError> {
    let mut newest: Option<(Option<Timestamp>, String)> = None;
    let look = |job: DynamicObject| {
        let created = job.metadata.creation_timestamp.as_ref().map(|it| it.0);
        let is_newer = newest.as_ref().is_none_or(|(than, _)| created > *than);
        if is_newer && cron.owns(&job) {
            newest = Some((created, job.name_any()));
        }
    };
    let api = request::api(&server.client, HolderKind::Job, Some(&server.namespace));
    list_pages(&api, "jobs", ListParams::default(), look).await?;
    let (_, name) = newest.ok_or_else(|| {
        CliError::Missing(format!(
            "{cron} has no Jobs in namespace {}; `kubectl get cronjobs` lists them, and -n chooses another namespace",
            server.namespace
        ))
    })?;
    Ok(Workload { kind: "Job", name })
}

/// The workload with this name that has pods, if people have left out its kind.
async fn workload_called(server: &Server, name: &str) -> Option<Workload> {
    let mut found = None;
    let look = |pod: DynamicObject| {
        let workload = Workload::of(&pod).filter(|it| it.name == name);
        found = found.take().or(workload);
    };
    let api = request::api(&server.client, HolderKind::Pod, Some(&server.namespace));
    // Without an answer there is no hint.
    let _ = list_pages(&api, "pods", ListParams::default(), look).await;
    found
}

/// Reads the name of a pod or claim, and its kind if the user has given one.
fn named(text: &str) -> Result<(Option<HolderKind>, &str), CliError> {
    request::spelled(text).ok_or_else(|| {
        CliError::Usage(format!(
            "{text} does not name a pod, claim or workload: write NAME, pod/NAME, claim/NAME, job/NAME, cronjob/NAME, deploy/NAME, sts/NAME, climit/NAME or lock/NAME, and its namespace with -n"
        ))
    })
}

/// Reads the pod or claim with this name. If no kind is given, a pod is preferred.
async fn read_named(
    server: &Server,
    (kind, name): (Option<HolderKind>, &str),
    priority_max: Option<i32>,
) -> Result<RequestRead, CliError> {
    let namespace = &server.namespace;
    let pod = match kind {
        Some(HolderKind::Claim | HolderKind::Job) => Ok(None),
        Some(HolderKind::Pod) | None => read_pod(server, name, priority_max).await,
    };
    // If a pod may not be read, it may still exist.
    let mut unread = None;
    match pod {
        Ok(Some(pod)) => return Ok(pod),
        Ok(None) => {}
        // A caller who may read only claims gets an answer about claims.
        Err(error) if kind.is_none() && error.is_forbidden() => unread = Some(error),
        Err(error) => return Err(error),
    }
    if kind != Some(HolderKind::Pod) {
        let api = request::api(&server.client, HolderKind::Claim, Some(namespace));
        match api.get_opt(name).await {
            Ok(Some(object)) => return Ok(claims::read(object, priority_max)),
            Ok(None) => {}
            Err(source) => {
                let what = format!("claim {namespace}/{name} cannot be read");
                let error = failed(what, source);
                // A server without the CRD has no claims.
                if kind.is_some() || !error.is_not_found() {
                    unread.get_or_insert(error);
                }
            }
        }
    }
    if let Some(error) = unread {
        return Err(error);
    }
    if kind.is_none()
        && let Some(workload) = workload_called(server, name).await
    {
        return Err(CliError::Missing(format!(
            "there is no pod or claim {namespace}/{name}, but {workload}: write `sluice why {} -n {namespace}`",
            workload.short()
        )));
    }
    let (what, plural, ended) = match kind {
        Some(HolderKind::Pod) => ("pod", "pods", ""),
        Some(HolderKind::Claim | HolderKind::Job) => (
            "claim",
            "slotclaims",
            "; a claim is deleted a while after it has ended",
        ),
        None => (
            "pod or claim",
            "pods,slotclaims",
            "; a claim is deleted a while after it has ended, and a Job is named with its kind: job/NAME",
        ),
    };
    let leases = match kind {
        Some(HolderKind::Claim | HolderKind::Job) => String::new(),
        Some(HolderKind::Pod) | None => holders::of_missing_pod(server, name).await,
    };
    if !leases.is_empty() {
        let message = format!("pod {namespace}/{name} does not exist{leases}");
        return Err(CliError::Missing(message));
    }
    Err(CliError::Missing(format!(
        "{what} {namespace}/{name} does not exist; `kubectl get {plural} -n {namespace}` lists them, and -n chooses another namespace{ended}"
    )))
}

async fn read_pod(
    server: &Server,
    name: &str,
    priority_max: Option<i32>,
) -> Result<Option<RequestRead>, CliError> {
    let namespace = &server.namespace;
    let api = request::api(&server.client, HolderKind::Pod, Some(namespace));
    let unread = |source| failed(format!("pod {namespace}/{name} cannot be read"), source);
    let found = api.get_opt(name).await.map_err(unread)?;
    let read = found.map(|object| pods::read(&object, priority_max));
    let invalid = |why| CliError::Unfinished(format!("pod {namespace}/{name} is invalid: {why}"));
    read.transpose().map_err(invalid)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_message_about_a_job_without_pods_says_who_starts_it() {
        let job = Workload::spelled("job/a").unwrap();
        let left_alone = |why, suspended| ByPods::LeftAlone {
            why,
            suspended,
            starter: None,
        };
        let started_by = |starter| ByPods::LeftAlone {
            why: LeftAlone::TemplateAsks,
            suspended: true,
            starter: Some(starter),
        };
        for (by_pods, said) in [
            (ByPods::Missing, "Job a does not exist in namespace team"),
            (ByPods::Unknown, "Job a has no pods in namespace team"),
            (
                left_alone(LeftAlone::Kueue, true),
                "Job a has no pods yet: Kueue starts this Job",
            ),
            (
                left_alone(LeftAlone::AsksNothing, true),
                "Job a is suspended, and Sluice does not start it: the Job has none of",
            ),
            (
                started_by(Starter::Kueue),
                "Job a is suspended: Kueue starts it when its queue has room",
            ),
            (
                started_by(Starter::Owner),
                "Job a is suspended: the controller that owns it starts it",
            ),
            (
                left_alone(LeftAlone::AsksNothing, false),
                "Job a has no pods in namespace team",
            ),
        ] {
            let text = by_pods.without_pods(&job, "team");
            assert!(text.starts_with(said), "{text}");
        }
    }

    #[test]
    fn pods_and_claims_are_named_as_for_kubectl() {
        for (said, meant) in [
            ("a", (None, "a")),
            ("Pod/a", (Some(HolderKind::Pod), "a")),
            ("claim/a", (Some(HolderKind::Claim), "a")),
            ("sclaim/a", (Some(HolderKind::Claim), "a")),
            ("SlotClaims/a", (Some(HolderKind::Claim), "a")),
            ("pods/a", (Some(HolderKind::Pod), "a")),
            ("slotclaim.sluice.dev/a", (Some(HolderKind::Claim), "a")),
        ] {
            assert_eq!(named(said).unwrap(), meant, "{said}");
        }
        for bad in ["node/a", "pod/", "claim/", "a/b/c", "pod.apps/a"] {
            let error = named(bad).unwrap_err().to_string();
            assert!(error.contains("pod/NAME, claim/NAME"), "{error}");
        }
    }
}
