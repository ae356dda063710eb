//! Read-modify-write updates of the `sluice.dev/release` annotation.

use serde_json::{Value, json};

use crate::api::names;
use crate::cli::args::Server;
use crate::cli::error::CliError;
use crate::cli::query::read::{limits, missing, pods};
use crate::controller::translate::RELEASES_MAX;
use crate::ledger::{LimitKey, Uid};

/// Maximum number of retries after a write conflict.
const RETRIES_MAX: u32 = 30;

/// Adds the holder's uid to the annotation if `present`, and removes it otherwise. Other uids are
/// preserved. Retries on conflict.
pub(super) async fn annotate(
    server: &Server,
    target: &LimitKey,
    limit_uid: &Uid,
    holder: &Uid,
    present: bool,
) -> Result<(), CliError> {
    let mut retries = 0_u32;
    loop {
        let object = missing::get(server, target).await?;
        super::ensure_same_limit(target, limit_uid, &object)?;
        let before = pods::annotation(&object, names::RELEASE).unwrap_or_default();
        let Some(value) = updated_value(before, holder, present).map_err(CliError::Unfinished)?
        else {
            return Ok(());
        };

        let version = &object.metadata.resource_version;
        let annotations = json!({(names::RELEASE): value});
        let patch = json!({"metadata": {"annotations": annotations, "resourceVersion": version}});
        match limits::merge(server, target, &object, patch).await {
            Ok(_) => return Ok(()),
            Err(CliError::Server {
                source: kube::Error::Api(status),
                ..
            }) if status.is_conflict() && retries < RETRIES_MAX => {
                retries = retries.saturating_add(1);
            }
            Err(error) => return Err(error),
        }
    }
}

/// Returns the annotation value with `uid` added or removed, or `None` if it is unchanged. `null`
/// deletes the annotation.
fn updated_value(before: &str, uid: &Uid, present: bool) -> Result<Option<Value>, String> {
    let mut uids: Vec<&str> = before
        .split(',')
        .map(str::trim)
        .filter(|entry| !entry.is_empty())
        .collect();
    if uids.contains(&uid.as_str()) == present {
        return Ok(None);
    }

    if !present {
        uids.retain(|listed| *listed != uid.as_str());
        let rest = (!uids.is_empty()).then(|| uids.join(","));
        return Ok(Some(rest.into()));
    }

    if uids.len() >= RELEASES_MAX {
        return Err(format!(
            "annotation {} already has the maximum of {RELEASES_MAX} uids; remove those whose pods no longer exist",
            names::RELEASE
        ));
    }
    uids.push(uid.as_str());
    Ok(Some(uids.join(",").into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn annotation_update_preserves_other_entries() {
        let uid: Uid = "b".into();
        assert_eq!(updated_value("a", &uid, true), Ok(Some("a,b".into())));
        assert_eq!(updated_value("", &uid, true), Ok(Some("b".into())));
        assert_eq!(updated_value("a, b", &uid, true), Ok(None));
        assert_eq!(
            updated_value("a, b ,c", &uid, false),
            Ok(Some("a,c".into()))
        );
        assert_eq!(updated_value("b", &uid, false), Ok(Some(Value::Null)));
        assert_eq!(updated_value("a", &uid, false), Ok(None));
        let full = vec!["x"; RELEASES_MAX].join(",");
        assert!(
            updated_value(&full, &uid, true)
                .unwrap_err()
                .contains("1000 uids")
        );
    }
}
