//! A client with a simulated credential plugin.

use std::time::Duration;

use sluice_client::store::StoreError;
use sluice_client::{Client, random};

use crate::cluster::Cluster;
use crate::run::{Options, connect};
use crate::store::{Connection, Plugin};
use crate::sweep::operations::LIMITS;
use crate::workload::{Process, Workload};

/// The duration and the result of one run of a plugin.
pub type PluginRun = (Duration, Result<(), StoreError>);

/// Returns a client that can use the limit `l0`, and a function that expires its credentials.
/// After the runs that this function is given, the plugin succeeds immediately.
pub fn client_with_plugin() -> Result<(Client, impl Fn(&[PluginRun])), String> {
    let workload = Workload {
        latency: Duration::from_millis(10),
        limits: LIMITS.to_vec(),
        ..Workload::default()
    };
    let cluster = Cluster::start(&workload, None);
    let store = Connection::new(&cluster, 0, &Process::default(), random::bits());
    let client = connect(&cluster, &store, Options::default())?;

    let expire = move |runs: &[PluginRun]| {
        *store.plugin() = Plugin {
            runs: runs.iter().cloned().collect(),
            is_needed: true,
        };
    };
    Ok((client, expire))
}
