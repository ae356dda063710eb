//! Compares a request with the template that it was created from.
//!
//! Users correct a request in the template, but most workloads replace a pod only after it has
//! started. Such a pod keeps waiting with the previous request. Deleting it is advised only if the
//! corrected part is the one that blocks it. Objects that cannot be read produce no advice.

use kube::api::{Api, ApiResource, DynamicObject};
use kube::core::GroupVersionKind;
use kube::{Client, ResourceExt as _};
use serde_json::Value;

use crate::api::request::MentionKind;
use crate::api::{self, names};
use crate::cli::args::Server;
use crate::cli::command_line::{CommandLine, changes};
use crate::cli::query::model::diagnosis::Diagnosis;
use crate::cli::query::model::request::RequestInfo;
use crate::cli::query::model::workload::{CRON_JOB, Workload};
use crate::cli::query::read::snapshot::Snapshot;
use crate::cli::query::read::{jobs, requests};
use crate::cli::query::report::holds::quoted;
use crate::ledger::{Cause, HolderKind, LimitKey, LimitKind, Name, Reason};
use crate::webhook::pod_rules::recorded;

/// A waiting request that its workload will not replace.
#[derive(Debug)]
pub(super) struct Outdated {
    pub(super) diagnosis: Diagnosis,
    /// The command that replaces the request, if it cannot start otherwise.
    pub(super) command: Option<CommandLine>,
}

/// The state of a waiting request that affects its comparison with a template.
#[derive(Default)]
struct Wait<'a> {
    /// The `podLabel`s of the request's families.
    labels: Vec<&'a str>,
    cause: Option<Cause>,
}

impl Wait<'_> {
    /// Returns whether the request is at fault for its wait, and changing the annotation or label
    /// `key` from the entries `own` to `current` removes that fault. The request is in `namespace`.
    fn is_ended_by(&self, namespace: &str, key: &str, own: &[&str], current: &[&str]) -> bool {
        let Some(cause) = &self.cause else {
            return false;
        };
        let is_worker = cause.limit().is_some_and(|limit| limit.parent().is_some());
        let is_label = !names::REQUEST_ANNOTATIONS.contains(&key);
        let is_entry_changed = own
            .iter()
            .filter(|entry| !current.contains(entry))
            .filter_map(|entry| limit_of_entry(namespace, key, entry))
            .any(|requested| concerns(cause, &requested));

        match cause.code() {
            Reason::BadAnnotation => !is_label,
            Reason::WorkerUnknown => is_entry_changed || is_label,
            Reason::ExceedsLimit => is_entry_changed || (is_label && is_worker),
            Reason::LimitNotFound => is_entry_changed || key == names::IF_MISSING,
            Reason::NoDecay | Reason::NamespaceNotAllowed | Reason::PodsOnly => is_entry_changed,
            _ => false,
        }
    }
}

/// Returns the limit or lock that one entry of the annotation `key` requests.
fn limit_of_entry(namespace: &str, key: &str, entry: &str) -> Option<LimitKey> {
    let annotations = [(key.to_owned(), entry.to_owned())].into();
    let mention = api::request::parse(&annotations).ok()??.mentions.pop()?;
    let kind = match mention.kind() {
        MentionKind::Limit => LimitKind::Limit,
        MentionKind::Lock => LimitKind::Lock,
    };
    let namespace = mention.namespace.as_deref().unwrap_or(namespace);
    let name = mention.key.object_name();
    Some(LimitKey::new(kind, namespace.into(), name.into()))
}

/// Returns whether `cause` names the requested limit, its family, or one of its workers.
fn concerns(cause: &Cause, requested: &LimitKey) -> bool {
    let Some(named) = cause.limit() else {
        return false;
    };
    let is_worker_of = |worker: &LimitKey, family: &LimitKey| {
        worker.parent().is_some_and(|(parent, _)| parent == *family)
    };
    // A missing limit is named as it was requested.
    let can_be_resolved = cause.code() != Reason::LimitNotFound;
    named == requested
        || (can_be_resolved && (is_worker_of(named, requested) || is_worker_of(requested, named)))
}

/// A part of a request that differs from its template.
struct Difference {
    description: String,
    /// Whether that part blocks the request.
    is_cause: bool,
}

impl Difference {
    /// Adds the fix to the facts, if the request cannot start without it.
    fn advise(&self, facts: String, fix: &str, command: CommandLine) -> Outdated {
        Outdated {
            diagnosis: Diagnosis {
                options: Vec::from_iter(self.is_cause.then(|| fix.to_owned())),
                ..Diagnosis::of_fact(facts)
            },
            command: self.is_cause.then_some(command),
        }
    }
}

/// A workload and its object.
struct Owner {
    workload: Workload,
    object: DynamicObject,
}

impl Owner {
    /// Reads the workload that controls a pod or Job.
    async fn of(server: &Server, child: &DynamicObject) -> Option<Self> {
        Self::read(server, Workload::of(child)?, &child.namespace()?).await
    }

    async fn read(server: &Server, workload: Workload, namespace: &str) -> Option<Self> {
        let object = read_workload(&server.client, &workload, &Name::from(namespace)).await?;
        Some(Self { workload, object })
    }
}

/// Reads a workload of a built-in kind. Returns `None` if that fails.
pub(super) async fn read_workload(
    client: &Client,
    workload: &Workload,
    namespace: &Name,
) -> Option<DynamicObject> {
    let kind = GroupVersionKind::gvk(workload.built_in_group()?, "v1", workload.kind);
    let resource = ApiResource::from_gvk(&kind);
    let api = Api::namespaced_with(client.clone(), namespace.as_str(), &resource);
    api.get(&workload.name).await.ok()
}

/// Returns advice if a waiting pod or Job requests something other than its current template.
pub(super) async fn outdated(
    server: &Server,
    waiting: &RequestInfo,
    snapshot: &Snapshot,
) -> Option<Outdated> {
    waiting.owner.as_ref()?;
    let view = &waiting.view;
    let api = requests::api(&server.client, view.kind(), Some(view.namespace.as_str()));
    let object = api.get(view.name.as_str()).await.ok()?;
    let owner = Owner::of(server, &object).await?;

    let keys = snapshot.named_limits(&view.uid);
    let families = keys
        .iter()
        .filter_map(|key| snapshot.limits.get(key)?.spec.read()?.family.as_ref());
    let wait = Wait {
        labels: families.map(|family| family.label.as_str()).collect(),
        cause: snapshot.cause(&view.uid),
    };

    if view.kind() == HolderKind::Job {
        return of_run(&object, &object, &owner, "/spec/jobTemplate", &wait);
    }
    if owner.workload.kind != "Job" {
        return of_pod(&object, &owner, &wait);
    }

    let cron = Owner::of(server, &owner.object).await?;
    let template = "/spec/jobTemplate/spec/template";
    of_run(&object, &owner.object, &cron, template, &wait)
}

/// Compares a pod with the template of its Deployment, StatefulSet, DaemonSet or ReplicaSet.
fn of_pod(pod: &DynamicObject, owner: &Owner, wait: &Wait<'_>) -> Option<Outdated> {
    let difference = difference(pod, owner, "/spec/template", wait)?;
    let workload = &owner.workload;
    let spec = &owner.object.data["spec"];
    let facts = format!(
        "the pod has {} in the current template of {workload}",
        difference.description
    );

    let is_replaced_by_deletion = match workload.kind {
        // Resuming it would also roll out any other edit.
        "Deployment" if spec["paused"] == true => {
            return Some(Outdated {
                diagnosis: Diagnosis::of_fact(format!(
                    "{facts}, which applies it when you resume its paused rollout"
                )),
                command: None,
            });
        }
        "StatefulSet" => is_updated_by_deletion(pod, &owner.object),
        "DaemonSet" => spec["updateStrategy"]["type"] == "OnDelete",
        kind => kind == "ReplicaSet",
    };
    if !is_replaced_by_deletion {
        return None;
    }

    let facts = format!("{facts}, which does not replace a waiting pod");
    let command = changes::delete(HolderKind::Pod, &pod.name_any(), &pod.namespace()?);
    Some(difference.advise(facts, "delete the pod, which has never run", command))
}

/// Returns whether a StatefulSet would recreate the pod from a newer template. It would not if the
/// pod itself was edited, or is below the partition of a staged update.
fn is_updated_by_deletion(pod: &DynamicObject, set: &DynamicObject) -> bool {
    let revision = pod.labels().get("controller-revision-hash");
    let partition = &set.data["spec"]["updateStrategy"]["rollingUpdate"]["partition"];
    let ordinal = pod
        .labels()
        .get("apps.kubernetes.io/pod-index")
        .and_then(|index| index.parse::<u64>().ok());
    revision.map(String::as_str) != set.data["status"]["updateRevision"].as_str()
        && ordinal.unwrap_or(0) >= partition.as_u64().unwrap_or(0)
}

/// Compares a Job, or its pod, with the `template` of its CronJob.
fn of_run(
    waiting: &DynamicObject,
    job: &DynamicObject,
    cron: &Owner,
    template: &str,
    wait: &Wait<'_>,
) -> Option<Outdated> {
    let workload = &cron.workload;
    if workload.kind != CRON_JOB {
        return None;
    }

    let difference = difference(waiting, cron, template, wait)?;
    let facts = format!(
        "this run has {} in the current template of {workload}, which applies only to later runs",
        difference.description
    );
    let name = job.name_any();
    let fix = format!("delete Job {name}, which cancels the run and stops any running pods");
    let command = changes::delete(HolderKind::Job, &name, &job.namespace()?);
    Some(difference.advise(facts, &fix, command))
}

/// Returns a part of a request that differs from the template at the pointer `template`, preferably
/// the one that blocks it.
fn difference(
    waiting: &DynamicObject,
    owner: &Owner,
    template: &str,
    wait: &Wait<'_>,
) -> Option<Difference> {
    // If the template has never changed, a user or a mutating webhook edited the request.
    if owner.object.metadata.generation? <= 1 {
        return None;
    }
    let metadata: &Value = &owner.object.data.pointer(template)?["metadata"];
    let namespace = waiting.namespace()?;

    let annotations = names::REQUEST_ANNOTATIONS
        .into_iter()
        .map(|key| (key, waiting.annotations(), "annotations"));
    // Kubernetes adds labels of its own, such as the Job's name, which no template has.
    let labels = wait
        .labels
        .iter()
        .copied()
        .filter(|key| metadata["labels"][*key].is_string());
    let labels = labels
        .chain([names::WORKER])
        .map(|key| (key, waiting.labels(), "labels"));
    let differences = annotations.chain(labels).filter_map(|(key, own, field)| {
        let own = own.get(key).map(String::as_str);
        let current = metadata[field][key].as_str();
        let describe = |value: Option<&str>| match value {
            Some(_) => format!("{key}{}", quoted(value)),
            None => format!("no {key}"),
        };
        let [before, after] = [own, current].map(|value| without_rules(waiting, key, value));
        (before != after).then(|| Difference {
            description: format!("{}, but there is {}", describe(own), describe(current)),
            is_cause: wait.is_ended_by(&namespace, key, &before, &after),
        })
    });
    differences.min_by_key(|difference| !difference.is_cause)
}

/// Returns the entries of an annotation, except those that pod rules requested for `waiting`.
fn without_rules<'a>(waiting: &DynamicObject, key: &str, value: Option<&'a str>) -> Vec<&'a str> {
    let record = if names::ASKING_ANNOTATIONS.contains(&key) {
        waiting.annotations().get(names::RULES)
    } else {
        None
    };
    let is_added =
        |entry: &str| record.is_some_and(|record| recorded(record).any(|pair| pair.1 == entry));

    let entries = value
        .into_iter()
        .flat_map(|list| list.split(','))
        .map(str::trim);
    entries.filter(|entry| !is_added(entry)).collect()
}

/// Returns advice if a whole Job, or the workload of a pod, has an annotation without effect.
pub(crate) async fn misplaced(server: &Server, request: &RequestInfo) -> Option<String> {
    let view = &request.view;
    let is_whole_job = view.kind() == HolderKind::Job;
    let workload = if is_whole_job {
        Workload {
            kind: "Job",
            name: view.name.to_string(),
        }
    } else {
        request.workload.clone()?
    };
    let owner = Owner::read(server, workload, view.namespace.as_str()).await?;

    if !is_whole_job
        && let Some(unknown) = api::request::unknown_annotation(owner.object.annotations())
    {
        return Some(format!("on {}, {unknown}", owner.workload));
    }
    // The pods of a whole Job can have a request from a pod rule, to which their options apply.
    let is_part_of_job = !is_whole_job
        && owner.workload.kind == "Job"
        && jobs::unmanaged_reason(&owner.object).is_none();
    if is_part_of_job {
        return None;
    }
    match without_effect(&owner, is_whole_job) {
        None if owner.workload.kind == "Job" => {
            on_cron_job(&Owner::of(server, &owner.object).await?)
        }
        advice => advice,
    }
}

/// Returns advice if a CronJob has an annotation in its own metadata, and in neither template.
fn on_cron_job(cron: &Owner) -> Option<String> {
    let job = cron.object.data.pointer("/spec/jobTemplate")?;
    let templates = [job, &job["spec"]["template"]];
    let is_in_template = |key: &str| {
        templates
            .iter()
            .any(|template| template["metadata"]["annotations"][key].is_string())
    };
    let key = names::REQUEST_ANNOTATIONS
        .into_iter()
        .find(|key| cron.object.annotations().contains_key(*key) && !is_in_template(key))?;
    Some(format!(
        "{} has the annotation {key} in its own metadata, where it has no effect: move it to \
         spec.jobTemplate.spec.template.metadata.annotations",
        cron.workload
    ))
}

/// Compares the annotations of a workload with those of its pod template.
fn without_effect(owner: &Owner, is_whole_job: bool) -> Option<String> {
    let workload = &owner.workload;
    let template = &owner.object.data["spec"]["template"]["metadata"]["annotations"];
    names::REQUEST_ANNOTATIONS.into_iter().find_map(|key| {
        let own = owner.object.annotations().get(key).map(String::as_str);
        let in_template = template[key].as_str();
        let (ignored, place, fix) = if is_whole_job {
            (in_template, "in", "move it to metadata.annotations")
        } else if key == names::ONLY_LATEST {
            (own, "outside", "remove it, or use a Job with the request in its metadata.annotations")
        } else {
            (own, "outside", "move it to spec.template.metadata.annotations")
        };
        (ignored.is_some() && own != in_template).then(|| {
            format!("{workload} has the annotation {key} {place} its pod template, where it has no effect: {fix}")
        })
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cli::fixtures;

    fn pod(slots: &str) -> DynamicObject {
        let mut pod = fixtures::waiting("db-0", 1, json!({"sluice.dev/slots": slots}));
        let revision = ("controller-revision-hash".to_owned(), "old".to_owned());
        pod.labels_mut().extend([revision]);
        pod
    }

    fn key(name: &str) -> LimitKey {
        LimitKey::new(LimitKind::Limit, "team".into(), name.into())
    }

    fn missing(name: &str) -> Wait<'static> {
        Wait {
            cause: Some(Cause::NotFound(key(name))),
            ..Wait::default()
        }
    }

    fn template() -> Value {
        json!({"metadata": {"annotations": {"sluice.dev/slots": "gpu"}}})
    }

    fn owner(workload: &str, mut spec: Value) -> Owner {
        spec["template"] = template();
        let object = json!({"metadata": {"generation": 2}, "spec": spec, "status": {"updateRevision": "new"}});
        Owner {
            workload: Workload::parse(workload).unwrap(),
            object: serde_json::from_value(object).unwrap(),
        }
    }

    #[test]
    fn advice_is_given_only_if_pod_is_not_replaced() {
        let delete = Some("kubectl delete pod db-0 -n team");
        let staged = json!({"updateStrategy": {"rollingUpdate": {"partition": 1}}});
        let on_delete = json!({"updateStrategy": {"type": "OnDelete"}});
        for (workload, spec, expected) in [
            ("sts/db", json!({}), delete),
            ("sts/db", staged, None),
            ("rs/db", json!({}), delete),
            ("ds/db", on_delete, delete),
            ("ds/db", json!({}), None),
            ("deploy/db", json!({"paused": true}), None),
            ("deploy/db", json!({}), None),
        ] {
            let owner = owner(workload, spec);
            let command = of_pod(&pod("gpx"), &owner, &missing("gpx"))
                .and_then(|outdated| Some(outdated.command?.to_string()));
            assert_eq!(command.as_deref(), expected, "{workload}");
            assert!(
                of_pod(&pod("gpu"), &owner, &missing("gpx")).is_none(),
                "{workload}"
            );
        }
    }

    #[test]
    fn run_is_deleted_only_if_the_edit_removes_its_obstacle() {
        let gpu = || key("gpu");
        for (slots, priority, cause, is_advised) in [
            ("gpu", Some("-10"), Cause::NoRoom(gpu()), false),
            ("gpu=2", None, Cause::NoRoom(gpu()), false),
            ("gpu=2", None, Cause::Quarantined(gpu()), false),
            ("gpu", Some("-10"), Cause::NotFound(gpu()), false),
            ("gpu, db", None, Cause::NotFound(gpu()), false),
            ("gpu, db", None, Cause::NotFound(key("db")), true),
            ("gpu=9", Some("-10"), Cause::ExceedsLimit(gpu()), true),
        ] {
            let mut run = pod(slots);
            let priority = priority.map(|value| (names::PRIORITY.to_owned(), value.to_owned()));
            run.annotations_mut().extend(priority);
            let wait = Wait {
                cause: Some(cause),
                ..Wait::default()
            };
            let cron = owner("cronjob/load", json!({}));
            let outdated = of_run(&run, &run, &cron, "/spec/template", &wait).unwrap();
            assert_eq!(outdated.command.is_some(), is_advised, "{outdated:?}");
            assert_eq!(
                outdated.diagnosis.to_string().contains("delete"),
                is_advised,
                "{outdated:?}"
            );
        }
    }

    #[test]
    fn only_an_edit_of_the_blocking_entry_ends_a_wait() {
        let exceeds = |name| Cause::ExceedsLimit(key(name));
        let missing = |name| Cause::NotFound(key(name));
        for (cause, annotation, edited, is_ended) in [
            (missing("db"), names::SLOTS, "db=2", true),
            (missing("db"), names::SLOTS, "team/db", true),
            (missing("db"), names::SLOTS, "db-replica", false),
            (missing("db"), names::SLOTS, "db:replica", false),
            (missing("db"), names::SLOTS, "other/db", false),
            (missing("db"), names::SLOTS, "db/cache", false),
            (missing("db"), names::LOCKS, "db", false),
            (exceeds("gpu--a"), names::SLOTS, "gpu=9", true),
            (exceeds("gpu--a"), names::SLOTS, "gpu:a=9", true),
            (exceeds("gpu--a"), names::SLOTS, "gpu:b=9", false),
        ] {
            let wait = Wait {
                cause: Some(cause),
                ..Wait::default()
            };
            assert_eq!(
                wait.is_ended_by("team", annotation, &[edited], &[]),
                is_ended,
                "{annotation}: {edited}"
            );
        }
    }

    #[test]
    fn directly_edited_pod_is_not_outdated() {
        let mut unchanged = owner("rs/db", json!({}));
        unchanged.object.metadata.generation = Some(1);
        let mut scaled = owner("sts/db", json!({}));
        scaled.object.data["status"]["updateRevision"] = "old".into();
        for owner in [unchanged, scaled] {
            assert!(
                of_pod(&pod("gpx"), &owner, &missing("gpx")).is_none(),
                "{}",
                owner.workload
            );
        }
    }

    #[test]
    fn entries_of_pod_rules_are_no_difference() {
        for (slots, is_outdated) in [("gpu, shared/batch", false), ("gpx, shared/batch", true)] {
            let mut pod = pod(slots);
            let record = (names::RULES.to_owned(), "tenants=shared/batch".to_owned());
            pod.annotations_mut().extend([record]);
            let outdated = of_pod(&pod, &owner("rs/db", json!({})), &missing("gpx"));
            assert_eq!(outdated.is_some(), is_outdated, "{slots}");
        }
    }

    #[test]
    fn worker_label_is_part_of_the_request() {
        let mut set = owner("sts/db", json!({}));
        set.object.data["spec"]["template"]["metadata"]["labels"] =
            json!({"sluice.dev/worker": "a"});
        assert_eq!(
            of_pod(&pod("gpu"), &set, &missing("gpx"))
                .unwrap()
                .diagnosis
                .to_string(),
            "the pod has no sluice.dev/worker, but there is sluice.dev/worker (\"a\") in the \
             current template of StatefulSet db, which does not replace a waiting pod"
        );
    }

    #[test]
    fn custom_pod_label_counts_only_if_the_template_sets_it() {
        let mut set = owner("sts/db", json!({}));
        set.object.data["spec"]["template"]["metadata"]["labels"] = json!({"customer": "a"});
        for (label, is_outdated) in [("customer", true), ("controller-revision-hash", false)] {
            assert_eq!(
                of_pod(
                    &pod("gpu"),
                    &set,
                    &Wait {
                        labels: vec![label],
                        cause: None
                    }
                )
                .is_some(),
                is_outdated
            );
        }
    }

    #[test]
    fn request_on_a_cron_job_is_named_unless_a_template_has_one() {
        let in_pod = json!({"spec": {"template": template()}});
        for (job, is_named) in [(json!({}), true), (template(), false), (in_pod, false)] {
            let mut cron = owner("cronjob/load", json!({"jobTemplate": job}));
            assert_eq!(on_cron_job(&cron), None);
            cron.object
                .annotations_mut()
                .insert(names::SLOTS.to_owned(), "gpu".to_owned());
            assert_eq!(on_cron_job(&cron).is_some(), is_named, "{job}");
        }
    }
}
