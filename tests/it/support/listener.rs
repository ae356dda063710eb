//! A loopback TCP listener for proxies.
//!
//! It runs on a dedicated thread, because a test may block while waiting for a process, and one test's runtime may shut down
//! while other tests are still using the address.

use std::net::SocketAddr;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;

/// A listener on a free port. Dropping it stops its thread and closes all connections.
pub(crate) struct Listener {
    address: SocketAddr,
    _stop: oneshot::Sender<()>,
}

impl Listener {
    /// Starts listening, and spawns the future that `handle` returns for each connection.
    pub(crate) fn start<F>(mut handle: impl FnMut(TcpStream) -> F + Send + 'static) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let listener = std::net::TcpListener::bind(("127.0.0.1", 0)).unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        let (stop, mut stopped) = oneshot::channel();
        let accept = async move {
            let listener = TcpListener::from_std(listener).unwrap();
            loop {
                tokio::select! {
                    accepted = listener.accept() => if let Ok((client, _)) = accepted {
                        tokio::spawn(handle(client));
                    },
                    _ = &mut stopped => return,
                }
            }
        };
        std::thread::spawn(move || super::tools::runtime().block_on(accept));
        Self {
            address,
            _stop: stop,
        }
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }
}
