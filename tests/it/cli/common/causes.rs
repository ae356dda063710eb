//! Tests every command and every call of the Rust SDK against `tests/data/cases/causes.json`, and follows
//! the advice of the errors. `python/tests/test_causes.py` applies the same table to Python.

use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use futures::FutureExt as _;
use futures::future::{LocalBoxFuture, join_all};
use serde::Deserialize;
use serde_json::{Value, json};
use sluice::client::{AcquireError, Client, LockError, LockManager as _, configuration_of};

use crate::cli::run::send_signal;
use crate::support::tools::Process;
use crate::support::{Fixture, Link, Output, Proxy, Shell, run_async, run_to_exit};

const SLOW_PLUGIN: &str =
    "sleep 6; echo '{apiVersion: client.authentication.k8s.io/v1, status: {token: expired}}'";

#[derive(Debug, Deserialize)]
struct Row {
    cause: String,
    setup: String,
    calls: Vec<String>,
    key: Option<String>,
    slots: Option<u32>,
    timeout: Option<u64>,
    error: Option<String>,
    retryable: bool,
    exit: i32,
    message: Vec<String>,
}

impl Row {
    fn key(&self) -> &str {
        self.key.as_deref().unwrap_or("db")
    }

    fn timeout(&self) -> u64 {
        self.timeout.unwrap_or(60)
    }

    fn meets(&self, group: &str) -> bool {
        self.calls.iter().any(|it| it == group)
    }

    fn is_named_by(&self, message: &str) -> bool {
        self.message.iter().all(|part| message.contains(part))
    }
}

/// Writes the admin's kubeconfig, with the change that a setup needs.
fn kubeconfig(fixture: &Fixture, setup: &str, folder: &Path) -> PathBuf {
    let file = std::fs::read_to_string(fixture.plane().kubeconfig()).unwrap();
    let mut config: Value = serde_yaml::from_str(&file).unwrap();
    // A hanging plugin outlives the command, so it must not keep the command's output open.
    let plugin = |command: &str, script: &str| {
        json!({"exec": {"apiVersion": "client.authentication.k8s.io/v1", "interactiveMode": "Never",
            "command": command, "args": ["-c", script]}})
    };
    match setup {
        "closed port" => config["clusters"][0]["cluster"]["server"] = "https://127.0.0.1:1".into(),
        "expired token" => config["users"][0]["user"] = json!({"token": "expired"}),
        "failing plugin" => config["users"][0]["user"] = plugin("false", ""),
        "hanging plugin" => config["users"][0]["user"] = plugin("sh", "exec sleep 300 2>/dev/null"),
        "slow plugin" => config["users"][0]["user"] = plugin("sh", SLOW_PLUGIN),
        "stranger" => config["users"][0]["user"]["as"] = "stranger".into(),
        _ => {}
    }

    let path = folder.join("config");
    if setup != "no kubeconfig" {
        std::fs::write(&path, config.to_string()).unwrap();
    }
    path
}

/// Returns each command whose result differs from the table.
async fn check_commands(fixture: &Fixture, row: &Row, path: &Path, namespace: &str) -> Vec<String> {
    let slots = format!("{}={}", row.key(), row.slots.unwrap_or(1));
    let parent = std::process::id();
    let lines = [
        ("slots", format!("run --slots {slots} OPTIONS -- true")),
        (
            "slots",
            format!("acquire --slots {slots} --parent {parent} OPTIONS"),
        ),
        ("slots", format!("hold {slots} --for 20s OPTIONS")),
        ("rate", format!("rate-limit {slots} OPTIONS")),
        ("lock", "lock a OPTIONS -- true".to_owned()),
    ];
    let options = format!(
        "--timeout {}s -n {namespace} --kubeconfig {}",
        row.timeout(),
        path.display()
    );

    // A successful `acquire` would hold its slots until this process exits.
    let applies = |(group, line): &&(&str, String)| {
        row.meets(group) && (row.error.is_some() || !line.starts_with("acquire"))
    };
    let check = async |(_, line): &(&str, String)| {
        let line = line.replace("OPTIONS", &options);
        let Output { code, stderr, .. } = run_async(fixture.bare_sluice_command(&line)).await;
        let last = stderr.lines().last().unwrap_or_default();
        let is_right = code == Some(row.exit) && row.is_named_by(last);
        (!is_right).then(|| format!("{}: {line}: {code:?} {stderr}", row.cause))
    };
    let results = join_all(lines.iter().filter(applies).map(check)).await;
    results.into_iter().flatten().collect()
}

/// Returns the name of the Python exception for an error.
fn class(error: &AcquireError) -> &'static str {
    match error {
        AcquireError::Timeout { .. } => "AcquireTimeout",
        AcquireError::Missing { .. } => "LimitMissing",
        AcquireError::Denied { .. } | AcquireError::Invalid(_) => "Denied",
        AcquireError::Forbidden(_) => "Forbidden",
        AcquireError::Unavailable(_) => "Unavailable",
        _ => "other",
    }
}

fn from_lock_manager<T>(result: Result<T, LockError>) -> Result<(), AcquireError> {
    match result {
        Ok(_) => Ok(()),
        Err(LockError::Acquire { error, .. }) => Err(error),
        Err(LockError::Unknown { detail, .. }) => Err(AcquireError::Unavailable(detail)),
        Err(error) => panic!("{error}"),
    }
}

/// Returns each call of the Rust SDK whose result differs from the table.
async fn check_sdk(row: &Row, path: &Path, namespace: &str) -> Vec<String> {
    let timeout = Duration::from_secs(row.timeout());
    let connect = async {
        let config = configuration_of(Some(path), None).await?;
        let builder = Client::builder().config(config).namespace(namespace);
        builder.timeout(timeout).connect().await
    };
    let client = match connect.await {
        Ok(client) => client,
        Err(error) if row.error.is_some() && row.is_named_by(&error.to_string()) => {
            return Vec::new();
        }
        Err(error) => return vec![format!("{}: connect: {error}", row.cause)],
    };

    let slots = row.slots.unwrap_or(1);
    let request = client.request().slots(row.key(), slots);
    let rate = client.rate_limit(row.key()).occupy(slots);
    let locks = client.lock_manager();
    let acquire = locks.acquire("a", "run-1", Some(timeout), None);
    let calls: [(&str, LocalBoxFuture<'_, _>); 8] = [
        (
            "slots",
            request.acquire().map(|it| it.map(drop)).boxed_local(),
        ),
        ("rate", rate.acquire().boxed_local()),
        ("lock", acquire.map(from_lock_manager).boxed_local()),
        (
            "read",
            locks.is_locked("a").map(from_lock_manager).boxed_local(),
        ),
        (
            "read",
            locks.holder("a").map(from_lock_manager).boxed_local(),
        ),
        (
            "read",
            locks
                .is_lock_holder("a", "run-2")
                .map(from_lock_manager)
                .boxed_local(),
        ),
        (
            "read",
            locks
                .wait_for("a", Some(timeout))
                .map(from_lock_manager)
                .boxed_local(),
        ),
        (
            "read",
            locks
                .release("a", "run-2")
                .map(from_lock_manager)
                .boxed_local(),
        ),
    ];

    let calls = calls.into_iter().enumerate();
    let calls = calls.filter(|(_, (group, _))| row.meets(group));
    let checks = calls.map(async |(index, (_, call))| {
        let result: Result<(), AcquireError> = call.await;
        let is_right = match &result {
            Ok(()) => row.error.is_none(),
            Err(error) => {
                row.error.as_deref() == Some(class(error))
                    && error.is_retryable() == row.retryable
                    && row.is_named_by(&error.to_string())
            }
        };
        (!is_right).then(|| format!("{}: SDK call {index}: {result:?}", row.cause))
    });
    let mismatches = join_all(checks).await.into_iter().flatten().collect();
    client.close(Duration::from_secs(5)).await;
    mismatches
}

async fn check_rows(fixture: &Fixture, rows: &[&Row], unserved: &str) -> Vec<String> {
    let check = async |row: &&Row| {
        let folder = tempfile::tempdir().unwrap();
        let path = kubeconfig(fixture, &row.setup, folder.path());
        let namespace = match row.setup.as_str() {
            "no controller" => unserved,
            _ => fixture.namespace(),
        };
        let commands = check_commands(fixture, row, &path, namespace);
        let (commands, sdk) = tokio::join!(commands, check_sdk(row, &path, namespace));
        [commands, sdk].concat()
    };
    join_all(rows.iter().map(check)).await.concat()
}

/// The setups in which a call waits. A slow API server would be another cause for them.
const WAITING: [&str; 3] = ["no controller", "closed port", "hanging plugin"];

fn table() -> Vec<Row> {
    serde_json::from_str(include_str!("../../../data/cases/causes.json")).unwrap()
}

/// Creates the table's limits in the fixture's namespace, and in one without a controller, which it returns.
async fn create_limits(fixture: &Fixture) -> String {
    let unserved = fixture.plane().namespace("unserved").await.unwrap();
    for namespace in [fixture.namespace(), &unserved] {
        for options in [
            "db --slots 100 --decay 100/1s",
            "tokens --slots 100 --decay 100/1s --per-worker",
            "disabled --slots 1 --decay 100/1s --mode Disabled",
            "lock/a",
        ] {
            fixture.run_sluice(&format!("create {options} -n {namespace}"));
        }
    }
    unserved
}

#[tokio::test]
async fn one_cause_gives_one_error() {
    let builder = Fixture::builder("cli-causes").on_api_server().await;
    let fixture = builder.start().await;
    let unserved = create_limits(&fixture).await;
    let table = table();
    let (without_crds, with_crds): (Vec<&Row>, Vec<&Row>) = table
        .iter()
        .filter(|row| !WAITING.contains(&row.setup.as_str()))
        .partition(|row| row.setup == "no CRDs");

    let mut mismatches = check_rows(&fixture, &with_crds, &unserved).await;
    fixture.kill_controllers();
    fixture.run_kubectl(
        "delete crd slotclaims.sluice.dev concurrencylimits.sluice.dev locks.sluice.dev",
    );
    mismatches.extend(check_rows(&fixture, &without_crds, &unserved).await);
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
}

#[tokio::test]
async fn suggested_commands_help() {
    let fixture = Fixture::with_limit("cli-suggested", "db--primary", 1).await;
    let shell = Shell::open(fixture.plane(), fixture.namespace()).await;
    let stderr = |line: &str| run_to_exit(&mut fixture.sluice_command(line)).stderr;
    let follow = async |line: &str| {
        let message = stderr(line);
        let commands: Vec<&str> = message.split('`').skip(1).step_by(2).collect();
        assert!(!commands.is_empty(), "{line}: {message}");
        for command in commands {
            shell.run(&command.replace(" N", " 1")).await;
        }
    };
    let is_enforced =
        |key: &str| stderr(&format!("run --slots {key}=2 -- true")).contains("ExceedsLimit");

    for line in ["run --slots absent -- true", "lock nightly -- true"] {
        follow(line).await;
        fixture.run_sluice(line);
    }
    let message = stderr("run --slots db:Primary -- true");
    let (_, key) = message.split_once("did you mean ").unwrap();
    let (key, _) = key.split_once('?').unwrap();
    fixture.run_sluice(&format!("run --slots {key} -- true"));

    // Prefect's `create_if_missing` leaves such limits.
    for key in ["queue", "gpu:worker-1"] {
        let warning = stderr(&format!("create {key} --slots 1 --mode Disabled"));
        assert!(warning.contains("is Disabled"), "{warning}");
    }
    follow("create queue --slots 1").await;
    follow("create gpu --slots 1 --per-worker").await;
    for key in ["queue", "gpu:worker-1"] {
        fixture.wait_for(key, async || is_enforced(key)).await;
    }
}

mod timed {
    use super::*;
    use crate::support::machine;

    #[tokio::test]
    async fn one_cause_of_waiting_gives_one_error() {
        let _machine = machine::reserve().await;
        let fixture = Fixture::new("cli-causes-waiting").await;
        let unserved = create_limits(&fixture).await;
        let mut rows = table();
        rows.retain(|row| WAITING.contains(&row.setup.as_str()));
        assert!(rows.len() >= WAITING.len());

        let rows: Vec<&Row> = rows.iter().collect();
        let mismatches = check_rows(&fixture, &rows, &unserved).await;
        assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
    }

    #[tokio::test]
    async fn second_interrupt_exits_while_the_server_is_frozen() {
        let _machine = machine::share().await;
        let fixture = Fixture::new("cli-interrupt").await;
        fixture.run_sluice("create db --slots 0 --decay 1/1h");
        let proxy = Proxy::to_server(&fixture);
        let options = format!("--kubeconfig {}", proxy.kubeconfig(&fixture).display());
        let lines = [
            format!("run --slots db {options} -- true"),
            format!(
                "acquire --slots db --parent {} {options}",
                std::process::id()
            ),
            format!("hold db --for 1h {options}"),
            format!("rate-limit db {options}"),
        ];
        let start =
            |line: &String| Process::start(fixture.sluice_command(line).stderr(Stdio::null()));
        let mut processes: Vec<Process> = lines.iter().map(start).collect();
        let all_wait = async || fixture.list_claims().await.len() == lines.len();
        fixture.wait_for("all claims", all_wait).await;

        proxy.set(Link::Blackholed);
        for (line, process) in lines.iter().zip(&mut processes) {
            send_signal("-INT", process.child().id());
            // The interval between two key presses.
            tokio::time::sleep(Duration::from_millis(300)).await;
            let interrupted = Instant::now();
            send_signal("-INT", process.child().id());
            assert_eq!(process.child().wait().unwrap().signal(), Some(2), "{line}");
            let elapsed = interrupted.elapsed();
            assert!(elapsed < Duration::from_secs(2), "{line}: {elapsed:?}");
        }
    }
}
