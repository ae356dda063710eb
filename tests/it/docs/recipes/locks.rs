//! Tests the recipes for skipping a run, locking by name, one replica, and migrating in an init container.

use serde_json::json;
use sluice::client::OnDemandLock;

use super::reader::{Reader, Recipe};
use crate::support::{Fixture, read_repository_file};

const PAGE: &str = "docs/scripts.md";
const SKIP: &str = "Skip a run while the previous one is running";
const BRANCH: &str = "Lock a branch, table or partition by name";
const ONE_REPLICA: &str = "Run something in one replica";
const MIGRATE: &str = "Migrate a database from one replica at a time";

#[tokio::test]
async fn overlapping_run_is_skipped_and_failures_are_reported() {
    let fixture = Fixture::new("cli-recipe-skip").await;
    let reader = Reader::open(&fixture).await;
    reader.install_blocking("sync-orders");
    let [create, sync] = Recipe::on_page(PAGE, SKIP).commands();
    assert_eq!(reader.exit_code(&sync).await, 1, "the lock is missing");
    reader.run(&create).await;
    fixture
        .wait_for_lock("sync", "fenced", |it| it.is_fenced())
        .await;

    tokio::join!(reader.run_as("first", &sync), async {
        reader.started("first").await;
        reader.run_as("skipped", &sync).await;
        reader.unblock().await;
    });
    assert_eq!(reader.log().await, ["start first", "end first"]);

    fixture.wait_for_lock_holders("sync", []).await;
    let failing = format!("export RUN=failing CODE=124\n{sync}");
    assert_eq!(reader.exit_code(&failing).await, 1);
    assert_eq!(reader.log().await[2..], ["start failing", "end failing"]);
    fixture.finish().await;
}

#[tokio::test]
async fn each_branch_has_a_lock_that_needs_the_documented_permission() {
    let fixture = Fixture::new("cli-recipe-branch").await;
    let reader = Reader::open(&fixture).await;
    reader.install_blocking("deploy-preview");
    let [deploy, role, binding] = Recipe::on_page(PAGE, BRANCH).commands();
    let deploy = deploy.replace(
        "feature/ABC_12 -- echo deploying",
        "$BRANCH -- deploy-preview",
    );
    let kubeconfig = reader.claimer("ci").await;
    let [feature, main] = ["feature/ABC_12", "main"]
        .map(|branch| format!("export KUBECONFIG='{kubeconfig}' BRANCH={branch}\n{deploy}"));
    assert_eq!(reader.exit_code(&feature).await, 123);
    reader.run(&role).await;
    reader.run(&binding).await;
    reader
        .wait_for_create_permission(&kubeconfig, "locks")
        .await;

    tokio::join!(
        reader.run_as("first", &feature),
        async {
            reader.started("first").await;
            tokio::join!(
                reader.run_as("second", &feature),
                reader.run_as("main", &main)
            );
        },
        async {
            reader.started("main").await;
            reader.wait_for_queued(1).await;
            assert_eq!(reader.log().await, ["start first", "start main"]);
            reader.unblock().await;
        }
    );
    let mut log = reader.log().await;
    log.retain(|it| !it.ends_with("main"));
    let in_turn = ["start first", "end first", "start second", "end second"];
    assert_eq!(log, in_turn);
    let key = OnDemandLock::new("deploy-feature/ABC_12").key().unwrap();
    let lock = fixture.get_lock(&key.replace(':', "--")).await;
    assert_eq!(lock.spec()["idleSeconds"], 3_600);
    fixture.finish().await;
}

/// Runs the command for three replicas, which have only the documented role. The neighbour keeps
/// its own lock of that name busy.
#[tokio::test]
async fn one_replica_runs_the_scheduler() {
    let builder = Fixture::builder("recipe-replica").namespaces(2);
    let fixture = builder.start().await;
    let neighbour = fixture.nth_namespace(1);
    neighbour.create_ready_lock("scheduler").await;
    let pod = neighbour.pod("unused").locks("scheduler");
    neighbour.create_job("busy", 3, pod).await;

    let reader = Reader::open(&fixture).await;
    let scheduler = r#"trap 'echo "end $RUN" >> ~/log; exit' TERM
echo "start $RUN" >> ~/log
while [ -d ~ ]; do sleep 0.05; done"#;
    reader.install("python", scheduler);
    let [create, schedule] = Recipe::on_page(PAGE, ONE_REPLICA).commands();
    reader.run(&create).await;
    let kubeconfig = reader.claimer("shop").await;
    let replica = async |name: &str| {
        let script = format!(
            "export KUBECONFIG='{kubeconfig}' RUN={name}\n{schedule} &\necho $! > ~/{name}; wait $!"
        );
        reader.exit_code(&script).await
    };

    let second = async {
        reader.started("first").await;
        replica("second").await
    };
    let third = async {
        reader.wait_for_queued(1).await;
        replica("third").await
    };
    let operate = async {
        reader.wait_for_queued(2).await;
        assert_eq!(reader.log().await, ["start first"]);
        reader.run("kill $(cat ~/first)").await;
        reader.started("second").await;

        let holder = "kubectl get slock scheduler -o jsonpath='{.status.leases[0].name}'";
        let delete = format!("kubectl delete slotclaim $({holder})");
        reader.run(&delete).await;
        reader.started("third").await;
        reader.run("kill $(cat ~/third)").await;
    };
    let (_, lost, _, ()) = tokio::join!(replica("first"), second, third, operate);

    assert_eq!(lost, 122);
    let in_turn =
        ["first", "second", "third"].map(|name| [format!("start {name}"), format!("end {name}")]);
    assert_eq!(reader.log().await, in_turn.concat());
    let lock = neighbour.get_lock("scheduler").await;
    assert_eq!((lock.holders().len(), lock.number("waiting")), (1, 2));
    fixture.finish().await;
}

/// Simulated nodes run no containers, so this runs the init container's command for each replica,
/// with the credentials of the pods' ServiceAccount.
#[tokio::test]
async fn replicas_migrate_in_turn() {
    let fixture = Fixture::new("cli-recipe-migrate").await;
    let reader = Reader::open(&fixture).await;
    reader.install_blocking("migrate");
    reader.install_claimer_role().await;
    let recipe = Recipe::on_page(PAGE, MIGRATE);
    for line in recipe.lines() {
        reader.run(&line.replace("--clusterrole=", "--role=")).await;
    }
    let [mut template] = recipe.manifests();
    let labels = json!({"app": "shop"});
    template["metadata"] = json!({"labels": labels});
    let deployment = json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "shop"},
        "spec": {"replicas": 3, "selector": {"matchLabels": labels}, "template": template},
    });
    fixture.apply_json(deployment).await;
    let are_created = async || fixture.list_pods().await.len() == 3;
    fixture.wait_for("three replicas", are_created).await;

    let pod = fixture.list_pods().await.remove(0).spec.unwrap();
    let account = pod.service_account_name.unwrap();
    let kubeconfig = reader.kubeconfig_of(&account).await;
    let command = pod.init_containers.unwrap().remove(0).command.unwrap();
    let init = format!("KUBECONFIG='{kubeconfig}' '{}'", command.join("' '"));
    let replica = || reader.run_as("replica", &init);
    tokio::join!(replica(), replica(), replica(), async {
        reader.started("replica").await;
        reader.wait_for_queued(2).await;
        reader.unblock().await;
    });
    let in_turn = ["start replica", "end replica"].repeat(3);
    assert_eq!(reader.log().await, in_turn);
    // The replicas keep running without the lock.
    fixture.wait_for_lock_holders("migration", []).await;
    fixture.finish().await;
}

#[test]
fn migration_image_copies_the_binary_from_its_path_in_the_image() {
    let recipe = Recipe::on_page(PAGE, MIGRATE);
    let copy = recipe.blocks("dockerfile")[0];
    let source = copy.split_whitespace().nth(2).unwrap();
    let entrypoint = format!("ENTRYPOINT [\"{source}\"]");
    assert!(
        read_repository_file("Dockerfile").contains(&entrypoint),
        "{copy}"
    );
}
