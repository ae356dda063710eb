//! Identifies the workload of a pod, for the ledger and the CLI.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;

use crate::ledger::Workload;

/// The label on a Deployment's pods whose value is the suffix of the ReplicaSet's name.
pub(crate) const TEMPLATE_HASH: &str = "pod-template-hash";

/// Returns the workload of a pod with this controller and value of [`TEMPLATE_HASH`].
pub(crate) fn workload(controller: &OwnerReference, template_hash: Option<&String>) -> Workload {
    if controller.kind == "ReplicaSet"
        && let Some(hash) = template_hash
        && let Some(deployment) = controller.name.strip_suffix(&format!("-{hash}"))
    {
        return Workload {
            kind: "Deployment".into(),
            name: deployment.into(),
        };
    }
    Workload {
        kind: controller.kind.as_str().into(),
        name: controller.name.as_str().into(),
    }
}
