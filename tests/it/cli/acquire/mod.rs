//! Tests `sluice acquire`, `sluice release --claim` and `sluice rate-limit` in shell scripts.

pub(crate) mod lost;
pub(crate) mod outlive;

use std::os::unix::process::ExitStatusExt as _;
use std::process::{Command, Stdio};

use crate::cli::holder_of;
use crate::cli::run::{is_alive, send_signal};
use crate::support::tools::{require_pid_namespaces, search_path, tool};
use crate::support::{Fixture, Output, SLUICE, run_to_exit};

/// The shells in which the forms of `--help` must work.
const SHELLS: [&str; 3] = ["bash", "zsh", "sh"];

/// Builds a script command with `sluice` on its `PATH` and the namespace in `$NS`.
pub(crate) fn script(fixture: &Fixture, text: &str) -> Command {
    script_in("bash", fixture, text)
}

fn script_in(shell: &str, fixture: &Fixture, text: &str) -> Command {
    let folder = SLUICE.parent().unwrap();
    let path = search_path().into_string().unwrap();
    let mut command = Command::new(tool(shell, shell));
    command
        .args(["-c", text])
        .env("PATH", format!("{}:{path}", folder.display()))
        .env("KUBECONFIG", fixture.plane().kubeconfig())
        .env("NS", fixture.namespace())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    command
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
        "sluice acquire -n $NS --parent $$ --slots nowhere; exit",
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
async fn parent_that_cannot_hold_the_slots_is_rejected() {
    let fixture = Fixture::with_limit("cli-acquire-no-holder", "gpu", 1).await;
    let acquire = "sluice acquire -n $NS --slots gpu --parent";
    let (itself, wrapper) = ("`sluice acquire` itself", "only runs `sluice acquire`");
    let assert_rejected = |shell: &str, text: &str, cause: &str| {
        let output = run_to_exit(&mut script_in(shell, &fixture, text));
        let context = format!("{shell}: {text}: {}", output.stderr);
        assert_eq!((output.code, &*output.stdout), (Some(2), ""), "{context}");
        assert!(output.stderr.contains(cause), "{context}");
        assert!(output.stderr.contains("`sluice run`"), "{context}");
    };

    for shell in SHELLS {
        assert_rejected(shell, &format!("exec {acquire} $$"), itself);
        assert_rejected(shell, &format!("exec timeout 60 {acquire} $$"), wrapper);
        assert_rejected(shell, &format!("{acquire} 4000000"), "no such process");
    }
    #[rustfmt::skip]
    let bash_forms = [
        (format!("claim=$({acquire} $BASHPID) || exit"), itself),
        (format!("set -e; eval \"$({acquire} $BASHPID --export)\""), itself),
        (format!("set -eo pipefail; {acquire} $BASHPID | cat"), itself),
        (format!("claim=$(timeout 60 {acquire} $BASHPID) || exit"), wrapper),
    ];
    for (text, cause) in bash_forms {
        assert_rejected("bash", &format!("{text}\necho unlimited"), cause);
    }

    // A child is a zombie until it is reaped.
    let mut child = Command::new("true").spawn().unwrap();
    let status = format!("/proc/{}/status", child.id());
    let is_zombie = async || std::fs::read_to_string(&status).unwrap().contains("zombie");
    fixture.wait_for("a zombie", is_zombie).await;
    assert_rejected("sh", &format!("{acquire} {}", child.id()), "has exited");
    child.wait().unwrap();

    assert!(fixture.list_claims().await.is_empty());
    fixture.finish().await;
}

/// Bash forks again if the substitution has a redirection or a second command, so `$BASHPID` is a
/// subshell that could still do the work.
#[tokio::test]
async fn only_a_parent_that_is_the_command_substitution_gets_a_warning() {
    let fixture = Fixture::with_limit("cli-acquire-substitution", "gpu", 20).await;
    let acquire = "sluice acquire -n $NS --slots gpu --parent";
    #[rustfmt::skip]
    let forms = [
        (format!("claim=$({acquire} $BASHPID </dev/null)"), 1),
        (format!("claim=$({acquire} $BASHPID || exit)"), 1),
        (format!("claim=$({acquire} $$ </dev/null)"), 0),
        (format!("claim=$(timeout 60 {acquire} $$)"), 0),
        (format!("({acquire} $BASHPID; :)"), 0),
        (format!("{{ {acquire} $BASHPID; :; }} | cat"), 0),
        (format!("result=$(job=$BASHPID; claim=$({acquire} $job); :)"), 0),
        (format!("result=$(bash -c '{acquire} $$; :')"), 0),
    ];
    for (text, warnings) in forms {
        let Output { code, stderr, .. } =
            run_to_exit(&mut script(&fixture, &format!("{text}; exit")));
        let found = stderr.matches("warning: ").count();
        assert_eq!((code, found), (Some(0), warnings), "{text}: {stderr}");
    }
    fixture.wait_for_holders("gpu", []).await;
    fixture.finish().await;
}

/// Three jobs share one slot, and each fails without a release. The last is part of a pipeline.
#[tokio::test]
async fn subshells_that_follow_the_help_stay_within_the_limit_and_release() {
    let fixture = Fixture::with_limit("cli-acquire-subshells", "matlab", 1).await;
    let help = fixture.run_sluice("acquire --help");
    let store_id = "job=$(exec sh -c 'echo $PPID')";
    let acquire = r#"claim=$(sluice acquire --parent "$job" --slots matlab) || exit"#;
    for advice in [store_id, acquire, "job=$BASHPID", "use `sluice run`"] {
        assert!(help.contains(advice), "{advice}: {help}");
    }

    let options = "-n $NS --timeout 60s --slots";
    let acquire = acquire.replace("--slots", options);
    let work = "sh -c 'echo start >&3; sleep 1; echo stop >&3; exit 1'";
    let run = format!("sluice run {options} matlab -- {work}");
    let portable = format!("{store_id}\n{acquire}\n{work}");
    let with_bashpid = format!("job=$BASHPID\n{acquire}\n{work}");
    let jobs = SHELLS
        .into_iter()
        .flat_map(|shell| [(shell, &run), (shell, &portable)])
        .chain([("bash", &with_bashpid)]);

    for (shell, job) in jobs {
        let job = format!("(set -e\n{job}\necho unreachable)");
        let text = format!("exec 3>&1\n{job} &\n{job} &\n{job} | cat\nwait");
        let Output { stdout, stderr, .. } = run_to_exit(&mut script_in(shell, &fixture, &text));
        assert_eq!(
            stdout,
            "start\nstop\n".repeat(3),
            "{shell}: {text}: {stderr}"
        );
        assert!(!stderr.contains("warning"), "{shell}: {text}: {stderr}");
        fixture.wait_for_holders("matlab", []).await;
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
