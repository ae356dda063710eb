//! Cancels a request's token in every kind of wait. The call must return without further delay.

use std::sync::Arc;
use std::time::Duration;

use sluice::client::{AcquireError, CancellationToken, Client, IfUnavailable};
use sluice_client::{ScriptedPlugin, ScriptedRun};
use sluice_sdk_sim::sweep::in_virtual_time;
use sluice_sdk_sim::workload::Limit;
use tokio::time::{sleep, timeout};

use super::{ONE_SLOT, connect, start};

const SECOND: Duration = Duration::from_secs(1);
/// One slot, which does not refill during a run.
const RATE: Limit = Limit::Rate {
    slots: 1,
    refill: 1,
    period: Duration::from_secs(3_600),
};

#[derive(Clone, Copy, Debug)]
enum Call {
    Queued,
    Polling,
    ShortTimeout,
    Proceeding,
    NewLock,
    Take,
    TakeWithRefund,
    TakeInDebt,
}

#[derive(Clone, Copy, Debug)]
enum Obstacle {
    FullLimit,
    SlowServer,
    NoController,
    HungLogin,
}

impl Call {
    async fn run(self, client: &Client, token: &CancellationToken) -> Result<(), AcquireError> {
        let request = client.concurrency("l0").cancel(token);
        let take = client.rate_limit("l1").cancel(token);
        let request = match self {
            Self::Queued => request,
            Self::Polling => request.max_retries(1_000),
            Self::ShortTimeout => request.timeout(2 * SECOND),
            Self::Proceeding => request
                .timeout(2 * SECOND)
                .if_unavailable(IfUnavailable::Proceed),
            Self::NewLock => request.lock_on_demand("branch"),
            Self::Take => return take.acquire().await,
            Self::TakeWithRefund | Self::TakeInDebt => {
                client.spent(
                    "l1",
                    if matches!(self, Self::TakeInDebt) {
                        5
                    } else {
                        -1
                    },
                );
                return take.acquire().await;
            }
        };
        request.acquire().await.map(drop)
    }
}

/// Returns whether the call was still waiting after `delay`, when its token is cancelled.
async fn cancel_after(delay: Duration, call: Call, obstacle: Obstacle) -> Result<bool, String> {
    let cluster = start(&[ONE_SLOT, RATE]);
    let holder = connect(&cluster).builder(None).build().unwrap();
    let _slots = holder.concurrency("l0").acquire().await.unwrap();
    holder.rate_limit("l1").acquire().await.unwrap();

    let connection = connect(&cluster);
    let plugin = Arc::<ScriptedPlugin>::default();
    match obstacle {
        Obstacle::FullLimit => {}
        Obstacle::SlowServer => connection.degradation().delay = SECOND,
        Obstacle::NoController => cluster.kill_controller(),
        Obstacle::HungLogin => plugin.set_runs(&[ScriptedRun::Succeeds(3_600 * SECOND)]),
    }
    let client = connection.builder(Some(plugin)).build().unwrap();

    let token = CancellationToken::new();
    let mut running = Box::pin(call.run(&client, &token));
    if timeout(delay, &mut running).await.is_ok() {
        return Ok(false);
    }
    token.cancel();
    match timeout(Duration::from_millis(1), running).await {
        Ok(Err(AcquireError::Cancelled { request, .. })) if request.starts_with('l') => {}
        result => return Err(format!("{call:?}, {obstacle:?}, {delay:?}: {result:?}")),
    }

    sleep(30 * SECOND).await;
    let report = client.close(10 * SECOND).await;
    assert!(
        report.is_clean(),
        "{call:?}, {obstacle:?}, {delay:?}: {report:?}"
    );
    Ok(true)
}

#[test]
fn every_wait_honours_the_token() {
    use {Call::*, Obstacle::*};

    for call in [
        Queued,
        Polling,
        ShortTimeout,
        Proceeding,
        NewLock,
        Take,
        TakeWithRefund,
        TakeInDebt,
    ] {
        for obstacle in [FullLimit, SlowServer, NoController, HungLogin] {
            let delays = (5..6_000).step_by(650).map(Duration::from_millis);
            let runs = delays.map(|delay| in_virtual_time(1, cancel_after(delay, call, obstacle)));
            let cancelled = runs.map(Result::unwrap).filter(|was_waiting| *was_waiting);
            assert!(
                cancelled.count() > 0,
                "{call:?} never waits with {obstacle:?}"
            );
        }
    }
}
