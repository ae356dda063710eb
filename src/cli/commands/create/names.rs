//! Validation and creation of a limit with slot names.
//!
//! An API server with older CRDs prunes `spec.slotNames` without an error, which would leave a
//! plain limit that grants slots without names. Every response is therefore checked.

use kube::api::{Api, DeleteParams, DynamicObject, PostParams, Preconditions};
use serde_json::Value;

use crate::api::ConcurrencyLimitSpec;
use crate::api::slot_names::check_key;
use crate::cli::error::{CliError, failed};
use crate::cli::query::limits;
use crate::ledger::LimitKey;

/// Checks the names against the limit's key and the rest of its spec.
pub(super) fn validate(target: &LimitKey, spec: &Value) -> Result<(), String> {
    let invalid = |cause: &dyn std::fmt::Display| format!("--names: {cause}");
    check_key(&target.text()).map_err(|cause| invalid(&cause))?;
    let spec: ConcurrencyLimitSpec = serde_json::from_value(spec.clone())
        .map_err(|cause| format!("invalid limit {}: {cause}", target.short()))?;
    spec.checked_names()
        .map(drop)
        .map_err(|cause| invalid(&cause))
}

/// Creates a limit with slot names, or nothing if the API server would prune the names.
pub(super) async fn create(
    api: &Api<DynamicObject>,
    target: &LimitKey,
    object: &DynamicObject,
) -> Result<DynamicObject, CliError> {
    let dry_run = PostParams {
        dry_run: true,
        ..PostParams::default()
    };
    let preview = super::post(api, target, &dry_run, object).await?;
    limits::ensure_names_stored(target, &preview)?;
    let created = super::post(api, target, &PostParams::default(), object).await?;
    // The CRDs may have been replaced since the dry run.
    let Err(pruned) = limits::ensure_names_stored(target, &created) else {
        return Ok(created);
    };
    let params = DeleteParams::default().preconditions(Preconditions {
        uid: created.metadata.uid,
        resource_version: None,
    });
    match api.delete(target.name.as_str(), &params).await {
        Ok(_) => Err(pruned),
        Err(source) => Err(failed(
            format!(
                "{pruned}. Delete {target} first: it was created without names, and the attempt to delete it failed"
            ),
            source,
        )),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use http::{Request, Response};
    use kube::client::Body;
    use serde_json::json;

    use super::*;
    use crate::cli::args::target;
    use crate::cli::fixtures;

    /// Creates a limit on a mock server that prunes the names from request number `prunes_from`
    /// on. Returns the error, if any, and the requests.
    async fn create_with_pruning(prunes_from: usize) -> (Option<String>, Vec<String>) {
        let named = fixtures::limit("gpu", json!({"slots": 1, "slotNames": ["a"]}), &[]);
        let plain = fixtures::limit("gpu", json!({"slots": 1}), &[]);
        let requests = Arc::new(Mutex::new(Vec::new()));
        let (log, stored) = (Arc::clone(&requests), named.clone());
        let service = tower::service_fn(move |request: Request<Body>| {
            let mut log = log.lock().unwrap();
            let object = if log.len() < prunes_from {
                &stored
            } else {
                &plain
            };
            log.push(
                match request
                    .uri()
                    .query()
                    .is_some_and(|it| it.contains("dryRun"))
                {
                    true => "dry run".to_owned(),
                    false => request.method().to_string(),
                },
            );
            let body = Body::from(serde_json::to_vec(object).unwrap());
            std::future::ready(Response::builder().body(body))
        });
        let target = target::parse("gpu", false, "team").unwrap();
        let api = limits::api(&kube::Client::new(service, "team"), &target);
        let error = create(&api, &target, &named).await.err();
        let requests = requests.lock().unwrap().clone();
        (error.map(|it| it.to_string()), requests)
    }

    #[tokio::test]
    async fn pruned_names_leave_no_plain_limit() {
        for (prunes_from, expected) in [(0, "dry run"), (1, "dry run,POST,DELETE")] {
            let (error, requests) = create_with_pruning(prunes_from).await;
            assert!(error.unwrap().contains("CRDs do not support slot names"));
            assert_eq!(requests.join(","), expected);
        }
        let (error, requests) = create_with_pruning(usize::MAX).await;
        assert_eq!((error, requests.join(",").as_str()), (None, "dry run,POST"));
    }
}
