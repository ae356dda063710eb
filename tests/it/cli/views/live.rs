//! Compares the data of `sluice ui` and the screen of `sluice top` with the truth.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

use http_body_util::BodyExt as _;
use hyper::body::{Bytes, Incoming};
use serde_json::Value;
use sluice_testenv::{Page, http_client};

use super::Differences;
use super::shapes::{Kind, LOST_POD, MISSING_LIMIT, Shape, State};
use crate::support::tools::{Process, tool};
use crate::support::{Fixture, SLUICE};

const COLUMNS: usize = 200;
const ROWS: usize = 60;

/// The stream of an open page.
pub(super) struct Payloads {
    body: Incoming,
    received: Vec<u8>,
}

impl Payloads {
    pub(super) async fn open(page: &Page, path: &str) -> Self {
        let request = http::Request::get(format!("/view/{path}"))
            .header("host", "localhost")
            .header("authorization", format!("Bearer {}", page.token))
            .body(Bytes::new());
        let response = http_client::stream(page.address, request.unwrap()).await;
        Self {
            body: response.unwrap().into_body(),
            received: Vec::new(),
        }
    }

    /// Waits for the next payload.
    pub(super) async fn next(&mut self) -> Value {
        loop {
            while let Some(end) = self.received.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.received.drain(..=end).collect();
                if line.len() > 1 {
                    return serde_json::from_slice(&line).unwrap();
                }
            }
            let frame = self.body.frame().await.unwrap().unwrap();
            self.received.extend_from_slice(&frame.into_data().unwrap());
        }
    }
}

/// Returns the first view that the server sends for a path.
pub(in crate::cli) async fn view(page: &Page, path: &str) -> Value {
    Payloads::open(page, path).await.next().await["shown"].take()
}

fn sorted_names(rows: &Value) -> Vec<String> {
    let rows = rows.as_array().into_iter().flatten();
    let mut names: Vec<String> = rows
        .map(|it| it["name"].as_str().unwrap().to_owned())
        .collect();
    names.sort();
    names
}

pub(super) async fn compare_page(fixture: &Fixture, shapes: &[Shape], found: &Differences) {
    let namespace = fixture.namespace();
    let page = Page::open(&mut fixture.sluice_command("ui")).unwrap();
    let overview = view(&page, "").await;
    let attention = overview["trouble"].to_string();

    for shape in shapes {
        let kind = if shape.kind == Kind::Lock {
            "lock"
        } else {
            "limit"
        };
        let shown = view(
            &page,
            &format!("{kind}/{namespace}/{}", shape.object_name()),
        )
        .await;
        let name = format!("ui of {}", shape.key());
        let numbers =
            |row: &Value| ["inUse", "blocked", "slots"].map(|it| row[it].as_u64().unwrap_or(0));
        let expected = [shape.in_use(), shape.waiting(), shape.total_slots()];
        found.equal(&name, &numbers(&shown), &expected);
        found.equal(&name, &sorted_names(&shown["holders"]), &shape.holders());
        found.equal(&name, &sorted_names(&shown["queue"]), &shape.waiters());

        let resume = shape.resume_command(namespace);
        let is_inactive = shape.mode() != "Active";
        found.mentions(&name, &shown["message"].to_string(), "(since ", is_inactive);
        found.mentions(&name, &shown["changes"].to_string(), &resume, is_inactive);
        found.mentions(
            "Needs attention",
            &attention,
            &resume,
            shape.state == State::Paused,
        );

        if shape.kind != Kind::Worker {
            let mut rows = overview["limits"].as_array().unwrap().iter();
            let row = rows.find(|it| it["key"] == shape.name());
            found.equal(&name, &row.map(numbers), &Some(expected));
        }
    }

    let waiting: u64 = shapes
        .iter()
        .filter(|it| it.kind != Kind::Worker)
        .map(|it| it.waiting())
        .sum();
    found.equal("ui", &overview["waiting"].as_u64(), &Some(waiting + 1));
    found.contains("Needs attention", &attention, &format!("/{LOST_POD}"));
    found.contains(
        "Needs attention",
        &attention,
        &format!("{MISSING_LIMIT} does not exist"),
    );
}

/// A running `sluice top`.
pub(super) struct Top {
    process: Process,
    output: tempfile::NamedTempFile,
}

impl Top {
    pub(super) fn start(namespace: &str, kubeconfig: &Path) -> Self {
        let output = tempfile::NamedTempFile::new().unwrap();
        let line = format!("stty cols {COLUMNS} rows {ROWS}; exec \"$SLUICE\" top -n \"$NS\"");
        let mut command = Command::new(tool("script", "bsdutils"));
        command
            .args(["-qec", &line, "/dev/null"])
            .env("SLUICE", &*SLUICE)
            .env("NS", namespace)
            .env("KUBECONFIG", kubeconfig)
            .env("SHELL", "/bin/sh")
            .env("TERM", "xterm")
            .stdin(Stdio::piped())
            .stdout(File::create(output.path()).unwrap());
        let process = Process::start(&mut command);
        Self { process, output }
    }

    pub(super) fn screen(&self) -> Vec<String> {
        let output = std::fs::read(self.output.path()).unwrap();
        render(&String::from_utf8_lossy(&output))
    }

    pub(super) fn quit(mut self) {
        let child = self.process.child();
        child.stdin.as_mut().unwrap().write_all(b"q").unwrap();
        child.wait().unwrap();
    }
}

pub(super) async fn compare_top(fixture: &Fixture, shapes: &[Shape], found: &Differences) {
    let top = Top::start(fixture.namespace(), &fixture.plane().kubeconfig());
    found
        .eventually(async |found| {
            let screen = top.screen();
            for shape in shapes.iter().filter(|it| it.kind != Kind::Worker) {
                compare_row(&screen, *shape, found);
            }
        })
        .await;
    top.quit();
}

fn compare_row(screen: &[String], shape: Shape, found: &Differences) {
    let key = shape.key();
    let slots = match shape.kind {
        Kind::Lock => "-".to_owned(),
        _ => shape.total_slots().to_string(),
    };
    let expected = format!("{} {slots} {}", shape.in_use(), shape.waiting());

    // The columns are the namespace, the key, a bar, and the three numbers.
    let mut rows = screen
        .iter()
        .map(|it| Vec::from_iter(it.split_whitespace()));
    let row = rows.find(|it| it.len() >= 6 && it[1] == key);
    let actual = row.map(|it| it[3..6].join(" "));
    found.equal(&format!("top of {key}"), &actual, &Some(expected));
}

/// Returns the lines of a terminal after this output. Only cursor positioning has an effect.
fn render(output: &str) -> Vec<String> {
    let mut screen = vec![vec![' '; COLUMNS]; ROWS];
    let mut row = 0;
    let mut column = 0;
    for sequence in output.split("\u{1b}[").skip(1) {
        let Some(end) = sequence.find(|it: char| it.is_ascii_alphabetic()) else {
            continue;
        };
        if sequence[end..].starts_with('H')
            && let Some((new_row, new_column)) = sequence[..end].split_once(';')
        {
            row = new_row.parse::<usize>().unwrap() - 1;
            column = new_column.parse::<usize>().unwrap() - 1;
        }
        for character in sequence[end + 1..].chars() {
            if let Some(cell) = screen[row].get_mut(column) {
                *cell = character;
            }
            column += 1;
        }
    }
    screen.into_iter().map(String::from_iter).collect()
}

#[tokio::test]
async fn overview_reads_nothing_more_until_a_pod_waits() {
    let fixture = Fixture::builder("live-reads")
        .on_api_server()
        .await
        .start()
        .await;
    fixture.create_ready_limit("db", 1).await;
    fixture.create_granted_pod("first", "db").await;
    let reads = || -> u64 {
        let metrics = fixture.run_kubectl("get --raw /metrics");
        let series = metrics.lines().filter(|line| {
            line.starts_with("apiserver_request_total{")
                && line.contains("resource=\"events\"")
                && line.contains("verb=\"LIST\"")
        });
        series
            .map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap())
            .sum()
    };

    let page = Page::open(&mut fixture.sluice_command("ui")).unwrap();
    let before = reads();
    view(&page, "").await;
    fixture.create_ready_limit("later", 1).await;
    let is_updated = async || {
        view(&page, "").await["limits"]
            .to_string()
            .contains("later")
    };
    fixture.wait_for("the second limit", is_updated).await;
    assert_eq!(reads(), before);

    fixture.pod("second").slots("db").create().await;
    let has_read = async || view(&page, "").await["waiting"] == 1 && reads() > before;
    fixture.wait_for("a list of events", has_read).await;
}
