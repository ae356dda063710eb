//! Leader election tests: failover after the leader is killed, stopped or paused, Lease deletion,
//! and compatibility with `kubectl get lease` and client-go's leader election.
//!
//! All tests use the default timings, because those are the documented guarantees.

use std::time::{Duration, Instant};

use futures::{StreamExt as _, stream};
use k8s_openapi::api::coordination::v1::Lease;
use kube::api::{DeleteParams, Patch, PatchParams};
use serde_json::json;

use crate::support::{Fixture, PodFacts as _};

/// Default name of the Lease.
const LEASE: &str = "sluice-controller";
/// How long followers wait for a Lease renewal, in seconds.
const LEASE_SECONDS: u64 = 3;
/// Maximum time from killing the leader to the next grant, in seconds.
const TAKEOVER_SECONDS: u64 = 5;
/// Maximum time from sending SIGTERM to the leader to the next grant, in seconds.
const HANDOVER_SECONDS: u64 = 3;
/// Number of waiting pods when the leader is killed, unless [`WAITING_ENV`] is set.
const WAITING: usize = 50;
/// Environment variable that overrides [`WAITING`], as in `SLUICE_CROWD=10000`.
const WAITING_ENV: &str = "SLUICE_CROWD";

/// Starts two controllers with leader election, and a one-slot limit that `a` holds and `b` waits for.
async fn two_controllers(name: &str) -> Fixture {
    let fixture = Fixture::builder(name)
        .leader_election()
        .controllers(2)
        .start()
        .await;
    fixture.create_holder_and_waiter().await;
    fixture
}

async fn lease(fixture: &Fixture) -> Lease {
    fixture.api::<Lease>().get(LEASE).await.unwrap()
}

fn epoch(lease: &Lease) -> i64 {
    let annotations = lease.metadata.annotations.as_ref().unwrap();
    annotations["sluice.dev/epoch"].parse().unwrap()
}

/// Returns the epoch and leader from the limit's status.
async fn term(fixture: &Fixture) -> (i64, String) {
    let limit = fixture.get_limit("gpu").await;
    let leader = limit.status()["leader"].as_str().unwrap().to_owned();
    (limit.number("epoch"), leader)
}

mod timed {
    use super::*;
    use crate::support::machine;

    #[tokio::test]
    async fn follower_takes_over_from_killed_leader() {
        let _machine = machine::share().await;
        let count: usize = std::env::var(WAITING_ENV).map_or(WAITING, |text| text.parse().unwrap());
        let fixture = two_controllers("elect-kill").await;
        // The pods below are newer than `b`, so `b` is granted next.
        fixture
            .wait_for_second_after(&fixture.get_pod("b").await)
            .await;
        stream::iter(0..count)
            .for_each_concurrent(16, async |number| {
                fixture
                    .pod(&format!("p{number}"))
                    .slots("gpu")
                    .create()
                    .await;
            })
            .await;
        let waiting = i64::try_from(count + 1).unwrap();
        fixture.wait_for_queue_length("gpu", waiting).await;
        let before = term(&fixture).await;
        let leader = fixture.wait_for_leader().await;
        let killed = Instant::now();
        fixture.kill_nth(leader);
        fixture.terminate_pod("a").await;
        fixture
            .wait_at_most(
                Duration::from_secs(TAKEOVER_SECONDS),
                "the next leader to grant",
                async || !fixture.get_pod("b").await.is_gated(),
            )
            .await;
        let took = killed.elapsed();
        eprintln!(
            "takeover after SIGKILL, {count} waiting: {:.1} s",
            took.as_secs_f64()
        );
        // A faster takeover would mean that the follower did not wait for the lease to expire.
        assert!(took > Duration::from_secs(LEASE_SECONDS - 1), "{took:?}");
        let after = term(&fixture).await;
        assert!(
            after.0 > before.0 && after.1 != before.1,
            "{before:?} {after:?}"
        );
        fixture.finish().await;
    }

    #[tokio::test]
    async fn stopped_leader_releases_its_lease() {
        let _machine = machine::share().await;
        let fixture = two_controllers("elect-stop").await;
        fixture.wait_for_event(LEASE, "LeaderElected").await;
        let before = lease(&fixture).await;
        let leader = fixture.wait_for_leader().await;
        let stopped = Instant::now();
        fixture.controllers()[leader].terminate();
        fixture.terminate_pod("a").await;
        fixture
            .wait_at_most(
                Duration::from_secs(HANDOVER_SECONDS),
                "the next leader to grant",
                async || !fixture.get_pod("b").await.is_gated(),
            )
            .await;
        eprintln!(
            "takeover after SIGTERM: {:.1} s",
            stopped.elapsed().as_secs_f64()
        );
        fixture
            .wait_for("the old leader to exit", async || {
                fixture.exit_codes()[leader].is_some()
            })
            .await;
        assert_eq!(fixture.exit_codes()[leader], Some(0));
        let after = lease(&fixture).await;
        assert_eq!(epoch(&after), epoch(&before) + 1);
        fixture.kill_nth(leader);
        fixture.finish().await;
    }

    #[tokio::test]
    async fn stalled_leader_exits_without_writing() {
        let _machine = machine::share().await;
        let fixture = two_controllers("elect-pause").await;
        let before = term(&fixture).await;
        let leader = fixture.wait_for_leader().await;
        fixture.controllers()[leader].pause();
        fixture.terminate_pod("a").await;
        fixture.wait_for_granted("b").await;
        fixture.pod("c").slots("gpu").create().await;
        fixture.wait_for_queue_length("gpu", 1).await;
        let meanwhile = term(&fixture).await;
        assert!(meanwhile.0 > before.0 && meanwhile.1 != before.1);
        // The previous leader resumes, and observes changes that would make it write.
        fixture.controllers()[leader].resume();
        fixture
            .wait_for("the deposed leader to exit", async || {
                fixture.exit_codes()[leader].is_some()
            })
            .await;
        assert_eq!(fixture.exit_codes()[leader], Some(1));
        let log = std::fs::read_to_string(fixture.controllers()[leader].log()).unwrap();
        assert!(log.contains("lost leadership"), "{log}");
        fixture.terminate_pod("b").await;
        fixture.wait_for_granted("c").await;
        assert_eq!(
            term(&fixture).await,
            meanwhile,
            "the epoch or leader changed again"
        );
        fixture.kill_nth(leader);
        fixture.finish().await;
    }

    #[tokio::test]
    async fn leader_recreates_deleted_lease() {
        let _machine = machine::share().await;
        let fixture = two_controllers("elect-deleted").await;
        let before = lease(&fixture).await;
        let leader = fixture.wait_for_leader().await;
        fixture
            .api::<Lease>()
            .delete(LEASE, &DeleteParams::default())
            .await
            .unwrap();
        fixture
            .wait_for("a new Lease", async || {
                let found = fixture.api::<Lease>().get_opt(LEASE).await.unwrap();
                found.is_some_and(|it| epoch(&it) > epoch(&before))
            })
            .await;
        let holder = |lease: &Lease| lease.spec.clone().unwrap().holder_identity;
        assert_eq!(holder(&lease(&fixture).await), holder(&before));
        assert_eq!(fixture.wait_for_leader().await, leader);
        fixture.terminate_pod("a").await;
        fixture.wait_for_granted("b").await;
        assert_eq!(term(&fixture).await.0, epoch(&before) + 1);
        fixture.wait_for_event(LEASE, "TermRaised").await;
        let metrics = fixture.controllers()[leader].metrics();
        let expected = format!("sluice_epoch {}", epoch(&before) + 1);
        assert!(metrics.contains(&expected), "{metrics}");
        fixture.finish().await;
    }

    #[tokio::test]
    async fn leader_raises_epoch_above_status_epoch() {
        let _machine = machine::share().await;
        let fixture = two_controllers("elect-ahead").await;
        // A manual edit or a restored backup can leave such a status. The leader still holds the Lease, so it raises its epoch above
        // this one.
        let ahead = json!({"epoch": 70, "leader": "another"});
        fixture.patch_limit_status("gpu", ahead).await;
        fixture.terminate_pod("a").await;
        fixture.wait_for_granted("b").await;
        assert_eq!(term(&fixture).await.0, 71);
        assert_eq!(epoch(&lease(&fixture).await), 71);
        fixture.finish().await;
    }

    #[tokio::test]
    async fn unreachable_epoch_quarantines_only_that_limit() {
        let _machine = machine::share().await;
        let fixture = two_controllers("elect-absurd").await;
        fixture.create_ready_limit("db", 1).await;
        fixture.wait_for_recount("db").await;
        let unreachable = json!({"epoch": 4_000_000_000_000_000_i64, "leader": "another"});
        fixture.patch_limit_status("db", unreachable).await;
        fixture.wait_for_event("db", "Quarantined").await;
        fixture.pod("stuck").slots("db").create().await;
        fixture.terminate_pod("a").await;
        fixture.wait_for_granted("b").await;
        fixture.assert_gated("stuck").await;
        // The event recommends this fix.
        fixture.delete_limit("db").await;
        fixture.create_ready_limit("db", 1).await;
        fixture.wait_for_granted("stuck").await;
        fixture.finish().await;
    }

    #[tokio::test]
    async fn lease_is_compatible_with_client_go() {
        let _machine = machine::share().await;
        let fixture = two_controllers("elect-fields").await;
        let found = lease(&fixture).await;
        let spec = found.spec.clone().unwrap();
        let holder = spec.holder_identity.unwrap();
        let (_, leader) = term(&fixture).await;
        assert!(holder.ends_with(&leader), "{holder} {leader}");
        // The lease duration grows if the machine is busy and responses are slow.
        let duration_seconds = spec.lease_duration_seconds.unwrap();
        assert!(u64::try_from(duration_seconds).unwrap() >= LEASE_SECONDS);
        assert!(spec.renew_time.unwrap() >= spec.acquire_time.unwrap());
        assert_eq!(spec.lease_transitions, Some(0));
        let printed = fixture.run_kubectl(&format!("get lease {LEASE}"));
        assert!(printed.contains(&holder), "{printed}");
        // A client-go elector releases the Lease like this: no holder, for one second. Our controller then takes it immediately.
        let leader = fixture.wait_for_leader().await;
        fixture.kill_nth(leader);
        let released = json!({"spec": {"holderIdentity": "", "leaseDurationSeconds": 1}});
        fixture
            .api::<Lease>()
            .patch(LEASE, &PatchParams::default(), &Patch::Merge(released))
            .await
            .unwrap();
        fixture
            .wait_at_most(
                Duration::from_secs(LEASE_SECONDS),
                "the follower to acquire the Lease",
                async || {
                    let spec = lease(&fixture).await.spec.unwrap();
                    spec.lease_transitions == Some(1)
                },
            )
            .await;
        fixture.finish().await;
    }

    #[tokio::test]
    async fn followers_are_ready_and_write_nothing() {
        let _machine = machine::share().await;
        let fixture = two_controllers("elect-follow").await;
        let leader = fixture.wait_for_leader().await;
        fixture.wait_for_controllers().await;
        let follower = 1 - leader;
        let metrics = || fixture.controllers()[follower].metrics();
        fixture
            .wait_for("the follower's cache to be warm", async || {
                metrics().contains("sluice_requests 2")
            })
            .await;
        let metrics = metrics();
        assert!(metrics.contains("sluice_leader 0"), "{metrics}");
        assert!(!metrics.contains("sluice_api_writes_total{"), "{metrics}");
        fixture.finish().await;
    }
}
