//! Finds the family that owns a per-worker limit.
//!
//! The controller reverts manual edits to such a limit, so commands that modify a limit check for a
//! family first.

use kube::api::DynamicObject;

use super::limits;
use crate::cli::args::Server;
use crate::cli::error::CliError;
use crate::ledger::{LimitKey, LimitKind, Name};

/// The family of a per-worker limit.
pub(in crate::cli) struct Family {
    pub(in crate::cli) target: LimitKey,
    pub(in crate::cli) object: DynamicObject,
    /// The worker's name, as in pod labels and the family's spec.
    pub(in crate::cli) worker: Name,
}

/// Returns the family that a limit belongs to, if any. The limit itself need not exist, since
/// Sluice creates it on demand.
pub(in crate::cli) async fn family(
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
        let owners = object.map(|it| it.metadata.owner_references.iter().flatten());
        owners.is_none_or(|mut all| all.any(|it| Some(&it.uid) == family.metadata.uid.as_ref()))
    };
    let family = family.filter(|it| limits::is_family(it) && owns(it));
    Ok(family.map(|object| Family {
        target,
        object,
        worker: Name::from(&*crate::api::worker::name(worker.as_str())),
    }))
}
