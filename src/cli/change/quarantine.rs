//! `sluice quarantine`: quarantines limits and locks, or lifts the quarantine.
//!
//! Intended for the hours after an etcd restore that no controller observed, and for administrators who
//! want a limit to stop granting.
//!
//! The command only writes an annotation; the controller does the rest, even if it starts later.
//! `--end` first waits for a controller to observe the quarantine, because running pods would
//! otherwise not be recounted.

use std::time::Instant;

use kube::Client;
use kube::api::DynamicObject;
use serde_json::json;

use crate::api::conditions::{ConditionReason, ConditionType};
use crate::api::names;
use crate::apiserver;
use crate::cli::api_error;
use crate::cli::args::seconds;
use crate::cli::args::{Connection, Namespace, namespaces_exist};
use crate::cli::args::{connection, kind, lock_name};
use crate::cli::error::{CliError, failed};
use crate::cli::objects::list_all;
use crate::cli::output;
use crate::cli::output::format::counted;
use crate::cli::poll;
use crate::cli::query::read::limits;
use crate::ledger::LimitKey;

/// Maximum number of objects on the command line.
const OBJECTS_MAX: usize = 1_000;

/// Arguments of `sluice quarantine`.
#[derive(Debug, clap::Args)]
#[command(group(clap::ArgGroup::new("which").required(true).args(["objects", "all"])))]
#[command(after_help = "\
Examples:
  # Quarantine everything after a restore, before the controllers start
  sluice quarantine --all --reason 'etcd restored'
  # Lift the quarantine once every node has settled
  sluice quarantine --all --end
  # Quarantine one limit and one lock
  sluice quarantine -n team matlab lock/production")]
pub(crate) struct Arguments {
    /// Limits and locks, such as matlab, build:worker-1, licences/ansys or lock/production.
    #[arg(value_name = "KEY")]
    objects: Vec<String>,
    /// Select every limit and lock in the cluster, or in the given namespace.
    #[arg(long)]
    all: bool,
    /// Namespace. Defaults to that of the kubeconfig context, or to all namespaces with --all.
    #[arg(short, long)]
    namespace: Option<Namespace>,
    /// Lift the quarantine: recount running pods, then resume granting slots.
    #[arg(long)]
    end: bool,
    /// Seconds that --end waits for a controller to observe the quarantine.
    #[arg(long, default_value_t = 60, requires = "end", value_parser = seconds::parse::<u64>)]
    wait_seconds: u64,
    /// Reason to display in the limit's conditions.
    #[arg(long, default_value = "sluice quarantine", conflicts_with = "end")]
    reason: String,
    #[command(flatten)]
    connection: Connection,
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), CliError> {
    let (client, _clock) = arguments.connection.open().await?;
    let found = find(&client, &arguments).await?;
    if found.is_empty() {
        return output::print_line("no limits or locks found");
    }

    let mut changed = 0_usize;
    let mut unchanged = 0_usize;
    let mut failed = 0_usize;
    let deadline = poll::deadline(arguments.wait_seconds);
    for (key, object) in &found {
        let result = if arguments.end {
            end(&client, key, deadline).await
        } else {
            quarantine(&client, key, object, &arguments.reason).await
        };
        match result {
            Ok(true) => changed += 1,
            Ok(false) => unchanged += 1,
            Err(error) => {
                failed += 1;
                let kind = kind::short(key.kind);
                let name = &key.name;
                output::print_stderr(format_args!(
                    "{kind}/{name} in namespace {}: {error}",
                    key.namespace
                ));
            }
        }
    }

    let changed = counted(changed, "object");
    output::print_line(&if arguments.end {
        format!("{changed} released from quarantine, {unchanged} not quarantined")
    } else {
        format!(
            "{changed} quarantined, {unchanged} already quarantined; nothing is granted until \
             you run the same command with --end"
        )
    })?;
    if failed > 0 {
        return Err(CliError::Unfinished(format!(
            "failed to update {failed} of {}; see the errors above, then run the command again",
            found.len()
        )));
    }
    Ok(())
}

/// Fetches the limits and locks selected by the arguments.
async fn find(
    client: &Client,
    arguments: &Arguments,
) -> Result<Vec<(LimitKey, DynamicObject)>, CliError> {
    let namespace = arguments.namespace.as_deref();
    namespaces_exist(client, arguments.namespace.as_slice()).await?;

    let mut found = Vec::new();
    if arguments.all {
        for kind in kind::ALL {
            let resource = kind::resource(kind);
            let api = connection::api::<DynamicObject>(client, &resource, namespace);
            for object in list_all(&api, &resource.plural, |_| true).await? {
                let text = |field: &Option<String>| field.as_deref().unwrap_or_default().into();
                let meta = &object.metadata;
                let key = LimitKey::new(kind, text(&meta.namespace), text(&meta.name));
                found.push((key, object));
            }
        }
        return Ok(found);
    }

    if arguments.objects.len() > OBJECTS_MAX {
        return Err(CliError::Usage(format!(
            "more than {OBJECTS_MAX} objects specified; use --all, or specify fewer"
        )));
    }

    let namespace = namespace.unwrap_or_else(|| client.default_namespace());
    for argument in &arguments.objects {
        let key = lock_name::resolve(client, argument, false, namespace).await?;
        let object = limits::api(client, &key)
            .get(key.name.as_str())
            .await
            .map_err(|source| failed(format!("failed to read {key}"), source))?;
        found.push((key, object));
    }
    Ok(found)
}

fn is_quarantined(object: &DynamicObject) -> bool {
    object
        .metadata
        .annotations
        .as_ref()
        .is_some_and(|annotations| annotations.contains_key(names::QUARANTINE))
}

/// Returns `true` if a controller has observed the quarantine: the status has the condition and is
/// not fenced.
fn is_observed(object: &DynamicObject) -> bool {
    let status = &object.data["status"];
    let mut conditions = status["conditions"].as_array().into_iter().flatten();
    let is_quarantine_condition = |condition: &serde_json::Value| {
        condition["type"] == ConditionType::Quarantined.as_str()
            && condition["status"] == "True"
            && condition["reason"] == ConditionReason::SetAside.as_str()
    };
    conditions.any(is_quarantine_condition) && status["fenced"] != true
}

/// Quarantines an object. Returns `true` if the object was changed.
async fn quarantine(
    client: &Client,
    key: &LimitKey,
    object: &DynamicObject,
    reason: &str,
) -> Result<bool, String> {
    if is_quarantined(object) {
        return Ok(false);
    }
    annotate(client, key, object, Some(reason)).await
}

/// Lifts the quarantine once a controller has observed it. Returns `true` if the object was
/// quarantined.
async fn end(client: &Client, key: &LimitKey, deadline: Instant) -> Result<bool, String> {
    let api = limits::api(client, key);
    let observed = poll::poll_until(deadline, async || {
        let found = apiserver::get_opt(&api, key.name.as_str())
            .await
            .map_err(|error| api_error::describe(&error))?;
        Ok::<_, String>(match found.filter(is_quarantined) {
            Some(object) => is_observed(&object).then_some(Some(object)),
            None => Some(None),
        })
    });

    match observed.await? {
        Some(Some(object)) => annotate(client, key, &object, None).await,
        Some(None) => Ok(false),
        None => Err(
            "no controller has observed this quarantine yet (condition Quarantined is not True \
             with reason SetAside), so lifting it now would skip the recount of running pods; \
             check that a controller is running"
                .to_owned(),
        ),
    }
}

async fn annotate(
    client: &Client,
    key: &LimitKey,
    object: &DynamicObject,
    value: Option<&str>,
) -> Result<bool, String> {
    let patch = json!({"metadata": {"annotations": {(names::QUARANTINE): value}}});
    let patched = limits::merge_in(client, key, object, patch).await;
    match apiserver::optional(&limits::api(client, key), key.name.as_str(), patched).await {
        Ok(patched) => Ok(patched.is_some()),
        Err(error) => Err(api_error::describe(&error)),
    }
}
