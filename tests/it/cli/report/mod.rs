//! Tests `sluice report`: slots in use outside Sluice are not granted, and every command reports
//! them.

mod scripts;

use serde_json::json;
use sluice::api::names;
use sluice_testenv::write_script;

use crate::cli::output_json;
use crate::cli::run::{Running, UNTIL_GO};
use crate::support::tools::Process;
use crate::support::{Fixture, Output, Shell, commands_under, run_to_exit};

/// Writes a script that prints these uses, and returns its path.
fn script(folder: &tempfile::TempDir, uses: &str) -> String {
    let path = folder.path().join("uses");
    write_script(&path, &format!("#!/bin/sh\nprintf '{uses}'\n")).unwrap();
    path.display().to_string()
}

/// Returns the command line. The fixture would append the namespace flag last, where it would be passed to the script.
fn report(fixture: &Fixture, key: &str, script: &str) -> String {
    format!("report {key} -n {} -- {script}", fixture.namespace())
}

async fn annotation(fixture: &Fixture, limit: &str) -> Option<String> {
    let limit = fixture.get_limit(limit).await;
    let annotations = limit.object().metadata.annotations.clone();
    annotations.and_then(|it| it.get(names::OUTSIDE).cloned())
}

async fn set_annotation(fixture: &Fixture, value: Option<&str>) {
    let patch = json!({"metadata": {"annotations": {(names::OUTSIDE): value}}});
    fixture.patch_limit("matlab", patch).await;
}

#[tokio::test]
async fn reporter_waits_for_the_limit_of_its_worker() {
    let fixture = Fixture::new("cli-report-worker").await;
    fixture.create_family("gpu", 2).await;
    let folder = tempfile::tempdir().unwrap();
    let log = folder.path().join("log");
    let line = report(&fixture, "gpu:w --every 1h", &script(&folder, "desk\\n"));
    let mut command = fixture.bare_sluice_command(&line);
    let _reporter = Process::start(command.stderr(std::fs::File::create(&log).unwrap()));
    let has_warned = async || {
        std::fs::read_to_string(&log)
            .unwrap()
            .contains("does not count")
    };
    fixture.wait_for("the warning", has_warned).await;

    fixture.pod("first").slots("gpu").worker("w").create().await;
    fixture.wait_for_granted("first").await;
    fixture.wait_for_metric("sluice_slots_outside{").await;
    fixture.pod("next").slots("gpu").worker("w").create().await;
    fixture.wait_for_held_and_waiting("gpu--w", 1, 1).await;
}

#[tokio::test]
async fn externally_used_slots_are_not_granted() {
    let fixture = Fixture::with_limit("cli-report", "matlab", 3).await;
    let folder = tempfile::tempdir().unwrap();
    fixture.pod("sim").slots("matlab").create().await;
    fixture.wait_for_running("sim").await;

    // One of the three uses is the pod's, which is counted only once.
    let uses = script(&folder, "ws-17 2\\nSIM.example.com\\n");
    let stdout = fixture.run_sluice(&report(&fixture, "matlab", &uses));
    assert!(
        stdout.contains("matlab: 2 used outside Sluice, 1 by holders"),
        "{stdout}"
    );
    fixture.pod("next").slots("matlab").create().await;
    let full = "is full; 1 of 3 slots are held, 2 used outside Sluice; 0 ahead";
    fixture
        .wait_for("the reason to mention external usage", async || {
            fixture.run_sluice("why next").contains(full)
        })
        .await;
    let event = fixture.wait_for_event("next", "WaitingForSlots").await;
    assert!(event.contains(full), "{event}");
    assert!(fixture.run_sluice("limits").contains("1+2"));
    assert_eq!(output_json(&fixture, "limits")["items"][0]["outside"], 2);
    let notes = output_json(&fixture, "holders matlab")["notes"].to_string();
    assert!(notes.contains("2 used outside Sluice"), "{notes}");
    fixture.wait_for_metric("sluice_slots_outside{").await;

    // `kubectl replace` drops the annotation, and the next count restores it, although the number is the same.
    set_annotation(&fixture, None).await;
    fixture.wait_for_running("next").await;
    fixture.run_sluice(&report(&fixture, "matlab", &uses));
    assert!(
        annotation(&fixture, "matlab")
            .await
            .unwrap()
            .starts_with("2 ")
    );

    // Usage exceeds the capacity, but the holders keep their slots.
    fixture.pod("third").slots("matlab").create().await;
    let uses = script(&folder, "ws-17 9\\n");
    fixture.run_sluice(&report(&fixture, "matlab", &uses));
    fixture.wait_for_holders("matlab", ["next", "sim"]).await;
    let uses = script(&folder, "");
    fixture.run_sluice(&report(&fixture, "matlab", &uses));
    fixture.wait_for_running("third").await;
    fixture.finish().await;
}

#[tokio::test]
async fn invalid_reports_are_rejected() {
    let fixture = Fixture::with_limit("cli-report-wrong", "matlab", 3).await;
    fixture.run_sluice("create lock/deploy");
    fixture.run_sluice("create api --slots 5 --decay 1/1s");
    fixture.run_sluice("create build --slots 5 --per-worker");
    for (key, script, why) in [
        ("matlab", "false", "nothing was reported"),
        ("matlab", "echo a b c", "in line 1"),
        ("lock/deploy", "true", "locks have no slots"),
        ("api", "true", "is a rate limit"),
        ("build", "true", "build:worker-1"),
        ("none", "true", "does not exist"),
    ] {
        let stderr = fixture.assert_sluice_fails(&report(&fixture, key, script));
        assert!(stderr.contains(why), "{key} {script}: {stderr}");
    }
    assert_eq!(annotation(&fixture, "matlab").await, None);

    // An unparsable value must not count as 0.
    set_annotation(&fixture, Some("many")).await;
    fixture
        .wait_for("the limit to be quarantined", async || {
            let limit = fixture.get_limit("matlab").await;
            limit.has_condition("Quarantined", ["True", "NotUnderstood"], names::OUTSIDE)
        })
        .await;
    set_annotation(&fixture, None).await;
    fixture.pod("sim").slots("matlab").create().await;
    fixture.wait_for_running("sim").await;
    fixture.finish().await;
}

#[tokio::test]
async fn uncertain_line_leaves_the_last_report_in_effect() {
    let fixture = Fixture::with_limit("cli-report-lines", "matlab", 20).await;
    let folder = tempfile::tempdir().unwrap();
    fixture.run_sluice(&report(&fixture, "matlab", &script(&folder, "desk-1 4")));
    let last = annotation(&fixture, "matlab").await.unwrap();
    assert!(last.starts_with("4 "), "{last}");
    for line in ["17", "0", "null", "10.0.0.7|17", "desk-1,17"] {
        let error =
            fixture.assert_sluice_fails(&report(&fixture, "matlab", &script(&folder, line)));
        assert!(error.contains(&format!("{line:?} in line 1")), "{error}");
    }
    assert_eq!(annotation(&fixture, "matlab").await, Some(last));
    fixture.finish().await;
}

#[tokio::test]
async fn process_counts_once_whatever_its_description() {
    let fixture = Fixture::with_limit("cli-report-hosts", "matlab", 4).await;
    let script = format!("echo held > held; {UNTIL_GO}");
    let holder = Running::start(
        &fixture,
        "run --slots matlab=2 --holder 'desk-1: x'",
        &script,
    );
    holder.wait_for_line(&fixture, "held").await;
    let claim = fixture.list_claims().await.remove(0).metadata;
    let recorded = claim.annotations.unwrap();
    let mut hosts = vec![recorded[names::HOST].clone(), "127.0.0.1:53412".to_owned()];
    hosts.extend(
        recorded
            .get(names::ADDRESSES)
            .iter()
            .flat_map(|it| it.split(','))
            .map(str::to_owned),
    );
    let count = |host: &str| {
        let line = report(&fixture, "matlab", &format!("echo {host} 2"));
        let Output {
            stdout: output,
            stderr: notes,
            ..
        } = run_to_exit(&mut fixture.bare_sluice_command(&line));
        output + &notes
    };
    for host in hosts {
        let output = count(&host);
        assert!(
            output.ends_with(": 0 used outside Sluice, 2 by holders\n"),
            "{host}: {output}"
        );
    }
    assert!(count("desk-1").ends_with(": 2 used outside Sluice, 0 by holders\n"));

    // The claim of an older client has only its description.
    let name = claim.name.unwrap();
    fixture.run_kubectl(&format!(
        "annotate slotclaim {name} {}- {}-",
        names::HOST,
        names::ADDRESSES
    ));
    assert!(count("desk-1").ends_with(": 0 used outside Sluice, 2 by holders\n"));
    let output = count("10.9.9.9");
    assert!(
        output.contains("recorded no host name or address"),
        "{output}"
    );
    assert!(holder.unblock_and_wait().0.success());
    fixture.finish().await;
}

/// Abridged output of `lmutil lmstat`.
const LMSTAT: &str = r#"lmutil - Copyright (c) 1989-2024 Flexera. All Rights Reserved.
Users of MATLAB:  (Total of 50 licenses issued;  Total of 7 licenses in use)

  "MATLAB" v49, vendor: MLM
  floating license

    2 RESERVATIONs for GROUP lab (flex/27000)
    ana ws-17 /dev/tty (v49) (flex/27000 101), start Thu 12/24 9:15
    ben WS-18.example.com :0 (v49) (flex/27000 102), start Thu 12/24 9:20, 4 licenses

Users of Simulink:  (Total of 5 licenses issued;  Total of 5 licenses in use)

    ana ws-17 /dev/tty (v49) (flex/27000 103), start Thu 12/24 9:16, 5 licenses"#;

#[tokio::test]
async fn licence_examples_work_as_documented() {
    let fixture = Fixture::new("cli-outside").await;
    let shell = Shell::open(fixture.plane(), fixture.namespace()).await;
    shell.install("lmutil", &format!("cat <<'END'\n{LMSTAT}\nEND"));
    shell.install("psql", "echo '10.0.0.9 12'");
    let mut printed = String::new();
    for line in commands_under("docs/capacity.md", "Subtract usage outside Sluice") {
        printed.push_str(&shell.run(&line).await);
    }
    for expected in ["/matlab: 7 used outside", "/database: 12 used outside"] {
        assert!(printed.contains(expected), "{printed}");
    }
    fixture.finish().await;
}
