//! Converts a Job to a single request covering all of its pods, and builds the controller's JSON
//! patches for Jobs (docs/internals/design.md 5.11).
//!
//! A Job requests slots "as a whole" if its own annotations contain a request and no [`LeftAlone`]
//! reason applies. Any other Job becomes an empty request with an open gate. The policies in
//! `charts/sluice/templates/admission/job-*.yaml` implement the same rule, and
//! `tests/data/cases/jobs.yaml` is run against both.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::Deserialize;
use serde_json::json;

use super::parse_guard::{MetaWire, Wire};
use super::patch::{add, annotation_path, optional, record, request_tests, test};
use super::pod::{from_metadata, has_request};
use super::pod_stall::parse_time;
use crate::api::names;
use crate::controller::transport::PatchOperation;
use crate::ledger::{
    Attempt, Containers, Gates, InvalidRequest, JobSize, JobView, Labels, Micros, OpenGate,
    ParsedRequest, PodPhase, Progress, RequestAction, RequestView, Span, Stall,
};

/// How long after its start a Job may have no pod before it counts as stuck.
const PODS_CREATED_WITHIN: Span = Span::seconds(30);

/// The subset of a Job that the controller deserializes.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct JobWire {
    metadata: MetaWire,
    spec: JobSpecWire,
    status: JobStatusWire,
}

impl Wire for JobWire {
    const KIND_NAME: &'static str = "job";

    fn metadata(&self) -> &MetaWire {
        &self.metadata
    }
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct JobSpecWire {
    suspend: bool,
    parallelism: Option<u32>,
    completions: Option<u32>,
    manual_selector: bool,
    template: TemplateWire,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
struct TemplateWire {
    metadata: TemplateMetaWire,
    spec: TemplateSpecWire,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
struct TemplateMetaWire {
    labels: BTreeMap<String, String>,
    annotations: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct TemplateSpecWire {
    priority_class_name: String,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct JobStatusWire {
    start_time: Option<String>,
    active: i32,
    ready: Option<i32>,
    terminating: i32,
    succeeded: i32,
    failed: i32,
    conditions: Vec<JobConditionWire>,
}

#[derive(Clone, Debug, Deserialize)]
struct JobConditionWire {
    #[serde(rename = "type")]
    kind: String,
    status: String,
}

/// Another controller that suspends and resumes a Job.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ExternalController {
    /// Kueue, identified by a label on the Job.
    Kueue,
    /// The Job's owner. CronJobs are excluded because they never suspend or resume the Jobs they
    /// create.
    Owner,
}

/// The reason why Sluice ignores a Job's own annotations, instead of granting it slots as a whole.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LeftAlone {
    /// The Job's annotations contain no request.
    AsksNothing,
    /// The pod template also has a request, which takes precedence.
    TemplateAsks,
    /// Kueue suspends and resumes the Job.
    Kueue,
    /// The Job is owned by a controller other than a CronJob, which resumes it.
    Owned,
}

impl LeftAlone {
    /// Returns a human-readable explanation.
    pub const fn sentence(self) -> &'static str {
        match self {
            Self::AsksNothing => {
                "the Job's own metadata has none of the annotations sluice.dev/slots, sluice.dev/locks and sluice.dev/rate-limits"
            }
            Self::TemplateAsks => {
                "the Job's pod template requests slots, so each pod acquires its own and the \
                 Job's sluice.dev annotations have no effect"
            }
            Self::Kueue => {
                "Kueue starts this Job (label kueue.x-k8s.io/queue-name), so its sluice.dev \
                 annotations have no effect: move them to spec.template.metadata.annotations"
            }
            Self::Owned => {
                "another controller starts this Job, so its sluice.dev annotations have no \
                 effect: move them to spec.template.metadata.annotations"
            }
        }
    }
}

impl JobWire {
    /// Returns the number of pods that the Job runs in parallel.
    #[cfg(feature = "cli")]
    pub(crate) fn parallelism(&self) -> usize {
        usize::try_from(self.spec.parallelism.unwrap_or(1)).unwrap_or(1)
    }

    /// Returns the PriorityClass name of the Job's pods, or an empty string for the default.
    pub(in crate::controller) fn priority_class(&self) -> &str {
        &self.spec.template.spec.priority_class_name
    }

    /// Returns the other controller that suspends and resumes this Job, if any.
    pub(crate) fn external_controller(&self) -> Option<ExternalController> {
        let owner = self
            .metadata
            .owner_references
            .iter()
            .find(|owner| owner.controller == Some(true));
        let is_cron = |owner: &k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference| {
            owner.kind == "CronJob" && owner.api_version.starts_with("batch/")
        };
        if self.metadata.labels.contains_key(names::KUEUE_QUEUE) {
            Some(ExternalController::Kueue)
        } else {
            owner
                .filter(|owner| !is_cron(owner))
                .map(|_| ExternalController::Owner)
        }
    }

    /// Returns why this Job does not request slots as a whole, or `None` if it does.
    pub fn left_alone(&self) -> Option<LeftAlone> {
        if !has_request(&self.metadata.annotations) {
            return Some(LeftAlone::AsksNothing);
        }
        if has_request(&self.spec.template.metadata.annotations) {
            return Some(LeftAlone::TemplateAsks);
        }
        self.external_controller()
            .map(|external_controller| match external_controller {
                ExternalController::Kueue => LeftAlone::Kueue,
                ExternalController::Owner => LeftAlone::Owned,
            })
    }

    /// Returns whether the Job is running but has never had a pod.
    pub(crate) fn lacks_pods(&self) -> bool {
        let status = &self.status;
        let pods = [
            status.active,
            status.terminating,
            status.succeeded,
            status.failed,
        ];
        let expects_pods = !self.spec.suspend && self.spec.parallelism != Some(0);
        expects_pods && pods == [0; 4] && !self.is_finished()
    }

    /// Returns whether the Job is complete or has failed.
    pub(crate) fn is_finished(&self) -> bool {
        let is_terminal = |condition: &JobConditionWire| {
            matches!(condition.kind.as_str(), "Complete" | "Failed") && condition.status == "True"
        };
        self.status.conditions.iter().any(is_terminal)
    }
}

/// Converts a Job to a request. `own_priority` is the priority from its pods' PriorityClass.
pub fn job(wire: JobWire, own_priority: i32, priority_max: Option<i32>) -> RequestView {
    let mut view = from_metadata(&wire.metadata, own_priority, priority_max);
    inherit_labels(&mut view, &wire);
    let is_left_alone = wire.left_alone().is_some();
    let has_grant_record = wire.metadata.annotations.contains_key(names::GRANTED);
    let suspended = wire.spec.suspend;

    // A Job that was started manually and then suspended holds its slots until its pods terminate.
    let has_pods = wire.status.active > 0 || wire.status.terminating > 0;
    let is_waiting = suspended && !has_pods;
    let failing =
        !suspended && view.attempt == Some(Attempt::TimedOut) && wire.spec.parallelism == Some(0);
    let is_gated = !is_left_alone && !has_grant_record && (is_waiting || failing);
    let parsed = if is_left_alone {
        Ok(ParsedRequest::default())
    } else if wire.spec.manual_selector {
        Err(InvalidRequest(MANUAL_SELECTOR.into()))
    } else {
        view.parsed
    };

    let progress = if wire.is_finished() {
        Progress {
            phase: PodPhase::Terminal,
            containers: Containers::AllTerminated,
            ..Progress::default()
        }
    } else {
        let started = wire.status.start_time.as_deref().and_then(parse_time);
        Progress {
            stall: (started.is_some() && !has_pods).then_some(Stall::NoPods),
            stall_from: match (wire.status.succeeded, wire.status.failed) {
                (0, 0) => started.unwrap_or_default().after(PODS_CREATED_WITHIN),
                _ => Micros::NEVER,
            },
            ..Progress::default()
        }
    };
    RequestView {
        parsed,
        gates: Gates {
            ours: is_gated.then_some(0),
            others: false,
        },
        progress,
        job: Some(JobView {
            suspended: suspended && !is_left_alone,
            lacks_pods: !is_left_alone && wire.lacks_pods(),
            is_unready: wire.status.terminating > 0
                || wire
                    .status
                    .ready
                    .is_some_and(|ready| ready < wire.status.active),
            terminating: u32::try_from(wire.status.terminating).unwrap_or(0),
            failing: is_gated && failing,
            size: JobSize {
                parallelism: wire.spec.parallelism,
                completions: wire.spec.completions,
            },
        }),
        ..view
    }
}

/// Adds the labels that only the pod template has, so that they can select a worker.
fn inherit_labels(view: &mut RequestView, job: &JobWire) {
    let inherited = job
        .spec
        .template
        .metadata
        .labels
        .iter()
        .filter(|(key, _)| !job.metadata.labels.contains_key(*key))
        .map(|(key, value)| (key.as_str(), value.as_str()));
    let keys: BTreeSet<_> = inherited.clone().map(|(key, _)| key.into()).collect();

    view.labels = Arc::new(Labels::new(inherited.chain(view.labels.iter())));
    view.worker_labels = super::pod::worker_labels(&view.labels, keys);
}

const MANUAL_SELECTOR: &str = "a Job with spec.manualSelector cannot request slots as a whole, \
     because its pods cannot be identified reliably: move the annotations to \
     spec.template.metadata";

/// Returns the patch operations for a Job, excluding the uid test, or `None` if they are the same
/// as for a pod.
///
/// These patches test that the Job has no grant record, because a granted Job that a user has
/// suspended is otherwise indistinguishable from a waiting one.
pub(super) fn job_operations(action: &RequestAction) -> Option<Vec<PatchOperation>> {
    let still_waiting = [
        test(&annotation_path(names::GRANTED), json!(null)),
        test("/spec/suspend", json!(true)),
    ];
    let attempt = annotation_path(names::ATTEMPT);
    let mut operations = Vec::from(still_waiting);
    match action {
        RequestAction::OpenGate(opening) => operations.extend(resume(opening)),
        RequestAction::RaiseAttempt { from, to, .. } => {
            operations.push(test(&attempt, optional(from.as_ref())));
            operations.push(add(&attempt, json!(to.to_string())));
        }
        // With these values the Job controller creates no pods, and fails the Job after the
        // one-second deadline.
        RequestAction::Fail { .. } => {
            operations.push(test(&attempt, json!(names::TIMED_OUT)));
            operations.push(add("/spec/parallelism", json!(0)));
            operations.push(add("/spec/activeDeadlineSeconds", json!(1)));
            operations.push(add("/spec/suspend", json!(false)));
        }
        RequestAction::StripFinalizer { .. }
        | RequestAction::Label { .. }
        | RequestAction::Claim(_) => return None,
    }
    Some(operations)
}

fn resume(opening: &OpenGate) -> Vec<PatchOperation> {
    let mut operations = request_tests(opening);
    if let Some(size) = opening.job_size {
        operations.push(test("/spec/parallelism", json!(size.parallelism)));
        operations.push(test("/spec/completions", json!(size.completions)));
    }
    operations.push(add("/spec/suspend", json!(false)));
    let text = record(opening).render().unwrap_or_default();
    operations.push(add(&annotation_path(names::GRANTED), json!(text)));
    operations
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn wire(change: impl FnOnce(&mut Value)) -> JobWire {
        let mut job = json!({
            "metadata": {"name": "j", "namespace": "ns", "uid": "u", "resourceVersion": "7",
                "labels": {"sluice.dev/managed": "true"}, "annotations": {"sluice.dev/slots": "gpu=8"}},
            "spec": {"suspend": true, "parallelism": 8, "template": {"metadata": {"creationTimestamp": null}}},
            "status": {},
        });
        change(&mut job);
        serde_json::from_value(job).unwrap()
    }

    fn read(change: impl FnOnce(&mut Value)) -> RequestView {
        job(wire(change), 5, None)
    }

    #[test]
    fn suspended_job_waits_until_resumed_or_granted() {
        let is_waiting = read(|_| {});
        assert!(!is_waiting.is_gate_open() && is_waiting.priority == 5);
        assert!(read(|job| job["spec"]["suspend"] = false.into()).is_gate_open());
        let suspended = read(|job| {
            let record = r#"{"attempt":0,"leases":[]}"#;
            job["metadata"]["annotations"]["sluice.dev/granted"] = record.into();
        });
        assert!(suspended.is_gate_open() && suspended.job.unwrap().suspended);
        let started_manually = read(|job| job["status"]["terminating"] = 1.into());
        assert!(
            started_manually.is_gate_open(),
            "its pods are still terminating"
        );
    }

    #[test]
    fn job_lacks_pods_only_if_it_should_have_some() {
        let lacks = |status: Value, spec: Value| {
            let read = read(|job| {
                job["status"] = status;
                job["spec"] = spec;
            });
            read.job.unwrap().lacks_pods
        };
        assert!(lacks(json!({}), json!({"suspend": false})));
        assert!(!lacks(json!({"failed": 1}), json!({"suspend": false})));
        assert!(!lacks(json!({}), json!({"suspend": true})));
        assert!(!lacks(
            json!({}),
            json!({"suspend": false, "parallelism": 0})
        ));
    }

    #[test]
    fn job_is_finished_when_complete_or_failed() {
        use crate::ledger::End;
        for (kind, status, end) in [
            ("Complete", "True", End::Confirmed),
            ("Failed", "True", End::Confirmed),
            ("Failed", "False", End::Live),
            ("FailureTarget", "True", End::Live),
        ] {
            let view = read(|job| {
                job["spec"]["suspend"] = false.into();
                job["status"]["conditions"] = json!([{"type": kind, "status": status}]);
            });
            assert_eq!(view.end(), end, "{kind} {status}");
        }
    }

    #[test]
    fn timed_out_job_stays_gated_while_failing() {
        let timed_out = |parallelism: i32| {
            read(|job| {
                job["metadata"]["annotations"]["sluice.dev/attempt"] = "timed-out".into();
                job["spec"] = json!({"suspend": false, "parallelism": parallelism});
            })
        };
        let failing = timed_out(0);
        assert!(!failing.is_gate_open() && failing.job.unwrap().failing);
        assert!(timed_out(1).is_gate_open(), "the user changed parallelism");
    }

    #[test]
    fn resume_records_and_tests_the_number_of_parallel_pods() {
        for (parallelism, completions, expected) in
            [(8, None, 8), (8, Some(3), 3), (2, Some(9), 2), (0, None, 0)]
        {
            let view = read(|job| {
                job["spec"]["parallelism"] = json!(parallelism);
                job["spec"]["completions"] = json!(completions);
            });
            let operations = resume(&OpenGate {
                text: view.text,
                labels: Vec::new(),
                inherited_labels: Vec::new(),
                job_size: view.job.map(|job| job.size),
                attempt: Attempt::Number(0),
                leases: Vec::new(),
                finalizers: None,
                is_confirmed_by_kubelet: false,
            });

            let record = format!(r#"{{"attempt":0,"leases":[],"parallelPods":{expected}}}"#);
            for operation in [
                test("/spec/parallelism", json!(parallelism)),
                test("/spec/completions", json!(completions)),
                add(&annotation_path(names::GRANTED), json!(record)),
            ] {
                assert!(operations.contains(&operation), "{operations:?}");
            }
        }
    }

    /// `tests/it/policies/jobs.rs` runs the same cases against the admission policies and the
    /// webhook.
    #[test]
    fn job_level_requests_match_shared_cases() {
        let cases: Vec<Value> =
            serde_yaml::from_str(include_str!("../../../tests/data/cases/jobs.yaml")).unwrap();
        for case in cases {
            let template = json!({"metadata": case.get("template").unwrap_or(&json!({}))});
            let job = json!({"metadata": case["metadata"], "spec": {"template": template}});
            let wire: JobWire = serde_json::from_value(job).unwrap();
            assert_eq!(wire.left_alone().is_none(), case["whole"], "{case}");
        }
    }

    #[test]
    fn job_with_template_request_has_empty_request() {
        let view = read(|job| {
            let request = json!({"sluice.dev/slots": "gpu"});
            job["spec"]["template"]["metadata"]["annotations"] = request;
        });
        assert!(view.is_gate_open() && !view.job.unwrap().suspended);
        let Ok(wants) = view.parsed else {
            panic!("{:?}", view.parsed)
        };
        assert!(wants.mentions.is_empty());
    }
}
