//! The modelled server's representation of a pod, and its translation by the controller.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use sluice::api::names;
use sluice::controller::translate::{self, PodWire};
use sluice::controller::transport::{Object, PatchOperation, Subresource};
use sluice::ledger::{Micros, Name, RequestView, Uid};

use super::patch;

/// Phase of a pod.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Phase {
    /// Not started.
    Pending,
    /// Started.
    Running,
    /// All containers exited successfully.
    Succeeded,
    /// Some containers failed, or a user wrote this phase.
    Failed,
}

impl Phase {
    /// Succeeded or Failed.
    pub fn is_terminal(self) -> bool {
        matches!(self, Self::Succeeded | Self::Failed)
    }

    fn text(self) -> &'static str {
        match self {
            Self::Pending => "Pending",
            Self::Running => "Running",
            Self::Succeeded => "Succeeded",
            Self::Failed => "Failed",
        }
    }
}

/// A container's state in the pod status.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Container {
    /// No status.
    Unreported,
    /// `waiting`: it has never been started.
    Waiting,
    /// `running`.
    Running,
    /// `terminated`.
    Terminated,
}

/// How a pod behaves on its node.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum PodBehaviour {
    /// Its container runs and exits.
    Plain,
    /// An init container runs before that.
    Init,
    /// An init container fails: the main container never runs.
    InitFails,
    /// The kubelet rejects it (`OutOfcpu`).
    Rejected,
    /// A user adds an ephemeral container whose image does not exist.
    Debugged,
}

/// Whether a pod is Ready while its main container runs.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Readiness {
    /// It has no probe, or its probe succeeds.
    Ready,
    /// Its readiness probe fails.
    ProbeFails,
    /// Its containers are ready, but a readiness gate is unmet.
    GateUnmet,
}

/// The pod conditions that the kubelet has reported.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Kubelet {
    /// None, as also for a rejected pod.
    Silent,
    /// The sandbox exists.
    Started,
    /// All containers and the sandbox are stopped.
    Stopped,
}

/// One version of a pod.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Pod {
    /// `metadata.uid`.
    pub uid: Uid,
    /// `metadata.namespace`.
    pub namespace: Name,
    /// `metadata.name`.
    pub name: Name,
    /// `metadata.resourceVersion`.
    pub version: u128,
    /// `metadata.creationTimestamp`.
    pub created: Micros,
    /// Value of its PriorityClass.
    pub priority: i32,
    /// Labels.
    pub labels: BTreeMap<String, String>,
    /// Annotations.
    pub annotations: BTreeMap<String, String>,
    /// Scheduling gates.
    pub gates: Vec<String>,
    /// The node that it is bound to.
    pub node: Option<Name>,
    /// Its phase.
    pub phase: Phase,
    /// The reported state of the main container.
    pub container: Container,
    /// The reported state of the init container.
    pub init: Container,
    /// The conditions that the kubelet has reported.
    pub kubelet: Kubelet,
    /// Whether it is Ready while its main container runs.
    pub readiness: Readiness,
    /// How it behaves on its node.
    pub behaviour: PodBehaviour,
    /// Whether the pod garbage collector has failed it.
    pub collected: bool,
    /// Whether it is being deleted.
    pub deleting: bool,
    /// The grace period of its deletion. Without one, its kubelet stops it immediately.
    pub grace_seconds: Option<u64>,
    /// Finalizers.
    pub finalizers: Vec<String>,
}

/// A version of a pod with the request it carries, translated once.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SeenPod {
    /// The pod.
    pub pod: Pod,
    /// The request, as the controller's translation reads it.
    pub view: RequestView,
}

impl SeenPod {
    /// Returns the object that a controller receives.
    pub fn object(&self) -> Object {
        Object::Request(Box::new(self.view.clone()))
    }
}

impl Pod {
    /// A new pod: pending, without gates, and without a request.
    pub fn new(namespace: Name, name: Name) -> Self {
        Self {
            uid: "".into(),
            namespace,
            name,
            version: 0,
            created: Micros(0),
            priority: 0,
            labels: BTreeMap::new(),
            annotations: BTreeMap::new(),
            gates: Vec::new(),
            node: None,
            phase: Phase::Pending,
            container: Container::Unreported,
            init: Container::Unreported,
            kubelet: Kubelet::Silent,
            readiness: Readiness::Ready,
            behaviour: PodBehaviour::Plain,
            collected: false,
            deleting: false,
            grace_seconds: None,
            finalizers: Vec::new(),
        }
    }

    /// Sets an annotation.
    pub fn annotate(&mut self, name: &str, text: &str) {
        self.annotations.insert(name.to_owned(), text.to_owned());
    }

    /// Fails the pod as the pod garbage collector does, regardless of its kubelet.
    pub(crate) fn end_by_gc(&mut self) {
        self.phase = Phase::Failed;
        self.collected = true;
    }

    /// Whether the pod has our gate.
    pub fn is_gated(&self) -> bool {
        self.gates.iter().any(|gate| gate == names::GATE)
    }

    /// Whether the pod has the label by which the controller watches.
    pub fn is_managed(&self) -> bool {
        self.labels.get(names::MANAGED).map(String::as_str) == Some(names::MANAGED_VALUE)
    }

    /// Whether the pod requests slots, locks or rates.
    pub fn has_request(&self) -> bool {
        names::ASKING_ANNOTATIONS
            .iter()
            .any(|name| self.annotations.contains_key(*name))
    }

    /// Whether the pod has an init container.
    pub fn has_init(&self) -> bool {
        matches!(self.behaviour, PodBehaviour::Init | PodBehaviour::InitFails)
    }

    /// The kubelet reports that all containers have stopped.
    pub(crate) fn stopped(&mut self) {
        self.kubelet = Kubelet::Stopped;
        if self.has_init() {
            self.init = Container::Terminated;
        }
        // Containers after an init container that did not finish are never started.
        self.container = match self.container {
            Container::Waiting => Container::Waiting,
            _ if self.has_init() && self.phase == Phase::Pending => Container::Waiting,
            _ => Container::Terminated,
        };
    }

    /// Whether the kubelet rejected the pod.
    fn is_rejected(&self) -> bool {
        let over = self.phase.is_terminal() && self.node.is_some() && !self.collected;
        over && self.behaviour == PodBehaviour::Rejected && self.kubelet == Kubelet::Silent
    }

    /// Whether the kubelet has reported that it terminated or rejected the pod.
    pub fn is_ended_by_kubelet(&self) -> bool {
        let over = self.phase.is_terminal() && !self.collected;
        self.is_rejected() || over && self.kubelet == Kubelet::Stopped
    }

    /// The pod with the request that it carries.
    pub fn seen(self) -> SeenPod {
        let view = match serde_json::from_value::<PodWire>(self.manifest()) {
            Ok(wire) => translate::pod(wire, None),
            Err(error) => crate::bug(&format!(
                "failed to parse a pod from the modelled server: {error}"
            )),
        };
        SeenPod { pod: self, view }
    }

    /// Returns the pod's JSON representation.
    pub(crate) fn manifest(&self) -> Value {
        let gates: Vec<Value> = self
            .gates
            .iter()
            .map(|gate| json!({"name": gate}))
            .collect();
        let statuses = container_status("c", self.container);
        let init = container_status("i", self.init);
        let is_debugged =
            self.behaviour == PodBehaviour::Debugged && self.container != Container::Unreported;
        let ephemeral = if is_debugged {
            json!([{"name": "d", "state": {"waiting": {"reason": "ErrImagePull"}}, "lastState": {}}])
        } else {
            json!([])
        };
        let inits = if self.has_init() {
            json!([{"name": "i"}])
        } else {
            json!([])
        };

        // The server stores creation times in whole seconds.
        let created = time_text(self.created);
        let deleted = self.deleting.then(|| created.clone());
        json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {
                "uid": self.uid.as_str(),
                "namespace": self.namespace.as_str(),
                "name": self.name.as_str(),
                "resourceVersion": self.version.to_string(),
                "creationTimestamp": created,
                "deletionTimestamp": deleted,
                "deletionGracePeriodSeconds": self.grace_seconds,
                "labels": self.labels,
                "annotations": self.annotations,
                "finalizers": self.finalizers,
            },
            "spec": {
                "nodeName": self.node.as_ref().map(Name::as_str),
                "priority": self.priority,
                "schedulingGates": gates,
                "containers": [{"name": "c"}],
                "initContainers": inits,
            },
            "status": {
                "phase": self.phase.text(),
                "message": self.is_rejected().then_some("Pod was rejected: Node didn't have enough resource: cpu"),
                "conditions": self.conditions(),
                "containerStatuses": statuses,
                "initContainerStatuses": init,
                "ephemeralContainerStatuses": ephemeral,
            },
        })
    }

    /// Returns the pod after a patch of its status or main resource. The error names the operation that failed.
    pub(super) fn patched(
        &self,
        part: Subresource,
        operations: &[PatchOperation],
    ) -> Result<Self, String> {
        let mut object = stored(self.manifest());
        patch::apply(&mut object, operations)?;
        let mut next = self.clone();
        let at = |pointer: &str| object.pointer(pointer).cloned().unwrap_or_default();
        if part == Subresource::Status {
            // Nothing else is modelled: the rest of an unscheduled pod's status is informational.
            if at("/status/phase") == "Failed" {
                next.phase = Phase::Failed;
            }
            return Ok(next);
        }

        next.labels = serde_json::from_value(at("/metadata/labels")).unwrap_or_default();
        next.annotations = serde_json::from_value(at("/metadata/annotations")).unwrap_or_default();
        next.finalizers = serde_json::from_value(at("/metadata/finalizers")).unwrap_or_default();
        let gates = at("/spec/schedulingGates");
        let stays = |gate: &Value| gates.as_array().is_some_and(|it| it.contains(gate));
        next.gates.retain(|gate| stays(&json!({"name": gate})));
        if stored(next.manifest()) != stored(object) {
            crate::bug("a patch changes what is not modelled: add it to `Pod::patched`");
        }
        Ok(next)
    }

    /// The conditions that a kubelet of Kubernetes 1.37 writes. The pod garbage collector adds its own and changes none of
    /// these.
    fn conditions(&self) -> Value {
        let condition = |kind: &str, is_so: bool, reason: &str| {
            let status = if is_so { "True" } else { "False" };
            json!({"type": kind, "status": status, "reason": reason})
        };

        let runs = self.container == Container::Running;
        let containers_ready = runs && self.readiness != Readiness::ProbeFails;
        let unready = match self.readiness {
            _ if !containers_ready => "ContainersNotReady",
            Readiness::GateUnmet => "ReadinessGatesNotReady",
            Readiness::Ready | Readiness::ProbeFails => "",
        };

        let over = match self.phase {
            Phase::Succeeded => "PodCompleted",
            _ => "PodFailed",
        };

        let mut conditions = match self.kubelet {
            Kubelet::Silent => Vec::new(),
            Kubelet::Started => vec![
                condition("PodReadyToStartContainers", true, ""),
                condition("ContainersReady", containers_ready, ""),
                condition("Ready", unready.is_empty(), unready),
            ],
            Kubelet::Stopped => vec![
                condition("PodReadyToStartContainers", false, "PodSandboxNotReady"),
                condition("Ready", false, over),
            ],
        };
        if self.collected {
            conditions.push(condition("DisruptionTarget", true, "DeletionByPodGC"));
        }
        json!(conditions)
    }
}

/// The object as the API server stores it: without empty lists.
fn stored(mut object: Value) -> Value {
    for (part, field) in [
        ("/metadata", "labels"),
        ("/metadata", "finalizers"),
        ("/spec", "schedulingGates"),
    ] {
        let fields = object.pointer_mut(part).and_then(Value::as_object_mut);
        let is_empty = |it: &Value| *it == json!({}) || *it == json!([]);
        if let Some(fields) = fields.filter(|it| it.get(field).is_some_and(is_empty)) {
            fields.remove(field);
        }
    }
    object
}

/// The status of a container, if there is any.
fn container_status(name: &str, container: Container) -> Value {
    let id = format!("containerd://{name}");
    let state = match container {
        Container::Unreported => return json!([]),
        Container::Waiting => {
            let state = json!({"waiting": {"reason": "PodInitializing"}});
            return json!([{"name": name, "state": state, "lastState": {}}]);
        }
        Container::Running => json!({"running": {}}),
        Container::Terminated => json!({"terminated": {"exitCode": 0, "containerID": id}}),
    };
    json!([{"name": name, "state": state, "lastState": {}, "containerID": id}])
}

/// RFC 3339 in whole seconds; the simulation begins in the year 2026 and does not last days.
pub(crate) fn time_text(at: Micros) -> String {
    let seconds = at.0 / 1_000_000 - EPOCH_SECONDS;
    let hours = seconds / 3600;
    let minutes = seconds / 60 % 60;
    let day = 1 + hours / 24;
    format!(
        "2026-01-{day:02}T{:02}:{minutes:02}:{:02}Z",
        hours % 24,
        seconds % 60
    )
}

/// 2026-01-01T00:00:00Z in seconds since 1970: when every simulation begins.
pub const EPOCH_SECONDS: u64 = 1_767_225_600;
