//! The modelled server's representation of a claim, its translation by the controller, and an
//! independent implementation of the CRD validation rules (`CLAIM_*` in `crates/api/src/rules.rs`).

use std::collections::BTreeMap;

use serde_json::{Value, json};
use sluice::api::claim::{ClaimKind, ClaimPhase, SlotClaimSpec, SlotClaimStatus};
use sluice::controller::translate;
use sluice::controller::transport::{Object, PatchOperation};
use sluice::ledger::{Micros, Name, RequestView, Uid};

use super::pod::time_text;
use super::{Rules, patch};

/// The maximum increase of `renew.seq` in one renewal.
const SEQ_STEP_MAX: i64 = 1_000;

/// One version of a claim.
#[derive(Clone, PartialEq, Debug)]
pub struct Claim {
    /// `metadata.uid`.
    pub uid: Uid,
    /// `metadata.namespace`.
    pub namespace: Name,
    /// `metadata.name`.
    pub name: Name,
    /// `metadata.resourceVersion`.
    pub version: u128,
    /// `metadata.creationTimestamp`.
    pub created: Micros,
    /// `metadata.labels`.
    pub labels: BTreeMap<String, String>,
    /// The spec, written by the holder.
    pub spec: SlotClaimSpec,
    /// The holder's `renew.time`, if the API type cannot represent it.
    pub unparsable_time: Option<String>,
    /// The status, written by controllers.
    pub status: SlotClaimStatus,
}

/// A version of a claim with the request it carries, translated once.
#[derive(Clone, PartialEq, Debug)]
pub struct SeenClaim {
    /// The claim.
    pub claim: Claim,
    /// The request, as the controller's translation reads it.
    pub view: RequestView,
    /// The body of a response. Converting it for each reader would dominate the SDK's workloads.
    pub(super) json: String,
}

/// A rule of the CRD about claims.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum ClaimRule {
    /// `claim-stays`.
    Stays,
    /// `claim-renews-forward`.
    RenewsForward,
    /// `claim-released-for-good`.
    ReleasedForGood,
    /// `claim-final`.
    Final,
    /// `claim-final`, violated by a recall that arrives after a stricter one.
    LateRecall,
    /// `claim-attempt-never-back`.
    AttemptNeverBack,
}

impl ClaimRule {
    /// Returns `true` if only a buggy controller can violate this rule. A correct controller's patches test the state that
    /// the rule covers.
    pub fn is_about_bugs(self) -> bool {
        matches!(self, Self::Final | Self::AttemptNeverBack)
    }
}

impl SeenClaim {
    /// Returns the same claim at a later version, as its deletion reports it.
    pub(super) fn at_version(&self, version: u128) -> Self {
        let field = |version: u128| format!("\"resourceVersion\":\"{version}\"");
        let mut next = self.clone();
        next.json = self
            .json
            .replacen(&field(self.claim.version), &field(version), 1);
        next.claim.version = version;
        next.view.version.0 = version;
        next
    }

    /// Returns the object that a controller receives.
    pub fn object(&self) -> Object {
        Object::Request(Box::new(self.view.clone()))
    }
}

impl Claim {
    /// Returns `true` if the phase is `Granted`.
    pub fn is_granted(&self) -> bool {
        self.status.phase == ClaimPhase::Granted
    }

    /// Returns `true` if the claim was granted slots of a rate limit. Such a claim never holds anything.
    pub fn is_taken(&self) -> bool {
        let is_part = self.status.comes_back.is_some();
        self.is_granted() && self.spec.kind == ClaimKind::RateLimit && !is_part
    }

    /// Returns the end of a hold on the server's clock.
    pub fn until(&self) -> Option<Micros> {
        let until = self.spec.hold_until()?.as_microsecond();
        u64::try_from(until).ok().map(Micros)
    }

    /// The claim with the request that it carries.
    pub fn seen(self) -> SeenClaim {
        let manifest = self.manifest();
        let json = serde_json::to_string(&manifest).unwrap_or_default();
        let view = match serde_json::from_value(manifest) {
            Ok(object) => translate::claim(object, None),
            Err(error) => crate::bug(&format!(
                "failed to parse a claim from the modelled server: {error}"
            )),
        };
        SeenClaim {
            claim: self,
            view,
            json,
        }
    }

    /// Returns the claim's JSON representation.
    pub(crate) fn manifest(&self) -> Value {
        let mut object = json!({
            "apiVersion": "sluice.dev/v1alpha1",
            "kind": "SlotClaim",
            "metadata": {
                "uid": self.uid.as_str(),
                "namespace": self.namespace.as_str(),
                "name": self.name.as_str(),
                "resourceVersion": self.version.to_string(),
                "creationTimestamp": time_text(self.created),
                "labels": self.labels,
            },
            "spec": self.spec,
            "status": self.status,
        });
        if let (Some(time), Some(renew)) =
            (&self.unparsable_time, object.pointer_mut("/spec/renew"))
        {
            renew["time"] = json!(time);
        }
        object
    }
}

/// Parses the spec, and separately a `renew.time` that the API types cannot represent. The schema accepts more than these
/// types: it requires only the date-time format, and the server stores the string.
fn read_spec(mut spec: Value) -> Result<(SlotClaimSpec, Option<String>), serde_json::Error> {
    let whole = serde_json::from_value(spec.clone());
    let renew = spec.pointer_mut("/renew").and_then(Value::as_object_mut);
    match (whole, renew.and_then(|renew| renew.remove("time"))) {
        (Err(_), Some(Value::String(time))) => Ok((serde_json::from_value(spec)?, Some(time))),
        (whole, _) => Ok((whole?, None)),
    }
}

/// Applies a patch to the spec or, with `of_status`, to the status. The error names the operation that failed.
pub(super) fn patched(
    claim: &Claim,
    of_status: bool,
    operations: &[PatchOperation],
) -> Result<Claim, String> {
    let mut object = claim.manifest();
    patch::apply(&mut object, operations)?;
    let mut next = claim.clone();
    let part = |name: &str| object.get(name).cloned().unwrap_or_default();
    let schema = |error: serde_json::Error| format!("schema: {error}");
    if of_status {
        next.status = serde_json::from_value(part("status")).map_err(schema)?;
    } else {
        (next.spec, next.unparsable_time) = read_spec(part("spec")).map_err(schema)?;
        next.labels =
            serde_json::from_value(object["metadata"]["labels"].take()).map_err(schema)?;
    }
    Ok(next)
}

/// Returns the first rule that a claim update violates. Rules about renewals and releases always apply, because the protocol
/// relies on them. The other rules only stop buggy controllers, and so hide what these attempted.
pub(super) fn violated_rule(rules: Rules, old: &Claim, new: &Claim) -> Option<ClaimRule> {
    let was = &old.spec;
    let is = &new.spec;
    let needs_fewer = was.copies.is_some() && is.copies.is_some() && is.copies < was.copies;
    let may_change = SlotClaimSpec {
        copies: if needs_fewer && old.is_granted() {
            was.copies
        } else {
            is.copies
        },
        session: was.session.clone(),
        renew: was.renew.clone(),
        release: was.release,
        ..is.clone()
    };
    if may_change != *was {
        return Some(ClaimRule::Stays);
    }

    let steps = is.renew.seq.saturating_sub(was.renew.seq);
    let same = is.renew == was.renew && is.session == was.session;
    let forward =
        (1..=SEQ_STEP_MAX).contains(&steps) && !was.release && !old.status.phase.is_final();
    if !(same || forward) {
        return Some(ClaimRule::RenewsForward);
    }
    if was.release && !is.release {
        return Some(ClaimRule::ReleasedForGood);
    }
    if rules == Rules::None || new.status == old.status {
        return None;
    }

    if new.status.attempt < old.status.attempt {
        return Some(ClaimRule::AttemptNeverBack);
    }
    if !is_final_broken(&old.status, &new.status) {
        return None;
    }

    let as_it_was = SlotClaimStatus {
        allowed_copies: old.status.allowed_copies,
        ..new.status.clone()
    };
    Some(if as_it_was == old.status {
        ClaimRule::LateRecall
    } else {
        ClaimRule::Final
    })
}

fn is_final_broken(was: &SlotClaimStatus, is: &SlotClaimStatus) -> bool {
    let ends = matches!(is.phase, ClaimPhase::Revoked | ClaimPhase::Released);
    let allowed = |status: &SlotClaimStatus| status.allowed_copies.unwrap_or(i32::MAX);
    let recalled = is.phase == ClaimPhase::Granted
        && allowed(is) < i32::MAX
        && allowed(is) <= allowed(was)
        && is.attempt == was.attempt;
    let kept = is.grants == was.grants
        && is.uses == was.uses
        && is.copies == was.copies
        && is.lease_duration_seconds == was.lease_duration_seconds
        && is.lock_delay_seconds == was.lock_delay_seconds;
    match was.phase {
        ClaimPhase::Pending => false,
        ClaimPhase::Granted => !((ends || recalled) && kept),
        _ => true,
    }
}
