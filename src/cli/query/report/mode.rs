//! Describes a limit or lock that is paused or disabled: since when, and how to resume it.
//!
//! A worker's mode follows its family, so the time and the command are those of the family.

use kube::api::DynamicObject;

use crate::cli::args::Server;
use crate::cli::command_line::{CommandLine, changes};
use crate::cli::output::format;
use crate::cli::query::read::snapshot::Snapshot;
use crate::cli::query::read::{limits, loaded};
use crate::controller::translate;
use crate::ledger::{LimitKey, LimitObject, Micros, Mode};

/// The mode of a limit or lock that is not `Active`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Inactive {
    /// The limit or lock to resume.
    pub(crate) key: LimitKey,
    /// `Paused` or `Disabled`.
    pub(crate) mode: Mode,
    /// The time of the change of mode, if a controller has recorded it.
    pub(crate) since: Option<Micros>,
}

impl Inactive {
    /// Returns the mode of a limit or lock, unless it is `Active`. A worker's has no time.
    pub(crate) fn of(limit: &LimitObject) -> Option<Self> {
        let mode = limit.spec.read()?.mode;
        if mode == Mode::Active {
            return None;
        }
        Some(Self {
            key: loaded::family_key(limit).unwrap_or_else(|| limit.key.clone()),
            mode,
            since: limit.mode_since(),
        })
    }

    /// Like [`Self::of`], for the object of `key`, and only if it is `Disabled`.
    pub(crate) fn disabled(key: &LimitKey, object: &DynamicObject) -> Option<Self> {
        let limit = translate::limit(key.kind, object.clone());
        Self::of(&limit).filter(|inactive| inactive.mode == Mode::Disabled)
    }

    /// Like [`Self::of`], with the time of a worker's family.
    pub(crate) fn in_snapshot(snapshot: &Snapshot, key: &LimitKey) -> Option<Self> {
        let own = Self::of(snapshot.limits.get(key)?)?;
        let family = snapshot.limits.get(&own.key).and_then(Self::of);
        Some(family.unwrap_or(own))
    }

    /// Like [`Self::of`], with the time of a worker's family if the user can read it.
    pub(crate) async fn read(server: &Server, limit: &LimitObject) -> Option<Self> {
        let own = Self::of(limit)?;
        if own.key == limit.key {
            return Some(own);
        }

        let Ok(Some(family)) = limits::find(server, &own.key).await else {
            return Some(own);
        };
        let family = translate::limit(own.key.kind, family);
        Some(Self::of(&family).unwrap_or(own))
    }

    /// Returns the command that makes the limit or lock `Active`.
    pub(crate) fn command(&self) -> CommandLine {
        changes::resume(&self.key)
    }

    /// Returns the state as a predicate, such as `is paused (since 2026-11-21 10:00:00 UTC)`.
    pub(crate) fn state(&self) -> String {
        let mode = match self.mode {
            Mode::Paused => "paused",
            Mode::Disabled | Mode::Active => self.mode.as_str(),
        };
        match self.since {
            Some(since) => format!("is {mode} (since {})", format::display_time(since)),
            None => format!("is {mode}"),
        }
    }

    /// Returns the state of the limit or lock named `label`, its effect, and the command.
    pub(crate) fn message(&self, label: &str) -> String {
        let advice = match self.mode {
            Mode::Disabled => "every request starts without being counted; to enforce it",
            Mode::Paused | Mode::Active => "nothing is being granted; to resume",
        };
        format!(
            "{label} {}, so {advice}, run `{}`",
            self.state(),
            self.command()
        )
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cli::fixtures;

    #[test]
    fn worker_has_the_time_and_the_command_of_its_family() {
        let family = fixtures::limit("gpu", json!({"slots": 1, "perWorker": {}}), &[]);
        let family = fixtures::paused_at_nine(family);
        let worker = fixtures::worker("gpu--a", json!({"slots": 1, "mode": "Paused"}), &[]);
        let key = fixtures::read(&worker).key;

        let snapshot = fixtures::snapshot(&[family, worker], &[]);
        let inactive = Inactive::in_snapshot(&snapshot, &key).unwrap();
        assert_eq!(
            inactive.message("limit team/gpu:a"),
            "limit team/gpu:a is paused (since 2026-11-21 09:00:00 UTC), so nothing is being \
             granted; to resume, run `sluice resume gpu -n team`"
        );
    }

    #[test]
    fn mode_that_no_controller_has_recorded_has_no_time() {
        let limit = fixtures::limit("db", json!({"slots": 1, "mode": "Disabled"}), &[]);
        let inactive = Inactive::of(&fixtures::read(&limit)).unwrap();
        assert_eq!(inactive.state(), "is Disabled");
    }
}
