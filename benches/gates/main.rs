//! How fast gates open on a real control plane, against bare loops that open the same gates with no logic:
//! `cargo bench --bench gates`, or `cargo bench --bench gates -- throughput restart` for parts of it.
//!
//! | part | measures |
//! |---|---|
//! | `baseline`, `a` | the baseline: the same patch over 1, 4, 16 and 64 connections |
//! | `throughput`, `b` | 1,000 pods wait and 1,000 slots open, against that baseline; writes per grant; the same with 10,000 waiting |
//! | `handoff`, `c` | from a holder's termination to the next open gate, against the bare requests that it takes |
//! | `restart`, `d` | restart and memory with 10,000 gated pods |
//! | `failover`, `g` | another controller takes over, with 10,000 waiting and 990 holding pods |
//! | `many-limits`, `h` | the same pods wait for one limit, for 100 and for 1,000, against a loop that makes the same writes |
//! | `scale`, `i` | startup and idle cost with 10,000 limits and 50,000 waiting pods |
//! | `hostile`, `j` | 100,000 pods and claims of a hostile tenant: memory, and how another tenant is served |
//! | `ui`, `k` | the page of `sluice ui` with 10,000 waiting pods and 1,000 limits, against a plain list of them |
//! | `status-writes`, `l` | what a status write of a limit costs the API server, with 1, 20 and 200 leases, against one without a schema |
//! | `versions`, `m` | gates per second, status writes and CPU time of an unnamed limit, against the binary in `SLUICE_EARLIER_BINARY` |
//! | `names`, `n` | the same for a limit with 200 names, against an unnamed one with 200 slots |
//! | `history`, `o` | the same with history logging, against a controller that runs with `sluice::history=off` |
//! | `policies`, `f` | creating and updating unrelated pods, with and without Sluice's admission policies |
//! | `pod-rules`, `p` | creating unrelated pods, with pod rules |
//! | `policy-floor`, `q` | the same as `policies` with trivial match conditions, which leaves the fixed cost of each policy |
//! | `idle`, `r` | the CPU time of idle watches, with 1 and 50 listed namespaces, against an API server without a controller |
//! | `old-cluster`, `s` | memory, traffic and latency beside 15,000 and 150,000 realistic pods, against an empty cluster |
//! | `large-limit`, `t` | the API server's CPU time per handover with 100 and 1,000 holders, against 10 |
//!
//! Everything is a ratio between interleaved runs, so that a busy machine affects both sides. The scheduler and the
//! controller manager are not started. So no other component writes, and every write to a pod, limit, lock or event that is
//! not the benchmark's own is the controller's.

mod baseline;
mod chart_policies;
mod cluster;
mod controller;
mod failover;
mod handoff;
mod history;
mod hostile;
mod idle;
mod large_limit;
mod lease;
mod load;
mod names;
mod observer;
mod old_cluster;
mod parts;
mod policies;
#[path = "../report/mod.rs"]
mod report;
mod restart;
mod scale;
mod status_writes;
mod throughput;
mod ui;
mod writes;

use std::process::ExitCode;

/// Any error ends the run with a message.
type Error = Box<dyn std::error::Error + Send + Sync>;
type Result<T, E = Error> = std::result::Result<T, E>;

/// The name and the letter of each part.
const PARTS: [(&str, &str); 19] = [
    ("baseline", "a"),
    ("throughput", "b"),
    ("handoff", "c"),
    ("restart", "d"),
    ("policies", "f"),
    ("failover", "g"),
    ("many-limits", "h"),
    ("scale", "i"),
    ("hostile", "j"),
    ("ui", "k"),
    ("status-writes", "l"),
    ("versions", "m"),
    ("names", "n"),
    ("history", "o"),
    ("pod-rules", "p"),
    ("policy-floor", "q"),
    ("idle", "r"),
    ("old-cluster", "s"),
    ("large-limit", "t"),
];

#[tokio::main]
async fn main() -> ExitCode {
    parts::run("gates", &PARTS, async |part, cluster, report| match part {
        // `throughput` measures the same baselines beside its own runs.
        "baseline" if parts::is_chosen(("throughput", "b")) => Ok(()),
        "baseline" => throughput::baselines_only(cluster, report).await,
        "throughput" => {
            throughput::run(cluster, report).await?;
            writes::run(cluster, report).await
        }
        "handoff" => handoff::run(cluster, report).await,
        "restart" => restart::run(cluster, report).await,
        "policies" => policies::run(cluster, report).await,
        "failover" => failover::run(cluster, report).await,
        "many-limits" => scale::run(cluster, report).await,
        "scale" => scale::start(cluster, report).await,
        "hostile" => hostile::run(cluster, report).await,
        "ui" => ui::run(cluster, report).await,
        "versions" => names::against_earlier_version(cluster, report).await,
        "names" => names::against_unnamed(cluster, report).await,
        "history" => history::run(cluster, report).await,
        "pod-rules" => policies::run_with_rules(cluster, report).await,
        "policy-floor" => policies::run_floor(cluster, report).await,
        "idle" => idle::run(cluster, report).await,
        "old-cluster" => old_cluster::run(report).await,
        "large-limit" => large_limit::run(report).await,
        _ => status_writes::run(cluster, report).await,
    })
    .await
}
