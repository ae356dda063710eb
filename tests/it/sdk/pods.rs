//! Tests pod-bound claims, which need no renewal, finish with their pod, and are recovered by a
//! restarted container.
//!
//! `tests/it/chart/programs.rs` covers them with pod tokens and the policies that verify those
//! tokens.

use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::{Duration, Instant};

use kube::ResourceExt as _;
use sluice::api::SlotClaim;
use sluice::client::{AcquireError, Client, Loss, Pod};

use super::faulty::{Call, Faulty};
use super::holder_log::HolderLog;
use super::stage::{LEASE, builder, client, finish_empty};
use crate::support::Fixture;

async fn client_in(fixture: &Fixture, pod: &Pod) -> Client {
    builder(fixture).pod(pod.clone()).connect().await.unwrap()
}

/// A client whose process will die. Each acquisition has a claim of its own: a shared claim would be released with its last
/// guard, and a dead process releases nothing.
async fn mortal_client_in(fixture: &Fixture, pod: &Pod) -> Client {
    let builder = builder(fixture).pod(pod.clone()).own_claims();
    builder.connect().await.unwrap()
}

/// Waits until no process has the socket for the name of a claim. A program that another test starts has a copy for a
/// moment.
async fn nobody_has(name: &str) {
    let address = SocketAddr::from_abstract_name(format!("sluice/claim/{name}")).unwrap();
    let socket = UnixDatagram::unbound().unwrap();
    let deadline = Instant::now() + LEASE;
    while socket.connect_addr(&address).is_ok() {
        assert!(Instant::now() < deadline, "{name} is still taken");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

async fn only_claim(fixture: &Fixture) -> SlotClaim {
    let mut all = fixture.all_claims().await;
    assert_eq!(all.len(), 1, "{all:?}");
    all.remove(0)
}

/// Ends a client as if its process had died: its claims have no holder from then on, and stay as they are.
async fn dies(client: Client) {
    client.close(Duration::ZERO).await;
}

#[tokio::test]
async fn a_claim_of_a_pod_is_held_without_renewals_until_the_pod_has_ended() {
    let fixture = Fixture::with_limit("sdk-pod-end", "gpu", 1).await;
    let pod = fixture.client_pod("w").await;
    let inside = client_in(&fixture, &pod).await;
    let slots = inside.concurrency("gpu").acquire().await.unwrap();
    let granted = only_claim(&fixture).await;
    let reference = granted.spec.pod_ref.clone().unwrap();
    assert_eq!(reference.name, "w");
    let begun = Instant::now();
    fixture
        .eventually("more than a lease later", async || {
            begun.elapsed() > LEASE.mul_f64(1.2)
        })
        .await;
    assert_eq!(slots.check(), Ok(()));
    let held = only_claim(&fixture).await;
    assert_eq!(
        (held.spec.renew.seq, held.resource_version()),
        (0, granted.resource_version()),
        "it was not written since"
    );
    let lost = slots.lost();
    let outside = client(&fixture).await;
    let next = outside.concurrency("gpu").acquire();
    fixture.end("w").await;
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
async fn a_container_that_starts_again_finds_what_it_held() {
    let fixture = Fixture::with_limit("sdk-pod-again", "gpu", 2).await;
    let pod = fixture.client_pod("w").await;
    let former = mortal_client_in(&fixture, &pod).await;
    let first = former.concurrency("gpu").acquire().await.unwrap();
    let second = former.concurrency("gpu").acquire().await.unwrap();
    let names = [first.claim().unwrap(), second.claim().unwrap()];
    assert!(
        names[0].ends_with("-0") && names[1].ends_with("-1"),
        "{names:?}"
    );
    // Another process of the container takes no claim away from a process that lives.
    let beside = client_in(&fixture, &pod).await;
    let third = beside.concurrency("gpu").try_acquire().await;
    assert!(third.is_err(), "{third:?}");
    assert_eq!((first.check(), second.check()), (Ok(()), Ok(())));
    let uids = [first.uid(), second.uid()];
    dies(former).await;
    assert!(first.check().is_err());
    drop((first, second));
    let begun = Instant::now();
    let again = client_in(&fixture, &pod).await;
    let first = again.concurrency("gpu").acquire().await.unwrap();
    let second = again.concurrency("gpu").acquire().await.unwrap();
    assert_eq!([first.uid(), second.uid()], uids);
    assert!(
        begun.elapsed() < LEASE / 2,
        "no process can believe in it any more: {:?}",
        begun.elapsed()
    );
    // A claim that was released is not found again. The next claim gets its number.
    first.release().await.unwrap();
    nobody_has(&names[0]).await;
    let other = again.concurrency("gpu").acquire().await.unwrap();
    assert_eq!(other.claim().unwrap(), names[0]);
    assert_ne!(other.uid(), uids[0]);
    drop((other, second));
    finish_empty(fixture, "gpu").await;
}

#[tokio::test]
async fn what_a_container_does_not_ask_for_again_is_released() {
    let fixture = Fixture::with_limit("sdk-pod-less", "gpu", 3).await;
    let pod = fixture.client_pod("w").await;
    let former = mortal_client_in(&fixture, &pod).await;
    let acquire = || former.concurrency("gpu").acquire();
    let (one, two, three) = (acquire().await, acquire().await, acquire().await);
    dies(former).await;
    drop((one, two, three));
    // A process of another container releases none of them: the first container may start again and want its claims.
    let uid = only_uid(&fixture, "w").await;
    let sidecar = client_in(&fixture, &Pod::new("w", uid, "sidecar")).await;
    let waits = sidecar.concurrency("gpu").try_acquire().await;
    assert!(waits.is_err(), "{waits:?}");
    let again = client_in(&fixture, &pod).await;
    let slots = again.concurrency("gpu").acquire().await.unwrap();
    fixture
        .limit_is("gpu", "used by one", |it| it.number("inUse") == 1)
        .await;
    assert_eq!(slots.check(), Ok(()));
    drop(slots);
    finish_empty(fixture, "gpu").await;
}

#[tokio::test]
async fn a_container_that_wants_something_else_gives_its_former_claim_back() {
    let fixture = Fixture::with_limit("sdk-pod-other", "gpu", 3).await;
    let pod = fixture.client_pod("w").await;
    let former = mortal_client_in(&fixture, &pod).await;
    let slots = former.concurrency("gpu").occupy(2).acquire().await.unwrap();
    let uid = slots.uid();
    dies(former).await;
    drop(slots);
    let again = client_in(&fixture, &pod).await;
    let three = again.concurrency("gpu").occupy(3).acquire().await.unwrap();
    assert_ne!(three.uid(), uid);
    assert_eq!(fixture.limit_now("gpu").await.number("inUse"), 3);
    // Another container of the pod, and an id that the caller chooses, lead to other names of claims.
    let name = three.claim().unwrap();
    three.release().await.unwrap();
    let sidecar = Pod::new("w", only_uid(&fixture, "w").await, "sidecar");
    let request = || again.concurrency("gpu");
    let own = request().id("mine").acquire().await.unwrap();
    assert_eq!(own.claim().unwrap(), "mine");
    let beside = request().pod(sidecar).acquire().await.unwrap();
    assert_ne!(beside.claim().unwrap()[..20], name[..20]);
    let renewed = request().no_pod().acquire().await.unwrap();
    assert!(renewed.claim().unwrap().starts_with("claim-"));
    drop((own, beside, renewed));
    finish_empty(fixture, "gpu").await;
}

async fn only_uid(fixture: &Fixture, pod: &str) -> String {
    fixture.get(pod).await.uid().unwrap()
}

#[tokio::test]
async fn what_was_detached_is_resumed_in_its_pod_alone() {
    let fixture = Fixture::with_limit("sdk-pod-resume", "gpu", 1).await;
    let pod = fixture.client_pod("w").await;
    let here = client_in(&fixture, &pod).await;
    let own = here.concurrency("gpu").own_claim();
    let slots = own.acquire().await.unwrap();
    let (uid, reference) = (slots.uid(), slots.detach().unwrap());
    let outside = client(&fixture).await;
    let error = outside.resume(reference.clone()).await.unwrap_err();
    assert!(
        matches!(&error, AcquireError::Invalid(why) if why.contains("is bound to pod w")),
        "{error:?}"
    );
    let there = client_in(&fixture, &pod).await;
    let resumed = there.resume(reference).await.unwrap();
    assert_eq!(resumed.uid(), uid);
    // The resumed claim has the name now, so another request for the same slots needs another claim.
    let beside = here.concurrency("gpu").try_acquire().await;
    assert!(beside.is_err(), "{beside:?}");
    assert_eq!(resumed.check(), Ok(()));
    resumed.release().await.unwrap();
    finish_empty(fixture, "gpu").await;
}

/// The pod is deleted by force, which does not prove that it has stopped, and its process is cut off. The process stops
/// before the next one holds.
#[tokio::test]
async fn a_pod_that_vanishes_keeps_its_slots_until_its_process_has_given_up() {
    let fixture = Fixture::with_limit("sdk-pod-gone", "gpu", 1).await;
    let pod = fixture.client_pod("w").await;
    let faulty = Faulty::new(&fixture);
    let inside = faulty.builder().pod(pod).connect().await.unwrap();
    let outside = client(&fixture).await;
    let beliefs = HolderLog::default();
    let slots = inside.concurrency("gpu").acquire().await.unwrap();
    let first = beliefs.begin(&slots.uid().unwrap(), 1);
    faulty.blind();
    for call in [Call::Get, Call::Release] {
        faulty.cut(call);
    }
    let losing = beliefs.end_with(first, slots.lost());
    fixture.kubectl("delete pod w --force --grace-period=0");
    let next = outside.concurrency("gpu").acquire().await.unwrap();
    let second = beliefs.begin(&next.uid().unwrap(), 1);
    assert!(losing.is_finished());
    assert_eq!(losing.await.unwrap(), Loss::Expired);
    assert_eq!(beliefs.check(1), 1);
    faulty.heal();
    drop(slots);
    beliefs.end(second);
    next.release().await.unwrap();
    finish_empty(fixture, "gpu").await;
}
