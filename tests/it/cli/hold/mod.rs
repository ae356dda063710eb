//! Tests `sluice hold`: acquiring, extending and releasing a hold, `--id`, and cleanup on failure.
//! `expiry.rs` tests when a hold ends, and `faults.rs` lost responses and old CRDs.

mod expiry;
mod faults;

use std::os::unix::process::ExitStatusExt as _;
use std::process::Stdio;

use jiff::{SignedDuration, Timestamp};
use serde_json::json;
use sluice::api::{ClaimPhase, SlotClaim};

use crate::cli::acquire::script;
use crate::cli::run::{send_signal, wait_for_line_in};
use crate::cli::{column, output_json};
use crate::support::tools::Process;
use crate::support::{
    Fixture, Output, TestNamespace, run_async, run_to_exit, three_names, tokens_of,
};

/// Runs `sluice hold`, and checks its exit code and a part of its stderr.
pub(crate) async fn expect(namespace: &TestNamespace, line: &str, code: i32, message: &str) {
    let Output {
        code: found,
        stderr,
        ..
    } = run_async(namespace.sluice_command(&format!("hold {line}"))).await;
    assert!(
        found == Some(code) && stderr.contains(message),
        "hold {line}: {found:?}: {stderr}"
    );
}

/// Returns the stored end time of a hold.
pub(crate) async fn until(namespace: &TestNamespace, name: &str) -> Timestamp {
    namespace.get_claim(name).await.spec.hold_until().unwrap()
}

/// Fails unless the hold ends this many hours from now, give or take the duration of a test.
pub(crate) async fn assert_ends_in_hours(namespace: &TestNamespace, name: &str, hours: i64) {
    let expected = Timestamp::now() + SignedDuration::from_hours(hours);
    let early = expected
        .duration_since(until(namespace, name).await)
        .as_secs();
    assert!((-1..60).contains(&early), "{name} ends {early} s early");
}

/// Starts `sluice hold` for a full limit, and waits until it prints why it is waiting. On a slow
/// server, the claim may not exist yet.
pub(crate) async fn waiter(fixture: &Fixture, line: &str) -> (Process, String) {
    let log = tempfile::NamedTempFile::new().unwrap();
    let mut command = fixture.sluice_command(&format!("hold {line}"));
    let process = Process::start(command.stdout(Stdio::null()).stderr(log.reopen().unwrap()));
    (process, wait_for_line_in(fixture, log.path()).await)
}

fn uid(claim: SlotClaim) -> String {
    claim.metadata.uid.unwrap()
}

#[tokio::test]
async fn hold_outlives_its_command_and_is_extended_and_released() {
    let fixture = Fixture::new("cli-hold").await;
    fixture
        .create_ready_limit_with("staging", three_names())
        .await;
    let printed = fixture.run_sluice("hold staging --for 4h --reason demo");
    let (claim, rest) = printed.split_once(' ').unwrap();
    let name = claim.strip_prefix("claim/").unwrap();
    assert!(name.starts_with("hold-"), "{printed}");
    assert!(
        rest.starts_with("holds staging (amber) until "),
        "{printed}"
    );
    assert_eq!(fixture.get_claim(name).await.spec.holder, "demo");
    assert_ends_in_hours(&fixture, name, 4).await;

    // Concurrent extensions cannot shorten each other.
    let lines = ["1h", "6h", "5h", "2h"].map(|time| format!("{claim} --for {time}"));
    futures::future::join_all(lines.iter().map(|line| expect(&fixture, line, 0, ""))).await;
    assert_ends_in_hours(&fixture, name, 6).await;
    let token = tokens_of(&fixture.get_claim(name).await)[0].1;
    let expected = json!({
        "claim": name, "namespace": fixture.namespace(), "until": until(&fixture, name).await.to_string(),
        "tokens": format!("staging={token}"), "lockTokens": "", "slotNames": {"staging": ["amber"]},
    });
    assert_eq!(
        output_json(&fixture, &format!("hold {claim} --for 1m")),
        expected
    );
    let text = format!(
        r#"eval "$(sluice hold {claim} -n $NS --for 1m --export)"
        echo $SLUICE_CLAIM $SLUICE_TOKENS $SLUICE_SLOT_NAMES_STAGING
        sluice __complete -n $NS hold cl
        sluice release -n $NS --claim "$SLUICE_CLAIM" >&2
        eval "$(sluice hold {claim} -n $NS --for 1m --export)""#
    );
    let Output {
        code,
        stdout,
        stderr,
    } = run_to_exit(&mut script(&fixture, &text));
    assert_eq!(
        stdout,
        format!("{name} staging={token} amber\n{claim}\n:4\n")
    );
    assert_eq!(code, Some(122), "{stderr}");
    fixture.wait_for_holders("staging", []).await;

    let printed = fixture.run_sluice("hold staging=2 --for 24h");
    assert!(printed.contains("staging=2 (birch,cedar)"), "{printed}");
    assert!(!printed.contains(name), "{printed}");
    fixture.finish().await;
}

#[tokio::test]
async fn same_id_resumes_extends_or_queues_again() {
    let fixture = Fixture::with_limit("cli-hold-id", "staging", 1).await;
    fixture.create_granted_pod("first", "staging").await;
    let line = "staging --for 1h --id ci-7";
    let (mut killed, _) = waiter(&fixture, line).await;
    let queued = uid(fixture
        .wait_for_claim_phase("ci-7", ClaimPhase::Pending)
        .await);
    killed.kill();
    expect(&fixture, "claim/ci-7 --for 1h", 123, "is still waiting").await;
    let (mut resumed, _) = waiter(&fixture, line).await;
    fixture.terminate_pod("first").await;
    assert!(resumed.child().wait().unwrap().success());
    assert_eq!(uid(fixture.get_claim("ci-7").await), queued);
    assert_ends_in_hours(&fixture, "ci-7", 1).await;

    let again = format!(
        "{}/staging --for 2h --id ci-7 --reason b",
        fixture.namespace()
    );
    expect(&fixture, &again, 0, "--reason has no effect").await;
    expect(&fixture, "staging=2 --for 3h --id ci-7", 123, "other slots").await;
    let rules = json!([{"apiGroups": ["sluice.dev"], "resources": ["*"], "verbs": ["*"]}]);
    let other = fixture.create_user_with_rules(rules).await;
    let as_other = format!(
        "staging --for 3h --id ci-7 --kubeconfig {}",
        other.display()
    );
    expect(&fixture, &as_other, 123, "already exists and belongs to").await;
    fixture.wait_for_claim_granted("ci-7").await;
    assert_ends_in_hours(&fixture, "ci-7", 2).await;

    fixture.run_sluice("release staging --holder claim/ci-7 --force --reason test");
    fixture
        .wait_for_claim_phase("ci-7", ClaimPhase::Revoked)
        .await;
    expect(&fixture, "claim/ci-7 --for 1h", 122, "has ended").await;
    fixture.wait_for_holders("staging", []).await;
    expect(&fixture, line, 0, "").await;
    assert_ne!(uid(fixture.wait_for_claim_granted("ci-7").await), queued);
    fixture.finish().await;
}

#[tokio::test]
async fn retry_keeps_waiting_if_the_earlier_command_is_cancelled() {
    let fixture = Fixture::with_limit("cli-hold-retry", "staging", 1).await;
    fixture.create_granted_pod("first", "staging").await;
    let line = "staging --for 1h --id ci-7";
    let (mut cancelled, _) = waiter(&fixture, line).await;
    fixture
        .wait_for_claim_phase("ci-7", ClaimPhase::Pending)
        .await;
    let (mut retry, _) = waiter(&fixture, line).await;
    // The retry misses the release, and finds the claim deleted.
    send_signal("-STOP", retry.child().id());
    send_signal("-TERM", cancelled.child().id());
    cancelled.child().wait().unwrap();
    let is_deleted = async || fixture.list_claims().await.is_empty();
    fixture.wait_for("the claim's deletion", is_deleted).await;
    send_signal("-CONT", retry.child().id());
    fixture
        .wait_for_claim_phase("ci-7", ClaimPhase::Pending)
        .await;
    fixture.terminate_pod("first").await;
    assert!(retry.child().wait().unwrap().success());
    assert_ends_in_hours(&fixture, "ci-7", 1).await;
    fixture.finish().await;
}

#[tokio::test]
async fn denied_release_refers_to_an_administrator() {
    let fixture = Fixture::with_limit("cli-hold-operator", "staging", 1).await;
    fixture.run_sluice("hold staging --for 1h --id demo");
    let rules =
        json!([{"apiGroups": ["sluice.dev"], "resources": ["*"], "verbs": ["get", "list"]}]);
    let other = fixture.create_user_with_rules(rules).await;
    let line = format!("release claim/demo --kubeconfig {}", other.display());
    let error = fixture.assert_sluice_fails(&line);
    assert!(error.contains("the sluice-admin role can force"), "{error}");
    fixture.run_sluice("release staging --holder claim/demo --force --reason test");
    fixture.wait_for_holders("staging", []).await;
    fixture.finish().await;
}

#[tokio::test]
async fn holders_of_a_family_are_listed_with_their_workers() {
    let fixture = Fixture::new("cli-hold-family").await;
    fixture.create_family("gpu", 2).await;
    for worker in ["w1", "w2"] {
        fixture.run_sluice(&format!(
            "hold gpu --worker {worker} --for 1h --id on-{worker}"
        ));
    }
    let holders = output_json(&fixture, "holders gpu");
    assert_eq!(column(&holders, "name"), ["on-w1", "on-w2"]);
    assert_eq!(column(&holders, "worker"), ["w1", "w2"]);
    let paused = fixture.run_sluice("pause gpu:w1");
    assert!(paused.contains("(1 held)"), "{paused}");
    fixture.finish().await;
}

#[tokio::test]
async fn hold_survives_changes_to_its_limit() {
    let fixture = Fixture::with_limit("cli-hold-limit", "staging", 1).await;
    fixture.run_sluice("hold staging --for 1h --id demo");
    for (hours, change) in [(2, "pause staging"), (3, "set slots staging 0")] {
        fixture.run_sluice(change);
        fixture.run_sluice(&format!("hold claim/demo --for {hours}h"));
        assert_ends_in_hours(&fixture, "demo", hours).await;
        fixture.wait_for_holders("staging", ["demo"]).await;
    }
    fixture.delete_limit("staging").await;
    fixture.create_ready_limit("staging", 1).await;
    fixture.wait_for_holders("staging", ["demo"]).await;
    fixture.run_sluice("hold claim/demo --for 4h");
    assert_ends_in_hours(&fixture, "demo", 4).await;
    expect(&fixture, "staging --for 1h --timeout 0", 124, "demo").await;
    fixture.finish().await;
}

#[tokio::test]
async fn ungranted_hold_leaves_no_claim() {
    let fixture = Fixture::new("cli-hold-refused").await;
    fixture.create_ready_lock("schema").await;
    fixture.create_family("build", 1).await;
    fixture
        .create_ready_limit_with("staging", three_names())
        .await;
    let capped = json!({"slots": 2, "leaseDurationSeconds": 600});
    fixture.create_ready_limit_with("capped", capped).await;
    fixture.claim("process").slots("capped", 1).create().await;
    for (line, code, message) in [
        ("lock/schema:shared --for 1h --id a --reason audit", 0, ""),
        ("lock/schema --shared --for 1h --id b", 0, ""),
        ("lock/schema --for 1h --timeout 0", 124, "is not free"),
        ("lock/schema --for 1h --timeout 1s", 124, "audit"),
        ("schema --for 1h", 123, "use lock/schema"),
        ("nowhere --for 1h", 123, "does not exist"),
        ("staging:birch --for 1h", 123, "birch is a slot name of"),
        ("build --for 1h", 123, "add --worker NAME"),
        ("build --for 1h --worker east --id c", 0, ""),
        ("capped=3 --for 1m", 123, "ExceedsLimit"),
        ("capped --for 11m", 123, "at most 600 s"),
        ("capped --for 10m --id d", 0, ""),
        ("claim/d --for 11m", 123, "at most 600 s"),
        ("claim/process --for 1m", 123, "is not a hold"),
        ("claim/nowhere --for 1m", 122, "does not exist"),
    ] {
        expect(&fixture, line, code, message).await;
    }
    let quiet_stderr = fixture.assert_sluice_fails("hold lock/schema --for 1h --timeout 0 -q");
    assert_eq!(quiet_stderr, "");

    let (mut process, progress) = waiter(&fixture, "lock/schema --for 1h").await;
    assert!(progress.contains("waiting for lock/schema"), "{progress}");
    assert!(
        progress.contains("audit") && progress.contains("until"),
        "{progress}"
    );
    send_signal("-TERM", process.child().id());
    assert_eq!(process.child().wait().unwrap().signal(), Some(15));
    let mut live = fixture.list_claims().await;
    live.retain(|it| !it.spec.release && !crate::support::phase_of(it).is_final());
    let live: Vec<String> = live.into_iter().filter_map(|it| it.metadata.name).collect();
    assert_eq!(live, ["a", "b", "c", "d", "process"]);
    fixture.finish().await;
}

mod timed {
    use super::*;
    use crate::support::machine;

    #[tokio::test]
    async fn hold_until_a_time_ends_and_waits_no_longer_than_that() {
        let _machine = machine::share().await;
        let fixture = Fixture::new("cli-hold-until").await;
        fixture.create_ready_lock("schema").await;
        let after =
            |seconds| Timestamp::from_second(Timestamp::now().as_second() + seconds).unwrap();
        let end = after(600);
        expect(
            &fixture,
            &format!("--lock schema --until {end} --id a"),
            0,
            "",
        )
        .await;
        assert_eq!(until(&fixture, "a").await, end);
        let line = format!("--lock schema --until {}", after(8));
        expect(&fixture, &line, 124, "was not granted").await;
        let completed =
            run_to_exit(&mut script(&fixture, "sluice __complete lock -n $NS sch")).stdout;
        assert_eq!(completed, "schema\n:4\n");

        fixture.run_sluice("create lock/production --mode Disabled");
        expect(&fixture, "lock/production --for 1m", 0, "is Disabled").await;
        fixture.finish().await;
    }
}
