//! The error of a blocked request whose timeout expires while the API server is slow or failing.
//!
//! docs/client-reference.md promises a timeout error after one slow read, and `Unavailable` in an outage.

use std::time::Duration;

use sluice::client::AcquireError;
use sluice_sdk_sim::sweep::in_virtual_time;
use sluice_sdk_sim::{Connection, ProxyResponse};
use tokio::time::sleep;

use super::{ONE_SLOT, connect, fail_from_next_read, start};

/// Timeouts below and above the 5 s from which the controller times a claim out.
const TIMEOUTS: [Duration; 3] = [
    Duration::from_secs(2),
    Duration::from_secs(7),
    Duration::from_secs(45),
];
/// How long before the timeout the API server changes its behaviour.
const LEAD: Duration = Duration::from_millis(5);

/// Returns the error of a request for a full limit. `disturb` starts just before its timeout.
fn error_after(timeout: Duration, disturb: impl AsyncFnOnce(&Connection)) -> AcquireError {
    let run = async {
        let cluster = start(&[ONE_SLOT]);
        let connection = connect(&cluster);
        let [holder, waiter] = [&connect(&cluster), &connection]
            .map(|it| it.builder(None).own_claims().build().unwrap());
        let request = holder.concurrency("l0").holder("backup");
        let _slots = request.acquire().await.unwrap();

        let waiting = waiter.concurrency("l0").timeout(timeout).acquire();
        let disturbance = async {
            sleep(timeout - LEAD).await;
            // Otherwise the controller's decision would make the read unnecessary.
            connection.silence_watches();
            disturb(&connection).await;
        };
        Ok(tokio::join!(waiting, disturbance).0.unwrap_err())
    };
    in_virtual_time(1, run).unwrap()
}

/// Delays the requests that are sent when the timeout expires.
async fn delay_reads(connection: &Connection, delay: Duration) {
    connection.degradation().delay = delay;
    sleep(LEAD * 2).await;
    connection.degradation().delay = Duration::ZERO;
}

#[test]
fn slow_read_does_not_turn_a_timeout_into_an_outage() {
    for timeout in TIMEOUTS {
        for delay in [3, 20].map(Duration::from_secs) {
            let error = error_after(timeout, async |connection| {
                delay_reads(connection, delay).await
            });
            let is_timeout = matches!(error, AcquireError::Timeout { .. });
            assert!(is_timeout, "{timeout:?}, {delay:?}: {error:?}");
        }
    }
}

#[test]
fn timeout_names_the_holder_after_a_pause_of_three_seconds() {
    for timeout in TIMEOUTS {
        let pause = Duration::from_secs(3);
        let error = error_after(timeout, async |connection| {
            delay_reads(connection, pause).await
        });
        assert!(error.to_string().contains("backup"), "{timeout:?}: {error}");
    }
}

#[test]
fn failing_reads_turn_a_timeout_into_an_outage() {
    for timeout in TIMEOUTS {
        let error = error_after(timeout, async |connection| {
            fail_from_next_read(connection, ProxyResponse::BadGateway);
        });
        let is_outage = matches!(error, AcquireError::Unavailable(_));
        assert!(is_outage, "{timeout:?}: {error:?}");
    }
}
