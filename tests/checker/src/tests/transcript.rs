//! Tests the human-readable output: transcripts and summaries.

use crate::builder::Script;
use crate::version::{Kind, ObjectRef};

fn script() -> Script {
    Script::from(
        "limit gpu 2; limit other 1; holder a gpu; holder b gpu; holder stranger other
         run a; finish a; write gpu -a; delete a; holder c gpu",
    )
}

#[track_caller]
fn assert_transcript_contains(script: &Script, parts: &[&str]) {
    let transcript = script.history().transcript("gpu");
    for part in parts {
        assert!(
            transcript.contains(part),
            "{part:?} is not in\n{transcript}"
        );
    }
    assert!(!transcript.contains("stranger"), "{transcript}");
}

#[test]
fn transcript_covers_limit_and_its_pods() {
    let parts = [
        "limit ns/gpu: created",
        "fenced true",
        "leases + a (1 slot, token 101, attempt 0)",
        "pod ns/a: STARTED with {",
        "bound to node-1; Pending → Running",
        "Running → Succeeded; all containers stopped",
        "leases - a (token 101)",
        "pod ns/a: gone (last phase Succeeded)",
        "pod ns/c: created",
    ];
    assert_transcript_contains(&script(), &parts);
}

#[test]
fn transcript_reports_unknown_name() {
    let transcript = script().history().transcript("nobody");
    assert!(
        transcript.contains("no object in this history"),
        "{transcript}"
    );
}

#[test]
fn summary_counts_concurrent_holders() {
    let summary = script().history().summary();
    assert_eq!(summary.grants, 4);
    let gpu = &summary.limits[&ObjectRef::new(Kind::Limit, "ns", "gpu")];
    assert_eq!(
        (gpu.slots, gpu.highest_held, gpu.highest_running),
        (2, 2, 2)
    );
    assert_eq!((gpu.leases, gpu.status_versions), (3, 6));
    assert_eq!(summary.status_writes_per_grant(), Some(9.0 / 4.0));
    let output = summary.to_string();
    let gpu = "limit ns/gpu: at most 2 of 2 running, 2 held; 3 leases in 6 status writes";
    assert!(output.contains(gpu), "{output}");
    let all = "4 pods granted, 2.25 status writes and 1 patch for each";
    assert!(output.ends_with(all), "{output}");
}

#[test]
fn transcript_and_summary_include_claims() {
    let mut script = script();
    script.play(
        "delete b; write gpu -b; claimant p gpu; renew p 3; release-claim p; write gpu -p; delete p",
    );
    let parts = [
        "claim ns/p: created (p-",
        "requests 1 slot of limit ns/gpu",
        "Pending → Granted",
        "granted 1 slot of limit ns/gpu, token 105",
        "renewed, seq 3",
        "released by its holder",
        "claim ns/p: gone (last Granted)",
    ];
    assert_transcript_contains(&script, &parts);
    let summary = script.history().summary();
    assert_eq!((summary.grants, summary.claims), (4, 1));
    let output = summary.to_string();
    assert!(
        output.contains("4 pods granted, 1 claims granted"),
        "{output}"
    );
}
