//! Tests the commands that create, change, display and acquire named slots.

use serde_json::{Value, json};
use sluice_testenv::Page;

use crate::cli::acquire::script;
use crate::cli::output_json;
use crate::cli::ui::wait_for_text;
use crate::support::browser::Browser;
use crate::support::{Fixture, Output, run_to_exit};

/// Runs a command that must succeed, and returns its stderr.
fn notes(fixture: &Fixture, line: &str) -> String {
    let Output { code, stderr, .. } = run_to_exit(&mut fixture.sluice_command(line));
    assert_eq!(code, Some(0), "{line}: {stderr}");
    stderr
}

/// Asserts that a command fails with the exit code `code` and a message that contains `expected`.
fn assert_fails(fixture: &Fixture, line: &str, code: i32, expected: &str) {
    let Output {
        code: actual,
        stderr,
        ..
    } = run_to_exit(&mut fixture.bare_sluice_command(&in_namespace(fixture, line)));
    assert_eq!(actual, Some(code), "{line}: {stderr}");
    assert!(stderr.contains(expected), "{line}: {stderr}");
}

/// Adds the namespace flag to a command line, ahead of any `--`.
fn in_namespace(fixture: &Fixture, line: &str) -> String {
    let (flags, command) = line.split_at(line.find(" -- ").unwrap_or(line.len()));
    format!("{flags} -n {}{command}", fixture.namespace())
}

/// Returns whether a table has a row that starts with `words`.
fn has_row(table: &str, words: &str) -> bool {
    let row = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
    table.lines().any(|line| row(line).starts_with(words))
}

async fn paused_names(fixture: &Fixture, limit: &str) -> Value {
    fixture.get_limit(limit).await.spec()["pausedNames"].clone()
}

#[tokio::test]
async fn holders_and_paused_names_are_displayed() {
    let fixture = Fixture::new("cli-names").await;
    let ns = fixture.namespace();
    assert_eq!(
        fixture.run_sluice("create env --names amber,birch,cedar"),
        format!("limit {ns}/env created with 3 slots (names: amber, birch, cedar)\n")
    );
    fixture.create_granted_pod("a", "env").await;
    let paused = fixture.run_sluice("pause env --name amber,birch --reason 'disk full'");
    assert!(
        paused.contains(&format!("is paused; pod {ns}/a keeps it")),
        "{paused}"
    );
    fixture.pod("b").slots("env=2").create().await;
    fixture.wait_for_event("b", "NamesPaused").await;

    let holders = fixture.run_sluice("holders env");
    for row in [
        "NAMESPACE NAME SLOTS SLOT SINCE",
        &format!("{ns} a 1 amber"),
        "birch disk full",
    ] {
        assert!(has_row(&holders, row), "{row}: {holders}");
    }
    let holders = output_json(&fixture, "holders env");
    assert_eq!(holders["items"][0]["slotNames"], json!(["amber"]));
    assert_eq!(
        holders["pausedNames"][1],
        json!({"name": "birch", "reason": "disk full"})
    );
    let details = fixture.run_sluice("get env");
    for row in [&format!("amber Paused pod {ns}/a disk full"), "cedar Free"] {
        assert!(has_row(&details, row), "{row}: {details}");
    }
    assert!(has_row(
        &fixture.run_sluice("why a"),
        &format!("{ns} env 1 yes amber")
    ));
    let why = output_json(&fixture, "why b");
    assert_eq!(
        why["command"],
        format!("sluice resume env --name amber -n {ns}")
    );
    assert!(
        why["message"].as_str().unwrap().contains("disk full"),
        "{why}"
    );
    for line in ["limits", "queue env", "why climit/env", "resume env"] {
        let notes = notes(&fixture, line);
        assert!(notes.contains("birch (disk full)"), "{line}: {notes}");
    }

    assert_eq!(
        fixture.run_sluice("resume env --name birch"),
        format!("name birch of limit {ns}/env is resumed\n")
    );
    fixture.wait_for_granted("b").await;
    let limits = output_json(&fixture, "why b")["limits"].clone();
    assert_eq!(limits[0]["slotNames"], json!(["birch", "cedar"]));
    fixture.finish().await;
}

#[tokio::test]
async fn names_are_added_replaced_and_scaled() {
    let fixture = Fixture::with_limit("cli-set-names", "env", 2).await;
    fixture.create_granted_pod("old", "env").await;
    assert!(has_row(
        &fixture.run_sluice("holders env"),
        "NAMESPACE NAME SLOTS SINCE"
    ));
    let plain = output_json(&fixture, "holders env").to_string()
        + &output_json(&fixture, "get env").to_string();
    assert!(!plain.contains("Names\""), "{plain}");

    let stderr = notes(&fixture, "set names env a,b,c");
    assert!(stderr.contains("1 holder without a name"), "{stderr}");
    for line in ["limits", "get env", "why climit/env"] {
        let notes = notes(&fixture, line);
        assert!(
            notes.contains("3 names but 2 slots, so c is unused"),
            "{line}: {notes}"
        );
    }
    assert_eq!(
        output_json(&fixture, "get env")["unusedNames"],
        json!(["c"])
    );
    fixture.pod("new").slots("env").create().await;
    fixture.wait_for_event("new", "UnnamedHolders").await;
    fixture.terminate_pod("old").await;
    fixture.wait_for_granted("new").await;

    assert_eq!(notes(&fixture, "set slots env 3"), "");
    let stderr = notes(&fixture, "set names env 0..3");
    assert!(stderr.contains("until their holders finish: a"), "{stderr}");
    let limit = fixture.get_limit("env").await;
    assert_eq!(
        (&limit.spec()["slots"], &limit.spec()["slotNames"]),
        (&json!(4), &json!(["0..3"]))
    );
    fixture.finish().await;
}

#[tokio::test]
async fn workers_name_is_paused_in_its_family() {
    let fixture = Fixture::new("cli-worker-names").await;
    fixture.run_sluice("create gpu --names 0..3 --per-worker");
    let stderr = notes(&fixture, "pause gpu:w --name 0 --reason 'ECC errors'");
    assert!(
        stderr.contains("worker w has no limit at the moment"),
        "{stderr}"
    );
    fixture.run_sluice("pause gpu --name 2");
    assert_eq!(
        paused_names(&fixture, "gpu").await,
        json!({"w:0": "ECC errors", "2": ""})
    );
    let run = "run --slots gpu=2 --worker w --timeout 60s -- printenv SLUICE_SLOT_NAMES_GPU";
    let Output {
        stdout: names,
        stderr,
        ..
    } = run_to_exit(&mut fixture.bare_sluice_command(&in_namespace(&fixture, run)));
    assert_eq!(names, "1,3\n", "{stderr}");

    assert_fails(
        &fixture,
        "resume gpu:w --name 2",
        1,
        "paused for all workers",
    );
    assert_fails(
        &fixture,
        "set names gpu:w 0..7",
        1,
        "`sluice set names gpu NAMES",
    );
    assert_fails(&fixture, "set slots gpu:w 5", 2, "has only 4 names (0..3)");
    for (verb, expected) in [("pause", "0\n1\n2\n3\n:4\n"), ("resume", "0\n:4\n")] {
        let line = format!(
            "__complete {verb} gpu:w -n {} --name ''",
            fixture.namespace()
        );
        // Completion returns no candidates if the server takes more than two seconds.
        let completes =
            async || run_to_exit(&mut fixture.bare_sluice_command(&line)).stdout == expected;
        fixture.wait_for(&line, completes).await;
    }
    fixture.run_sluice("resume gpu:w --name 0");
    assert_eq!(paused_names(&fixture, "gpu").await, json!({"2": ""}));
    fixture.run_sluice("resume gpu --name 2");
    assert!(output_json(&fixture, "get gpu")["pausedNames"].is_null());
    fixture.finish().await;
}

#[tokio::test]
async fn invalid_input_is_rejected_and_changes_nothing() {
    let fixture = Fixture::builder("cli-bad-names")
        .controllers(0)
        .start()
        .await;
    fixture
        .apply(&fixture.run_sluice("create env --names amber,birch --dry-run"))
        .await;
    fixture.create_limit("plain", json!({"slots": 1})).await;
    fixture
        .create_limit(
            "api",
            json!({"slots": 1, "decay": {"slots": 1, "perSeconds": 1}}),
        )
        .await;
    let before = fixture.get_limit("env").await.spec().clone();
    assert_eq!(before["slots"], 2);
    for (line, expected) in [
        ("create new --names a,b,a", "\"a\" is listed twice"),
        ("create new --names a --slots 2", "2 slots need 2 names"),
        ("set names env 5..1", "\"5..1\" is reversed"),
        ("set names env a --slots 2", "2 slots need 2 names"),
        ("set names api a", "a rate limit cannot have slot names"),
        ("set slots env 3", "has only 2 names (amber, birch)"),
        (
            "pause env --name amber,brich",
            "\"brich\", so nothing was changed; its names are amber, birch",
        ),
        ("pause env --name ''", "no slot name \"\""),
        ("pause plain --name a", "has no slot names"),
        ("pause lock/door --name a", "is a lock"),
        ("resume env --name brich", "its names are amber, birch"),
        ("report env -- true", "has slot names"),
    ] {
        assert_fails(&fixture, line, 2, expected);
    }
    assert_fails(&fixture, "create env --names a", 1, "already exists");
    assert_eq!(*fixture.get_limit("env").await.spec(), before);
    assert!(fixture.get_limit_opt("new").await.is_none());
}

#[tokio::test]
async fn commands_and_scripts_receive_only_their_own_names() {
    let fixture = Fixture::with_limit("cli-name-variables", "env--plain", 1).await;
    for (key, names) in [("env", "amber"), ("a-b", "x"), ("a.b", "y")] {
        fixture.run_sluice(&format!("create {key} --names {names}"));
    }
    let Output {
        code,
        stdout,
        stderr,
    } = run_to_exit(&mut script(
        &fixture,
        r#"
        set -e
        run="sluice run -n $NS --timeout 60s --slots"
        acquire="sluice acquire -n $NS --parent $$ --timeout 60s --slots"
        show='echo "${SLUICE_SLOT_NAMES_ENV-unset} ${SLUICE_SLOT_NAMES_A_B-unset}"'
        $run env -- $run a-b -- sh -c "$show"
        $run env -- $run env:plain -- sh -c "$show"
        $run a-b,a.b -- echo ran || echo "exit $?"
        $acquire a-b,a.b || echo "exit $?"
        for key in env env:plain; do
            vars=$($acquire $key --export)
            eval "$vars"
            eval "$show"
            sluice release -n $NS --claim "$SLUICE_CLAIM" >&2
        done
        $acquire a.b -o json | tr -d ' \n' | grep -o '"slotNames":{[^}]*}'
        "#,
    ));
    assert_eq!(code, Some(0), "{stdout}{stderr}");
    let expected = [
        "amber x",
        "unset unset",
        "exit 2",
        "exit 2",
        "amber unset",
        "unset unset",
        r#""slotNames":{"a.b":["y"]}"#,
    ];
    assert_eq!(stdout.lines().collect::<Vec<_>>(), expected, "{stderr}");
    let collision = "both a-b and a.b in SLUICE_SLOT_NAMES_A_B";
    assert_eq!(stderr.matches(collision).count(), 2, "{stderr}");
    fixture.wait_for_holders("a.b", []).await;
    fixture.finish().await;
}

#[tokio::test]
async fn page_displays_names_and_treats_reasons_as_text() {
    let fixture = Fixture::new("ui-names").await;
    let reason = "<b>disk</b> `rm x`";
    let spec = json!({"slots": 2, "slotNames": ["amber", "birch", "cedar"], "pausedNames": {"birch": reason}});
    fixture.create_ready_limit_with("env", spec).await;
    fixture.create_granted_pod("a", "env").await;
    fixture.pod("b").slots("env=2").create().await;
    let page = Page::open(&mut fixture.sluice_command("ui")).unwrap();
    let browser = Browser::open();
    browser.navigate(&page.link);
    wait_for_text(&fixture, &browser, ".limits", "1 name paused").await;
    let open = |kind: &str, name: &str| {
        browser.run(&format!(
            "location.hash = '#/{kind}/{}/{name}'",
            fixture.namespace()
        ))
    };
    let injected = "return [...document.querySelectorAll('main b, main code')].filter(it => /^(disk|rm x)$/.test(it.textContent)).length";

    open("limit", "env");
    wait_for_text(&fixture, &browser, ".people .slot-names", "amber").await;
    wait_for_text(
        &fixture,
        &browser,
        ".paused tbody",
        &format!("birch{reason}"),
    )
    .await;
    wait_for_text(&fixture, &browser, "div.slot-names", "cedar is unused").await;
    assert_eq!(browser.run(injected), 0);
    browser.set_viewport(390, 720, false);
    let violations = browser.accessibility_violations();
    assert!(violations.is_empty(), "{violations:#?}");

    open("pod", "b");
    wait_for_text(&fixture, &browser, ".answer", "<b>disk</b>").await;
    assert_eq!(browser.run(injected), 0);
    open("pod", "a");
    wait_for_text(&fixture, &browser, ".shares .slot-names", "amber").await;
    fixture.finish().await;
}
