//! Locates the external tools that tests need besides the control plane. If one is missing, the
//! test fails and names the package to install.

use std::ffi::OsString;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command};
use std::time::Duration;

use sluice_testenv::assets;

/// How long an answer may take.
const ANSWER_SECONDS: u64 = 30;

/// Returns the `PATH` with the programs that `tests/run` installed in front.
pub(crate) fn search_path() -> OsString {
    let system = std::env::var_os("PATH").unwrap_or_default();
    let installed = std::iter::once(assets::tools().unwrap().join("bin"));
    std::env::join_paths(installed.chain(std::env::split_paths(&system))).unwrap()
}

/// Returns the first of these programs in the first directory of [`search_path`] that has one.
pub(crate) fn find_program(names: &[&str]) -> Option<PathBuf> {
    std::env::split_paths(&search_path())
        .flat_map(|directory| names.iter().map(move |name| directory.join(name)))
        .find(|it| it.is_file())
}

/// Returns the path of a program, or fails with the name of the Debian package that provides it.
pub(crate) fn tool(name: &str, package: &str) -> PathBuf {
    find_program(&[name]).unwrap_or_else(|| {
        panic!("{name} is missing: run tests/run once, or install the package {package}")
    })
}

/// Returns the path of a file that `tests/run` installs.
pub(crate) fn installed(path: &str) -> PathBuf {
    let path = assets::tools().unwrap().join(path);
    assert!(
        path.is_file(),
        "{} is missing: run tests/run once",
        path.display()
    );
    path
}

/// Fails the test, with the fix, unless this user can create a PID namespace.
pub(crate) fn require_pid_namespaces() {
    let script = r#"[ "$(id -u)" = 0 ] || user="--user --map-root-user"
        unshare $user --pid --fork --mount-proc true"#;
    let (code, _, stderr) = run_to_exit(Command::new("sh").args(["-c", script]));
    assert!(
        code == Some(0),
        "cannot create a PID namespace: {stderr}On Ubuntu 24.04 and later, run \
         `sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0`; in a container, use --privileged"
    );
}

/// Splits a command line into arguments. Text in single quotes is one argument.
pub(crate) fn words(line: &str) -> Vec<&str> {
    let parts = line.split('\'').enumerate();
    let words = parts.flat_map(|(number, part)| match number % 2 {
        0 => part.split_whitespace().collect(),
        _ => vec![part],
    });
    words.collect()
}

/// Runs a command to completion, and returns its exit code, stdout and stderr.
pub(crate) fn run_to_exit(command: &mut Command) -> (Option<i32>, String, String) {
    let output = command.output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    let (stdout, stderr) = (text(output.stdout), text(output.stderr));
    (output.status.code(), stdout, stderr)
}

/// A child process that is killed on drop.
pub(crate) struct Process(Child);

impl Process {
    pub(crate) fn start(command: &mut Command) -> Self {
        Self(command.spawn().unwrap())
    }

    pub(crate) fn child(&mut self) -> &mut Child {
        &mut self.0
    }

    /// Kills the process and waits for it to exit.
    pub(crate) fn kill(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Whether the whole body that the headers announce has come.
fn is_whole(answer: &[u8]) -> bool {
    let Some(end) = answer.windows(4).position(|it| it == b"\r\n\r\n") else {
        return false;
    };
    let head = String::from_utf8_lossy(&answer[..end]).to_lowercase();
    let length = head
        .lines()
        .find_map(|it| it.strip_prefix("content-length:"));
    let length = length.and_then(|it| it.trim().parse::<usize>().ok());
    length.is_some_and(|length| answer.len() >= end + 4 + length)
}

/// The status and the body of an answer to a plain request.
pub(crate) fn get(at: SocketAddr, path: &str) -> std::io::Result<(u16, String)> {
    let (status, _, body) = http_request(at, &format!("GET {path}"), &[("Host", "localhost")], "")?;
    Ok((status, body))
}

/// Sends a request, and gives the status, the headers and the body of the answer.
pub(crate) fn http_request(
    at: SocketAddr,
    line: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> std::io::Result<(u16, String, String)> {
    let patience = Duration::from_secs(ANSWER_SECONDS);
    let mut stream = TcpStream::connect_timeout(&at, patience)?;
    stream.set_read_timeout(Some(patience))?;
    let headers: String = headers
        .iter()
        .map(|(name, value)| format!("{name}: {value}\r\n"))
        .collect();
    let length = body.len();
    write!(
        stream,
        "{line} HTTP/1.1\r\n{headers}Content-Length: {length}\r\nConnection: close\r\n\r\n{body}"
    )?;
    let mut answer = Vec::new();
    let mut piece = vec![0; 1 << 16];
    // chromedriver leaves the connection open.
    while !is_whole(&answer) {
        match stream.read(&mut piece)? {
            0 => break,
            read => answer.extend_from_slice(&piece[..read]),
        }
    }
    let answer = String::from_utf8_lossy(&answer);
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or((&answer, ""));
    let status = head.split(' ').nth(1).and_then(|it| it.parse().ok());
    Ok((status.unwrap_or(0), head.to_owned(), body.to_owned()))
}
