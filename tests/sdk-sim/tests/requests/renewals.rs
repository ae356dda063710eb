//! The cause that a holder is given when its renewals fail.

use std::time::Duration;

use sluice::client::{LeaseState, Loss};
use sluice_sdk_sim::ProxyResponse;
use sluice_sdk_sim::fault::{Extent, Failure, Fault, FaultPlan, RequestId};
use tokio::time::sleep;

use super::{ONE_SLOT, connect, start};

const LEASE: Duration = Duration::from_secs(30);

#[tokio::test(start_paused = true)]
async fn expired_lease_names_the_last_failure() {
    for (failure, cause) in [
        (
            Failure::Replaced(ProxyResponse::Unauthorized),
            "permission denied",
        ),
        (Failure::NotApplied, "connection reset"),
    ] {
        let connection = connect(&start(&[ONE_SLOT]));
        let client = connection.builder(None).lease(LEASE).build().unwrap();
        let slots = client.concurrency("l0").acquire().await.unwrap();
        *connection.plan() = FaultPlan::new(Some(Fault {
            first: RequestId::first("PATCH slotclaims"),
            failure,
            extent: Extent::Everything,
        }));

        let loss = slots.lost().await;
        assert_eq!(loss, Loss::Expired);
        let message = slots.describe_loss(loss);
        assert!(
            message.starts_with("lease expired") && message.contains(cause),
            "{message}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn successful_renewal_clears_the_error() {
    let connection = connect(&start(&[ONE_SLOT]));
    let client = connection.builder(None).lease(LEASE).build().unwrap();
    let slots = client.concurrency("l0").acquire().await.unwrap();
    assert_eq!(slots.renewal_error(), None);

    connection.set_refused(true);
    sleep(LEASE / 2).await;
    assert!(
        slots
            .renewal_error()
            .unwrap()
            .contains("connection refused")
    );

    connection.set_refused(false);
    sleep(LEASE / 2).await;
    assert_eq!(
        (slots.state(), slots.renewal_error()),
        (LeaseState::Held, None)
    );
}
