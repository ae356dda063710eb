//! A fault-injecting TCP proxy, in front of API servers, etcd, or the replicas behind a Service.
//!
//! The proxy can reset and refuse connections, stall all traffic without closing connections, or
//! delay responses. Stalled bytes are delivered late, as after a network partition.
//!
//! The proxy does not inspect the traffic.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};

use crate::error::{Error, Result};
use crate::listener::Listener;

/// The maximum number of bytes per read.
const CHUNK_SIZE: usize = 16 * 1024;
/// The response delay on a slow link.
const SLOW: Duration = Duration::from_secs(3);

/// The state of the network link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Link {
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

/// A proxy whose link is initially healthy. Dropping it closes all connections.
pub struct Proxy {
    listener: Listener,
    upstreams: watch::Sender<Vec<SocketAddr>>,
    link: watch::Sender<Link>,
}

impl Proxy {
    /// Starts a proxy without upstreams. It closes connections immediately until some are set.
    pub fn start() -> Result<Self> {
        let (upstreams, current) = watch::channel(Vec::new());
        let (link, state) = watch::channel(Link::Healthy);
        let mut accepted = 0_usize;
        let listener = Listener::start(move |client| {
            accepted += 1;
            let upstreams = current.borrow();
            let upstream = upstreams.get(accepted % upstreams.len().max(1)).copied();
            forward(client, upstream, state.clone())
        });
        Ok(Self {
            listener: listener.map_err(Error::io("start a proxy"))?,
            upstreams,
            link,
        })
    }

    /// Distributes new connections over these addresses, round-robin. Open connections are unaffected, as with a real Service.
    pub fn set_upstreams(&self, upstreams: &[SocketAddr]) {
        self.upstreams.send_replace(upstreams.to_vec());
    }

    /// Returns the proxy's port.
    pub fn port(&self) -> u16 {
        self.listener.address().port()
    }

    /// Sets the state of the link.
    pub fn set(&self, link: Link) {
        self.link.send_replace(link);
    }

    /// Returns the proxy's URL.
    pub fn url(&self) -> String {
        format!("https://{}", self.listener.address())
    }
}

async fn forward(
    mut client: TcpStream,
    upstream: Option<SocketAddr>,
    mut state: watch::Receiver<Link>,
) {
    let Some(upstream) = upstream else { return };
    let now = state.wait_for(|link| *link != Link::Stalled).await;
    match now.map_or(Link::Reset, |link| *link) {
        Link::Reset => return reset(&client),
        Link::Blackholed => return std::future::pending().await,
        Link::Healthy | Link::Stalled | Link::Slow => {}
    }
    let Ok(mut server) = TcpStream::connect(upstream).await else {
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
