//! Runs each operation of the SDK with one failed request, and on a slow API server.
//!
//! An operation checks its own results, so they are the same in every run. Afterwards nothing may be
//! held, and the rate limit must be charged exactly. It is assumed that a late request arrives
//! within ten seconds, and while the client is running. `tests/it/cli/sweep.rs` covers the CLI and
//! the real transport.

pub(crate) mod operations;

use std::time::Duration;

use sluice::ledger::Level;
use sluice_client::{SeededBug, random};
use tokio::runtime::Builder;
use tokio::time::{sleep, timeout};

use crate::cluster::Cluster;
use crate::run::{Options, connect, leaked};
use crate::store::{Connection, Fault};
use crate::workload::{Process, Workload};
use operations::{Clients, Operation, SECOND};

const FAULTS: [Fault; 7] = [
    Fault::NoCredentials,
    Fault::Throttled,
    Fault::Unavailable,
    Fault::NotApplied,
    Fault::ResponseLost,
    Fault::Late(Duration::from_millis(1_050)),
    Fault::Late(Duration::from_secs(6)),
];
const WRITE_DELAYS: [Duration; 3] = [Duration::from_millis(300), SECOND, Duration::from_secs(3)];

/// The conditions of one run.
#[derive(Clone, Copy, Debug, Default)]
struct Conditions {
    seed: u64,
    fault: Option<(usize, Fault)>,
    write_delay: Duration,
    bug: Option<SeededBug>,
}

/// Repeats each operation once per request and fault. Returns the failures.
pub fn failed_requests(seed: u64, bug: Option<SeededBug>) -> Vec<String> {
    let undisturbed = Conditions {
        seed,
        bug,
        ..Conditions::default()
    };
    let mut failures = Vec::new();
    for operation in Operation::ALL {
        let requests = check(*operation, undisturbed).unwrap_or_else(|failure| {
            failures.push(failure);
            0
        });
        for request in 0..requests {
            for fault in FAULTS {
                let fault = Some((request, fault));
                failures.extend(
                    check(
                        *operation,
                        Conditions {
                            fault,
                            ..undisturbed
                        },
                    )
                    .err(),
                );
            }
        }
    }
    failures
}

/// Runs each operation while the writes of the clients and the controller are slow. Returns the failures.
pub fn slow_writes(seed: u64, bug: Option<SeededBug>) -> Vec<String> {
    let mut failures = Vec::new();
    for operation in Operation::ALL {
        for write_delay in WRITE_DELAYS {
            failures.extend(
                check(
                    *operation,
                    Conditions {
                        seed,
                        fault: None,
                        write_delay,
                        bug,
                    },
                )
                .err(),
            );
        }
    }
    failures
}

/// Runs an operation in virtual time, and returns the number of its requests.
fn check(operation: Operation, conditions: Conditions) -> Result<usize, String> {
    fastrand::seed(conditions.seed);
    let runtime = Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build();
    let runtime = runtime.map_err(|error| error.to_string())?;
    let result =
        runtime.block_on(async { timeout(600 * SECOND, run(operation, conditions)).await });
    let result = result.unwrap_or_else(|_| Err("the run stalled".to_owned()));
    result.map_err(|error| format!("{operation:?} with {conditions:?}: {error}"))
}

async fn run(operation: Operation, conditions: Conditions) -> Result<usize, String> {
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
        client: connect(&cluster, &connection, options)?,
        other: connect(&cluster, &other, Options::default())?,
    };
    sleep(5 * SECOND).await;

    cluster.set_write_delay(conditions.write_delay);
    connection.degradation().fault = conditions.fault;
    clients
        .run(operation)
        .await
        .map_err(|error| error.to_string())?;

    sleep(3 * conditions.write_delay).await;
    let mut leaked = leaked(&cluster, &workload).await;
    if matches!(conditions.fault, Some((_, Fault::Late(_)))) {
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
    if operation == Operation::FastTake && connection.creates() > 2 {
        return Err(format!("made {} claims", connection.creates()));
    }
    Ok(connection.requests())
}
