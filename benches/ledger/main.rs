//! Decisions per second of the ledger alone, with 100 to 100,000 waiters: `cargo bench --bench ledger`.
//!
//! One decision is the whole lifecycle of a pod, as the shell reports it: the pod is created, its leases are written, its
//! gate is removed, it is observed again, it terminates, its slots go to the next pod, and it is deleted. All responses are
//! immediate and cost nothing, and only the time inside the ledger is counted. The benchmark shows that a decision does not
//! cost more when more pods wait.

#[expect(
    dead_code,
    reason = "shared by all benchmarks; this one uses only part of it"
)]
#[path = "../report/mod.rs"]
mod report;
mod server;

use report::{Goal, Report, median, rate};
use server::Server;

/// Queue lengths, which stay constant during a run.
const WAITERS: [usize; 4] = [100, 1_000, 10_000, 100_000];
/// Slots of the limit in the first part. All of them are always held.
const FEW_SLOTS: usize = 10;
/// Slots in the second part; the maximum number of leases in a status.
const MANY_SLOTS: usize = 1_000;
/// Slots in the comparison of a named limit with an unnamed one.
const NAMED_SLOTS: usize = 200;
/// Waiting pods in that comparison.
const NAMED_WAITERS: usize = 1_000;
/// Decisions per round; a multiple of the slots.
const DECISIONS: usize = 2_000;
/// Rounds for each number of waiting pods. Rounds are interleaved, so that a load spike affects all sizes equally.
const ROUNDS: usize = 5;
/// The cost counts as constant if the rate with the most waiting pods is at least this fraction of the rate with the fewest.
const FLAT: f64 = 0.8;

fn main() {
    let mut report = Report::default();
    measure(
        &mut report,
        "one termination at a time, 10 slots",
        FEW_SLOTS,
        end_one_at_a_time,
    );
    measure(
        &mut report,
        "1,000 simultaneous terminations, 1,000 slots",
        MANY_SLOTS,
        |server| {
            for _ in 0..DECISIONS / MANY_SLOTS {
                for _ in 0..MANY_SLOTS {
                    server.arrive();
                }
                server.end_all_holders();
            }
        },
    );
    named(&mut report);
    edit(&mut report);
    report.print();
}

/// Measures how fast slots go from holders to waiting pods, for each number of waiting pods.
fn measure(report: &mut Report, what: &str, slots: usize, decide: impl Fn(&mut Server)) {
    let mut servers = WAITERS.map(|waiters| Server::with_waiters(waiters, slots));
    let mut rates = [const { Vec::new() }; WAITERS.len()];
    for _ in 0..ROUNDS {
        for (server, rates) in servers.iter_mut().zip(&mut rates) {
            let before = server.time_in_ledger;
            decide(server);
            rates.push(rate(DECISIONS, server.time_in_ledger - before));
            assert_eq!(server.holders(), slots, "a slot is idle");
        }
    }
    let rates = rates.map(median);
    for (waiters, rate) in WAITERS.into_iter().zip(rates) {
        let what = format!("{what}: decisions, {waiters} waiters");
        report.add(what, rate, "/s", Goal::None);
    }
    let [fewest, .., most] = rates;
    let what = format!("{what}: 100,000 waiters / 100");
    report.add(what, most / fewest, "", Goal::AtLeast(FLAT));
}

/// Compares a named limit with an unnamed one. Holders terminate one at a time, so every grant searches for the only free
/// name, which is the worst case.
fn named(report: &mut Report) {
    let mut servers =
        [Server::with_waiters, Server::with_names].map(|create| create(NAMED_WAITERS, NAMED_SLOTS));
    let mut rates = [Vec::new(), Vec::new()];
    for _ in 0..ROUNDS {
        for (server, rates) in servers.iter_mut().zip(&mut rates) {
            let before = server.time_in_ledger;
            end_one_at_a_time(server);
            rates.push(rate(DECISIONS, server.time_in_ledger - before));
            assert_eq!(server.holders(), NAMED_SLOTS, "a slot is idle");
        }
    }
    let [unnamed, named] = rates.map(median);
    let mut report = report.about(format!("one termination at a time, {NAMED_SLOTS} slots: "));
    report.note("decisions, unnamed", unnamed, "/s");
    report.note("decisions, named", named, "/s");
    report.note("named / unnamed", named / unnamed, "");
}

/// Runs one round in which holders terminate one at a time.
fn end_one_at_a_time(server: &mut Server) {
    for _ in 0..DECISIONS {
        server.arrive();
        server.end_oldest_holder();
    }
}

/// Measures an edit of the limit. It affects every waiting pod, so its cost may grow with their number, and it has no goal.
fn edit(report: &mut Report) {
    for waiters in WAITERS {
        let mut server = Server::with_waiters(waiters, FEW_SLOTS);
        let times = (1..=ROUNDS).map(|more| {
            let before = server.time_in_ledger;
            server.resize(FEW_SLOTS + more);
            (server.time_in_ledger - before).as_secs_f64() * 1_000.0
        });
        let what = format!("limit edit: {waiters} waiters");
        report.add(what, median(times), "ms", Goal::None);
    }
}
