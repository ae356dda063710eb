//! Applies the manifests and runs the commands in docs/workers.md, and the README's per-worker example.

use serde_json::{Value, json};

use super::named_slots::apply_gated;
use crate::support::{Fixture, Shell, read_page, read_repository_file};

const GUIDE: &str = "docs/workers.md";

/// Returns a page's code blocks in a language, split at `separator`. There must be exactly `N`
/// parts, so that none is untested.
fn code<const N: usize>(page: &str, language: &str, separator: &str) -> [String; N] {
    let page = read_page(page);
    let parts = page
        .blocks(language)
        .flat_map(|it| it.trim_end().split(separator));
    Vec::from_iter(parts.map(str::to_owned)).try_into().unwrap()
}

#[tokio::test]
async fn page_behaves_as_documented() {
    // `recipes` tests the parts that this test ignores.
    let [
        gpu,
        render,
        exports,
        _tenants,
        process,
        preview,
        extended,
        step,
    ] = code(GUIDE, "yaml", "\n---\n");
    let [
        resize,
        _create_exports,
        _export,
        _create_total,
        _create_tenants,
        drain,
        applied,
        ready,
        drained,
        restore,
        run,
        advertise,
    ] = code(GUIDE, "sh", "\n");
    let [get, select, scale] = code("docs/families.md", "sh", "\n");
    let fixture = Fixture::new("workers-page").await;
    let shell = Shell::open(fixture.plane(), fixture.namespace()).await;
    shell.install("run-model", "sluice holders gpu");
    for family in [gpu, exports, preview] {
        fixture.apply(&family).await;
    }
    apply_gated(&fixture, &render).await;
    fixture.wait_for_granted("render").await;
    fixture.wait_for_holders("gpu--worker-1", ["render"]).await;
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

    for command in [scale, resize, drain, applied, ready] {
        shell.run(&command).await;
    }
    fixture
        .pod("next")
        .slots("gpu")
        .worker("worker-1")
        .create()
        .await;
    fixture.delete_pod("render").await;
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
    let example = read_repository_file("examples/gpu.yaml");
    let [_plain_limit, _annotation, excerpt] = code("README.md", "yaml", "\n\n");
    assert!(example.contains(&excerpt), "{excerpt}");
    let [pods, status] = code("README.md", "text", "\n\n");
    let [limits] = code(GUIDE, "text", "\n\n");

    let manifests = Vec::from_iter(example.split("\n---\n"));
    let [limit, lock, train, render, evaluate] = manifests.try_into().unwrap();
    let fixture = Fixture::new("readme").await;
    fixture.apply(limit).await;
    fixture.apply(lock).await;
    for (name, manifest) in [("train", train), ("render", render)] {
        apply_gated(&fixture, manifest).await;
        fixture.wait_for_granted(name).await;
    }
    apply_gated(&fixture, evaluate).await;

    let shell = Shell::open(fixture.plane(), fixture.namespace()).await;
    for table in [pods, limits] {
        let (command, documented) = table.strip_prefix("$ ").unwrap().split_once('\n').unwrap();
        let matches = async || {
            cells_without_ages(&shell.run(command).await) == cells_without_ages(documented)
        };
        fixture.wait_for("the documented table", matches).await;
    }

    let (command, documented) = status
        .strip_prefix("$ ")
        .unwrap()
        .split_once("\n...\n")
        .unwrap();
    let printed = shell.run(command).await;
    let stable_fields = |text: &str| {
        let mut limit: Value = serde_yaml::from_str(text).expect(&printed);
        let leases = limit["status"]["leases"].as_array_mut().unwrap();
        let mut lease = leases
            .iter_mut()
            .find(|it| it["name"] == "train")
            .unwrap()
            .take();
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
