//! Locates the external tools that tests need besides the control plane, runs them, and sends blocking HTTP requests. If a
//! tool is missing, the test fails and names the package to install.

use std::ffi::OsString;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Child, Command};

use sluice_testenv::{assets, http_client};
use tokio::runtime::{Builder, Runtime};

use crate::support::{Output, run_to_exit};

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
    let Output { code, stderr, .. } = run_to_exit(Command::new("sh").args(["-c", script]));
    assert!(
        code == Some(0),
        "cannot create a PID namespace: {stderr}On Ubuntu 24.04 and later, run \
         `sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0`; in a container, use --privileged"
    );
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

/// Creates a current-thread runtime.
pub(super) fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

/// Runs a future to completion on a temporary thread, so that the caller may be inside a runtime or outside one.
pub(super) fn block_on<T: Send>(future: impl Future<Output = T> + Send) -> T {
    std::thread::scope(|scope| scope.spawn(|| runtime().block_on(future)).join().unwrap())
}

/// Sends a request whose method and path are in `line`, such as `GET /`. Returns the response's status, its headers as one
/// line each, and its body.
pub(crate) fn http_request(
    address: SocketAddr,
    line: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> io::Result<(u16, String, String)> {
    let (method, path) = line.split_once(' ').unwrap();
    let mut request = http::Request::builder().method(method).uri(path);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let request = request.body(body.to_owned()).map_err(io::Error::other)?;
    let response = block_on(http_client::send(address, request, http_client::TIMEOUT))?;
    let (head, body) = response.into_parts();
    let headers = head.headers.iter();
    let headers = headers
        .map(|(name, value)| format!("{name}: {}\n", String::from_utf8_lossy(value.as_bytes())));
    Ok((head.status.as_u16(), headers.collect(), body))
}
