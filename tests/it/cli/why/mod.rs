//! Tests what `why`, `holders`, `queue` and the page report about holds, overtaking and common mistakes.

mod advice;
mod request_status;
mod rollouts;
mod unhealthy;

use k8s_openapi::jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};
use sluice_testenv::Page;

use crate::cli::output_json;
use crate::cli::ui::wait_for_text;
use crate::support::browser::Browser;
use crate::support::{Fixture, Output, run_to_exit};

#[tokio::test]
async fn hold_is_displayed_with_its_user_reason_and_end() {
    let fixture = Fixture::with_limit("why-hold", "staging", 1).await;
    let end = Timestamp::now() + SignedDuration::from_hours(4);
    let until = format!("{end:.0}");
    let hold = fixture.claim("h").slots("staging", 1);
    let hold = hold.with("user", "ana").with("holder", "demo");
    let hold = hold.with("leaseDurationSeconds", 86_400);
    let renew = json!({"seq": 0, "until": until});
    hold.with("renew", renew).create().await;
    fixture.wait_for_claim_granted("h").await;
    fixture.pod("next").slots("staging").create().await;
    fixture.wait_for_queue_length("staging", 1).await;

    for (line, pointer) in [
        ("holders staging", "/items/0"),
        ("why claim/h", ""),
        ("why next", "/holds/0"),
        ("why staging", "/holds/0"),
    ] {
        let output = output_json(&fixture, line);
        let hold = output.pointer(pointer).unwrap();
        let fields = [&hold["user"], &hold["holder"], &hold["until"]];
        assert_eq!(fields, ["ana", "demo", until.as_str()], "{line}");
        assert_eq!(output["notes"], json!([]), "{line}");
    }
    let local = (end + SignedDuration::from_hours(9)).strftime("%H:%M JST");
    for line in [
        "holders staging",
        "queue staging",
        "why h",
        "why next",
        "why staging",
    ] {
        let Output {
            stdout: out,
            stderr: notes,
            ..
        } = run_to_exit(fixture.sluice_command(line).env("TZ", "JST-9"));
        let text = out + &notes;
        for part in ["ana", "demo", &local.to_string()] {
            assert!(text.contains(part), "{line}: no {part} in {text}");
        }
    }
    let limit = output_json(&fixture, "why staging");
    let holder = format!("claim {}/h (\"demo\")", fixture.namespace());
    assert_eq!(
        limit["message"],
        format!("1 holder, 1 waiting; held by {holder}")
    );

    let page = Page::open(&mut fixture.sluice_command("ui")).unwrap();
    let browser = Browser::open();
    browser.navigate(&page.link);
    for (kind, name, selector) in [
        ("limit", "staging", ".people"),
        ("claim", "h", ".answer"),
        ("pod", "next", ".people"),
    ] {
        let namespace = fixture.namespace();
        browser.run(&format!("location.hash = '#/{kind}/{namespace}/{name}'"));
        wait_for_text(&fixture, &browser, "h1", name).await;
        wait_for_text(&fixture, &browser, selector, "Held by ana until ").await;
        wait_for_text(&fixture, &browser, "main", "demo").await;
    }
    fixture.finish().await;
}

#[tokio::test]
async fn hold_is_hidden_without_read_permission() {
    let fixture = Fixture::builder("why-hidden").namespaces(2).start().await;
    let (own, other) = (fixture.nth_namespace(0), fixture.nth_namespace(1));
    let open = json!({"slots": 1, "allowedNamespaces": {"from": "All"}});
    own.create_ready_limit_with("gpu", open).await;
    let until = Timestamp::now() + SignedDuration::from_hours(1);
    let limit = format!("{}/gpu", own.namespace());
    let hold = other.claim("h").slots(&limit, 1).with("holder", "merger");
    let hold = hold.with("leaseDurationSeconds", 86_400);
    let renew = json!({"seq": 0, "until": format!("{until:.0}")});
    hold.with("renew", renew).create().await;
    other.wait_for_claim_granted("h").await;
    own.pod("next").slots("gpu").create().await;
    own.wait_for_queue_length("gpu", 1).await;

    let rules = json!([{"apiGroups": ["*"], "resources": ["*"], "verbs": ["get", "list"]}]);
    let kubeconfig = own.create_user_with_rules(rules).await;
    for line in ["why next", "why gpu", "holders gpu", "queue gpu"] {
        let Output {
            code,
            stdout: out,
            stderr: notes,
        } = run_to_exit(own.sluice_command(line).env("KUBECONFIG", &kubeconfig));
        assert_eq!(code, Some(0), "{line}: {notes}");
        assert!(!(out + &notes).contains("merger"), "{line}");
    }
    assert_eq!(
        output_json(&fixture, "why next")["holds"][0]["holder"],
        "merger"
    );
    fixture.finish().await;
}

#[tokio::test]
async fn why_and_queue_agree_on_overtaking() {
    let fixture = Fixture::new("why-overtaken").await;
    let spec = json!({"slots": 2, "reserveAfterSeconds": 600});
    fixture.create_ready_limit_with("gpu", spec).await;
    fixture.create_granted_pod("small", "gpu").await;
    let large = fixture.pod("large").slots("gpu=2").create().await;
    fixture.wait_for_queue_length("gpu", 1).await;
    let created = large.metadata.creation_timestamp.unwrap().0;
    let until = format!("{:.0}", created + SignedDuration::from_mins(10));
    let queue = output_json(&fixture, "queue gpu");
    for output in [&output_json(&fixture, "why large"), &queue["items"][0]] {
        assert_eq!(output["overtakableBy"], "SamePriority", "{output}");
        assert_eq!(output["overtakableUntil"], until, "{output}");
    }
    let text = fixture.run_sluice("why large");
    assert!(
        text.contains(&format!(
            "\nsmaller requests of the same priority can start before it until {until}"
        )),
        "{text}"
    );
    fixture.finish().await;
}

#[tokio::test]
async fn why_and_check_name_the_deployment_beside_which_a_request_cannot_fit() {
    // `check` reports the whole cluster, so other tests could displace this finding.
    let fixture = Fixture::builder("why-service").on_api_server().await;
    let fixture = fixture.start().await;
    let spec = json!({"slots": 2, "reserveAfterSeconds": 0});
    fixture.create_ready_limit_with("gpu", spec).await;
    let replica = fixture.pod("web-5d4f-abcde").slots("gpu");
    replica.label("pod-template-hash", "5d4f").create().await;
    let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web-5d4f", "uid": "1", "controller": true});
    let owned = json!({"metadata": {"ownerReferences": [owner]}});
    fixture.patch_pod("web-5d4f-abcde", owned).await;
    fixture.wait_for_granted("web-5d4f-abcde").await;
    fixture.run_kubectl(
        r#"patch pod web-5d4f-abcde --subresource=status --patch='{"status":{"phase":"Running"}}'"#,
    );
    fixture.pod("large").slots("gpu=2").create().await;
    fixture.wait_for_queue_length("gpu", 1).await;
    fixture.pod("small").slots("gpu").create().await;
    fixture.wait_for_granted("small").await;
    let namespace = fixture.namespace();
    let cause =
        format!("until Deployment {namespace}/web releases slots of limit {namespace}/gpu;");
    let why = fixture.run_sluice("why large");
    assert!(why.contains(&cause), "{why}");
    let Output { stdout: check, .. } =
        run_to_exit(&mut fixture.bare_sluice_command("check -o json"));
    assert!(
        check.contains(&format!("pod {namespace}/large must wait {cause}")),
        "{check}"
    );
    let queue = output_json(&fixture, "queue gpu");
    assert_eq!(queue["items"][0]["overtakableBy"], "AnyPriority", "{queue}");
    fixture.finish().await;
}

#[tokio::test]
async fn mistakes_in_names_and_annotations_are_explained() {
    let fixture = Fixture::with_limit("why-mistakes", "warehouse", 1).await;
    fixture.create_ready_lock("nightly").await;
    fixture.create_ready_lock("warehouse").await;
    assert_eq!(output_json(&fixture, "why nightly")["kind"], "Lock");
    let both = output_json(&fixture, "why warehouse");
    assert_eq!(both["kind"], "ConcurrencyLimit");
    let note = both["notes"].to_string();
    assert!(note.contains("`sluice why lock/warehouse -n "), "{note}");
    let error = fixture.assert_sluice_fails("holders claim/hold-1");
    assert!(error.contains("`sluice why claim/hold-1 -n "), "{error}");

    let misspelt = fixture
        .pod("web")
        .annotation("sluice.dev/slot", "warehouse");
    misspelt.ungated().create().await;
    let text = fixture.run_sluice("why web");
    assert!(text.contains("no effect; use sluice.dev/slots"), "{text}");
    fixture.run_kubectl("annotate pod web sluice.dev/slot- sluice.dev/slots=nowhere");
    let text = fixture.run_sluice("why web");
    assert!(text.contains("written after it was created"), "{text}");
    fixture.delete_pod("web").await;

    fixture
        .create_deployment("api", 1, fixture.pod("").ungated())
        .await;
    fixture.run_kubectl("annotate deployment api sluice.dev/slots=warehouse");
    let is_reported = async || {
        let Output { stdout: text, .. } =
            run_to_exit(&mut fixture.sluice_command("why deploy/api"));
        text.contains("outside its pod template")
    };
    fixture
        .wait_for("the misplaced annotation", is_reported)
        .await;
    fixture.run_kubectl("delete deployment api");
    fixture.finish().await;
}

#[tokio::test]
async fn fix_for_a_corrected_template_starts_the_workload() {
    let fixture = Fixture::with_limit("why-template", "gpu", 2).await;
    let apply = async |slots: &str| {
        let mut template = fixture.pod("").slots(slots).template();
        let job = json!({"spec": {"template": template}});
        let spec = json!({"schedule": "0 0 1 1 *", "suspend": true, "jobTemplate": job});
        let cron = json!({"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "load"}, "spec": spec});
        fixture.apply_json(cron).await;
        template["spec"]["restartPolicy"] = "Always".into();
        template["metadata"]["labels"]["app"] = "db".into();
        let spec = json!({"serviceName": "db", "selector": {"matchLabels": {"app": "db"}}, "template": template});
        let set = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "db"}, "spec": spec});
        fixture.apply_json(set).await;
    };
    let suggests = async |line: &str, command: &str| {
        let fix = format!("suggested fix: {command}");
        let is_suggested = async || {
            run_to_exit(&mut fixture.sluice_command(line))
                .stdout
                .contains(&fix)
        };
        fixture.wait_for(&fix, is_suggested).await;
    };
    apply("licence").await;
    fixture.run_kubectl("create job load-1 --from=cronjob/load");
    for line in ["why sts/db", "why cronjob/load"] {
        let output = || run_to_exit(&mut fixture.sluice_command(line)).stdout;
        let is_explained = async || output().contains("licence does not exist; correct the name");
        fixture.wait_for("the missing limit", is_explained).await;
        assert!(!output().contains("suggested fix"), "{}", output());
    }

    apply("gpu").await;
    suggests("why sts/db", "kubectl delete pod db-0").await;
    suggests("why cronjob/load", "kubectl delete job load-1").await;
    fixture.run_kubectl("delete pod db-0");
    fixture.wait_for_holders("gpu", ["db-0"]).await;
    fixture.run_kubectl("delete statefulset/db cronjob/load job/load-1 --ignore-not-found");
    fixture.wait_for_holders("gpu", []).await;
    fixture.finish().await;
}

#[tokio::test]
async fn runs_of_workflow_engines_are_explained() {
    let fixture = Fixture::with_limit("why-engines", "gpu", 1).await;
    let task = |name| {
        fixture
            .pod(name)
            .slots("gpu")
            .label("tekton.dev/pipelineRun", "release")
    };
    task("build").create().await;
    fixture.wait_for_granted("build").await;
    task("deploy").create().await;
    let mail = fixture.pod("mail-x7k2p").slots("gpu");
    mail.label("scaledjob.keda.sh/name", "mail").create().await;
    fixture.wait_for_queue_length("gpu", 2).await;

    let run = output_json(&fixture, "why pipelinerun/release");
    assert_eq!(run["name"], "deploy");
    let own = "waiting for its own PipelineRun release (pod build)";
    assert!(run["message"].as_str().unwrap().contains(own), "{run}");

    let scaled = output_json(&fixture, "why scaledjob/mail");
    assert_eq!(scaled["name"], "mail-x7k2p");
    assert!(!scaled.to_string().contains("its own"), "{scaled}");

    let error = fixture.assert_sluice_fails("why release");
    assert!(error.contains("PipelineRun release exists"), "{error}");

    for (kind, group, emits_events) in [
        ("workflow", "argoproj.io", false),
        ("taskrun", "tekton.dev", false),
        ("pipelinerun", "tekton.dev", false),
        ("scaledjob", "keda.sh", true),
        ("deployment", "apps", true),
    ] {
        let error = fixture.assert_sluice_fails(&format!("why {kind}/denied"));
        let describe = format!("`kubectl describe {kind}.{group}/denied -n ");
        assert!(error.contains(&describe), "{error}");
        assert_eq!(error.contains("FailedCreate"), emits_events, "{error}");
    }
    fixture.finish().await;
}

async fn apply_cron_job(fixture: &Fixture, name: &str, slots: &str, is_whole: bool) {
    let job = if is_whole {
        let template = fixture.pod("").ungated().template();
        json!({"metadata": {"annotations": {"sluice.dev/slots": slots}}, "spec": {"template": template}})
    } else {
        json!({"spec": {"template": fixture.pod("").slots(slots).template()}})
    };
    let cron_job = json!({"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": name},
        "spec": {"schedule": "0 3 * * *", "jobTemplate": job}});
    fixture.apply_json(cron_job).await;
}

#[tokio::test]
async fn mistake_in_a_cron_job_is_reported_until_it_is_corrected() {
    let fixture = Fixture::builder("cli-cron-jobs").on_api_server().await;
    let fixture = fixture.start().await;
    fixture.create_ready_limit("database", 3).await;
    fixture.create_granted_pod("holder", "database=3").await;
    apply_cron_job(&fixture, "healthy", "database=3", false).await;
    apply_cron_job(&fixture, "large", "database=4", true).await;
    apply_cron_job(&fixture, "shared", "unreadable/database", false).await;
    apply_cron_job(&fixture, "typo", "databse", false).await;

    let rules = json!([{"apiGroups": ["", "batch", "sluice.dev"], "resources": ["*"], "verbs": ["get", "list"]}]);
    let member = fixture.create_user_with_rules(rules).await;
    let run = |line: &str| {
        let mut command = fixture.sluice_command(&format!("{line} -o json"));
        let output = run_to_exit(command.env("KUBECONFIG", &member));
        serde_json::from_str::<Value>(&output.stdout).expect(&output.stderr)
    };
    let warnings = || -> Vec<String> {
        let check = run("check");
        let findings = check["items"].as_array().unwrap().iter();
        findings
            .filter(|finding| finding["check"] == "cronjobs")
            .map(Value::to_string)
            .collect()
    };

    let is_authorized = async || !warnings().is_empty();
    fixture.wait_for("the warnings", is_authorized).await;
    let [large, typo] = &warnings()[..] else {
        panic!("{:#?}", warnings())
    };
    for (name, warning, reason, part) in [
        ("large", large, "ExceedsLimit", "requested 4 slots"),
        ("typo", typo, "LimitNotFound", "did you mean database?"),
    ] {
        assert!(
            warning.contains(&format!("/{name} cannot start")),
            "{warning}"
        );
        assert!(warning.contains(part), "{warning}");
        let why = run(&format!("why cronjob/{name}"));
        assert_eq!(why["reason"], reason);
        assert!(why["message"].to_string().contains(part), "{why}");
    }
    for name in ["healthy", "shared"] {
        assert_eq!(run(&format!("why cronjob/{name}"))["reason"], "NoJobs");
    }

    // An administrator can tell that the other namespace has no such limit.
    let why = fixture.run_sluice("why cronjob/shared");
    assert!(
        why.contains("limit unreadable/database does not exist"),
        "{why}"
    );
    let error = fixture.assert_sluice_fails("why cronjob/absent");
    assert!(error.contains("CronJob absent does not exist"), "{error}");

    apply_cron_job(&fixture, "large", "database=3", true).await;
    apply_cron_job(&fixture, "typo", "database", false).await;
    assert_eq!(warnings(), Vec::<String>::new());
    fixture.run_kubectl("delete cronjobs --all");
}
