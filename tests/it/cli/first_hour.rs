//! Tests the commands that a new user runs first. Their output must give the real cause, use
//! consistent names, and suggest fixes that work in a shell.

use serde_json::json;

use super::run::{Running, run};
use super::{holder_of, json as shown};
use crate::support::Fixture;
use crate::support::tools::run_to_exit;

/// The reason and the message that `sluice why` gives.
fn why(fixture: &Fixture, subject: &str) -> (String, String) {
    let answer = shown(fixture, &format!("why {subject}"));
    let text = |field: &str| answer[field].as_str().unwrap().to_owned();
    (text("reason"), text("message"))
}

async fn why_becomes(fixture: &Fixture, subject: &str, reason: &str) -> String {
    fixture
        .eventually(&format!("{subject}: {reason}"), async || {
            why(fixture, subject).0 == reason
        })
        .await;
    why(fixture, subject).1
}

/// No controller runs, as after an installation whose image cannot be pulled.
#[tokio::test]
async fn without_a_controller_every_command_says_so() {
    let fixture = Fixture::builder("cli-alone").controllers(0).start().await;
    fixture.sluice("create gpu --slots 1");
    fixture.sluice("create lock/deploy");
    fixture.pod("first").slots("gpu").create().await;
    let begun = std::time::Instant::now();
    let (code, out, said) = run(&fixture, "lock deploy --timeout 4s", "echo ran");
    assert_eq!((code, out.as_str()), (Some(124), ""), "{said}");
    assert!(said.contains("no controller is responding"), "{said}");
    let message = why_becomes(&fixture, "first", "NoController").await;
    assert!(message.contains("`sluice check`"), "{message}");
    assert!(begun.elapsed().as_secs() >= 9, "it was said too early");
}

#[tokio::test]
async fn a_command_waits_or_is_refused_for_the_true_reason() {
    let fixture = Fixture::builder("cli-reason").namespaces(2).start().await;
    let (own, other) = (fixture.nth_namespace(0), fixture.nth_namespace(1));
    own.limit("gpu", 1).await;
    own.sluice("pause gpu");
    let (code, _, said) = run(&fixture, "run --slots gpu --timeout 3s", "true");
    assert_eq!(code, Some(124), "{said}");
    assert!(said.contains("limit gpu is paused"), "{said}");
    assert!(!said.contains("slots are held"), "{said}");

    // A limit that does not serve this namespace: waiting would not help.
    other.limit("matlab", 2).await;
    let matlab = format!("{}/matlab", other.namespace());
    let (code, _, said) = run(&fixture, &format!("run --slots {matlab}"), "true");
    assert_eq!(code, Some(123), "{said}");
    assert!(said.contains("does not serve this namespace"), "{said}");

    // A second limit of that name would have a count of its own.
    let open = json!({"slots": 1, "allowedNamespaces": {"from": "All"}});
    other.limit_with("arnold", open).await;
    let hint = format!("use {}/arnold to refer to it", other.namespace());
    let (code, _, said) = run(&fixture, "run --slots arnold", "true");
    assert_eq!(code, Some(123), "{said}");
    assert!(said.contains(&hint), "{said}");
    own.pod("render").slots("arnold").create().await;
    let message = own.event("render", "LimitNotFound").await;
    let hint = format!("write {}/arnold to use it", other.namespace());
    assert!(message.contains(&hint), "{message}");
    assert_eq!(why(&fixture, "render").1, message);
    own.delete("render").await;

    own.sluice("create api --slots 2 --decay 1/1h");
    own.fenced("api").await;
    own.sluice("rate-limit api --slots 2");
    let late = own.sluice_fails("rate-limit api --timeout 3s");
    assert!(
        late.contains("2 of 2 slots are used and refilling"),
        "{late}"
    );
    fixture.finish().await;
}

/// Refusals speak of flags and commands, and say everything once.
#[tokio::test]
async fn refusals_name_the_flag_or_command_that_helps() {
    let fixture = Fixture::new("cli-shell").await;
    fixture.lock("deploy").await;
    fixture.family("build", 1).await;
    let is_lock = "but a lock with that name does; use --lock deploy";
    for (request, code, expected) in [
        ("--slots gpx", 123, "`sluice create gpx --slots N"),
        ("--slots gpx", 123, "--if-missing ignore"),
        ("--slots deploy", 123, is_lock),
        ("--slots build", 123, "add --worker NAME"),
        ("--slots build --timeout 10", 2, "needs a unit, as in 10s"),
    ] {
        let (ended, out, said) = run(&fixture, &format!("run {request}"), "echo ran");
        assert_eq!((ended, out.as_str()), (Some(code), ""), "{request}: {said}");
        assert!(said.contains(expected), "{request}: {said}");
        let once = |line: &str| line.matches("does not exist").count() <= 1;
        assert!(said.lines().all(once), "{said}");
        assert!(!said.contains("sluice.dev/"), "{said}");
    }
    let told = fixture.sluice_fails("delete gpu");
    assert!(
        told.contains("`kubectl delete concurrencylimits.sluice.dev gpu"),
        "{told}"
    );
    assert!(fixture.sluice("list").contains("build"));

    let stranger = fixture.plane().kubeconfig_as("stranger", &[]).unwrap();
    let line = format!("run --slots build:w1 -n {} -- true", fixture.namespace());
    let mut command = fixture.sluice_command(&line);
    let (_, _, told) = run_to_exit(command.env("KUBECONFIG", stranger));
    assert!(told.contains("sluice-claimer role"), "{told}");
    fixture.finish().await;
}

/// `lock/deploy` and `climit/gpu`, as commands print them, are accepted wherever a lock or limit is named.
#[tokio::test]
async fn commands_accept_the_names_that_they_print() {
    let fixture = Fixture::with_limit("cli-names", "gpu", 1).await;
    fixture.lock("deploy").await;
    let pod = fixture.pod("a").slots("climit/gpu").locks("lock/deploy");
    pod.create().await;
    fixture.granted("a").await;
    fixture.lock_holders("deploy", ["a"]).await;
    fixture.end("a").await;
    let request = "run --slots climit/gpu --lock lock/deploy";
    let (code, out, said) = run(&fixture, request, "echo $SLUICE_TOKENS $SLUICE_LOCK_TOKENS");
    assert_eq!(code, Some(0), "{said}");
    assert!(out.starts_with("gpu=") && out.contains(" deploy="), "{out}");

    // Only families have workers, so `--worker` does not apply to `gpu`.
    fixture.family("build", 1).await;
    let request = "run --slots gpu,build --worker w1";
    let (code, out, said) = run(&fixture, request, "echo $SLUICE_TOKENS");
    assert_eq!(code, Some(0), "{said}");
    let is_named = |key: &str| out.trim().split(',').any(|it| it.starts_with(key));
    assert!(is_named("gpu=") && is_named("build:w1="), "{out}");

    let said = fixture.sluice("quarantine gpu");
    assert!(said.starts_with("1 object quarantined"), "{said}");
    fixture.sluice("quarantine gpu --end");

    // `release` takes the names that `holders` prints.
    let running = Running::start(&fixture, "run --slots gpu", "echo > held; sleep 600");
    running.wrote(&fixture, "held").await;
    let claim = holder_of(&fixture, "gpu");
    let name = claim.trim_start_matches("claim/");
    let told = fixture.sluice_fails(&format!("release {name}"));
    assert!(
        told.contains(&format!("`sluice release {claim}`")),
        "{told}"
    );
    fixture.sluice(&format!("release {claim}"));
    let (status, _, said) = running.end();
    assert_eq!(status.code(), Some(122), "{said}");

    fixture.pod("typo").slots("gpu:2").create().await;
    let note = fixture.event("typo", "LimitNotFound").await;
    assert!(note.contains("for 2 slots of gpu write gpu=2"), "{note}");
    fixture.delete("typo").await;
    fixture.finish().await;
}

/// Users know the name of their Job or Deployment, not the names of its pods.
#[tokio::test]
async fn why_accepts_the_name_of_a_job_or_deployment() {
    let fixture = Fixture::with_limit("cli-workload", "gpu", 1).await;
    fixture.job("render", 3, fixture.pod("").slots("gpu")).await;
    fixture.waiting("gpu", 2).await;
    let (reason, _) = why(&fixture, "job/render");
    assert_eq!(reason, "WaitingForSlots");
    let notes = shown(&fixture, "why job/render")["notes"].to_string();
    assert!(notes.contains("2 of 3 pods waiting"), "{notes}");
    let told = fixture.sluice_fails("why job/nothing");
    assert!(told.contains("Job nothing does not exist"), "{told}");
    fixture.kubectl("delete job render");
    fixture.holders("gpu", []).await;

    let pod = fixture.pod("").slots("gpu");
    fixture.deployment("web", 1, pod).await;
    fixture
        .eventually("a holder", async || {
            !fixture.limit_now("gpu").await.holders().is_empty()
        })
        .await;
    fixture.kubectl("set env deployment/web VERSION=2");
    fixture.waiting("gpu", 1).await;
    let (_, message) = why(&fixture, "deploy/web");
    assert!(
        message.contains("pods of the same Deployment web"),
        "{message}"
    );
    assert!(message.contains("maxSurge to 0"), "{message}");
    fixture.kubectl("delete deployment web");
    fixture.holders("gpu", []).await;
    fixture.finish().await;
}

/// A CronJob has a name, and its Jobs have numbers. A Deployment is known by its name alone.
#[tokio::test]
async fn pods_are_found_by_what_people_call_them() {
    let fixture = Fixture::with_limit("cli-names", "gpu", 1).await;
    fixture.holder("first", "gpu").await;
    let template = fixture.pod("report").slots("gpu").template();
    fixture
        .apply_json(json!({
            "apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "report"},
            "spec": {
                "schedule": "0 0 1 1 *", "suspend": true,
                "jobTemplate": {"spec": {"template": template}},
            },
        }))
        .await;
    let said = fixture.sluice_fails("why cronjob/report");
    assert!(said.contains("CronJob report has no Jobs"), "{said}");
    fixture.kubectl("create job report-2931 --from=cronjob/report");
    fixture.waiting("gpu", 1).await;
    let answer = shown(&fixture, "why cronjob/report");
    assert_eq!(answer["reason"], "WaitingForSlots", "{answer}");
    let notes = answer["notes"].to_string();
    assert!(notes.contains("its latest run, Job report-2931"), "{notes}");

    let pod = fixture.pod("web").slots("gpu");
    fixture.deployment("web", 1, pod).await;
    fixture.waiting("gpu", 2).await;
    let said = fixture.sluice_fails("why web");
    assert!(said.contains("`sluice why deploy/web"), "{said}");
    let said = fixture.sluice_fails("set slots gpu +5");
    assert!(said.contains("without a sign"), "{said}");
}
