//! Maps pods to the workloads that own them. Users refer to Jobs and Deployments by name, while
//! Sluice tracks only their pods.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::api::DynamicObject;

use crate::cli::args::kind::matches_kind;
use crate::cli::output::table::printable;
use crate::controller::translate::MetaWire;
use crate::controller::translate::owner::{self, TEMPLATE_HASH};

/// The workload kind that replaces pods through ReplicaSets.
pub(crate) const DEPLOYMENT: &str = "Deployment";
/// The workload kind whose pods have ordinals.
pub(crate) const STATEFUL_SET: &str = "StatefulSet";
/// The workload kind whose Jobs are created on a schedule.
pub(crate) const CRON_JOB: &str = "CronJob";
/// Tekton's run of a pipeline, which has a TaskRun for each task.
pub(crate) const PIPELINE_RUN: &str = "PipelineRun";
/// KEDA's workload, which creates Jobs on demand.
pub(crate) const SCALED_JOB: &str = "ScaledJob";

/// The API groups of Argo Workflows and Tekton.
const ARGO: &str = "argoproj.io";
const TEKTON: &str = "tekton.dev";

/// The workload kinds, as (kind, API group, short name).
const KINDS: [(&str, &str, &str); 10] = [
    (CRON_JOB, "batch", "cj"),
    ("Job", "batch", "job"),
    (DEPLOYMENT, "apps", "deploy"),
    (STATEFUL_SET, "apps", "sts"),
    ("ReplicaSet", "apps", "rs"),
    ("DaemonSet", "apps", "ds"),
    ("Workflow", ARGO, "wf"),
    ("TaskRun", TEKTON, "tr"),
    (PIPELINE_RUN, TEKTON, "pr"),
    (SCALED_JOB, "keda.sh", "sj"),
];

/// The kinds that own their pods indirectly, each with the pod label that has the workload's name.
const NAME_LABELS: [(&str, &str); 2] = [
    (PIPELINE_RUN, "tekton.dev/pipelineRun"),
    (SCALED_JOB, "scaledjob.keda.sh/name"),
];

/// The kind and name of a workload.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Workload {
    pub(crate) kind: &'static str,
    pub(crate) name: String,
}

/// The ownership metadata of a pod.
#[derive(Clone, Copy)]
pub(crate) struct OwnerInfo<'a> {
    controller: Option<&'a OwnerReference>,
    labels: Option<&'a BTreeMap<String, String>>,
}

impl<'a> OwnerInfo<'a> {
    pub(crate) fn new(
        owners: &'a [OwnerReference],
        labels: Option<&'a BTreeMap<String, String>>,
    ) -> Self {
        Self {
            controller: owners.iter().find(|owner| owner.controller == Some(true)),
            labels,
        }
    }

    fn label(self, name: &str) -> Option<&'a String> {
        self.labels?.get(name)
    }
}

impl<'a> From<&'a MetaWire> for OwnerInfo<'a> {
    fn from(pod: &'a MetaWire) -> Self {
        Self::new(&pod.owner_references, Some(&pod.labels))
    }
}

impl<'a> From<&'a DynamicObject> for OwnerInfo<'a> {
    fn from(pod: &'a DynamicObject) -> Self {
        Self::new(
            pod.metadata.owner_references.as_deref().unwrap_or_default(),
            pod.metadata.labels.as_ref(),
        )
    }
}

impl Workload {
    /// Parses `job/render`, or `job.batch/render` as printed by kubectl.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (kind, name) = text.split_once('/')?;
        let (kind, ..) = KINDS
            .iter()
            .find(|(name, group, short)| matches_kind(kind, name, group, short))?;

        let plain = !name.is_empty() && !name.contains('/');
        plain.then(|| Self {
            kind,
            name: name.to_owned(),
        })
    }

    /// Returns the workload of a pod. For a Deployment's pod, this is the Deployment rather than
    /// the ReplicaSet.
    pub(crate) fn of<'a>(pod: impl Into<OwnerInfo<'a>>) -> Option<Self> {
        let info = pod.into();
        let workload = owner::workload(info.controller?, info.label(TEMPLATE_HASH));
        Self::if_known(workload.kind.as_str(), workload.name.as_str())
    }

    /// Returns the PipelineRun or ScaledJob of a pod. `label` returns the value of a pod label.
    pub(crate) fn labelled<'a>(label: impl Fn(&str) -> Option<&'a str>) -> Option<Self> {
        NAME_LABELS
            .into_iter()
            .find_map(|(kind, name_label)| Self::if_known(kind, label(name_label)?))
    }

    /// Returns all workloads that a pod belongs to, such as a TaskRun and its PipelineRun.
    pub(crate) fn all_of(pod: OwnerInfo<'_>) -> impl Iterator<Item = Self> {
        let labelled = Self::labelled(|name| pod.label(name).map(String::as_str));
        [Self::of(pod), Self::owner(pod), labelled]
            .into_iter()
            .flatten()
    }

    /// Returns the direct owner of a pod. For a Deployment's pod, this is the ReplicaSet.
    fn owner(info: OwnerInfo<'_>) -> Option<Self> {
        let owner = info.controller?;
        Self::if_known(&owner.kind, &owner.name)
    }

    fn if_known(kind: &str, name: &str) -> Option<Self> {
        let (kind, ..) = KINDS.iter().find(|(name, ..)| *name == kind)?;
        Some(Self {
            kind,
            name: name.to_owned(),
        })
    }

    /// Returns the name in command-line form: `deploy/web`.
    pub(crate) fn short(&self) -> String {
        let kind = KINDS.iter().find(|(name, ..)| *name == self.kind);
        format!(
            "{}/{}",
            kind.map_or(self.kind, |(_, _, short)| short),
            self.name
        )
    }

    /// Returns the name in a form that kubectl cannot mistake for another kind:
    /// `workflow.argoproj.io/nightly`.
    pub(crate) fn qualified(&self) -> String {
        format!(
            "{}.{}/{}",
            self.kind.to_lowercase(),
            self.group(),
            self.name
        )
    }

    fn group(&self) -> &'static str {
        KINDS
            .iter()
            .find(|(name, ..)| *name == self.kind)
            .map_or("", |(_, group, _)| group)
    }

    /// Returns the API group, unless the kind is a custom resource.
    pub(crate) fn built_in_group(&self) -> Option<&'static str> {
        let group = self.group();
        matches!(group, "apps" | "batch").then_some(group)
    }

    /// Returns whether this is a run of a workflow engine, which creates pods without a Job.
    pub(crate) fn is_engine_run(&self) -> bool {
        matches!(self.group(), ARGO | TEKTON)
    }

    /// Returns whether a pod, or a Job of a CronJob, belongs to this workload.
    pub(crate) fn owns<'a>(&self, pod: impl Into<OwnerInfo<'a>>) -> bool {
        Self::all_of(pod.into()).any(|workload| workload == *self)
    }
}

/// Formats the owner of a pod for display. The owner can be any controller, such as a RayCluster.
pub(crate) fn display_owner(info: OwnerInfo<'_>) -> Option<String> {
    let owner = info.controller?;
    let of_any = || format!("{} {}", owner.kind, owner.name);
    let display_owner = Workload::of(info).map_or_else(of_any, |workload| workload.to_string());
    Some(printable(&display_owner))
}

/// Returns the `pod-template-hash` of a Deployment's pod.
pub(crate) fn template(info: OwnerInfo<'_>) -> Option<String> {
    info.label(TEMPLATE_HASH).cloned()
}

impl std::fmt::Display for Workload {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", self.kind, self.name)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cli::fixtures;

    #[test]
    fn workload_names_follow_kubectl_syntax() {
        for (text, display_owner) in [
            ("job/render", Some("Job render")),
            ("Deploy/web", Some("Deployment web")),
            ("sts/db", Some("StatefulSet db")),
            ("cronjob/report", Some("CronJob report")),
            ("cj/report", Some("CronJob report")),
            ("deployment.apps/web", Some("Deployment web")),
            ("Deployments.v1.apps/web", Some("Deployment web")),
            ("job.batch/render", Some("Job render")),
            ("wf/nightly", Some("Workflow nightly")),
            ("workflow.argoproj.io/nightly", Some("Workflow nightly")),
            ("taskrun/build", Some("TaskRun build")),
            ("pr/release", Some("PipelineRun release")),
            (
                "pipelineruns.tekton.dev/release",
                Some("PipelineRun release"),
            ),
            ("scaledjob.keda.sh/mail", Some("ScaledJob mail")),
            ("job.apps/render", None),
            ("pod/a", None),
            ("render", None),
            ("job/", None),
        ] {
            let found = Workload::parse(text).map(|it| it.to_string());
            assert_eq!(found.as_deref(), display_owner, "{text}");
        }
    }

    #[test]
    fn pod_belongs_to_its_deployment() {
        let mut pod = fixtures::waiting("web-7d9f-x2", 0, json!({}));
        assert_eq!(Workload::of(&pod), None);
        let owner = |kind: &str| {
            serde_json::from_value(json!([
                {"apiVersion": "apps/v1", "kind": kind, "name": "web-7d9f", "uid": "u", "controller": true}
            ]))
        };
        pod.metadata.owner_references = owner("ReplicaSet").unwrap();
        assert_eq!(
            Workload::of(&pod).unwrap().to_string(),
            "ReplicaSet web-7d9f"
        );
        let labels = pod.metadata.labels.as_mut().unwrap();
        labels.insert(TEMPLATE_HASH.to_owned(), "7d9f".to_owned());
        let of_pod = Workload::of(&pod).unwrap();
        assert_eq!(of_pod.to_string(), "Deployment web");
        assert_eq!(of_pod.short(), "deploy/web");
        for (name, owns) in [
            ("deploy/web", true),
            ("rs/web-7d9f", true),
            ("rs/web", false),
        ] {
            assert_eq!(Workload::parse(name).unwrap().owns(&pod), owns, "{name}");
        }
        pod.metadata.owner_references = owner("Job").unwrap();
        assert_eq!(Workload::of(&pod).unwrap().to_string(), "Job web-7d9f");
        pod.metadata.owner_references = owner("RayCluster").unwrap();
        assert_eq!(Workload::of(&pod), None);
        assert_eq!(display_owner((&pod).into()).unwrap(), "RayCluster web-7d9f");
    }
}
