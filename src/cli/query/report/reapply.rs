//! The advice that restores the missing objects of a release.

use kube::ResourceExt;

use crate::cli::command_line::changes;
use crate::cli::output::table::printable;

/// Returns how to reapply the release that installed an object.
pub(crate) fn advice(object: &impl ResourceExt) -> String {
    let label = |key| object.labels().get(key).map(|value| printable(value));
    let annotation = |key| object.annotations().get(key).map(|value| printable(value));

    // Flux sets Helm's annotations too, but may store the release where Helm does not find it.
    if let Some(name) = label("helm.toolkit.fluxcd.io/name") {
        let namespace = label("helm.toolkit.fluxcd.io/namespace");
        let command = changes::flux_reconcile(&name, namespace.as_deref().unwrap_or("NAMESPACE"));
        // Resuming restores nothing without drift detection.
        return format!("resume the HelmRelease if it is suspended, then run `{command}`");
    }
    // A Kustomization always corrects drift.
    if let Some(name) = label("kustomize.toolkit.fluxcd.io/name") {
        return format!("resume or reconcile Flux's Kustomization {name}");
    }

    let release = annotation("meta.helm.sh/release-name");
    match release.zip(annotation("meta.helm.sh/release-namespace")) {
        Some((release, namespace)) => format!("run {}", helm_upgrade(&release, &namespace)),
        None => "apply or sync Sluice's manifests again".to_owned(),
    }
}

/// Returns the command that reapplies a Helm release with its current values.
pub(crate) fn helm_upgrade(release: &str, namespace: &str) -> String {
    let command = changes::helm_upgrade(release, namespace);
    format!("`{command}` (with Helm 4, add --force-conflicts)")
}

#[cfg(test)]
mod tests {
    use kube::api::DynamicObject;
    use serde_json::json;

    use super::*;

    #[test]
    fn advice_names_the_tool_that_owns_the_release() {
        let of_helm = json!({
            "meta.helm.sh/release-name": "ops-sluice", "meta.helm.sh/release-namespace": "ops",
        });
        let helm_release = json!({
            "helm.toolkit.fluxcd.io/name": "sluice", "helm.toolkit.fluxcd.io/namespace": "flux-system",
        });
        let kustomization = json!({"kustomize.toolkit.fluxcd.io/name": "infra"});
        let reconcile = "`flux reconcile helmrelease sluice -n flux-system --force`";
        for (labels, annotations, expected) in [
            (json!({}), &json!({}), "manifests again"),
            (
                json!({}),
                &of_helm,
                "`helm upgrade ops-sluice CHART -n ops ",
            ),
            (helm_release, &of_helm, reconcile),
            (kustomization, &of_helm, "Kustomization infra"),
        ] {
            let object = json!({"metadata": {"labels": labels, "annotations": annotations}});
            let advice = advice(&serde_json::from_value::<DynamicObject>(object).unwrap());
            assert!(advice.contains(expected), "{advice}");
        }
    }
}
