//! Tests what kubectl's users type: its output flags work, and its other forms get the right command.

use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;
use std::process::{Command, Stdio};

use serde_json::json;

use crate::cli::acquire::script;
use crate::cli::common::spellings::check;
use crate::support::{Fixture, SLUICE, run_to_exit};

/// Runs a script that must succeed, and returns its standard output.
fn stdout(fixture: &Fixture, text: &str) -> String {
    run_to_exit(&mut script(fixture, text)).expect_success(text)
}

#[tokio::test]
async fn lists_have_kubectls_output_flags() {
    let fixture = Fixture::with_limit("cli-habits-output", "gpu", 2).await;
    fixture.create_ready_lock("deploy").await;
    fixture.create_granted_pod("first", "gpu").await;
    fixture.run_sluice("hold gpu --for 1h --id demo");
    fixture.pod("second").slots("gpu").create().await;
    fixture.wait_for_queue_length("gpu", 1).await;
    fixture.run_kubectl("label climit gpu team=ml");

    for (command, expected) in [
        (
            "limits",
            &["concurrencylimit.sluice.dev/gpu", "lock.sluice.dev/deploy"][..],
        ),
        ("limits -l team=ml", &["concurrencylimit.sluice.dev/gpu"]),
        ("limits -l '!team'", &["lock.sluice.dev/deploy"]),
        ("limits -l team=web", &[]),
        ("holders gpu", &["pod/first", "slotclaim.sluice.dev/demo"]),
        ("holders lock/deploy", &[]),
        ("queue gpu", &["pod/second"]),
        ("queue lock/deploy", &[]),
    ] {
        let sluice = |flags: &str| stdout(&fixture, &format!("sluice -n $NS {command} {flags}"));
        let names = sluice("-o name");
        let mut sorted = Vec::from_iter(names.lines());
        sorted.sort_unstable();
        assert_eq!(sorted, expected, "{command}");
        assert_eq!(
            sluice("--no-headers").lines().count(),
            expected.len(),
            "{command}"
        );
        if !expected.is_empty() {
            let kubectl = format!("get -o name {}", names.replace('\n', " ").trim_end());
            assert_eq!(fixture.run_kubectl(&kubectl), names);
            assert_eq!(header(&sluice("-o wide")), header(&sluice("")));
        }
    }

    let elsewhere = "omit their namespaces";
    #[rustfmt::skip]
    check(&fixture, &[
        ("sluice -n default holders $NS/gpu -o name", 0, elsewhere, "error"),
        ("sluice -n $NS holders gpu -o name", 0, "pod/first", elsewhere),
        ("sluice -n $NS limits -l team=web", 0, "match the selector", "create"),
        ("sluice -n $NS limits -l 'a b'", 1, "failed to list", "panic"),
    ]);

    // A new object could have the name of a deleted holder.
    fixture.run_kubectl("delete slotclaim demo");
    let names = "sluice -n $NS holders gpu -o name";
    check(&fixture, &[(names, 0, "deleted are omitted", ".dev/demo")]);
    fixture.run_sluice("release gpu --holder claim/demo --force --reason test");
    fixture.finish().await;
}

fn header(table: &str) -> Vec<String> {
    let line = table.lines().find(|line| line.contains("   ")).unwrap();
    line.split_whitespace().map(str::to_owned).collect()
}

#[tokio::test]
async fn holders_omits_uninformative_columns_only_on_a_narrow_terminal() {
    let fixture = Fixture::with_limit("cli-habits-narrow", "gpu", 1).await;
    fixture.create_granted_pod("first", "gpu").await;
    let on_terminal = |columns: usize, arguments: &str| {
        let command = format!("stty cols {columns} rows 24; sluice holders {arguments}");
        header(&stdout(
            &fixture,
            &format!("script -qec '{command}' /dev/null"),
        ))
    };

    let all = header(&fixture.run_sluice("holders gpu"));
    assert_eq!(
        all.join(" "),
        "NAMESPACE NAME SLOTS SINCE TOKEN ATTEMPT ADOPTED PHASE"
    );
    assert_eq!(
        on_terminal(80, "gpu -n $NS").join(" "),
        "NAME SLOTS SINCE TOKEN PHASE"
    );
    assert_eq!(on_terminal(80, "$NS/gpu -n default")[0], "NAMESPACE");
    for (columns, arguments) in [
        (200, "gpu -n $NS"),
        (80, "gpu -n $NS -o wide"),
        (80, "gpu -n $NS | cat"),
    ] {
        assert_eq!(on_terminal(columns, arguments), all, "{arguments}");
    }
    fixture.finish().await;
}

#[tokio::test]
async fn other_forms_get_the_right_command_unless_they_name_something() {
    let fixture = Fixture::new("cli-habits-forms").await;
    fixture.create_ready_limit("gpu", 1).await;
    let namespace = fixture.namespace();
    let list = format!("`sluice limits -n {namespace}`");
    #[rustfmt::skip]
    check(&fixture, &[
        ("sluice get limits -n $NS", 1, &list, "create"),
        ("sluice get locks -n $NS", 1, &list, "create"),
        ("sluice get pods -n $NS", 1, "`kubectl get pods -n ", "create"),
        ("sluice get limit/gpu -n $NS", 1, &format!("`sluice get gpu -n {namespace}`"), "limit-gpu"),
        ("sluice set slots limit/gpu 2 -n $NS", 1, "`sluice set slots gpu 2 -n ", "panic"),
        ("sluice create limit/db --slots 2 -n $NS", 1, "`sluice create db --slots 2 -n ", "panic"),
        ("sluice run -n $NS --slots limit/gpu -- echo secret", 123, "use `gpu`", "secret"),
        ("sluice get nothing -n $NS", 1, "to create it", "selects the namespace"),
    ]);

    fixture.run_kubectl("create namespace limit");
    #[rustfmt::skip]
    check(&fixture, &[
        ("sluice create limit/db --slots 2 -n $NS && sluice get limit/db", 0, "limit/db created", "meant"),
        ("sluice create limits --slots 2 -n $NS && sluice get limits -n $NS", 0, "SLOTS", "For a list"),
        ("sluice create limit --slots 2 -n $NS", 0, "/limit created", "omit"),
    ]);
    fixture.finish().await;
}

#[test]
fn version_of_the_cli_needs_no_cluster() {
    let client = format!("Client: {}\n", env!("CARGO_PKG_VERSION"));
    let folder = tempfile::tempdir().unwrap();
    let kubeconfig = folder.path().join("config");
    let mut version = Command::new(&*SLUICE);
    version.arg("version").env("KUBECONFIG", &kubeconfig);

    let output = run_to_exit(&mut version);
    assert!(
        output
            .stderr
            .contains("the controller's version is unknown")
    );
    assert_eq!(output.expect_success("version"), client);

    // The line arrives while the server is still silent.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let config = json!({
        "current-context": "a",
        "contexts": [{"name": "a", "context": {"cluster": "a"}}],
        "clusters": [{"name": "a", "cluster": {"server": format!("http://{}", silent.local_addr().unwrap())}}],
    });
    std::fs::write(&kubeconfig, config.to_string()).unwrap();
    let mut child = version.stdout(Stdio::piped()).spawn().unwrap();
    let _connection = silent.accept().unwrap();
    child.kill().unwrap();
    child.wait().unwrap();
    let mut line = String::new();
    BufReader::new(child.stdout.unwrap())
        .read_line(&mut line)
        .unwrap();
    assert_eq!(line, client);
}
