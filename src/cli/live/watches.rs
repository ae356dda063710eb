//! Keeps the cache current, with one list-and-watch loop per kind.
//!
//! Watches recover from errors automatically. After an outage they are all restarted, because a
//! connection can be dead without reporting an error. List permissions are probed once at startup,
//! because a watch would retry a forbidden list indefinitely. Tested in `tests/it/cli/live.rs`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{Namespace, Pod};
use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::runtime::watcher::Config;
use kube::{Client, Resource};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::known::{Known, Shared, Shelf, Shown, understood};
use super::past::SAMPLE_EVERY;
use super::pulse;
use super::rates::Seen;
use crate::api::{ConcurrencyLimit, Lock, SlotClaim, names};
use crate::cli::error::{CliError, failed};
use crate::cli::look::controllers::Controllers;
use crate::cli::look::snapshot::Rights;
use crate::cli::look::waiting::Unseen;
use crate::cli::look::{Scope, claims, jobs, pods, server};
use crate::cli::objects::PAGE_SIZE;
use crate::client::{self, ServerClock};
use crate::controller::lists::{self, Listed};
use crate::controller::translate::{Guarded, LimitWire, PodWire, label_map, limit_of};
use crate::ledger::{LimitKind, Micros};

/// The timeout for the start of a response.
const ANSWERS_WITHIN: Duration = Duration::from_secs(10);
/// The idle timeout of a connection. A healthy watch is never idle for this long.
const READ_TIMEOUT: Duration = Duration::from_secs(90);

/// The interval at which the controllers' Lease is polled.
const CONTROLLERS_EVERY: Duration = Duration::from_secs(5);

/// The running watches and their cache.
pub(in crate::cli) struct Live {
    pub(super) known: Shared,
    pub(super) clock: ServerClock,
    /// The user's read permissions, probed at startup.
    pub(super) rights: Rights,
    /// Signals that the cache has changed.
    pub(super) changed: watch::Sender<()>,
    /// Signals all watches to restart.
    again: watch::Sender<()>,
    /// The client for requests other than the watches.
    pub(in crate::cli) client: Client,
    /// The address of the API server, for display.
    pub(in crate::cli) server: String,
    /// The current namespace.
    pub(in crate::cli) namespace: String,
    tasks: JoinSet<()>,
}

/// A kind to watch: its plural name for messages, and its API resource.
struct Source(&'static str, fn() -> ApiResource);

const LIMITS: Source = Source("limits", resource::<ConcurrencyLimit>);
const LOCKS: Source = Source("locks", resource::<Lock>);
const PODS: Source = Source("pods", resource::<Pod>);
const CLAIMS: Source = Source("claims", resource::<SlotClaim>);
const JOBS: Source = Source("jobs", resource::<Job>);
const NAMESPACES: Source = Source("namespaces", resource::<Namespace>);

fn resource<K: Resource<DynamicType = ()>>() -> ApiResource {
    ApiResource::erase::<K>(&())
}

/// The scope in which the user can list a kind.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Reach {
    All,
    /// Only the current namespace.
    Own,
    Nothing,
}

impl Live {
    /// Connects and starts watching every kind that the user can read. `priority_max` is the
    /// controller's `--max-priority`.
    pub(in crate::cli) async fn begin(
        scope: &Scope,
        priority_max: Option<i32>,
    ) -> Result<Self, CliError> {
        let (mut config, namespace) = scope.config().await?;
        let server = config.cluster_url.authority().map(ToString::to_string);
        config.read_timeout = Some(READ_TIMEOUT);
        let (client, clock) = client::connect_within(config, ANSWERS_WITHIN).await?;
        let mut live = Self {
            known: Shared::default(),
            clock,
            rights: Rights::default(),
            changed: watch::Sender::default(),
            again: watch::Sender::default(),
            client,
            server: server.unwrap_or_default(),
            namespace,
            tasks: JoinSet::new(),
        };
        let (controllers, limits, pods, claims, jobs, classes, namespaces) = tokio::join!(
            Controllers::read(&live.client, &live.clock),
            live.reach(&LIMITS),
            live.reach(&PODS),
            live.reach(&CLAIMS),
            live.reach(&JOBS),
            jobs::classes(&live.client),
            live.may_list(&NAMESPACES, None),
        );
        let claims = match claims {
            // An installation without the CRD has no claims.
            Err(error) if error.is_not_found() => None,
            reach => Some(reach?),
        };
        let (limits, pods, jobs) = (limits?, pods?, jobs?);
        live.note_rights(limits, [Some(pods), claims, Some(jobs)])?;
        live.watch_limits(limits);
        live.watch_pods(pods, priority_max);
        if let Some(claims) = claims {
            live.watch_claims(claims, priority_max);
        }
        live.watch_jobs(jobs, classes, priority_max);
        live.watch_labels(namespaces?);
        live.known.lock().controllers = controllers;
        live.watch_controllers();
        live.remember();
        live.known.lock().fresh = live.now();
        let pulse = pulse::watch(
            live.client.clone(),
            live.clock.clone(),
            live.known.clone(),
            live.changed.clone(),
            live.again.clone(),
        );
        live.tasks.spawn(pulse);
        Ok(live)
    }

    /// Returns the current time on the server's clock.
    pub(in crate::cli) fn now(&self) -> Micros {
        Micros(self.clock.micros())
    }

    /// Returns the namespace to restrict the views to: the requested one, or the current one if the
    /// user can read no other.
    pub(in crate::cli) fn shown(&self, asked: Option<&str>) -> Option<String> {
        let only = self.rights.only.is_some().then_some(&*self.namespace);
        asked.or(only).map(str::to_owned)
    }

    /// Records the user's list permissions. `requests` holds the scopes for pods, claims and Jobs,
    /// in that order.
    ///
    /// # Errors
    /// Fails if the user cannot list limits in any scope.
    fn note_rights(&mut self, limits: Reach, requests: [Option<Reach>; 3]) -> Result<(), CliError> {
        let own = &self.namespace;
        if limits == Reach::Nothing {
            return Err(CliError::Missing(format!(
                "permission denied: cannot list limits cluster-wide or in namespace {own}; use -n to select another namespace, or ask a cluster administrator for the sluice-viewer role in {own}"
            )));
        }
        if limits == Reach::Own {
            self.rights.only = Some(BTreeSet::from([own.clone()]));
        }
        let of = |reach: Reach| {
            let requests = [&PODS, &CLAIMS, &JOBS].into_iter().zip(requests);
            let all = std::iter::once((&LIMITS, Some(limits))).chain(requests);
            let names = all.filter(|it| it.1 == Some(reach)).map(|it| it.0.0);
            names.collect::<Vec<_>>()
        };
        let (only_own, none) = (of(Reach::Own), of(Reach::Nothing));
        if !only_own.is_empty() {
            let note = format!(
                "you have permission to list {} only in namespace {own}; those in other namespaces are not shown or counted",
                only_own.join(", ")
            );
            let unseen = match requests.contains(&Some(Reach::Own)) {
                true => Unseen::Others,
                false => Unseen::Nothing,
            };
            self.rights.lack(unseen, note);
        }
        if !none.is_empty() {
            let note = format!(
                "you do not have permission to list {} in any namespace; any that are waiting are not shown or counted",
                none.join(", ")
            );
            self.rights.lack(Unseen::All, note);
        }
        Ok(())
    }

    fn watch_limits(&mut self, reach: Reach) {
        let read = |kind| {
            let clock = self.clock.clone();
            move |wire: Guarded<LimitWire>| {
                let limit = limit_of(kind, wire.read().ok()?);
                Some(Seen::new(limit, Micros(clock.micros())))
            }
        };
        let (limits, locks) = (read(LimitKind::Limit), read(LimitKind::Lock));
        let all = Config::default;
        self.follow(&LIMITS, reach, all(), |it| &mut it.limits, limits);
        self.follow(&LOCKS, reach, all(), |it| &mut it.locks, locks);
    }

    fn watch_pods(&mut self, reach: Reach, priority_max: Option<i32>) {
        // Terminated pods hold nothing.
        let ours = Config::default()
            .labels(&format!("{}={}", names::MANAGED, names::MANAGED_VALUE))
            .fields("status.phase!=Succeeded,status.phase!=Failed");
        let read = move |wire: Guarded<PodWire>| {
            let pod = pods::read_wire(wire.read().ok()?, priority_max);
            Some(Arc::new(pod))
        };
        self.follow(&PODS, reach, ours, |it| &mut it.pods, read);
    }

    fn watch_claims(&mut self, reach: Reach, priority_max: Option<i32>) {
        let read = move |object| Some(Arc::new(claims::read(object, priority_max)));
        self.follow(&CLAIMS, reach, Config::default(), |it| &mut it.claims, read);
    }

    fn watch_jobs(&mut self, reach: Reach, classes: jobs::Classes, priority_max: Option<i32>) {
        let ours = format!("{}={}", names::MANAGED, names::MANAGED_VALUE);
        let read = move |object: DynamicObject| {
            let asks = jobs::left_alone(&object).is_none();
            let read = asks.then(|| jobs::read(&object, &classes, priority_max));
            read?.ok().map(Arc::new)
        };
        let ours = Config::default().labels(&ours);
        self.follow(&JOBS, reach, ours, |it| &mut it.jobs, read);
    }

    fn watch_labels(&mut self, may_list: bool) {
        self.rights.lacks_labels = !may_list;
        if may_list {
            let read = |object: DynamicObject| Some(label_map(object.metadata.labels));
            let all = Config::default();
            self.follow(&NAMESPACES, Reach::All, all, |it| &mut it.labels, read);
        }
    }

    async fn reach(&self, source: &Source) -> Result<Reach, CliError> {
        Ok(if self.may_list(source, None).await? {
            Reach::All
        } else if self.may_list(source, Some(&self.namespace)).await? {
            Reach::Own
        } else {
            Reach::Nothing
        })
    }

    /// Probes for permission to list a kind in `namespace`, or cluster-wide, by listing one object.
    async fn may_list(&self, source: &Source, namespace: Option<&str>) -> Result<bool, CliError> {
        let api = server::api::<DynamicObject>(&self.client, &source.1(), namespace);
        match api.list(&ListParams::default().limit(1)).await {
            Ok(_) => Ok(true),
            Err(kube::Error::Api(status)) if status.code == 403 => Ok(false),
            Err(error) => Err(failed(format!("failed to list {}", source.0), error)),
        }
    }

    /// Spawns the watch for one kind.
    fn follow<K: Listed, T: Send + 'static>(
        &mut self,
        source: &Source,
        reach: Reach,
        selected: Config,
        shelf: fn(&mut Known) -> &mut Shelf<T>,
        read: impl Fn(K) -> Option<T> + Send + 'static,
    ) {
        let namespace = match reach {
            Reach::All => None,
            Reach::Own => Some(self.namespace.as_str()),
            Reach::Nothing => return,
        };
        let api = server::api::<K>(&self.client, &source.1(), namespace);
        let watch = move || lists::watch_pages(api.clone(), selected.clone(), PAGE_SIZE);
        let (known, changed) = (self.known.clone(), self.changed.clone());
        let mut again = self.again.subscribe();
        let mut reflector = Shown::of(&mut known.lock(), source.0, shelf);
        self.tasks.spawn(async move {
            let mut events = watch();
            loop {
                let event = tokio::select! {
                    biased;
                    Ok(()) = again.changed() => {
                        events = watch();
                        continue;
                    }
                    event = events.next() => event,
                };
                let Some(event) = event else { return };
                // Parse before locking: parsing takes longer than storing, and the views need the lock too.
                let event = event.map(|event| understood(event, &read));
                if reflector.keep(&mut known.lock(), event) {
                    changed.send_replace(());
                }
            }
        });
    }

    /// Spawns a task that polls the health of the controllers.
    fn watch_controllers(&mut self) {
        let (known, changed) = (self.known.clone(), self.changed.clone());
        let (client, clock) = (self.client.clone(), self.clock.clone());
        self.tasks.spawn(async move {
            loop {
                tokio::time::sleep(CONTROLLERS_EVERY).await;
                let now = Controllers::read(&client, &clock).await;
                let before = std::mem::replace(&mut known.lock().controllers, now.clone());
                if before != now {
                    changed.send_replace(());
                }
            }
        });
    }

    /// Spawns a task that periodically samples all limits into the history.
    fn remember(&mut self) {
        let (known, clock) = (self.known.clone(), self.clock.clone());
        self.tasks.spawn(async move {
            let mut times = tokio::time::interval(SAMPLE_EVERY);
            loop {
                times.tick().await;
                let mut known = known.lock();
                // Record no samples during an outage, since the usage is unknown.
                if known.stopped().is_none() {
                    let now = Micros(clock.micros());
                    let limits = known.limits_by(now);
                    known.past.note(&limits, now);
                }
            }
        });
    }

    /// Waits until every kind has been listed once.
    pub(in crate::cli) async fn listed(&self) {
        let mut changed = self.changed.subscribe();
        while !self.known.lock().unlisted.is_empty() {
            if changed.changed().await.is_err() {
                return;
            }
        }
    }
}
