//! The sweep over the SDK's requests.
//!
//! A holder must keep its slots, and a release must take effect. An acquisition may fail only if it
//! was denied, or if the outage outlasts its retries. It must never report a missing limit.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use sluice::client::{AcquireError, Client, ClientBuilder, Clock, Cluster, Request, Slots, Stamp};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, timeout};

use super::proxy::{self, Extent, Failure, Fault, Proxy};
use super::scenario::{LOCK, create_limit};
use super::store::Store;
use super::{Checked, control, faults, simulate, sweep};
use crate::support::ProxyResponse;

/// A lease that survives an outage of a minute.
const LEASE: Duration = Duration::from_secs(150);
/// How long the work lasts, which includes a renewal and the end of its outage.
const WORK: Duration = Duration::from_secs(120);
const RUN_MAX: Duration = Duration::from_secs(600);

#[derive(Clone, Copy, Debug)]
enum Operation {
    /// Holds a slot across renewals.
    Hold,
    /// Creates a lock on demand, and holds it briefly.
    CreateLock,
}

#[derive(Debug)]
struct VirtualClock(Instant);

impl Clock for VirtualClock {
    fn now(&self) -> Stamp {
        let elapsed = self.0.elapsed();
        Stamp {
            monotonic: elapsed,
            wall: elapsed,
        }
    }
}

/// Returns a builder for a client that uses the proxy and the virtual clock.
pub(super) fn builder(store: &Arc<Mutex<Store>>, proxy: &Arc<Mutex<Proxy>>) -> ClientBuilder {
    Client::builder()
        .store(Arc::new(Cluster::of(proxy::client(store, proxy), None)))
        .clock(Arc::new(VirtualClock(Instant::now())))
        .runtime(Handle::current())
}

fn check(operation: Operation, fault: Option<Fault>) -> Checked {
    simulate(fault.clone(), async |store, proxy| {
        create_limit(&mut store.lock().unwrap(), "db", 1);
        create_limit(&mut store.lock().unwrap(), LOCK, 1);
        let client = builder(store, proxy)
            .lease(LEASE)
            .own_claims()
            .build()
            .unwrap();

        let no_fault = Arc::default();
        let run = timeout(RUN_MAX, run(operation, &client, fault.as_ref(), store));
        tokio::select! {
            biased;
            result = run => result.map_err(|_| "the run stalled")?,
            error = control(store, &no_fault, None) => Err(error),
        }
    })
}

async fn run(
    operation: Operation,
    client: &Client,
    fault: Option<&Fault>,
    store: &Mutex<Store>,
) -> Result<(), String> {
    let request = match operation {
        Operation::Hold => client.concurrency("db"),
        Operation::CreateLock => client.request().lock_on_demand("new"),
    };
    let slots = acquire(request, fault).await?;
    if matches!(operation, Operation::Hold) {
        sleep(WORK).await;
    }
    slots.check().map_err(|error| error.to_string())?;
    if granted_claims(store) != 1 {
        return Err("the holder has no granted claim".to_owned());
    }

    // A release may outlast its retries, but must then report that.
    if slots.release().await.is_ok() && granted_claims(store) > 0 {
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

fn granted_claims(store: &Mutex<Store>) -> usize {
    let store = store.lock().unwrap();
    let granted = store
        .all("slotclaims")
        .filter(|claim| claim["status"]["phase"] == "Granted" && claim["spec"]["release"] != true);
    granted.count()
}

#[test]
fn sdk_survives_any_failed_request() {
    for operation in [Operation::Hold, Operation::CreateLock] {
        let requests = check(operation, None).unwrap();
        let faults = faults(&requests, &[Extent::Once, Extent::Everything]);
        sweep(faults, |fault| check(operation, fault));
    }
}
