//! Tests the commands that a new user runs first. Their output must give the real cause, use
//! consistent names, and suggest fixes that work in a shell.

use serde_json::json;

use crate::cli::run::{Running, run};
use crate::cli::{holder_of, output_json};
use crate::support::{Fixture, Output, run_to_exit};

/// Returns the reason and message that `sluice why` reports.
fn why(fixture: &Fixture, subject: &str) -> (String, String) {
    let explanation = output_json(fixture, &format!("why {subject}"));
    let text = |field: &str| explanation[field].as_str().unwrap().to_owned();
    (text("reason"), text("message"))
}

async fn why_becomes(fixture: &Fixture, subject: &str, reason: &str) -> String {
    fixture
        .wait_for(&format!("{subject}: {reason}"), async || {
            why(fixture, subject).0 == reason
        })
        .await;
    why(fixture, subject).1
}

/// No controller runs, as after an installation whose image cannot be pulled.
#[tokio::test]
async fn commands_report_a_missing_controller() {
    let fixture = Fixture::builder("cli-alone").controllers(0).start().await;
    fixture.run_sluice("create gpu --slots 1");
    fixture.run_sluice("create lock/deploy");
    fixture.pod("first").slots("gpu").create().await;
    let started = std::time::Instant::now();
    let Output {
        code,
        stdout: out,
        stderr,
    } = run(&fixture, "lock deploy --timeout 4s", "echo ran");
    assert_eq!((code, out.as_str()), (Some(125), ""), "{stderr}");
    assert!(stderr.contains("no controller is responding"), "{stderr}");
    let message = why_becomes(&fixture, "first", "NoController").await;
    assert!(message.contains("`sluice check`"), "{message}");
    assert!(
        started.elapsed().as_secs() >= 9,
        "NoController was reported too early"
    );
}

/// Errors refer to flags and commands, and do not repeat themselves.
#[tokio::test]
async fn errors_suggest_a_flag_or_command() {
    let fixture = Fixture::new("cli-shell").await;
    fixture.create_ready_lock("deploy").await;
    fixture.create_family("build", 1).await;
    let is_lock = "but a lock with that name does; use --lock deploy";
    for (request, code, expected) in [
        ("--slots gpx", 123, "`sluice create gpx --slots N"),
        ("--slots gpx", 123, "--if-missing ignore"),
        ("--slots deploy", 123, is_lock),
        ("--slots build", 123, "add --worker NAME"),
    ] {
        let Output {
            code: actual,
            stdout: out,
            stderr,
        } = run(&fixture, &format!("run {request}"), "echo ran");
        assert_eq!(
            (actual, out.as_str()),
            (Some(code), ""),
            "{request}: {stderr}"
        );
        assert!(stderr.contains(expected), "{request}: {stderr}");
        let once = |line: &str| line.matches("does not exist").count() <= 1;
        assert!(stderr.lines().all(once), "{stderr}");
        assert!(!stderr.contains("sluice.dev/"), "{stderr}");
    }
    assert!(fixture.run_sluice("list").contains("build"));

    let stranger = fixture.plane().kubeconfig_as("stranger", &[]).unwrap();
    let line = format!("run --slots build:w1 -n {} -- true", fixture.namespace());
    let mut command = fixture.bare_sluice_command(&line);
    let Output { stderr, .. } = run_to_exit(command.env("KUBECONFIG", stranger));
    assert!(stderr.contains("sluice-claimer role"), "{stderr}");
    fixture.finish().await;
}

/// `lock/deploy` and `climit/gpu`, as commands print them, are accepted wherever a lock or limit is named.
#[tokio::test]
async fn commands_accept_the_names_that_they_print() {
    let fixture = Fixture::with_limit("cli-names", "gpu", 1).await;
    fixture.create_ready_lock("deploy").await;
    let pod = fixture.pod("a").slots("climit/gpu").locks("lock/deploy");
    pod.create().await;
    fixture.wait_for_granted("a").await;
    fixture.wait_for_lock_holders("deploy", ["a"]).await;
    fixture.terminate_pod("a").await;
    let request = "run --slots climit/gpu --lock lock/deploy";
    let Output {
        code,
        stdout: out,
        stderr,
    } = run(&fixture, request, "echo $SLUICE_TOKENS $SLUICE_LOCK_TOKENS");
    assert_eq!(code, Some(0), "{stderr}");
    assert!(out.starts_with("gpu=") && out.contains(" deploy="), "{out}");

    // Only families have workers, so `--worker` does not apply to `gpu`.
    fixture.create_family("build", 1).await;
    let request = "run --slots gpu,build --worker w1";
    let Output {
        code,
        stdout: out,
        stderr,
    } = run(&fixture, request, "echo $SLUICE_TOKENS");
    assert_eq!(code, Some(0), "{stderr}");
    let is_named = |key: &str| out.trim().split(',').any(|it| it.starts_with(key));
    assert!(is_named("gpu=") && is_named("build:w1="), "{out}");

    let stdout = fixture.run_sluice("quarantine gpu");
    assert!(stdout.starts_with("1 object quarantined"), "{stdout}");
    fixture.run_sluice("quarantine gpu --end");

    // `release` takes the names that `holders` prints.
    let running = Running::start(&fixture, "run --slots gpu", "echo > held; sleep 600");
    running.wait_for_line(&fixture, "held").await;
    let claim = holder_of(&fixture, "gpu");
    let name = claim.trim_start_matches("claim/");
    let stderr = fixture.assert_sluice_fails(&format!("release {name}"));
    assert!(
        stderr.contains(&format!(
            "`sluice release {claim} -n {}`",
            fixture.namespace()
        )),
        "{stderr}"
    );
    fixture.run_sluice(&format!("release {claim}"));
    let (status, _, stderr) = running.wait();
    assert_eq!(status.code(), Some(122), "{stderr}");

    fixture.pod("typo").slots("gpu:2").create().await;
    let note = fixture.wait_for_event("typo", "LimitNotFound").await;
    assert!(note.contains("for 2 slots of gpu write gpu=2"), "{note}");
    fixture.delete_pod("typo").await;
    fixture.finish().await;
}

/// Users know the name of their Job or Deployment, not the names of its pods.
#[tokio::test]
async fn why_accepts_the_name_of_a_job_or_deployment() {
    let fixture = Fixture::with_limit("cli-workload", "gpu", 1).await;
    fixture
        .create_job("render", 3, fixture.pod("").slots("gpu"))
        .await;
    fixture.wait_for_queue_length("gpu", 2).await;
    let (reason, _) = why(&fixture, "job/render");
    assert_eq!(reason, "WaitingForSlots");
    let notes = output_json(&fixture, "why job/render")["notes"].to_string();
    assert!(notes.contains("2 of 3 pods waiting"), "{notes}");
    let stderr = fixture.assert_sluice_fails("why job/nothing");
    assert!(stderr.contains("Job nothing does not exist"), "{stderr}");
    fixture.run_kubectl("delete job render");
    fixture.wait_for_holders("gpu", []).await;

    let pod = fixture.pod("").slots("gpu");
    fixture.create_deployment("web", 1, pod).await;
    fixture
        .wait_for("a holder", async || {
            !fixture.get_limit("gpu").await.holders().is_empty()
        })
        .await;
    fixture.run_kubectl("set env deployment/web VERSION=2");
    fixture.wait_for_queue_length("gpu", 1).await;
    let (_, message) = why(&fixture, "deploy/web");
    assert!(
        message.contains("/web is deadlocked") && message.contains("1 pod of Deployment web"),
        "{message}"
    );
    assert!(
        message.contains("because maxUnavailable lets no further pod stop"),
        "{message}"
    );
    fixture.run_kubectl("delete deployment web");
    fixture.wait_for_holders("gpu", []).await;
    fixture.finish().await;
}

/// Users know a CronJob by name, but its Jobs have numeric suffixes. A bare Deployment name is recognised too.
#[tokio::test]
async fn why_resolves_cronjob_and_deployment_names() {
    let fixture = Fixture::with_limit("cli-names", "gpu", 1).await;
    fixture.create_granted_pod("first", "gpu").await;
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
    let before = fixture.run_sluice("why cronjob/report");
    assert!(before.contains("/report has no Jobs\n"), "{before}");
    fixture.run_kubectl("create job report-2931 --from=cronjob/report");
    fixture.wait_for_queue_length("gpu", 1).await;
    let explanation = output_json(&fixture, "why cronjob/report");
    assert_eq!(explanation["reason"], "WaitingForSlots", "{explanation}");
    let notes = explanation["notes"].to_string();
    assert!(notes.contains("its latest run, Job report-2931"), "{notes}");

    let pod = fixture.pod("web").slots("gpu");
    fixture.create_deployment("web", 1, pod).await;
    fixture.wait_for_queue_length("gpu", 2).await;
    let stderr = fixture.assert_sluice_fails("why web");
    assert!(stderr.contains("`sluice why deploy/web"), "{stderr}");
}

#[tokio::test]
async fn wait_and_denial_messages_give_the_cause() {
    let fixture = Fixture::builder("cli-reason").namespaces(2).start().await;
    let (own, other) = (fixture.nth_namespace(0), fixture.nth_namespace(1));
    own.create_ready_limit("gpu", 1).await;
    own.run_sluice("pause gpu");
    let Output { code, stderr, .. } = run(&fixture, "run --slots gpu --timeout 3s", "true");
    assert_eq!(code, Some(124), "{stderr}");
    assert!(stderr.contains("limit gpu is paused"), "{stderr}");
    assert!(!stderr.contains("slots are held"), "{stderr}");

    // A limit that does not serve this namespace: waiting would not help.
    other.create_ready_limit("matlab", 2).await;
    let matlab = format!("{}/matlab", other.namespace());
    let Output { code, stderr, .. } = run(&fixture, &format!("run --slots {matlab}"), "true");
    assert_eq!(code, Some(123), "{stderr}");
    assert!(stderr.contains("does not serve this namespace"), "{stderr}");

    // A second limit with that name would be counted separately.
    let open = json!({"slots": 1, "allowedNamespaces": {"from": "All"}});
    other.create_limit("arnold", open).await;
    let hint = format!("write {}/arnold to use it", other.namespace());
    let Output { code, stderr, .. } = run(&fixture, "run --slots arnold", "true");
    assert_eq!(code, Some(123), "{stderr}");
    assert!(stderr.contains(&hint), "{stderr}");
    own.pod("render").slots("arnold").create().await;
    let message = own.wait_for_event("render", "LimitNotFound").await;
    assert!(message.contains(&hint), "{message}");
    assert_eq!(why(&fixture, "render").1, message);
    own.delete_pod("render").await;

    own.run_sluice("create api --slots 2 --decay 1/1h");
    own.wait_for_recount("api").await;
    own.run_sluice("rate-limit api --slots 2");
    let late = own.assert_sluice_fails("rate-limit api --timeout 3s");
    assert!(late.contains("2 of 2 used, refilling"), "{late}");
    fixture.finish().await;
}
