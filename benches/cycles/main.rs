//! How fast processes acquire and release slots, on a real control plane, against bare loops that make the same
//! requests with no logic: `cargo bench --bench cycles`, or `cargo bench --bench cycles -- writes handoff` for parts of it.
//!
//! | part | measures |
//! |---|---|
//! | `pooled`, `r` | acquire and release by clients that acquire often; how long a pod waits when it competes with them |
//! | `contended`, `c` | one such client with 64 tasks on 16 slots |
//! | `disturbed`, `b` | the same clients while the leader is killed, when the limit is paused, and where they share it |
//! | `rate`, `t` | acquisitions from a rate limit by twenty clients |
//! | `dedicated`, `a` | acquire and release with a claim for each acquisition, at 1, 4, 16 and 64 clients, against the baseline at equal concurrency |
//! | `writes`, `w` | API writes per cycle, alone and with 16 clients on 16 slots |
//! | `handoff`, `h` | handoff: from the release of a holder to the next one's `acquire` returning, at 10 and 100 slots |
//!
//! The baseline of a cycle is what any design with an object for each acquisition has to send: create, a status PUT of the
//! limit at its actual size, a patch, a release patch, a delete. Everything is a ratio of medians of interleaved runs.

mod baseline;
mod busy;
mod etcd;
mod handoff;
mod pooled;
#[path = "../report/mod.rs"]
mod report;
mod sdk;
mod taking;
mod writes;

#[path = "../gates/cluster.rs"]
#[allow(dead_code)]
mod cluster;
#[path = "../gates/controller.rs"]
#[allow(dead_code)]
mod controller;
#[path = "../gates/observer.rs"]
#[allow(dead_code)]
mod observer;
#[path = "../gates/parts.rs"]
mod parts;

use std::process::ExitCode;

use tokio::task::JoinSet;

/// Any error ends the run with a message.
type Error = Box<dyn std::error::Error + Send + Sync>;
type Result<T, E = Error> = std::result::Result<T, E>;

const PARTS: [(&str, &str); 7] = [
    ("pooled", "r"),
    ("contended", "c"),
    ("disturbed", "b"),
    ("rate", "t"),
    ("dedicated", "a"),
    ("writes", "w"),
    ("handoff", "h"),
];

#[tokio::main]
async fn main() -> ExitCode {
    parts::run("cycles", &PARTS, async |part, cluster, report| match part {
        "pooled" => pooled::run(cluster, report).await,
        "contended" => pooled::run_contended(cluster, report).await,
        "disturbed" => busy::run(cluster, report).await,
        "rate" => taking::run(cluster, report).await,
        "dedicated" => sdk::run(cluster, report).await,
        "writes" => writes::run(cluster, report).await,
        _ => handoff::run(cluster, report).await,
    })
    .await
}

/// The sum of what all tasks return.
async fn total(mut tasks: JoinSet<Result<usize>>) -> Result<usize> {
    let mut all = 0;
    while let Some(count) = tasks.join_next().await {
        all += count??;
    }
    Ok(all)
}
