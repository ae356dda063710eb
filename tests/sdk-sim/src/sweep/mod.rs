//! Runs each operation of the SDK with one failed request, and on a slow API server.
//!
//! An operation checks its own results, so they are the same in every run. Afterwards nothing may be
//! held, and the rate limit must be charged exactly. It is assumed that a late request arrives
//! within ten seconds, and while the client is running. `tests/it/cli/common/sweep.rs` covers the CLI.

mod behind_proxy;
pub(crate) mod operations;

use std::time::Duration;

use sluice::ledger::Level;
use sluice_client::{SeededBug, random};
use tokio::runtime::Builder;
use tokio::time::{sleep, timeout};

use crate::cluster::Cluster;
use crate::connection::Connection;
use crate::fault::{Extent, Failure, Fault, FaultPlan, RequestId};
use crate::proxy_response::ProxyResponse;
use crate::run::{Options, connect, leaked};
use crate::workload::{Process, Workload};
use operations::{Clients, Operation, SECOND};

/// The failures that must not change the result of any operation.
const TRANSIENT: [Failure; 7] = [
    Failure::NoCredentials,
    Failure::Replaced(ProxyResponse::Throttled),
    Failure::Replaced(ProxyResponse::Unavailable),
    Failure::NotApplied,
    Failure::ResponseLost,
    Failure::Late(Duration::from_millis(1_050)),
    Failure::Late(Duration::from_secs(6)),
];
const WRITE_DELAYS: [Duration; 3] = [Duration::from_millis(300), SECOND, Duration::from_secs(3)];

#[derive(Clone, Copy, Debug)]
enum Subject {
    Exact(Operation),
    BehindProxy(behind_proxy::Operation),
}

/// One run of an operation.
#[derive(Clone, Debug)]
struct Conditions {
    subject: Subject,
    seed: u64,
    fault: Option<Fault>,
    write_delay: Duration,
    bug: Option<SeededBug>,
}

/// Repeats each operation once per request and fault, as the returned failures are consumed.
pub fn failed_requests(seed: u64, bug: Option<SeededBug>) -> impl Iterator<Item = String> {
    use behind_proxy::Operation::{CreateLock, Hold};
    let exact = Operation::ALL.iter().copied().map(Subject::Exact);
    let subjects = exact.chain([Hold, CreateLock].map(Subject::BehindProxy));
    subjects.flat_map(move |subject| fail_each_request(subject, seed, bug))
}

/// Repeats one operation once per request and fault. Returns the failures.
fn fail_each_request(subject: Subject, seed: u64, bug: Option<SeededBug>) -> Vec<String> {
    let check_with = |fault| {
        check(&Conditions {
            subject,
            seed,
            fault,
            write_delay: Duration::ZERO,
            bug,
        })
    };
    let mut requests = match check_with(None) {
        Ok(requests) => requests,
        Err(failure) => return vec![failure],
    };
    let faults = match subject {
        Subject::Exact(_) => Fault::all(&requests, &TRANSIENT, &[Extent::Once]),
        Subject::BehindProxy(_) => {
            requests.retain(RequestId::is_early);
            Fault::all(
                &requests,
                &Failure::of_proxies(),
                &[Extent::Once, Extent::Everything],
            )
        }
    };
    let results = faults.into_iter().map(|fault| check_with(Some(fault)));
    results.filter_map(Result::err).collect()
}

/// Runs each operation while the writes of the clients and the controller are slow. Returns the failures.
pub fn slow_writes(seed: u64, bug: Option<SeededBug>) -> Vec<String> {
    let mut failures = Vec::new();
    for subject in Operation::ALL.iter().copied().map(Subject::Exact) {
        for write_delay in WRITE_DELAYS {
            let conditions = Conditions {
                subject,
                seed,
                fault: None,
                write_delay,
                bug,
            };
            failures.extend(check(&conditions).err());
        }
    }
    failures
}

/// Runs `test` on a new runtime with a paused clock and a seeded jitter, for at most ten minutes.
pub fn in_virtual_time<T>(
    seed: u64,
    test: impl Future<Output = Result<T, String>>,
) -> Result<T, String> {
    fastrand::seed(seed);
    let runtime = Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build();
    let runtime = runtime.map_err(|error| error.to_string())?;
    let result = runtime.block_on(async { timeout(600 * SECOND, test).await });
    result.map_err(|_| "the run stalled")?
}

/// Runs an operation, and returns its requests.
fn check(conditions: &Conditions) -> Result<Vec<RequestId>, String> {
    in_virtual_time(conditions.seed, run(conditions))
        .map_err(|error| format!("{conditions:?}: {error}"))
}

async fn run(conditions: &Conditions) -> Result<Vec<RequestId>, String> {
    let workload = Workload {
        seed: conditions.seed,
        latency: Duration::from_millis(10),
        limits: operations::LIMITS.to_vec(),
        events: true,
        ..Workload::default()
    };
    let cluster = Cluster::start(&workload, None);
    let [connection, other] =
        [0, 1].map(|index| Connection::new(&cluster, index, &Process::default(), random::bits()));
    let options = Options {
        bug: conditions.bug,
        ..Options::default()
    };
    let clients = Clients {
        client: connect(&connection, options)?,
        other: connect(&other, Options::default())?,
    };
    sleep(5 * SECOND).await;

    cluster.set_write_delay(conditions.write_delay);
    *connection.plan() = FaultPlan::new(conditions.fault.clone());
    let fault = conditions.fault.as_ref();
    let requests = || connection.plan().requests.clone();
    let operation = match conditions.subject {
        Subject::Exact(operation) => operation,
        Subject::BehindProxy(operation) => {
            behind_proxy::run(operation, &clients.client, fault, &cluster).await?;
            return Ok(requests());
        }
    };
    clients
        .run(operation)
        .await
        .map_err(|error| error.to_string())?;

    sleep(3 * conditions.write_delay).await;
    let mut leaked = leaked(&cluster, &workload).await;
    if fault.is_some_and(|fault| matches!(fault.failure, Failure::Late(_))) {
        // The late copy of a health probe has no lease, and is left for the controller to delete.
        leaked.retain(|it| !it.starts_with("claim probe-"));
    }
    if !leaked.is_empty() {
        return Err(format!("leaked {leaked:?}"));
    }
    let charged: u64 = cluster.with(|server| {
        let slow_rate = server
            .limits()
            .filter(|limit| limit.key.name.as_str() == operations::SLOW_RATE);
        let levels = slow_rate.filter_map(|limit| limit.status.read()?.level);
        levels.map(Level::slots).sum()
    });
    if charged != operation.charge() {
        return Err(format!("charged {charged} slots"));
    }
    let creates = connection.count("POST slotclaims");
    if operation == Operation::FastTake && creates > 2 {
        return Err(format!("made {creates} claims"));
    }
    Ok(requests())
}
