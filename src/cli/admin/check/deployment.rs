//! Checks a release's controller Deployment: ready replicas, its rollout and the current leader.

use std::net::SocketAddr;

use kube::ResourceExt as _;

use super::{CheckContext, Finding};
use crate::cli::command_line::{CommandLine, changes};
use crate::cli::objects::namespaced_name;
use crate::cli::output::format;
pub(super) use crate::cli::query::read::controller_health::Release;
use crate::cli::query::read::controller_health::{self, ControllerHealth, DEFAULT_LEASE};
use crate::cli::query::read::controller_rollout::IncompleteRollout;
use crate::cli::query::report::reapply;
use crate::ledger::Micros;

const CHECK_LOGS: &str = "nothing is granted until a leader is elected; check the controller logs";

/// Finds the releases: all, or those in `namespace`, or else the one that serves it. Fails if there
/// is none, or if two of them serve the same namespace.
pub(super) async fn find(
    context: &CheckContext,
    namespace: Option<&str>,
) -> Result<Vec<Release>, Finding> {
    let list = async |namespace| {
        controller_health::releases(&context.client, namespace)
            .await
            .map_err(|error| Finding::from_error("controller", &error))
    };

    let mut found = list(namespace).await?;
    if let Some(namespace) = namespace
        && found.is_empty()
    {
        found = serving(list(None).await?, namespace)?;
    }
    if found.is_empty() {
        return Err(Finding::failed(
            "controller",
            "no controller found",
            "install the chart",
        ));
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

/// Returns the releases that serve a namespace. Fails if only other namespaces are served.
fn serving(mut releases: Vec<Release>, namespace: &str) -> Result<Vec<Release>, Finding> {
    let is_installed = !releases.is_empty();
    releases.retain(|release| release.serves(namespace));
    if is_installed && releases.is_empty() {
        let remedy = "to use Sluice there, add it to that value of an existing release";
        let found = controller_health::unserved_message(namespace);
        return Err(Finding::failed("controller", found, remedy));
    }
    Ok(releases)
}

/// Checks the leader for a user who cannot list Deployments, with the Lease's default location.
pub(super) async fn default_leader(context: &CheckContext) -> Finding {
    let (namespace, name) = DEFAULT_LEASE;
    match controller_health::default_election(&context.client, &context.clock).await {
        Ok(Some(election)) => leader(context, election.health, DEFAULT_LEASE, CHECK_LOGS),
        Ok(None) => Finding::unknown(
            "leader",
            format!("the release does not use the default Lease {namespace}/{name}"),
        ),
        Err(error) => Finding::from_error("leader", &error),
    }
}

/// Reports the health of the Lease with this namespace and name. `remedy` applies without a leader.
fn leader(
    context: &CheckContext,
    health: ControllerHealth,
    (namespace, name): (&str, &str),
    remedy: &str,
) -> Finding {
    let found = match health {
        ControllerHealth::Leader(holder, term) => {
            return Finding::ok("leader", format!("{holder} is the leader in term {term}"));
        }
        ControllerHealth::NoLeader(Some(since)) => {
            let age = format::age(Micros(context.clock.micros()), since);
            format!("no leader is elected: Lease {namespace}/{name} was last renewed {age} ago")
        }
        ControllerHealth::NoLeader(None) => {
            format!("no leader has been elected yet: Lease {namespace}/{name} does not exist")
        }
        ControllerHealth::Unknown | ControllerHealth::Unserved => {
            let found = "leader election is disabled (--leader-elect=false)";
            return Finding::ok("leader", found);
        }
    };
    Finding::failed("leader", found, remedy)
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

    /// Returns how to restore admission objects, as after `sluice switch-off`. The chart omits them
    /// with the value `disabled_by`.
    pub(super) fn admission_remedy(&self, disabled_by: &str) -> String {
        format!(
            "{}; if your values have {disabled_by}, remove it first",
            reapply::advice(&self.deployment)
        )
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

    /// Checks that the controller's replicas are ready, and run the current pod template.
    pub(super) fn replicas(&self) -> Finding {
        let name = self.deployment.name_any();
        let namespace = self.deployment.namespace().unwrap_or_default();
        let ready = self.ready_replicas();
        let desired = self.desired_replicas();
        if desired == 0 {
            let served = self.served_clause("should serve");
            let found = format!("Deployment {namespace}/{name} is scaled to zero{served}");
            let start = changes::start_controller(&name, &namespace);
            let remedy =
                format!("unless it was stopped for a restore or other maintenance, run `{start}`");
            return Finding::failed("controller", found, remedy);
        }

        let served = self.served_clause("serve");
        let found = format!(
            "{ready} of {desired} replicas of Deployment {namespace}/{name} are ready{served}"
        );
        let describe = CommandLine::kubectl("describe deployment,pod").namespace(&namespace);
        let diagnose = format!("run `{describe}` and check the logs of {name}");
        let (found, remedy) = match self.incomplete_rollout() {
            None if ready >= desired => return Finding::ok("controller", found),
            None => (found, diagnose),
            Some(rollout @ IncompleteRollout::Stalled { .. }) => {
                (format!("{found}, but {rollout}"), diagnose)
            }
            Some(rollout) => {
                let status = CommandLine::kubectl("rollout status")
                    .arg(format_args!("deployment/{name}"))
                    .namespace(&namespace);
                let remedy = format!("wait with `{status}`; if it does not finish, {diagnose}");
                (format!("{found}, but {rollout}"), remedy)
            }
        };

        if ready == 0 {
            Finding::failed("controller", found, remedy)
        } else {
            Finding::warning("controller", found, remedy)
        }
    }

    /// Returns a message suffix with the served namespaces, unless all are served. Clients in other
    /// namespaces report that no controller is responding, and suggest `sluice check`.
    fn served_clause(&self, verb: &str) -> String {
        match self.namespaces().as_slice() {
            [] => String::new(),
            some => format!(" and {verb} only the namespaces {}", some.join(", ")),
        }
    }

    /// Checks which replica is the leader.
    pub(super) async fn leader(&self, context: &CheckContext) -> Finding {
        let remedy = if self.desired_replicas() == 0 {
            "nothing is granted until the controller is scaled up"
        } else {
            CHECK_LOGS
        };
        match self.election(&context.client, &context.clock).await {
            Ok(election) => leader(context, election.health, self.lease(), remedy),
            Err(error) => Finding::from_error("leader", &error),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::CheckStatus;
    use super::*;

    fn release(argument: &str) -> Release {
        let deployment = json!({"metadata": {"name": "sluice", "namespace": "ops"}, "spec": {"selector": {},
            "template": {"spec": {"containers": [{"name": "controller", "args": [argument]}]}}}});
        Release::of(serde_json::from_value(deployment).unwrap())
    }

    #[test]
    fn namespace_without_a_release_selects_the_one_that_serves_it() {
        let releases = || Vec::from(["--namespaces=a", "--namespaces=b,c"].map(release));
        let found = serving(releases(), "c").unwrap();
        assert_eq!(found.len(), 1);
        assert_eq!(found[0].namespaces(), ["b", "c"]);

        let unserved = serving(releases(), "d").err().unwrap();
        assert!(
            unserved
                .found
                .starts_with("no controller serves namespace d")
        );
        assert!(!unserved.remedy.unwrap().contains("install"));
        assert!(serving(Vec::new(), "d").unwrap().is_empty());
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
    fn replicas_are_judged_by_their_observed_state() {
        use CheckStatus::{Failed, Ok, Warning};

        // The status has the observed generation, and all, updated and ready replicas.
        for (desired, status, reason, result, expected) in [
            (
                2,
                [7, 2, 2, 2],
                "NewReplicaSetAvailable",
                Ok,
                "2 of 2 replicas of Deployment ops/sluice are ready",
            ),
            (
                3,
                [7, 2, 2, 2],
                "NewReplicaSetAvailable",
                Warning,
                "are ready",
            ),
            (
                2,
                [6, 2, 2, 2],
                "NewReplicaSetAvailable",
                Warning,
                "but its latest change is not rolled out yet",
            ),
            (
                2,
                [7, 3, 2, 2],
                "ReplicaSetUpdated",
                Warning,
                "is incomplete, with 1 old replica remaining",
            ),
            (
                2,
                [7, 2, 0, 2],
                "DeploymentPaused",
                Warning,
                "is incomplete, with 2 old replicas remaining",
            ),
            (
                2,
                [7, 3, 1, 2],
                "ProgressDeadlineExceeded",
                Warning,
                "progress deadline, with 2 old replicas remaining",
            ),
            (
                2,
                [7, 3, 1, 0],
                "ReplicaSetUpdated",
                Failed,
                "with 2 old replicas remaining",
            ),
            (
                2,
                [7, 2, 2, 0],
                "ProgressDeadlineExceeded",
                Failed,
                "0 of 2 replicas of Deployment ops/sluice are ready",
            ),
            (
                0,
                [7, 0, 0, 0],
                "NewReplicaSetAvailable",
                Failed,
                "Deployment ops/sluice is scaled to zero",
            ),
        ] {
            let [generation, all, updated, ready] = status;
            let status = json!({
                "observedGeneration": generation, "replicas": all, "updatedReplicas": updated, "readyReplicas": ready,
                "conditions": [{"type": "Progressing", "status": "Unknown", "reason": reason}],
            });
            let mut release = release("controller");
            release.deployment.metadata.generation = Some(7);
            release.deployment.spec.as_mut().unwrap().replicas = Some(desired);
            release.deployment.status = serde_json::from_value(status).unwrap();

            let finding = release.replicas();
            assert_eq!(finding.result, result, "{finding:?}");
            assert!(finding.found.ends_with(expected), "{finding:?}");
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
