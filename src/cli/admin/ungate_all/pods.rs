//! Finds waiting pods, and removes Sluice's gate and finalizer.

use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, ListParams};
use kube::{Client, Error};
use serde_json::{Value, json};

use super::Finalizers;
use crate::api::names;
use crate::cli::args::is_namespace_absent;
use crate::cli::error::CliError;
use crate::cli::objects::{list_as, patch_json};
use crate::controller::translate::{self, PodWire};
use crate::ledger::PodPhase;

/// The fields that the patch of a pod needs.
pub(super) struct GatedPod {
    pub(super) namespace: String,
    pub(super) name: String,
    uid: String,
    gate_index: Option<usize>,
    /// Whether removing the gate lets the pod run. A pod that timed out or is being deleted retains
    /// its gate, but cannot start.
    pub(super) would_start: bool,
    /// All finalizers, if Sluice's is to be removed.
    finalizers: Option<Vec<String>>,
}

/// Lists all pods that have Sluice's gate or a finalizer to remove, whether or not they have its label.
pub(super) async fn gated(
    apis: &[Api<Pod>],
    finalizers: Finalizers,
) -> Result<Vec<GatedPod>, CliError> {
    let mut found = Vec::new();
    let mut visit = |pod: PodWire| {
        let gate_index = pod.gate_index();
        let would_start = gate_index.is_some() && can_start(&pod);
        let metadata = pod.metadata;
        let removes_finalizer = finalizers == Finalizers::Remove
            && metadata
                .finalizers
                .iter()
                .any(|finalizer| finalizer == names::FINALIZER);
        if gate_index.is_some() || removes_finalizer {
            found.push(GatedPod {
                namespace: metadata.namespace,
                name: metadata.name,
                uid: metadata.uid,
                gate_index,
                would_start,
                finalizers: removes_finalizer.then_some(metadata.finalizers),
            });
        }
    };

    for api in apis {
        let Err(error) = list_as(api, "pods", ListParams::default(), &mut visit).await else {
            continue;
        };
        // The uninstall hook's Role is deleted with its namespace.
        if error.is_forbidden()
            && let Some(namespace) = api.namespace()
            && is_namespace_absent(&api.clone().into_client(), namespace).await?
        {
            continue;
        }
        return Err(error);
    }
    Ok(found)
}

fn can_start(pod: &PodWire) -> bool {
    let view = translate::pod(pod.clone(), None);
    view.progress.phase == PodPhase::Live && !view.deleting
}

/// Removes the gate and the finalizer, unless the pod has changed since it was listed.
pub(super) async fn ungate(client: &Client, pod: &GatedPod) -> Result<(), Error> {
    let mut operations = vec![json!({"op": "test", "path": "/metadata/uid", "value": pod.uid})];
    if let Some(index) = pod.gate_index {
        let path = format!("/spec/schedulingGates/{index}");
        operations
            .push(json!({"op": "test", "path": format!("{path}/name"), "value": names::GATE}));
        operations.push(json!({"op": "remove", "path": path}));
    }
    if let Some(all) = &pod.finalizers {
        let rest: Vec<&String> = all
            .iter()
            .filter(|finalizer| *finalizer != names::FINALIZER)
            .collect();
        operations.push(json!({"op": "test", "path": "/metadata/finalizers", "value": all}));
        operations.push(json!({"op": "add", "path": "/metadata/finalizers", "value": rest}));
    }

    let api: Api<Pod> = Api::namespaced(client.clone(), &pod.namespace);
    patch_json(&api, &pod.name, Value::Array(operations)).await
}
