//! Tests server and namespace selection, permissions, API error messages, the kubectl plugin and
//! shell integration.

use std::os::unix::fs::symlink;
use std::process::Command;

use serde_json::{Value, json};

use crate::cli::column;
use crate::support::tools::{search_path, tool};
use crate::support::{Fixture, Output, SLUICE, run_to_exit};

#[tokio::test]
async fn kubeconfig_context_and_namespace_match_kubectl() {
    let fixture = Fixture::builder("cli-server").namespaces(2).start().await;
    fixture.nth_namespace(0).create_ready_limit("gpu", 1).await;
    fixture.nth_namespace(1).create_ready_limit("db", 1).await;
    let file = std::fs::read_to_string(fixture.plane().kubeconfig()).unwrap();
    let mut kubeconfig: Value = serde_yaml::from_str(&file).unwrap();
    let mut context = kubeconfig["contexts"][0].clone();
    kubeconfig["contexts"][0]["context"]["namespace"] = fixture.nth_namespace(0).namespace().into();
    context["name"] = "second".into();
    context["context"]["namespace"] = fixture.nth_namespace(1).namespace().into();
    kubeconfig["contexts"].as_array_mut().unwrap().push(context);
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("config");
    std::fs::write(&path, kubeconfig.to_string()).unwrap();
    let path = path.to_str().unwrap();

    let keys = |more: &str| {
        let line = format!("limits -o json --kubeconfig {path} {more}");
        let mut command = fixture.bare_sluice_command(&line);
        let Output {
            code,
            stdout: printed,
            stderr,
        } = run_to_exit(command.env("KUBECONFIG", "/nowhere"));
        assert_eq!(code, Some(0), "{more}: {stderr}");
        column(&serde_json::from_str(&printed).unwrap(), "key")
    };
    assert_eq!(keys(""), ["gpu"]);
    assert_eq!(keys("--context second"), ["db"]);
    let first = fixture.nth_namespace(0).namespace();
    assert_eq!(keys(&format!("--context second -n {first}")), ["gpu"]);

    let third = format!("limits --kubeconfig {path} --context third");
    let stderr = fixture.assert_sluice_fails(&third);
    assert!(
        stderr.contains("context third is not in the kubeconfig"),
        "{stderr}"
    );
    let stderr = fixture.assert_sluice_fails("limits --kubeconfig /nowhere/config");
    assert!(stderr.contains("/nowhere/config"), "{stderr}");
    fixture.finish().await;
}

#[tokio::test]
async fn errors_name_the_object_and_the_fix() {
    let fixture = Fixture::builder("cli-refusal").controllers(0).start().await;
    let ns = fixture.namespace().to_owned();
    fixture.create_limit("gpu", json!({"slots": 1})).await;
    for (line, object, remedy) in [
        (
            "get cpu",
            format!("limit {ns}/cpu does not exist"),
            "`sluice limits -n",
        ),
        (
            "holders lock/gpu",
            format!("lock {ns}/gpu does not exist"),
            "there is a limit with that name: use climit/gpu",
        ),
        (
            "queue cpu",
            format!("limit {ns}/cpu does not exist"),
            "sluice create cpu --slots N",
        ),
        (
            "queue cpu:w",
            format!("limit {ns}/cpu:w does not exist"),
            "sluice create cpu --slots N --per-worker",
        ),
        (
            "queue gpu:w",
            format!("limit {ns}/gpu:w does not exist"),
            "is not per worker: request gpu",
        ),
        (
            "why pod",
            format!("pod or claim {ns}/pod does not exist"),
            "kubectl get pods,slotclaims",
        ),
        (
            "set slots lock/gpu 2",
            "has no slots".to_owned(),
            "only limits have a size",
        ),
        (
            "get GPU",
            "invalid limit or lock GPU".to_owned(),
            "lock/production",
        ),
    ] {
        let stderr = fixture.assert_sluice_fails(line);
        assert!(stderr.starts_with("sluice: "), "{stderr}");
        assert!(
            stderr.contains(&object) && stderr.contains(remedy),
            "{stderr}"
        );
    }
    let stranger = fixture.plane().kubeconfig_as("stranger", &[]).unwrap();
    let mut command = fixture.sluice_command("limits");
    let Output { stderr, .. } = run_to_exit(command.env("KUBECONFIG", stranger));
    assert!(
        stderr.contains("failed to list concurrencylimits") && stderr.contains("sluice-viewer"),
        "{stderr}"
    );
}

#[tokio::test]
async fn tenant_output_respects_its_permissions() {
    let fixture = Fixture::builder("cli-tenant").namespaces(2).start().await;
    let (own, other) = (fixture.nth_namespace(0), fixture.nth_namespace(1));
    own.create_ready_limit("gpu", 1).await;
    let open = json!({"slots": 1, "allowedNamespaces": {"from": "All"}});
    other.create_ready_limit_with("shared", open).await;
    let reads = json!(["get", "list"]);
    let rules = json!([
        {"apiGroups": [""], "resources": ["pods"], "verbs": reads},
        {"apiGroups": ["sluice.dev"], "resources": ["concurrencylimits", "locks"], "verbs": reads},
    ]);
    let kubeconfig = own.create_user_with_rules(rules).await;
    let run = |line: &str| {
        let mut command = own.sluice_command(line);
        let Output {
            code,
            stdout: out,
            stderr,
        } = run_to_exit(command.env("KUBECONFIG", &kubeconfig));
        assert_eq!(code, Some(0), "{line}: {stderr}");
        (out, stderr)
    };
    own.create_granted_pod("a", "gpu").await;
    own.pod("b").slots("gpu").create().await;
    own.wait_for_queue_length("gpu", 1).await;
    let (out, stderr) = run("queue gpu");
    assert!(stderr.contains("claims and Jobs in namespace"), "{stderr}");
    assert!(out.contains("limit") && out.contains("is full"), "{out}");
    let (out, _) = run("holders gpu");
    assert!(out.contains("Running") || out.contains("Pending"), "{out}");
    let foreign = format!("{}/shared=2", other.namespace());
    own.pod("c").slots(&foreign).create().await;
    let (out, stderr) = run("why c");
    let denied = format!(
        "permission denied reading limit {}/shared",
        other.namespace()
    );
    assert!(out.contains(&denied), "{out}");
    assert!(
        stderr.contains(&format!(
            "you do not have permission to read limits, pods, claims and Jobs in namespace {}",
            other.namespace()
        )),
        "{stderr}"
    );
    own.delete_pod("c").await;
    fixture.finish().await;
}

#[tokio::test]
async fn command_works_as_a_kubectl_plugin() {
    let fixture = Fixture::builder("cli-plugin").controllers(0).start().await;
    let folder = tempfile::tempdir().unwrap();
    let plugin = folder.path().join("kubectl-sluice");
    symlink(&*SLUICE, &plugin).unwrap();
    let Output { stdout: help, .. } = run_to_exit(Command::new(&plugin).args(["queue", "--help"]));
    assert!(help.contains("Usage: kubectl sluice queue"), "{help}");
    assert!(help.contains("\n  kubectl sluice queue matlab"), "{help}");
    let path = std::env::join_paths(
        std::iter::once(folder.path().to_owned())
            .chain(std::env::split_paths(&std::env::var_os("PATH").unwrap())),
    )
    .unwrap();
    fixture.create_limit("gpu", json!({"slots": 1})).await;
    let mut kubectl = fixture
        .plane()
        .kubectl(&["sluice", "limits", "-n", fixture.namespace()])
        .unwrap();
    let Output {
        stdout: limits,
        stderr,
        ..
    } = run_to_exit(kubectl.env("PATH", path));
    assert!(limits.contains("gpu"), "{stderr}");

    for shell in ["elvish", "powershell"] {
        let mut completion = fixture.bare_sluice_command(&format!("completion {shell}"));
        let Output { stdout: script, .. } = run_to_exit(&mut completion);
        assert!(script.contains("holders"), "{shell}: {script}");
    }
    let plain = fixture.run_sluice("get gpu");
    assert!(!plain.contains('\u{1b}'), "{plain:?}");
    for (variable, is_coloured) in [("CLICOLOR_FORCE", true), ("NO_COLOR", false)] {
        let Output { stdout, .. } =
            run_to_exit(fixture.sluice_command("get gpu").env(variable, "1"));
        assert_eq!(
            stdout.contains('\u{1b}'),
            is_coloured,
            "{variable}: {stdout:?}"
        );
    }
}

/// The shells themselves read the scripts. `tests/run` installs them.
#[tokio::test]
async fn shells_complete_object_names() {
    let fixture = Fixture::builder("cli-shells").controllers(0).start().await;
    let slots = json!({"slots": 1});
    fixture.create_limit("gpu", slots.clone()).await;
    fixture.create_limit("build--worker-1", slots).await;
    let folders = SLUICE.parent().unwrap().to_owned();
    let system = search_path();
    let folders = std::iter::once(folders).chain(std::env::split_paths(&system));
    let folders = std::env::join_paths(folders).unwrap();
    let home = tempfile::tempdir().unwrap();
    // Stubs the zsh completion functions: `_describe` receives an array of candidates in which colons are escaped.
    let zsh = "compdef() { }; _describe() { print -rl -- ${(P)2} }; source <(sluice completion zsh)
        words=(${(z)LINE}) CURRENT=${#words}; _sluice";
    let bash = "source <(sluice completion bash); COMP_LINE=$LINE COMP_POINT=${#LINE}; _sluice; echo ${COMPREPLY[@]}";
    let fish = "sluice completion fish | source; complete -C $LINE";
    for (shell, script, worker) in [
        ("bash", bash, "worker-1"),
        ("zsh", zsh, "build\\:worker-1"),
        ("fish", fish, "build:worker-1"),
    ] {
        for (typed, completed) in [("g", "gpu"), ("build:w", worker)] {
            let line = format!("sluice get -n {} {typed}", fixture.namespace());
            // Completion times out after two seconds.
            fixture
                .wait_for(&format!("{shell} to complete {typed}"), async || {
                    let mut shell = Command::new(tool(shell, shell));
                    shell.args(["-c", script]).env("LINE", &line);
                    shell.env("PATH", &folders).env("HOME", home.path());
                    shell.env("KUBECONFIG", fixture.plane().kubeconfig());
                    run_to_exit(&mut shell).stdout.trim() == completed
                })
                .await;
        }
    }
}
