//! Distinguishes the apply of a manifest from a deliberate edit, mirroring the chart's `_apply.tpl`.

use serde_json::Value;

use crate::api::names;
use crate::webhook::patch::metadata_value;

/// The annotation in which kubectl and Argo CD store the manifest of a client-side apply.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
/// The annotation of an object that belongs to a Helm release.
const HELM_RELEASE: &str = "meta.helm.sh/release-name";

/// An update of a pod or Job.
#[derive(Clone, Copy)]
pub(super) struct Update<'a> {
    pub(super) old: &'a Value,
    pub(super) new: &'a Value,
    /// The field manager of the request, or an empty string.
    pub(super) manager: &'a str,
}

impl Update<'_> {
    /// Returns whether an apply removes the managed label, or changes its value.
    pub(super) fn apply_drops_label(self) -> bool {
        let is_labelled =
            |object| metadata_value(object, "labels", names::MANAGED) == Some(names::MANAGED_VALUE);
        is_labelled(self.old) && !is_labelled(self.new) && self.is_apply()
    }

    /// Returns whether the update changes the request or the labels.
    pub(super) fn is_edit(self) -> bool {
        let edits_labels = self.old["metadata"]["labels"] != self.new["metadata"]["labels"]
            && !self.only_drops_label();
        edits_labels
            || names::GRANT_INPUT_ANNOTATIONS
                .iter()
                .any(|key| self.changes("annotations", key))
    }

    /// Returns whether restoring the managed label undoes every change to the labels and the attempt.
    fn only_drops_label(self) -> bool {
        let changes_another_label = [self.old, self.new]
            .into_iter()
            .filter_map(|object| object["metadata"]["labels"].as_object())
            .flat_map(|labels| labels.keys())
            .any(|key| key != names::MANAGED && self.changes("labels", key));
        self.apply_drops_label()
            && !changes_another_label
            && !self.changes("annotations", names::ATTEMPT)
    }

    fn is_apply(self) -> bool {
        let is_client_side = matches!(self.manager, "kubectl-client-side-apply" | "helm")
            || self.manager.starts_with("argocd");
        is_client_side
            || server_side_applies(self.new).any(|entry| entry["manager"] == self.manager)
    }

    fn changes(self, map: &str, key: &str) -> bool {
        metadata_value(self.old, map, key) != metadata_value(self.new, map, key)
    }
}

/// Returns whether an applied manifest gives this label of the object its current value.
pub(super) fn manifest_sets_label(object: &Value, key: &str) -> bool {
    // Helm labels every object of a release, so Kubernetes copies no labels to it.
    let is_from_helm = metadata_value(object, "annotations", HELM_RELEASE).is_some();
    let is_set_client_side = metadata_value(object, "annotations", LAST_APPLIED)
        .and_then(|manifest| serde_json::from_str::<Value>(manifest).ok())
        .is_some_and(|manifest| {
            metadata_value(&manifest, "labels", key) == metadata_value(object, "labels", key)
        });
    let field = format!("f:{key}");
    is_from_helm
        || is_set_client_side
        || server_side_applies(object)
            .any(|entry| entry["fieldsV1"]["f:metadata"]["f:labels"][&field].is_object())
}

/// Returns the entries of an object's managed fields that a server-side apply has written.
fn server_side_applies(object: &Value) -> impl Iterator<Item = &Value> {
    object["metadata"]["managedFields"]
        .as_array()
        .into_iter()
        .flatten()
        .filter(|entry| entry["operation"] == "Apply")
}
