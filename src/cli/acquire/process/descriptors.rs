//! Closes inherited file descriptors other than the standard streams.
//!
//! Such descriptors belong to the command, or to the script that called `sluice acquire`: for
//! example a file lock (`flock 9`) or a pipe whose reader is waiting for EOF. A lock is released,
//! and a pipe reaches EOF, only when the last process closes it, so supervising processes must not
//! keep them open.
//!
//! Tested in `tests/it/cli`, with `flock` under `sluice acquire` and with a pipe under
//! `sluice run`.

use std::os::fd::RawFd;
use std::sync::{Mutex, PoisonError};

use nix::unistd::close;

/// The highest descriptor of the standard streams.
const STANDARD_ERROR: RawFd = 2;

static INHERITED: Mutex<Vec<RawFd>> = Mutex::new(Vec::new());

/// Records the currently open descriptors, except those in `own`. Must be called before the process
/// opens any file or spawns a thread.
pub(crate) fn record_inherited(own: &[RawFd]) {
    let listed = std::fs::read_dir("/dev/fd").into_iter().flatten().flatten();
    let mut open: Vec<RawFd> = listed
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
        .collect();

    // The list includes the descriptor used to read `/dev/fd`, which is closed by now.
    let is_open =
        |descriptor: &RawFd| std::fs::symlink_metadata(format!("/dev/fd/{descriptor}")).is_ok();
    open.retain(|descriptor| {
        *descriptor > STANDARD_ERROR && !own.contains(descriptor) && is_open(descriptor)
    });
    *INHERITED.lock().unwrap_or_else(PoisonError::into_inner) = open;
}

/// Closes the descriptors found by [`record_inherited`].
pub(crate) fn close_inherited() {
    let inherited = std::mem::take(&mut *INHERITED.lock().unwrap_or_else(PoisonError::into_inner));
    for descriptor in inherited {
        let _ = close(descriptor);
    }
}
