//! Differential test of kubeconfig handling against kubectl.
//!
//! A file that kubectl accepts must resolve to the same server, user and namespace. `sluice` tolerates
//! some mistakes that kubectl rejects, but none of those below.
//! Unit tests cover the cases in which kubectl falls back to its default server.

mod tls;

use std::process::{Command, Stdio};

use k8s_openapi::ByteString;
use kube::config::Kubeconfig;
use serde_json::Value;
use tempfile::TempDir;

use crate::cli::column;
use crate::support::{Fixture, Output, run_to_exit};

/// The kubeconfig that every case starts from.
const BASE: &str = "\
apiVersion: v1
kind: Config
clusters: [{name: c, cluster: {server: 'SERVER', certificate-authority: ca.crt}}]
users: [{name: u, user: {client-certificate: u.crt, client-key: u.key}}, {name: w, user: {tokenFile: token}}]
contexts: [{name: one, context: {cluster: c, user: u, namespace: 'FIRST'}}, {name: two, context: {cluster: c, user: w}}]
current-context: one
";

/// Edits to that kubeconfig: a description, a substring, and its replacement.
const CHANGES: &str = "\
another user with a token file | current-context: one | current-context: two
a token takes precedence over a missing token file | tokenFile: token | tokenFile: none, token: x
an unknown context | current-context: one | current-context: none
unknown fields | user: {client-certificate | user: {foo: [1], client-certificate
a certificate authority that is missing | ca.crt | none.crt
a certificate authority with verification disabled | ca.crt | ca.crt, insecure-skip-tls-verify: true
verification disabled | certificate-authority: ca.crt | insecure-skip-tls-verify: true
another server name | ca.crt | ca.crt, tls-server-name: localhost
a wrong server name | ca.crt | ca.crt, tls-server-name: other.example
an invalid proxy | ca.crt | ca.crt, proxy-url: 'ftp://127.0.0.1'
a repeated key | user: u, | user: w, user: u,
a context without a cluster | contexts: [ | contexts: [{name: new, context: {namespace: a}},
an empty path | client-key: u.key | client-key: u.key, tokenFile: ''
a boolean of YAML 1.1 | certificate-authority: ca.crt | insecure-skip-tls-verify: yes
impersonation | client-key: u.key | client-key: u.key, as: stranger
truncated YAML | current-context: one | preferences: {
";
/// Credential plugins, which replace the client certificate.
const PLUGINS: [(&str, &str); 2] = [
    (
        "a plugin",
        "exec: {command: ./plugin, apiVersion: client.authentication.k8s.io/v1, interactiveMode: IfAvailable, \
         provideClusterInfo: true, env: [{name: GIVE, value: token}]}",
    ),
    (
        "a plugin that fails",
        "exec: {command: ./plugin, apiVersion: client.authentication.k8s.io/v1, interactiveMode: Never, \
         env: [{name: GIVE, value: none}]}",
    ),
];

/// A credential plugin that prints the token in the file next to it, provided it received the cluster information.
const SCRIPT: &str = r#"#!/bin/sh
case $KUBERNETES_EXEC_INFO in *certificate-authority-data*) ;; *) exit 3 ;; esac
echo "{\"apiVersion\": \"client.authentication.k8s.io/v1\", \"kind\": \"ExecCredential\",
       \"status\": {\"token\": \"$(cat "$(dirname "$0")/$GIVE")\"}}"
"#;

/// Returns the limits that a command lists (`None` if it fails), and its stderr.
fn list_limits(
    mut command: Command,
    folder: &TempDir,
    list: &str,
) -> (Option<Vec<String>>, String) {
    command
        .env("KUBECONFIG", list)
        .env("HOME", folder.path())
        .stdin(Stdio::null());
    let Output {
        code,
        stdout,
        stderr,
    } = run_to_exit(&mut command);
    let listed = (code == Some(0)).then(|| {
        let list: Value = serde_json::from_str(&stdout).unwrap();
        list
    });
    let names = |list: Value| match list["kind"].as_str() {
        Some(_) => {
            let items = list["items"].as_array().unwrap().iter();
            let names = items.map(|it| it["metadata"]["name"].as_str().unwrap().to_owned());
            names.collect()
        }
        None => column(&list, "key"),
    };
    (listed.map(names), stderr)
}

#[tokio::test]
async fn kubectl_and_sluice_agree_on_every_kubeconfig() {
    let fixture = Fixture::builder("cli-kubeconfig")
        .controllers(0)
        .start()
        .await;
    fixture
        .create_limit("gpu", serde_json::json!({"slots": 1}))
        .await;
    let plane = fixture.plane();
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
    let write = |name: &str, text: &str| std::fs::write(path(name), text).unwrap();
    let (certificate, key) = plane.client_certificate("admin", "system:masters").unwrap();
    let account = plane.kubeconfig_for_service_account(fixture.namespace(), "default");
    let account = Kubeconfig::read_from(account.await.unwrap()).unwrap();
    let account = serde_json::to_value(&account.auth_infos[0]).unwrap();
    let [_, _, authority] = plane.serving_files();
    write("ca.crt", &std::fs::read_to_string(authority).unwrap());
    write("u.crt", &certificate);
    write("u.key", &key);
    write("token", account["user"]["token"].as_str().unwrap());
    sluice_testenv::write_script(path("plugin").as_ref(), SCRIPT).unwrap();
    let server = plane.config().cluster_url.to_string();
    let base = BASE
        .replace("SERVER", &server)
        .replace("FIRST", fixture.namespace());

    let changes = CHANGES.lines().map(|line| {
        let [what, from, to] = line.split('|').map(str::trim).collect::<Vec<_>>()[..] else {
            panic!("{line:?} does not have three columns");
        };
        (what, from, to)
    });
    let certificate = "client-certificate: u.crt, client-key: u.key";
    let plugins = PLUGINS.map(|(what, plugin)| (what, certificate, plugin));
    let good = path("nothing is changed");
    write("nothing is changed", &base);
    let mut files = vec![("nothing is changed".to_owned(), good.clone())];
    for (what, from, to) in changes.chain(plugins) {
        let text = base.replacen(from, to, 1);
        assert!(text != base, "{what}");
        write(what, &text);
        files.push((what.to_owned(), path(what)));
    }
    // Line-wrapped as `base64` prints it, for the CA certificate and the user's credentials.
    let wrapped = |name: &str| {
        let encoded = serde_json::to_value(ByteString(std::fs::read(path(name)).unwrap()));
        let encoded = encoded.unwrap().as_str().unwrap().to_owned();
        let lines: Vec<_> = encoded.as_bytes().chunks(76).collect();
        format!(
            "{:?}",
            String::from_utf8(lines.join(&b'\n')).unwrap() + "\n"
        )
    };
    let inlined = ["certificate-authority", "client-certificate", "client-key"]
        .iter()
        .zip(["ca.crt", "u.crt", "u.key"])
        .fold(base.clone(), |text, (field, file)| {
            let data = format!("{field}-data: {}", wrapped(file));
            text.replace(&format!("{field}: {file}"), &data)
        });
    let json: Value = serde_yaml::from_str(&base).unwrap();
    let empty_context = base.replace("current-context: one", "current-context: ''");
    for (name, text) in [
        ("CRLF line endings", base.replace('\n', "\r\n")),
        ("a byte order mark", format!("\u{feff}{base}")),
        ("base64 with line breaks", inlined),
        ("JSON", json.to_string()),
        ("JSON with a byte order mark", format!("\u{feff}{json}")),
        (
            "two documents",
            format!("{base}---\ncurrent-context: none\n"),
        ),
        ("empty", String::new()),
        ("without a context", empty_context),
        (
            "another token",
            "users: [{name: u, user: {token: wrong}}]".to_owned(),
        ),
    ] {
        write(name, &text);
        if !matches!(name, "empty" | "without a context" | "another token") {
            files.push((name.to_owned(), path(name)));
        }
    }
    for names in [
        &["none", "nothing is changed"][..],
        &["empty", "nothing is changed"],
        &["without a context", "nothing is changed"],
        &["another token", "nothing is changed"],
        &["nothing is changed", "another token"],
        &["nothing is changed", "truncated YAML"],
    ] {
        let list: Vec<String> = names.iter().map(|name| path(name)).collect();
        files.push((names.join(", then "), list.join(":")));
    }
    files.push((
        "the same twice, and no name".to_owned(),
        format!("{good}::{good}"),
    ));

    let mut accepted = 0;
    let mut differ = Vec::new();
    for (what, list) in &files {
        let kubectl = plane
            .kubectl(&["get", "concurrencylimits", "-o", "json"])
            .unwrap();
        let (expected, kubectl_stderr) = list_limits(kubectl, &folder, list);
        let (found, stderr) =
            list_limits(fixture.bare_sluice_command("limits -o json"), &folder, list);
        accepted += usize::from(expected.is_some());
        if found != expected {
            differ.push(format!(
                "{what}: kubectl {expected:?} {kubectl_stderr}, sluice {found:?} {stderr}"
            ));
        }
    }
    assert!(differ.is_empty(), "{}", differ.join("\n"));
    assert!(
        accepted > 10 && files.len() - accepted > 8,
        "{accepted} of {}",
        files.len()
    );
}
