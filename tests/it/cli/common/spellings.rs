//! Tests everyday use: the spellings of kubectl and the SDKs, locks created on demand, nested
//! commands, and advice that matches both the cause and the subcommand.

use serde_json::json;

use crate::cli::acquire::script;
use crate::support::{Fixture, Output, run_to_exit};

/// Runs each script, and checks its exit code and that its output has one string but not another.
pub(crate) fn check(fixture: &Fixture, cases: &[(&str, i32, &str, &str)]) {
    for (text, expected, present, absent) in cases {
        let Output {
            code,
            stdout,
            stderr,
        } = run_to_exit(&mut script(fixture, text));
        let output = stdout + &stderr;
        assert!(
            code == Some(*expected) && output.contains(present) && !output.contains(absent),
            "{text}: {code:?}: {output}"
        );
    }
}

#[tokio::test]
async fn spellings_of_kubectl_and_the_sdks_work() {
    let fixture = Fixture::with_limit("cli-spellings", "gpu", 1).await;
    fixture.create_ready_lock("deploy").await;
    let created = fixture.run_sluice("create api --slots 10 --decay 1/hour");
    let settings = "api created with 10 slots and a refill rate of 1/hour\n";
    assert!(created.ends_with(settings), "{created}");
    fixture.run_sluice("create tokens --slots 100 --decay 100/d");
    let acquire = "sluice -n $NS release claim/$(sluice -n $NS acquire --parent $$ --slots gpu)";
    #[rustfmt::skip]
    check(&fixture, &[
        ("sluice -n $NS get slock/deploy", 0, "deploy", "error"),
        ("sluice --namespace=$NS get Lock deploy -o json", 0, "deploy", "error"),
        ("sluice -n $NS why claim nobody", 1, "nobody", "unexpected"),
        ("sluice -n $NS set slots gpu 2", 0, "now has 2 slots", "error"),
        (acquire, 0, "its slots are free", "error"),
        ("sluice -n $NS rate-limit api=7,tokens=60", 0, "", "warning"),
        ("sluice -n $NS rate-limit api=7 --timeout 0", 124, "api", "error"),
        ("sluice -n $NS rate-limit tokens --slots 41 --timeout 0", 124, "tokens", "error"),
        ("sluice -n $NS rate-limit api=3,tokens=40 --timeout 5s", 0, "", "warning"),
        ("sluice -n $NS rate-limit gpu", 123, "`sluice run --slots`", "sluice.dev/"),
        ("sluice -n $NS rate-limit deploy", 123, "`sluice lock deploy`", "--lock"),
        ("sluice -n $NS lock gpu -- true", 123, "`sluice run --slots gpu`", "--create"),
        ("sluice -n $NS lock slock/deploy -- true", 123, "`sluice lock deploy`", "--create"),
        ("sluice -n $NS run --slots nowhere -- true", 123, "--if-missing", "--create"),
    ]);
    fixture.finish().await;
}

#[tokio::test]
async fn every_write_names_its_field_manager() {
    let fixture = Fixture::new("cli-manager").await;
    for line in ["create gpu --slots 1", "set slots gpu 2", "pause gpu"] {
        fixture.run_sluice(line);
    }
    let limit = fixture.get_limit("gpu").await;
    let entries = limit.object().metadata.managed_fields.iter().flatten();
    let of_spec = entries.filter(|it| it.subresource.is_none());
    let managers: Vec<_> = of_spec.map(|it| it.manager.as_deref()).collect();
    assert_eq!(managers, [Some("sluice")]);
    fixture.finish().await;
}

#[tokio::test]
async fn exceeded_quota_is_not_blamed_on_a_missing_role() {
    let fixture = Fixture::with_limit("cli-quota", "gpu", 1).await;
    let hard = json!({"count/slotclaims.sluice.dev": "0", "count/locks.sluice.dev": "0"});
    let quota = json!({
        "apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "objects"},
        "spec": {"hard": hard},
    });
    fixture.apply_json(quota).await;
    // The quota controller can take half a minute to discover new kinds.
    let status = json!({"status": {"hard": hard, "used": hard}});
    fixture.run_kubectl(&format!(
        "patch quota objects --subresource=status --type=merge -p '{status}'"
    ));
    let lock = json!({"apiVersion": "sluice.dev/v1alpha1", "kind": "Lock", "metadata": {"name": "a"}, "spec": {}});
    let is_enforced = async || !fixture.may_create(lock.clone()).await;
    fixture.wait_for("the quota to apply", is_enforced).await;
    #[rustfmt::skip]
    check(&fixture, &[
        ("sluice -n $NS run --slots gpu -- true", 123, "exceeded quota", "role"),
        ("sluice -n $NS hold gpu --for 1h", 123, "exceeded quota", "role"),
        ("sluice -n $NS lock --create a -- true", 123, "exceeded quota", "role"),
        ("sluice -n $NS create lock/a", 1, "exceeded quota", "role"),
    ]);
    fixture.finish().await;
}

#[tokio::test]
async fn nested_command_reports_that_it_waits_for_its_caller() {
    let fixture = Fixture::with_limit("cli-nested", "gpu", 2).await;
    fixture.create_ready_lock("a").await;
    fixture.create_ready_lock("b").await;
    let caller = "waits for its own caller";
    let s = "sluice -n $NS";
    let exported = format!(r#"eval "$({s} hold lock/a --for 1h --id ci --export)""#);
    #[rustfmt::skip]
    check(&fixture, &[
        (&format!("{s} lock a -- {s} lock a --timeout 0 -- true"), 124, caller, "error"),
        (&format!("{s} lock a -- {s} lock b -- {s} hold lock/a --for 1h --timeout 0"), 124, caller, "error"),
        (&format!("{s} run --slots gpu -- {s} acquire --parent $$ --slots gpu=2 --timeout 0; exit"), 124, caller, "error"),
        (&format!("{s} run --slots gpu -- {s} run --slots gpu -- true"), 0, "", caller),
        (&format!("{s} lock a:shared -- {s} lock a:shared -- true"), 0, "", caller),
        (&format!("{exported}; {s} hold lock/a --for 2h --id ci"), 0, "claim/ci", caller),
        (&format!("{exported}; {s} lock a --timeout 0 -- true"), 124, caller, "error"),
    ]);
    fixture.finish().await;
}

#[tokio::test]
async fn lock_per_branch_is_created_on_demand_and_shared_with_the_sdk() {
    let fixture = Fixture::new("cli-on-demand").await;
    let client = sluice::client::Client::builder().config(fixture.plane().config());
    let client = client
        .namespace(fixture.namespace())
        .connect()
        .await
        .unwrap();
    let request = client
        .request()
        .lock_on_demand("feature/ABC_12")
        .own_claim();
    let held = request.acquire().await.unwrap();
    let (s, busy) = ("sluice -n $NS", "feature/ABC_12 --create --timeout 0");
    #[rustfmt::skip]
    check(&fixture, &[
        (&format!("{s} lock {busy} -- true"), 124, "is not free", "error"),
        (&format!("{s} run --lock {busy} -- true"), 124, "is not free", "error"),
        (&format!("{s} acquire --parent $$ --lock {busy}; exit"), 124, "is not free", "error"),
        (&format!("{s} hold --for 1h lock/{busy}"), 124, "is not free", "error"),
        (&format!("{s} lock --create feature/ABC_12 --timeout 4s -- true"), 124, "is held", "sha256"),
        (&format!("{s} lock --create feature/abc-12 -- echo ran"), 0, "ran", "warning"),
        (&format!("{s} hold --create 'lock/fix, größe' --shared --for 1h"), 0, "lock/fix, größe:shared", "warning"),
        (&format!("{s} lock --create 'fix, größe' --shared --timeout 0 -- true"), 0, "", "warning"),
        (&format!("{s} lock --create main:shared -- true"), 0, "use --shared", "error"),
        (&format!("{s} lock main -- true"), 123, "add --create", "annotation"),
    ]);
    held.release().await.unwrap();
    let locks = fixture.list_limits().await;
    assert_eq!(locks.len(), 4);
    assert!(locks.iter().all(|it| it.spec()["idleSeconds"] == 3_600));
    fixture.finish().await;
}
