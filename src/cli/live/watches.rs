//! Keeps the cache current, with one list-and-watch loop per kind.
//!
//! Watches recover from errors automatically. After an outage they are all restarted, because a
//! connection can be dead without reporting an error. List permissions are probed once at startup,
//! because a watch would retry a forbidden list indefinitely. Tested in `tests/it/cli/ui/live.rs`.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{Event, Namespace, Pod};
use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::runtime::watcher::Config;
use kube::{Client, Resource, ResourceExt as _};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::cache::{ObjectCache, ObjectMap, Reflector, SharedCache, map_event};
use super::history::SAMPLE_INTERVAL;
use super::rates::ObservedLimit;
use super::server_health;
use crate::api::{ConcurrencyLimit, Lock, SlotClaim, names};
use crate::cli::api_error::is_forbidden;
use crate::cli::args::connection;
use crate::cli::args::{Scope, Server};
use crate::cli::error::{CliError, failed};
use crate::cli::objects::PAGE_SIZE;
use crate::cli::query::model::visibility::{Coverage, HiddenRequests, Listing, Part, Visibility};
use crate::cli::query::read::controller_health::Controllers;
use crate::cli::query::read::{claims, events, jobs, limits, pods};
use crate::client::{self, ServerClock};
use crate::controller::lists::{self, Listable};
use crate::controller::translate::{LimitWire, ParseGuard, PodWire, label_map, limit_of};
use crate::ledger::{LimitKind, Micros};

/// The timeout for the start of a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The idle timeout of a connection. A healthy watch is never idle for this long.
const READ_TIMEOUT: Duration = Duration::from_secs(90);

/// The interval at which the controllers' Lease is polled.
const CONTROLLER_POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The running watches and their cache.
pub(crate) struct Live {
    pub(super) cache: SharedCache,
    pub(super) clock: ServerClock,
    /// The user's read permissions, probed at startup.
    pub(super) visibility: Visibility,
    /// The user's `--max-priority`.
    pub(super) priority_max: Option<i32>,
    /// The scope of the pod watch.
    pod_scope: ListScope,
    /// Whether the controller's events in the current namespace are watched.
    pub(super) watches_events: bool,
    /// Signals that the cache has changed.
    pub(super) changed: watch::Sender<()>,
    /// Signals all watches to restart.
    restart: watch::Sender<()>,
    /// The client for requests other than the watches.
    pub(crate) client: Client,
    /// The kubeconfig context, or else the address of the API server, for display.
    pub(crate) cluster: String,
    /// The current namespace.
    pub(crate) namespace: String,
    tasks: JoinSet<()>,
}

/// A kind to watch: its plural name for messages, and its API resource.
struct WatchedKind(&'static str, fn() -> ApiResource);

const LIMITS: WatchedKind = WatchedKind("limits", resource::<ConcurrencyLimit>);
const LOCKS: WatchedKind = WatchedKind("locks", resource::<Lock>);
const PODS: WatchedKind = WatchedKind("pods", resource::<Pod>);
const CLAIMS: WatchedKind = WatchedKind("claims", resource::<SlotClaim>);
const JOBS: WatchedKind = WatchedKind("jobs", resource::<Job>);
const EVENTS: WatchedKind = WatchedKind("events", resource::<Event>);
const NAMESPACES: WatchedKind = WatchedKind("namespaces", resource::<Namespace>);

fn resource<K: Resource<DynamicType = ()>>() -> ApiResource {
    ApiResource::erase::<K>(&())
}

/// The scope in which the user can list a kind.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ListScope {
    All,
    /// Only the current namespace.
    Namespace,
    Nothing,
}

impl Live {
    /// Connects and starts watching every kind that the user can read. `priority_max` is the
    /// user's `--max-priority`.
    pub(crate) async fn start(scope: &Scope, priority_max: Option<i32>) -> Result<Self, CliError> {
        let (mut config, namespace) = scope.config().await?;
        let server = config.cluster_url.authority().map(ToString::to_string);
        config.read_timeout = Some(READ_TIMEOUT);
        let (client, clock) = client::connect_within(config, RESPONSE_TIMEOUT).await?;

        let mut live = Self {
            cache: SharedCache::default(),
            clock,
            visibility: Visibility::default(),
            priority_max,
            pod_scope: ListScope::Nothing,
            watches_events: false,
            changed: watch::Sender::default(),
            restart: watch::Sender::default(),
            client,
            cluster: scope.context().or(server).unwrap_or_default(),
            namespace,
            tasks: JoinSet::new(),
        };

        let (controllers, limits, pods, claims, jobs, classes, namespaces) = tokio::join!(
            Controllers::read(&live.client, &live.clock),
            live.list_scope(&LIMITS),
            live.list_scope(&PODS),
            live.list_scope(&CLAIMS),
            live.list_scope(&JOBS),
            jobs::classes(&live.client),
            live.can_list(&NAMESPACES, None),
        );

        let claim_api = connection::api(&live.client, &CLAIMS.1(), None);
        let claims = match claims {
            // An installation without the CRD has no claims.
            Err(error) if error.is_unserved(&claim_api).await => None,
            list_scope => Some(list_scope?),
        };
        let limits = limits?;
        let pods = pods?;
        let jobs = jobs?;
        live.record_permissions(limits, [Some(pods), claims, Some(jobs)])?;

        live.watch_limits(limits);
        live.watch_pods(pods);
        if let Some(claims) = claims {
            live.watch_claims(claims);
        }
        live.watch_jobs(jobs, classes);
        live.watch_labels(namespaces?);
        if limits != ListScope::All || pods != ListScope::All {
            live.watch_events().await?;
        }

        live.cache.lock().controllers = controllers;
        live.watch_controllers();
        live.spawn_sampler();

        live.cache.lock().fresh_at = live.now();
        let monitor = server_health::monitor(
            live.client.clone(),
            live.clock.clone(),
            live.cache.clone(),
            live.changed.clone(),
            live.restart.clone(),
        );
        live.tasks.spawn(monitor);
        Ok(live)
    }

    /// Returns the current time on the server's clock.
    pub(crate) fn now(&self) -> Micros {
        Micros(self.clock.micros())
    }

    /// Returns the namespace to restrict the views to: the requested one, or the current one if the
    /// user can read no other.
    ///
    /// # Errors
    /// Fails if that namespace does not exist.
    pub(crate) async fn view_namespace(
        &self,
        requested: Option<&str>,
    ) -> Result<Option<String>, CliError> {
        let namespace = match requested {
            Some(namespace) => namespace,
            None if self.visibility.limits == Coverage::Cluster => return Ok(None),
            None => &self.namespace,
        };
        if limits::namespace_is_missing(&self.server(namespace), namespace).await {
            return Err(limits::no_namespace(namespace));
        }
        Ok(Some(namespace.to_owned()))
    }

    /// Returns the connection in the form that commands use.
    pub(super) fn server(&self, namespace: &str) -> Server {
        Server {
            client: self.client.clone(),
            clock: self.clock.clone(),
            namespace: namespace.to_owned(),
        }
    }

    /// Records the user's list permissions. `requests` holds the scopes for pods, claims and Jobs,
    /// in that order.
    ///
    /// # Errors
    /// Fails if the user cannot list limits in any scope.
    fn record_permissions(
        &mut self,
        limits: ListScope,
        requests: [Option<ListScope>; 3],
    ) -> Result<(), CliError> {
        let own = &self.namespace;
        if limits == ListScope::Nothing {
            return Err(CliError::Missing(format!(
                "permission denied: cannot list limits cluster-wide or in namespace {own}; use \
                 -n to select another namespace, or ask a cluster administrator for the \
                 sluice-viewer role in {own}"
            )));
        }
        self.visibility.limits = match limits {
            ListScope::All => Coverage::Cluster,
            _ => Coverage::Parts([(Part::Namespace(own.as_str().into()), Listing::Read)].into()),
        };

        let of = |list_scope: ListScope| {
            let requests = [&PODS, &CLAIMS, &JOBS].into_iter().zip(requests);
            std::iter::once((&LIMITS, Some(limits)))
                .chain(requests)
                .filter(|(_, scope)| *scope == Some(list_scope))
                .map(|(source, _)| source.0)
                .collect::<Vec<_>>()
        };
        let only_own = of(ListScope::Namespace);
        let none = of(ListScope::Nothing);

        if !only_own.is_empty() {
            let note = format!(
                "you do not have permission to list {} in all namespaces, so this covers \
                 namespace {own} and the limits that it requests",
                only_own.join(", ")
            );
            let hidden = if requests.contains(&Some(ListScope::Namespace)) {
                HiddenRequests::OtherNamespaces
            } else {
                HiddenRequests::Nothing
            };
            self.visibility.mark_hidden(hidden, note);
        }

        if !none.is_empty() {
            let note = format!(
                "you do not have permission to list {} in any namespace; any that are waiting are not shown or counted",
                none.join(", ")
            );
            self.visibility.mark_hidden(HiddenRequests::All, note);
        }
        Ok(())
    }

    fn watch_limits(&mut self, list_scope: ListScope) {
        let read = |kind| {
            let clock = self.clock.clone();
            move |wire: ParseGuard<LimitWire>| {
                let limit = limit_of(kind, wire.read().ok()?);
                Some(ObservedLimit::new(limit, Micros(clock.micros())))
            }
        };

        let limits = read(LimitKind::Limit);
        let locks = read(LimitKind::Lock);
        let all = Config::default;
        self.spawn_watch(
            &LIMITS,
            list_scope,
            all(),
            |cache| &mut cache.limits,
            limits,
        );
        self.spawn_watch(&LOCKS, list_scope, all(), |cache| &mut cache.locks, locks);
    }

    /// Returns whether a pod matches the scope and the selectors of [`Self::watch_pods`].
    pub(super) fn watches_pod(&self, pod: &DynamicObject) -> bool {
        let is_in_scope = match self.pod_scope {
            ListScope::All => true,
            ListScope::Namespace => pod.metadata.namespace.as_ref() == Some(&self.namespace),
            ListScope::Nothing => false,
        };
        let is_managed = pod
            .labels()
            .get(names::MANAGED)
            .is_some_and(|value| value == names::MANAGED_VALUE);
        let has_terminated = matches!(
            pod.data["status"]["phase"].as_str(),
            Some("Succeeded" | "Failed")
        );
        is_in_scope && is_managed && !has_terminated
    }

    fn watch_pods(&mut self, list_scope: ListScope) {
        self.pod_scope = list_scope;
        // Terminated pods hold nothing.
        let ours = Config::default()
            .labels(&format!("{}={}", names::MANAGED, names::MANAGED_VALUE))
            .fields("status.phase!=Succeeded,status.phase!=Failed");

        let read = move |wire: ParseGuard<PodWire>| {
            let pod = pods::read_wire(wire.read().ok()?);
            Some(Arc::new(pod))
        };
        self.spawn_watch(&PODS, list_scope, ours, |cache| &mut cache.pods, read);
    }

    fn watch_claims(&mut self, list_scope: ListScope) {
        let read = move |object| Some(Arc::new(claims::read(object)));
        self.spawn_watch(
            &CLAIMS,
            list_scope,
            Config::default(),
            |cache| &mut cache.claims,
            read,
        );
    }

    fn watch_jobs(&mut self, list_scope: ListScope, classes: jobs::PriorityValues) {
        let ours = format!("{}={}", names::MANAGED, names::MANAGED_VALUE);
        let read = move |object: DynamicObject| {
            if jobs::unmanaged_reason(&object).is_some() {
                return None;
            }
            jobs::read(&object, &classes).ok().map(Arc::new)
        };
        let ours = Config::default().labels(&ours);
        self.spawn_watch(&JOBS, list_scope, ours, |cache| &mut cache.jobs, read);
    }

    /// Watches the events that explain what the user cannot read, if that is permitted.
    async fn watch_events(&mut self) -> Result<(), CliError> {
        self.watches_events = self.can_list(&EVENTS, Some(&self.namespace)).await?;
        if self.watches_events {
            let ours = Config::default().fields(&events::selector());
            let read = |object: DynamicObject| events::read(object.try_parse().ok()?);
            self.spawn_watch(
                &EVENTS,
                ListScope::Namespace,
                ours,
                |cache| &mut cache.events,
                read,
            );
        }
        Ok(())
    }

    fn watch_labels(&mut self, can_list: bool) {
        self.visibility.lacks_labels = !can_list;
        if can_list {
            let read = |object: DynamicObject| Some(label_map(object.metadata.labels));
            let all = Config::default();
            self.spawn_watch(
                &NAMESPACES,
                ListScope::All,
                all,
                |cache| &mut cache.labels,
                read,
            );
        }
    }

    async fn list_scope(&self, source: &WatchedKind) -> Result<ListScope, CliError> {
        Ok(if self.can_list(source, None).await? {
            ListScope::All
        } else if self.can_list(source, Some(&self.namespace)).await? {
            ListScope::Namespace
        } else {
            ListScope::Nothing
        })
    }

    /// Probes for permission to list a kind in `namespace`, or cluster-wide, by listing one object.
    async fn can_list(
        &self,
        source: &WatchedKind,
        namespace: Option<&str>,
    ) -> Result<bool, CliError> {
        let api = connection::api::<DynamicObject>(&self.client, &source.1(), namespace);
        match api.list(&ListParams::default().limit(1)).await {
            Ok(_) => Ok(true),
            Err(error) if is_forbidden(&error) => Ok(false),
            Err(error) => Err(failed(format!("failed to list {}", source.0), error)),
        }
    }

    /// Spawns the watch for one kind.
    fn spawn_watch<K: Listable, T: Send + 'static>(
        &mut self,
        source: &WatchedKind,
        list_scope: ListScope,
        selected: Config,
        objects: fn(&mut ObjectCache) -> &mut ObjectMap<T>,
        read: impl Fn(K) -> Option<T> + Send + 'static,
    ) {
        let namespace = match list_scope {
            ListScope::All => None,
            ListScope::Namespace => Some(self.namespace.as_str()),
            ListScope::Nothing => return,
        };

        let api = connection::api::<K>(&self.client, &source.1(), namespace);
        let on_start = self.on_watch_start(source.0);
        let watch = move || {
            lists::watch_pages(
                api.clone(),
                selected.clone(),
                PAGE_SIZE,
                Arc::clone(&on_start),
            )
        };
        let cache = self.cache.clone();
        let changed = self.changed.clone();
        let mut restart = self.restart.subscribe();
        let mut reflector = Reflector::new(&mut cache.lock(), source.0, objects);

        self.tasks.spawn(async move {
            let mut events = watch();
            loop {
                let event = tokio::select! {
                    biased;
                    Ok(()) = restart.changed() => {
                        events = watch();
                        continue;
                    }
                    event = events.next() => event,
                };
                let Some(event) = event else { return };

                // Parse before locking: parsing takes longer than storing, and the views need the lock too.
                let event = event.map(|event| map_event(event, &read));
                if reflector.apply(&mut cache.lock(), event) {
                    changed.send_replace(());
                }
            }
        });
    }

    /// Returns a callback that clears the error of a kind whose watch has resumed.
    fn on_watch_start(&self, plural: &'static str) -> Arc<dyn Fn() + Send + Sync> {
        let cache = self.cache.clone();
        let changed = self.changed.clone();
        Arc::new(move || {
            if cache.lock().broken.remove(plural).is_some() {
                changed.send_replace(());
            }
        })
    }

    /// Spawns a task that polls the health of the controllers.
    fn watch_controllers(&mut self) {
        let cache = self.cache.clone();
        let changed = self.changed.clone();
        let client = self.client.clone();
        let clock = self.clock.clone();
        self.tasks.spawn(async move {
            loop {
                tokio::time::sleep(CONTROLLER_POLL_INTERVAL).await;
                let now = Controllers::read(&client, &clock).await;
                let before = std::mem::replace(&mut cache.lock().controllers, now.clone());
                if before != now {
                    changed.send_replace(());
                }
            }
        });
    }

    /// Spawns a task that periodically samples all limits into the history.
    fn spawn_sampler(&mut self) {
        let cache = self.cache.clone();
        let clock = self.clock.clone();
        self.tasks.spawn(async move {
            let mut ticks = tokio::time::interval(SAMPLE_INTERVAL);
            loop {
                ticks.tick().await;
                let mut cache = cache.lock();
                cache.shared.expire();
                // Record no samples during an outage, since the usage is unknown.
                if cache.stale_reason().is_none() {
                    let now = Micros(clock.micros());
                    let limits = cache.limits_at(now);
                    cache.history.record(&limits, now);
                }
            }
        });
    }

    /// Waits until every kind has been listed once.
    pub(crate) async fn listed(&self) {
        let mut changed = self.changed.subscribe();
        while !self.cache.lock().unlisted.is_empty() {
            if changed.changed().await.is_err() {
                return;
            }
        }
    }
}
