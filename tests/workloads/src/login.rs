//! A client with a simulated credential plugin.

use std::time::Duration;

use sluice_client::store::StoreError;
use sluice_client::{Client, random};

use crate::cluster::Cluster;
use crate::run::{Options, connect};
use crate::store::{Connection, Plugin};
use crate::sweep::operations::{LIMIT, LIMITS};
use crate::workload::{Process, Workload};

/// The duration and the result of one run of a plugin.
pub type PluginRun = (Duration, Result<(), StoreError>);

/// Returns a client that must log in, and can then use the limit `l0`. With `is_refresh`, it has
/// been logged in before. After these runs, the plugin succeeds immediately.
pub async fn client_before_login(runs: &[PluginRun], is_refresh: bool) -> Result<Client, String> {
    let workload = Workload {
        latency: Duration::from_millis(10),
        limits: LIMITS.to_vec(),
        ..Workload::default()
    };
    let cluster = Cluster::start(&workload, None);
    let store = Connection::new(&cluster, 0, &Process::default(), random::bits());
    let client = connect(&cluster, &store, Options::default())?;
    if is_refresh {
        let acquired = client.concurrency(LIMIT).acquire().await;
        drop(acquired.map_err(|error| error.to_string())?);
    }
    tokio::time::sleep(Duration::from_secs(60)).await;

    *store.plugin() = Plugin {
        runs: runs.iter().cloned().collect(),
        is_needed: true,
    };
    Ok(client)
}
