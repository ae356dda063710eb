//! Runs one chaos round with every kind of fault, and prints its seed.
//!
//! Set `SLUICE_SEED` for other faults, and `SLUICE_CHAOS_SECONDS` to change how long they
//! last.
#![cfg(test)]

use std::path::Path;

use sluice_chaos::{FaultKind, Settings, run_round};

/// How long the faults last by default, in seconds. The restarts take a fixed time, so a shorter round on a busy machine
/// leaves too little time for the required progress.
const SECONDS: f64 = 24.0;

fn from_environment<T: std::str::FromStr<Err: std::fmt::Debug>>(name: &str) -> Option<T> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn chaos_round_preserves_safety_and_liveness() {
    let seed = from_environment("SLUICE_SEED").unwrap_or(1);
    let seconds = from_environment("SLUICE_CHAOS_SECONDS").unwrap_or(SECONDS);
    eprintln!("SLUICE_SEED={seed} SLUICE_CHAOS_SECONDS={seconds}");
    let program = Path::new(env!("CARGO_BIN_EXE_sluice-chaos"));
    let settings = Settings {
        // `tests/it/faults/outage.rs` tests three outages in each run.
        outage: false,
        ..Settings::new(program, seed, seconds)
    };
    let report = run_round(&settings).await.unwrap();
    eprintln!("{report:#?}");
    assert!(
        report.findings.is_empty(),
        "SLUICE_SEED={seed}\n{}",
        report.findings.join("\n\n")
    );
    // The round must have injected these faults and made progress.
    for kind in [
        FaultKind::Kill,
        FaultKind::Stop,
        FaultKind::Partition,
        FaultKind::ServerRestart,
        FaultKind::EtcdKill,
        FaultKind::Compaction,
        FaultKind::Restore,
        FaultKind::Delayed,
        FaultKind::DroppedBefore,
        FaultKind::DroppedAfter,
        FaultKind::ExecutedLate,
        FaultKind::Duplicated,
        FaultKind::Truncated,
        FaultKind::WatchEventDropped,
        FaultKind::WatchGone,
    ] {
        assert!(
            report.counts.of(kind) > 0,
            "fault was never injected: {kind}: {}",
            report.counts
        );
    }
    for (what, count, in_two_minutes) in [
        ("grants", report.grants, 50.0),
        ("claims", report.claims, 25.0),
        ("takes for a rate", report.takes, 25.0),
        ("named leases", report.named, 25.0),
        ("holder intervals", report.intervals, 10.0),
        ("reuses", report.reuses, 100.0),
    ] {
        let least = in_two_minutes * (seconds / 120.0);
        assert!(
            count as f64 > least,
            "{count} {what}, expected more than {least}"
        );
    }
    assert_eq!(report.segments, 2, "one restore");
}
