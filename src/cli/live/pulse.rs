//! Health probe for the API server.
//!
//! Watches cannot detect an outage: a healthy watch can be idle for minutes, and a server that is
//! shutting down keeps its connections open. Tested in `tests/it/cli/live.rs`.

use std::time::Duration;

use kube::Client;
use tokio::sync::watch::Sender;
use tokio::time::{sleep, timeout};

use super::known::Shared;
use crate::cli::refusal;
use crate::client::ServerClock;
use crate::ledger::Micros;

/// The interval between probes.
const EVERY: Duration = Duration::from_secs(4);
/// The timeout of one probe.
const WITHIN: Duration = Duration::from_secs(4);

/// Probes the API server periodically and records outages in the cache. Signals `restart` on
/// recovery, so that the watches reconnect.
pub(super) async fn watch(
    client: Client,
    clock: ServerClock,
    known: Shared,
    changed: Sender<()>,
    again: Sender<()>,
) {
    loop {
        sleep(EVERY).await;
        let asked = Micros(clock.micros());
        let silence = silence(&client).await;
        let (was_silent, is_silent) = {
            let mut known = known.lock();
            let was_silent = known.silence.is_some();
            known.hear(asked, silence);
            (was_silent, known.silence.is_some())
        };
        if was_silent && !is_silent {
            again.send_replace(());
        }
        if was_silent != is_silent {
            changed.send_replace(());
        }
    }
}

/// Probes the server once and returns the error, if any. A 4xx status still counts as a response.
async fn silence(client: &Client) -> Option<String> {
    match timeout(WITHIN, client.apiserver_version()).await {
        Ok(Ok(_)) => None,
        Ok(Err(kube::Error::Api(status))) if status.code < 500 => None,
        Ok(Err(error)) => Some(refusal::said(&error)),
        Err(_) => Some(format!("timed out after {} s", WITHIN.as_secs())),
    }
}
