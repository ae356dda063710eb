//! Fails one of three API servers behind a load balancer, under load, and compares the longest gap
//! between grants with the longest gap between the bindings of two kube-schedulers.

use std::cell::Cell;
use std::time::{Duration, Instant};

use kube::api::PostParams;
use serde_json::json;
use sluice::client::Client;
use sluice_testenv::{ControlPlane, FakeNodes, NodeOptions, Options, Replicas};
use tokio::time::sleep;

use crate::support::{Fixture, Link, PodFacts as _};

/// How long the load balancer's health check takes to remove a failed server.
const HEALTH_CHECK: Duration = Duration::from_secs(3);
/// The duration of a fault, which outlasts the schedulers' failover.
const FAULT: Duration = Duration::from_secs(25);
/// The time in which every watch reconnects.
const WATCH_PERIOD: Duration = Duration::from_secs(10);
/// The interval between pods.
const PACE: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    Freeze,
    EtcdLoss,
    RollingRestart,
}

/// Injects a fault into the server that has all watches and the leading scheduler's connection.
async fn measure(fixture: &Fixture, replicas: &Replicas, fault: Fault) -> (Duration, Duration) {
    let (plane, name) = (fixture.plane(), format!("{fault:?}").to_lowercase());
    replicas.route_to(|index| index == 0);
    let _leader = plane
        .start_scheduler(&name, &replicas.balancer.url())
        .unwrap();
    bind(fixture, &name, 0).await;
    let _standby = plane
        .start_scheduler(&name, &replicas.servers[1].url())
        .unwrap();
    sleep(WATCH_PERIOD).await;
    replicas.route_to(|_| true);
    let is_over = Cell::new(false);
    let grant = async |number| {
        let pod = format!("gated-{name}-{number}");
        fixture.pod(&pod).slots("gpu").run_for("0s").create().await;
        fixture
            .wait_for_pod(&pod, "granted", |it| !it.is_gated())
            .await;
    };
    let (grants, bindings, ()) = tokio::join!(
        longest_gap(&is_over, grant),
        longest_gap(&is_over, async |number| bind(fixture, &name, number).await),
        async {
            inject(plane, replicas, fault).await;
            is_over.set(true);
        }
    );
    (grants, bindings)
}

/// Injects a fault and repairs it. Its duration is part of the test, so the sleeps wait for no condition.
async fn inject(plane: &ControlPlane, replicas: &Replicas, fault: Fault) {
    let affected = if fault == Fault::RollingRestart { 3 } else { 1 };
    for (index, server) in replicas.servers.iter().enumerate().take(affected) {
        match fault {
            Fault::Freeze => server.pause().unwrap(),
            Fault::EtcdLoss => server.etcd.set(Link::Stalled),
            Fault::RollingRestart => server.restart().unwrap(),
        }
        sleep(HEALTH_CHECK).await;
        replicas.route_to(|other| other != index);
        if fault != Fault::RollingRestart {
            sleep(FAULT - HEALTH_CHECK).await;
            server.resume().unwrap();
            server.etcd.set(Link::Healthy);
        }
        server.ready(plane).await.unwrap();
        replicas.route_to(|_| true);
    }
}

/// Creates a pod for a scheduler, and waits until it is bound.
async fn bind(fixture: &Fixture, scheduler: &str, number: usize) {
    let name = format!("plain-{scheduler}-{number}");
    let mut pod = fixture.pod(&name).ungated().run_for("0s").template();
    (pod["metadata"]["name"], pod["spec"]["schedulerName"]) = (json!(name), json!(scheduler));
    let pod = serde_json::from_value(pod).unwrap();
    fixture
        .pods()
        .create(&PostParams::default(), &pod)
        .await
        .unwrap();
    fixture
        .wait_for_pod(&name, "bound", |it| {
            it.spec.as_ref().unwrap().node_name.is_some()
        })
        .await;
}

/// Repeats a step until the fault is over, and returns the longest time between two completions.
async fn longest_gap(is_over: &Cell<bool>, step: impl AsyncFn(usize)) -> Duration {
    let mut longest = Duration::ZERO;
    for number in (1..).take_while(|_| !is_over.get()) {
        let started = Instant::now();
        sleep(PACE).await;
        step(number).await;
        longest = longest.max(started.elapsed());
    }
    longest
}

mod long {
    use super::*;

    #[tokio::test]
    async fn grants_resume_before_the_scheduler_does() {
        let plane = ControlPlane::start(Options::default().without_controller_manager())
            .await
            .unwrap();
        let nodes = FakeNodes::start(&plane, &["node-1"], NodeOptions::default())
            .await
            .unwrap();
        let builder = Fixture::builder("servers").on(plane, Some(nodes));
        let fixture = builder.leader_election().controllers(0).start().await;
        let replicas = fixture.plane().start_replicas(3).await.unwrap();
        fixture.connect_through(&replicas.balancer);
        fixture.start_controller();
        fixture.create_ready_limit("gpu", 1).await;
        fixture.create_ready_lock("door").await;
        let mut config = fixture.plane().config();
        config.cluster_url = replicas.balancer.url().parse().unwrap();
        let client = Client::builder()
            .config(config)
            .namespace(fixture.namespace());
        let client = client.own_claims().connect().await.unwrap();
        for fault in [Fault::Freeze, Fault::EtcdLoss, Fault::RollingRestart] {
            // A deposed leader exits, and a kubelet would restart it.
            let exited = fixture.exited_controllers();
            while fixture.controllers().len() - exited < 2 {
                fixture.start_controller();
            }
            let lock = client.request().lock("door").lease(Duration::from_secs(15));
            let lock = lock.acquire().await.unwrap();
            let (grants, bindings) = measure(&fixture, &replicas, fault).await;
            eprintln!(
                "{fault:?}: longest gap between grants {grants:.1?}, between bindings {bindings:.1?}"
            );
            // A restart closes its connections, so neither side waits for a timeout.
            let allowed = if fault == Fault::RollingRestart {
                WATCH_PERIOD
            } else {
                bindings
            };
            assert!(grants <= allowed, "{fault:?}: {grants:?} and {bindings:?}");
            // This fails if the lease was lost.
            lock.release().await.unwrap();
        }
        fixture.finish().await;
    }
}
