//! Finds the family that owns a per-worker limit.
//!
//! The controller reverts manual edits to such a limit, so commands that modify a limit check for a
//! family first.

use kube::api::DynamicObject;
use serde_json::{Value, json};

use super::limits;
use crate::cli::args::Server;
use crate::cli::error::CliError;
use crate::controller::translate;
use crate::convert;
use crate::ledger::{FamilyRef, LimitKey, LimitKind, LimitObject, Name};

/// The family of a per-worker limit.
pub(crate) struct Family {
    pub(crate) target: LimitKey,
    pub(crate) object: DynamicObject,
    /// The worker's name, as in pod labels and the family's spec.
    pub(crate) worker: Name,
}

/// Returns the family that a limit belongs to, if any. The limit itself need not exist, since
/// Sluice creates it on demand.
pub(crate) async fn family(
    server: &Server,
    limit: &LimitKey,
    object: Option<&DynamicObject>,
) -> Result<Option<Family>, CliError> {
    if limit.kind != LimitKind::Limit {
        return Ok(None);
    }
    let Some((target, worker)) = limit.parent() else {
        return Ok(None);
    };

    let family = limits::find(server, &target).await?;
    let owns = |family: &DynamicObject| {
        let owners = object.map(|object| object.metadata.owner_references.iter().flatten());
        owners
            .is_none_or(|mut all| all.any(|owner| Some(&owner.uid) == family.metadata.uid.as_ref()))
    };
    Ok(family
        .filter(|family| limits::is_family(family) && owns(family))
        .map(|object| Family {
            target,
            object,
            worker: Name::from(&*crate::api::worker::name(worker.as_str())),
        }))
}

/// Returns the key of the family that created a limit, or `None` if it is not a worker's limit.
pub(crate) fn family_key(limit: &LimitObject) -> Option<LimitKey> {
    limit.owner.as_ref()?;
    let (family, _) = limit.key.parent()?;
    Some(family)
}

/// Returns the key of a family's worker, with its alias.
pub(crate) fn worker_key(family: &LimitKey, segment: &Name) -> LimitKey {
    let key = family.child(segment);
    convert::limit_key(key.kind, key.namespace.clone(), key.name.as_str())
}

/// Reads a limit or lock. For a worker that has no limit, returns the one that its family would create.
pub(crate) async fn find_or_derive(
    server: &Server,
    key: &LimitKey,
) -> Result<Option<DynamicObject>, CliError> {
    if let Some(object) = limits::find(server, key).await? {
        return Ok(Some(object));
    }
    let family = family(server, key, None).await?;
    Ok(family.and_then(|family| derive(key, family.object)))
}

/// Returns the limit that a family would create for a worker.
pub(super) fn derive_limit(key: &LimitKey, family: &LimitObject) -> Option<LimitObject> {
    let object = serde_json::from_value(worker_manifest(key, family)?).ok()?;
    Some(translate::limit(key.kind, object))
}

fn worker_manifest(key: &LimitKey, family: &LimitObject) -> Option<Value> {
    let (_, worker) = key.parent()?;
    let family_spec = family.spec.read()?;
    let spec = family_spec.for_worker(&worker);
    let reference = FamilyRef {
        name: family.key.name.clone(),
        uid: family.uid.clone(),
        generation: family.generation,
        slots: spec.capacity,
        manual_slots: None,
        is_overridden: family_spec.family.as_ref()?.overrides.contains_key(&worker),
    };
    Some(translate::child_manifest(key, &reference, &spec))
}

fn derive(key: &LimitKey, family: DynamicObject) -> Option<DynamicObject> {
    let created = family.metadata.creation_timestamp.clone();
    let family = translate::limit(key.kind, family);
    let mut manifest = worker_manifest(key, &family)?;
    let message = format!(
        "{} creates a worker's limit when a request needs it",
        family.key
    );
    manifest["status"] = json!({"conditions": [{
        "type": "Ready", "status": "True", "reason": "Idle", "message": message, "lastTransitionTime": created,
    }]});
    serde_json::from_value(manifest).ok()
}
