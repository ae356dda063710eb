//! Tests valid edge cases that a naive checker would report as violations.

use serde_json::json;

use super::assert_valid;
use crate::builder::Script;

#[test]
fn two_of_three_run_and_the_third_follows() {
    assert_valid(
        "limit gpu 2; holder a gpu; holder b gpu; pod c gpu; run a; finish a
         write gpu -a +c; open_gate c gpu",
    );
}

#[test]
fn shrunk_limit_is_overcommitted_and_drains() {
    assert_valid(
        "limit gpu 3; holder a gpu; run a; holder b gpu; run b; holder c gpu; run c
         edit gpu slots=1; write gpu waiting=1; finish a; write gpu -a",
    );
}

#[test]
fn limit_shrinks_between_lease_and_start() {
    assert_valid(
        "limit gpu 2; holder a gpu; pod b gpu
         write gpu +b; edit gpu slots=1; open_gate b gpu",
    );
}

#[test]
fn recreated_limit_counts_more_holders_than_slots() {
    assert_valid(
        "limit gpu 2; holder a gpu; holder b gpu; delete gpu; create gpu 1; floor gpu
         write gpu adopted=a,b fenced=true; delete a; write gpu adopted= leases=b
         delete b; write gpu -b; holder c gpu",
    );
}

#[test]
fn recreated_limit_lists_holders_as_leases_when_all_fit() {
    assert_valid(
        "limit gpu 2; holder a gpu; delete gpu; create gpu 2; floor gpu
         write gpu leases=a fenced=true; holder b gpu",
    );
}

#[test]
fn gate_opens_after_limit_was_deleted() {
    assert_valid(
        "limit gpu 1; pod a gpu; write gpu +a; send a gpu
         delete gpu; create gpu 1; floor gpu; arrive a; write gpu leases=a fenced=true",
    );
}

#[test]
fn several_limits_weights_and_a_lock() {
    assert_valid(
        "limit gpu 4; limit db 2; lock schema
         pod a gpu=2,db,gpu locks=schema:shared; pod b gpu=2,db,gpu locks=schema:shared
         write gpu +a(slots=3); write db +a; write schema +a(mode=Shared)
         open_gate a gpu db schema; write schema +b(mode=Shared)",
    );
}

#[test]
fn abort_increments_attempt_then_removes_lease() {
    assert_valid(
        "limit gpu 1; pod a gpu; write gpu +a; raise a; write gpu -a
         write gpu +a; open_gate a gpu",
    );
}

#[test]
fn lease_of_abandoned_request_is_removed_after_next_grant() {
    assert_valid(
        "limit gpu 1; limit db 1; pod a gpu,db; write db +a; edit a slots=gpu; raise a
         write gpu +a; open_gate a gpu; write db -a",
    );
}

#[test]
fn family_grants_through_worker_limit() {
    let mut script = Script::from("create gpu 1 perWorker={}; limit gpu--w1 1");
    let owners = json!([{"uid": script.uid("gpu")}]);
    script.edit("gpu--w1", |it| it["metadata"]["ownerReferences"] = owners);
    script.play("pod a gpu worker=w1; write gpu--w1 +a; open_gate a gpu--w1");
    assert_valid(&script);
}

/// The gate of `c` opens by a patch from when the limit was Disabled. The recount has not yet raised the attempt of `c`.
#[test]
fn disabled_limit_admits_pods_and_counts_them_later() {
    assert_valid(
        "limit gpu 1; holder a gpu; edit gpu mode=Disabled; write gpu open=true fenced=false
         pod b gpu; open_gate b; edit gpu mode=Active; floor gpu; pod c gpu; open_gate c
         write gpu leases=a fenced=true open=false",
    );
}

#[test]
fn missing_limit_is_ignored_on_request() {
    assert_valid("limit gpu 1; pod a gpu,db if-missing=Ignore; write gpu +a; open_gate a gpu");
}

#[test]
fn ungated_pod_is_counted_with_token_zero() {
    assert_valid("limit gpu 1; ungated a gpu; write gpu +a(token=0); delete a; write gpu -a");
}

#[test]
fn operator_releases_live_holder() {
    assert_valid("limit gpu 1; holder a gpu; run a; release gpu a; write gpu -a; holder b gpu");
}

#[test]
fn proof_frees_a_confirmed_limit() {
    let stopped = "run a; finish a; write gpu -a";
    let never_bound = "delete a; write gpu -a";
    let node_gone = "run a; fail a; delete node-1; write gpu -a; holder b gpu";
    let taint = r#"[{"key":"node.kubernetes.io/out-of-service"}]"#;
    let switched_off = &format!("run a; delete a; edit node-1 taints={taint}; write gpu -a");
    for end in [stopped, never_bound, node_gone, switched_off] {
        let mut script = Script::from("limit gpu 1 releasePolicy=Confirmed; holder a gpu");
        script.play(end);
        assert_valid(&script);
    }
}

#[test]
fn pod_reusing_a_name_is_a_different_holder() {
    assert_valid(
        "limit gpu 1; holder a gpu; delete a; pod a gpu; write gpu -a
         write gpu +a; open_gate a gpu",
    );
}

#[test]
fn stale_lease_is_removed_after_manual_ungate() {
    assert_valid("limit gpu 1; pod a gpu; write gpu +a; raise a; ungate a; by-hand; write gpu -a");
}

#[test]
fn manually_removed_lease_is_restored() {
    assert_valid("limit gpu 1; holder a gpu; write gpu -a; by-hand; write gpu leases=a");
}

#[test]
fn overcommitted_recount_may_raise_token_floor() {
    assert_valid(
        "limit gpu 2; holder a gpu; holder b gpu; delete gpu; create gpu 1; floor gpu
         write gpu adopted=a,b fenced=true lastToken=500",
    );
}

#[test]
fn disabled_or_recounting_limit_may_list_no_holders() {
    assert_valid(
        "limit gpu 1; holder a gpu; run a; edit gpu mode=Disabled; write gpu -a
         edit gpu mode=Active; floor gpu; write gpu leases=a fenced=true
         write gpu fenced=false; write gpu -a; write gpu leases=a fenced=true",
    );
}

#[test]
fn gate_opens_after_open_limit_was_deleted() {
    assert_valid(
        "limit gpu 1; edit gpu mode=Disabled; write gpu open=true fenced=false
         pod a gpu; pod b gpu; delete gpu; open_gate a; create gpu 1; open_gate b
         floor gpu; write gpu fenced=true",
    );
}

#[test]
fn running_pod_may_get_lease_with_recorded_token() {
    assert_valid(
        "limit gpu 2; holder a gpu; pod b gpu; open_gate b gpu(token=50); by-hand
         write gpu +b(token=50)",
    );
}

#[test]
fn limit_grows_and_shrinks_between_lease_and_start() {
    assert_valid(
        "limit gpu 1; pod a gpu; write gpu +a; edit gpu slots=2; holder b gpu
         edit gpu slots=1; open_gate a gpu",
    );
}

#[test]
fn first_batch_has_no_predecessor() {
    let mut script = Script::from("create gpu 1");
    script.edit("gpu", |it| it["status"] = json!({"batch": ""}));
    script.edit("gpu", |limit| {
        limit["status"] = json!({"batch": "b1", "lastToken": 5})
    });
    assert_valid(&script);
}
