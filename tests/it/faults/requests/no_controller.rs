//! Concurrent calls of one client while no controller is running.
//!
//! A call can wait behind another call's claim, pool or payment. That is no evidence that the limit
//! is busy, so every error must name the missing controller, whenever the other call gives up.

use std::time::Duration;

use futures::future::join_all;
use serde_json::json;
use sluice::client::{AcquireError, Client};
use tokio::time::sleep;

use super::scenario::create_limit;
use super::{sdk, simulate};

/// Long enough to expire as a timeout error (docs/failures.md).
const TIMEOUT: Duration = Duration::from_secs(7);
/// Delays between the calls, from less than a round trip to many.
const INTERVALS_MILLIS: [u64; 7] = [0, 1, 3, 10, 30, 100, 300];

#[derive(Clone, Copy, Debug)]
enum Call {
    Slots,
    Take,
    TakeInDebt,
}

impl Call {
    async fn run(self, client: &Client) -> Result<(), AcquireError> {
        let take = client.rate_limit("db").timeout(TIMEOUT);
        match self {
            Self::Slots => {
                let request = client.concurrency("db").timeout(TIMEOUT);
                request.acquire().await.map(drop)
            }
            Self::Take => take.acquire().await,
            Self::TakeInDebt => {
                client.spent("db", 1);
                take.acquire().await
            }
        }
    }
}

fn check(calls: [Call; 3], interval: Duration) -> Result<(), String> {
    let checked = simulate(None, async |store, proxy| {
        create_limit(&mut store.lock().unwrap(), "db", 100);
        store.lock().unwrap().edit("concurrencylimits", "db", |it| {
            it["spec"]["decay"] = json!({"slots": 100, "perSeconds": 1});
        });
        let client = sdk::builder(store, proxy).build().unwrap();

        let start = async |(position, call): (u32, Call)| {
            sleep(interval * position).await;
            call.run(&client).await
        };
        for result in join_all((0..).zip(calls).map(start)).await {
            match result {
                Err(AcquireError::Timeout { detail, .. }) if detail.contains("no controller") => {}
                result => return Err(format!("{calls:?}, {interval:?} apart: {result:?}")),
            }
        }
        Ok(())
    });
    checked.map(drop)
}

#[test]
fn every_concurrent_call_names_the_missing_controller() {
    let kinds = [Call::Slots, Call::Take, Call::TakeInDebt];
    let mut failures = Vec::new();
    for interval in INTERVALS_MILLIS.map(Duration::from_millis) {
        for first in kinds {
            for second in kinds {
                for third in kinds {
                    failures.extend(check([first, second, third], interval).err());
                }
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
