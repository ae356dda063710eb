//! Applies the ledger's effects and feeds the results back. A write is rejected if an API server
//! would reject it.

use std::sync::Arc;

use super::World;
use crate::data::Loss;
use sluice_core::{
    ChildWrite, ClaimAction, ClaimPhase, Command, Effect, Found, PatchOutcome, RequestAction,
    RequestPatch, Span, StatusWrite, server,
};

/// How long the effects of a release may be deferred while no request is waiting. The next
/// acquisition often arrives sooner, and then shares a write with the release.
const PUT_OFF: Span = Span(5);

impl World {
    /// Defers the ledger's effects briefly, unless a request is waiting.
    pub(in crate::embedded) fn settle_soon(&mut self) {
        if self.waits == 0 {
            let latest = self.now.tick.after(PUT_OFF);
            self.put_off.get_or_insert(latest);
        } else {
            self.settle();
        }
    }

    /// Returns whether effects have been deferred.
    pub(in crate::embedded) fn is_put_off(&self) -> bool {
        self.put_off.is_some()
    }

    /// Applies all pending effects of the ledger.
    pub(in crate::embedded) fn settle(&mut self) {
        self.put_off = None;
        while let Some(effect) = self.ledger.poll_effect() {
            self.carry_out(effect);
        }
    }

    fn carry_out(&mut self, effect: Effect) {
        let answer = match effect {
            Effect::WriteStatus(write) => self.write_status(*write),
            Effect::Patch(patch) => self.patch(*patch),
            Effect::DeleteClaim(deletion) => {
                let same = self
                    .rows
                    .get(&deletion.uid)
                    .is_none_or(|row| row.view.version == deletion.version);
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
                let found = self.limits.get(&limit).cloned();
                let found = found.map_or(Found::Absent, |it| Found::Present(Box::new(it)));
                Command::LimitRead { limit, found }
            }
            Effect::ReadRequest { uid, .. } => {
                let found = self.rows.get(&uid).map(|row| row.view.clone());
                let found = found.map_or(Found::Absent, |it| Found::Present(Box::new(it)));
                Command::RequestRead { uid, found }
            }
            Effect::ListRequests { ticket } => {
                let listed = self.rows.values().map(|row| row.view.clone()).collect();
                Command::RequestsListed {
                    ticket,
                    listed: Some(listed),
                }
            }
            // An embedded server has no pods, Jobs or nodes.
            Effect::ReadHolderPod { uid, .. } => Command::HolderPodRead {
                uid,
                found: Found::Unknown,
            },
            Effect::ReadJobPods { job, .. } => Command::JobPodsRead { job, running: None },
            Effect::ReadNode(node) => Command::NodeRead {
                node,
                out_of_service: None,
            },
            Effect::Event(_) | Effect::DescribeLimit(_) => return,
        };
        self.ledger.handle(self.now, answer);
    }

    fn write_status(&mut self, write: StatusWrite) -> Command {
        let version = self.next_version();
        let (limit, batch) = (write.limit.clone(), write.batch.clone());
        let old = self.limits.get(&limit).filter(|_| self.has_minutes());
        let old = old.and_then(|limit| limit.status.read().cloned());
        let outcome = server::write_status(self.limits.get_mut(&limit), write, version);
        if let Some(old) = old {
            self.note_minute(&limit, &old);
        }
        Command::StatusWritten {
            limit,
            batch,
            outcome,
        }
    }

    fn patch(&mut self, patch: RequestPatch) -> Command {
        let kind = patch.kind();
        let ahead = self.ledger.ahead_for(&patch);
        let version = self.next_version();
        let outcome = match (self.rows.get_mut(&patch.uid), patch.action) {
            (None, _) => PatchOutcome::Gone,
            (Some(row), RequestAction::Claim(action)) => {
                let revokes = matches!(action, ClaimAction::Revoke { .. });
                let refuses = matches!(action, ClaimAction::Refuse { .. });
                let waited = row.phase() == ClaimPhase::Pending;
                if row.apply(action) {
                    if refuses {
                        row.ahead = ahead;
                    }
                    let ends = waited && row.phase() != ClaimPhase::Pending;
                    self.waits = self.waits.saturating_sub(usize::from(ends));
                    row.view.version = version;
                    self.sessions.note(row);
                    if revokes && let Some(holder) = &row.holder {
                        let loss = Loss::Revoked(format!("{}: {}", row.reason, row.message));
                        self.losses.push((Arc::clone(holder), loss));
                    }
                    PatchOutcome::Applied(Box::new(row.view.clone()))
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
        let outcome = server::write_child(&mut object, write, version, || self.limit_uid());
        if let Some(object) = object {
            self.limits.insert(limit.clone(), object.clone());
            // Deliver the change to the ledger, as a watch would.
            self.ledger
                .handle(self.now, Command::LimitSeen(Box::new(object)));
        }
        Command::ChildWritten { limit, outcome }
    }
}
