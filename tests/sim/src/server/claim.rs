//! The modelled server's representation of a claim, its translation by the controller, and an
//! independent implementation of the CRD validation rules (`CLAIM_*` in `crates/api/src/rules.rs`).

use serde_json::{Value, json};
use sluice::api::claim::{ClaimKind, ClaimPhase, SlotClaimSpec, SlotClaimStatus};
use sluice::controller::translate;
use sluice::controller::transport::{Object, PatchOperation};
use sluice::ledger::{Micros, Name, RequestView, Uid};

use super::pod::time_text;
use super::{Rules, patch};

/// Most that one renewal may raise `renew.seq` by.
const SEQ_STEP_MAX: i64 = 1_000;

/// One version of a claim.
#[derive(Clone, PartialEq, Debug)]
pub struct Claim {
    /// Which.
    pub uid: Uid,
    /// Where.
    pub namespace: Name,
    /// Under which name.
    pub name: Name,
    /// Which version.
    pub version: u128,
    /// When it was created.
    pub created: Micros,
    /// What its holder wrote.
    pub spec: SlotClaimSpec,
    /// What its holder wrote as `renew.time`, where the API's own type cannot hold it.
    pub odd_time: Option<String>,
    /// What controllers wrote.
    pub status: SlotClaimStatus,
}

/// A version of a claim with the request it carries, translated once.
#[derive(Clone, PartialEq, Debug)]
pub struct SeenClaim {
    /// The claim.
    pub claim: Claim,
    /// The request, as the controller's translation reads it.
    pub view: RequestView,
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
    /// `claim-final`, broken by a recall that arrives after another one, which already leaves the program less.
    LateRecall,
    /// `claim-attempt-never-back`.
    AttemptNeverBack,
}

impl ClaimRule {
    /// Whether only a controller with a bug breaks this rule. The patches of a correct one test the state that the rule is
    /// about.
    pub fn is_about_bugs(self) -> bool {
        matches!(self, Self::Final | Self::AttemptNeverBack)
    }
}

impl SeenClaim {
    /// The object that a controller sees.
    pub fn object(&self) -> Object {
        Object::Request(Box::new(self.view.clone()))
    }
}

impl Claim {
    /// Whether the claim holds, as its status says.
    pub fn is_granted(&self) -> bool {
        self.status.phase == ClaimPhase::Granted
    }

    /// Whether the claim was granted units for a rate. Such a claim never holds anything.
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
        let view = match serde_json::from_value(self.manifest()) {
            Ok(object) => translate::claim(object, None),
            Err(error) => crate::bug(&format!(
                "the modelled server made a claim that cannot be read: {error}"
            )),
        };
        SeenClaim { claim: self, view }
    }

    /// The claim as JSON, as the API shows it.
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
            },
            "spec": self.spec,
            "status": self.status,
        });
        if let (Some(time), Some(renew)) = (&self.odd_time, object.pointer_mut("/spec/renew")) {
            renew["time"] = json!(time);
        }
        object
    }
}

/// Reads the spec, and separately a `renew.time` that the API's types cannot hold. The schema accepts more than these types:
/// it only asks for the form of a date-time, and the server stores the text.
fn read_spec(mut spec: Value) -> Result<(SlotClaimSpec, Option<String>), serde_json::Error> {
    let whole = serde_json::from_value(spec.clone());
    let renew = spec.pointer_mut("/renew").and_then(Value::as_object_mut);
    match (whole, renew.and_then(|renew| renew.remove("time"))) {
        (Err(_), Some(Value::String(time))) => Ok((serde_json::from_value(spec)?, Some(time))),
        (whole, _) => Ok((whole?, None)),
    }
}

/// Applies a patch to the spec or, with `of_status`, to the status. Otherwise says which operation failed.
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
        (next.spec, next.odd_time) = read_spec(part("spec")).map_err(schema)?;
    }
    Ok(next)
}

/// The first rule that a change of a claim breaks. Rules about renewals and releases always apply, because the protocol
/// relies on them. The other rules only stop wrong controllers, and so hide what these tried to do.
pub(super) fn broken(rules: Rules, old: &Claim, new: &Claim) -> Option<ClaimRule> {
    let (was, is) = (&old.spec, &new.spec);
    let needs_fewer = was.copies.is_some() && is.copies.is_some() && is.copies < was.copies;
    let may_change = SlotClaimSpec {
        copies: match needs_fewer && old.is_granted() {
            true => was.copies,
            false => is.copies,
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
