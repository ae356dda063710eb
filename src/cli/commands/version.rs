//! `sluice version`: prints the versions of the CLI and of the installed controllers.

use kube::ResourceExt as _;

use crate::cli::args::Scope;
use crate::cli::error::{CliError, failed};
use crate::cli::objects::namespaced_name;
use crate::cli::output::{self, table};
use crate::cli::query::read::controller_health::{self, Release};

/// Arguments of `sluice version`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  sluice version
  sluice version -n sluice-system

The controller's version is that of the chart, and comes from its Deployment. Without permission to
list Deployments in all namespaces, select the controller's namespace with -n. The exit code is 0
even if that version cannot be read. `sluice --version` does not contact the cluster.")]
pub(in crate::cli) struct Arguments {
    #[command(flatten)]
    scope: Scope,
}

pub(in crate::cli) async fn run(arguments: Arguments) -> Result<(), CliError> {
    // Print this before connecting, which can take long or fail.
    output::print_line(concat!("Client: ", env!("CARGO_PKG_VERSION")))?;

    let cause = match releases(&arguments.scope).await {
        Ok(releases) if releases.is_empty() => "no Deployment of the chart was found".to_owned(),
        Ok(releases) => {
            return releases
                .iter()
                .try_for_each(|release| output::print_line(&describe(release)));
        }
        Err(error) => error.to_string(),
    };
    output::print_notes(&[format!("the controller's version is unknown: {cause}")]);
    Ok(())
}

/// Lists the releases of the cluster, or those of the current namespace if that is denied.
async fn releases(scope: &Scope) -> Result<Vec<Release>, CliError> {
    let server = scope.open().await?;
    let list = async |namespace| {
        controller_health::releases(&server.client, namespace)
            .await
            .map_err(|source| failed("failed to list Deployments", source))
    };

    match list(None).await {
        Err(denied) if denied.is_forbidden() => match list(Some(server.namespace.as_str())).await {
            Ok(releases) if !releases.is_empty() => Ok(releases),
            Ok(_) | Err(_) => Err(denied),
        },
        listed => listed,
    }
}

/// Formats the version of a release. `image.tag` can override the chart's, so the image follows.
fn describe(release: &Release) -> String {
    let version = release.deployment.labels().get("app.kubernetes.io/version");
    let image = release
        .pod()
        .and_then(|pod| pod.containers.first()?.image.as_deref());
    table::printable(&format!(
        "Controller: {} (Deployment {}, image {})",
        version.map_or("unknown", String::as_str),
        namespaced_name(&release.deployment),
        image.unwrap_or("unknown")
    ))
}
