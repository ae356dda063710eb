//! Loads details on demand for the open view.
//!
//! For a pod or Job, the details are the latest controller event and advice about its workload.
//! Pods that Sluice does not manage are not watched, so they are read here too; a search finds them
//! only by their full name. For the overview, the details are the pods whose updates the API server
//! rejects, which only events explain, the stuck holders that
//! the watches do not reveal, and deadlocked rollouts. A healthy cluster without waiting requests
//! needs no read. Tested in
//! `tests/it/cli/ui/live.rs`, `tests/it/cli/ui/mod.rs` and `tests/it/cli/why/request_status.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kube::api::{DynamicObject, ListParams};
use tokio::time::Instant;

use super::cache::{ObjectCache, ObjectKey};
use super::live_snapshot::LiveSnapshot;
use super::route::Route;
use super::watches::Live;
use crate::apiserver;
use crate::cli::query::model::leases;
use crate::cli::query::model::request::{self, RequestInfo};
use crate::cli::query::model::visibility::HiddenRequests;
use crate::cli::query::read::{events, pods, requests, unhealthy};
use crate::cli::query::report::explain::advice::Advice;
use crate::cli::query::report::explain::{deadlocks, explain};
use crate::ledger::{HolderKind, Lease, LimitObject, Name, Uid};

/// The interval at which the details of an open view are reloaded.
const RELOAD_INTERVAL: Duration = Duration::from_secs(10);
/// The minimum interval between inspections of rollouts, however many views are open.
const ROLLOUT_INTERVAL: Duration = Duration::from_secs(15);

/// Loads the details for one open view.
pub(crate) struct DetailLoader {
    live: Arc<Live>,
    route: Route,
    /// The UID and phase of the request that the route displayed at the last load.
    subject: Option<(Uid, String)>,
    next: Instant,
}

impl DetailLoader {
    pub(crate) fn new(live: Arc<Live>) -> Self {
        Self {
            live,
            route: Route::All,
            subject: None,
            next: Instant::now(),
        }
    }

    /// Starts loading the details for a route, unless they were loaded recently. The results appear
    /// in later snapshots.
    pub(crate) fn load(&mut self, route: &Route, snapshot: &Arc<LiveSnapshot>) {
        let request = match route {
            Route::Request(kind, namespace, name) => {
                snapshot.request(*kind, namespace, name).cloned()
            }
            Route::All | Route::Limit(_) | Route::Search(_) => None,
        };
        let subject = request
            .as_ref()
            .map(|request| (request.view.uid.clone(), request.phase.clone()));
        if self.route == *route && self.subject == subject && Instant::now() < self.next {
            return;
        }

        self.route.clone_from(route);
        self.subject = subject;
        self.next = Instant::now() + RELOAD_INTERVAL;

        let live = Arc::clone(&self.live);
        let snapshot = Arc::clone(snapshot);
        match route.clone() {
            Route::Request(kind, namespace, name) => {
                tokio::spawn(async move {
                    if kind == HolderKind::Pod {
                        live.read_unmanaged(&(namespace, name)).await;
                    }
                    if let Some(request) = request {
                        live.load_request(&request, &snapshot).await;
                    }
                });
            }
            Route::Search(text) => {
                tokio::spawn(async move {
                    live.find(&text).await;
                    live.update_cache(|cache| cache.details.record_search(Route::Search(text)));
                });
            }
            Route::All => {
                tokio::spawn(async move {
                    tokio::join!(
                        live.load_rejections(),
                        live.load_stuck_holders(&snapshot),
                        live.load_deadlocks(&snapshot)
                    )
                });
            }
            Route::Limit(_) => {
                tokio::spawn(async move {
                    tokio::join!(
                        live.load_stuck_holders(&snapshot),
                        live.load_deadlocks(&snapshot)
                    )
                });
            }
        }
    }
}

impl Live {
    fn has_watched_events(&self, namespace: &Name) -> bool {
        self.watches_events && namespace.as_str() == self.namespace
    }

    /// Loads the advice about a request, and its events if it is waiting.
    async fn load_request(&self, request: &RequestInfo, snapshot: &LiveSnapshot) {
        let view = &request.view;
        let needs_events = view.kind() != HolderKind::Claim
            && !view.is_gate_open()
            && !self.has_watched_events(&view.namespace);
        let target = needs_events.then(|| (view.uid.clone(), view.namespace.clone()));
        let server = self.server(view.namespace.as_str());
        let state = explain(request, &snapshot.cluster).state;
        let (latest, advice) = tokio::join!(
            events::of_requests(&self.client, target),
            Advice::read(&server, request, state, &snapshot.cluster, false),
        );

        let advice = (advice != Advice::default()).then_some((state, advice));
        self.update_cache(|cache| {
            let is_new = cache.details.advice.get(&view.uid) != advice.as_ref();
            match advice {
                Some(advice) => cache.details.advice.insert(view.uid.clone(), advice),
                None => cache.details.advice.remove(&view.uid),
            };
            cache.details.update_events(latest) || is_new
        });
    }

    /// Loads the latest events of waiting pods and Jobs whose updates the API server rejected.
    async fn load_rejections(&self) {
        let waiting: BTreeMap<Uid, Name> = {
            let cache = self.cache.lock();
            let waiting = cache
                .pods
                .values()
                .chain(cache.jobs.values())
                .filter(|request| !request.view.is_gate_open())
                .filter(|request| !self.has_watched_events(&request.view.namespace));
            waiting
                .map(|request| (request.view.uid.clone(), request.view.namespace.clone()))
                .collect()
        };
        if waiting.is_empty() {
            return;
        }

        let latest = events::of_rejected(&self.client, &self.namespace, &waiting).await;
        self.update_cache(|cache| cache.details.update_events(latest));
    }

    /// Inspects the blocking holders whose own object does not show whether they are stuck: whole
    /// Jobs, claims of a pod and claims that may have been deleted. Also inspects deleted holders that
    /// need proof.
    async fn load_stuck_holders(&self, snapshot: &LiveSnapshot) {
        let cluster = &snapshot.cluster;
        let mut limits: Vec<&LimitObject> = cluster.limits.values().collect();
        limits.retain(|limit| snapshot.has_queue(limit) || unhealthy::requires_proof(limit));

        let holders_of = |is_selected: &dyn Fn(&LimitObject) -> bool| -> BTreeSet<&Uid> {
            limits
                .iter()
                .filter(|limit| is_selected(limit))
                .flat_map(|limit| leases::entries(limit))
                .map(|(lease, _)| &lease.uid)
                .collect()
        };
        let needing_proof = holders_of(&unhealthy::requires_proof);
        let blocking = holders_of(&|limit| snapshot.has_queue(limit));
        let is_complete = cluster.visibility.hidden == HiddenRequests::Nothing;
        let only = (!cluster.has_searched_cluster()).then_some(self.namespace.as_str());
        let needs_reads = |limit: &LimitObject, lease: &Lease| {
            if !unhealthy::concerns(only, &limit.key, lease) {
                return false;
            }
            let holder = cluster.requests.get(&lease.uid);
            if lease.kind == HolderKind::Pod || !blocking.contains(&lease.uid) {
                return is_complete && holder.is_none() && needing_proof.contains(&lease.uid);
            }
            holder
                .and_then(|holder| holder.view.claim.as_ref())
                .is_none_or(|claim| claim.pod.is_some())
        };

        let known = |uid: &Uid| cluster.requests.get(uid).map(Arc::as_ref).cloned();
        let report =
            unhealthy::inspect_where(&self.client, &limits, &needs_reads, &known, self.now());
        let stuck = report.await.unhealthy;
        self.update_cache(|cache| {
            let previous = std::mem::replace(&mut cache.details.stuck, stuck);
            !previous.is_empty() || !cache.details.stuck.is_empty()
        });
    }

    /// Inspects the rollouts that are waiting for slots, unless another view has just done so.
    async fn load_deadlocks(&self, snapshot: &LiveSnapshot) {
        // An inspection that sends no request must not postpone one that finds a deadlock.
        if deadlocks::may_need_requests(&snapshot.cluster) {
            let mut cache = self.cache.lock();
            let inspected_at = &mut cache.details.rollouts_inspected_at;
            if inspected_at.is_some_and(|at| at.elapsed() < ROLLOUT_INTERVAL) {
                return;
            }
            *inspected_at = Some(Instant::now());
        }

        let found = deadlocks::find(&self.client, &snapshot.cluster).await;
        self.update_cache(|cache| {
            let is_new = cache.details.deadlocks != found;
            cache.details.deadlocks = found;
            is_new
        });
    }

    /// Reads a pod, unless the watch has it.
    async fn read_unmanaged(&self, key: &ObjectKey) {
        if self.cache.lock().pods.contains_key(key) {
            return;
        }
        let api = requests::api(&self.client, HolderKind::Pod, Some(key.0.as_str()));
        // A pod that cannot be read is treated as deleted. The view's message mentions both cases.
        let found = apiserver::get_opt(&api, key.1.as_str())
            .await
            .ok()
            .flatten();
        match found {
            Some(pod) => self.store_unmanaged(vec![pod]),
            None => self.update_cache(|cache| {
                let route = Route::Request(HolderKind::Pod, key.0.clone(), key.1.clone());
                let is_new = cache.details.record_search(route);
                cache.details.unmanaged.remove(key).is_some() || is_new
            }),
        }
    }

    /// Finds pods that the watches do not cover, by their full name.
    async fn find(&self, text: &str) {
        let Some((Some(HolderKind::Pod) | None, name)) = request::parse_name(text) else {
            return;
        };

        // The API server's watch cache is fresh enough for a search, and cheaper than a consistent
        // read.
        let params = ListParams::default()
            .fields(&format!("metadata.name={name}"))
            .match_any();
        for namespace in [None, Some(&*self.namespace)] {
            let api = requests::api(&self.client, HolderKind::Pod, namespace);
            if let Ok(found) = api.list(&params).await {
                return self.store_unmanaged(found.items);
            }
        }
    }

    /// Stores the pods that the watch does not deliver. A copy of any other would outlive its deletion.
    fn store_unmanaged(&self, pods: Vec<DynamicObject>) {
        let requests = pods
            .iter()
            .filter(|pod| !self.watches_pod(pod))
            .filter_map(|pod| pods::read(pod).ok());
        let requests: Vec<RequestInfo> = requests.collect();

        self.update_cache(|cache| {
            let is_new = !requests.is_empty();
            for pod in requests {
                let key: ObjectKey = (pod.view.namespace.clone(), pod.view.name.clone());
                cache
                    .details
                    .unmanaged
                    .insert(key, (Instant::now(), Arc::new(pod)));
            }
            is_new
        });
    }

    /// Applies `change` to the cache, and refreshes the views if it returns true.
    fn update_cache(&self, change: impl FnOnce(&mut ObjectCache) -> bool) {
        let is_new = {
            let mut cache = self.cache.lock();
            cache.details.clear_if_full();
            change(&mut cache)
        };
        if is_new {
            self.changed.send_replace(());
        }
    }
}
