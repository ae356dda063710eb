//! How fast gates open on a real control plane, against bare loops that open the same gates with no logic:
//! `cargo bench --bench gates`, or `cargo bench --bench gates -- b d` for parts of it.
//!
//! | part | measures |
//! |---|---|
//! | `a` | the baseline: the same patch over 1, 4, 16 and 64 connections |
//! | `b` | 1,000 pods wait and 1,000 slots open, against that baseline; writes per grant; the same with 10,000 waiting |
//! | `c` | from a holder's termination to the next open gate, against the bare requests that it takes |
//! | `d` | restart and memory with 10,000 gated pods |
//! | `g` | another controller takes over, with 10,000 waiting and 990 holding pods |
//! | `h` | the same pods wait for one limit, for 100 and for 1,000, against a loop that makes the same writes |
//! | `i` | startup and idle cost with 10,000 limits and 50,000 waiting pods |
//! | `j` | 100,000 pods and claims of a hostile tenant: memory, and how another tenant is served |
//! | `k` | the page of `sluice ui` with 10,000 waiting pods and 1,000 limits, against a plain list of them |
//! | `l` | what a status write of a limit costs the API server, with 1, 20 and 200 leases, against one without a schema |
//! | `m` | gates per second, status writes and CPU time of an unnamed limit, against the binary in `SLUICE_EARLIER_BINARY` |
//! | `n` | the same for a limit with 200 names, against an unnamed one with 200 slots |
//! | `o` | the same with history logging, against a controller that runs with `sluice::history=off` |
//! | `f` | creating and updating unrelated pods, with and without Sluice's admission policies |
//! | `p` | creating unrelated pods, with pod rules |
//! | `q` | the same as `f` with trivial match conditions, which leaves the fixed cost of each policy |
//! | `r` | the CPU time of idle watches, with 1 and 50 listed namespaces, against an API server without a controller |
//!
//! Everything is a ratio between interleaved runs, so that a busy machine affects both sides. The scheduler and the
//! controller manager are not started. So no other component writes, and every write to a pod, limit, lock or event that is
//! not the benchmark's own is the controller's.

mod controller;
mod creation;
mod floor;
mod handoff;
mod history;
mod hostile;
mod idle;
mod lease;
mod load;
mod names;
mod observer;
mod opening;
mod page;
mod parts;
mod policies;
#[path = "../report/mod.rs"]
mod report;
mod restart;
mod scale;
mod stage;
mod statuses;
mod takeover;
mod writes;

use std::process::ExitCode;

/// Any error ends the run with a message.
type Error = Box<dyn std::error::Error + Send + Sync>;
type Result<T, E = Error> = std::result::Result<T, E>;

/// Parts of this benchmark; (e) is `cargo bench --bench ledger`.
const PARTS: [&str; 17] = [
    "a", "b", "c", "d", "f", "g", "h", "i", "j", "k", "l", "m", "n", "o", "p", "q", "r",
];

#[tokio::main]
async fn main() -> ExitCode {
    parts::run("gates", &PARTS, async |part, stage, report| match part {
        // Part b measures the same baselines beside its own runs.
        "a" if parts::is_chosen("b") => Ok(()),
        "a" => opening::baselines_only(stage, report).await,
        "b" => {
            opening::run(stage, report).await?;
            writes::run(stage, report).await
        }
        "c" => handoff::run(stage, report).await,
        "d" => restart::run(stage, report).await,
        "f" => creation::run(stage, report).await,
        "g" => takeover::run(stage, report).await,
        "h" => scale::run(stage, report).await,
        "i" => scale::start(stage, report).await,
        "j" => hostile::run(stage, report).await,
        "k" => page::run(stage, report).await,
        "m" => names::against_earlier_version(stage, report).await,
        "n" => names::against_unnamed(stage, report).await,
        "o" => history::run(stage, report).await,
        "p" => creation::run_with_rules(stage, report).await,
        "q" => creation::run_floor(stage, report).await,
        "r" => idle::run(stage, report).await,
        _ => statuses::run(stage, report).await,
    })
    .await
}
