//! Reads and patches limits and locks. Unparsable objects are still returned, so that their rows
//! can report the error.

use std::collections::BTreeMap;
use std::sync::Arc;

use k8s_openapi::api::core::v1::Namespace;
use kube::api::{Api, DynamicObject, ListParams, Patch, PatchParams};
use kube::{Client, ResourceExt as _};
use serde_json::Value;

use crate::api::{ConcurrencyLimitSpec, worker};
use crate::apiserver;
use crate::cli::args::Server;
use crate::cli::args::{connection, kind, lock_name};
use crate::cli::command_line::{CommandLine, changes};
use crate::cli::error::{CliError, failed};
use crate::cli::objects::list_pages;
use crate::cli::output::format;
use crate::cli::query::model::request;
use crate::cli::query::model::workload::Workload;
use crate::client::ServerClock;
use crate::client::store::Retry;
use crate::controller::translate;
use crate::ledger::{
    Admits, HolderKind, LimitKey, LimitKind, LimitObject, Micros, Parsed, Span, is_misspelt,
};

/// Returns the API handle for the kind and namespace of `target`.
pub(crate) fn api(client: &Client, target: &LimitKey) -> Api<DynamicObject> {
    let resource = kind::resource(target.kind);
    Api::namespaced_with(client.clone(), target.namespace.as_str(), &resource)
}

/// Parses a limit or lock, refilling a rate limit up to `now`.
pub(crate) fn read(kind: LimitKind, object: DynamicObject, now: Micros) -> LimitObject {
    let elapsed = written_at(&object).map_or(Span(0), |at| now.since(at));
    let annotations = object.annotations().clone();
    let mut limit = translate::limit(kind, object);
    limit.key = lock_name::annotated(&limit.key, &annotations);
    advance(limit, elapsed)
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
    u64::try_from(at.0.as_microsecond()).ok().map(Micros)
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

/// Reads a limit or lock. If it does not exist, the error includes a suggestion.
pub(crate) async fn get(server: &Server, target: &LimitKey) -> Result<DynamicObject, CliError> {
    match find(server, target).await? {
        Some(object) => Ok(object),
        None => Err(missing(server, target).await),
    }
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

/// The advice for a missing name that another namespace may share.
pub(crate) const ELSEWHERE: &str = "write NAMESPACE/NAME for one in another namespace";

/// What a search for a missing limit or lock has established.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Absence {
    /// The user probably meant something else, which the message names.
    Mistaken,
    /// No namespace shares one of that name. Only this permits advice to create it, or to run
    /// without it.
    Everywhere,
    /// Other namespaces could not be searched.
    Unsearched,
}

/// Builds the error for a missing limit or lock, with a suggestion.
pub(crate) async fn missing(server: &Server, target: &LimitKey) -> CliError {
    explain_missing(server, target).await.1
}

/// Like [`missing`], but also returns the outcome of the search.
pub(crate) async fn explain_missing(server: &Server, target: &LimitKey) -> (Absence, CliError) {
    let shared = find_in_other_namespace(server, target).await;
    let mut absence = Absence::Mistaken;
    let other = target.other_kind();
    let namespace = &target.namespace;
    let list = CommandLine::sluice("limits").namespace(namespace);
    let remedy = if let Ok(Some(_)) = find(server, &other).await {
        format!(
            "there is a {} with that name: use {}/{}",
            other.kind.word(),
            kind::short(other.kind),
            other.text()
        )
    } else if let Some(name) = find_as_lock_name(server, target).await {
        format!("a lock was created on demand with that name: use lock/{name}")
    } else if namespace_is_missing(server, namespace.as_str()).await {
        let name = target.text();
        if server.namespace == namespace.as_str() {
            return (absence, no_namespace(&server.namespace));
        }
        let typed = format!("{namespace}/{name}");
        if request::parse_name(&typed).is_some() || Workload::parse(&typed).is_some() {
            format!(
                "this command takes a limit or lock; run `{}` to see what {typed} holds or is \
                 waiting for",
                CommandLine::sluice("why")
                    .arg(&typed)
                    .namespace(&server.namespace)
            )
        } else if kind::is_informal(namespace.as_str()) {
            format!("there is no namespace {namespace}")
        } else {
            format!(
                "there is no namespace {namespace}. In a key, the part before / is a namespace; \
                 to separate words in a name, use - as in {namespace}-{name}"
            )
        }
    } else if let Some(hint) = meant_as_slot_name(server, target).await {
        hint
    } else if let Some(hint) = target.meant_as_slots() {
        hint
    } else if let Ok(Some(candidate)) = &shared {
        let name = candidate.text();
        format!(
            "{candidate} exists and serves namespace {}: use {}/{name} to refer to it",
            server.namespace, candidate.namespace
        )
    } else if let Some(hint) = meant_as_mode(server, target).await {
        hint
    } else if let Some(hint) = meant_as_worker(server, target).await {
        hint
    } else if let Some(hint) = worker::advice_without_family(&target.text()) {
        hint
    } else if let Some(candidate) = find_similar(server, target).await {
        format!("did you mean {candidate}? Run `{list}` to list limits and locks")
    } else if let Some(hint) = meant_as_kind(target) {
        hint
    } else if shared.is_err() {
        absence = Absence::Unsearched;
        format!("run `{list}` to list limits and locks, or {ELSEWHERE}")
    } else {
        absence = Absence::Everywhere;
        let create = changes::create(target, false);
        format!("run `{list}` to list limits and locks, or `{create}` to create it")
    };

    let error = CliError::Missing(format!("{target} does not exist; {remedy}"));
    (absence, error)
}

/// Returns a hint if the key is the name of a kind, as in `sluice get limits`.
fn meant_as_kind(target: &LimitKey) -> Option<String> {
    let word = target.text();
    let list = if kind::is_informal(&word) || kind::parse(&word).is_some() {
        CommandLine::sluice("limits")
    } else {
        let (kind, _) = request::parse_name(&format!("{word}/name"))?;
        match kind? {
            HolderKind::Pod => CommandLine::kubectl("get pods"),
            HolderKind::Claim => CommandLine::kubectl("get slotclaims"),
            HolderKind::Job => CommandLine::kubectl("get jobs"),
        }
    };
    Some(format!(
        "this command takes the name of one limit or lock. For a list, run `{}`",
        list.namespace(&target.namespace)
    ))
}

/// Returns a hint if the last segment of the key is a slot name of an existing limit.
async fn meant_as_slot_name(server: &Server, target: &LimitKey) -> Option<String> {
    let (parent, name) = target.parent()?;
    let object = find(server, &parent).await.ok()??;
    let names = typed_spec(&parent, &object).ok()?.checked_names().ok()??;

    let is_name = !is_family(&object) && names.names().iter().any(|listed| listed == name.as_str());
    is_name.then(|| {
        format!(
            "{name} is a slot name of {parent}. A request gets any free name and cannot choose one: use {}",
            parent.short()
        )
    })
}

/// Returns a hint if the key is that of an existing lock with a suffix, such as `schema:read`.
async fn meant_as_mode(server: &Server, target: &LimitKey) -> Option<String> {
    if target.kind != LimitKind::Lock {
        return None;
    }
    let (lock, _) = target.parent()?;
    find(server, &lock).await.ok()??;
    Some(lock.mode_hint(&server.namespace.as_str().into()))
}

/// Returns a hint if the key looks like a worker's, and a limit with the family's name exists.
async fn meant_as_worker(server: &Server, target: &LimitKey) -> Option<String> {
    let parent = target.intended_family()?;
    let object = find(server, &parent).await.ok()??;

    if is_family(&object) {
        return Some(format!(
            "{parent} creates a worker's limit when a request first needs it"
        ));
    }
    if let Some(advice) = worker::advice_without_family(&target.text()) {
        return Some(advice);
    }
    Some(format!(
        "{parent} is not per worker: use {}",
        parent.short()
    ))
}

/// Returns the key of a limit with its namespace, if that is the name of an existing lock.
async fn find_as_lock_name(server: &Server, target: &LimitKey) -> Option<String> {
    if target.kind != LimitKind::Limit {
        return None;
    }

    let name = format!("{}/{}", target.namespace, target.text());
    let lock = lock_name::hashed(&name, &server.namespace)?;
    find(server, &lock).await.ok()?.map(|_| name)
}

/// Finds a limit or lock of the same name in another namespace that serves the current one.
/// Fails without permission to list cluster-wide, or to read the labels that a candidate selects.
async fn find_in_other_namespace(
    server: &Server,
    target: &LimitKey,
) -> Result<Option<LimitKey>, CliError> {
    let resource = kind::resource(target.kind);
    let api = connection::api(&server.client, &resource, None);
    let params = ListParams::default().fields(&format!("metadata.name={}", target.name));
    let mut found = Vec::new();
    let collect = |object: DynamicObject| found.push(translate::limit(target.kind, object));
    list_pages(&api, &resource.plural, params, collect).await?;
    found.retain(|limit| limit.key.namespace != target.namespace);

    let own = server.namespace.as_str();
    let mut labels = BTreeMap::new();
    if found.iter().any(has_namespace_selector) {
        let namespaces: Api<Namespace> = Api::all(server.client.clone());
        let namespace = apiserver::get_opt(&namespaces, own)
            .await
            .map_err(|source| failed(format!("failed to read namespace {own}"), source))?;
        if let Some(namespace) = namespace {
            labels.insert(own.into(), translate::label_map(namespace.metadata.labels));
        }
    }

    let serves = |limit: &LimitObject| {
        limit.spec.read().is_some_and(|spec| {
            spec.admits
                .admits(&limit.key.namespace, &own.into(), &labels)
        })
    };
    Ok(found.into_iter().find(serves).map(|limit| limit.key))
}

/// Finds an existing limit or lock with a similar name, and returns it in command-line form.
async fn find_similar(server: &Server, target: &LimitKey) -> Option<String> {
    let namespace = Some(target.namespace.as_str());
    let all = list(&server.client, &server.clock, target.kind, namespace)
        .await
        .ok()?;

    let candidate = all
        .into_iter()
        .map(|limit| limit.key)
        .find(|key| is_misspelt(target.name.as_str(), key.name.as_str()))?;
    Some(if candidate.namespace.as_str() == server.namespace {
        candidate.short()
    } else {
        format::short(
            candidate.kind.word(),
            &format!("{}/{}", candidate.namespace, candidate.text()),
        )
    })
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
