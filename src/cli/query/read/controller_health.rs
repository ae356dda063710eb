//! Controller health: whether a leader is elected, and which namespaces it serves.
//!
//! Limits and pods retain the last state that a controller wrote, so they look healthy even when no
//! controller is running. Leadership is therefore read from the election Lease. The Lease's
//! location and the served namespaces come from the arguments in the release's Deployment. Without
//! permission to list Deployments, the Lease is read from its documented default location. If that
//! fails too, the health is [`ControllerHealth::Unknown`] and commands print no warning. Tested
//! against real control planes in `tests/it/cli/common/no_controller.rs`.

use std::collections::BTreeSet;

use futures::future::join_all;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::PodSpec;
use kube::Client;
use kube::api::{Api, ApiResource, DynamicObject, ListParams};
use kube::core::GroupVersionKind;

use crate::apiserver;
use crate::cli::args::Server;
use crate::cli::command_line::{CommandLine, changes};
use crate::cli::output::format;
use crate::client::ServerClock;
use crate::election::{self, LeaseObject, Record};
use crate::ledger::{Micros, Reason};

/// The label selector for the controller Deployment of any release. It also matches other products.
const LABELS: &str = "app.kubernetes.io/component=controller";
/// An environment variable that the chart always sets for the controller.
const CONTROLLER_VARIABLE: &str = "SLUICE_ADMISSION_POLICIES";
/// The namespace and name of the Lease if the chart is installed as documented.
pub(crate) const DEFAULT_LEASE: (&str, &str) = ("sluice-system", "sluice");
/// The grace period added to a Lease's duration, to allow for clock skew and one-second resolution.
const CLOCK_SKEW_SECONDS: u64 = 2;

/// The health of the controllers that serve a namespace.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) enum ControllerHealth {
    /// The Lease cannot be read, or leader election is disabled.
    #[default]
    Unknown,
    /// The current leader and its term.
    Leader(String, u64),
    /// No leader since this time, or `None` if there has never been one.
    NoLeader(Option<Micros>),
    /// No release serves the namespace.
    Unserved,
}

/// What the Lease of a release reports.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Election {
    pub(crate) health: ControllerHealth,
    /// See [`LeaseObject::priority_max`].
    priority_max: Option<i32>,
}

impl Election {
    fn of(lease: Option<&LeaseObject>, clock: &ServerClock) -> Self {
        Self {
            health: evaluate_lease(lease.map(|lease| &lease.record), Micros(clock.micros())),
            priority_max: lease.and_then(LeaseObject::priority_max),
        }
    }
}

/// The releases that are visible to the user.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Controllers {
    /// The served namespaces (empty means all) and the election of each release.
    releases: Vec<(Vec<String>, Election)>,
    /// Whether `releases` is complete, so that a namespace it does not cover is known to be
    /// unserved.
    is_complete: bool,
}

impl Controllers {
    /// Discovers the controllers of a cluster. Read errors result in unknown health.
    pub(crate) async fn read(client: &Client, clock: &ServerClock) -> Self {
        // A consistent list of a kind that rarely changes waits up to 100 ms for the server's cache.
        let cached = ListParams::default().match_any();
        let found = list_releases(client, None, cached)
            .await
            .unwrap_or_default();
        if found.is_empty() {
            let election = default_election(client, clock).await;
            let election = election.ok().flatten().unwrap_or_default();
            return Self {
                releases: vec![(Vec::new(), election)],
                is_complete: false,
            };
        }

        let releases = found.iter().map(|release| async {
            let election = release.election(client, clock).await;
            (release.namespaces(), election.unwrap_or_default())
        });
        Self {
            releases: join_all(releases).await,
            is_complete: true,
        }
    }

    /// Returns the health of the release that serves `namespace`.
    pub(crate) fn health_of(&self, namespace: &str) -> ControllerHealth {
        match self.election_of(namespace) {
            Some(election) => election.health.clone(),
            None if self.is_complete => ControllerHealth::Unserved,
            None => ControllerHealth::Unknown,
        }
    }

    /// Returns the maximum priority that the leader for `namespace` has published.
    pub(crate) fn priority_max(&self, namespace: &str) -> Option<i32> {
        self.election_of(namespace)?.priority_max
    }

    fn election_of(&self, namespace: &str) -> Option<&Election> {
        let mut releases = self.releases.iter();
        let (_, election) = releases.find(|(served, _)| covers(served, namespace))?;
        Some(election)
    }

    /// Returns the reasons why nothing is being granted in these namespaces.
    pub(crate) fn warnings<'a>(
        &self,
        namespaces: impl IntoIterator<Item = &'a str>,
    ) -> Vec<String> {
        let namespaces: BTreeSet<&str> = namespaces.into_iter().collect();
        let mut leaderless = BTreeSet::new();
        let mut unserved = Vec::new();
        for namespace in namespaces {
            match self.health_of(namespace) {
                ControllerHealth::NoLeader(since) => _ = leaderless.insert(since),
                ControllerHealth::Unserved => unserved.push(namespace),
                ControllerHealth::Leader(..) | ControllerHealth::Unknown => {}
            }
        }

        let mut warnings: Vec<String> = leaderless.into_iter().map(no_leader_message).collect();
        if !unserved.is_empty() {
            warnings.push(format!(
                "{}; run `{}` to start the waiting pods without slots",
                unserved_message(&unserved.join(", ")),
                changes::ungate(&unserved.join(","))
            ));
        }
        warnings
    }
}

/// Reads the controllers' health and returns the reasons why nothing is being granted in these
/// namespaces.
pub(crate) async fn read_warnings<'a>(
    server: &Server,
    namespaces: impl IntoIterator<Item = &'a str>,
) -> Vec<String> {
    let controllers = Controllers::read(&server.client, &server.clock).await;
    controllers.warnings(namespaces)
}

/// Returns whether a value of `controller.namespaces` covers a namespace. Empty means all.
fn covers(served: &[String], namespace: &str) -> bool {
    served.is_empty() || served.iter().any(|name| name == namespace)
}

/// Formats the warning that no leader is elected.
pub(crate) fn no_leader_message(since: Option<Micros>) -> String {
    let since = match since {
        Some(since) => format!(
            "nothing has been granted since {} because no leader is elected",
            format::display_time(since)
        ),
        None => {
            "nothing is being granted because no controller has ever been elected leader".to_owned()
        }
    };
    format!(
        "{since}; run `{}` to diagnose",
        CommandLine::sluice("check")
    )
}

/// Formats the warning that no controller serves one or more namespaces.
pub(crate) fn unserved_message(namespaces: &str) -> String {
    format!(
        "no controller serves namespace {namespaces} (see the chart's controller.namespaces), \
         so nothing is granted or counted there"
    )
}

/// Returns whether `reason` means that no controller is handling the request.
pub(crate) fn is_controller_absent(reason: Reason) -> bool {
    matches!(reason, Reason::NoController | Reason::NamespaceNotServed)
}

/// The controller Deployment of a release.
pub(crate) struct Release {
    pub(crate) deployment: Deployment,
    arguments: Vec<String>,
}

/// Lists the releases in a namespace, or in the whole cluster.
pub(crate) async fn releases(
    client: &Client,
    namespace: Option<&str>,
) -> kube::Result<Vec<Release>> {
    list_releases(client, namespace, ListParams::default()).await
}

async fn list_releases(
    client: &Client,
    namespace: Option<&str>,
    params: ListParams,
) -> kube::Result<Vec<Release>> {
    let deployments: Api<Deployment> = match namespace {
        Some(namespace) => Api::namespaced(client.clone(), namespace),
        None => Api::all(client.clone()),
    };
    let found = deployments.list(&params.labels(LABELS)).await?;
    Ok(found
        .items
        .into_iter()
        .filter(is_controller)
        .map(Release::of)
        .collect())
}

/// Returns `true` if the chart has labelled an object. Kustomize may have replaced that label.
pub(crate) fn has_chart_label(object: &impl kube::ResourceExt) -> bool {
    let product = object.labels().get("app.kubernetes.io/part-of");
    product.is_some_and(|product| product == "sluice")
}

fn is_controller(deployment: &Deployment) -> bool {
    let mut variables = pod(deployment)
        .into_iter()
        .flat_map(|pod| &pod.containers)
        .flat_map(|container| container.env.iter().flatten());
    has_chart_label(deployment) || variables.any(|variable| variable.name == CONTROLLER_VARIABLE)
}

/// Reads the Lease at its default location, if that exists.
pub(crate) async fn default_election(
    client: &Client,
    clock: &ServerClock,
) -> kube::Result<Option<Election>> {
    let lease = lease(client, DEFAULT_LEASE.0, DEFAULT_LEASE.1).await?;
    Ok(lease.map(|lease| Election::of(Some(&lease), clock)))
}

/// Reads an election Lease. Returns `None` if it does not exist or cannot be parsed.
async fn lease(client: &Client, namespace: &str, name: &str) -> kube::Result<Option<LeaseObject>> {
    let kind = GroupVersionKind::gvk("coordination.k8s.io", "v1", "Lease");
    let resource = ApiResource::from_gvk(&kind);
    let leases: Api<DynamicObject> = Api::namespaced_with(client.clone(), namespace, &resource);
    let lease = apiserver::get_opt(&leases, name).await?;

    let lease = lease.and_then(|lease| serde_json::to_value(lease).ok());
    Ok(lease.and_then(|json| election::read(json).ok()))
}

/// Derives the health from a Lease. Its holder is the leader if it renewed the Lease in time.
fn evaluate_lease(record: Option<&Record>, now: Micros) -> ControllerHealth {
    let Some(record) = record else {
        return ControllerHealth::NoLeader(None);
    };

    let renewed = Micros(u64::try_from(record.renewed_micros).unwrap_or(0));
    let allowed_seconds = u64::from(record.duration_seconds).saturating_add(CLOCK_SKEW_SECONDS);
    if record.holder.is_empty() || now.since(renewed).0 / 1_000 > allowed_seconds {
        return ControllerHealth::NoLeader(Some(renewed).filter(|time| time.0 > 0));
    }
    ControllerHealth::Leader(record.holder.clone(), record.epoch)
}

impl Release {
    pub(crate) fn of(deployment: Deployment) -> Self {
        let arguments = pod(&deployment)
            .and_then(|pod| pod.containers.first())
            .and_then(|container| container.args.clone())
            .unwrap_or_default();
        Self {
            deployment,
            arguments,
        }
    }

    /// Returns the spec of the Deployment's pod template.
    pub(crate) fn pod(&self) -> Option<&PodSpec> {
        pod(&self.deployment)
    }

    /// Returns the served namespaces. Empty means all.
    pub(crate) fn namespaces(&self) -> Vec<String> {
        let listed = self.argument("--namespaces").unwrap_or_default();
        listed
            .split(',')
            .filter(|name| !name.is_empty())
            .map(str::to_owned)
            .collect()
    }

    /// Returns whether the release serves a namespace.
    pub(crate) fn serves(&self, namespace: &str) -> bool {
        covers(&self.namespaces(), namespace)
    }

    /// Returns the namespace and name of the election Lease.
    pub(crate) fn lease(&self) -> (&str, &str) {
        let argument = |flag| self.argument(flag).unwrap_or_default();
        (argument("--lease-namespace"), argument("--lease-name"))
    }

    /// Reads the release's Lease.
    pub(crate) async fn election(
        &self,
        client: &Client,
        clock: &ServerClock,
    ) -> kube::Result<Election> {
        if self.argument("--leader-elect") == Some("false") {
            return Ok(Election::default());
        }

        let (namespace, name) = self.lease();
        let lease = lease(client, namespace, name).await?;
        Ok(Election::of(lease.as_ref(), clock))
    }

    /// Returns the value of a controller flag. If the flag is repeated, the last value wins, as in
    /// the controller.
    pub(crate) fn argument(&self, flag: &str) -> Option<&str> {
        let next = self.arguments.iter().skip(1).map(Some).chain([None]);
        let values = self
            .arguments
            .iter()
            .zip(next)
            .filter_map(|(argument, next)| match argument.strip_prefix(flag)? {
                "" => next.map(String::as_str),
                value => value.strip_prefix('='),
            });
        values.last()
    }
}

fn pod(deployment: &Deployment) -> Option<&PodSpec> {
    deployment.spec.as_ref()?.template.spec.as_ref()
}

#[cfg(test)]
impl Controllers {
    /// Creates releases with the given namespaces and health.
    pub(crate) fn for_test(releases: &[(&[&str], ControllerHealth)]) -> Self {
        let owned = |names: &[&str]| names.iter().map(|it| (*it).to_owned()).collect();
        let releases = releases.iter().map(|(names, health)| {
            (
                owned(names),
                Election {
                    health: health.clone(),
                    priority_max: None,
                },
            )
        });
        Self {
            releases: releases.collect(),
            is_complete: true,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn last_argument_value_wins() {
        let arguments = "controller --lease-name a --namespaces a,b --lease-name=c --webhook-addr";
        let arguments: Vec<&str> = arguments.split(' ').collect();
        let deployment = json!({"spec": {"selector": {}, "template": {"spec": {"containers": [
            {"name": "controller", "args": arguments},
        ]}}}});
        let release = Release::of(serde_json::from_value(deployment).unwrap());
        assert_eq!(release.argument("--lease-name"), Some("c"));
        assert_eq!(release.argument("--webhook-addr"), None);
        assert_eq!(release.namespaces(), ["a", "b"]);
    }

    #[test]
    fn leadership_requires_a_renewed_lease() {
        let now = Micros(1_000_000_000_000);
        let renewed = |seconds_ago: u64| Micros(now.0 - seconds_ago * 1_000_000);
        let record = |holder: &str, seconds_ago: u64| Record {
            holder: holder.to_owned(),
            duration_seconds: 15,
            renewed_micros: i64::try_from(renewed(seconds_ago).0).unwrap(),
            epoch: 3,
            ..Record::default()
        };
        for (record, expected) in [
            (
                Some(record("a", 2)),
                ControllerHealth::Leader("a".to_owned(), 3),
            ),
            (
                Some(record("a", 60)),
                ControllerHealth::NoLeader(Some(renewed(60))),
            ),
            (
                Some(record("", 2)),
                ControllerHealth::NoLeader(Some(renewed(2))),
            ),
            (None, ControllerHealth::NoLeader(None)),
        ] {
            assert_eq!(evaluate_lease(record.as_ref(), now), expected);
        }
    }

    #[test]
    fn view_warns_only_about_its_namespaces() {
        let since = Some(Micros(1_795_255_800_000_000));
        let controllers = Controllers::for_test(&[
            (&["a"], ControllerHealth::NoLeader(since)),
            (&["b"], ControllerHealth::Leader("x".to_owned(), 1)),
            (&["c"], ControllerHealth::Unknown),
        ]);
        assert_eq!(controllers.warnings(["b", "c"]), [""; 0]);
        assert_eq!(
            controllers.warnings(["a", "b", "d"]),
            [
                "nothing has been granted since 2026-11-21 10:10:00 UTC because no leader is \
                 elected; run `sluice check` to diagnose",
                "no controller serves namespace d (see the chart's controller.namespaces), so \
                 nothing is granted or counted there; run `sluice ungate-all --namespaces d` to \
                 start the waiting pods without slots",
            ]
        );
        // Without permission to list all releases, an unseen one may serve the namespace.
        assert_eq!(
            Controllers::default().health_of("a"),
            ControllerHealth::Unknown
        );
    }
}
