//! Finds pods and Jobs that were released by force, but have not terminated.

use kube::api::ListParams;
use kube::{Client, ResourceExt as _};

use super::{lookup, requests};
use crate::api::names;
use crate::cli::error::CliError;
use crate::cli::objects::list_matching;
use crate::controller::translate::MetaWire;
use crate::ledger::{End, HolderKind, LimitObject, RequestView, Uid};

/// Returns whether a pod or Job is running, or can run again.
pub(crate) fn can_run(holder: &RequestView) -> bool {
    holder.claim.is_none() && holder.is_gate_open() && holder.end() == End::Live && !holder.deleting
}

/// Returns the problem and the fix for each such holder of these limits. The annotation has only
/// UIDs, so this lists all managed pods and Jobs, or those in `namespace` without that permission.
pub(crate) async fn running(
    client: &Client,
    limits: &[&LimitObject],
    namespace: &str,
) -> Result<Vec<(String, String)>, CliError> {
    let limits: Vec<_> = limits
        .iter()
        .filter(|limit| !limit.released.is_empty())
        .collect();
    if limits.is_empty() {
        return Ok(Vec::new());
    }

    let is_released = |object: &MetaWire| {
        let mut released = limits.iter().flat_map(|limit| &limit.released);
        released.any(|uid| uid.as_str() == object.uid)
    };
    let mut found = Vec::new();
    for (kind, plural) in [(HolderKind::Pod, "pods"), (HolderKind::Job, "jobs")] {
        let mut list =
            async |namespace| {
                let api = requests::api(client, kind, namespace);
                let managed = ListParams::default().labels(names::MANAGED);
                list_matching(&api, plural, managed, is_released, |object| {
                    let uid = Uid::from(object.uid().unwrap_or_default().as_str());
                    let releasing = limits.iter().filter(|limit| limit.released.contains(&uid));
                    found.extend(releasing.filter_map(|limit| {
                        describe(limit, &lookup::read(kind, &object).ok()?.view)
                    }));
                })
                .await
            };

        match list(None).await {
            Err(error) if error.is_forbidden() => list(Some(namespace)).await?,
            listed => listed?,
        }
    }
    Ok(found)
}

/// Returns the problem and the fix, if a holder that was released from this limit can still run.
pub(crate) fn describe(limit: &LimitObject, holder: &RequestView) -> Option<(String, String)> {
    let kind = holder.kind().word();
    let namespace = &holder.namespace;
    let name = &holder.name;
    let problem = format!(
        "{kind} {namespace}/{name} was released from {}, and is still running without being counted",
        limit.key
    );
    can_run(holder).then(|| {
        (
            problem,
            format!("let it finish, or delete the {kind} to stop its work"),
        )
    })
}
