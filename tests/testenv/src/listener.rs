//! A loopback TCP listener for proxies.
//!
//! It runs on a dedicated thread, because a test may block while waiting for a process, and one test's runtime may shut down
//! while other tests are still using the address.

use std::net::SocketAddr;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;

/// A listener on a free port. Dropping it stops its thread and closes all connections.
pub struct Listener {
    address: SocketAddr,
    _stop: oneshot::Sender<()>,
}

impl Listener {
    /// Starts listening, and spawns the future that `handle` returns for each connection.
    pub fn start<F>(
        mut handle: impl FnMut(TcpStream) -> F + Send + 'static,
    ) -> std::io::Result<Self>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let listener = std::net::TcpListener::bind(("127.0.0.1", 0))?;
        listener.set_nonblocking(true)?;
        let address = listener.local_addr()?;
        let (stop, mut stopped) = oneshot::channel();
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let listener = {
            let _inside = runtime.enter();
            TcpListener::from_std(listener)?
        };
        let accept = async move {
            loop {
                tokio::select! {
                    accepted = listener.accept() => if let Ok((client, _)) = accepted {
                        tokio::spawn(handle(client));
                    },
                    _ = &mut stopped => return,
                }
            }
        };
        std::thread::spawn(move || runtime.block_on(accept));
        Ok(Self {
            address,
            _stop: stop,
        })
    }

    /// Returns the address that it listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}
