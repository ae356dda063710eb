//! Tests pod-bound claims, which need no renewal, finish with their pod, and are recovered by a
//! restarted container.
//!
//! `tests/it/chart/pod_clients.rs` covers them with pod tokens and the policies that verify those
//! tokens.

use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::{Duration, Instant};

use kube::ResourceExt as _;
use sluice::api::SlotClaim;
use sluice::client::{AcquireError, Client, Loss, Pod};

use super::faulty::{Call, FaultyStore};
use super::helpers::{LEASE, finish_empty, short_lease_builder, short_lease_client};
use super::holder_log::HolderLog;
use crate::support::{Fixture, sleep_until};

async fn client_in(fixture: &Fixture, pod: &Pod) -> Client {
    short_lease_builder(fixture)
        .pod(pod.clone())
        .connect()
        .await
        .unwrap()
}

/// Connects a client whose process will crash. Each acquisition has a dedicated claim: a shared claim would be released
/// with its last guard, whereas a dead process releases nothing.
async fn crashing_client_in(fixture: &Fixture, pod: &Pod) -> Client {
    let builder = short_lease_builder(fixture).pod(pod.clone()).own_claims();
    builder.connect().await.unwrap()
}

/// Waits until no process has the socket for a claim name open. A child process started by another test briefly inherits a copy.
async fn wait_until_name_is_free(name: &str) {
    let address = SocketAddr::from_abstract_name(format!("sluice/claim/{name}")).unwrap();
    let socket = UnixDatagram::unbound().unwrap();
    let deadline = Instant::now() + LEASE;
    while socket.connect_addr(&address).is_ok() {
        assert!(Instant::now() < deadline, "{name} is still taken");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

async fn only_claim(fixture: &Fixture) -> SlotClaim {
    let mut all = fixture.list_claims().await;
    assert_eq!(all.len(), 1, "{all:?}");
    all.remove(0)
}

/// Closes a client as if its process had crashed: its claims are left unchanged, without a holder.
async fn crash(client: Client) {
    client.close(Duration::ZERO).await;
}

#[tokio::test]
async fn pod_bound_claim_lasts_until_the_pod_terminates() {
    let fixture = Fixture::with_limit("sdk-pod-end", "gpu", 1).await;
    let pod = fixture.create_client_pod("w").await;
    let inside = client_in(&fixture, &pod).await;
    let slots = inside.concurrency("gpu").acquire().await.unwrap();
    let granted = only_claim(&fixture).await;
    let reference = granted.spec.pod_ref.clone().unwrap();
    assert_eq!(reference.name, "w");
    let started = Instant::now();
    sleep_until(started + LEASE.mul_f64(1.2)).await;
    assert_eq!(slots.check(), Ok(()));
    let held = only_claim(&fixture).await;
    assert_eq!(
        (held.spec.renew.seq, held.resource_version()),
        (0, granted.resource_version()),
        "the claim was written after its grant"
    );
    let lost = slots.lost();
    let outside = short_lease_client(&fixture).await;
    let next = outside.concurrency("gpu").acquire();
    fixture.terminate_pod("w").await;
    let (loss, next) = tokio::join!(lost, next);
    assert!(
        matches!(&loss, Loss::Revoked(why) if why.contains("PodEnded")),
        "{loss:?}"
    );
    next.unwrap().release().await.unwrap();
    drop(slots);
    finish_empty(fixture, "gpu").await;
}

#[tokio::test]
async fn unrecovered_claims_are_released_after_a_restart() {
    let fixture = Fixture::with_limit("sdk-pod-less", "gpu", 3).await;
    let pod = fixture.create_client_pod("w").await;
    let previous = crashing_client_in(&fixture, &pod).await;
    let acquire = || previous.concurrency("gpu").acquire();
    let (one, two, three) = (acquire().await, acquire().await, acquire().await);
    crash(previous).await;
    drop((one, two, three));
    // A process of another container releases none of them: the first container may restart and need its claims.
    let uid = only_uid(&fixture, "w").await;
    let sidecar = client_in(&fixture, &Pod::new("w", uid, "sidecar")).await;
    let waits = sidecar.concurrency("gpu").try_acquire().await;
    assert!(waits.is_err(), "{waits:?}");
    let restarted = client_in(&fixture, &pod).await;
    let slots = restarted.concurrency("gpu").acquire().await.unwrap();
    fixture
        .wait_for_limit("gpu", "used by one", |it| it.number("inUse") == 1)
        .await;
    assert_eq!(slots.check(), Ok(()));
    drop(slots);
    finish_empty(fixture, "gpu").await;
}

#[tokio::test]
async fn changed_request_releases_the_previous_claim() {
    let fixture = Fixture::with_limit("sdk-pod-other", "gpu", 3).await;
    let pod = fixture.create_client_pod("w").await;
    let previous = crashing_client_in(&fixture, &pod).await;
    let slots = previous
        .concurrency("gpu")
        .occupy(2)
        .acquire()
        .await
        .unwrap();
    let uid = slots.uid();
    crash(previous).await;
    drop(slots);
    let restarted = client_in(&fixture, &pod).await;
    let three = restarted
        .concurrency("gpu")
        .occupy(3)
        .acquire()
        .await
        .unwrap();
    assert_ne!(three.uid(), uid);
    assert_eq!(fixture.get_limit("gpu").await.number("inUse"), 3);
    // Another container of the pod, and an id that the caller chooses, lead to different claim names.
    let name = three.claim().unwrap();
    three.release().await.unwrap();
    let sidecar = Pod::new("w", only_uid(&fixture, "w").await, "sidecar");
    let request = || restarted.concurrency("gpu");
    let own = request().id("mine").acquire().await.unwrap();
    assert_eq!(own.claim().unwrap(), "mine");
    let sibling = request().pod(sidecar).acquire().await.unwrap();
    assert_ne!(sibling.claim().unwrap()[..20], name[..20]);
    let renewed = request().no_pod().acquire().await.unwrap();
    assert!(renewed.claim().unwrap().starts_with("claim-"));
    drop((own, sibling, renewed));
    finish_empty(fixture, "gpu").await;
}

async fn only_uid(fixture: &Fixture, pod: &str) -> String {
    fixture.get_pod(pod).await.uid().unwrap()
}

#[tokio::test]
async fn detached_claim_resumes_only_in_its_pod() {
    let fixture = Fixture::with_limit("sdk-pod-resume", "gpu", 1).await;
    let pod = fixture.create_client_pod("w").await;
    let here = client_in(&fixture, &pod).await;
    let own = here.concurrency("gpu").own_claim();
    let slots = own.acquire().await.unwrap();
    let (uid, reference) = (slots.uid(), slots.detach().unwrap());
    let outside = short_lease_client(&fixture).await;
    let error = outside.resume(reference.clone()).await.unwrap_err();
    assert!(
        matches!(&error, AcquireError::Invalid(why) if why.contains("is bound to pod w")),
        "{error:?}"
    );
    let there = client_in(&fixture, &pod).await;
    let resumed = there.resume(reference).await.unwrap();
    assert_eq!(resumed.uid(), uid);
    // The resumed claim has the name now, so another request for the same slots needs another claim.
    let sibling = here.concurrency("gpu").try_acquire().await;
    assert!(sibling.is_err(), "{sibling:?}");
    assert_eq!(resumed.check(), Ok(()));
    resumed.release().await.unwrap();
    finish_empty(fixture, "gpu").await;
}

/// The pod is force-deleted, which does not prove that it has stopped, and its process is partitioned. The process
/// stops before the next holder starts.
#[tokio::test]
async fn force_deleted_pod_holds_until_its_lease_expires() {
    let fixture = Fixture::with_limit("sdk-pod-gone", "gpu", 1).await;
    let pod = fixture.create_client_pod("w").await;
    let faulty = FaultyStore::new(&fixture);
    let inside = faulty.builder().pod(pod).connect().await.unwrap();
    let outside = short_lease_client(&fixture).await;
    let holder_log = HolderLog::default();
    let slots = inside.concurrency("gpu").acquire().await.unwrap();
    let first = holder_log.begin(&slots.uid().unwrap(), 1);
    faulty.mute_watch();
    for call in [Call::Get, Call::Release] {
        faulty.cut(call);
    }
    let losing = holder_log.end_with(first, slots.lost());
    fixture.run_kubectl("delete pod w --force --grace-period=0");
    let next = outside.concurrency("gpu").acquire().await.unwrap();
    let second = holder_log.begin(&next.uid().unwrap(), 1);
    assert!(losing.is_finished());
    assert_eq!(losing.await.unwrap(), Loss::Expired);
    assert_eq!(holder_log.check(1), 1);
    faulty.heal();
    drop(slots);
    holder_log.end(second);
    next.release().await.unwrap();
    finish_empty(fixture, "gpu").await;
}

mod timed {
    use super::*;
    use crate::support::machine;

    #[tokio::test]
    async fn restarted_container_recovers_its_claims() {
        let _machine = machine::share().await;
        let fixture = Fixture::with_limit("sdk-pod-again", "gpu", 2).await;
        let pod = fixture.create_client_pod("w").await;
        let previous = crashing_client_in(&fixture, &pod).await;
        let first = previous.concurrency("gpu").acquire().await.unwrap();
        let second = previous.concurrency("gpu").acquire().await.unwrap();
        let names = [first.claim().unwrap(), second.claim().unwrap()];
        assert!(
            names[0].ends_with("-0") && names[1].ends_with("-1"),
            "{names:?}"
        );
        // Another process in the container does not take over the claims of a live process.
        let sibling = client_in(&fixture, &pod).await;
        let third = sibling.concurrency("gpu").try_acquire().await;
        assert!(third.is_err(), "{third:?}");
        assert_eq!((first.check(), second.check()), (Ok(()), Ok(())));
        let uids = [first.uid(), second.uid()];
        crash(previous).await;
        assert!(first.check().is_err());
        drop((first, second));
        let started = Instant::now();
        let restarted = client_in(&fixture, &pod).await;
        let first = restarted.concurrency("gpu").acquire().await.unwrap();
        let second = restarted.concurrency("gpu").acquire().await.unwrap();
        assert_eq!([first.uid(), second.uid()], uids);
        assert!(
            started.elapsed() < LEASE / 2,
            "recovery must not wait for the previous process's lease: {:?}",
            started.elapsed()
        );
        // A claim that was released is not recovered. The next claim gets its number.
        first.release().await.unwrap();
        wait_until_name_is_free(&names[0]).await;
        let other = restarted.concurrency("gpu").acquire().await.unwrap();
        assert_eq!(other.claim().unwrap(), names[0]);
        assert_ne!(other.uid(), uids[0]);
        drop((other, second));
        finish_empty(fixture, "gpu").await;
    }
}
