//! A plain HTTP proxy in front of `kubectl proxy` that disturbs selected requests.
//!
//! Unlike [`crate::support::Proxy`], it can read the traffic. It relies on each HTTP head arriving
//! at the start of one read, which holds on the loopback interface.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use jiff::SignedDuration;
use jiff::fmt::rfc2822::{DateTimeParser, DateTimePrinter};
use serde_json::json;

use crate::support::TestNamespace;
use crate::support::tools::Process;

/// The faults to inject. Methods refer to requests for Sluice's kinds.
#[derive(Default)]
pub(super) struct Faults {
    /// Each entry drops the response to one request with this method, after the server applied it.
    pub(super) lose: Vec<&'static str>,
    /// Requests with this method are held back until the field is cleared.
    pub(super) stall: Option<&'static str>,
    /// The number of requests that were held back.
    pub(super) stalled: usize,
    /// The offset added to every `Date` header.
    pub(super) clock_offset: SignedDuration,
}

pub(super) struct HttpProxy {
    faults: Arc<Mutex<Faults>>,
    kubeconfig: PathBuf,
    _kubectl: Process,
}

impl HttpProxy {
    pub(super) fn start(space: &TestNamespace) -> Self {
        let mut kubectl = space.plane().kubectl(&["proxy", "--port=0"]).unwrap();
        let mut kubectl = Process::start(kubectl.env_remove("GOGC").stdout(Stdio::piped()));
        let mut line = String::new();
        let stdout = kubectl.child().stdout.as_mut().unwrap();
        BufReader::new(stdout).read_line(&mut line).unwrap();
        let upstream = line.split_whitespace().last().unwrap().to_owned();

        let listener = TcpListener::bind(("127.0.0.1", 0)).unwrap();
        let address = listener.local_addr().unwrap();
        let faults = Arc::<Mutex<Faults>>::default();
        let shared = Arc::clone(&faults);
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let Ok(server) = TcpStream::connect(&upstream) else {
                    return;
                };
                let faults = Arc::clone(&shared);
                std::thread::spawn(move || relay(&client, &server, &faults));
            }
        });
        let config = json!({
            "current-context": "proxy",
            "contexts": [{"name": "proxy", "context": {"cluster": "proxy", "user": "proxy"}}],
            "clusters": [{"name": "proxy", "cluster": {"server": format!("http://{address}")}}],
            "users": [{"name": "proxy", "user": {}}],
        });
        let kubeconfig = space
            .plane()
            .directory()
            .join(format!("http-{}", address.port()));
        std::fs::write(&kubeconfig, config.to_string()).unwrap();
        Self {
            faults,
            kubeconfig,
            _kubectl: kubectl,
        }
    }

    pub(super) fn faults(&self) -> MutexGuard<'_, Faults> {
        self.faults.lock().unwrap()
    }

    /// Returns a `sluice` command that connects through this proxy.
    pub(super) fn sluice(&self, space: &TestNamespace, line: &str) -> Command {
        let mut command = space.sluice_here(line);
        command.env("KUBECONFIG", &self.kubeconfig);
        command
    }
}

fn relay(client: &TcpStream, server: &TcpStream, faults: &Mutex<Faults>) {
    let loses_response = AtomicBool::new(false);
    let request = |bytes: &mut [u8]| {
        let is = |method: &str| bytes.starts_with(format!("{method} /apis/sluice.dev/").as_bytes());
        let is_stalled = || faults.lock().unwrap().stall.is_some_and(is);
        let stalled = usize::from(is_stalled());
        faults.lock().unwrap().stalled += stalled;
        while is_stalled() {
            std::thread::sleep(Duration::from_millis(10));
        }
        let lose = &mut faults.lock().unwrap().lose;
        if let Some(index) = lose.iter().position(|method| is(method)) {
            lose.remove(index);
            loses_response.store(true, Ordering::SeqCst);
        }
        true
    };
    let response = |bytes: &mut [u8]| {
        shift_date(bytes, faults.lock().unwrap().clock_offset);
        !loses_response.load(Ordering::SeqCst)
    };
    std::thread::scope(|scope| {
        scope.spawn(|| copy(client, server, request));
        copy(server, client, response);
    });
}

/// Copies bytes until `inspect` returns `false` or the connection closes.
fn copy(mut from: &TcpStream, mut to: &TcpStream, inspect: impl Fn(&mut [u8]) -> bool) {
    let mut buffer = vec![0; 64 * 1024];
    while let Ok(length @ 1..) = from.read(&mut buffer) {
        let bytes = &mut buffer[..length];
        if !inspect(bytes) || to.write_all(bytes).is_err() {
            break;
        }
    }
    // The other end may already be closed.
    let _ = to.shutdown(Shutdown::Both);
}

fn shift_date(bytes: &mut [u8], offset: SignedDuration) {
    const HEADER: &[u8] = b"\r\nDate: ";
    const LENGTH: usize = "Sat, 26 Dec 2026 08:00:00 GMT".len();
    if let Some(at) = bytes.windows(HEADER.len()).position(|it| it == HEADER) {
        let date = &mut bytes[at + HEADER.len()..][..LENGTH];
        let time = DateTimeParser::new().parse_timestamp(&*date).unwrap() + offset;
        let shifted = DateTimePrinter::new().timestamp_to_rfc9110_string(&time);
        date.copy_from_slice(shifted.unwrap().as_bytes());
    }
}
