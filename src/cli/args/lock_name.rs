//! Resolves a KEY argument that may be the name of a lock that was created on demand.
//!
//! `lock/feature/login` is both the key `login` in the namespace `feature` and the name
//! `feature/login`. It identifies whichever lock exists, and is rejected if both do. Tested in
//! `tests/it/cli/common/lock_names.rs`.

use kube::Client;
use kube::api::{Api, DynamicObject};

use super::{kind, target};
use crate::api::key::{Key, quoted};
use crate::apiserver;
use crate::cli::error::{CliError, failed};
use crate::client::OnDemandLock;
use crate::ledger::{LimitKey, LimitKind};

/// Returns the lock that `--create` uses for `name` in `namespace`, if its key is a hash.
pub(crate) fn hashed(name: &str, namespace: &str) -> Option<LimitKey> {
    let key = Key::parse(&OnDemandLock::new(name).hashed_key()?).ok()?;
    Some(target::of(LimitKind::Lock, namespace, &key).with_alias(name))
}

/// Returns KEY without its kind prefix, if it identifies a lock.
pub(crate) fn of(text: &str, is_lock: bool) -> Option<&str> {
    let prefixed = text.split_once('/');
    match prefixed.and_then(|(prefix, name)| Some((kind::parse(prefix)?, name))) {
        Some((kind, name)) => (kind == LimitKind::Lock).then_some(name),
        None => is_lock.then_some(text),
    }
}

/// Fails if KEY is neither a valid key nor a valid name of a lock.
pub(super) fn check(text: &str, is_lock: bool) -> Result<(), CliError> {
    match of(text, is_lock).and_then(|name| hashed(name, "")) {
        Some(_) => Ok(()),
        None => target::parse(text, is_lock, "").map(drop),
    }
}

/// Like [`target::parse`], but returns the lock that was created with KEY as its name if it exists.
pub(crate) async fn resolve(
    client: &Client,
    text: &str,
    is_lock: bool,
    namespace: &str,
) -> Result<LimitKey, CliError> {
    let reference = target::parse(text, is_lock, namespace);
    let named = of(text, is_lock).and_then(|name| Some((name, hashed(name, namespace)?)));
    let Some((name, named)) = named else {
        return reference;
    };

    let name = quoted(name);
    match (exists(client, &named).await, reference) {
        (Ok(true), Ok(reference)) if matches!(exists(client, &reference).await, Ok(true)) => {
            Err(CliError::Conflict(format!(
                "lock {name} is ambiguous: it is the key of {reference}, and the name of a lock \
                 that was created on demand; specify `{}` for the first, or `{}` for the second",
                target::qualified_args(&reference),
                target::qualified_args(&named)
            )))
        }
        (Ok(true), _) => Ok(named),
        // A key of another namespace must work without permissions in the current one.
        (Err(error), Ok(reference)) if error.is_forbidden() => Ok(reference),
        (Err(error), _) => Err(error),
        (Ok(false), Ok(reference)) => Ok(reference),
        (Ok(false), Err(invalid)) => Err(CliError::Usage(format!(
            "no lock in namespace {namespace} was created with the name {name}, or it was deleted when idle; {invalid}"
        ))),
    }
}

async fn exists(client: &Client, key: &LimitKey) -> Result<bool, CliError> {
    let resource = kind::resource(key.kind);
    let api: Api<DynamicObject> =
        Api::namespaced_with(client.clone(), key.namespace.as_str(), &resource);
    Ok(apiserver::get_opt(&api, key.name.as_str())
        .await
        .map_err(|source| failed(format!("failed to read {key}"), source))?
        .is_some())
}
