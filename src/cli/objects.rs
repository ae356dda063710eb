//! List and patch helpers shared by the subcommands.

use std::fmt::Debug;

use kube::api::{Api, ListParams, Patch, PatchParams};
use kube::{Resource, ResourceExt};
use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::apiserver;
use crate::cli::error::{CliError, failed};
use crate::controller::lists::page;
use crate::controller::translate::{MetaOnly, MetaWire};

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
    K: Resource + Clone + DeserializeOwned,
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

/// Calls `visit` for each listed object. `what` names the objects in error messages.
pub(super) async fn list_pages<K: Resource + Clone + DeserializeOwned>(
    api: &Api<K>,
    what: &str,
    params: ListParams,
    visit: impl FnMut(K),
) -> Result<(), CliError> {
    list_as(api, what, params, visit).await
}

/// Like [`list_pages`], but parses and visits only the objects whose metadata matches `filter`.
pub(super) async fn list_matching<K: Resource + Clone + DeserializeOwned>(
    api: &Api<K>,
    what: &str,
    params: ListParams,
    filter: impl Fn(&MetaWire) -> bool,
    mut visit: impl FnMut(K),
) -> Result<(), CliError> {
    let mut parse = |text: &str| -> serde_json::Result<()> {
        let MetaOnly { metadata } = serde_json::from_str(text)?;
        if filter(&metadata) {
            visit(serde_json::from_str(text)?);
        }
        Ok(())
    };

    let mut result = Ok(());
    let listed = list_as(api, what, params, |object: Box<RawValue>| {
        if result.is_ok() {
            result = parse(object.get());
        }
    });
    listed.await?;
    result.map_err(|error| list_failed(what, kube::Error::SerdeError(error)))
}

/// Like [`list_pages`], but parses only the fields of `T`. One object is in memory at a time.
pub(super) async fn list_as<K: Resource + Clone, T: DeserializeOwned>(
    api: &Api<K>,
    what: &str,
    params: ListParams,
    mut visit: impl FnMut(T),
) -> Result<(), CliError> {
    let mut params = params.limit(PAGE_SIZE);
    loop {
        let metadata = page::list(api, &params, &mut visit)
            .await
            .map_err(|source| list_failed(what, source))?;
        match metadata.continue_.filter(|token| !token.is_empty()) {
            Some(token) => params = params.continue_token(&token),
            None => return Ok(()),
        }
    }
}

fn list_failed(what: &str, source: kube::Error) -> CliError {
    failed(format!("failed to list {what}"), source)
}

/// Applies a JSON patch to an object. Succeeds if the object no longer exists.
pub(super) async fn patch_json<K>(api: &Api<K>, name: &str, operations: Value) -> kube::Result<()>
where
    K: Resource + Clone + DeserializeOwned + Debug,
{
    let operations = serde_json::from_value(operations).map_err(kube::Error::SerdeError)?;
    let patch = Patch::Json::<()>(operations);
    let params = PatchParams {
        field_manager: Some(crate::api::names::FIELD_MANAGER.to_owned()),
        ..PatchParams::default()
    };

    let patched = api.patch(name, &params, &patch).await;
    apiserver::optional(api, name, patched).await.map(drop)
}
