//! Runs a workload once, and records what its tasks and the API server observed.

use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::ready;
use std::time::Duration;

use sluice_client::{AcquireError, CancellationToken, Client, SeededBug, Slots, random};
use tokio::runtime::{Builder, Handle};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::cluster::Cluster;
use crate::outcome::{Outcome, Use};
use crate::store::Connection;
use crate::workload::{GiveUp, LEASE, Limit, Process, Step, Task, Workload};

/// The default for [`Options::deadline`].
const DEADLINE: Duration = Duration::from_secs(3_600);
/// Idle claims are released within this time.
const IDLE_RELEASED_WITHIN: Duration = Duration::from_secs(7);
/// The holder description of requests with `own_claim`, which the bound on pending claims does not apply to.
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
}

/// The state shared by the tasks of one process.
struct Context {
    cluster: Cluster,
    client: Client,
    limits: Vec<Limit>,
    outcome: Arc<Mutex<Outcome>>,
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
    let cluster = Cluster::start(workload);
    let outcome = Arc::<Mutex<Outcome>>::default();
    let (operator, changes) = (cluster.clone(), workload.changes.clone());
    tokio::spawn(async move {
        for change in changes {
            operator.sleep_until(change.at).await;
            operator.edit(change.limit, change.edit);
        }
    });
    let run_id = random::bits();
    let (mut running, mut clients) = (JoinSet::new(), Vec::new());
    for (index, process) in workload.processes.iter().enumerate() {
        let connection = Connection::new(&cluster, index, format!("{run_id}/{}", process.host));
        let client = match connect(&cluster, &connection, options) {
            Ok(client) => client,
            Err(error) => {
                locked(&outcome).errors.push(error);
                continue;
            }
        };
        clients.push((client.clone(), Arc::clone(&connection)));
        let context = Arc::new(Context {
            cluster: cluster.clone(),
            client,
            limits: workload.limits.clone(),
            outcome: Arc::clone(&outcome),
        });
        running.spawn(run_process(context, connection, index, process.clone()));
    }
    let finished = timeout(options.deadline.unwrap_or(DEADLINE), running.join_all()).await;
    let duration = finished.ok().map(|_| cluster.elapsed());
    let leaked = leaked(&cluster, workload).await;
    let reads = clients.iter().map(|(_, it)| it.reads()).sum();
    for (client, _) in &clients {
        // Any acquisition removes the idle-claims files that killed processes left on its host.
        let _ = timeout(LEASE, client.concurrency("missing").acquire()).await;
    }
    let log = cluster.with(|server| server.log.clone());
    let observed = std::mem::take(&mut *locked(&outcome));
    Outcome {
        duration,
        log,
        reads,
        leaked,
        ..observed
    }
}

fn connect(cluster: &Cluster, store: &Arc<Connection>, options: Options) -> Result<Client, String> {
    let mut builder = Client::builder()
        .store(Arc::clone(store) as _)
        .clock(Arc::new(cluster.clone()))
        .runtime(Handle::current())
        .seeded_bug(options.bug)
        .lease(LEASE);
    if options.own_claims {
        builder = builder.own_claims();
    }
    builder.build().map_err(|error| error.to_string())
}

async fn run_process(
    context: Arc<Context>,
    connection: Arc<Connection>,
    index: usize,
    process: Process,
) {
    let mut tasks = JoinSet::new();
    for (number, task) in process.tasks.into_iter().enumerate() {
        let context = Arc::clone(&context);
        tasks.spawn(async move {
            let work = context.run_task((index, number), task);
            unless_blocked(&context.cluster, process.blocked, work).await;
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
async fn leaked(cluster: &Cluster, workload: &Workload) -> Vec<String> {
    let remaining = || {
        cluster.with(|server| {
            let claims = server.claims().map(|it| &it.claim);
            let open = claims.filter(|it| !it.spec.release && !it.status.phase.is_final());
            let statuses = server.limits().filter_map(|limit| limit.status.read());
            let leases = statuses.flat_map(|status| status.entries());
            open.map(|claim| format!("claim {} ({:?})", claim.uid, claim.status.phase))
                .chain(leases.map(|lease| format!("lease of {}", lease.uid)))
                .collect::<Vec<String>>()
        })
    };
    sleep(IDLE_RELEASED_WITHIN).await;
    // The pending claims of a killed process are granted, and expire, one after the other.
    let deadline = cluster.elapsed() + LEASE * 64 * u32::from(workload.has_kills());
    while !remaining().is_empty() && cluster.elapsed() < deadline {
        sleep(LEASE).await;
    }
    remaining()
}

impl Context {
    async fn run_task(&self, id: (usize, usize), task: Task) {
        self.cluster.sleep_until(task.start).await;
        for step in &task.steps {
            if let Err(error) = self.run_step(id, step).await {
                locked(&self.outcome)
                    .errors
                    .push(format!("task {id:?}: {error}"));
                return;
            }
            if !step.delay.is_zero() {
                sleep(step.delay).await;
            }
        }
    }

    async fn run_step(&self, task: (usize, usize), step: &Step) -> Result<(), String> {
        let mut acquired = self.acquire_or_give_up(step).await;
        if let Err(AcquireError::Timeout { .. } | AcquireError::Cancelled { .. }) = acquired
            && step.give_up.is_some()
        {
            let at = self.cluster.elapsed();
            locked(&self.outcome).gave_up.push((task, at));
            acquired = self.acquire(step, None, &CancellationToken::new()).await;
        }
        let slots = acquired.map_err(|error| error.to_string())?;
        let refund = |amount: u32| amount * step.refund_percent.unwrap_or(0) / 100;
        let from = self.cluster.elapsed();
        let first = locked(&self.outcome).uses.len();
        for &(limit, amount) in &step.demand {
            let names = match (self.limits[limit], &slots) {
                (Limit::Slots { named: true, .. }, Some(slots)) => {
                    slots.names(&Workload::name(limit))
                }
                _ => Ok(Vec::new()),
            };
            locked(&self.outcome).uses.push(Use {
                task,
                limit,
                amount: amount - refund(amount),
                names: names.map_err(|error| error.to_string())?,
                from,
                until: None,
            });
        }
        let until = (from + step.work).max(step.hangs_until);
        if until > from {
            self.cluster.sleep_until(until).await;
        }
        for (offset, &(limit, amount)) in step.demand.iter().enumerate() {
            locked(&self.outcome).uses[first + offset].until = Some(self.cluster.elapsed());
            if step.refund_percent.is_some() {
                let unused = i64::from(refund(amount));
                self.client.spent(Workload::name(limit), -unused);
            }
        }
        match slots {
            Some(slots) => slots.release().await.map_err(|error| error.to_string()),
            None => Ok(()),
        }
    }

    async fn acquire_or_give_up(&self, step: &Step) -> Result<Option<Slots>, AcquireError> {
        let cancel = CancellationToken::new();
        match step.give_up {
            None => self.acquire(step, None, &cancel).await,
            Some(GiveUp::Timeout(after)) => self.acquire(step, Some(after), &cancel).await,
            Some(GiveUp::Cancel(after)) => {
                let token = cancel.clone();
                tokio::spawn(async move {
                    sleep(after).await;
                    token.cancel();
                });
                self.acquire(step, None, &cancel).await
            }
            Some(GiveUp::Drop(after)) => {
                let dropped = timeout(after, self.acquire(step, None, &cancel)).await;
                let request = String::new();
                dropped.unwrap_or(Err(AcquireError::Cancelled { request }))
            }
        }
    }

    /// Returns the guard, or `None` for a take from rate limits.
    async fn acquire(
        &self,
        step: &Step,
        timeout: Option<Duration>,
        cancel: &CancellationToken,
    ) -> Result<Option<Slots>, AcquireError> {
        let mut request = self.client.request();
        let mut take = None;
        for &(limit, amount) in &step.demand {
            let name = Workload::name(limit);
            match (self.limits[limit], amount) {
                (Limit::Slots { .. }, _) => request = request.slots(name, amount),
                (Limit::Lock, 0) => request = request.lock_shared(name),
                (Limit::Lock, _) => request = request.lock(name),
                (Limit::Rate { .. }, _) => {
                    let rates = take.unwrap_or_else(|| self.client.rate_limit([""; 0]));
                    take = Some(rates.slots(name, amount));
                }
            }
        }
        let holder = format!("holder {}", step.holder);
        if let Some(mut take) = take {
            take = take.priority(step.priority).holder(holder).cancel(cancel);
            if let Some(timeout) = timeout {
                take = take.timeout(timeout);
            }
            return take.acquire().await.map(|()| None);
        }
        request = match step.own_claim {
            true => request.own_claim().holder(DEDICATED),
            false => request.holder(holder),
        };
        if let Some(timeout) = timeout {
            request = request.timeout(timeout);
        }
        let request = request.priority(step.priority).cancel(cancel);
        request.acquire().await.map(Some)
    }
}
