//! Checks a release's controller Deployment: ready replicas and the current leader.

use std::net::SocketAddr;

use kube::ResourceExt as _;

use super::{CheckContext, Finding};
use crate::cli::command_line::CommandLine;
use crate::cli::objects::namespaced_name;
use crate::cli::output::format;
pub(super) use crate::cli::query::read::controller_health::Release;
use crate::cli::query::read::controller_health::{self, ControllerHealth};
use crate::ledger::Micros;

/// Finds the releases. Fails if there is none, or if two of them serve the same namespace.
pub(super) async fn find(
    context: &CheckContext,
    namespace: Option<&str>,
) -> Result<Vec<Release>, Finding> {
    let found = controller_health::releases(&context.client, namespace)
        .await
        .map_err(|error| Finding::from_error("controller", &error))?;
    if found.is_empty() {
        let scope = namespace.map_or_else(String::new, |namespace| {
            format!(" in namespace {namespace}")
        });
        let found = format!("no controller found{scope}");
        return Err(Finding::failed("controller", found, "install the chart"));
    }

    match overlap(&found) {
        None => Ok(found),
        Some(overlap) => Err(Finding::failed(
            "controller",
            overlap,
            "install one release per cluster, or set a different controller.namespaces for each \
             release. To check a single release, use --namespace",
        )),
    }
}

/// Describes the first two releases that serve the same namespace.
fn overlap(releases: &[Release]) -> Option<String> {
    let (first, rest) = releases.split_first()?;
    let with_first = rest.iter().find_map(|second| {
        // An empty list means all namespaces.
        let shared = match (first.namespaces(), second.namespaces()) {
            (a, b) if a.is_empty() && b.is_empty() => "all namespaces".to_owned(),
            (all, some) | (some, all) if all.is_empty() => format!("namespace {}", some.first()?),
            (a, b) => format!(
                "namespace {}",
                a.iter().find(|namespace| b.contains(namespace))?
            ),
        };
        let [first, second] = [first, second].map(|release| namespaced_name(&release.deployment));
        Some(format!("releases {first} and {second} both serve {shared}"))
    });
    with_first.or_else(|| overlap(rest))
}

impl Release {
    /// Returns a message suffix that names the gate mechanism.
    pub(super) fn gate_mechanism(&self) -> &'static str {
        match self.argument("--webhook-addr") {
            Some(_) => " by the webhook in the controller",
            None => " by a mutating admission policy",
        }
    }

    /// Returns the port of the webhook, if the controller serves one.
    pub(super) fn webhook_port(&self) -> Option<u16> {
        let address: SocketAddr = self.argument("--webhook-addr")?.parse().ok()?;
        Some(address.port())
    }

    /// Returns the namespace and name of the controller's ServiceAccount.
    pub(super) fn account(&self) -> (String, String) {
        let name = self.pod().and_then(|pod| pod.service_account_name.clone());
        let namespace = self.deployment.namespace().unwrap_or_default();
        (namespace, name.unwrap_or_else(|| "default".to_owned()))
    }

    /// Checks how many controller replicas are ready.
    pub(super) fn replicas(&self) -> Finding {
        let desired = self.deployment.spec.as_ref().and_then(|spec| spec.replicas);
        let ready = self
            .deployment
            .status
            .as_ref()
            .and_then(|status| status.ready_replicas)
            .unwrap_or(0);
        let desired = desired.unwrap_or(1);

        let place = namespaced_name(&self.deployment);
        let served = match self.namespaces().as_slice() {
            [] => String::new(),
            // Clients in other namespaces report that no controller is responding, and suggest
            // `sluice check`.
            some => format!(" and serve only the namespaces {}", some.join(", ")),
        };
        let found =
            format!("{ready} of {desired} replicas of Deployment {place} are ready{served}");
        let remedy = format!(
            "run `{}` and check the logs of {}",
            CommandLine::kubectl("describe deployment,pod")
                .namespace(self.deployment.namespace().unwrap_or_default()),
            self.deployment.name_any()
        );

        match ready {
            0 => Finding::failed("controller", found, remedy),
            _ if ready < desired => Finding::warning("controller", found, remedy),
            _ => Finding::ok("controller", found),
        }
    }

    /// Checks which replica is the leader.
    pub(super) async fn leader(&self, context: &CheckContext) -> Finding {
        let (namespace, name) = self.lease();
        let found = match self.health(&context.client, &context.clock).await {
            Ok(ControllerHealth::Leader(holder, term)) => {
                return Finding::ok("leader", format!("{holder} is the leader in term {term}"));
            }
            Ok(ControllerHealth::NoLeader(Some(since))) => {
                let age = format::age(Micros(context.clock.micros()), since);
                format!("no leader is elected: Lease {namespace}/{name} was last renewed {age} ago")
            }
            Ok(ControllerHealth::NoLeader(None)) => {
                format!("no leader has been elected yet: Lease {namespace}/{name} does not exist")
            }
            Ok(ControllerHealth::Unknown | ControllerHealth::Unserved) => {
                let found = "leader election is disabled (--leader-elect=false)";
                return Finding::ok("leader", found);
            }
            Err(error) => return Finding::from_error("leader", &error),
        };

        let remedy = "nothing is granted until a leader is elected; check the controller logs";
        Finding::failed("leader", found, remedy)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn release(argument: &str) -> Release {
        let deployment = json!({"metadata": {"name": "sluice", "namespace": "ops"}, "spec": {"selector": {},
            "template": {"spec": {"containers": [{"name": "controller", "args": [argument]}]}}}});
        Release::of(serde_json::from_value(deployment).unwrap())
    }

    #[test]
    fn releases_conflict_only_if_they_share_a_namespace() {
        for (served, shared) in [
            (&[""][..], None),
            (&["a,b", "c", "d"], None),
            (&["a", "b,c", "d,c"], Some("namespace c")),
            (&["", "b"], Some("namespace b")),
            (&["a", ""], Some("namespace a")),
            (&["", ""], Some("all namespaces")),
        ] {
            let releases = served
                .iter()
                .map(|it| release(&format!("--namespaces={it}")));
            let expected =
                shared.map(|it| format!("releases ops/sluice and ops/sluice both serve {it}"));
            assert_eq!(overlap(&releases.collect::<Vec<_>>()), expected);
        }
    }

    #[test]
    fn webhook_port_comes_from_the_arguments() {
        assert_eq!(
            release("--webhook-addr=[::]:9443").webhook_port(),
            Some(9443)
        );
        assert_eq!(release("controller").webhook_port(), None);
    }
}
