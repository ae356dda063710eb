//! The error of a blocked request whose timeout expires while the API server is slow or failing.
//!
//! docs/client-reference.md promises a timeout error after one slow read, and `Unavailable` in an outage.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use sluice::client::AcquireError;
use tokio::time::sleep;

use super::proxy::{Extent, Failure, Fault, Proxy, RequestId};
use super::scenario::create_limit;
use super::{control, sdk, simulate};
use crate::support::ProxyResponse;

/// Timeouts below and above the 5 s from which the controller times a claim out.
const TIMEOUTS: [Duration; 3] = [
    Duration::from_secs(2),
    Duration::from_secs(7),
    Duration::from_secs(45),
];
/// How long before the timeout the API server changes its behaviour.
const LEAD: Duration = Duration::from_millis(5);

/// Returns the error of a request for a full limit. `disturb` starts just before its timeout.
fn error_after(timeout: Duration, disturb: impl AsyncFnOnce(&Mutex<Proxy>)) -> AcquireError {
    let mut error = None;
    let checked = simulate(None, async |store, proxy| {
        create_limit(&mut store.lock().unwrap(), "db", 1);
        let no_fault = Arc::default();
        let holder = sdk::builder(store, &no_fault).own_claims().build().unwrap();
        let waiter = sdk::builder(store, proxy).own_claims().build().unwrap();

        let users = async {
            let request = holder.concurrency("db").holder("backup");
            let _slots = request.acquire().await.unwrap();
            let waiting = waiter.concurrency("db").timeout(timeout).acquire();
            let disturbance = async {
                sleep(timeout - LEAD).await;
                disturb(proxy).await;
            };
            let (result, ()) = tokio::join!(waiting, disturbance);
            error = result.err();
        };
        tokio::select! {
            biased;
            () = users => Ok(()),
            exit = control(store, &no_fault, None) => Err(exit),
        }
    });
    checked.unwrap();
    error.unwrap()
}

/// Delays the requests that are sent when the timeout expires.
async fn delay_reads(proxy: &Mutex<Proxy>, delay: Duration) {
    proxy.lock().unwrap().delay = delay;
    sleep(LEAD * 2).await;
    proxy.lock().unwrap().delay = Duration::ZERO;
}

#[test]
fn slow_read_does_not_turn_a_timeout_into_an_outage() {
    for timeout in TIMEOUTS {
        for delay in [3, 20].map(Duration::from_secs) {
            let error = error_after(timeout, async |proxy| delay_reads(proxy, delay).await);
            let is_timeout = matches!(error, AcquireError::Timeout { .. });
            assert!(is_timeout, "{timeout:?}, {delay:?}: {error:?}");
        }
    }
}

#[test]
fn timeout_names_the_holder_after_a_pause_of_three_seconds() {
    for timeout in TIMEOUTS {
        let pause = Duration::from_secs(3);
        let error = error_after(timeout, async |proxy| delay_reads(proxy, pause).await);
        assert!(error.to_string().contains("backup"), "{timeout:?}: {error}");
    }
}

#[test]
fn failing_reads_turn_a_timeout_into_an_outage() {
    let fault = Fault {
        first: RequestId {
            verb: "GET".to_owned(),
            plural: "slotclaims".to_owned(),
            name: String::new(),
            repetition: 0,
        },
        failure: Failure::Replaced(ProxyResponse::BadGateway),
        extent: Extent::Everything,
    };
    for timeout in TIMEOUTS {
        let error = error_after(timeout, async |proxy| {
            *proxy.lock().unwrap() = Proxy::new(Some(fault.clone()));
        });
        let is_outage = matches!(error, AcquireError::Unavailable(_));
        assert!(is_outage, "{timeout:?}: {error:?}");
    }
}
