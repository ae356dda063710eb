//! The instructions of `--keep`, for using the demo's cluster from another shell.

use std::path::Path;

use sluice_testenv::Component;

use super::Result;
use super::cluster::DemoCluster;

/// Prints how to reach the cluster, and how it differs from a real one.
pub(super) fn print_instructions(cluster: &DemoCluster, link: &str) -> Result<()> {
    let kubectl = cluster.plane.kubectl(&[])?;
    let kubectl = quote_parent(Path::new(kubectl.get_program()));
    let sluice = quote_parent(&cluster.sluice);
    let kubeconfig = quote(&cluster.plane.kubeconfig());
    println!(
        "
The cluster runs until you press Ctrl-C. In another shell:

  export KUBECONFIG={kubeconfig}
  export PATH={sluice}:{kubectl}:\"$PATH\"
  kubectl apply -f examples/gpu.yaml
  kubectl get pods
  sluice why evaluate

Web UI: {link}
The nodes are fake: a pod starts no process, and runs until you delete it."
    );
    if !cluster.plane.is_available(Component::ControllerManager) {
        println!(
            "This control plane has no controller manager, so Jobs and Deployments create no pods."
        );
    }
    Ok(())
}

fn quote_parent(program: &Path) -> String {
    quote(program.parent().unwrap_or(program))
}

/// Quotes a path for a POSIX shell.
fn quote(path: &Path) -> String {
    format!("'{}'", path.display().to_string().replace('\'', r"'\''"))
}
