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

/// Returns the lines of a section's shell blocks, of which there must be exactly `N`.
fn lines_under<const N: usize>(heading: &str) -> [String; N] {
    let section = read_page(GUIDE).section(heading);
    let lines = section.blocks("sh").flat_map(str::lines);
    Vec::from_iter(lines.map(str::to_owned)).try_into().unwrap()
}

#[tokio::test]
async fn page_behaves_as_documented() {
    // `recipes` and `named_slots` test the other sections.
    let [gpu, render, ..] = code::<5>(GUIDE, "yaml", "\n---\n");
    let [resize, drain, resume] = lines_under("Resize or drain one worker");
    let [run] = lines_under("Use it from a program");
    let fixture = Fixture::new("workers-page").await;
    let shell = Shell::open(fixture.plane(), fixture.namespace()).await;
    shell.install("run-model", "sluice holders gpu");
    fixture.apply(&gpu).await;
    apply_gated(&fixture, &render).await;
    fixture.wait_for_granted("render").await;
    fixture.wait_for_holders("gpu--worker-1", ["render"]).await;
    fixture.wait_for_held_and_waiting("gpu", 1, 0).await;

    let holders = shell.run(&run).await;
    assert!(holders.contains("laptop"), "{holders}");

    shell.run(&resize).await;
    let family = fixture.get_limit("gpu").await;
    assert_eq!(family.spec()["perWorker"]["overrides"]["worker-1"], 4);

    tokio::join!(shell.run(&drain), fixture.delete_pod("render"));
    assert!(
        fixture
            .get_limit("gpu--worker-1")
            .await
            .holders()
            .is_empty()
    );
    let next = fixture.pod("next").slots("gpu").worker("worker-1");
    next.create().await;
    let is_paused = async || fixture.run_sluice("why next").contains("driver update");
    fixture
        .wait_for("the pause to block the pod", is_paused)
        .await;
    fixture.assert_gated("next").await;

    shell.run(&resume).await;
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
    let [_resize, drain, resume] = lines_under("Resize or drain one worker");

    for (worker, slots) in [("Small_1", 1), ("usual", 4)] {
        for command in [&drain, &resume] {
            shell.run(&command.replace("worker-1", worker)).await;
        }
        let after = fixture.get_limit("gpu").await;
        assert_eq!(after.spec()["perWorker"], before.spec()["perWorker"]);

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
