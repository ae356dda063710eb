//! Creates an object only if the API server stores all of its fields.
//!
//! An API server with older CRDs prunes unknown fields without an error, which would leave a limit
//! that behaves differently. Every response is therefore checked.

use kube::api::{Api, DeleteParams, DynamicObject, PostParams, Preconditions};

use crate::cli::error::{CliError, failed};
use crate::ledger::LimitKey;

/// The spec fields that older CRDs lack, each with the name of its feature.
const NEWER_FIELDS: [(&str, &str); 3] = [
    ("slotNames", "slot names"),
    ("startup", "startup limits"),
    ("terminatingTimeoutSeconds", "a terminating timeout"),
];

/// Creates a limit or lock, or nothing if the API server would prune one of its fields.
pub(super) async fn create(
    api: &Api<DynamicObject>,
    target: &LimitKey,
    object: &DynamicObject,
) -> Result<DynamicObject, CliError> {
    if NEWER_FIELDS.iter().any(|(field, _)| has(object, field)) {
        let dry_run = PostParams {
            dry_run: true,
            ..PostParams::default()
        };
        let preview = super::post(api, target, &dry_run, object).await?;
        ensure_stored(target, object, &preview)?;
    }

    let created = super::post(api, target, &PostParams::default(), object).await?;
    // The CRDs may have been replaced since the dry run.
    let Err(pruned) = ensure_stored(target, object, &created) else {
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
                "{pruned}. Delete {target} first: it was created without that field, and the \
                 attempt to delete it failed"
            ),
            source,
        )),
    }
}

fn ensure_stored(
    target: &LimitKey,
    sent: &DynamicObject,
    response: &DynamicObject,
) -> Result<(), CliError> {
    match NEWER_FIELDS
        .iter()
        .find(|(field, _)| has(sent, field) && !has(response, field))
    {
        None => Ok(()),
        Some((field, feature)) => Err(CliError::Conflict(format!(
            "failed to store spec.{field} of {target}: the installed CRDs do not support \
             {feature}; upgrade Sluice and its CRDs, then run the command again"
        ))),
    }
}

fn has(object: &DynamicObject, field: &str) -> bool {
    !object.data["spec"][field].is_null()
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use serde_json::{Value, json};

    use super::*;
    use crate::cli::args::target;
    use crate::cli::fixtures;
    use crate::cli::query::read::limits;
    use crate::mock_api_server::mock_client;

    /// Creates a limit on a mock server that prunes the newer fields from request number `prunes_from`
    /// on. Returns the error, if any, and the requests.
    async fn create_with_pruning(
        spec: &Value,
        prunes_from: usize,
    ) -> (Option<String>, Vec<String>) {
        let named = fixtures::limit("gpu", spec.clone(), &[]);
        let plain = fixtures::limit("gpu", json!({"slots": 1}), &[]);
        let requests = Arc::new(Mutex::new(Vec::new()));
        let (log, stored) = (Arc::clone(&requests), named.clone());
        let client = mock_client(move |request| {
            let mut log = log.lock().unwrap();
            let object = if log.len() < prunes_from {
                &stored
            } else {
                &plain
            };
            log.push(
                if request
                    .uri()
                    .query()
                    .is_some_and(|it| it.contains("dryRun"))
                {
                    "dry run".to_owned()
                } else {
                    request.method().to_string()
                },
            );
            (200, json!(object))
        });
        let target = target::parse("gpu", false, "team").unwrap();
        let api = limits::api(&client, &target);
        let error = create(&api, &target, &named).await.err();
        let requests = requests.lock().unwrap().clone();
        (error.map(|it| it.to_string()), requests)
    }

    #[tokio::test]
    async fn pruned_field_leaves_no_plain_limit() {
        for (spec, feature) in [
            (json!({"slots": 1, "slotNames": ["a"]}), "slot names"),
            (
                json!({"slots": 1, "startup": {"until": "Ready"}}),
                "startup limits",
            ),
            (
                json!({"slots": 1, "terminatingTimeoutSeconds": 9}),
                "a terminating timeout",
            ),
        ] {
            for (prunes_from, expected) in [(0, "dry run"), (1, "dry run,POST,DELETE")] {
                let (error, requests) = create_with_pruning(&spec, prunes_from).await;
                assert!(
                    error
                        .unwrap()
                        .contains(&format!("CRDs do not support {feature}"))
                );
                assert_eq!(requests.join(","), expected);
            }
            let (error, requests) = create_with_pruning(&spec, usize::MAX).await;
            assert_eq!((error, requests.join(",").as_str()), (None, "dry run,POST"));
        }
    }
}
