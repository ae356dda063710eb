//! Tests invalid command lines. Each fails with the code 2 before it sends a request.

use std::fmt::Write as _;
use std::io::ErrorKind;
use std::net::TcpListener;
use std::process::Command;

use insta::assert_snapshot;
use serde_json::json;

use crate::support::{SLUICE, run_to_exit, words};

const INVALID: &[&str] = &[
    "nonsense",
    "limits --nonsense",
    "limits -o xml",
    "get",
    "get GPU",
    "get climit/gpu --lock",
    "holders GPU",
    "queue a/b/c",
    "why a/b/c",
    "pause GPU",
    "resume GPU",
    "set slots gpu",
    "set slots gpu -1",
    "set slots lock/deploy 2",
    "create gpx",
    "create GPX --slots 1",
    "create api --slots 10 --decay 2/week --dry-run",
    "create api --slots 10 --decay 2",
    "create lock/a --slots 1",
    "create a --slots 1 --override w=1",
    "create a --slots 1 --settle-seconds -5",
    "create a --slots 1 --mode Off",
    "create a --slots 1 --allow-namespaces some",
    "release gpu",
    "release gpu --holder x",
    "quarantine",
    "quarantine GPU",
    "completion cmd",
    "check --nonsense",
    "controller --nonsense",
    "ungate-all --nonsense",
    "delete gpu",
    "run --slots gpu",
    "run -- true",
    "run --slots GPU -- true",
    "run --slots gpu=0 -- true",
    "run --slots gpu --timeout 5 -- true",
    "run --slots gpu --lease 1s -- true",
    "lock a:b:shared:c_d -- true",
    "acquire --slots gpu",
    "rate-limit lock/deploy",
    "rate-limit api --slots 0",
    "rate-limit api --timeout x",
    "set slots gpu +5",
    "get limit gpu -n shop",
    "--context=prod create limit db --slots 2",
    "create limit db --token secret",
    "release lock/production -n shop --context prod",
    "--context prod -n shop release lock/production",
    "unlock production --token secret -n shop --context=prod",
    "rate-limit api=7 --slots 2",
    "run --slots '' -- true",
    "lock feature/ABC_12 -- true",
    "lock --create '' -- true",
    "lock --create a --if-missing wait -- true",
];

#[test]
fn invalid_command_line_is_explained_without_a_request() {
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    server.set_nonblocking(true).unwrap();
    let url = format!("http://{}", server.local_addr().unwrap());
    let config = json!({
        "current-context": "prod",
        "contexts": [{"name": "prod", "context": {"cluster": "prod", "namespace": "team"}}],
        "clusters": [{"name": "prod", "cluster": {"server": url}}],
    });
    let kubeconfig = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&kubeconfig, config.to_string()).unwrap();

    let mut messages = String::new();
    for line in INVALID {
        let mut command = Command::new(&*SLUICE);
        command.args(words(line)).env_clear();
        let output = run_to_exit(command.env("KUBECONFIG", kubeconfig.path()));
        assert_eq!(output.code, Some(2), "{line}: {output}");
        assert_eq!(output.stdout, "", "{line}");
        assert!(!output.stderr.contains("secret"), "{line}: {output}");
        let connection = server.accept().map(drop).map_err(|error| error.kind());
        assert_eq!(connection, Err(ErrorKind::WouldBlock), "{line}");
        writeln!(messages, "$ sluice {line}\n{}", output.stderr).unwrap();
    }
    assert_snapshot!("messages", messages);
}
