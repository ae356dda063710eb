//! The socket through which `sluice release` stops a local keeper.
//!
//! A disconnected keeper misses the release. It would later terminate a script that no longer needs
//! the slots, or queue its request again. Tested in `tests/it/cli/acquire/lost.rs`.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::{sleep, timeout};

/// The only command, which the keeper echoes as its acknowledgement.
const RELEASE: u8 = b'r';
/// How long either side waits for the other.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the socket's address. It is abstract on Linux, where containers may have no writable directory.
fn address(namespace: &str, claim: &str) -> String {
    let prefix = if cfg!(target_os = "linux") {
        "\0"
    } else {
        "/tmp/"
    };
    // Claim names are random, and an address has about 100 bytes.
    format!("{prefix}sluice-keeper.{namespace:.30}.{claim}")
}

/// Requests the claim's keeper to release it and exit. Returns whether a keeper acknowledged that.
pub(crate) async fn send(namespace: &str, claim: &str) -> bool {
    let exchange = async {
        let mut stream = UnixStream::connect(address(namespace, claim)).await?;
        stream.write_u8(RELEASE).await?;
        stream.read_u8().await
    };
    matches!(timeout(TIMEOUT, exchange).await, Ok(Ok(RELEASE)))
}

/// The keeper's end of the socket.
pub(super) struct ReleaseListener {
    listener: UnixListener,
    address: String,
    user: u32,
}

impl ReleaseListener {
    pub(super) fn bind(namespace: &str, claim: &str) -> io::Result<Self> {
        let address = address(namespace, claim);
        Ok(Self {
            listener: UnixListener::bind(&address)?,
            user: UnixStream::pair()?.0.peer_cred()?.uid(),
            address,
        })
    }

    /// Waits for the command. Like a signal, it must come from this user or from root.
    pub(super) async fn released(&self) {
        loop {
            let Ok((mut stream, _)) = self.listener.accept().await else {
                sleep(TIMEOUT).await;
                continue;
            };

            let is_allowed = stream
                .peer_cred()
                .is_ok_and(|peer| [0, self.user].contains(&peer.uid()));
            if is_allowed && matches!(timeout(TIMEOUT, stream.read_u8()).await, Ok(Ok(RELEASE))) {
                // The sender may have given up.
                let _ = stream.write_u8(RELEASE).await;
                return;
            }
        }
    }
}

impl Drop for ReleaseListener {
    fn drop(&mut self) {
        // An abstract address has no file.
        let _ = std::fs::remove_file(&self.address);
    }
}
