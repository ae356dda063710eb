//! Fault injection for tests: crashes, lost responses, status conflicts, a hung reconciler and server
//! clock skew.
//!
//! Faults are configured by environment variables, which only debug builds read.

use std::future::Future;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use super::intercepted::{Intercepted, Interceptor, WriteKind};
use crate::controller::kube_transport::SharedTransport;
use crate::controller::transport::Failure;
use crate::ledger::Command;

/// Aborts the process immediately after this many writes have been applied.
const CRASH_AFTER_WRITES: &str = "SLUICE_FAULT_CRASH_AFTER_WRITES";
/// Drops the response to every Nth applied write.
const LOSE_RESPONSES: &str = "SLUICE_FAULT_LOSE_ANSWERS";
/// Fails every Nth status write with a conflict, without sending it.
const CONFLICTS: &str = "SLUICE_FAULT_CONFLICTS";
/// Blocks the reconciler's thread forever when a watch delivers a pod with this name.
const HANG_AT: &str = "SLUICE_FAULT_HANG_AT";
/// Shifts the server's clock forward by this many seconds.
const CLOCK_AHEAD_SECONDS: &str = "SLUICE_FAULT_CLOCK_AHEAD_SECONDS";

/// Blocks forever if `command` is a watch event for the pod named by [`HANG_AT`].
pub(in crate::controller) fn hang_at(command: &Command) {
    static NAME: LazyLock<Option<String>> = LazyLock::new(|| std::env::var(HANG_AT).ok());
    if !cfg!(debug_assertions) {
        return;
    }
    while let (Command::RequestSeen(view), Some(name)) = (command, &*NAME)
        && view.name.as_str() == name
    {
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Wraps a transport with the faults configured in the environment.
pub(in crate::controller) fn with_faults(transport: SharedTransport) -> SharedTransport {
    if !cfg!(debug_assertions) {
        return transport;
    }
    let number = |name: &str| {
        std::env::var(name)
            .ok()
            .and_then(|text| text.parse::<u64>().ok())
    };
    let faults = [
        CRASH_AFTER_WRITES,
        LOSE_RESPONSES,
        CONFLICTS,
        CLOCK_AHEAD_SECONDS,
    ];

    let faults = faults.map(number);
    if faults == [None; 4] {
        return transport;
    }

    let [crash_after, lose, conflicts, ahead_seconds] = faults;
    let interceptor = FaultInjector {
        crash_after,
        lose,
        conflicts,
        ahead_seconds: ahead_seconds.unwrap_or(0),
        writes: AtomicU64::new(0),
        statuses: AtomicU64::new(0),
    };
    Arc::new(Intercepted {
        transport,
        interceptor,
    })
}

struct FaultInjector {
    crash_after: Option<u64>,
    lose: Option<u64>,
    conflicts: Option<u64>,
    ahead_seconds: u64,
    writes: AtomicU64,
    statuses: AtomicU64,
}

impl FaultInjector {
    /// Counts a status write and returns whether to fail it with a conflict.
    fn should_conflict(&self) -> bool {
        let count = self.statuses.fetch_add(1, Ordering::SeqCst) + 1;
        self.conflicts
            .is_some_and(|every| count.is_multiple_of(every))
    }

    /// Counts an applied write, then aborts the process or drops the response if a fault is due.
    fn on_applied<T>(&self, result: Result<T, Failure>) -> Result<T, Failure> {
        let result = result?;
        let count = self.writes.fetch_add(1, Ordering::SeqCst) + 1;
        if self.crash_after == Some(count) {
            std::process::abort();
        }
        match self.lose {
            Some(every) if count.is_multiple_of(every) => {
                let why = "injected fault: response dropped";
                Err(Failure::Unknown(why.to_owned()))
            }
            _ => Ok(result),
        }
    }
}

impl Interceptor for FaultInjector {
    fn clock(&self, micros: u64) -> u64 {
        micros.saturating_add(self.ahead_seconds.saturating_mul(1_000_000))
    }

    async fn intercept<T: Send>(
        &self,
        write: WriteKind,
        request: impl Future<Output = Result<T, Failure>> + Send,
    ) -> Result<T, Failure> {
        match write {
            // Nothing depends on events.
            WriteKind::Event => request.await,
            WriteKind::Status if self.should_conflict() => {
                Err(Failure::Conflict("injected fault: conflict".to_owned()))
            }
            WriteKind::Child | WriteKind::Status | WriteKind::Patch => {
                self.on_applied(request.await)
            }
        }
    }
}
