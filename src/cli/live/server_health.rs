//! Health probe for the API server.
//!
//! Watches cannot detect an outage: a healthy watch can be idle for minutes, and a server that is
//! shutting down keeps its connections open. Tested in `tests/it/cli/ui/live.rs`.

use std::time::Duration;

use kube::Client;
use tokio::sync::watch::Sender;
use tokio::time::{sleep, timeout};

use super::cache::SharedCache;
use crate::cli::api_error;
use crate::client::ServerClock;
use crate::ledger::Micros;

/// The interval between probes.
const PROBE_INTERVAL: Duration = Duration::from_secs(4);
/// The timeout of one probe.
const PROBE_TIMEOUT: Duration = Duration::from_secs(4);

/// Probes the API server periodically and records outages in the cache. Signals `restart` on
/// recovery, so that the watches reconnect.
pub(super) async fn monitor(
    client: Client,
    clock: ServerClock,
    cache: SharedCache,
    changed: Sender<()>,
    restart: Sender<()>,
) {
    loop {
        sleep(PROBE_INTERVAL).await;
        let sent_at = Micros(clock.micros());
        let probe = probe(&client).await;

        let (was_down, is_down) = {
            let mut cache = cache.lock();
            let was_down = cache.probe_error.is_some();
            cache.record_probe(sent_at, probe);
            (was_down, cache.probe_error.is_some())
        };

        if was_down && !is_down {
            restart.send_replace(());
        }
        if was_down != is_down {
            changed.send_replace(());
        }
    }
}

/// Probes the server once and returns the error, if any. A 4xx status still counts as a response.
async fn probe(client: &Client) -> Option<String> {
    match timeout(PROBE_TIMEOUT, client.apiserver_version()).await {
        Ok(Ok(_)) => None,
        Ok(Err(kube::Error::Api(status))) if status.code < 500 => None,
        Ok(Err(error)) => Some(api_error::describe(&error)),
        Err(_) => Some(format!("timed out after {} s", PROBE_TIMEOUT.as_secs())),
    }
}
