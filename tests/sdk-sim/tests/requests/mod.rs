//! Fails or delays single requests of the controller and of the SDK, on their real transports.
//!
//! `sluice_sdk_sim::sweep` covers every operation of the SDK, and `tests/it/cli/common/sweep.rs` the commands.

mod cancellation;
mod controller;
mod free_lock;
mod holds;
mod losses;
mod no_controller;
mod refusals;
mod renewals;
mod restart;
mod scenario;
mod shutdown;
mod tenants;
mod timeouts;
mod waits;

use std::sync::Arc;
use std::time::Duration;

use sluice_client::random;
use sluice_sdk_sim::fault::{Extent, Failure, Fault, FaultPlan, RequestId};
use sluice_sdk_sim::workload::{Limit, Process};
use sluice_sdk_sim::{Cluster, Connection, ProxyResponse, Workload};

pub(crate) const ONE_SLOT: Limit = Limit::Slots {
    slots: 1,
    lock_delay: Duration::ZERO,
    named: false,
};

/// Starts a cluster with a controller and these limits, whose names are `l0`, `l1` and so on.
pub(crate) fn start(limits: &[Limit]) -> Cluster {
    let workload = Workload {
        latency: Duration::from_millis(10),
        limits: limits.to_vec(),
        ..Workload::default()
    };
    Cluster::start(&workload, None)
}

pub(crate) fn connect(cluster: &Cluster) -> Arc<Connection> {
    Connection::new(cluster, 0, &Process::default(), random::bits())
}

/// Replaces every response for a minute, from the next read of a claim on.
fn fail_from_next_read(connection: &Connection, response: ProxyResponse) {
    *connection.plan() = FaultPlan::new(Some(Fault {
        first: RequestId::first("GET slotclaims"),
        failure: Failure::Replaced(response),
        extent: Extent::Everything,
    }));
}
