//! Controller startup and shutdown: wires the components together and runs until stopped, or until
//! an essential task exits.
//!
//! The future returned by [`run`] runs the reconciler and owns every task, including the threads
//! serving `/healthz` and `/metrics`. Dropping it stops the whole controller, which then sends no
//! further requests.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::mpsc::SyncSender;

use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tracing::{info, warn};

use super::checks::crd_check;
use super::checks::policy_check;
use super::checks::policy_check::Admission;
use super::config::{Config, DRAIN_TIMEOUT, Election, INBOX_MAX, RELEASE_TIMEOUT, TERMS_MAX};
use super::events;
use super::execute::Executor;
use super::history::{HistoryLine, HistorySender, HistoryThread};
use super::http_server::{self, Endpoint, EndpointState, ServerHandle};
use super::kube_transport::SharedTransport;
use super::kube_transport::watch_pacing;
use super::leader_election::{self, Candidacy};
use super::metrics::Metrics;
use super::middleware::faults;
use super::middleware::leader_only;
use super::reconciler::Reconciler;
use super::scope;
use super::sweep::Sweeper;
use super::transport::{ByteCount, Transport};
use super::watches::context::{Scope, WatchContext};
use super::watches::list_budget::ListBudget;
use crate::client::random;
use crate::election::{Heartbeat, Loss};
use crate::ledger::{Ledger, Name, Options};

/// An error that stopped a controller or prevented it from starting.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// An endpoint failed to listen on its address.
    #[error("failed to serve {what} on {address}: {source}; choose another address")]
    Address {
        /// The endpoint: `metrics` or `health`.
        what: &'static str,
        /// The listen address.
        address: SocketAddr,
        /// The underlying error.
        source: std::io::Error,
    },
    /// This controller lost leadership. The caller starts a new controller as a follower.
    #[error("this controller lost leadership: {0}; stopping without further writes")]
    Deposed(Loss),
    /// The leader election task failed.
    #[error(
        "the leader election task exited unexpectedly; this is a bug, see the preceding log lines"
    )]
    Election,
    /// The reconciler exited without a shutdown request.
    #[error("the reconciler exited unexpectedly; this is a bug, see the preceding log lines")]
    Ended,
}

/// Runs a controller until `stop` becomes true.
pub async fn run(
    config: Config,
    transport: impl Transport,
    stop: watch::Receiver<bool>,
) -> Result<(), RunError> {
    let (lines, thread) = HistoryThread::start().unzip();
    let result = run_with_history(config, transport, stop, lines).await;
    if let Some(thread) = thread {
        thread.flush().await;
    }
    result
}

/// Like [`run`], but sends the history to `history` instead of logging it, and starts no thread for
/// it. `None` disables the history.
pub async fn run_with_history(
    config: Config,
    transport: impl Transport,
    stop: watch::Receiver<bool>,
    history: Option<SyncSender<HistoryLine>>,
) -> Result<(), RunError> {
    let transport: SharedTransport = faults::with_faults(Arc::new(transport));
    let scopes = scope::all(&config.namespaces);
    let process = config.process.unwrap_or_else(random_id);
    info!(%process, namespaces = ?config.namespaces, "starting");
    let metrics = Metrics::new();
    let (ready, ready_rx) = watch::channel(false);
    let (required_epoch, required_epoch_rx) = watch::channel(0);
    let heartbeat = Heartbeat::begin();
    let start_candidacy = |election: &Election| {
        let heart = heartbeat.clone();
        let warm = ready_rx.clone();
        Candidacy::start(
            election,
            &process,
            &transport,
            heart,
            warm,
            required_epoch_rx,
        )
    };

    let candidacy = config.election.as_ref().map(start_candidacy);
    let transport = with_mandate(transport, candidacy.as_ref());
    let mut tasks = JoinSet::new();
    let endpoint_state = EndpointState {
        metrics: metrics.clone(),
        metrics_access: config.metrics_access,
        ready: ready_rx,
        also_ready: config.also_ready,
        heartbeat: heartbeat.clone(),
    };
    let _servers = [
        serve(Endpoint::Metrics, config.metrics_address, &endpoint_state)?,
        serve(Endpoint::Health, config.health_address, &endpoint_state)?,
    ];
    let (sender, inbox) = mpsc::channel(INBOX_MAX);
    let (leader_since, leader_since_rx) = watch::channel(None);
    let context = WatchContext {
        transport: Arc::clone(&transport),
        reconciler: sender.clone(),
        metrics: metrics.clone(),
        budget: ListBudget::default(),
        searched_bytes: ByteCount::default(),
        leader_since: leader_since_rx,
        rollback: Arc::default(),
    };
    let watches = start_watches(&mut tasks, &context, &scopes);
    let (event_sender, event_queues) = events::queues(metrics.clone());
    for queue in event_queues {
        tasks.spawn(events::send(Arc::clone(&transport), queue, metrics.clone()));
    }

    let mandate = candidacy
        .as_ref()
        .map(|candidacy| candidacy.mandate.clone());
    let pacing = watch_pacing::pace(Arc::clone(&transport), watches, mandate.clone());
    tasks.spawn(pacing);
    let (terms, terms_rx) = mpsc::channel(TERMS_MAX);
    if let Some(election) = &config.election {
        tasks.spawn(leader_election::announce(
            Arc::clone(&transport),
            leader_election::address(election),
            process.as_str().into(),
            terms_rx,
            event_sender.clone(),
        ));
    }

    let policies: Vec<Name> = config
        .guards
        .iter()
        .map(|guard| guard.as_str().into())
        .collect();
    start_sweeps(&mut tasks, context, &scopes, policies, ready.subscribe());
    tasks.spawn(crd_check::check_periodically(
        Arc::clone(&transport),
        sender.clone(),
    ));
    let pending_scopes = scopes.len();
    let process = Name::from(process);
    let reconciler = Reconciler {
        history: history.map(|lines| HistorySender::new(lines, process.clone(), metrics.clone())),
        ledger: Ledger::new(Options {
            process,
            events: config.events,
            claims: config.claims,
            spares_etcd: true,
            memory: config.memory,
        }),
        transport: Arc::clone(&transport),
        executor: Executor::new(transport, sender, event_sender, metrics.clone(), scopes),
        metrics,
        inbox,
        pending_scopes,
        ready: Arc::new(ready),
        stop: stop.clone(),
        heartbeat,
        mandate,
        required_epoch,
        terms,
        leader_since,
    };
    drive(reconciler, candidacy, stop).await
}

fn random_id() -> String {
    format!("{:012x}", random::bits() >> 80)
}

/// Wraps the transport so that writes require a mandate, if leader election is enabled.
fn with_mandate(transport: SharedTransport, candidacy: Option<&Candidacy>) -> SharedTransport {
    match candidacy {
        Some(candidacy) => Arc::new(leader_only::leader_only(
            transport,
            candidacy.mandate.clone(),
        )),
        None => transport,
    }
}

/// Serves `address`, if set, until the returned handle is dropped.
fn serve(
    endpoint: Endpoint,
    address: Option<SocketAddr>,
    endpoint_state: &EndpointState,
) -> Result<Option<ServerHandle>, RunError> {
    let Some(address) = address else {
        return Ok(None);
    };
    http_server::serve(endpoint, address, endpoint_state.clone())
        .map(Some)
        .map_err(|source| RunError::Address {
            what: endpoint.name(),
            address,
            source,
        })
}

/// Runs the reconciler until `stop` is true, drains in-flight requests, and then leaves the election.
async fn drive(
    reconciler: Reconciler,
    mut candidacy: Option<Candidacy>,
    mut stop: watch::Receiver<bool>,
) -> Result<(), RunError> {
    let mut driving = Box::pin(reconciler.run());
    let stop_requested = stop.clone();
    // The reconciler also observes `stop`, and may exit before this branch is woken.
    let done = tokio::select! {
        biased;
        _ = stop.wait_for(|stop| *stop) => false,
        loss = leader_election::ended(&mut candidacy) => return Err(deposed(loss)),
        () = &mut driving => true,
    };
    if done && !*stop_requested.borrow() {
        return Err(RunError::Ended);
    }

    if !done {
        tokio::select! {
            biased;
            loss = leader_election::ended(&mut candidacy) => return Err(deposed(loss)),
            drained = tokio::time::timeout(DRAIN_TIMEOUT, &mut driving) => if drained.is_err() {
                warn!("timed out waiting for responses; the next leader will check which writes were applied");
            }
        }
    }

    // Cancel all in-flight requests before another controller can become leader.
    drop(driving);
    leave(candidacy).await
}

/// Releases the Lease, so the next leader does not have to wait for it to expire.
async fn leave(candidacy: Option<Candidacy>) -> Result<(), RunError> {
    let Some(mut candidacy) = candidacy else {
        return Ok(());
    };
    if tokio::time::timeout(RELEASE_TIMEOUT, candidacy.leave())
        .await
        .is_err()
    {
        warn!("timed out releasing the Lease; the next leader must wait for it to expire");
    }
    Ok(())
}

fn deposed(loss: Option<Loss>) -> RunError {
    loss.map_or(RunError::Election, RunError::Deposed)
}

/// Starts the sweep, and the check of the admission policies on which its schedule depends.
fn start_sweeps(
    tasks: &mut JoinSet<()>,
    context: WatchContext,
    scopes: &[Scope],
    policies: Vec<Name>,
    ready: watch::Receiver<bool>,
) {
    let (admission, admission_rx) = watch::channel(Admission::default());
    if !policies.is_empty() {
        tasks.spawn(policy_check::check_periodically(
            Arc::clone(&context.transport),
            policies,
            context.reconciler.clone(),
            admission,
        ));
    }

    let sweeper = Sweeper::new(context, scopes.to_vec());
    tasks.spawn(sweeper.run(ready, admission_rx));
}

/// Starts the watches and returns their number.
fn start_watches(tasks: &mut JoinSet<()>, context: &WatchContext, scopes: &[Scope]) -> usize {
    let mut watches = 0;
    for scope in scopes {
        watches += scope::watched_kinds(scope).len();
        tasks.spawn(scope::supervise(context.clone(), scope.clone()));
    }
    watches
}
