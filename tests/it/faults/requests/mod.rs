//! Fails each request of the controller and of the SDK in turn, with each response of a proxy.
//!
//! Both use their real transport, in virtual time, against an in-memory HTTP server. A fault lasts
//! for one request or for a minute. `cli::sweep` covers the commands on a real control plane.

mod controller;
mod no_controller;
mod proxy;
mod scenario;
mod sdk;
mod server;
mod store;
mod timeouts;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use sluice::client::ServerClock;
use sluice::controller::{Config, Election, KubeTransport, RunError, run_with_history};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::support::ProxyResponse;
use proxy::{Extent, Failure, Fault, Proxy, RequestId};
use scenario::POLICY;
use store::Store;

/// How many repetitions of one request are failed. Renewals and watches repeat indefinitely.
const REPETITIONS_MAX: usize = 4;

/// The requests of a run that met its expectations, or the first violation.
type Checked = Result<Vec<RequestId>, String>;

/// Runs `users` in virtual time. They receive the server's storage and the proxy with the fault.
fn simulate(
    fault: Option<Fault>,
    users: impl AsyncFnOnce(&Arc<Mutex<Store>>, &Arc<Mutex<Proxy>>) -> Result<(), String>,
) -> Checked {
    fastrand::seed(1);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .unwrap();
    runtime.block_on(async {
        let store = Arc::new(Mutex::new(Store::new()));
        let proxy = Arc::new(Mutex::new(Proxy::new(fault)));
        users(&store, &proxy).await?;

        let mut requests = std::mem::take(&mut proxy.lock().unwrap().requests);
        requests.retain(|it| it.repetition < REPETITIONS_MAX);
        Ok(requests)
    })
}

/// Runs a controller, and returns the error with which it exits. Like `sluice controller`, it
/// rejoins the election after losing the Lease.
async fn control(
    store: &Arc<Mutex<Store>>,
    proxy: &Arc<Mutex<Proxy>>,
    election: Option<Election>,
) -> String {
    let clock = ServerClock::default();
    let transport = KubeTransport::new(proxy::client(store, proxy), clock.clone(), None);
    let (_stop, stopped) = watch::channel(false);
    let mut keep_time = std::pin::pin!(keep_time(store, &clock));
    let mut process = 0;
    loop {
        process += 1;
        let config = Config {
            namespaces: Vec::new(),
            metrics_address: None,
            health_address: None,
            priority_max: None,
            events: true,
            claims: Default::default(),
            memory: Default::default(),
            guards: vec![POLICY.to_owned()],
            process: Some(format!("process-{process}")),
            election: election.clone(),
            also_ready: None,
        };
        let result = tokio::select! {
            biased;
            never = &mut keep_time => match never {},
            result = run_with_history(config, transport.clone(), stopped.clone(), None) => result,
        };
        if !matches!(result, Err(RunError::Deposed(_))) {
            return format!("the controller exited: {result:?}");
        }
    }
}

/// Reports the virtual time to `clock`, which would otherwise advance in real time.
async fn keep_time(store: &Mutex<Store>, clock: &ServerClock) -> std::convert::Infallible {
    loop {
        let micros = store.lock().unwrap().now().as_microsecond().unsigned_abs();
        // The clock needs two readings that agree.
        for _ in 0..2 {
            clock.hear_at(micros, std::time::Instant::now());
        }
        sleep(Duration::from_secs(1)).await;
    }
}

/// Returns each combination of a request, a failure and an extent.
fn faults(requests: &[RequestId], extents: &[Extent]) -> Vec<Fault> {
    let mut faults = Vec::new();
    for request in requests {
        let mut failures = ProxyResponse::ALL.map(Failure::Replaced).to_vec();
        failures.push(Failure::Truncated);
        if matches!(request.verb.as_str(), "STREAM" | "WATCH") {
            failures.push(Failure::EndsEarly);
        }
        for failure in failures {
            faults.extend(extents.iter().map(|&extent| Fault {
                first: request.clone(),
                failure,
                extent,
            }));
        }
    }
    faults
}

/// Calls `check` with each fault, on two threads.
fn sweep(faults: Vec<Fault>, check: impl Fn(Option<Fault>) -> Checked + Sync) {
    let total = faults.len();
    let remaining = Mutex::new(faults);
    let failures = Mutex::new(Vec::new());
    let next = || remaining.lock().unwrap().pop();
    let work = || {
        while let Some(fault) = next() {
            if let Err(why) = check(Some(fault.clone())) {
                failures.lock().unwrap().push(format!("{fault:?}: {why}"));
            }
        }
    };
    std::thread::scope(|scope| {
        scope.spawn(work);
        work();
    });

    let failures = failures.into_inner().unwrap();
    let count = failures.len();
    assert!(
        failures.is_empty(),
        "{count} of {total} runs failed:\n{}",
        failures.join("\n")
    );
}
