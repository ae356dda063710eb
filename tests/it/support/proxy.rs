//! A fault-injecting TCP proxy between one holder and the API server.
//!
//! The proxy can reset and refuse connections, stall all traffic without closing connections, or
//! delay responses. Stalled bytes are delivered late, as after a network partition.
//!
//! The proxy does not inspect the traffic. It runs on a dedicated thread, because a test may block
//! while waiting for a process.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};

use super::world::Space;

/// Most bytes that are read at a time.
const PIECE: usize = 16 * 1024;
/// How late answers are on a slow wire.
const SLOW: Duration = Duration::from_secs(3);

/// What happens to the bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wire {
    /// They go through.
    Whole,
    /// Connections are reset, the open ones and every new one.
    Cut,
    /// They are held back, and connections stay open.
    Silent,
    /// Like `Silent`, but these connections stay silent when the wire is whole again, as if their other end had vanished.
    Dead,
    /// The server's answers arrive three seconds late.
    Slow,
}

/// The proxy. Dropping it ends its thread.
pub(crate) struct Proxy {
    address: SocketAddr,
    wire: watch::Sender<Wire>,
}

impl Proxy {
    /// A proxy to the API server of this world, which lets everything through at first.
    pub(crate) fn to_server(space: &Space) -> Self {
        let server = space.plane().config().cluster_url;
        let server = format!("{}:{}", server.host().unwrap(), server.port_u16().unwrap());
        let listener = std::net::TcpListener::bind(("127.0.0.1", 0)).unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        let (wire, state) = watch::channel(Wire::Whole);
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .unwrap();
            runtime.block_on(listen(listener, server, state));
        });
        Self { address, wire }
    }

    /// Changes what happens to the bytes from now on.
    pub(crate) fn set(&self, wire: Wire) {
        self.wire.send_replace(wire);
    }

    /// The address of the proxy.
    pub(crate) fn url(&self) -> String {
        format!("https://{}", self.address)
    }

    /// The admin's kubeconfig, with the proxy in place of the server.
    pub(crate) fn kubeconfig(&self, space: &Space) -> PathBuf {
        let text = std::fs::read_to_string(space.plane().kubeconfig()).unwrap();
        let mut config: Value = serde_yaml::from_str(&text).unwrap();
        config["clusters"][0]["cluster"]["server"] = self.url().into();
        let name = format!("through-{}.kubeconfig", self.address.port());
        let path = space.plane().directory().join(name);
        std::fs::write(&path, config.to_string()).unwrap();
        path
    }
}

/// Accepts connections until the [`Proxy`] is dropped.
async fn listen(listener: std::net::TcpListener, server: String, mut state: watch::Receiver<Wire>) {
    let listener = TcpListener::from_std(listener).unwrap();
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                let Ok((client, _)) = accepted else { continue };
                tokio::spawn(carry(client, server.clone(), state.clone()));
            }
            changed = state.changed() => if changed.is_err() {
                return;
            },
        }
    }
}

async fn carry(mut client: TcpStream, server: String, mut state: watch::Receiver<Wire>) {
    let now = state.wait_for(|wire| *wire != Wire::Silent).await;
    match now.map_or(Wire::Cut, |wire| *wire) {
        Wire::Cut => return reset(&client),
        Wire::Dead => return std::future::pending().await,
        Wire::Whole | Wire::Silent | Wire::Slow => {}
    }
    let Ok(mut server) = TcpStream::connect(server).await else {
        return reset(&client);
    };
    let end = {
        let (client_reads, client_writes) = client.split();
        let (server_reads, server_writes) = server.split();
        let there = pump(client_reads, server_writes, state.clone(), Duration::ZERO);
        let back = pump(server_reads, client_writes, state.clone(), SLOW);
        let broken = |wire: &Wire| matches!(wire, Wire::Cut | Wire::Dead);
        tokio::select! {
            wire = state.wait_for(broken) => wire.map_or(Wire::Cut, |wire| *wire),
            _ = futures::future::join(there, back) => Wire::Whole,
        }
    };
    match end {
        Wire::Cut => {
            reset(&client);
            reset(&server);
        }
        // Both ends stay open, and never hear of each other again.
        Wire::Dead => std::future::pending().await,
        Wire::Whole | Wire::Silent | Wire::Slow => {}
    }
}

/// Copies bytes in one direction. They wait while the wire is silent, and arrive later by `slow` on a slow one.
async fn pump(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    mut state: watch::Receiver<Wire>,
    slow: Duration,
) {
    let (pieces, mut due) = mpsc::unbounded_channel();
    let now = state.clone();
    let read = async move {
        let mut piece = vec![0; PIECE];
        loop {
            let read = from.read(&mut piece).await.unwrap_or(0);
            let late = if *now.borrow() == Wire::Slow {
                slow
            } else {
                Duration::ZERO
            };
            let arrival = Instant::now() + late;
            if pieces.send((arrival, piece[..read].to_vec())).is_err() || read == 0 {
                return;
            }
        }
    };
    let write = async move {
        while let Some((arrival, piece)) = due.recv().await {
            sleep_until(arrival).await;
            if state.wait_for(|wire| *wire != Wire::Silent).await.is_err() {
                return;
            }
            if piece.is_empty() || to.write_all(&piece).await.is_err() {
                // The receiver sees the end of the stream.
                let _ = to.shutdown().await;
                return;
            }
        }
    };
    tokio::select! {
        () = write => {}
        () = async { read.await; std::future::pending().await } => {}
    }
}

/// Makes the connection end with a reset when it is dropped.
fn reset(connection: &TcpStream) {
    // A connection that is broken already needs nothing.
    let _ = connection.set_zero_linger();
}
