//! etcd's native lock, on the etcd of the same control plane. Each client has a lease, and makes one request to lock
//! and one to unlock.

use std::time::{Duration, Instant};

use http::Request;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::Result;
use super::cluster::BenchCluster;

/// Runs clients for some time, each with a separate lock. Returns how many cycles they completed.
pub(super) async fn cycles(
    cluster: &BenchCluster,
    clients: usize,
    time: Duration,
) -> Result<usize> {
    let mut running = JoinSet::new();
    for number in 0..clients {
        let client = cluster.plane.etcd_client()?;
        running.spawn(async move {
            let lease = call(&client, "/v3/lease/grant", &json!({"TTL": "60"})).await?;
            // The API takes the name in base64. Four digits are valid base64.
            let name = format!("{number:04}");
            let end = Instant::now() + time;
            let mut cycles = 0;
            while Instant::now() < end {
                let lock = json!({"name": name, "lease": lease["ID"]});
                let locked = call(&client, "/v3/lock/lock", &lock).await?;
                call(&client, "/v3/lock/unlock", &json!({"key": locked["key"]})).await?;
                cycles += 1;
            }
            Ok::<usize, super::Error>(cycles)
        });
    }
    super::total(running).await
}

async fn call(client: &kube::Client, path: &str, body: &Value) -> Result<Value> {
    let request = Request::post(path).body(body.to_string().into_bytes())?;
    Ok(client.request(request).await?)
}
