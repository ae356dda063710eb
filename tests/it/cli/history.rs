//! Tests `sluice history` and docs/monitoring.md with the logs of a real controller.
//!
//! The test nodes have no kubelet, so a mock API server serves those logs.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;

use jiff::{Timestamp, ToSpan as _};
use serde_json::{Value, json};

use super::column;
use crate::support::tools::tool;
use crate::support::transcript::steps;
use crate::support::{
    Fixture, Markdown, Output, SLUICE, Shell, commands_under, read_page, read_repository_file,
    run_to_exit, words,
};

const PAGE: &str = "docs/monitoring.md";

/// Starts an API server with the controller pods `a`, whose container has restarted, and `b`, whose
/// kubelet is unreachable. Returns its kubeconfig.
fn serve(folder: &Path, previous: String, current: String) -> PathBuf {
    let pod = |name: &str, restarts: u32| {
        let status = json!({
            "name": "controller", "restartCount": restarts, "ready": true, "image": "", "imageID": "",
        });
        json!({
            "metadata": {"name": name, "namespace": "sluice-system"},
            "spec": {"containers": [{"name": "controller", "args": ["controller"]}]},
            "status": {"containerStatuses": [status]},
        })
    };
    let pods = json!({"metadata": {}, "items": [pod("a", 1), pod("b", 0)]}).to_string();
    let failure = json!({"status": "Failure", "code": 500, "message": "no route"}).to_string();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let server = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let head = BufReader::new(&stream).lines().map_while(Result::ok);
            let head: String = head.take_while(|it| !it.is_empty()).collect();
            let (code, body) = if head.contains("/namespaces/sluice-system/pods?") {
                (200, &pods)
            } else if !head.contains("/pods/a/log") {
                (500, &failure)
            } else if head.contains("previous=true") {
                (200, &previous)
            } else {
                (200, &current)
            };
            let headers = format!("Connection: close\r\nContent-Length: {}", body.len());
            let _ = write!(stream, "HTTP/1.1 {code} X\r\n{headers}\r\n\r\n{body}");
        }
    });
    let config = json!({
        "current-context": "mock",
        "clusters": [{"name": "mock", "cluster": {"server": server}}],
        "contexts": [{"name": "mock", "context": {"cluster": "mock"}}],
    });
    let path = folder.join("kubeconfig");
    std::fs::write(&path, config.to_string()).unwrap();
    path
}

/// Runs `sluice history` with empty standard input.
fn history(kubeconfig: &Path, line: &str) -> Output {
    let mut command = Command::new(&*SLUICE);
    command.arg("history").args(words(line));
    run_to_exit(command.env("KUBECONFIG", kubeconfig))
}

/// Waits until the current controller has logged `count` leases or releases, and returns its log.
async fn wait_for_log(fixture: &Fixture, count: usize) -> String {
    let read = || std::fs::read_to_string(fixture.controllers().last().unwrap().log()).unwrap();
    let has_all = async || read().matches("granted_at").count() >= count;
    fixture.wait_for("the history lines", has_all).await;
    read()
}

#[tokio::test]
async fn history_spans_a_controller_crash() {
    let fixture = Fixture::with_limit("cli-history", "db", 1).await;
    fixture.create_granted_pod("first", "db").await;
    fixture.pod("second").slots("db").create().await;
    fixture.wait_for_queue_length("db", 1).await;
    let previous = wait_for_log(&fixture, 1).await;
    // A new controller's clock starts at a `Date` header, in whole seconds. Within the same second, the two terms would overlap.
    let second = jiff::Timestamp::now().as_second();
    let has_passed = async || jiff::Timestamp::now().as_second() > second;
    fixture.wait_for("the next second", has_passed).await;
    fixture.restart_controller().await;
    fixture.terminate_pod("first").await;
    fixture.wait_for_running("second").await;
    let current = wait_for_log(&fixture, 3).await;

    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("current.log");
    std::fs::write(&file, &current).unwrap();
    let Output {
        code,
        stdout: output,
        stderr: notes,
    } = history(&serve(folder.path(), previous, current), "db -o json");
    assert_eq!(code, Some(0), "{notes}");
    let result: Value = serde_json::from_str(&output).unwrap();
    assert_eq!(column(&result, "name"), ["first", "second"]);
    assert_eq!(column(&result, "cause"), ["confirmed", "null"]);
    assert_eq!(result["limits"][0]["peak"], 1);
    assert_eq!(
        result["coverage"]["gaps"].as_array().unwrap().len(),
        1,
        "{output}"
    );
    assert!(
        result["notes"]
            .to_string()
            .contains("log of pod sluice-system/b"),
        "{output}"
    );

    // Files need no kubeconfig, and a release line describes the whole lease.
    let none = Path::new("/no/kubeconfig");
    let Output { stdout: table, .. } = history(none, &file.display().to_string());
    assert!(
        table.contains("pod/first") && table.contains("pod/second"),
        "{table}"
    );
    let Output { stdout: table, .. } = history(none, &format!("db {} --at 1h", file.display()));
    assert!(
        table.contains("is unknown") && !table.contains("not held"),
        "{table}"
    );
    fixture.finish().await;
}

#[tokio::test]
async fn errors_name_their_cause() {
    let fixture = Fixture::new("cli-history-errors").await;
    let none = Path::new("/no/kubeconfig");
    let admin = fixture.plane().kubeconfig();
    let user = fixture.plane().kubeconfig_as("nobody", &[]).unwrap();
    for (kubeconfig, line, code, message) in [
        (
            &*user,
            "db",
            1,
            "permission denied: cannot read the controller's logs",
        ),
        (
            &*admin,
            "--controller-namespace default",
            1,
            "no controller pod found",
        ),
        (none, "db README.txt", 1, "failed to read README.txt"),
        (none, "db -", 1, "no history found in 0 lines"),
        (none, "db --at noon", 2, "such as 03:00"),
        (none, "db --at 1h --since 2h", 2, "cannot be used with"),
    ] {
        let Output {
            code: actual,
            stderr: error,
            ..
        } = history(kubeconfig, line);
        assert!(
            actual == Some(code) && error.contains(message),
            "{line}: {error}"
        );
    }
    fixture.finish().await;
}

#[tokio::test]
async fn examples_work_as_documented() {
    let fixture = Fixture::builder("cli-history-page")
        .flag("--log-format=json")
        .start()
        .await;
    fixture.create_ready_limit("warehouse", 2).await;
    fixture
        .create_granted_pod("finance-export", "warehouse=2")
        .await;
    let second: Timestamp = format!("{:.0}", Timestamp::now() + 2.seconds())
        .parse()
        .unwrap();
    let has_passed = async || Timestamp::now() > second + 2.seconds();
    fixture
        .wait_for("the lease to span a whole second", has_passed)
        .await;
    fixture.terminate_pod("finance-export").await;
    fixture.run_sluice("create lock/deploy");
    let namespace = fixture.namespace();
    fixture.run_sluice("lock deploy --holder demo -- true");
    let log = wait_for_log(&fixture, 4).await;

    let page = read_repository_file(PAGE);
    let lines = log
        .lines()
        .filter_map(|it| serde_json::from_str::<Value>(it).ok());
    for line in lines.filter(|it| it["target"] == "sluice::history") {
        for field in line["fields"].as_object().unwrap().keys() {
            assert!(
                page.contains(&format!("`{field}`")),
                "{field} is not documented"
            );
        }
    }

    let folder = tempfile::tempdir().unwrap();
    for file in ["source", "controller.log"] {
        std::fs::write(folder.path().join(file), &log).unwrap();
    }
    let kubeconfig = serve(folder.path(), String::new(), log);
    let shell = Shell::open(fixture.plane(), namespace).await;
    shell.install("logcli", "cat source");
    shell.install(
        "aws",
        "jq -R '{message: ({log: .} | tojson)}' source | jq -s '{events: .}'",
    );
    shell.install("gcloud", "jq -s 'map({jsonPayload: .})' source");
    let setup = format!(
        "cd {}; export TZ=UTC KUBECONFIG={} PATH=$PATH:{}",
        folder.path().display(),
        kubeconfig.display(),
        tool("jq", "jq").parent().unwrap().display()
    );
    let page = Markdown::parse(&page);
    let block = |start| page.blocks("sh").find(|it| it.starts_with(start)).unwrap();
    let query = block("jq ").to_owned();
    let exports = block("logcli ").split("\n\n");
    let exports = exports.map(str::to_owned);
    for line in commands_under(PAGE, "History")
        .into_iter()
        .chain([query])
        .chain(exports)
    {
        let line = line
            .replace("--at 03:00", &second.strftime("--at %T").to_string())
            .replace("2026-12-26T02:00:00", &second.strftime("%FT%T").to_string());
        let output = shell.run(&format!("{setup}; {line}")).await;
        assert!(output.contains("finance-export"), "{line}: {output}");
        assert!(
            !line.contains("--at") || output.contains("are known"),
            "{output}"
        );
    }
    fixture.finish().await;
}

#[tokio::test]
async fn teams_go_from_the_manifest_to_their_table() {
    let fixture = Fixture::builder("cli-history-teams")
        .namespaces(4)
        .start()
        .await;
    let teams = ["interns", "speech", "vision"];
    let [interns, speech, vision] = [1, 2, 3].map(|index| fixture.nth_namespace(index));
    let section = read_page("docs/teams.md").section("Give teams unequal shares");
    let [(save, _), (apply, _), (report, table)] = steps(&section).try_into().unwrap();
    let save = save
        .replace("vision", vision.namespace())
        .replace("interns", interns.namespace());
    let shell = Shell::open(fixture.plane(), fixture.namespace()).await;
    shell.run(&format!("cd; {save}\n{apply}")).await;

    let request = |slots: u32| format!("{}/matlab={slots}", fixture.namespace());
    interns.create_granted_pod("study", &request(4)).await;
    let late = interns.pod("late").slots(&request(1)).waits_at_most("3s");
    late.create().await;
    // 36 slots are free meanwhile.
    interns.wait_for_failed("late").await;

    speech.create_granted_pod("first", &request(36)).await;
    for team in [speech, vision] {
        for name in ["a", "b", "c", "d"] {
            team.pod(name).slots(&request(9)).create().await;
        }
    }
    fixture.wait_for_queue_length("matlab", 8).await;
    speech.terminate_pod("first").await;
    for (team, name) in [(speech, "a"), (vision, "a"), (vision, "b"), (vision, "c")] {
        team.wait_for_running(name).await;
    }

    let folder = tempfile::tempdir().unwrap();
    let kubeconfig = serve(
        folder.path(),
        String::new(),
        wait_for_log(&fixture, 7).await,
    );
    let report = format!("export KUBECONFIG={}; {report}", kubeconfig.display());
    let printed = shell.run(&report).await;
    let rows: Vec<Vec<String>> = printed.lines().map(words).collect();
    let documented: Vec<Vec<String>> = table.lines().map(words).collect();
    assert_eq!(rows[0], documented[0], "{printed}");
    let expected = [
        (interns, ["1", "1"]),
        (speech, ["2", "0"]),
        (vision, ["3", "0"]),
    ];
    for (index, (team, counts)) in expected.into_iter().enumerate() {
        assert_eq!(documented[index + 1][0], teams[index]);
        let row = rows.iter().find(|row| row[0] == team.namespace()).unwrap();
        assert_eq!(row[2..4], counts, "{printed}");
    }
    fixture.finish().await;
}
