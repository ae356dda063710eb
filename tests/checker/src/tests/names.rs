//! Tests named slots: invariant 16, the names of running holders (7), and reasons to wait (10).

use super::quiescence::{assert_not_quiescent, assert_quiescent};
use super::{assert_includes_violation, assert_valid, assert_violation};
use crate::builder::Script;
use crate::version::Kind;
use crate::violation::Invariant::{Names, Physical};

/// Creates a limit with three names in service and a retired one, of which pod `a` holds `amber`.
/// Then runs `commands`.
fn staging(commands: &str) -> Script {
    let mut script = Script::from(
        "limit env 3 slotNames=amber+birch+cedar+dune
         pod a env; write env +a(slotNames=amber); open_gate a env",
    );
    script.play(commands);
    script
}

/// Deletes the limit of [`staging`], creates it again and starts its recount.
const RECREATE: &str = "delete env; create env 3 slotNames=amber+birch+cedar; floor env";
/// Pod `a` is released by an operator but keeps running, and pod `b` is granted its name.
const REASSIGN: &str =
    "release env a; write env -a; pod b env; write env +b(slotNames=amber); open_gate b env";

#[test]
fn pods_and_claims_get_free_names() {
    assert_valid(staging(
        "claim b env; write env +b(slotNames=cedar); open_gate b env
         run a; finish a; pod c env=2; write env -a +c(slots=2,slotNames=amber+birch); open_gate c env",
    ));
    assert_valid(
        "limit gpu 4 slotNames=0..3; pod a gpu; write gpu +a(slotNames=3); open_gate a gpu",
    );
}

#[test]
fn holder_retains_a_paused_retired_or_removed_name() {
    for edit in [
        r#"pausedNames={"birch":""}"#,
        "slots=1",
        "slotNames=cedar+dune+elm",
    ] {
        assert_valid(staging(&format!(
            "pod b env; write env +b(slotNames=birch); edit env {edit}; open_gate b env; write env"
        )));
    }
}

#[test]
fn lease_needs_one_name_per_slot() {
    for (lease, reason) in [
        ("+b", "1 slot with the names []"),
        ("+b(slots=2,slotNames=birch)", "2 slots with the names"),
        ("+b(slotNames=birch+cedar)", "1 slot with the names"),
        ("+b(slots=2,slotNames=birch+birch)", "leases of both"),
        ("+b(slots=2,slotNames=cedar+birch)", "not in list order"),
    ] {
        let script = staging(&format!("pod b env; write env {lease}"));
        assert_violation(script, Names, reason);
    }
}

#[test]
fn unavailable_name_is_granted() {
    for (name, reason) in [
        ("amber", "which is held by a"),
        ("birch", "which is paused"),
        ("dune", "which is not in service"),
        ("elm", "which is not in service"),
    ] {
        let script = staging(&format!(
            r#"edit env pausedNames={{"birch":"broken"}}; pod b env; write env +b(slotNames={name})"#
        ));
        assert_violation(script, Names, reason);
    }
}

#[test]
fn name_of_an_adopted_holder_is_granted() {
    let script = staging(&format!(
        "{RECREATE}; write env adopted=a fenced=true; pod b env; write env +b(slotNames=amber)"
    ));
    assert_violation(script, Names, "which is held by a");
}

#[test]
fn grant_beside_an_unnamed_holder() {
    let history = "limit env 2; holder a env; edit env slotNames=amber+birch
        pod b env; write env +b(slotNames=birch)";
    assert_violation(history, Names, "the names of a (a-3) are unknown");
}

#[test]
fn grant_after_names_were_pruned() {
    let script = staging("edit env slotNames=null; pod b env; write env +b");
    assert_violation(script, Names, "were pruned");
}

#[test]
fn unnamed_limit_grants_a_name() {
    let history = "limit env 1; pod a env; write env +a(slotNames=amber)";
    assert_violation(history, Names, "the limit has no names");
}

#[test]
fn whole_job_is_granted_a_name() {
    let script = staging("pod b env; write env +b(kind=Job,slotNames=birch)");
    assert_violation(script, Names, "whole Job");
}

#[test]
fn named_limit_is_written_in_an_older_format() {
    assert_violation(staging("write env schema=1"), Names, "in format 1");
}

#[test]
fn record_differs_from_lease() {
    for kind in ["pod", "claim"] {
        for names in ["cedar", "null"] {
            let script = staging(&format!(
                "{kind} b env; write env +b(slotNames=birch); open_gate b env(slotNames={names})"
            ));
            assert_violation(script, Names, r#"but the lease has ["birch"]"#);
        }
    }
}

#[test]
fn lease_changes_its_names() {
    let running = staging("write env -a +a(token=101,slotNames=birch)");
    assert_violation(running, Names, r#"but its record has ["amber"]"#);
    let gated = staging(
        "pod b env; write env +b(slotNames=birch); write env -b +b(token=102,slotNames=cedar)",
    );
    assert_violation(gated, Names, "changed its names");
}

#[test]
fn adoption_takes_names_from_the_record() {
    let adopt = |lease: &str| staging(&format!("{RECREATE}; write env {lease} fenced=true"));
    assert_valid(adopt("+a(token=101,slotNames=amber)"));
    assert_violation(adopt("+a(token=101)"), Names, "has the names []");
    let renamed = adopt("+a(token=101,slotNames=birch)");
    assert_violation(renamed, Names, r#"has the names ["birch"]"#);
}

#[test]
fn pruned_lease_regains_its_names() {
    let mut script = staging("pod b env; write env +b(slotNames=birch); send b env");
    script.edit("env", |limit| {
        limit["spec"]["slotNames"].take();
        for lease in limit["status"]["leases"].as_array_mut().unwrap() {
            lease["slotNames"].take();
        }
    });
    script.play(
        "by-hand; arrive b; edit env slotNames=amber+birch+cedar
         write env -a +a(token=101,slotNames=amber) -b +b(token=102,slotNames=birch)",
    );
    assert_valid(script);
}

#[test]
fn conflict_is_recorded_only_in_adopted() {
    let recount = |lists: &str| {
        staging(&format!(
            "{REASSIGN}; {RECREATE}; write env {lists} fenced=true"
        ))
    };
    assert_valid(recount("leases=b adopted=a"));
    assert_violation(
        recount("leases=a,b"),
        Names,
        "amber is in the leases of both",
    );
}

#[test]
fn running_holders_share_a_name() {
    for kind in ["pod", "claim"] {
        let script = staging(&format!(
            "write env -a; {kind} b env; write env +b(slotNames=amber); open_gate b env"
        ));
        assert_includes_violation(script, Physical, "amber of limit ns/env is also held by a");
    }
    assert_valid(staging(REASSIGN));
}

#[test]
fn paused_name_is_a_reason_to_wait() {
    let mut script = staging(r#"edit env slots=2 pausedNames={"birch":""}; pod b env"#);
    assert_quiescent(&script);
    // A paused name that is held or retired takes no further capacity.
    for name in ["amber", "cedar"] {
        script.play(&format!(r#"edit env pausedNames={{"{name}":""}}"#));
        assert_not_quiescent(&script, "it is waiting");
    }
}

#[test]
fn request_for_more_than_the_unpaused_names_blocks_no_other() {
    let mut script = staging(r#"edit env pausedNames={"birch":""}; pod large env=3"#);
    assert_quiescent(&script);
    script.play("pod small env");
    assert_not_quiescent(&script, "it is waiting");
}

#[test]
fn family_pauses_a_name_for_one_worker() {
    let mut script = Script::from(
        r#"create gpu 1 slotNames=0..0 perWorker={} pausedNames={"w1:0":""}; pod a gpu:w1"#,
    );
    assert_quiescent(&script);
    script.play("pod b gpu:w2");
    assert_not_quiescent(&script, "there is free capacity in limit ns/gpu--w2");
}

#[test]
fn unknown_names_are_a_reason_to_wait() {
    let mut script = Script::from("limit env 2; holder a env; pod b env");
    assert_not_quiescent(&script, "it is waiting");
    script.play("edit env slotNames=amber+birch");
    assert_quiescent(&script);
    assert_quiescent(staging("edit env slotNames=null; pod b env"));
}

#[test]
fn lease_without_recorded_names_is_reported() {
    let script = staging("write env -a +a(token=101)");
    assert_not_quiescent(script, "whose record has other names");
}

#[test]
fn whole_job_waits_for_a_named_limit() {
    let mut script = staging("");
    let job = serde_json::json!({
        "metadata": {"uid": "job-1", "annotations": {"sluice.dev/slots": "env"}},
        "spec": {"suspend": true},
    });
    script.write(Kind::Job, "job", Some(job));
    assert_quiescent(&script);
    script.play("pod b env");
    assert_not_quiescent(&script, "it is waiting");
}
