//! The modelled server's claim operations: reads, and writes by holders and users.

use std::sync::Arc;

use sluice::api::claim::{SlotClaimSpec, SlotClaimStatus};
use sluice::controller::transport::{Address, Failure, PatchOperation, Subresource};
use sluice::ledger::{ClaimDeletion, Name, Uid};

use super::claim::{Claim, SeenClaim, patched, violated_rule};
use super::{Change, Rejection, Server, Writer};

impl Server {
    /// All claims.
    pub fn claims(&self) -> impl Iterator<Item = &Arc<SeenClaim>> {
        self.state.claims.values()
    }

    /// A claim.
    pub fn claim(&self, uid: &Uid) -> Option<&Arc<SeenClaim>> {
        self.claims().find(|seen| seen.claim.uid == *uid)
    }

    /// The claim of a name.
    pub fn claim_at(&self, namespace: &Name, name: &Name) -> Option<&Arc<SeenClaim>> {
        self.state.claims.get(&(namespace.clone(), name.clone()))
    }

    pub(super) fn put_claim(&mut self, by: Writer, mut claim: Claim) -> Arc<SeenClaim> {
        claim.version = self.next_version();
        let key = (claim.namespace.clone(), claim.name.clone());
        let now = Arc::new(claim.seen());
        let before = self.state.claims.insert(key, Arc::clone(&now));
        self.record(
            by,
            Change::Claim {
                before,
                now: Some(Arc::clone(&now)),
            },
        );
        now
    }

    /// Creates a claim, unless there is one of that name.
    pub fn create_claim(
        &mut self,
        by: Writer,
        namespace: &Name,
        name: &Name,
        spec: &SlotClaimSpec,
    ) -> Result<Arc<SeenClaim>, Failure> {
        let claim = self.new_claim(namespace, name, spec)?;
        Ok(self.put_claim(by, claim))
    }

    /// Assigns a UID to a claim that is not stored yet. Fails if its name is in use.
    pub(super) fn new_claim(
        &mut self,
        namespace: &Name,
        name: &Name,
        spec: &SlotClaimSpec,
    ) -> Result<Claim, Failure> {
        if self.claim_at(namespace, name).is_some() {
            return Err(Failure::Conflict(format!("claim {name} already exists")));
        }
        Ok(Claim {
            uid: self.state.objects.fresh_uid("claim"),
            namespace: namespace.clone(),
            name: name.clone(),
            version: 0,
            created: self.clock(),
            spec: spec.clone(),
            labels: Default::default(),
            unparsable_time: None,
            status: SlotClaimStatus::default(),
        })
    }

    /// Patches a claim. A holder changes the spec, a controller the status.
    pub fn patch_claim(
        &mut self,
        by: Writer,
        at: &Address,
        part: Subresource,
        operations: &[PatchOperation],
    ) -> Result<Arc<SeenClaim>, Failure> {
        let namespace = at.namespace.clone().unwrap_or_else(|| "".into());
        let Some(seen) = self.claim_at(&namespace, &at.name).cloned() else {
            return Err(Failure::NotFound(at.name.to_string()));
        };

        let of_status = part == Subresource::Status;
        let next = patched(&seen.claim, of_status, operations).map_err(Failure::Invalid)?;
        if next == seen.claim {
            return Ok(seen);
        }

        if let Some(rule) = violated_rule(self.setup.rules, &seen.claim, &next) {
            let is_controller = matches!(by, Writer::Controller(_));
            let old = &seen.claim;
            let name = at.name.clone();
            self.rejections.push(Rejection {
                is_bug: is_controller && rule.is_about_bugs(),
                what: format!(
                    "rule {rule:?} rejected a write by {by:?}: {name} from {old:?} to {next:?}"
                ),
                name,
            });
            return Err(Failure::Invalid(format!("rule {rule:?}")));
        }
        Ok(self.put_claim(by, next))
    }

    /// Deletes a claim on preconditions, as its holder and controllers do.
    pub fn delete_claim(&mut self, by: Writer, deletion: &ClaimDeletion) -> Result<(), Failure> {
        let key = (deletion.namespace.clone(), deletion.name.clone());
        let Some(seen) = self.state.claims.get(&key) else {
            return Err(Failure::NotFound(deletion.name.to_string()));
        };
        if seen.claim.uid != deletion.uid || seen.claim.version != deletion.version.0 {
            return Err(Failure::Conflict(format!("{} has changed", deletion.name)));
        }
        self.remove_claim(by, &deletion.uid);
        Ok(())
    }

    /// Removes a claim in any state, as `kubectl delete` or the deletion of its namespace does.
    pub fn remove_claim(&mut self, by: Writer, uid: &Uid) -> bool {
        let Some(last) = self.claim(uid).cloned() else {
            return false;
        };
        let key = (last.claim.namespace.clone(), last.claim.name.clone());
        self.state.claims.remove(&key);
        let before = Some(Arc::new(last.at_version(self.next_version())));
        self.record(by, Change::Claim { before, now: None });
        true
    }
}
