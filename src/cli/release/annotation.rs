//! Read-modify-write updates of the `sluice.dev/release` annotation.

use serde_json::{Value, json};

use crate::api::names;
use crate::cli::error::CliError;
use crate::cli::look::{Server, limits, pods};
use crate::controller::translate::RELEASES_MAX;
use crate::ledger::{LimitKey, Uid};

/// Maximum number of retries after a write conflict.
const TRIES_MAX: u32 = 30;

/// Adds the holder's uid to the annotation if `present`, and removes it otherwise. Other uids are
/// preserved. Retries on conflict.
pub(super) async fn annotate(
    server: &Server,
    target: &LimitKey,
    limit_uid: &Uid,
    holder: &Uid,
    wanted: bool,
) -> Result<(), CliError> {
    let mut tries = 0_u32;
    loop {
        let object = limits::get(server, target).await?;
        super::same(target, limit_uid, &object)?;
        let before = pods::annotation(&object, names::RELEASE).unwrap_or_default();
        let Some(value) = listed(before, holder, wanted).map_err(CliError::Unfinished)? else {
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
            }) if status.is_conflict() && tries < TRIES_MAX => {
                tries = tries.saturating_add(1);
            }
            Err(error) => return Err(error),
        }
    }
}

/// Returns the annotation value with `uid` added or removed, or `None` if it is unchanged. `null`
/// deletes the annotation.
fn listed(before: &str, uid: &Uid, wanted: bool) -> Result<Option<Value>, String> {
    let uids = before.split(',').map(str::trim).filter(|it| !it.is_empty());
    let mut uids: Vec<&str> = uids.collect();
    if uids.contains(&uid.as_str()) == wanted {
        return Ok(None);
    }
    if !wanted {
        uids.retain(|it| *it != uid.as_str());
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
    fn the_annotation_keeps_what_others_wrote() {
        let uid: Uid = "b".into();
        assert_eq!(listed("a", &uid, true), Ok(Some("a,b".into())));
        assert_eq!(listed("", &uid, true), Ok(Some("b".into())));
        assert_eq!(listed("a, b", &uid, true), Ok(None));
        assert_eq!(listed("a, b ,c", &uid, false), Ok(Some("a,c".into())));
        assert_eq!(listed("b", &uid, false), Ok(Some(Value::Null)));
        assert_eq!(listed("a", &uid, false), Ok(None));
        let full = vec!["x"; RELEASES_MAX].join(",");
        assert!(listed(&full, &uid, true).unwrap_err().contains("1000 uids"));
    }
}
