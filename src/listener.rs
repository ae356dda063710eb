//! TCP listeners: dual-stack binding, an accept loop with a connection limit, and the bounds of a request.
//!
//! Clients are untrusted. At the limit a connection is evicted, so a new client is always served.
//! It belongs to the address with the most connections, so a flood evicts only its own. The accept
//! loop is also tested in `controller/http_server.rs`.
//!
//! `axum::serve` has no TLS, and cannot evict a connection to let a probe through.

use std::collections::HashMap;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use hyper::server::conn::http1;
use hyper_util::rt::TokioTimer;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};
use tracing::debug;

/// Maximum number of open connections. Accepting another evicts one.
pub(crate) const CONNECTIONS_MAX: usize = 64;
/// Maximum buffer size per connection.
pub(crate) const BUFFER_BYTES_MAX: usize = 16 << 10;
/// Timeout for reading a request's headers.
pub(crate) const HEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay after a failed accept; the process may be out of file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Binds an address. `[::]` also accepts IPv4, and falls back to `0.0.0.0` on a host without IPv6.
pub(crate) fn listen(at: SocketAddr) -> std::io::Result<std::net::TcpListener> {
    let listener = bind(at, std::net::TcpListener::bind)?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

fn bind<T>(at: SocketAddr, bind: fn(SocketAddr) -> std::io::Result<T>) -> std::io::Result<T> {
    match bind(at) {
        Err(error) if at.ip() == Ipv6Addr::UNSPECIFIED && error.kind() != ErrorKind::AddrInUse => {
            bind((Ipv4Addr::UNSPECIFIED, at.port()).into()).map_err(|_| error)
        }
        bound => bound,
    }
}

/// Returns the settings of a connection whose requests are small and arrive promptly.
pub(crate) fn bounded_http() -> http1::Builder {
    let mut settings = http1::Builder::new();
    settings
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .max_buf_size(BUFFER_BYTES_MAX);
    settings
}

struct OpenConnection {
    /// `None` if the client disconnected before its address was read.
    client: Option<IpAddr>,
    task: AbortHandle,
}

/// Accepts connections until this future is dropped, which also closes all open connections.
pub(crate) async fn accept<C>(listener: TcpListener, mut serve: impl FnMut(TcpStream) -> C)
where
    C: Future<Output = ()> + Send + 'static,
{
    let mut connections = JoinSet::new();
    let mut oldest_first: Vec<OpenConnection> = Vec::new();
    loop {
        let stream = next(&listener).await;
        oldest_first.retain(|connection| !connection.task.is_finished());
        oldest_first.push(OpenConnection {
            client: stream.peer_addr().ok().map(|address| address.ip()),
            task: connections.spawn(serve(stream)),
        });
        if oldest_first.len() > CONNECTIONS_MAX
            && let Some(index) = oldest_of_busiest_client(&oldest_first)
        {
            oldest_first.remove(index).task.abort();
        }
        while connections.try_join_next().is_some() {}
    }
}

/// Returns the index of the oldest connection of the clients that have the most.
fn oldest_of_busiest_client(oldest_first: &[OpenConnection]) -> Option<usize> {
    let mut counts = HashMap::<_, usize>::new();
    for connection in oldest_first {
        *counts.entry(connection.client).or_default() += 1;
    }

    let most = counts.values().max();
    oldest_first
        .iter()
        .position(|connection| counts.get(&connection.client) == most)
}

/// Waits for the next connection, retrying failed accepts after a delay.
pub(crate) async fn next(listener: &TcpListener) -> TcpStream {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => return stream,
            Err(error) => {
                debug!(%error, "failed to accept connection");
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpStream;

    use super::*;

    /// Simulates binding on a host without IPv6 where port 1 is in use.
    fn without_ipv6(at: SocketAddr) -> std::io::Result<SocketAddr> {
        match at.port() {
            1 => Err(ErrorKind::AddrInUse.into()),
            _ if at.is_ipv6() => Err(ErrorKind::Unsupported.into()),
            _ => Ok(at),
        }
    }

    // Only Linux has several loopback addresses by default.
    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn flood_evicts_only_its_own_connections() {
        use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(accept(listener, |mut stream| async move {
            if let Ok(byte) = stream.read_u8().await {
                stream.write_u8(byte).await.unwrap();
            }
        }));
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.2:0".parse().unwrap()).unwrap();
        let mut scraper = socket.connect(address).await.unwrap();

        let mut flood = Vec::new();
        for _ in 0..=CONNECTIONS_MAX {
            flood.push(tokio::net::TcpStream::connect(address).await.unwrap());
        }
        let closed = tokio::time::timeout(Duration::from_secs(60), flood[0].read_u8());
        closed.await.unwrap().unwrap_err();
        scraper.write_u8(7).await.unwrap();
        assert_eq!(scraper.read_u8().await.unwrap(), 7);
    }

    #[test]
    fn unspecified_address_accepts_ipv4_with_and_without_ipv6() {
        for (address, bound) in [
            ("[::]:80", Ok("0.0.0.0:80")),
            ("0.0.0.0:80", Ok("0.0.0.0:80")),
            ("[::1]:80", Err(ErrorKind::Unsupported)),
            ("[::]:1", Err(ErrorKind::AddrInUse)),
        ] {
            let found = bind(address.parse().unwrap(), without_ipv6);
            let found = found.map_err(|error| error.kind());
            assert_eq!(found, bound.map(|it| it.parse().unwrap()), "{address}");
        }
        let listener = listen("[::]:0".parse().unwrap()).unwrap();
        let port = listener.local_addr().unwrap().port();
        TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
    }
}
