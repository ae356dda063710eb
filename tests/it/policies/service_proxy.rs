//! A TCP proxy that stands in for a Service: one address in front of the ready replicas.
//!
//! The proxy forwards bytes without inspecting them. It runs on a dedicated thread, because one
//! test's runtime may shut down while other tests are still using the address.

use std::net::SocketAddr;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// The address. Dropping it ends its thread.
pub(super) struct ServiceProxy {
    address: SocketAddr,
    replicas: watch::Sender<Vec<SocketAddr>>,
}

impl ServiceProxy {
    /// An address without replicas: it closes connections immediately.
    pub(super) fn new() -> Self {
        let listener = std::net::TcpListener::bind(("127.0.0.1", 0)).unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        let (replicas, seen) = watch::channel(Vec::new());
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .unwrap();
            runtime.block_on(listen(listener, seen));
        });
        Self { address, replicas }
    }

    /// Its port.
    pub(super) fn port(&self) -> u16 {
        self.address.port()
    }

    /// From now on new connections go to these replicas in turn. Open connections stay where they are, as with a real
    /// Service.
    pub(super) fn goes_to(&self, replicas: &[SocketAddr]) {
        self.replicas.send_replace(replicas.to_vec());
    }
}

/// Accepts connections until the [`Front`] is dropped.
async fn listen(listener: std::net::TcpListener, mut replicas: watch::Receiver<Vec<SocketAddr>>) {
    let listener = TcpListener::from_std(listener).unwrap();
    let mut turn = 0_usize;
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                let Ok((client, _)) = accepted else { continue };
                turn += 1;
                let replicas = replicas.borrow();
                if let Some(replica) = replicas.get(turn % replicas.len().max(1)) {
                    tokio::spawn(carry(client, *replica));
                }
            }
            changed = replicas.changed() => if changed.is_err() {
                return;
            },
        }
    }
}

async fn carry(mut client: TcpStream, replica: SocketAddr) {
    if let Ok(mut replica) = TcpStream::connect(replica).await {
        // Both sides have noticed a broken connection already.
        let _ = tokio::io::copy_bidirectional(&mut client, &mut replica).await;
    }
}
