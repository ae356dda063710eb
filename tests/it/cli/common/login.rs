//! The commands with a credential plugin as a real process. `tests/sdk-sim/tests/login` has the timing rules.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{Fixture, Output, SLUICE, run_to_exit};

/// Returns a directory with a kubeconfig whose plugin runs `script` there, and then succeeds.
fn home_with_plugin(fixture: &Fixture, script: &str) -> TempDir {
    const VERSION: &str = "client.authentication.k8s.io/v1";
    let home = tempfile::tempdir().unwrap();
    let plane = fixture.plane();
    let (certificate, key) = plane.client_certificate("admin", "system:masters").unwrap();
    let credential = json!({"apiVersion": VERSION, "status": {"clientCertificateData": certificate, "clientKeyData": key}});
    fs::write(home.path().join("credential"), credential.to_string()).unwrap();
    let plugin = home.path().join("plugin");
    sluice_testenv::write_script(&plugin, &format!("#!/bin/sh\ncd; {script}\ncat credential"))
        .unwrap();

    let mut config: Value = serde_yaml::from_slice(&fs::read(plane.kubeconfig()).unwrap()).unwrap();
    config["contexts"][0]["context"]["namespace"] = json!(fixture.namespace());
    config["users"][0]["user"] =
        json!({"exec": {"apiVersion": VERSION, "command": plugin, "interactiveMode": "Never"}});
    fs::write(home.path().join("config"), config.to_string()).unwrap();
    home
}

/// Runs a script in `home`, with the command in `$0`.
fn shell(home: &TempDir, script: &str) -> Output {
    let mut shell = Command::new("bash");
    shell.args(["-c", script]).arg(&*SLUICE).current_dir(home);
    run_to_exit(shell.env("HOME", home.path()).env("KUBECONFIG", "config"))
}

#[tokio::test]
async fn acquire_displays_the_plugins_prompt_and_returns_at_the_grant() {
    let fixture = Fixture::new("cli-prompt").await;
    fixture.create_limit("gpu", json!({"slots": 1})).await;
    // Like a browser, the background process inherits stderr and outlives the plugin.
    let plugin =
        "printf CODE >&2; timeout 50 sh -c 'until grep -q CODE screen; do sleep 0.1; done' || exit
        sleep 300 >/dev/null & echo $! >browser";
    let script = r#"printed=$("$0" acquire --parent $$ --slots gpu --quiet 2>&1 | tee screen)
        kill "$(cat browser)" && "$0" release --claim "${printed#CODE}" 2>/dev/null && kill "$(cat browser)""#;

    let output = shell(&home_with_plugin(&fixture, plugin), script);
    assert_eq!(output.code, Some(0), "{}", output.stderr);
    fixture.finish().await;
}

#[tokio::test]
async fn plugins_background_process_can_print_after_acquire() {
    let fixture = Fixture::with_limit("cli-tunnel", "gpu", 1).await;
    // More than a pipe holds, and only after the keeper has exited.
    let plugin = "(timeout 100 sh -c 'until [ -e freed ]; do sleep 0.1; done'
        head -c 200000 /dev/zero >&2 && touch survived) >/dev/null &";
    let script = r#"KEY=$1 bash -c '"$0" acquire --parent $$ --slots $KEY; exit' "$0"
        KUBECONFIG=$2 "$0" run --namespace "$3" --slots gpu --timeout 50s -- touch freed &&
        timeout 50 sh -c 'until [ -e survived ]; do sleep 0.1; done'"#;

    for key in ["gpu", "missing"] {
        let home = home_with_plugin(&fixture, &format!("{plugin} :"));
        let admin = fixture.plane().kubeconfig();
        let arguments = format!("set -- {key} '{}' {}", admin.display(), fixture.namespace());
        let output = shell(&home, &format!("{arguments}; {script}"));
        assert_eq!(output.code, Some(0), "{key}: {}", output.stderr);
    }
    fixture.finish().await;
}

#[tokio::test]
async fn oidc_auth_provider_gets_one_warning_and_a_plugin_none() {
    let fixture = Fixture::with_limit("cli-oidc", "gpu", 1).await;
    let home = home_with_plugin(&fixture, ":");
    let mut config: Value =
        serde_yaml::from_slice(&fs::read(fixture.plane().kubeconfig()).unwrap()).unwrap();
    config["contexts"][0]["context"]["namespace"] = json!(fixture.namespace());
    // The server authenticates the client certificate, and ignores the token.
    config["users"][0]["user"]["auth-provider"] =
        json!({"name": "oidc", "config": {"id-token": "mock"}});
    fs::write(home.path().join("oidc"), config.to_string()).unwrap();

    for command in [
        "limits",
        "run --quiet --slots gpu -- true",
        "acquire --parent $$ --slots gpu",
    ] {
        for (kubeconfig, warnings) in [("oidc", 1), ("config", 0)] {
            let Output { code, stderr, .. } = shell(
                &home,
                &format!(r#"KUBECONFIG={kubeconfig} "$0" {command}; exit"#),
            );
            let found = stderr
                .matches("auth-provider oidc is not refreshed")
                .count();
            assert_eq!((code, found), (Some(0), warnings), "{command}: {stderr}");
        }
    }
    fixture.finish().await;
}

#[tokio::test]
async fn hung_plugin_does_not_outlive_a_command_that_proceeds() {
    let fixture = Fixture::builder("cli-hung").controllers(0).start().await;
    let home = home_with_plugin(&fixture, "echo run >>runs; exec sleep 300");
    let script = r#""$0" run --slots gpu --timeout 1s --if-unavailable proceed -- printenv SLUICE_BYPASSED 2>&1 | cat; cat runs"#;

    let printed = shell(&home, script).stdout;
    assert!(
        printed.ends_with("has not finished; proceeding without slots until it does\n1\nrun\n"),
        "{printed}"
    );
    assert!(!printed.contains("API server"), "{printed}");
}

#[tokio::test]
async fn deep_nesting_is_rejected_within_ten_cpu_seconds() {
    let fixture = Fixture::builder("cli-nesting").controllers(0).start().await;
    for file in ["config", "kuberc", "credential"] {
        let home = home_with_plugin(&fixture, "");
        fs::write(home.path().join(file), "[".repeat(200_000)).unwrap();
        let output = shell(
            &home,
            r#"touch kuberc; ulimit -t 10; KUBERC=kuberc "$0" limits"#,
        );
        assert!(
            output.stderr.contains("recursion limit"),
            "{file}: {}",
            output.stderr
        );
    }
}
