//! A simulated cluster: the real controller on the modelled API server, with network latency and
//! finite write throughput.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::BoxStream;
use sluice::controller::transport::{Failure, Kind, Watched};
use sluice::controller::{self, Config, Election};
use sluice::election::{LeaseNews, Timing};
use sluice::ledger::{ClaimOptions, LedgerBug, LimitKey, LimitSpec, MemoryBounds, Name};
use sluice_client::{Clock, ServerClock, Stamp};
use sluice_sim::rng::Rng;
use sluice_sim::server::{Call, Change, Entry, Server, Setup};
use sluice_sim::transport::{Connection, ModelTransport, Response};
use tokio::sync::{Notify, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, sleep_until};

use crate::impairment::Impairment;
use crate::limit_spec::{self, NAMESPACE};
use crate::workload::{Edit, Workload};

/// The namespace of the claims of guests.
pub(crate) const GUEST_NAMESPACE: &str = "guest";
/// The API server handles one write at a time, and each takes this long.
const WRITE_TIME: Duration = Duration::from_micros(500);

/// A handle to the simulated cluster.
#[derive(Clone, Debug)]
pub struct Cluster(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    started: Instant,
    latency: Duration,
    reordering: Duration,
    limits: Vec<(LimitKey, LimitSpec)>,
    changed: Notify,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    server: Server,
    rng: Rng,
    busy_until: Instant,
    /// The additional time before each write is applied, as with a slow admission webhook.
    write_delay: Duration,
    /// The time that each list of the controller takes.
    list_delay: Duration,
    impairment: Impairment,
    /// The number of sweeps and pod lists.
    pod_lists: usize,
    /// Whether the create of a claim has failed or was slow enough to be hedged.
    had_doubtful_create: bool,
    /// Dropping it stops the controller.
    controller: JoinSet<()>,
}

impl Cluster {
    /// Creates the workload's limits and starts a controller on the current runtime.
    pub fn start(workload: &Workload, bug: Option<LedgerBug>) -> Self {
        let mut server = Server::new(Setup {
            guards: true,
            ..Setup::default()
        });
        server.set_namespace(&NAMESPACE.into(), Default::default());
        server.set_namespace(&GUEST_NAMESPACE.into(), Default::default());
        let limits = (0..workload.limits.len()).map(|index| limit_spec::initial(workload, index));
        let limits: Vec<(LimitKey, LimitSpec)> = limits.collect();
        for (index, (key, spec)) in limits.iter().enumerate() {
            if !workload.settings(index).is_on_demand {
                server.create_limit(key, spec.clone());
            }
        }
        let started = Instant::now();
        let cluster = Self(Arc::new(Shared {
            started,
            latency: workload.latency,
            reordering: workload.reordering,
            limits,
            changed: Notify::new(),
            state: Mutex::new(State {
                server,
                rng: Rng::new(workload.seed),
                busy_until: started,
                write_delay: Duration::ZERO,
                list_delay: Duration::ZERO,
                impairment: Impairment::None,
                pod_lists: 0,
                had_doubtful_create: false,
                controller: JoinSet::new(),
            }),
        }));
        cluster.start_controller(workload, bug);
        cluster
    }

    /// Starts a controller.
    pub(crate) fn start_controller(&self, workload: &Workload, bug: Option<LedgerBug>) {
        self.spawn_controller(config(workload, bug));
    }

    /// Starts a controller that joins the leader election, with the default timings.
    pub(crate) fn start_replica(&self, workload: &Workload, name: &str) -> AbortHandle {
        let config = Config {
            process: Some(name.to_owned()),
            election: Some(Election {
                namespace: NAMESPACE.to_owned(),
                name: "sluice".to_owned(),
                host: None,
                timing: Timing::default(),
            }),
            ..config(workload, None)
        };
        self.spawn_controller(config)
    }

    fn spawn_controller(&self, config: Config) -> AbortHandle {
        let transport = ModelTransport(self.clone());
        self.state().controller.spawn(async move {
            let (_stop, stopped) = watch::channel(false);
            // A controller that exits makes the run miss its deadline.
            let _ = controller::run(config, transport, stopped).await;
        })
    }

    pub(crate) fn set_impairment(&self, impairment: Impairment) {
        self.state().impairment = impairment;
    }

    /// Returns the number of sweeps and pod lists so far.
    pub(crate) fn pod_lists(&self) -> usize {
        self.state().pod_lists
    }

    /// Waits for the end of a pause of the API server, if one is in progress. Delayed messages then
    /// continue in any order.
    async fn unpaused(&self) {
        let pause_end = self.state().impairment.pause_end(self.elapsed());
        if let Some(end) = pause_end {
            self.sleep_until(end + self.latency()).await;
        }
    }

    /// Returns `true` for one in `count` calls while `impairment` is set.
    fn is_hit(&self, impairment: Impairment, count: u64) -> bool {
        let mut state = self.state();
        state.impairment == impairment && state.rng.one_in(count)
    }

    /// Sets the time that each write takes from now on.
    pub fn set_write_delay(&self, delay: Duration) {
        self.state().write_delay = delay;
    }

    /// Sets the time that each list of the controller takes from now on.
    pub fn set_list_delay(&self, delay: Duration) {
        self.state().list_delay = delay;
    }

    pub(crate) fn record_doubtful_create(&self) {
        self.state().had_doubtful_create = true;
    }

    pub(crate) fn had_doubtful_create(&self) -> bool {
        self.state().had_doubtful_create
    }

    /// Kills the controller.
    pub fn kill_controller(&self) {
        self.state().controller.abort_all();
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the virtual time since the start of the run.
    pub(crate) fn elapsed(&self) -> Duration {
        self.0.started.elapsed()
    }

    /// Returns an exact estimate of the server's clock.
    pub fn server_clock(&self) -> ServerClock {
        let clock = ServerClock::default();
        // The clock needs two readings that agree.
        for _ in 0..2 {
            clock.hear_at(self.server_micros(), Instant::now().into_std());
        }
        clock
    }

    /// Sleeps until this long after the start of the run.
    pub(crate) fn sleep_until(&self, time: Duration) -> tokio::time::Sleep {
        sleep_until(self.0.started + time)
    }

    /// Accesses the server without latency.
    pub fn with<T>(&self, access: impl FnOnce(&mut Server) -> T) -> T {
        let server = &mut self.state().server;
        server.now = u64::try_from(self.elapsed().as_micros()).unwrap_or(u64::MAX);
        let length = server.log.len();
        let result = access(server);
        if server.log.len() > length {
            self.0.changed.notify_waiters();
        }
        result
    }

    /// Applies an operator's edit to the limit with this index.
    pub(crate) fn edit(&self, limit: usize, edit: Edit) {
        let (key, initial) = &self.0.limits[limit];
        self.with(|server| limit_spec::apply(server, key, initial, edit));
    }

    /// Returns the extra delay of a client's request.
    pub(crate) fn reordering(&self) -> Duration {
        let rng = &mut self.state().rng;
        if !self.0.reordering.is_zero() && rng.one_in(4) {
            self.0
                .reordering
                .mul_f64(rng.between(0, 100) as f64 / 100.0)
        } else {
            Duration::ZERO
        }
    }

    /// Waits for the end of a network stall, if it is in progress.
    pub(crate) async fn unstalled(&self, stalled: Option<(Duration, Duration)>) {
        let (from, until) = stalled.unwrap_or_default();
        if (from..until).contains(&self.elapsed()) {
            self.sleep_until(until).await;
        }
    }

    fn latency(&self) -> Duration {
        let share = self.state().rng.between(30, 100);
        self.0.latency.mul_f64(share as f64 / 100.0)
    }

    /// Sends a request. As on a real network, dropping the future does not recall it.
    pub(crate) async fn request<T: Send + 'static>(
        &self,
        is_write: bool,
        handle: impl FnOnce(&mut Server) -> T + Send + 'static,
    ) -> T {
        let cluster = self.clone();
        let response = tokio::spawn(async move {
            sleep(cluster.latency()).await;
            if is_write {
                sleep_until(cluster.enqueue_write()).await;
            }
            if is_write && cluster.is_hit(Impairment::SlowWrites, 100) {
                sleep(Impairment::SLOW_WRITE).await;
            }
            cluster.unpaused().await;

            let response = cluster.with(handle);
            if is_write && cluster.is_hit(Impairment::SlowResponses, 100) {
                sleep(Impairment::SLOW_WRITE).await;
            }
            sleep(cluster.latency()).await;
            cluster.unpaused().await;
            response
        });
        match response.await {
            Ok(response) => response,
            Err(error) => std::panic::resume_unwind(error.into_panic()),
        }
    }

    /// Returns when a write that arrives now is applied.
    fn enqueue_write(&self) -> Instant {
        let mut state = self.state();
        state.busy_until = state.busy_until.max(Instant::now()) + WRITE_TIME;
        state.busy_until + state.write_delay
    }

    /// Streams the changes from now on that `select` maps to an event, each after the network latency.
    pub(crate) fn changes<T: Send + 'static>(
        &self,
        select: impl Fn(&Server, &Change) -> Option<T> + Send + Sync + 'static,
    ) -> BoxStream<'static, T> {
        let from = self.state().server.log.len();
        self.changes_from(from, move |server, entry| select(server, &entry.change))
    }

    /// Like [`Cluster::changes`], from a position in the server's log.
    pub(crate) fn changes_from<T: Send + 'static>(
        &self,
        from: usize,
        select: impl Fn(&Server, &Entry) -> Option<T> + Send + Sync + 'static,
    ) -> BoxStream<'static, T> {
        let start = (self.clone(), select, from);
        futures::stream::unfold(start, |(cluster, select, mut position)| async move {
            let (at, event) = loop {
                let changed = cluster.0.changed.notified();
                let found = cluster.with(|server| {
                    server.log[position..].iter().find_map(|entry| {
                        position += 1;
                        Some((entry.at, select(server, entry)?))
                    })
                });
                match found {
                    Some(found) => break found,
                    None => changed.await,
                }
            };
            let due = Duration::from_micros(at) + cluster.latency();
            cluster.sleep_until(due).await;
            cluster.unpaused().await;
            Some((event, (cluster, select, position)))
        })
        .boxed()
    }
}

impl Clock for Cluster {
    fn now(&self) -> Stamp {
        Stamp {
            monotonic: self.elapsed(),
            wall: self.elapsed(),
        }
    }
}

impl Connection for Cluster {
    async fn send(&self, call: Call) -> Response {
        if self.is_hit(Impairment::FailedRequests, 10) {
            sleep(self.latency()).await;
            return Err(Failure::Unknown("connection reset".to_owned()));
        }
        if matches!(call, Call::Page(_) | Call::List(Kind::Pod, _)) {
            self.state().pod_lists += 1;
            let delay = self.state().list_delay;
            if !delay.is_zero() {
                sleep(delay).await;
            }
        }
        self.request(call.is_write(), move |server| server.serve(0, &call))
            .await
    }

    fn watch(&self, kind: Kind, scope: Option<Name>) -> BoxStream<'static, Watched> {
        let listed = self.with(|server| server.list(kind, scope.as_ref()));
        let list = [Watched::Listing]
            .into_iter()
            .chain(listed.into_iter().map(Watched::Listed))
            .chain([Watched::ListEnd]);
        let changes = self.changes(move |server, change| {
            sluice_sim::simulation::watch_event(server, kind, scope.as_ref(), change)
        });
        futures::stream::iter(list).chain(changes).boxed()
    }

    fn watch_lease(&self) -> BoxStream<'static, LeaseNews> {
        self.changes(|_, change| match change {
            Change::Lease(lease) => Some(lease.clone().map_or(LeaseNews::Doubt, LeaseNews::Seen)),
            _ => None,
        })
    }

    fn server_micros(&self) -> u64 {
        self.with(|server| server.clock().0)
    }
}

/// Returns the configuration of a controller without an election.
pub fn config(workload: &Workload, bug: Option<LedgerBug>) -> Config {
    Config {
        namespaces: Vec::new(),
        metrics_address: None,
        metrics_access: None,
        health_address: None,
        priority_max: None,
        events: workload.events,
        claims: ClaimOptions::default(),
        memory: MemoryBounds::default(),
        guards: vec!["sluice-guard".to_owned()],
        process: Some(bug.map_or("controller".to_owned(), LedgerBug::process)),
        election: None,
        also_ready: None,
    }
}
