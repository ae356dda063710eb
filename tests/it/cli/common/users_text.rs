//! Puts terminal escapes into the fields that users write freely, and reads them with each command.

use std::collections::BTreeSet;

use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};
use sluice::api::ConcurrencyLimit;

use crate::support::{Fixture, run_to_exit};

/// A colour, a bell, an 8-bit escape, a right-to-left override and a forged line.
const ESCAPES: &str = "\u{1b}[45m\u{7}\u{9b}\u{202e}\nforged";
/// The start of each field's text. Some command must display it, or the test would prove nothing.
const FIELDS: [&str; 8] = [
    "quarantine-",
    "release-",
    "name-pause-",
    "user-",
    "description-",
    "failure-",
    "scheduler-",
    "lock/name/",
];

/// Returns the texts of a field. One escape can hide another, by causing quotes around both.
fn texts(field: &str) -> [String; 2] {
    [format!("{field}{ESCAPES}"), format!("{field}\u{202e}")]
}

async fn create_objects(fixture: &Fixture, index: usize) {
    let text = |field| texts(field)[index].clone();
    let options = PatchParams::default();

    let names = json!({"slots": 2, "slotNames": ["amber", "birch"], "pausedNames": {"birch": text("name-pause-")}});
    fixture.create_ready_limit_with("named", names).await;
    let hold = fixture.claim("hold").slots("named", 1);
    hold.with("user", text("user-"))
        .with("holder", text("description-"))
        .with("leaseDurationSeconds", 3_600)
        .with("renew", json!({"seq": 0, "until": in_an_hour()}))
        .create()
        .await;
    fixture.wait_for_claim_granted("hold").await;
    fixture.pod("behind-hold").slots("named").create().await;

    fixture.create_ready_limit("plain", 2).await;
    let unschedulable = json!({"type": "PodScheduled", "status": "False", "reason": "Unschedulable",
        "message": text("scheduler-")});
    let failed = json!({"phase": "Failed", "reason": "Evicted", "message": text("failure-")});
    for (pod, status) in [
        ("unscheduled", json!({"conditions": [unschedulable]})),
        ("failed", failed),
    ] {
        fixture.create_granted_pod(pod, "plain").await;
        let status = Patch::Merge(json!({"status": status}));
        let pods = fixture.pods();
        pods.patch_status(pod, &options, &status).await.unwrap();
    }

    fixture.create_ready_limit("frozen", 1).await;
    let annotations = json!({"sluice.dev/quarantine": text("quarantine-"), "sluice.dev/release": text("release-")});
    let patch = Patch::Merge(json!({"metadata": {"annotations": annotations}}));
    let limits = fixture.api::<ConcurrencyLimit>();
    limits.patch("frozen", &options, &patch).await.unwrap();
    fixture.pod("on-frozen").slots("frozen").create().await;

    let mut create_lock = fixture.sluice_command("hold --create --for 1h --id locked");
    let created = run_to_exit(create_lock.arg(text("lock/name/")));
    assert_eq!(created.code, Some(0), "{created}");
    fixture
        .wait_for_event("behind-hold", "WaitingForSlots")
        .await;
    fixture
        .wait_for_event("on-frozen", "LimitQuarantined")
        .await;
}

fn in_an_hour() -> String {
    let end = k8s_openapi::jiff::Timestamp::now() + std::time::Duration::from_secs(3_600);
    format!("{end:.0}")
}

/// Returns the arguments of the commands that have `-o`.
fn queries(lock: &str) -> Vec<Vec<&str>> {
    let mut queries = vec![vec!["limits"], vec!["check"]];
    for limit in ["named", "plain", "frozen", lock] {
        queries.extend(["get", "holders", "queue", "why"].map(|command| vec![command, limit]));
    }
    for request in [
        "claim/hold",
        "claim/locked",
        "behind-hold",
        "unscheduled",
        "failed",
        "on-frozen",
    ] {
        queries.push(vec!["why", request]);
    }
    queries
}

/// Returns the arguments of the other commands. Those that fail print the text in their error.
fn changes(lock: &str) -> Vec<Vec<&str>> {
    vec![
        vec!["hold", "named", "--for", "1h", "--timeout", "0s"],
        vec!["hold", lock, "--for", "1h", "--timeout", "0s"],
        vec!["acquire", "--slots", "named", "--timeout", "3s"],
        vec!["release", "named", "--holder", "claim/hold"],
        vec!["pause", "named", "--name", "birch"],
        vec!["resume", "named", "--name", "birch"],
        vec!["set", "frozen", "--slots", "2"],
        vec!["pause", lock],
        vec!["resume", lock],
        vec!["quarantine", lock],
        vec!["quarantine", "frozen"],
        vec!["release", "claim/hold"],
    ]
}

#[tokio::test]
async fn no_command_passes_users_escapes_to_the_terminal() {
    for (index, lock) in texts("lock/name/").iter().enumerate() {
        let fixture = Fixture::builder("cli-users-text").on_api_server().await;
        let fixture = fixture.start().await;
        create_objects(&fixture, index).await;

        let mut faults = Vec::new();
        let mut displayed = BTreeSet::new();
        let mut run = |arguments: &[&str]| {
            let mut command = fixture.bare_sluice_command(arguments[0]);
            command
                .args(&arguments[1..])
                .args(["-n", fixture.namespace()]);
            // Without this, a pipe would receive no escape sequence at all.
            command.env_remove("NO_COLOR").env("CLICOLOR_FORCE", "1");
            let output = run_to_exit(&mut command);
            let text = output.text();
            let escapes = ["\u{1b}[45m", "\u{7}", "\u{9b}", "\u{202e}", "\nforged"];
            if escapes.iter().any(|escape| text.contains(escape)) {
                faults.push(format!("{arguments:?}: {text:?}"));
            }
            displayed.extend(FIELDS.into_iter().filter(|field| text.contains(field)));
            output
        };

        for query in queries(lock) {
            run(&query);
            let [json, yaml] =
                ["json", "yaml"].map(|format| run(&[&query[..], &["-o", format]].concat()));
            let json: Value = serde_json::from_str(&json.stdout).expect(&json.stderr);
            let yaml: Value = serde_yaml::from_str(&yaml.stdout).expect(&yaml.stdout);
            if query == ["get", "frozen"] {
                assert_eq!(yaml["quarantine"], json["quarantine"]);
                assert_eq!(yaml["quarantine"], texts("quarantine-")[index]);
            }
        }
        for change in changes(lock) {
            run(&change);
        }

        assert!(faults.is_empty(), "{}", faults.join("\n"));
        assert_eq!(displayed, BTreeSet::from(FIELDS));
    }
}
