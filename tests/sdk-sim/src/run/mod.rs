//! Runs a workload once, and records what its tasks and the API server observed.

mod request;
mod task;

use std::ops::Range;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::ready;
use std::time::Duration;

use sluice::api::claim::ClaimKind;
use sluice::ledger::LedgerBug;
use sluice_client::{CancellationToken, Client, Locks, SeededBug, random};
use tokio::runtime::Builder;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::cluster::Cluster;
use crate::connection::Connection;
use crate::outcome::Outcome;
use crate::workload::{LEASE, Workload};

/// The deadline of a run if neither its options nor its workload have one.
const DEADLINE: Duration = Duration::from_secs(3_600);
/// Idle claims are released within this time.
const IDLE_RELEASED_WITHIN: Duration = Duration::from_secs(7);
/// A take whose create may be delivered again is released after this time.
const DOUBTFUL_TAKE_RETAINED_FOR: Duration = Duration::from_secs(10);
/// The holder description of requests that need a dedicated claim, which the bound on pending claims does not apply to.
pub(crate) const DEDICATED: &str = "dedicated";

/// How the clients of a run are configured.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// Disables the optimisations: every acquisition has a dedicated claim.
    pub own_claims: bool,
    /// A run that takes longer than this has stalled, and is stopped.
    pub deadline: Option<Duration>,
    /// A deliberate bug in every client.
    pub bug: Option<SeededBug>,
    /// A deliberate bug in the controller.
    pub ledger_bug: Option<LedgerBug>,
}

/// The state shared by the tasks of one process.
struct Context {
    cluster: Cluster,
    client: Client,
    locks: Locks,
    workload: Arc<Workload>,
    /// The index of the process.
    process: usize,
    outcome: Arc<Mutex<Outcome>>,
    stop_loops: CancellationToken,
}

/// Runs a workload on the current thread.
pub fn run(workload: &Workload, options: Options) -> Outcome {
    fastrand::seed(workload.seed);
    let runtime = Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build();
    match runtime {
        Ok(runtime) => runtime.block_on(run_all(workload, options)),
        Err(error) => Outcome {
            errors: vec![format!("failed to start a runtime: {error}")],
            ..Outcome::default()
        },
    }
}

fn locked(outcome: &Mutex<Outcome>) -> MutexGuard<'_, Outcome> {
    outcome.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn run_all(workload: &Workload, options: Options) -> Outcome {
    let cluster = Cluster::start(workload, options.ledger_bug);
    let outcome = Arc::<Mutex<Outcome>>::default();
    let (operator, changes) = (cluster.clone(), workload.changes.clone());
    tokio::spawn(async move {
        for change in changes {
            operator.sleep_until(change.at).await;
            operator.edit(change.limit, change.edit);
        }
    });
    let (run_id, shared, stop_loops) = (
        random::bits(),
        Arc::new(workload.clone()),
        CancellationToken::new(),
    );
    let (mut finite, mut loops, mut clients) = (JoinSet::new(), JoinSet::new(), Vec::new());
    for (index, process) in workload.processes.iter().enumerate() {
        let connection = Connection::new(&cluster, index, process, run_id);
        let client = match connect(&connection, options) {
            Ok(client) => client,
            Err(error) => {
                locked(&outcome).errors.push(error);
                continue;
            }
        };
        clients.push((client.clone(), Arc::clone(&connection)));
        let context = Arc::new(Context {
            cluster: cluster.clone(),
            locks: client.lock_manager(),
            client,
            workload: Arc::clone(&shared),
            process: index,
            outcome: Arc::clone(&outcome),
            stop_loops: stop_loops.clone(),
        });
        let (count, total) = (process.tasks.len(), process.all_tasks().count());
        finite.spawn(run_tasks(
            Arc::clone(&context),
            Arc::clone(&connection),
            0..count,
        ));
        if total > count {
            loops.spawn(run_tasks(context, connection, count..total));
        }
    }
    let all = async {
        finite.join_all().await;
        if !loops.is_empty() {
            cluster.sleep_until(workload.loops_until).await;
        }
        stop_loops.cancel();
        loops.join_all().await;
    };
    let deadline = options.deadline.or(workload.deadline).unwrap_or(DEADLINE);
    let finished = timeout(deadline, all).await;
    let stopped_at = cluster.elapsed();
    let leaked = leaked(&cluster, workload).await;
    let reads = clients.iter().map(|(_, it)| it.count("GET")).sum();
    for (client, _) in &clients {
        // Any acquisition removes the idle-claims files that killed processes left on its host.
        let _ = timeout(LEASE, client.concurrency("missing").acquire()).await;
    }
    let log = cluster.with(|server| server.log.clone());
    let observed = std::mem::take(&mut *locked(&outcome));
    Outcome {
        duration: finished.ok().map(|()| stopped_at),
        stopped_at,
        log,
        reads,
        leaked,
        ..observed
    }
}

pub(crate) fn connect(connection: &Arc<Connection>, options: Options) -> Result<Client, String> {
    let mut builder = connection
        .builder(None)
        .seeded_bug(options.bug)
        .lease(LEASE);
    if options.own_claims {
        builder = builder.own_claims();
    }
    builder.build().map_err(|error| error.to_string())
}

/// Runs the tasks of a process that have these indexes, until they finish or the process is killed.
async fn run_tasks(context: Arc<Context>, connection: Arc<Connection>, indexes: Range<usize>) {
    let process = &context.workload.processes[context.process];
    let mut tasks = JoinSet::new();
    for index in indexes {
        let (context, blocked) = (Arc::clone(&context), process.blocked);
        tasks.spawn(async move {
            unless_blocked(&context.cluster, blocked, context.run_task(index)).await;
        });
    }
    let Some(killed_at) = process.killed_at else {
        tasks.join_all().await;
        return;
    };
    context.cluster.sleep_until(killed_at).await;
    // SIGKILL closes the connections and files. Whatever the destructors of the tasks do afterwards has no effect.
    connection.cut();
    context.client.after_fork();
}

/// Polls `work`, except during the interval in which the event loop is blocked.
async fn unless_blocked(
    cluster: &Cluster,
    blocked: Option<(Duration, Duration)>,
    work: impl Future<Output = ()>,
) {
    let (from, until) = blocked.unwrap_or_default();
    let (mut work, mut unblocked) = (pin!(work), pin!(cluster.sleep_until(until)));
    std::future::poll_fn(|waker| {
        if (from..until).contains(&cluster.elapsed()) {
            ready!(unblocked.as_mut().poll(waker));
        }
        work.as_mut().poll(waker)
    })
    .await;
}

/// Waits until everything should be free, and returns what is not.
pub(crate) async fn leaked(cluster: &Cluster, workload: &Workload) -> Vec<String> {
    let remaining = || {
        cluster.with(|server| {
            let claims = server.claims().map(|it| &it.claim);
            let open = claims.filter(|it| !it.spec.release && !it.status.phase.is_final());
            let statuses = server.limits().filter_map(|limit| limit.status.read());
            let leases = statuses.flat_map(|status| status.entries());
            open.map(|claim| format!("claim {} ({:?})", claim.name, claim.status.phase))
                .chain(leases.map(|lease| format!("lease of {}", lease.uid)))
                .collect::<Vec<String>>()
        })
    };
    sleep(IDLE_RELEASED_WITHIN).await;
    let has_only_takes = cluster.with(|server| {
        let mut claims = server.claims().map(|it| &it.claim);
        claims.all(|it| {
            it.spec.release || it.status.phase.is_final() || it.spec.kind == ClaimKind::RateLimit
        })
    });
    if has_only_takes && cluster.had_doubtful_create() {
        sleep(DOUBTFUL_TAKE_RETAINED_FOR).await;
    }
    // The pending claims of a killed process are granted, and expire, one after the other.
    let deadline = cluster.elapsed() + LEASE * 64 * u32::from(workload.has_kills());
    while !remaining().is_empty() && cluster.elapsed() < deadline {
        sleep(LEASE).await;
    }
    remaining()
}
