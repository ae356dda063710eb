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

use super::fixture::TestNamespace;

/// The maximum number of bytes per read.
const CHUNK_SIZE: usize = 16 * 1024;
/// The response delay on a slow link.
const SLOW: Duration = Duration::from_secs(3);

/// The state of the network link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Link {
    /// Traffic is forwarded.
    Healthy,
    /// All open and new connections are reset.
    Reset,
    /// Traffic is held back, and connections stay open.
    Stalled,
    /// Like `Stalled`, but affected connections stay silent after the link recovers, as if the peer had vanished.
    Blackholed,
    /// The server's responses arrive three seconds late.
    Slow,
}

/// The proxy. Dropping it ends its thread.
pub(crate) struct Proxy {
    address: SocketAddr,
    link: watch::Sender<Link>,
}

impl Proxy {
    /// A proxy to the API server of this fixture, which lets everything through at first.
    pub(crate) fn to_server(namespace: &TestNamespace) -> Self {
        let server = namespace.plane().config().cluster_url;
        let server = format!("{}:{}", server.host().unwrap(), server.port_u16().unwrap());
        let listener = std::net::TcpListener::bind(("127.0.0.1", 0)).unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        let (link, state) = watch::channel(Link::Healthy);
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .unwrap();
            runtime.block_on(listen(listener, server, state));
        });
        Self { address, link }
    }

    /// Sets the state of the link.
    pub(crate) fn set(&self, link: Link) {
        self.link.send_replace(link);
    }

    /// Returns the proxy's URL.
    pub(crate) fn url(&self) -> String {
        format!("https://{}", self.address)
    }

    /// Writes a copy of the admin's kubeconfig that points to the proxy.
    pub(crate) fn kubeconfig(&self, namespace: &TestNamespace) -> PathBuf {
        let text = std::fs::read_to_string(namespace.plane().kubeconfig()).unwrap();
        let mut config: Value = serde_yaml::from_str(&text).unwrap();
        config["clusters"][0]["cluster"]["server"] = self.url().into();
        let name = format!("through-{}.kubeconfig", self.address.port());
        let path = namespace.plane().directory().join(name);
        std::fs::write(&path, config.to_string()).unwrap();
        path
    }
}

/// Accepts connections until the [`Proxy`] is dropped.
async fn listen(listener: std::net::TcpListener, server: String, mut state: watch::Receiver<Link>) {
    let listener = TcpListener::from_std(listener).unwrap();
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                let Ok((client, _)) = accepted else { continue };
                tokio::spawn(forward(client, server.clone(), state.clone()));
            }
            changed = state.changed() => if changed.is_err() {
                return;
            },
        }
    }
}

async fn forward(mut client: TcpStream, server: String, mut state: watch::Receiver<Link>) {
    let now = state.wait_for(|link| *link != Link::Stalled).await;
    match now.map_or(Link::Reset, |link| *link) {
        Link::Reset => return reset(&client),
        Link::Blackholed => return std::future::pending().await,
        Link::Healthy | Link::Stalled | Link::Slow => {}
    }
    let Ok(mut server) = TcpStream::connect(server).await else {
        return reset(&client);
    };
    let end = {
        let (client_reads, client_writes) = client.split();
        let (server_reads, server_writes) = server.split();
        let requests = pump(client_reads, server_writes, state.clone(), Duration::ZERO);
        let responses = pump(server_reads, client_writes, state.clone(), SLOW);
        let broken = |link: &Link| matches!(link, Link::Reset | Link::Blackholed);
        tokio::select! {
            link = state.wait_for(broken) => link.map_or(Link::Reset, |link| *link),
            _ = futures::future::join(requests, responses) => Link::Healthy,
        }
    };
    match end {
        Link::Reset => {
            reset(&client);
            reset(&server);
        }
        // Both ends stay open, and receive nothing more.
        Link::Blackholed => std::future::pending().await,
        Link::Healthy | Link::Stalled | Link::Slow => {}
    }
}

/// Copies bytes in one direction. They are buffered while the link is stalled, and delayed by `slow` on a slow link.
async fn pump(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    mut state: watch::Receiver<Link>,
    slow: Duration,
) {
    let (chunks, mut due) = mpsc::unbounded_channel();
    let now = state.clone();
    let read = async move {
        let mut chunk = vec![0; CHUNK_SIZE];
        loop {
            let read = from.read(&mut chunk).await.unwrap_or(0);
            let delay = if *now.borrow() == Link::Slow {
                slow
            } else {
                Duration::ZERO
            };
            let arrival = Instant::now() + delay;
            if chunks.send((arrival, chunk[..read].to_vec())).is_err() || read == 0 {
                return;
            }
        }
    };
    let write = async move {
        while let Some((arrival, chunk)) = due.recv().await {
            sleep_until(arrival).await;
            if state.wait_for(|link| *link != Link::Stalled).await.is_err() {
                return;
            }
            if chunk.is_empty() || to.write_all(&chunk).await.is_err() {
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

/// Makes the connection close with a TCP reset when it is dropped.
fn reset(connection: &TcpStream) {
    // This fails only if the connection is already broken.
    let _ = connection.set_zero_linger();
}
