//! Builders and accessors for pods.

use k8s_openapi::api::core::v1::Pod;
use kube::api::PostParams;
use serde_json::{Value, json};
use sluice::api::names;
use sluice_testenv::RUN_FOR;

use super::fixture::TestNamespace;

/// A builder for the manifest of a gated pod, either standalone or as a workload's template.
pub(crate) struct PodBuilder<'a> {
    namespace: &'a TestNamespace,
    manifest: Value,
}

impl<'a> PodBuilder<'a> {
    pub(super) fn new(namespace: &'a TestNamespace, name: &str) -> Self {
        let manifest = json!({
            "metadata": {
                "name": name,
                "labels": {(names::MANAGED): names::MANAGED_VALUE},
                "annotations": {},
            },
            "spec": {
                "restartPolicy": "Never",
                "terminationGracePeriodSeconds": 1,
                "schedulingGates": [{"name": names::GATE}],
                "containers": [{"name": "main", "image": "none"}],
            },
        });
        Self {
            namespace,
            manifest,
        }
    }

    /// Requests slots.
    pub(crate) fn slots(self, value: &str) -> Self {
        self.annotation(names::SLOTS, value)
    }

    /// Requests locks.
    pub(crate) fn locks(self, value: &str) -> Self {
        self.annotation(names::LOCKS, value)
    }

    /// Makes the pod exit after running for this long. Otherwise it runs until the test terminates it.
    pub(crate) fn run_for(self, time: &str) -> Self {
        self.annotation(RUN_FOR, time)
    }

    /// Makes the pod fail after waiting for this long.
    pub(crate) fn waits_at_most(self, time: &str) -> Self {
        self.annotation(names::TIMEOUT, time)
            .annotation(names::ON_TIMEOUT, "Fail")
    }

    /// Adds an init container, whose behaviour is controlled by the test environment's annotations.
    pub(crate) fn initializes(mut self) -> Self {
        self.manifest["spec"]["initContainers"] = json!([{"name": "first", "image": "none"}]);
        self
    }

    /// Sets `restartPolicy: Always`, like the pods of a Deployment.
    pub(crate) fn restarts(mut self) -> Self {
        self.manifest["spec"]["restartPolicy"] = "Always".into();
        self
    }

    /// Sets `activeDeadlineSeconds`.
    pub(crate) fn active_deadline_seconds(mut self, seconds: u32) -> Self {
        self.manifest["spec"]["activeDeadlineSeconds"] = seconds.into();
        self
    }

    /// Sets an annotation.
    pub(crate) fn annotation(mut self, name: &str, value: &str) -> Self {
        self.manifest["metadata"]["annotations"][name] = value.into();
        self
    }

    /// Sets a label.
    pub(crate) fn label(mut self, name: &str, value: &str) -> Self {
        self.manifest["metadata"]["labels"][name] = value.into();
        self
    }

    /// Assigns the pod to a worker in a family.
    pub(crate) fn worker(self, name: &str) -> Self {
        self.label(names::WORKER, name)
    }

    /// Sets the priority class.
    pub(crate) fn priority_class(mut self, name: &str) -> Self {
        self.manifest["spec"]["priorityClassName"] = name.into();
        self
    }

    /// Adds a third-party scheduling gate.
    pub(crate) fn foreign_gate(mut self, name: &str) -> Self {
        let gates = self.manifest["spec"]["schedulingGates"].as_array_mut();
        gates.unwrap().push(json!({"name": name}));
        self
    }

    /// Removes Sluice's gate and label, as if the pod had bypassed admission.
    pub(crate) fn ungated(mut self) -> Self {
        self.manifest["spec"]["schedulingGates"] = json!([]);
        self.manifest["metadata"]["labels"] = json!({});
        self
    }

    /// Makes the pod unschedulable.
    pub(crate) fn fits_no_node(self) -> Self {
        self.on_node("nowhere")
    }

    /// Restricts the pod to this node.
    pub(crate) fn on_node(mut self, name: &str) -> Self {
        self.manifest["spec"]["nodeSelector"] = json!({"kubernetes.io/hostname": name});
        self
    }

    /// Sets a third-party finalizer.
    pub(crate) fn finalizer(mut self, name: &str) -> Self {
        self.manifest["metadata"]["finalizers"] = json!([name]);
        self
    }

    /// Converts the manifest into a workload's pod template.
    pub(crate) fn template(mut self) -> Value {
        let metadata = self.manifest["metadata"].as_object_mut();
        metadata.unwrap().remove("name");
        self.manifest
    }

    /// Creates the pod.
    pub(crate) async fn create(self) -> Pod {
        let pod: Pod = serde_json::from_value(self.manifest).unwrap();
        match self
            .namespace
            .pods()
            .create(&PostParams::default(), &pod)
            .await
        {
            Ok(pod) => pod,
            Err(error) => self.namespace.fail(&format!("a pod was rejected: {error}")),
        }
    }
}

/// Pod accessors for tests.
pub(crate) trait PodFacts {
    /// Returns whether the pod has Sluice's gate.
    fn is_gated(&self) -> bool;
    /// Returns whether the pod is in a terminal phase.
    fn is_terminal(&self) -> bool;
    /// Returns whether the pod is bound to a node.
    fn is_bound(&self) -> bool;
    /// Returns the phase.
    fn phase(&self) -> &str;
    /// Returns the value of an annotation.
    fn annotation(&self, name: &str) -> Option<&str>;
    /// Returns the fencing token for a limit, as exposed by the downward API.
    fn token(&self, key: &str) -> Option<i64>;
    /// Returns the grant record.
    fn granted(&self) -> Option<Value>;
    /// Returns the uid.
    fn id(&self) -> &str;
}

impl PodFacts for Pod {
    fn is_gated(&self) -> bool {
        let gates = self
            .spec
            .iter()
            .flat_map(|spec| spec.scheduling_gates.iter().flatten());
        gates.into_iter().any(|gate| gate.name == names::GATE)
    }

    fn is_terminal(&self) -> bool {
        matches!(self.phase(), "Succeeded" | "Failed")
    }

    fn is_bound(&self) -> bool {
        self.spec
            .as_ref()
            .is_some_and(|spec| spec.node_name.is_some())
    }

    fn phase(&self) -> &str {
        let status = self.status.as_ref();
        status
            .and_then(|status| status.phase.as_deref())
            .unwrap_or_default()
    }

    fn annotation(&self, name: &str) -> Option<&str> {
        Some(self.metadata.annotations.as_ref()?.get(name)?.as_str())
    }

    fn token(&self, key: &str) -> Option<i64> {
        let tokens = self.annotation(names::TOKENS)?;
        let found = tokens
            .split(',')
            .find_map(|token| token.strip_prefix(key)?.strip_prefix('='));
        found?.parse().ok()
    }

    fn granted(&self) -> Option<Value> {
        serde_json::from_str(self.annotation(names::GRANTED)?).ok()
    }

    fn id(&self) -> &str {
        self.metadata.uid.as_deref().unwrap()
    }
}
