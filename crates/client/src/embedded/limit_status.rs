//! Snapshots of embedded limits and locks, including their holders.

use super::limits::NAMESPACE;
use super::server::{EmbeddedServer, limit_key};
use crate::convert::api_decay;
use crate::data::{Found, HeldBy, LimitStatus, Wanted};
use crate::store::NameStatus;
use sluice_api::key::QualifiedKey;
use sluice_core::{LimitKey, LimitKind, LimitObject, Mode, Parsed};

/// Maximum number of holders listed for a limit or lock.
const HOLDERS_MAX: usize = 100;

/// Returns the ledger's key for a limit or lock, unless its key is invalid.
pub(super) fn key_of(wanted: &Wanted) -> Option<LimitKey> {
    let kind = if wanted.lock {
        LimitKind::Lock
    } else {
        LimitKind::Limit
    };
    let key = QualifiedKey::parse(&wanted.key).ok()?;
    let namespace = key.namespace.as_deref().unwrap_or(NAMESPACE);
    Some(limit_key(kind, namespace, &key.key.object_name()))
}

/// Returns the state of one limit or lock.
pub(super) fn status(server: &EmbeddedServer, wanted: &Wanted) -> (LimitStatus, NameStatus) {
    let mut status = LimitStatus::of(wanted);
    let mut names = NameStatus::default();
    let Some(key) = key_of(wanted) else {
        return (status, names);
    };

    match server.limit(&key) {
        None => status.missing = true,
        Some(limit) => {
            names = name_status(limit).unwrap_or_default();
            status.found = Some(found(server, key.kind, limit, &names));
        }
    }
    (status, names)
}

fn name_status(limit: &LimitObject) -> Option<NameStatus> {
    let spec = limit.spec.read()?;
    let status = limit.status.read()?;
    let has_unnamed_holder = status.entries().any(|lease| lease.names().is_empty());
    Some(NameStatus::new(spec, status.schema, has_unnamed_holder))
}

fn found(
    server: &EmbeddedServer,
    kind: LimitKind,
    limit: &LimitObject,
    names: &NameStatus,
) -> Found {
    let mut found = Found {
        slots: match (kind, &limit.spec) {
            (LimitKind::Limit, Parsed::Read(spec)) => i64::try_from(spec.capacity).ok(),
            _ => None,
        },
        idle: names.idle().to_owned(),
        ..Found::default()
    };

    if let Some(spec) = limit.spec.read() {
        found.decay = spec.decay.map(api_decay);
        found.is_disabled = spec.mode == Mode::Disabled;
        found.has_lease = spec.lease.is_some();
        found.is_family = spec.family.is_some();
        if spec.mode == Mode::Paused {
            found.idle = "is paused".to_owned();
        }
    }

    if let Parsed::Read(status) = &limit.status {
        found.held = status.in_use;
        found.waiting = status.waiting;
        if let Some(level) = status.level
            && found.decay.is_some()
        {
            found.coming_back = i64::try_from(level.slots()).unwrap_or(i64::MAX);
        }

        for lease in status.entries().take(HOLDERS_MAX) {
            let holder = server
                .stored(&lease.uid)
                .map(|stored| stored.spec.holder.as_str());
            found.holders.push(HeldBy {
                who: format!("claim {}", lease.name),
                claim: Some(lease.name.to_string()),
                holder: holder.unwrap_or_default().to_owned(),
            });
            found
                .tokens
                .push(i64::try_from(lease.token.0).unwrap_or(i64::MAX));
        }
    }
    found
}
