//! Applies the manifests and runs the commands in docs/workers.md, and the README's per-worker example.

use serde_json::{Value, json};

use super::named_slots::apply_gated;
use crate::support::{Fixture, Shell, read_page};

/// Returns the page's code blocks in a language, split at `separator`. There must be exactly `N`
/// parts, so that none is untested.
fn code<const N: usize>(language: &str, separator: &str) -> [String; N] {
    let page = read_page("docs/workers.md");
    let parts = page
        .blocks(language)
        .flat_map(|it| it.trim_end().split(separator));
    Vec::from_iter(parts.map(str::to_owned)).try_into().unwrap()
}

#[tokio::test]
async fn page_behaves_as_documented() {
    let [gpu, finetune, process, exports, preview, extended, step] = code("yaml", "\n---\n");
    let [
        run,
        get,
        select,
        scale,
        drain,
        applied,
        ready,
        drained,
        restore,
        advertise,
    ] = code("sh", "\n");
    let fixture = Fixture::new("workers-page").await;
    let shell = Shell::open(fixture.plane(), fixture.namespace()).await;
    shell.install("run-model", "sluice holders gpu");
    for family in [gpu, exports, preview] {
        fixture.apply(&family).await;
    }
    apply_gated(&fixture, &finetune).await;
    fixture.wait_for_granted("finetune").await;
    fixture
        .wait_for_holders("gpu--worker-1", ["finetune"])
        .await;
    fixture.wait_for_held_and_waiting("gpu", 1, 0).await;

    // The test's nodes run no containers, so the shell runs their commands.
    for manifest in [&process, &extended, &step] {
        shell
            .run(&format!(
                "kubectl apply --dry-run=server -f - <<'END'\n{manifest}\nEND"
            ))
            .await;
    }
    let step: Value = serde_yaml::from_str(&step).unwrap();
    let step = step["spec"]["containers"][0]["command"][2]
        .as_str()
        .unwrap();
    for (variable, command) in [("SLUICE_WORKER", &*run), ("NODE", step)] {
        let holders = shell
            .run(&format!("export {variable}=gke--{variable}; {command}"))
            .await;
        assert!(holders.contains(&format!("gke--{variable}")), "{holders}");
    }
    let node = "NODE=$(kubectl get node -o jsonpath='{.items[0].metadata.name}')";
    let node = shell
        .run(&format!("{node}; {advertise} --dry-run=server -o json"))
        .await;
    let node: Value = serde_json::from_str(&node).unwrap();
    assert_eq!(node["status"]["capacity"]["example.com/build"], json!("2"));

    for (family, label, slots) in [("exports", "customer", 5), ("preview", "branch", 1)] {
        for index in 0..=slots {
            let pod = fixture.pod(&format!("{family}-{index}")).slots(family);
            pod.label(label, "big_co").create().await;
        }
        fixture.wait_for_held_and_waiting(family, slots, 1).await;
    }
    for command in [get, select] {
        assert!(shell.run(&command).await.contains("big_co"), "{command}");
    }

    for command in [scale, drain, applied, ready] {
        shell.run(&command).await;
    }
    fixture
        .pod("next")
        .slots("gpu")
        .worker("worker-1")
        .create()
        .await;
    fixture.delete_pod("finetune").await;
    fixture
        .wait_for_held_and_waiting("gpu--worker-1", 0, 1)
        .await;
    shell.run(&drained).await;
    shell.run(&restore).await;
    fixture.wait_for_granted("next").await;
    fixture.finish().await;
}

#[tokio::test]
async fn servicing_an_idle_worker_leaves_its_size_as_it_was() {
    let fixture = Fixture::new("workers-service").await;
    let spec = json!({"slots": 4, "perWorker": {"overrides": {"Small_1": 1}}});
    fixture.create_limit("gpu", spec).await;
    let before = fixture.get_limit("gpu").await;
    let shell = Shell::open(fixture.plane(), fixture.namespace()).await;
    let first_command = |text: &str| text.split('`').nth(1).unwrap().to_owned();

    for (worker, slots) in [("Small_1", 1), ("usual", 4)] {
        let advice = fixture.assert_sluice_fails(&format!("pause gpu:{worker}"));
        let drained = shell.run(&first_command(&advice)).await;
        assert!(drained.contains(&format!("was {slots})")), "{drained}");
        shell.run(&first_command(&drained)).await;
        assert_eq!(fixture.get_limit("gpu").await.spec(), before.spec());

        let details = crate::cli::output_json(&fixture, &format!("get gpu:{worker}"));
        assert_eq!(
            [&details["slots"], &details["reason"]],
            [&json!(slots), &json!("Idle")]
        );
        for (command, expected) in [
            ("why", "0 holders"),
            ("holders", "no holders"),
            ("queue", "no pods"),
        ] {
            let output = fixture.run_sluice(&format!("{command} gpu:{worker}"));
            assert!(output.contains(expected), "{command}: {output}");
        }
    }
}

/// Returns the cells of a table that kubectl printed, except for ages such as `5s` and `2m`.
fn cells_without_ages(table: &str) -> Vec<&str> {
    let is_age = |cell: &str| cell.starts_with(char::is_numeric) && cell.ends_with(['s', 'm']);
    table.split_whitespace().filter(|it| !is_age(it)).collect()
}

#[tokio::test]
async fn readme_manifests_produce_its_lease() {
    let readme = read_page("README.md");
    let block = |language| readme.blocks(language).next().unwrap();
    let manifests = Vec::from_iter(block("yaml").split("\n---\n"));
    let [limit, lock, pod] = manifests.try_into().unwrap();
    let fixture = Fixture::new("readme").await;
    fixture.apply(limit).await;
    fixture.apply(lock).await;
    apply_gated(&fixture, pod).await;
    fixture.wait_for_granted("train").await;
    fixture.wait_for_held_and_waiting("gpu", 1, 0).await;

    let shell = Shell::open(fixture.plane(), fixture.namespace()).await;
    let (table, status) = block("text")[2..].split_once("\n$ ").unwrap();
    let (command, documented) = table.split_once('\n').unwrap();
    let matches =
        async || cells_without_ages(&shell.run(command).await) == cells_without_ages(documented);
    fixture.wait_for("the README's table", matches).await;

    let (command, documented) = status.split_once("\n...\n").unwrap();
    let printed = shell.run(command).await;
    let stable_fields = |text: &str| {
        let mut limit: Value = serde_yaml::from_str(text).expect(&printed);
        let mut lease = limit["status"]["leases"][0].take();
        for varying in ["uid", "token", "grantedAt"] {
            assert!(!lease[varying].take().is_null(), "{text}");
        }
        // Each recount of a new limit can raise the attempt.
        lease["attempt"] = Value::Null;
        lease
    };
    assert_eq!(stable_fields(&printed), stable_fields(documented));
    fixture.finish().await;
}
