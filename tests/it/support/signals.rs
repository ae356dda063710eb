//! Gives child processes the default signal dispositions.
//!
//! `nohup` ignores SIGHUP, and a shell ignores SIGINT and SIGQUIT for background commands. Children
//! inherit an ignored signal, and a shell cannot undo that, so tests that send one would hang. A
//! handler is not inherited, so one that does nothing keeps only this process immune.

use std::sync::{Arc, Once};

use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};

/// Replaces each ignored signal that tests send with a handler that does nothing.
pub(super) fn reset_for_children() {
    static RESET: Once = Once::new();
    RESET.call_once(|| {
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let mask = status.lines().find_map(|it| it.strip_prefix("SigIgn:"));
        let ignored = u64::from_str_radix(mask.unwrap().trim(), 16).unwrap();
        for signal in [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2] {
            if ignored & (1 << (signal - 1)) != 0 {
                signal_hook::flag::register(signal, Arc::default()).unwrap();
            }
        }
    });
}
