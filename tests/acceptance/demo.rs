//! Runs the demo as on a new machine: with an empty cache, without Go or micromamba, and with a loopback server in place of the
//! envtest release.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use sha2::{Digest as _, Sha512};
use sluice_testenv::{Listener, assets, eventually, http_client, write_script};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::namespace::TIMEOUT;

/// The deadline for a whole run of the demo.
const DEMO_TIMEOUT: Duration = Duration::from_secs(300);
/// The only programs on the demo's `PATH`.
const TOOLS: [&str; 5] = ["curl", "dirname", "gzip", "sh", "tar"];
/// A proxy that refuses every connection. Loopback requests must not use it.
const CLOSED_PROXY: &str = "http://127.0.0.1:1";

/// A machine with only [`TOOLS`], and a server for the archive.
struct Machine {
    home: TempDir,
    server: Listener,
    sha512: String,
}

impl Machine {
    /// The server sends `response` after `delay`, and then closes the connection.
    fn new(response: Vec<u8>, delay: Duration, archive: &[u8]) -> Self {
        let home = tempfile::tempdir().unwrap();
        fs::create_dir(home.path().join("bin")).unwrap();
        let path = std::env::var_os("PATH").unwrap();
        for tool in TOOLS {
            let mut candidates = std::env::split_paths(&path).map(|it| it.join(tool));
            let found = candidates.find(|it| it.is_file()).expect(tool);
            std::os::unix::fs::symlink(found, home.path().join("bin").join(tool)).unwrap();
        }

        let response = Arc::new(response);
        let server = Listener::start(move |client| respond(client, Arc::clone(&response), delay));
        Self {
            home,
            server: server.unwrap(),
            sha512: Sha512::digest(archive)
                .iter()
                .map(|byte| format!("{byte:02x}"))
                .collect(),
        }
    }

    fn command(&self, program: impl AsRef<Path>) -> tokio::process::Command {
        let mut command = tokio::process::Command::new(program.as_ref());
        let url = format!("http://{}/envtest.tar.gz", self.server.address());
        command
            .env_clear()
            .env("HOME", self.home.path())
            .env("PATH", self.home.path().join("bin"))
            .env("SLUICE_TESTENV_ARCHIVE_URL", url)
            .env("SLUICE_TESTENV_ARCHIVE_SHA512", &self.sha512)
            .envs(["HTTPS_PROXY", "http_proxy", "ALL_PROXY"].map(|name| (name, CLOSED_PROXY)))
            .env("NO_PROXY", "*.corp.example,")
            .kill_on_drop(true);
        command
    }

    /// Returns the names of the cache's entries that start with `envtest`, including incomplete ones.
    fn cached_archives(&self) -> Vec<String> {
        let cache = fs::read_dir(self.home.path().join(".cache/sluice-testenv")).unwrap();
        let directories = cache.map(Result::unwrap).filter(|it| it.path().is_dir());
        let names = directories.map(|it| it.file_name().into_string().unwrap());
        names.filter(|name| name.starts_with("envtest")).collect()
    }
}

async fn respond(mut client: TcpStream, response: Arc<Vec<u8>>, delay: Duration) {
    let mut request = Vec::new();
    while !request.ends_with(b"\r\n\r\n") {
        request.push(client.read_u8().await.unwrap());
    }
    tokio::time::sleep(delay).await;
    client.write_all(&response).await.unwrap();
}

fn response(status: &str, announced_length: usize, body: &[u8]) -> Vec<u8> {
    let head = format!("HTTP/1.1 {status}\r\nContent-Length: {announced_length}\r\n\r\n");
    [head.as_bytes(), body].concat()
}

fn success(body: &[u8]) -> Vec<u8> {
    response("200 OK", body.len(), body)
}

/// Returns an archive with the official layout, and these of our own programs.
async fn archive(programs: &[&str]) -> Vec<u8> {
    let root = tempfile::tempdir().unwrap();
    let directory = root.path().join("controller-tools/envtest");
    fs::create_dir_all(&directory).unwrap();
    assets::write_envtest_programs(&directory).await.unwrap();

    let mut tar = Command::new("tar");
    tar.args(["-czf", "-", "-C"]).arg(root.path());
    tar.args(
        programs
            .iter()
            .map(|it| format!("controller-tools/envtest/{it}")),
    );
    let output = tar.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    output.stdout
}

fn demo() -> PathBuf {
    let path = Path::new(env!("CARGO_BIN_EXE_sluice")).with_file_name("examples/demo");
    assert!(path.is_file(), "run `cargo build --example demo` first");
    path
}

#[tokio::test]
#[ignore = "needs the pinned Kubernetes; tests/run runs it"]
async fn kept_cluster_from_the_archive_queues_the_gpu_example() {
    let archive = archive(&["etcd", "kube-apiserver", "kubectl"]).await;
    let machine = Machine::new(success(&archive), Duration::ZERO, &archive);
    let mut command = machine.command(demo());
    let mut demo = command
        .arg("--keep")
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();

    let mut lines = BufReader::new(demo.stdout.take().unwrap()).lines();
    let mut printed = String::new();
    while !printed.contains("Jobs and Deployments create no pods") {
        let line = timeout(DEMO_TIMEOUT, lines.next_line()).await.unwrap();
        printed += &(line.unwrap().expect(&printed) + "\n");
    }
    assert!(printed.contains("has no scheduler"), "{printed}");
    assert!(printed.contains("no limit was ever exceeded"), "{printed}");
    assert_eq!(machine.cached_archives().len(), 1);

    let (_, instructions) = printed.split_once("In another shell:\n\n").unwrap();
    let (script, rest) = instructions.split_once("\n\n").unwrap();
    let is_queued = || async {
        let mut shell = machine.command("sh");
        let output = shell.args(["-ec", script]).output().await.unwrap();
        let stdout = String::from_utf8(output.stdout).unwrap();
        let has_status = |pod, status| {
            let mut rows = stdout.lines();
            rows.any(|row| row.starts_with(pod) && row.contains(status))
        };
        let is_expected = has_status("train ", "Running")
            && has_status("render ", "Running")
            && has_status("evaluate ", "SchedulingGated");
        (output.status.success() && is_expected).then_some(stdout)
    };
    let interval = Duration::from_millis(500);
    let stdout = eventually("evaluate to wait", TIMEOUT, interval, is_queued).await;
    assert!(stdout.unwrap().contains("gpu:worker-1"));

    let address = rest.strip_prefix("Web UI: http://").unwrap();
    let address = address.split('/').next().unwrap().parse().unwrap();
    assert_eq!(http_client::get(address, "/").await.unwrap().status(), 200);

    let interrupt = format!("kill -INT {}", demo.id().unwrap());
    Command::new("sh")
        .args(["-c", &interrupt])
        .status()
        .unwrap();
    assert!(
        timeout(TIMEOUT, demo.wait())
            .await
            .unwrap()
            .unwrap()
            .success()
    );
    assert!(http_client::get(address, "/").await.is_err());
}

#[tokio::test]
#[ignore = "needs the pinned Kubernetes; tests/run runs it"]
async fn failed_download_falls_through_to_go_and_caches_nothing() {
    let complete = archive(&["etcd", "kube-apiserver", "kubectl"]).await;
    let incomplete = archive(&["etcd", "kubectl"]).await;
    let half = &complete[..complete.len() / 2];
    for (response, expected_archive, cause) in [
        (response("404 Not Found", 0, b""), &*complete, "404"),
        (
            response("200 OK", complete.len(), half),
            &complete,
            "curl: (18)",
        ),
        (success(half), &complete, "its SHA-512 is"),
        (success(&incomplete), &complete, "its SHA-512 is"),
        (success(half), half, "tar:"),
        (success(&incomplete), &incomplete, "has no kube-apiserver"),
    ] {
        let machine = Machine::new(response, Duration::ZERO, expected_archive);
        assert_falls_through(&machine, cause).await;
    }
}

async fn assert_falls_through(machine: &Machine, cause: &str) {
    let go = "#!/bin/sh\necho \"go $1 was called\"; [ \"$1\" = version ]\n";
    write_script(&machine.home.path().join("bin/go"), go).unwrap();

    let output = timeout(TIMEOUT, machine.command(demo()).output()).await;
    let output = output.unwrap().unwrap();
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(1), "{stderr}");
    for expected in [cause, "go build was called", "no control plane"] {
        assert!(stderr.contains(expected), "{expected}: {stderr}");
    }
    assert_eq!(machine.cached_archives(), [""; 0], "{cause}");
}

mod long {
    use super::*;

    #[tokio::test]
    #[ignore = "is slow; .ci/long runs it"]
    async fn download_survives_a_stall_of_30_seconds_but_not_a_silent_server() {
        // The missing program is detected only after a complete download.
        let archive = archive(&["etcd", "kubectl"]).await;
        let slow = Machine::new(success(&archive), Duration::from_secs(30), &archive);
        let silent = Machine::new(success(&archive), DEMO_TIMEOUT, &archive);
        tokio::join!(
            assert_falls_through(&slow, "has no kube-apiserver"),
            assert_falls_through(&silent, "curl: (28)"),
        );
    }
}
