//! Reads and patches limits and locks. Unparsable objects are still returned, so that their rows
//! can report the error.

use std::sync::Arc;

use k8s_openapi::api::core::v1::Namespace;
use kube::Client;
use kube::api::{Api, DynamicObject, ListParams, Patch, PatchParams};
use serde_json::Value;

use crate::api::ConcurrencyLimitSpec;
use crate::apiserver;
use crate::cli::args::Server;
use crate::cli::args::{connection, kind};
use crate::cli::command_line::CommandLine;
use crate::cli::error::{CliError, failed};
use crate::cli::objects::list_pages;
use crate::client::ServerClock;
use crate::client::convert;
use crate::client::store::Retry;
use crate::controller::translate;
use crate::ledger::{Admits, LimitKey, LimitKind, LimitObject, Micros, Parsed, Span};

/// Returns the API handle for the kind and namespace of `target`.
pub(crate) fn api(client: &Client, target: &LimitKey) -> Api<DynamicObject> {
    let resource = kind::resource(target.kind);
    Api::namespaced_with(client.clone(), target.namespace.as_str(), &resource)
}

/// Parses a limit or lock, refilling a rate limit up to `now`.
pub(crate) fn read(kind: LimitKind, object: DynamicObject, now: Micros) -> LimitObject {
    let elapsed = written_at(&object).map_or(Span(0), |at| now.since(at));
    advance(translate::limit(kind, object), elapsed)
}

/// Returns the time of the last status write. The status has no such field, but the API server
/// records it in `managedFields`.
fn written_at(object: &DynamicObject) -> Option<Micros> {
    let of_status = object
        .metadata
        .managed_fields
        .iter()
        .flatten()
        .filter(|entry| entry.subresource.as_deref() == Some("status"));
    let at = of_status.filter_map(|entry| entry.time.as_ref()).max()?;
    convert::micros(at.0)
}

/// Returns the limit as it would be after `elapsed`, with a rate limit refilled accordingly.
pub(crate) fn advance(mut limit: LimitObject, elapsed: Span) -> LimitObject {
    let decay = limit.spec.read().and_then(|spec| spec.decay);
    if let (Some(decay), Parsed::Read(status)) = (decay, &mut limit.status)
        && status.level.is_some()
    {
        let level = status.level_after(decay, elapsed);
        Arc::make_mut(status).level = level;
    }
    limit
}

/// Lists the limits or the locks in a namespace, or cluster-wide.
pub(crate) async fn list(
    client: &Client,
    clock: &ServerClock,
    kind: LimitKind,
    namespace: Option<&str>,
) -> Result<Vec<LimitObject>, CliError> {
    list_selected(client, clock, kind, namespace, ListParams::default()).await
}

/// Like [`list`], but lists only the objects that match the selectors of `params`.
pub(crate) async fn list_selected(
    client: &Client,
    clock: &ServerClock,
    kind: LimitKind,
    namespace: Option<&str>,
    params: ListParams,
) -> Result<Vec<LimitObject>, CliError> {
    let resource = kind::resource(kind);
    let api = connection::api(client, &resource, namespace);
    let mut objects = Vec::new();
    list_pages(&api, &resource.plural, params, |object| {
        objects.push(object)
    })
    .await?;

    let now = Micros(clock.micros());
    let limits = objects.into_iter().map(|object| read(kind, object, now));
    Ok(limits.collect())
}

/// Lists both limits and locks in a namespace, or cluster-wide.
pub(crate) async fn list_both(
    client: &Client,
    clock: &ServerClock,
    namespace: Option<&str>,
) -> Result<Vec<LimitObject>, CliError> {
    let mut found = list(client, clock, LimitKind::Limit, namespace).await?;
    found.extend(list(client, clock, LimitKind::Lock, namespace).await?);
    Ok(found)
}

/// Reads a limit or lock, if it exists.
pub(crate) async fn find(
    server: &Server,
    target: &LimitKey,
) -> Result<Option<DynamicObject>, CliError> {
    let api = api(&server.client, target);
    apiserver::get_opt(&api, target.name.as_str())
        .await
        .map_err(|source| failed(format!("failed to read {target}"), source))
}

/// Builds the error for a current namespace that does not exist.
pub(crate) fn no_namespace(name: &str) -> CliError {
    CliError::Missing(format!(
        "namespace {name} does not exist; run `{}` to list them, and select one with -n",
        CommandLine::kubectl("get namespaces")
    ))
}

/// Returns whether a namespace is known not to exist.
pub(crate) async fn namespace_is_missing(server: &Server, name: &str) -> bool {
    let namespaces: Api<Namespace> = Api::all(server.client.clone());
    matches!(apiserver::get_opt(&namespaces, name).await, Ok(None))
}

/// Applies a merge patch to a limit or lock. A UID precondition makes it fail if the object was
/// recreated since it was read.
pub(crate) async fn merge(
    server: &Server,
    target: &LimitKey,
    object: &DynamicObject,
    patch: Value,
) -> Result<DynamicObject, CliError> {
    merge_in(&server.client, target, object, patch)
        .await
        .map_err(|source| failed(format!("failed to update {target}"), source))
}

/// Like [`merge`], but returns the raw API error.
pub(crate) async fn merge_in(
    client: &Client,
    target: &LimitKey,
    object: &DynamicObject,
    mut patch: Value,
) -> kube::Result<DynamicObject> {
    // Outdated CRDs would otherwise prune a field that they lack, and apply the rest.
    let params = PatchParams::default().validation_strict();
    patch["metadata"]["uid"] = object.metadata.uid.as_deref().into();
    let patch = Patch::Merge(patch);
    let api = api(client, target);
    match api.patch(target.name.as_str(), &params, &patch).await {
        Ok(patched) => Ok(patched),
        Err(error) => {
            let path = format!("{}/{}", api.resource_url(), target.name);
            Err(apiserver::verify(client, &path, error).await)
        }
    }
}

/// Parses the spec of a limit as the API type, so that a change can be validated before it is sent.
pub(crate) fn typed_spec(
    target: &LimitKey,
    object: &DynamicObject,
) -> Result<ConcurrencyLimitSpec, CliError> {
    serde_json::from_value(object.data["spec"].clone()).map_err(|cause| {
        CliError::Conflict(format!(
            "cannot parse the spec of {target}: {cause}; correct it, or upgrade `sluice`"
        ))
    })
}

/// Returns whether a limit selects the namespaces that it serves by label.
pub(crate) fn has_namespace_selector(limit: &LimitObject) -> bool {
    limit
        .spec
        .read()
        .is_some_and(|spec| matches!(spec.admits, Admits::Selector(_)))
}

/// Returns whether a limit is a family, which has a separate limit for each worker.
pub(crate) fn is_family(object: &DynamicObject) -> bool {
    object.data["spec"]["perWorker"].is_object()
}

/// Lists the limits and locks of all namespaces, or else of the user's own. For callers that are
/// already reporting an error, so a second failure is ignored.
pub(crate) async fn list_visible(server: &Server) -> Vec<LimitObject> {
    let list =
        |namespace| Retry::SHORT.run(move || list_both(&server.client, &server.clock, namespace));
    match list(None).await {
        Ok(all) => all,
        Err(_) => list(Some(server.namespace.as_str()))
            .await
            .unwrap_or_default(),
    }
}
