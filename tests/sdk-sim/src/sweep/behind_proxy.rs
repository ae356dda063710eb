//! The operations that must survive any response of a proxy, even for a minute.
//!
//! A holder must keep its slots, and a release must take effect. An acquisition may fail only if it
//! was denied, or if the outage outlasts its retries. It must never report a missing limit.

use std::time::Duration;

use sluice_client::{AcquireError, Client, Request, Slots};
use sluice_sim::server::Claim;
use tokio::time::sleep;

use super::operations::LIMIT;
use crate::cluster::Cluster;
use crate::fault::{Extent, Failure, Fault};
use crate::proxy_response::ProxyResponse;

/// A lease that survives an outage of a minute.
const LEASE: Duration = Duration::from_secs(150);
/// How long the work lasts, which includes a renewal and the end of its outage.
const WORK: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, Debug)]
pub(super) enum Operation {
    /// Holds a slot across renewals.
    Hold,
    /// Creates a lock on demand, and holds it briefly.
    CreateLock,
}

pub(super) async fn run(
    operation: Operation,
    client: &Client,
    fault: Option<&Fault>,
    cluster: &Cluster,
) -> Result<(), String> {
    let request = match operation {
        Operation::Hold => client.concurrency(LIMIT),
        Operation::CreateLock => client.request().lock_on_demand("new"),
    };
    let slots = acquire(request.lease(LEASE).own_claim(), fault).await?;
    if matches!(operation, Operation::Hold) {
        sleep(WORK).await;
    }
    slots.check().map_err(|error| error.to_string())?;
    if granted_claims(cluster) != 1 {
        return Err("the holder has no granted claim".to_owned());
    }

    // A release may outlast its retries, but must then report that.
    if slots.release().await.is_ok() && granted_claims(cluster) > 0 {
        return Err("the release succeeded, but the claim is still granted".to_owned());
    }
    Ok(())
}

/// Acquires the slots, and repeats the request after each error that the fault justifies.
async fn acquire(request: Request, fault: Option<&Fault>) -> Result<Slots, String> {
    let is_denied = fault.is_some_and(|fault| {
        use ProxyResponse::{Forbidden, Unauthorized};
        matches!(fault.failure, Failure::Replaced(Unauthorized | Forbidden))
    });
    let is_lasting = fault.is_some_and(|fault| fault.extent != Extent::Once);
    loop {
        match request.clone().acquire().await {
            Ok(slots) => return Ok(slots),
            Err(AcquireError::Forbidden(_)) if is_denied => {}
            Err(AcquireError::Unavailable(_)) if is_lasting => {}
            Err(error) => return Err(format!("failed to acquire: {error:?}")),
        }
        sleep(Duration::from_secs(10)).await;
    }
}

fn granted_claims(cluster: &Cluster) -> usize {
    let is_held = |claim: &Claim| claim.is_granted() && !claim.spec.release;
    cluster.with(|server| server.claims().filter(|seen| is_held(&seen.claim)).count())
}
