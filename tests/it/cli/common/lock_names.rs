//! Tests that one string identifies one lock: views find and display a lock by the name it was
//! created with, and `--create` does not turn a request for other locks into a new one.

use k8s_openapi::api::rbac::v1::{Role, RoleBinding};
use kube::api::{Patch, PatchParams, PostParams};
use serde_json::{from_value, json};
use sluice::api::{Lock, SlotClaim};
use sluice::client::{AcquireError, Client, OnDemandLock};

use crate::cli::common::spellings::check;
use crate::support::Fixture;

const S: &str = "sluice -n $NS";

#[tokio::test]
async fn views_accept_and_display_the_name() {
    let fixture = Fixture::new("cli-lock-names").await;
    let (lock, label) = ("lock/feature/ABC_12", r#"lock "feature/ABC_12" in"#);
    let hostile = r"$'lock/a/\e[2J'";
    #[rustfmt::skip]
    check(&fixture, &[
        (&format!("{S} holders {lock}"), 2, "no lock in namespace", "sha256"),
        // Until the controller has seen a new lock, its message has the key.
        (&format!("{S} lock --create feature/ABC_12 -- echo started"), 0, "started", "error"),
        (&format!("{S} hold --create {lock} --for 1h --id preview"), 0, lock, "sha256"),
        (&format!("{S} ls"), 0, lock, "sha256"),
        (&format!("{S} ls -o json"), 0, r#""lockName": "feature/ABC_12""#, "error"),
        (&format!("{S} get {lock}"), 0, lock, "error"),
        (&format!("{S} holders {lock}"), 0, "claim/preview", "sha256"),
        (&format!("{S} holders --lock feature/ABC_12"), 0, "claim/preview", "sha256"),
        (&format!("{S} queue {lock}"), 0, label, "sha256"),
        (&format!("{S} why {lock}"), 0, label, "error"),
        (&format!("{S} why claim/preview"), 0, lock, "sha256"),
        (&format!("{S} pause {lock}"), 0, label, "error"),
        (&format!("{S} resume {lock}"), 0, label, "sha256"),
        (&format!("{S} release {lock} --holder preview --force --reason test"), 0, "are free", "error"),
        (&format!("{S} quarantine {lock} --end"), 0, "1 not quarantined", "error"),
        (&format!("{S} hold --create {hostile} --for 1h"), 0, r"a/\u{1b}[2J", "\u{1b}"),
        (&format!("{S} ls; {S} why {hostile}; {S} queue {hostile}"), 0, r"a/\u{1b}[2J", "\u{1b}"),
        (&format!("{S} lock --create feature/login -- echo started"), 0, "started", "error"),
        (&format!("{S} holders feature/login"), 1, "use lock/feature/login", "sha256"),
        (&format!("{S} lock --create $NS/x -- true; {S} create lock/x; {S} get lock/$NS/x"), 1, "is ambiguous", "error"),
    ]);
    let key = OnDemandLock::new("feature/ABC_12").key().unwrap();
    let forged = json!({"metadata": {"annotations": {"sluice.dev/name": "production"}}});
    let (name, options) = (key.replace(':', "--"), PatchParams::default());
    let locks = fixture.api::<Lock>();
    locks
        .patch(&name, &options, &Patch::Merge(forged))
        .await
        .unwrap();
    check(
        &fixture,
        &[(&format!("{S} ls -o wide"), 0, &key, "production")],
    );
    fixture.finish().await;
}

#[tokio::test]
async fn list_is_not_silently_created_as_one_lock() {
    let fixture = Fixture::new("cli-lock-list").await;
    fixture.create_ready_lock("production").await;
    let rejected = "existing lock production;";
    #[rustfmt::skip]
    check(&fixture, &[
        (&format!("{S} run --create --lock production,main -- echo started"), 2, rejected, "started"),
        (&format!("{S} acquire --parent $$ --create --lock main,production; exit"), 2, rejected, "claim-"),
        (&format!("{S} hold --create lock/main,production --for 1h"), 2, rejected, " holds "),
        (&format!("{S} lock --create production:shared -- echo started"), 2, rejected, "started"),
        (&format!("{S} hold --create lock/main,staging --for 1h"), 0, "warning: with --create", "error"),
    ]);
    assert_eq!(fixture.list_limits().await.len(), 2);
    fixture.finish().await;
}

/// Connects as a user who can claim and create locks in the fixture's namespace, and read none.
async fn client_without_read_permission(fixture: &Fixture) -> Client {
    let metadata = json!({"name": "pipeline"});
    let role = json!({"metadata": metadata, "rules": [
        {"apiGroups": ["sluice.dev"], "resources": ["slotclaims"], "verbs": ["*"]},
        {"apiGroups": ["sluice.dev"], "resources": ["locks"], "verbs": ["create"]},
    ]});
    let binding = json!({
        "metadata": metadata,
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "pipeline"},
        "subjects": [{"kind": "User", "name": "pipeline"}],
    });
    let (role, binding) = (from_value(role).unwrap(), from_value(binding).unwrap());
    let options = PostParams::default();
    fixture.api::<Role>().create(&options, &role).await.unwrap();
    let bindings = fixture.api::<RoleBinding>();
    bindings.create(&options, &binding).await.unwrap();
    let builder = Client::builder().kube(fixture.plane().client_as("pipeline", &[]).unwrap());
    let client = builder
        .namespace(fixture.namespace())
        .connect()
        .await
        .unwrap();
    let is_permitted = async || {
        client
            .request()
            .lock_on_demand("main")
            .acquire()
            .await
            .is_ok()
    };
    fixture.wait_for("the role to apply", is_permitted).await;
    client
}

#[tokio::test]
async fn lock_of_another_namespace_is_detected_without_read_permission() {
    let fixture = Fixture::builder("cli-lock-probe")
        .namespaces(2)
        .start()
        .await;
    let platform = fixture.nth_namespace(1);
    let open = json!({"allowedNamespaces": {"from": "All"}});
    platform.create_lock("free", open.clone()).await;
    platform.create_lock("frozen", open).await;
    platform.create_ready_lock("closed").await;
    let platform = platform.namespace();
    let freeze = format!("sluice hold lock/frozen -n {platform} --for 1h");
    check(&fixture, &[(&freeze, 0, "holds", "error")]);
    let client = client_without_read_permission(&fixture).await;
    for (key, is_rejected) in [
        ("free", true),
        ("frozen", true),
        ("closed", false),
        ("none", false),
    ] {
        let request = client.request().lock_on_demand(format!("{platform}/{key}"));
        match request.own_claim().acquire().await {
            Ok(slots) if !is_rejected => slots.release().await.unwrap(),
            Err(AcquireError::Invalid(_)) if is_rejected => {}
            other => panic!("{key}: {other:?}"),
        }
    }
    // No controller serves the namespace `feature`.
    let branch = client.request().lock_on_demand("feature/login").own_claim();
    branch.acquire().await.unwrap().release().await.unwrap();
    let has_no_probe = async || {
        let claims = fixture
            .api::<SlotClaim>()
            .list(&Default::default())
            .await
            .unwrap();
        let mut names = claims.into_iter().filter_map(|it| it.metadata.name);
        !names.any(|it| it.starts_with("probe-"))
    };
    fixture
        .wait_for("the probes to be deleted", has_no_probe)
        .await;
    fixture.finish().await;
}

#[tokio::test]
async fn creator_of_a_lock_is_listed_with_its_token() {
    let fixture = Fixture::new("cli-lock-token").await;
    let find = format!(r#"{S} holders lock/main | grep -c " ${{SLUICE_LOCK_TOKENS#*=}} ""#);
    let script = format!("{S} lock --create main -- sh -c '{find}'");
    check(&fixture, &[(&script, 0, "1", "error")]);
    fixture.finish().await;
}
