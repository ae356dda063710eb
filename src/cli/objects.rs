//! List and patch helpers shared by the subcommands.

use std::fmt::Debug;

use kube::ResourceExt;
use kube::api::{Api, ListParams, Patch, PatchParams};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::cli::error::{CliError, failed};

/// Number of objects per list page.
pub(super) const PAGE_SIZE: u32 = 500;

/// Returns `namespace/name` for an object.
pub(super) fn namespaced_name(object: &impl ResourceExt) -> String {
    let namespace = object.namespace().unwrap_or_default();
    format!("{namespace}/{}", object.name_any())
}

/// Lists the objects that match `filter`. Paginates, so that other objects are not held in memory.
/// `what` names the objects in error messages.
pub(super) async fn list_all<K>(
    api: &Api<K>,
    what: &str,
    filter: impl Fn(&K) -> bool,
) -> Result<Vec<K>, CliError>
where
    K: Clone + DeserializeOwned + Debug,
{
    let mut found = Vec::new();
    list_pages(api, what, ListParams::default(), |object| {
        if filter(&object) {
            found.push(object);
        }
    })
    .await?;
    Ok(found)
}

/// Calls `visit` for each listed object, one page at a time. `what` names the objects in error
/// messages.
pub(super) async fn list_pages<K>(
    api: &Api<K>,
    what: &str,
    params: ListParams,
    mut visit: impl FnMut(K),
) -> Result<(), CliError>
where
    K: Clone + DeserializeOwned + Debug,
{
    let mut params = params.limit(PAGE_SIZE);
    loop {
        let page = api
            .list(&params)
            .await
            .map_err(|source| failed(format!("failed to list {what}"), source))?;
        let next = page.metadata.continue_.filter(|token| !token.is_empty());
        page.items.into_iter().for_each(&mut visit);
        match next {
            Some(token) => params = params.continue_token(&token),
            None => return Ok(()),
        }
    }
}

/// Applies a JSON patch to an object. Succeeds if the object no longer exists.
pub(super) async fn patch_json<K>(api: &Api<K>, name: &str, operations: Value) -> kube::Result<()>
where
    K: Clone + DeserializeOwned + Debug,
{
    let operations = serde_json::from_value(operations).map_err(kube::Error::SerdeError)?;
    let patch = Patch::Json::<()>(operations);
    match api.patch(name, &PatchParams::default(), &patch).await {
        Err(kube::Error::Api(status)) if status.is_not_found() => Ok(()),
        patched => patched.map(|_| ()),
    }
}
