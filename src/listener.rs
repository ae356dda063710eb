//! TCP listeners: dual-stack binding, and an accept loop with a connection limit.
//!
//! Clients are untrusted. At the limit the oldest connection is evicted, so a new client is always
//! served. The accept loop is tested in `controller/http_server.rs`.

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};
use tracing::debug;

/// Maximum number of open connections. Accepting another closes the oldest.
pub(crate) const CONNECTIONS_MAX: usize = 64;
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

/// Accepts connections until this future is dropped, which also closes all open connections.
pub(crate) async fn accept<C>(listener: TcpListener, serve: impl Fn(TcpStream) -> C)
where
    C: Future<Output = ()> + Send + 'static,
{
    let mut connections = JoinSet::new();
    let mut oldest_first: VecDeque<AbortHandle> = VecDeque::new();
    loop {
        let stream = next(&listener).await;
        oldest_first.retain(|connection| !connection.is_finished());
        if oldest_first.len() >= CONNECTIONS_MAX
            && let Some(oldest) = oldest_first.pop_front()
        {
            oldest.abort();
        }
        oldest_first.push_back(connections.spawn(serve(stream)));
        while connections.try_join_next().is_some() {}
    }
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
