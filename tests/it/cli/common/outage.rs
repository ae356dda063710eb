//! Tests commands whose API server or controller is unavailable: `--on-loss`, `--grace`,
//! `--if-unavailable`, and releases. `tests/sdk-sim` tests the SDK's timing.

use std::process::Command;
use std::time::Duration;

use serde_json::json;

use crate::cli::acquire::lost::lose;
use crate::cli::output_json;
use crate::cli::run::{Running, UNTIL_GO};
use crate::support::{Fixture, Link, Output, Proxy, run_to_exit};

fn through(proxy: &Proxy, fixture: &Fixture, line: &str) -> Command {
    let mut command = fixture.sluice_command(line);
    command.env("KUBECONFIG", proxy.kubeconfig(fixture));
    command
}

async fn start(proxy: &Proxy, fixture: &Fixture, line: &str, script: &str) -> Running {
    let script = format!("echo > started; {script}");
    let running = Running::spawn(through(proxy, fixture, line), &script);
    running.wait_for_line(fixture, "started").await;
    running
}

#[tokio::test]
async fn command_continues_and_is_counted_again() {
    let fixture = Fixture::with_limit("cli-continue", "gpu", 1).await;
    let proxy = Proxy::to_server(&fixture);
    let line = "run --slots gpu --lease 15s --on-loss continue";
    let running = start(&proxy, &fixture, line, UNTIL_GO).await;
    let holder = &output_json(&fixture, "holders gpu")["items"][0];
    assert!(holder["renewed"].as_str().unwrap() < holder["expires"].as_str().unwrap());
    proxy.set(Link::Reset);
    fixture.create_granted_pod("other", "gpu").await;
    proxy.set(Link::Healthy);
    fixture.wait_for_queue_length("gpu", 1).await;
    fixture.terminate_pod("other").await;
    running.wait_for_stderr(&fixture, "held again").await;
    // A forced release still stops the command.
    lose(&fixture).await;
    let (status, _, stderr) = running.wait();
    assert_eq!(status.code(), Some(122), "{stderr}");
    for transition in [
        "the lease has expired",
        "the claim has expired",
        "held again",
    ] {
        assert_eq!(stderr.matches(transition).count(), 1, "{stderr}");
    }
    fixture.finish().await;
}

#[tokio::test]
async fn options_that_cannot_work_are_rejected() {
    let fixture = Fixture::with_limit("cli-outage-usage", "gpu", 1).await;
    fixture
        .create_ready_limit_with("env", json!({"slots": 1, "slotNames": ["amber"]}))
        .await;
    for (line, cause) in [
        ("run --slots env --on-loss continue", "has slot names"),
        ("run --slots gpu --lease 20s --grace 11s", "maximum of 10 s"),
    ] {
        let Output {
            code,
            stdout: out,
            stderr,
        } = run_to_exit(fixture.sluice_command(line).args(["--", "echo", "ran"]));
        assert!(
            code != Some(0) && out.is_empty() && stderr.contains(cause),
            "{stderr}"
        );
    }
    fixture.wait_for_holders("env", []).await;
    fixture.wait_for_holders("gpu", []).await;
    fixture.finish().await;
}

#[tokio::test]
async fn grace_period_lets_a_command_checkpoint_within_the_lock_delay() {
    let fixture = Fixture::new("cli-grace").await;
    fixture
        .create_ready_limit_with("gpu", json!({"slots": 1, "lockDelaySeconds": 10}))
        .await;
    let proxy = Proxy::to_server(&fixture);
    // Without the option, SIGKILL follows after one second.
    let script = "trap 'sleep 6; echo saved; exit' TERM; while :; do sleep 0.1; done";
    let line = "run --slots gpu --lease 15s --grace 10s";
    let running = start(&proxy, &fixture, line, script).await;
    proxy.set(Link::Reset);
    running
        .wait_for_stderr(&fixture, "the command was stopped")
        .await;
    let (status, out, stderr) = running.wait();
    assert_eq!((status.code(), &*out), (Some(122), "saved\n"), "{stderr}");
    fixture.finish().await;
}

#[tokio::test]
async fn command_proceeds_only_in_an_outage() {
    let fixture = Fixture::with_limit("cli-proceed", "gpu", 1).await;
    let proxy = Proxy::to_server(&fixture);
    let line = "run --slots gpu --if-unavailable proceed";
    let proceeds = |cause: &str| {
        let Output {
            code,
            stdout: out,
            stderr,
        } = run_to_exit(through(&proxy, &fixture, line).args([
            "--",
            "printenv",
            "SLUICE_BYPASSED",
        ]));
        assert_eq!((code, &*out), (Some(0), "1\n"), "{stderr}");
        assert_eq!(
            stderr.matches("proceeding without slots").count(),
            1,
            "{stderr}"
        );
        assert!(
            stderr.contains(cause) && !stderr.contains("permission"),
            "{stderr}"
        );
    };
    proxy.set(Link::Reset);
    proceeds("the API server is not responding");
    proxy.set(Link::Healthy);
    fixture.kill_controllers();
    // On a busy machine, the API server may be the first to miss the deadline.
    proceeds("responding");
    fixture.start_controller();
    fixture.create_granted_pod("next", "gpu").await;
    fixture.finish().await;
}

#[tokio::test]
async fn waiting_command_blames_the_outage_and_survives_an_expired_grant() {
    let fixture = Fixture::with_limit("cli-requeue", "gpu", 1).await;
    fixture.create_granted_pod("first", "gpu").await;
    let proxy = Proxy::to_server(&fixture);
    let waiter = Running::spawn(
        through(&proxy, &fixture, "run --slots gpu --lease 15s"),
        "echo ran",
    );
    fixture.wait_for_queue_length("gpu", 1).await;
    proxy.set(Link::Reset);
    waiter
        .wait_for_stderr(&fixture, "the API server is not responding")
        .await;
    fixture.terminate_pod("first").await;
    let is_revoked = async || fixture.run_kubectl("get slotclaims").contains("Revoked");
    fixture
        .wait_at_most(Duration::from_secs(60), "the grant to expire", is_revoked)
        .await;
    proxy.set(Link::Healthy);
    let (status, out, stderr) = waiter.wait();
    assert_eq!((status.code(), &*out), (Some(0), "ran\n"), "{stderr}");
    assert!(!stderr.contains("permission"), "{stderr}");
    fixture.finish().await;
}

#[tokio::test]
async fn release_is_retried_and_reports_slots_that_stay_held() {
    let fixture = Fixture::with_limit("cli-release-retry", "gpu", 1).await;
    fixture.run_sluice("hold gpu --for 1h --id demo");
    let proxy = Proxy::to_server(&fixture);
    proxy.set(Link::Reset);
    let release = |wait| {
        through(
            &proxy,
            &fixture,
            &format!("release claim/demo --wait-seconds {wait}"),
        )
    };
    let Output { code, stderr, .. } = run_to_exit(&mut release("1s"));
    assert!(
        code == Some(1) && stderr.contains("the slots are still held"),
        "{stderr}"
    );
    let stderr = tempfile::NamedTempFile::new().unwrap();
    let mut releasing = release("1m")
        .stderr(stderr.reopen().unwrap())
        .spawn()
        .unwrap();
    let retries = async || {
        std::fs::read_to_string(stderr.path())
            .unwrap()
            .contains("retrying")
    };
    fixture.wait_for("the first attempt to fail", retries).await;
    proxy.set(Link::Healthy);
    assert!(releasing.wait().unwrap().success());
    fixture.wait_for_holders("gpu", []).await;
    fixture.finish().await;
}

async fn wait_for_expiries(fixture: &Fixture, count: usize) {
    let have_expired = async || {
        fixture
            .run_kubectl("get slotclaims")
            .matches("Revoked")
            .count()
            == count
    };
    fixture
        .wait_at_most(
            Duration::from_secs(90),
            "the claims to expire",
            have_expired,
        )
        .await;
}

#[tokio::test]
async fn expired_grant_is_requeued_unless_it_may_be_superseded() {
    let fixture = Fixture::with_limit("cli-requeue-all", "gpu", 3).await;
    fixture.create_granted_pod("first", "gpu=3").await;
    let proxy = Proxy::to_server(&fixture);
    let commands = [
        ("hold gpu --for 1m --id plain", 0),
        ("hold gpu --for 1m --only-latest a", 125),
        (
            "run --slots gpu --lease 15s --only-latest b --if-unavailable proceed -- true",
            125,
        ),
    ];
    let commands = commands.map(|(line, code)| {
        let mut command = through(&proxy, &fixture, line);
        (
            tokio::task::spawn_blocking(move || run_to_exit(&mut command)),
            code,
        )
    });
    fixture.wait_for_queue_length("gpu", 3).await;
    proxy.set(Link::Reset);
    fixture.terminate_pod("first").await;
    wait_for_expiries(&fixture, 3).await;
    proxy.set(Link::Healthy);
    for (command, expected) in commands {
        let Output { code, stderr, .. } = command.await.unwrap();
        assert_eq!(code, Some(expected), "{stderr}");
    }
    fixture.run_sluice("release claim/plain");
    fixture.finish().await;
}

#[tokio::test]
async fn joined_hold_that_gives_up_leaves_the_claim_to_its_creator() {
    let fixture = Fixture::with_limit("cli-joined", "gpu", 1).await;
    fixture.create_granted_pod("first", "gpu").await;
    let mut creator = fixture.sluice_command("hold gpu --for 1m --id ci");
    let creator = tokio::task::spawn_blocking(move || run_to_exit(&mut creator));
    fixture.wait_for_queue_length("gpu", 1).await;
    fixture.assert_sluice_fails("hold gpu --for 1m --id ci --timeout 2s");
    fixture.terminate_pod("first").await;
    let Output { code, stderr, .. } = creator.await.unwrap();
    assert_eq!(code, Some(0), "{stderr}");
    fixture.run_sluice("release claim/ci");
    fixture.finish().await;
}

#[tokio::test]
async fn untrusted_certificate_is_no_outage() {
    let fixture = Fixture::with_limit("cli-certificate", "gpu", 1).await;
    let text = std::fs::read_to_string(fixture.plane().kubeconfig()).unwrap();
    let mut config: serde_json::Value = serde_yaml::from_str(&text).unwrap();
    config["clusters"][0]["cluster"]["tls-server-name"] = "other.example".into();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, config.to_string()).unwrap();
    let mut command =
        fixture.sluice_command("run --slots gpu --if-unavailable proceed -- echo ran");
    let Output {
        code,
        stdout: out,
        stderr,
    } = run_to_exit(command.env("KUBECONFIG", file.path()));
    assert!(
        code == Some(123) && out.is_empty() && stderr.contains("certificate"),
        "{stderr}"
    );
    fixture.finish().await;
}

#[tokio::test]
async fn command_that_proceeded_is_not_counted_after_the_outage() {
    let fixture = Fixture::with_limit("cli-uncounted", "gpu", 1).await;
    let proxy = Proxy::to_server(&fixture);
    fixture.kill_controllers();
    let line = "run --slots gpu --if-unavailable proceed";
    let running = start(&proxy, &fixture, line, UNTIL_GO).await;

    fixture.start_controller();
    fixture.create_granted_pod("next", "gpu").await;
    // The client deletes its probe once it has observed the recovery.
    fixture
        .wait_for("no claims", async || fixture.list_claims().await.is_empty())
        .await;
    fixture.wait_for_held_and_waiting("gpu", 1, 0).await;
    let (status, _, stderr) = running.unblock_and_wait();
    assert!(status.success(), "{stderr}");
    fixture.finish().await;
}
