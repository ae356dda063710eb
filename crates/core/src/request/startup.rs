//! Startup limits: releases a pod's slots when it first becomes Ready, or after a timeout
//! (docs/internals/design.md 5.15).
//!
//! The timeout starts when this process observes the open gate, so a restart can only prolong it.
//! Tested in `ledger/tests/startup.rs` and the simulation.
//!
//! The field can be added to a limit, because a stale controller only releases late. It cannot be
//! removed, because the recount could race with a queued release. The release earns no replacement
//! credit.

use super::{Action, Actions, Release, ReleaseReason, Request};
use crate::data::{HolderKind, RequestView};
use crate::queue::Context;

/// Returns `true` if this version is Ready. A condition on a gated pod was not written by a kubelet.
pub(super) fn is_ready(view: &RequestView) -> bool {
    view.progress.ready && view.is_gate_open()
}

impl Request {
    /// Releases a live pod's leases on the startup limits for which its startup is over.
    pub(super) fn free_if_started(&self, context: &Context, actions: &mut Actions) {
        let is_pod = self.view.kind() == HolderKind::Pod;
        let Some(since) = self.held_since else {
            return;
        };
        if !is_pod {
            return;
        }

        for (key, limit, _) in self.leases(context) {
            let Some(timeout) = limit.spec().and_then(|spec| spec.startup_timeout) else {
                continue;
            };
            let deadline = since.after(timeout);
            let reason = if self.was_ready || is_ready(&self.view) {
                ReleaseReason::Ready
            } else if deadline <= context.now.tick {
                ReleaseReason::StartupTimeout(timeout)
            } else {
                actions.push(Action::WakeAt(deadline));
                continue;
            };
            actions.push(Action::Release(key.clone(), Release { reason, used: true }));
        }
    }
}
