//! Tests which child processes of a `sluice acquire` script are terminated when the slots are lost,
//! and which slots a nested script can release.

use std::io::Write as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use crate::cli::acquire::script;
use crate::cli::holder_of;
use crate::cli::run::{is_alive, send_signal, wait_for_line_in};
use crate::support::{Fixture, Link, Output, Proxy, run_to_exit};

/// Starts a long-running program that writes its process ID to a file.
const WORK: &str = r#"sh -c 'echo $$ > work; exec sleep 600'"#;

async fn pid(fixture: &Fixture, folder: &Path, file: &str) -> String {
    wait_for_line_in(fixture, &folder.join(file)).await
}

pub(crate) async fn lose(fixture: &Fixture) {
    let claim = holder_of(fixture, "gpu");
    fixture.run_sluice(&format!(
        "release gpu --holder {claim} --reason drill --force"
    ));
}

/// This is the `--help` example: the script only waits for the program that does the work.
#[tokio::test]
async fn lost_slots_terminate_the_scripts_child() {
    let fixture = Fixture::with_limit("cli-lost-script", "gpu", 1).await;
    let folder = tempfile::tempdir().unwrap();
    let text = format!("claim=$(sluice acquire -n $NS --parent $$ --slots gpu) || exit\n{WORK}\n:");
    let mut running = script(&fixture, &text)
        .current_dir(folder.path())
        .spawn()
        .unwrap();
    let work = pid(&fixture, folder.path(), "work").await;
    lose(&fixture).await;
    fixture
        .wait_for("the program to exit", async || !is_alive(&work))
        .await;
    assert_eq!(running.wait().unwrap().code(), None);
    fixture.finish().await;
}

/// The keeper cannot observe the release, and its lease expires.
#[tokio::test]
async fn script_survives_its_own_release_while_the_keeper_is_disconnected() {
    let fixture = Fixture::with_limit("cli-lost-released", "gpu", 1).await;
    let (folder, proxy) = (tempfile::tempdir().unwrap(), Proxy::to_server(&fixture));
    let text = r#"
        KUBECONFIG=$PROXIED sluice acquire -n $NS --parent $$ --slots gpu --lease 15s -o json > grant || exit
        sed -n 's/.*"keeper": //p' grant > keeper
        read -r
        sluice release -n $NS --claim "$(sed -n 's/.*"claim": "\(.*\)".*/\1/p' grant)" || exit
        read -r; exit 0"#;
    let mut script = script(&fixture, text);
    let script = script.env("PROXIED", proxy.kubeconfig(&fixture));
    let mut running = script.current_dir(folder.path()).spawn().unwrap();
    let keeper = pid(&fixture, folder.path(), "keeper").await;
    proxy.set(Link::Blackholed);
    let mut input = running.stdin.take().unwrap();
    writeln!(input).unwrap();
    fixture.wait_for_holders("gpu", []).await;
    let has_exited = async || !is_alive(&keeper);
    fixture
        .wait_at_most(Duration::from_secs(60), "the keeper to exit", has_exited)
        .await;
    drop(input);
    assert_eq!(running.wait().unwrap().code(), Some(0));
    fixture.finish().await;
}

/// Batch systems send such signals to every process of a job.
#[tokio::test]
async fn stray_signal_never_frees_the_slots_of_a_running_script() {
    let fixture = Fixture::with_limit("cli-lost-signal", "gpu", 1).await;
    let folder = tempfile::tempdir().unwrap();
    let text = r#"
        sluice acquire -n $NS --parent $$ --slots gpu --lease 15s -o json > grant || exit
        sed -n 's/.*"keeper": //p' grant > keeper
        read -r; exit 0"#;
    let mut running = script(&fixture, text)
        .current_dir(folder.path())
        .spawn()
        .unwrap();
    let _input = running.stdin.take().unwrap();
    let keeper = pid(&fixture, folder.path(), "keeper").await;
    let keeper = keeper.trim().parse().unwrap();
    for signal in ["-WINCH", "-URG", "-USR1", "-HUP", "-TERM"] {
        send_signal(signal, keeper);
        let watcher = std::process::Command::new("pkill")
            .args([signal, "-P", &keeper.to_string()])
            .status();
        assert!(watcher.unwrap().success());
    }
    let is_renewed = async || {
        fixture
            .list_claims()
            .await
            .iter()
            .any(|it| it.spec.renew.seq > 0)
    };
    fixture.wait_for("a renewal", is_renewed).await;
    assert_eq!(running.try_wait().unwrap(), None);
    send_signal("-KILL", keeper);
    fixture.wait_for_holders("gpu", []).await;
    assert_eq!(running.try_wait().unwrap().map(|it| it.code()), Some(None));
    fixture.finish().await;
}

#[tokio::test]
async fn failed_release_stops_the_renewals_but_not_the_script() {
    let fixture = Fixture::with_limit("cli-lost-unreleased", "gpu", 1).await;
    let (folder, proxy) = (tempfile::tempdir().unwrap(), Proxy::to_server(&fixture));
    let text = r#"
        claim=$(sluice acquire -n $NS --parent $$ --slots gpu --lease 1h) || exit
        echo $$ > granted
        read -r
        KUBECONFIG=$PROXIED sluice release -n $NS --claim "$claim" --wait-seconds 1s 2> error
        read -r; exit 0"#;
    let mut script = script(&fixture, text);
    let script = script.env("PROXIED", proxy.kubeconfig(&fixture));
    let mut running = script.current_dir(folder.path()).spawn().unwrap();
    pid(&fixture, folder.path(), "granted").await;
    proxy.set(Link::Reset);
    let mut input = running.stdin.take().unwrap();
    writeln!(input).unwrap();
    // The keeper can reach the server.
    fixture.wait_for_holders("gpu", []).await;
    drop(input);
    assert_eq!(running.wait().unwrap().code(), Some(0));
    let error = std::fs::read_to_string(folder.path().join("error")).unwrap();
    assert!(error.contains("renewals have stopped"), "{error}");
    fixture.finish().await;
}

#[tokio::test]
async fn script_continues_after_its_lease_expires_and_is_counted_again() {
    let fixture = Fixture::with_limit("cli-lost-continue", "gpu", 1).await;
    let (folder, proxy) = (tempfile::tempdir().unwrap(), Proxy::to_server(&fixture));
    let text = r#"
        claim=$(KUBECONFIG=$PROXIED sluice acquire -n $NS --parent $$ --slots gpu --lease 15s --on-loss continue) || exit
        echo $$ > granted
        read -r
        sluice release -n $NS --claim "$claim""#;
    let mut script = script(&fixture, text);
    let script = script.env("PROXIED", proxy.kubeconfig(&fixture));
    let mut running = script.current_dir(folder.path()).spawn().unwrap();
    pid(&fixture, folder.path(), "granted").await;
    for (link, phase) in [(Link::Reset, "Revoked"), (Link::Healthy, "Granted")] {
        proxy.set(link);
        let is_reached = async || fixture.run_kubectl("get slotclaims").contains(phase);
        fixture
            .wait_at_most(Duration::from_secs(60), phase, is_reached)
            .await;
    }
    drop(running.stdin.take());
    assert_eq!(running.wait().unwrap().code(), Some(0));
    fixture.wait_for_holders("gpu", []).await;
    fixture.finish().await;
}

/// An interactive shell has jobs that are unrelated to the slots.
#[tokio::test]
async fn earlier_jobs_of_an_interactive_shell_survive() {
    let fixture = Fixture::with_limit("cli-lost-shell", "gpu", 1).await;
    let folder = tempfile::tempdir().unwrap();
    let text = format!(
        "sleep 600 > /dev/null 2>&1 & echo $! > before
        claim=$(sluice acquire -n $NS --parent $$ --slots gpu) || exit
        {WORK}; echo $? > after"
    );
    let running = script(&fixture, &text);
    let mut shell = Command::new("bash");
    shell.args(["--norc", "-i"]).args(running.get_args());
    shell.envs(
        running
            .get_envs()
            .filter_map(|(name, value)| Some((name, value?))),
    );
    let shell = shell.current_dir(folder.path()).spawn();
    let work = pid(&fixture, folder.path(), "work").await;
    let before = pid(&fixture, folder.path(), "before").await;
    lose(&fixture).await;
    assert_eq!(pid(&fixture, folder.path(), "after").await, "143");
    assert!(!is_alive(&work) && is_alive(&before));
    send_signal("-KILL", before.parse().unwrap());
    shell.unwrap().wait().unwrap();
    fixture.finish().await;
}

/// A script releases its claim in a trap. A nested script has the same trap, but holds no claim.
#[tokio::test]
async fn nested_script_does_not_release_the_outer_claim() {
    let fixture = Fixture::with_limit("cli-lost-nested", "gpu", 1).await;
    fixture.create_ready_lock("door").await;
    let folder = tempfile::tempdir().unwrap();
    let inner = r#"
        set -e
        trap 'sluice release -n $NS --claim "$SLUICE_CLAIM"' EXIT
        vars=$(sluice acquire -n $NS --parent $$ $ASKED --timeout 0 -q --export) || exit
        eval "$vars"
        echo inner works"#;
    std::fs::write(folder.path().join("inner"), inner).unwrap();
    let outer = r#"
        trap 'sluice release -n $NS --claim "$SLUICE_CLAIM"' EXIT
        vars=$(sluice acquire -n $NS --parent $$ --slots gpu --export) || exit
        eval "$vars"
        for ASKED in "--slots gpu" "--slots gpu --tiemout 1s"; do
            export ASKED; bash inner; echo "inner: $?"
        done
        sluice holders gpu -n $NS -o json | grep -c "\"name\": \"$SLUICE_CLAIM\""
        ASKED="--lock door" bash inner; echo "inner: $?"
        # The shell replaces itself with its only command, so the outer script is the caller.
        bash -c 'sluice release -n $NS --claim "$SLUICE_CLAIM"'"#;
    let Output {
        code,
        stdout: out,
        stderr,
    } = run_to_exit(script(&fixture, outer).current_dir(folder.path()));
    let lines: Vec<&str> = out.lines().collect();
    assert_eq!(lines[..3], ["inner: 124", "inner: 2", "1"], "{out}{stderr}");
    assert_eq!(lines[3], "inner works", "{out}{stderr}");
    assert!(lines[4].contains("slots are free"), "{out}{stderr}");
    assert_eq!(lines[5], "inner: 0", "{out}{stderr}");
    assert!(lines[6].contains("slots are free"), "{out}{stderr}");
    assert_eq!(code, Some(0), "{stderr}");
    assert!(stderr.contains("nothing was released"), "{stderr}");
    fixture.wait_for_holders("gpu", []).await;
    fixture.wait_for_lock_holders("door", []).await;
    fixture.finish().await;
}

/// Each case acquires, tries to release, and prints whether the claim was released.
#[tokio::test]
async fn only_inherited_claims_cannot_be_released() {
    let fixture = Fixture::with_limit("cli-lost-inherited", "gpu", 20).await;
    let folder = tempfile::tempdir().unwrap();
    let trap =
        |name: &str| format!("trap 'sluice release -n $NS --claim \"${name}\"' EXIT; exit 0");
    let acquire = "sluice acquire -n $NS --slots gpu --parent";
    for (file, text) in [
        ("inner", trap("SLUICE_CLAIM")),
        ("inner-by-name", trap("claim")),
        ("cleanup", trap("1")),
        ("step", format!("{acquire} $PPID > $1; :")),
        (
            "hold-step",
            "sluice hold -n $NS gpu --for 1h --export; :".to_owned(),
        ),
    ] {
        std::fs::write(folder.path().join(file), text).unwrap();
    }
    let own = format!(r#"eval "$({acquire} $$ --export)""#);
    let release = r#"sluice release -n $NS --claim "$SLUICE_CLAIM""#;
    let hold = r#"eval "$(sluice hold -n $NS gpu --for 1h --export)""#;
    let finish = "sluice release -n $NS claim/$SLUICE_CLAIM > /dev/null";
    let cases = [
        (format!("{hold}; bash inner; {finish}"), false),
        (format!("{hold}; (bash inner; :) | cat; {finish}"), false),
        (format!("{hold}; {release}"), true),
        (format!("{hold}; bash cleanup $SLUICE_CLAIM"), true),
        (
            "bash hold-step > vars; . ./vars; bash inner".to_owned(),
            true,
        ),
        (format!("{own}; bash inner"), false),
        (format!("{own}; (timeout 60 bash inner; :) | cat"), false),
        (format!("{own}; exec bash -c 'bash inner; :'"), false),
        (
            format!("export claim=$(timeout 60 {acquire} $$); bash inner-by-name"),
            false,
        ),
        (
            "sluice run -n $NS --slots gpu -- bash inner".to_owned(),
            false,
        ),
        (format!("{own}; ({release}; :)"), true),
        (format!("{own}; timeout 60 {release}"), true),
        (format!("{own}; bash cleanup $SLUICE_CLAIM"), true),
        (format!("{own}; exec bash inner"), true),
        // A CI runner passes the name from one step to a later one.
        (
            "bash step name; SLUICE_CLAIM=$(cat name) bash inner".to_owned(),
            true,
        ),
    ];
    let start = |(text, _): &(String, bool)| {
        let mut script = script(&fixture, &format!("{text}; exit"));
        script.current_dir(folder.path()).spawn().unwrap()
    };
    for (child, (text, releases)) in cases.each_ref().map(start).into_iter().zip(&cases) {
        let output = child.wait_with_output().unwrap();
        let all = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(output.status.success(), "{text}: {all}");
        assert_eq!(all.contains("slots are free"), *releases, "{text}: {all}");
        assert_eq!(all.contains("only inherited"), !releases, "{text}: {all}");
    }
    fixture.wait_for_holders("gpu", []).await;
    fixture.finish().await;
}
