//! The sweep over the controller's requests.
//!
//! No limit may be exceeded. After the fault, every running holder must be counted and every request
//! that fits must be granted, without a restart.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::Duration;

use sluice::controller::Election;
use tokio::time::{Instant, sleep};

use super::proxy::{Extent, Failure, Fault, Proxy, RequestId};
use super::scenario::{NAMESPACE, Scenario};
use super::store::Store;
use super::{Checked, control, faults, simulate, sweep};
use crate::support::ProxyResponse;

/// How long a run continues after the fault and the users' last step. It outlasts `settleSeconds`,
/// after which a holder that is wrongly considered deleted loses its slots.
const QUIET_SECONDS: u64 = 15;
/// How soon after the fault the controller must have recovered. A periodic relist comes too late.
const RECOVERY_MAX: Duration = Duration::from_secs(120);
/// The distance between sampled faults. It is prime, so that the sample has every failure and extent.
const SAMPLE_STEP: usize = 17;

fn check(fault: Option<Fault>) -> Checked {
    let election = Election {
        namespace: NAMESPACE.to_owned(),
        name: "sluice".to_owned(),
        host: None,
        timing: Default::default(),
    };
    simulate(fault, async |store, proxy| {
        let scenario = Scenario::start(&mut store.lock().unwrap());
        tokio::select! {
            biased;
            result = play(scenario, store, proxy) => result,
            error = control(store, proxy, Some(election)) => Err(error),
        }
    })
}

/// Advances the scenario every second, until it has settled.
async fn play(
    mut scenario: Scenario,
    store: &Mutex<Store>,
    proxy: &Mutex<Proxy>,
) -> Result<(), String> {
    let started = Instant::now();
    loop {
        {
            let mut store = store.lock().unwrap();
            scenario.check_safety(&store)?;
            scenario.tick(&mut store);

            let calm_for = proxy.lock().unwrap().ends_at.unwrap_or(started).elapsed();
            let is_quiet = scenario.idle_seconds().min(calm_for.as_secs()) >= QUIET_SECONDS;
            if calm_for > RECOVERY_MAX && scenario.idle_seconds() == 0 {
                return Err("the first requests were not all granted".to_owned());
            }
            if is_quiet {
                match scenario.check_settled(&store) {
                    Err(_) if calm_for <= RECOVERY_MAX => {}
                    result => return result,
                }
            }
        }
        sleep(Duration::from_secs(1)).await;
    }
}

#[test]
fn scenario_sends_every_type_of_request() {
    let requests = check(None).unwrap();
    let sent = requests
        .iter()
        .map(|it| format!("{} {}", it.verb, it.plural));
    let sent: BTreeSet<String> = sent.collect();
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
        let is_alike = |it: &&RequestId| it.verb == request.verb && it.plural == request.plural;
        let mut alike = requests.iter().filter(is_alike);
        alike.next() == Some(request) || alike.next_back() == Some(request)
    });

    let mut all = faults(&requests, &[Extent::Once]);
    all.extend(faults(&starts, &[Extent::Kind, Extent::Everything]));
    all
}

#[test]
fn controller_survives_a_sample_of_failed_requests() {
    let mut sample = Vec::new();
    for (index, fault) in all_faults().into_iter().enumerate() {
        let tests_absence = fault.first.verb == "GET"
            && fault.failure == Failure::Replaced(ProxyResponse::Status404);
        if tests_absence || index % SAMPLE_STEP == 0 {
            sample.push(fault);
        }
    }
    sweep(sample, check);
}

mod long {
    use super::*;

    #[test]
    fn controller_survives_any_failed_request() {
        sweep(all_faults(), check);
    }
}
