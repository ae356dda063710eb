//! Pins the fields of the controller's history lines, which are a public interface.

use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use serde_json::{Value, json};

use crate::support::{Fixture, tokens_of};

/// A description that tries to add a line in either format, and to clear the terminal.
const FORGED: &str = "x\"}\n INFO sluice::history: event=\"released\"\u{1b}[2J\u{9b}";

/// Grants and releases a claim with a named slot and a lock, re-creates the lock meanwhile, and
/// stops the controller. Returns the history lines, and the fields that identify the lock's lease.
async fn history(format: &str) -> (Vec<String>, Value) {
    let builder = Fixture::builder("history").flag(&format!("--log-format={format}"));
    let fixture = builder.start().await;
    let spec = json!({"slots": 2, "slotNames": ["birch", "cedar"]});
    fixture.create_ready_limit_with("staging", spec).await;
    fixture.create_ready_lock("deploy").await;
    let request = fixture.claim("demo").slots("staging", 1);
    let request = request.lock("deploy", "Shared").with("holder", FORGED);
    request.with("user", "ana").create().await;
    let claim = fixture.wait_for_claim_granted("demo").await;
    let log = fixture.controllers()[0].log().to_owned();
    let lines = || -> Vec<String> {
        let text = std::fs::read_to_string(&log).unwrap();
        assert!(!text.contains(['\u{1b}', '\u{9b}']), "{text}");
        let lines = text.lines().filter(|it| it.contains("sluice::history"));
        lines.map(str::to_owned).collect()
    };
    let logged = async |count: usize| {
        let what = format!("{count} history lines");
        fixture
            .wait_for(&what, async || lines().len() >= count)
            .await;
    };
    logged(3).await;
    fixture.run_kubectl("delete lock deploy");
    logged(4).await;
    fixture.create_ready_lock("deploy").await;
    logged(5).await;
    fixture.release_claim("demo").await;
    fixture.wait_for_claim_deleted("demo").await;
    fixture.controllers()[0].terminate();
    logged(8).await;
    let tokens: Value = tokens_of(&claim).into_iter().collect();
    let facts = json!({"namespace": fixture.namespace(), "uid": claim.uid(), "tokens": tokens});
    let lines = lines();
    fixture.restart_controller().await;
    fixture.finish().await;
    (lines, facts)
}

/// Returns the fields of a JSON line. Those that vary between runs are checked and replaced.
fn fields(line: &str) -> Value {
    let mut line: Value = serde_json::from_str(line).unwrap();
    assert_eq!(line["target"], "sluice::history");
    assert_eq!(line["level"], "INFO");
    let mut fields = line["fields"].take();
    for (name, value) in fields.as_object_mut().unwrap() {
        let is_valid = match name.as_str() {
            "at" | "granted_at" => value.as_str().unwrap().parse::<Timestamp>().is_ok(),
            "waited_seconds" => value.as_u64().unwrap() < 60,
            "leader" => value.as_str().unwrap().len() == 12,
            _ => continue,
        };
        assert!(is_valid, "{name} is {value}");
        *value = json!("*");
    }
    fields
}

#[tokio::test]
async fn json_lines_have_the_documented_fields() {
    let (lines, facts) = history("json").await;
    let namespace = facts["namespace"].as_str().unwrap();
    let holder = json!({
        "holder": format!("claim {namespace}/demo"), "uid": facts["uid"], "user": "ana",
        "description": FORGED, "slots": 1, "granted_at": "*",
    });
    let lock = json!({"kind": "lock", "limit": format!("{namespace}/deploy")});
    let shared = json!({"mode": "shared", "token": facts["tokens"]["deploy"], "capacity": 1});
    let named = json!({
        "kind": "limit", "limit": format!("{namespace}/staging"), "slot_names": "birch",
        "token": facts["tokens"]["staging"], "capacity": 2,
    });
    let (waited, held) = (json!({"waited_seconds": "*"}), json!({"in_use": 1}));
    let free = json!({"in_use": 0, "cause": "confirmed"});
    let expected: [(&str, &[&Value]); 8] = [
        ("started", &[]),
        ("granted", &[&holder, &named, &waited, &held]),
        ("granted", &[&holder, &lock, &shared, &waited, &held]),
        ("deleted", &[&lock]),
        ("adopted", &[&holder, &lock, &shared, &held]),
        ("released", &[&holder, &named, &waited, &free]),
        ("released", &[&holder, &lock, &shared, &free]),
        ("stopped", &[]),
    ];
    assert_eq!(lines.len(), expected.len(), "{lines:#?}");
    for ((line, (event, parts)), sequence) in lines.iter().zip(expected).zip(1..) {
        let mut expected =
            json!({"event": event, "at": "*", "version": 2, "sequence": sequence, "leader": "*"});
        let more = parts.iter().flat_map(|it| it.as_object().unwrap().clone());
        expected.as_object_mut().unwrap().extend(more);
        assert_eq!(fields(line), expected);
    }
}

#[tokio::test]
async fn description_cannot_forge_a_text_line() {
    let (lines, _) = history("text").await;
    assert_eq!(lines.len(), 8, "{lines:#?}");
    let granted = &lines[1];
    for part in [
        r#" INFO sluice::history: event="granted" at=""#,
        r#" user="ana" description="x\"}\n INFO sluice::history: event=\"released\"\u{1b}[2J\u{9b}" slots=1 "#,
        r#" capacity=2 in_use=1 version=2 sequence=2 leader=""#,
    ] {
        assert!(granted.contains(part), "{part} is missing: {granted}");
    }
}
