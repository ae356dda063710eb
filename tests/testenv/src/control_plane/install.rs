//! Applies manifests with kubectl, and installs Sluice from `install.yaml`, for the demo and the acceptance tests.

use std::path::PathBuf;
use std::time::Duration;

use super::ControlPlane;
use super::access::READY_SECONDS;
use super::start::has_beta_policies;
use crate::error::{Error, Result};
use crate::policy_barrier::wait_for_validating_policies;
use crate::wait;

const INSTALL_YAML: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../install.yaml");

/// An object of each kind that the controller or a policy must know, and a pod that must get a gate.
const PROBE: &str = "\
{apiVersion: sluice.dev/v1alpha1, kind: ConcurrencyLimit, metadata: {name: probe}}
---
{apiVersion: sluice.dev/v1alpha1, kind: Lock, metadata: {name: probe}}
---
{apiVersion: sluice.dev/v1alpha1, kind: SlotClaim, metadata: {name: probe}, spec: {slots: [{limit: probe}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: probe, annotations: {sluice.dev/slots: probe}},
 spec: {containers: [{name: probe, image: none}]}}
";

impl ControlPlane {
    /// Applies `install.yaml`, and waits until its policies are enforced. Returns a kubeconfig for the controller's ServiceAccount,
    /// because fake nodes do not run the controller's Deployment.
    ///
    /// # Errors
    /// When the server rejects an object, or does not enforce the policies in time.
    pub async fn install_sluice(&self) -> Result<PathBuf> {
        let manifest = std::fs::read_to_string(INSTALL_YAML);
        let mut manifest = manifest.map_err(Error::io(format!("read {INSTALL_YAML}")))?;
        if has_beta_policies(&self.programs) {
            manifest = manifest.replace(
                "/v1\nkind: MutatingAdmissionPolicy",
                "/v1beta1\nkind: MutatingAdmissionPolicy",
            );
        }
        self.apply(&manifest, &["--server-side"]).await?;
        wait_for_validating_policies(&self.client()).await?;

        // The server denies the probe while only some of the CRDs and policies are in effect.
        let is_enforced = || async {
            let stored = self.apply(PROBE, &["--dry-run=server", "-o=yaml"]).await;
            Ok(stored.is_ok_and(|yaml| yaml.contains("schedulingGates:")))
        };
        let timeout = Duration::from_secs(READY_SECONDS);
        let what = "the policies to gate a pod";
        wait::until(what, timeout, self.directory(), is_enforced).await?;

        self.kubeconfig_for_service_account("sluice-system", "sluice")
            .await
    }

    /// Runs `kubectl apply` on a manifest, with further arguments, and returns its output.
    ///
    /// # Errors
    /// When kubectl fails. The error contains its message.
    pub async fn apply(&self, manifest: &str, arguments: &[&str]) -> Result<String> {
        let file = self.new_file("yaml");
        std::fs::write(&file, manifest).map_err(Error::io(format!("write {}", file.display())))?;
        let mut command = self.kubectl(&["apply"])?;
        command.args(arguments).arg("--filename").arg(&file);

        let output = tokio::process::Command::from(command).output().await;
        let output = output.map_err(Error::io("run kubectl"))?;
        if !output.status.success() {
            let cause = String::from_utf8_lossy(&output.stderr);
            return Err(Error::because("apply a manifest", cause.trim()));
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}
