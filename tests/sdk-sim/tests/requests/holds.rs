//! A hold whose name another command shares. `sweep` fails each request of an ordinary one.

use std::time::Duration;

use sluice::client::{AcquireError, Store as _, TryAcquireError};
use sluice_sdk_sim::fault::{Extent, Failure, Fault, FaultPlan, RequestId};
use sluice_sdk_sim::sweep::in_virtual_time;
use tokio::time::{sleep, timeout};

use super::{ONE_SLOT, connect, start};

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn second_client_never_takes_a_waiting_hold_over() {
    let run = async {
        let cluster = start(&[ONE_SLOT]);
        let [first, second] = [(); 2].map(|()| connect(&cluster).builder(None).build().unwrap());
        let blocker = second.concurrency("l0").acquire().await.unwrap();

        let meanwhile = async {
            sleep(SECOND).await;
            let error = second.concurrency("l0").hold("ci").await.unwrap_err();
            let is_conflict = matches!(
                error,
                TryAcquireError::Acquire(AcquireError::IdConflict { .. })
            );
            assert!(is_conflict, "{error}");
            blocker.release().await.unwrap();
        };
        let (held, ()) = tokio::join!(first.concurrency("l0").hold("ci"), meanwhile);
        assert_eq!(held.unwrap().name, "ci");
        Ok(())
    };
    in_virtual_time(1, run).unwrap();
}

#[test]
fn cancelled_wait_spares_a_hold_that_another_command_has_confirmed() {
    let run = async {
        let cluster = start(&[ONE_SLOT]);
        let (creator, other) = (connect(&cluster), connect(&cluster));
        let client = creator.builder(None).build().unwrap();
        let store = sluice_client::Cluster::of(other.kube_client(), None);

        // The create gets no response, so the client searches for its claim after the wait has ended.
        client.look("l0").await;
        *creator.plan() = FaultPlan::new(Some(Fault {
            first: RequestId::first("POST slotclaims"),
            failure: Failure::ResponseLost,
            extent: Extent::Once,
        }));
        let confirm = async {
            let claim = loop {
                match store.get("ci").await.unwrap() {
                    Some(claim) => break claim,
                    None => sleep(SECOND / 1_000).await,
                }
            };
            let end = "2999-01-01T00:00:00Z".parse().unwrap();
            store.renew_until(&claim.at(), 0, end).await.unwrap();
        };
        tokio::select! {
            held = client.concurrency("l0").hold("ci") => panic!("the wait ended first: {held:?}"),
            () = confirm => {}
        }

        let next = timeout(120 * SECOND, client.concurrency("l0").acquire()).await;
        assert!(next.is_err(), "the hold was released");
        Ok(())
    };
    in_virtual_time(1, run).unwrap();
}
