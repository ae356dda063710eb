//! The lock manager with a free key, while the control plane is overloaded.
//!
//! `false` means busy (docs/client-reference.md), so each call must acquire the lock or fail.

use std::time::Duration;

use serde_json::json;
use sluice::api::lock::LockSpec;
use sluice::client::LockManager as _;
use sluice::controller::transport::{Address, Kind, PatchOperation, Subresource};
use sluice_sdk_sim::fault::{Extent, Failure, Fault, FaultPlan, RequestId};
use sluice_sdk_sim::sweep::in_virtual_time;
use sluice_sdk_sim::workload::Limit;
use sluice_sdk_sim::{Cluster, Connection, NAMESPACE};
use sluice_sim::server::Writer;
use tokio::time::sleep;

use super::{connect, start};

const SECOND: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
enum Overload {
    SlowWrites(Duration),
    SlowRequests(Duration),
    LostResponses(&'static str),
    SilentWatch,
    NoController,
    SlowLists(Duration),
}

impl Overload {
    fn begin(self, cluster: &Cluster, connection: &Connection) {
        match self {
            Self::SlowWrites(delay) => cluster.set_write_delay(delay),
            Self::SlowRequests(delay) => connection.degradation().delay = delay,
            Self::LostResponses(operation) => {
                *connection.plan() = FaultPlan::new(Some(Fault {
                    first: RequestId::first(operation),
                    failure: Failure::ResponseLost,
                    extent: Extent::Kind,
                }));
            }
            Self::SilentWatch => connection.silence_watches(),
            Self::NoController => cluster.kill_controller(),
            Self::SlowLists(delay) => cluster.set_list_delay(delay),
        }
    }
}

/// Acquires a new lock. `first` begins with the call, and `second` after `delay`.
async fn acquire(
    timeout: Duration,
    first: Overload,
    delay: Duration,
    second: Overload,
) -> Result<bool, String> {
    let cluster = start(&[]);
    let connection = connect(&cluster);
    let locks = connection.builder(None).build().unwrap().lock_manager();
    let locks = locks.create_missing(LockSpec::default());

    first.begin(&cluster, &connection);
    let later = async {
        sleep(delay).await;
        second.begin(&cluster, &connection);
    };
    let (acquired, ()) = tokio::join!(locks.acquire("new", "run-1", Some(timeout), None), later);
    acquired.map_err(|error| error.to_string())
}

#[test]
fn unused_lock_is_never_reported_as_busy() {
    use Overload::*;

    let lists = [14, 25, 40].map(|seconds| SlowLists(seconds * SECOND));
    let others = [
        SlowWrites(4 * SECOND),
        SlowRequests(8 * SECOND),
        LostResponses("GET slotclaims"),
        SilentWatch,
        NoController,
    ];
    let mut acquired = 0;
    let mut failures = Vec::new();
    for timeout in [0, 7, 30].map(Duration::from_secs) {
        for first in lists.into_iter().chain(others) {
            for second in others {
                for delay in [60, 5_000, 25_000].map(Duration::from_millis) {
                    let run = async { Ok(acquire(timeout, first, delay, second).await) };
                    match in_virtual_time(1, run).unwrap() {
                        Ok(true) => acquired += 1,
                        Ok(false) => failures.push(format!(
                            "{timeout:?}: {first:?}, then {second:?} after {delay:?}"
                        )),
                        Err(_) => {}
                    }
                }
            }
        }
    }
    assert!(acquired > 0);
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// The controller reports that the lock is still being counted, and the read that explains the timeout is slow.
#[tokio::test(start_paused = true)]
async fn report_of_a_recount_is_no_evidence_of_a_holder() {
    for (reason, is_busy) in [("LimitNotCounted", false), ("WaitingForSlots", true)] {
        let cluster = start(&[Limit::Lock]);
        cluster.kill_controller();
        let connection = connect(&cluster);
        let locks = connection.builder(None).build().unwrap().lock_manager();

        let report = async {
            sleep(3 * SECOND).await;
            cluster.with(|server| {
                let claim = Address {
                    kind: Kind::Claim,
                    namespace: Some(NAMESPACE.into()),
                    name: server.claims().next().unwrap().claim.name.clone(),
                };
                let status = PatchOperation::Add {
                    path: "/status".to_owned(),
                    value: json!({"phase": "Pending", "reason": reason, "message": "reported"}),
                };
                server
                    .patch_claim(Writer::User, &claim, Subresource::Status, &[status])
                    .unwrap();
            });
            sleep(26 * SECOND).await;
            connection.degradation().delay = 8 * SECOND;
        };
        let (acquired, ()) = tokio::join!(
            locks.acquire("l0", "run-1", Some(30 * SECOND), None),
            report
        );
        match acquired {
            Ok(false) if is_busy => {}
            Err(error) if !is_busy && error.to_string().contains("still counting") => {}
            result => panic!("{reason}: {result:?}"),
        }
    }
}
