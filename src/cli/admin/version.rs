//! `sluice version`: prints the versions of the CLI and of the installed controllers.

use kube::ResourceExt as _;

use crate::cli::args::{Scope, Server};
use crate::cli::error::{CliError, failed};
use crate::cli::objects::namespaced_name;
use crate::cli::output::{self, format, table};
use crate::cli::query::read::controller_health::{self, Release};

/// Arguments of `sluice version`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  sluice version
  sluice version -n sluice-system

The controller's version is that of the chart, and comes from its Deployment. If the Deployment is not
fully rolled out and ready, the line ends with its state, and the images of its ready pods follow.

Without permission to list Deployments in all namespaces, select the controller's namespace with -n.
The exit code is 0 even if the controller's version cannot be read. `sluice --version` does not
contact the cluster.")]
pub(crate) struct Arguments {
    #[command(flatten)]
    scope: Scope,
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), CliError> {
    // Print this before connecting, which can take long or fail.
    output::print_line(concat!("Client: ", env!("CARGO_PKG_VERSION")))?;

    let (server, releases) = match releases(&arguments.scope).await {
        Ok(found) => found,
        Err(error) => {
            print_unknown(&error.to_string());
            return Ok(());
        }
    };
    if releases.is_empty() {
        print_unknown("no Deployment of the chart was found");
    }
    for release in &releases {
        print_release(&server, release).await?;
    }
    Ok(())
}

fn print_unknown(cause: &str) {
    output::print_notes(&[format!("the controller's version is unknown: {cause}")]);
}

/// Prints the version of a release, and what is running if that may differ.
async fn print_release(server: &Server, release: &Release) -> Result<(), CliError> {
    let version = describe(release);
    let Some(deviation) = deviation(release) else {
        return output::print_line(&version);
    };
    output::print_line(&format!("{version}, but {deviation}"))?;

    match release.ready_images(&server.client).await {
        Ok(images) => {
            for (image, pods) in images {
                let pods = format::counted(pods, "ready pod");
                output::print_line(&table::printable(&format!("Running: {image} ({pods})")))?;
            }
        }
        Err(source) => {
            let error = failed("failed to list its pods", source);
            output::print_notes(&[format!("the running images are unknown: {error}")]);
        }
    }
    Ok(())
}

/// Describes how the running replicas differ from the Deployment's spec, if they do.
fn deviation(release: &Release) -> Option<String> {
    let ready = release.ready_replicas();
    let desired = release.desired_replicas();
    if desired == 0 {
        return Some("it is scaled to zero".to_owned());
    }
    match release.incomplete_rollout() {
        Some(rollout) => Some(rollout.to_string()),
        None => (ready < desired).then(|| format!("{ready} of {desired} replicas are ready")),
    }
}

/// Lists the releases of the cluster, or those of the current namespace if that is denied.
async fn releases(scope: &Scope) -> Result<(Server, Vec<Release>), CliError> {
    let server = scope.open().await?;
    let list = async |namespace| {
        controller_health::releases(&server.client, namespace)
            .await
            .map_err(|source| failed("failed to list Deployments", source))
    };

    let releases = match list(None).await {
        Err(denied) if denied.is_forbidden() => match list(Some(server.namespace.as_str())).await {
            Ok(releases) if !releases.is_empty() => Ok(releases),
            Ok(_) | Err(_) => Err(denied),
        },
        listed => listed,
    }?;
    Ok((server, releases))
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
