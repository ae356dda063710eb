//! Applies the ledger's effects and feeds the results back. A write is rejected if an API server
//! would reject it.

use std::sync::Arc;

use super::EmbeddedServer;
use crate::data::Loss;
use sluice_core::{
    ChildWrite, ClaimAction, ClaimPhase, Command, Effect, Found, PatchOutcome, RequestAction,
    RequestPatch, Span, StatusWrite, server,
};

/// How long the effects of a release may be deferred while no request is waiting. The next
/// acquisition often arrives sooner, and then shares a write with the release.
const DEFER_MAX: Span = Span(5);

impl EmbeddedServer {
    /// Defers the ledger's effects briefly, unless a request is waiting.
    pub(in crate::embedded) fn flush_soon(&mut self) {
        if self.pending == 0 {
            let latest = self.now.tick.after(DEFER_MAX);
            self.flush_at.get_or_insert(latest);
        } else {
            self.flush();
        }
    }

    /// Returns whether effects have been deferred.
    pub(in crate::embedded) fn has_deferred(&self) -> bool {
        self.flush_at.is_some()
    }

    /// Applies all pending effects of the ledger.
    pub(in crate::embedded) fn flush(&mut self) {
        self.flush_at = None;
        while let Some(effect) = self.ledger.poll_effect() {
            self.apply_effect(effect);
        }
    }

    fn apply_effect(&mut self, effect: Effect) {
        let response = match effect {
            Effect::WriteStatus(write) => self.write_status(*write),
            Effect::Patch(patch) => self.patch(*patch),
            Effect::DeleteClaim(deletion) => {
                let same = self
                    .claims
                    .get(&deletion.uid)
                    .is_none_or(|stored| stored.view.version == deletion.version);
                let outcome = if same {
                    self.remove(&deletion.uid);
                    PatchOutcome::Gone
                } else {
                    PatchOutcome::Refused("the claim has been modified".to_owned())
                };
                Command::ClaimDeleted {
                    uid: deletion.uid,
                    outcome,
                }
            }
            Effect::WriteChild(write) => self.write_child(*write),
            Effect::ReadLimit(limit) => {
                let found = self
                    .limits
                    .get(&limit)
                    .cloned()
                    .map_or(Found::Absent, |object| Found::Present(Box::new(object)));
                Command::LimitRead { limit, found }
            }
            Effect::ReadRequest { uid, .. } => {
                let found = self
                    .claims
                    .get(&uid)
                    .map(|stored| stored.view.clone())
                    .map_or(Found::Absent, |view| Found::Present(Box::new(view)));
                Command::RequestRead { uid, found }
            }
            Effect::ListRequests { ticket } => {
                let listed = self
                    .claims
                    .values()
                    .map(|stored| stored.view.clone())
                    .collect();
                Command::RequestsListed {
                    ticket,
                    listed: Some(listed),
                }
            }
            // An embedded server has no pods, Jobs or nodes.
            Effect::ReadHolderPod { uid, .. } => Command::HolderPodRead {
                stall: None,
                uid,
                found: Found::Unknown,
            },
            Effect::DiagnoseJob { job, .. } => Command::JobDiagnosed { job, stall: None },
            Effect::ReadJobPods { job, .. } => Command::JobPodsRead { job, pods: None },
            Effect::ReadNode(node) => Command::NodeRead {
                node,
                out_of_service: None,
            },
            Effect::Event(_) | Effect::DescribeLimit(_) => return,
        };

        self.ledger.handle(self.now, response);
    }

    fn write_status(&mut self, write: StatusWrite) -> Command {
        let version = self.next_version();
        let limit = write.limit.clone();
        let batch = write.batch.clone();
        let old = match self.limits.get(&limit) {
            Some(object) if self.has_per_minute_limits() => object.status.read().cloned(),
            _ => None,
        };

        let outcome = server::write_status(self.limits.get_mut(&limit), write, version);
        if let Some(old) = old {
            self.record_minute(&limit, &old);
        }
        if let Some(watches) = self.status_watches.get(&limit)
            && watches.send(()).is_err()
        {
            self.status_watches.remove(&limit);
        }

        Command::StatusWritten {
            limit,
            batch,
            outcome,
        }
    }

    fn patch(&mut self, patch: RequestPatch) -> Command {
        let kind = patch.kind();
        let version = self.next_version();

        let outcome = match (self.claims.get_mut(&patch.uid), patch.action) {
            (None, _) => PatchOutcome::Gone,
            (Some(stored), RequestAction::Claim(action)) => {
                let revokes = matches!(action, ClaimAction::Revoke { .. });
                let was_pending = stored.phase() == ClaimPhase::Pending;
                if stored.apply(action) {
                    let leaves_queue = was_pending && stored.phase() != ClaimPhase::Pending;
                    self.pending = self.pending.saturating_sub(usize::from(leaves_queue));
                    stored.view.version = version;
                    self.sessions.record_change(stored);
                    if revokes && let Some(holder) = &stored.holder {
                        let loss = Loss::Revoked(format!("{}: {}", stored.reason, stored.message));
                        self.losses.push((Arc::clone(holder), loss));
                    }
                    PatchOutcome::Applied(Box::new(stored.view.clone()))
                } else {
                    PatchOutcome::Refused("a test operation in the patch failed".to_owned())
                }
            }
            // Only pods have labels and finalizers to patch.
            (Some(_), _) => PatchOutcome::Refused("this patch does not apply to claims".to_owned()),
        };

        Command::RequestPatched {
            uid: patch.uid,
            patch: kind,
            outcome,
        }
    }

    fn write_child(&mut self, write: ChildWrite) -> Command {
        let limit = write.limit().clone();
        let version = self.next_version();
        let mut object = self.limits.remove(&limit);
        let previous = object.clone();
        let outcome = server::write_child(&mut object, write, version, || self.limit_uid());

        // Deliver the change to the ledger, as a watch would.
        if let Some(object) = object {
            self.limits.insert(limit.clone(), object.clone());
            self.ledger
                .handle(self.now, Command::LimitSeen(Box::new(object)));
        } else if let Some(mut last) = previous {
            last.version = version;
            self.ledger
                .handle(self.now, Command::LimitDeleted(Box::new(last)));
        }
        Command::ChildWritten { limit, outcome }
    }
}
