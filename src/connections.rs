//! A TCP accept loop with a connection limit.
//!
//! Clients are untrusted. At the limit the oldest connection is evicted, so a new client is always
//! served. Tested in `controller/http_server.rs`.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};
use tracing::debug;

/// Maximum number of open connections. Accepting another closes the oldest.
pub(crate) const CONNECTIONS_MAX: usize = 64;
/// Delay after a failed accept; the process may be out of file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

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
