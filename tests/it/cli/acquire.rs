//! Tests `sluice acquire`, `sluice release --claim` and `sluice rate-limit` in shell scripts.

use std::os::unix::process::ExitStatusExt as _;
use std::process::{Command, Stdio};

use super::holder_of;
use super::run::{is_alive, send_signal};
use crate::support::tools::{require_pid_namespaces, search_path};
use crate::support::{Fixture, Output, SLUICE, run_to_exit};

/// Builds a script command with `sluice` on its `PATH` and the namespace in `$NS`.
pub(super) fn script(fixture: &Fixture, text: &str) -> Command {
    let folder = SLUICE.parent().unwrap();
    let path = search_path().into_string().unwrap();
    let mut bash = Command::new("bash");
    bash.args(["-c", text])
        .env("PATH", format!("{}:{path}", folder.display()))
        .env("KUBECONFIG", fixture.plane().kubeconfig())
        .env("NS", fixture.namespace())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    bash
}

#[tokio::test]
async fn script_acquires_and_releases() {
    let fixture = Fixture::with_limit("cli-acquire", "gpu", 1).await;
    fixture.create_ready_lock("door").await;
    let Output {
        code,
        stdout: out,
        stderr,
    } = run_to_exit(&mut script(
        &fixture,
        r#"
        claim=$(sluice acquire -n $NS --parent $$ --slots gpu --timeout 30s) || exit 3
        echo "$claim"
        sluice holders gpu -n $NS -o json | grep -c "\"name\": \"$claim\""
        sluice acquire -n $NS --parent $$ --slots gpu --timeout 0 -q; echo $?
        sluice release -n $NS --claim "$claim" || exit 4
        vars=$(sluice acquire -n $NS --parent $$ --lock door --export) || exit 5
        eval "$vars"
        echo "$SLUICE_LOCK_TOKENS"
        sluice release -n $NS --claim "$SLUICE_CLAIM" || exit 6
        "#,
    ));
    assert_eq!(code, Some(0), "{out}{stderr}");
    let lines: Vec<&str> = out.lines().collect();
    assert_eq!((lines[1], lines[2]), ("1", "124"), "{out}{stderr}");
    assert!(lines[3].contains("slots are free"), "{out}");
    assert!(lines[4].starts_with("door="), "{out}");
    fixture.wait_for_holders("gpu", []).await;
    fixture.wait_for_lock_holders("door", []).await;
    let Output { code, stderr, .. } = run_to_exit(&mut script(
        &fixture,
        "sluice acquire -n $NS --parent $$ --slots nowhere",
    ));
    assert_eq!(code, Some(123), "{stderr}");
    let Output { code, stderr, .. } = run_to_exit(&mut script(
        &fixture,
        "sluice acquire -n $NS --parent 4000000 --slots gpu",
    ));
    assert_eq!(code, Some(2), "{stderr}");
    fixture.finish().await;
}

/// A script exits if it follows the `--help` example or uses the short form under `set -e`, even with invalid arguments.
#[tokio::test]
async fn script_stops_when_acquiring_fails() {
    let fixture = Fixture::new("cli-acquire-fails").await;
    let help = fixture.run_sluice("acquire --help");
    let example =
        "vars=$(sluice acquire --parent $$ --lock deploy-db --export) || exit\n  eval \"$vars\"\n";
    assert!(help.contains(example), "{help}");
    let documented = example.replace("--parent", "-n $NS --parent");
    let acquire = "sluice acquire -n $NS --parent $$";
    for (text, expected) in [
        (documented, 123),
        (format!("claim=$({acquire} --slots nowhere) || exit\n"), 123),
        (
            format!("set -e; eval \"$({acquire} --lock nowhere --export)\"\n"),
            123,
        ),
        (
            format!("set -e; eval \"$({acquire} --slots '' --export)\"\n"),
            2,
        ),
        (
            format!("set -e; eval \"$({acquire} --lock nowhere --tiemout 1s --export)\"\n"),
            2,
        ),
    ] {
        let Output {
            code,
            stdout: out,
            stderr,
        } = run_to_exit(&mut script(&fixture, &format!("{text}echo unlocked")));
        assert_eq!((code, out.as_str()), (Some(expected), ""), "{text}{stderr}");
    }
    fixture.finish().await;
}

#[tokio::test]
async fn script_exit_releases_slots_and_loss_terminates_script() {
    let fixture = Fixture::with_limit("cli-acquire-parent", "gpu", 1).await;
    let acquire = "sluice acquire -n $NS --parent $$ --slots gpu > /dev/null || exit 3";
    let mut waiting_script = script(&fixture, &format!("{acquire}; read line"));
    let mut child = waiting_script.spawn().unwrap();
    fixture
        .wait_for_limit("gpu", "held", |it| it.holders().len() == 1)
        .await;
    send_signal("-KILL", child.id());
    child.wait().unwrap();
    fixture.wait_for_holders("gpu", []).await;

    // When an operator releases the slots, the script gets SIGTERM.
    let mut busy_script = script(&fixture, &format!("{acquire}; while :; do sleep 0.1; done"));
    let child = busy_script.spawn().unwrap();
    fixture
        .wait_for_limit("gpu", "held", |it| it.holders().len() == 1)
        .await;
    let claim = holder_of(&fixture, "gpu");
    fixture.run_sluice(&format!(
        "release gpu --holder {claim} --reason drill --force"
    ));
    let pid = child.id().to_string();
    let output = child.wait_with_output().unwrap();
    assert_eq!(output.status.signal(), Some(15));
    assert!(!is_alive(&pid));
    fixture.finish().await;
}

/// The keeper process may be OOM-killed. The script then gets SIGTERM while its slots are still held.
#[tokio::test]
async fn script_whose_keeper_is_killed_gets_sigterm() {
    let fixture = Fixture::with_limit("cli-acquire-keeper", "gpu", 1).await;
    let Output {
        code,
        stdout: out,
        stderr,
    } = run_to_exit(&mut script(
        &fixture,
        r#"
        keeper=$(sluice acquire -n $NS --parent $$ --slots gpu -o json | grep '"keeper"' | tr -dc 0-9)
        trap 'sluice holders gpu -n $NS -o json | grep -c SlotClaim; exit 7' TERM
        kill -KILL $keeper; while :; do sleep 0.1; done
        "#,
    ));
    assert_eq!((code, out.trim()), (Some(7), "1"), "{stderr}");
    fixture.finish().await;
}

/// The script is process 1 of the container, and the kernel drops signals to process 1 that it does not handle.
#[tokio::test]
async fn container_init_script_can_acquire() {
    require_pid_namespaces();
    let fixture = Fixture::with_limit("cli-acquire-container", "gpu", 1).await;
    let text = r#"
        box="unshare --pid --fork --mount-proc --kill-child"
        [ "$(id -u)" = 0 ] || box="$box --user --map-root-user"
        $box bash -c '
            claim=$(sluice acquire -n $NS --parent $$ --slots gpu) || exit
            sluice release -n $NS --claim "$claim" > /dev/null || exit
            keeper=$(sluice acquire -n $NS --parent $$ --slots gpu -o json | grep \"keeper\" | tr -dc 0-9)
            kill -KILL $keeper; SECONDS=0; until [ $SECONDS = 2 ]; do :; done; sleep 600; echo "$$ $?"
        '"#;
    let Output {
        code,
        stdout: out,
        stderr,
    } = run_to_exit(&mut script(&fixture, text));
    assert_eq!((code, out.trim()), (Some(0), "1 143"), "{stderr}");
    fixture.finish().await;
}
