//! The sweep over the controller's requests.
//!
//! No limit may be exceeded. After the fault, every running holder must be counted and every request
//! that fits must be granted, without a restart.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use sluice::controller::{Config, Election, KubeTransport, RunError, run_with_history};
use sluice_sdk_sim::fault::{Extent, Failure, Fault, FaultPlan, RequestId};
use sluice_sdk_sim::sweep::in_virtual_time;
use sluice_sdk_sim::{Cluster, Connection, NAMESPACE, ProxyResponse, Workload, config};
use sluice_sim::thread_pool;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::scenario::Scenario;
use super::{connect, start};

/// How long a run continues after the fault and the users' last step. It outlasts `settleSeconds`,
/// after which a holder that is wrongly considered deleted loses its slots.
const QUIET_SECONDS: u64 = 15;
/// How soon after the fault the controller must have recovered. A periodic relist comes too late.
const RECOVERY_MAX: Duration = Duration::from_secs(120);
/// The distance between sampled faults. It is prime, so that the sample has every failure and extent.
const SAMPLE_STEP: usize = 17;

/// Returns the requests of a run that met its expectations, or the first violation.
fn check(fault: Option<Fault>) -> Result<Vec<RequestId>, String> {
    in_virtual_time(1, async {
        let cluster = start(&[]);
        cluster.kill_controller();
        let connection = connect(&cluster);
        *connection.plan() = FaultPlan::new(fault);
        tokio::select! {
            biased;
            result = play(&cluster, &connection) => result?,
            error = control(&cluster, &connection) => return Err(error),
        }

        let requests = std::mem::take(&mut connection.plan().requests);
        Ok(requests.into_iter().filter(RequestId::is_early).collect())
    })
}

/// Runs a controller, and returns the error with which it exits. Like `sluice controller`, it
/// rejoins the election after losing the Lease.
async fn control(cluster: &Cluster, connection: &Arc<Connection>) -> String {
    let transport = KubeTransport::new(connection.kube_client(), cluster.server_clock(), None);
    let (_stop, stopped) = watch::channel(false);
    let mut process = 0;
    loop {
        process += 1;
        let config = Config {
            events: true,
            process: Some(format!("process-{process}")),
            election: Some(Election {
                namespace: NAMESPACE.to_owned(),
                name: "sluice".to_owned(),
                host: None,
                timing: Default::default(),
            }),
            ..config(&Workload::default(), None)
        };
        let result = run_with_history(config, transport.clone(), stopped.clone(), None).await;
        if !matches!(result, Err(RunError::Deposed(_))) {
            return format!("the controller exited: {result:?}");
        }
    }
}

/// Advances the scenario every second, until it has settled.
async fn play(cluster: &Cluster, connection: &Connection) -> Result<(), String> {
    let mut scenario = cluster.with(Scenario::start);
    let started = Instant::now();
    loop {
        cluster.with(|server| scenario.check_safety(server))?;
        cluster.with(|server| scenario.tick(server));

        let calm_for = connection.plan().ends_at.unwrap_or(started).elapsed();
        let is_quiet = scenario.idle_seconds().min(calm_for.as_secs()) >= QUIET_SECONDS;
        if calm_for > RECOVERY_MAX && scenario.idle_seconds() == 0 {
            return Err("the first requests were not all granted".to_owned());
        }
        if is_quiet {
            match cluster.with(|server| scenario.check_settled(server)) {
                Err(_) if calm_for <= RECOVERY_MAX => {}
                result => return result,
            }
        }
        sleep(Duration::from_secs(1)).await;
    }
}

fn sweep(faults: &[Fault]) {
    let failures = Mutex::new(Vec::new());
    thread_pool::each(2, faults, |fault| {
        if let Err(why) = check(Some(fault.clone())) {
            failures.lock().unwrap().push(format!("{fault:?}: {why}"));
        }
    });
    let failures = failures.into_inner().unwrap();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn scenario_sends_every_type_of_request() {
    let requests = check(None).unwrap();
    let sent: BTreeSet<String> = requests.into_iter().map(|it| it.operation).collect();
    let expected = "STREAM pods, WATCH pods, LIST pods, GET pods, PATCH pods, STREAM jobs, GET jobs, \
        PATCH jobs, STREAM slotclaims, PATCH slotclaims, DELETE slotclaims, \
        PUT concurrencylimits, POST concurrencylimits, PUT locks, GET nodes, POST events, \
        GET leases, POST leases, PUT leases, LIST validatingadmissionpolicies";
    for request in expected.split(", ") {
        assert!(sent.contains(request), "{request} is not in {sent:#?}");
    }
}

/// Returns every fault. An outage also fails the requests that follow, so it starts only at the first
/// and the last request of each type.
fn all_faults() -> Vec<Fault> {
    let requests = check(None).unwrap();
    let mut starts = requests.clone();
    starts.retain(|request| {
        let is_alike = |it: &&RequestId| it.operation == request.operation;
        let mut alike = requests.iter().filter(is_alike);
        alike.next() == Some(request) || alike.next_back() == Some(request)
    });

    let failures = Failure::of_proxies();
    let mut all = Fault::all(&requests, &failures, &[Extent::Once]);
    all.extend(Fault::all(
        &starts,
        &failures,
        &[Extent::Kind, Extent::Everything],
    ));
    all
}

#[test]
fn controller_survives_a_sample_of_failed_requests() {
    let mut sample = Vec::new();
    for (index, fault) in all_faults().into_iter().enumerate() {
        let tests_absence = fault.first.operation.starts_with("GET")
            && fault.failure == Failure::Replaced(ProxyResponse::Status404);
        if tests_absence || index % SAMPLE_STEP == 0 {
            sample.push(fault);
        }
    }
    sweep(&sample);
}

mod long {
    use super::*;

    #[test]
    fn controller_survives_any_failed_request() {
        sweep(&all_faults());
    }
}
