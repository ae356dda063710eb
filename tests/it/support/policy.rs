//! Third-party admission policies that deny writes by users or the controller.

use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

use super::fixture::TestNamespace;

impl TestNamespace {
    /// Installs a policy that denies requests matching `rule` in this namespace unless a CEL expression is true.
    pub(crate) async fn create_policy(&self, rule: Value, expression: &str, message: &str) {
        let name = self.namespace();
        let here = json!({"matchLabels": {"kubernetes.io/metadata.name": name}});
        let policy = json!({
            "matchConstraints": {"namespaceSelector": here, "resourceRules": [rule]},
            "validations": [{"expression": expression, "message": message}],
        });
        let binding = json!({"policyName": name, "validationActions": ["Deny"]});

        for (kind, spec) in [
            ("ValidatingAdmissionPolicy", policy),
            ("ValidatingAdmissionPolicyBinding", binding),
        ] {
            let version = "admissionregistration.k8s.io/v1";
            let metadata = json!({"name": name});
            self.apply_json(
                json!({"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec}),
            )
            .await;
        }
    }

    /// Installs such a policy for pod updates, and waits until it is enforced for `pod`.
    pub(crate) async fn create_edit_policy(&self, pod: &str, expression: &str, message: &str) {
        let edits = json!({
            "apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"], "operations": ["UPDATE"],
        });
        self.create_policy(edits, expression, message).await;
        self.wait_for_editable(pod, false).await;
    }

    /// Removes the pod update policy, and waits until it is no longer enforced.
    pub(crate) async fn delete_edit_policy(&self, pod: &str) {
        let name = self.namespace();
        self.run_kubectl(&format!("delete validatingadmissionpolicybinding {name}"));
        self.run_kubectl(&format!("delete validatingadmissionpolicy {name}"));
        self.wait_for_editable(pod, true).await;
    }

    /// Waits until updates of a pod are allowed or denied, as `expected`.
    pub(crate) async fn wait_for_editable(&self, pod: &str, expected: bool) {
        let params = PatchParams::default().dry_run();
        let label = json!({"try": "it"});
        let label = Patch::Merge(json!({"metadata": {"labels": label}}));
        self.wait_for("the policy change to take effect", async || {
            self.pods().patch(pod, &params, &label).await.is_ok() == expected
        })
        .await;
    }
}
