//! Describes a limit, lock or worker that is paused or disabled: since when, why, and how to resume
//! it.
//!
//! A worker's limit stores only its mode. The time, the reason and the command come from its
//! family, which is either inactive itself or lists the worker in `spec.pausedWorkers`.

use kube::api::DynamicObject;

use crate::api::worker;
use crate::cli::args::Server;
use crate::cli::command_line::{CommandLine, changes};
use crate::cli::output::format;
use crate::cli::query::read::family::{family_key, worker_key};
use crate::cli::query::read::limits;
use crate::cli::query::read::snapshot::Snapshot;
use crate::controller::translate;
use crate::ledger::{LimitKey, LimitObject, Micros, Mode, Name};

/// The maximum number of paused workers that are described for a family. The rest are counted.
const WORKERS_DESCRIBED_MAX: usize = 10;

/// The mode of a limit, lock or worker that is not `Active`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Inactive {
    /// The limit, lock or worker to resume.
    pub(crate) key: LimitKey,
    /// `Paused` or `Disabled`.
    pub(crate) mode: Mode,
    /// The time of the change of mode, if a controller has recorded it.
    pub(crate) since: Option<Micros>,
    /// The user's reason for a pause, unescaped.
    pub(crate) reason: Option<String>,
}

impl Inactive {
    /// Returns the mode of a limit or lock, unless it is `Active`. A worker's has no time or reason.
    pub(crate) fn of(limit: &LimitObject) -> Option<Self> {
        let spec = limit.spec.read()?;
        if spec.mode == Mode::Active {
            return None;
        }
        Some(Self {
            key: family_key(limit).unwrap_or_else(|| limit.key.clone()),
            mode: spec.mode,
            since: limit.mode_since(),
            reason: spec.pause_reason.as_deref().map(str::to_owned),
        })
    }

    /// Returns the mode that a family prescribes for a worker, unless it is `Active`. The worker
    /// need not have a limit. The family's own mode comes first, because it blocks all workers.
    pub(crate) fn of_worker(family: &LimitObject, key: &LimitKey) -> Option<Self> {
        family.spec.read()?.family.as_ref()?;
        let (_, worker) = key.parent()?;
        Self::of(family).or_else(|| Self::of_paused_worker(family, &worker))
    }

    fn of_paused_worker(family: &LimitObject, worker: &Name) -> Option<Self> {
        let reason = family.spec.read()?.worker_pause(worker)?;
        let status = family.status.read();
        Some(Self {
            key: worker_key(&family.key, worker),
            mode: Mode::Paused,
            since: status.and_then(|status| status.paused_workers.get(worker).copied()),
            reason: (!reason.is_empty()).then(|| reason.to_string()),
        })
    }

    /// Like [`Self::of`], for the object of `key`, and only if it is `Disabled`.
    pub(crate) fn disabled(key: &LimitKey, object: &DynamicObject) -> Option<Self> {
        let limit = translate::limit(key.kind, object.clone());
        Self::of(&limit).filter(|inactive| inactive.mode == Mode::Disabled)
    }

    /// Like [`Self::of`], but a worker is described from its family, even if it has no limit.
    pub(crate) fn in_snapshot(snapshot: &Snapshot, key: &LimitKey) -> Option<Self> {
        let own = snapshot.limits.get(key);
        let family = match own {
            Some(own) => family_key(own),
            None => key.parent().map(|(family, _)| family),
        };
        match family.and_then(|family| snapshot.limits.get(&family)) {
            Some(family) => Self::of_worker(family, key),
            None => Self::of(own?),
        }
    }

    /// Like [`Self::of`], but a worker is described from its family if the user can read it.
    pub(crate) async fn read(server: &Server, limit: &LimitObject) -> Option<Self> {
        let Some(key) = family_key(limit) else {
            return Self::of(limit);
        };
        match limits::find(server, &key).await {
            Ok(Some(family)) => Self::of_worker(&translate::limit(key.kind, family), &limit.key),
            Ok(None) | Err(_) => Self::of(limit),
        }
    }

    /// Returns the command that makes the limit or lock `Active`.
    pub(crate) fn command(&self) -> CommandLine {
        changes::resume(&self.key)
    }

    /// Returns the state as a predicate, such as `is paused ("backup") (since 2026-11-21 10:00:00 UTC)`.
    pub(crate) fn state(&self) -> String {
        let mode = match self.mode {
            Mode::Paused => "paused",
            Mode::Disabled | Mode::Active => self.mode.as_str(),
        };
        let reason = self.reason.as_ref().map(|reason| {
            // Text between backticks is displayed as a command.
            format!(" ({:?})", reason.replace('`', "'"))
        });
        let since = self
            .since
            .map(|since| format!(" (since {})", format::display_time(since)));
        format!(
            "is {mode}{}{}",
            reason.unwrap_or_default(),
            since.unwrap_or_default()
        )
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

/// Returns a message for each worker that a family pauses individually.
pub(crate) fn paused_workers(family: &LimitObject) -> Vec<String> {
    let section = family.spec.read().and_then(|spec| spec.family.as_ref());
    let mut pauses: Vec<(&Name, Inactive)> = section
        .into_iter()
        .flat_map(|section| section.paused.keys())
        .filter_map(|worker| Some((worker, Inactive::of_paused_worker(family, worker)?)))
        .collect();
    let omitted = pauses.len().saturating_sub(WORKERS_DESCRIBED_MAX);
    pauses.truncate(WORKERS_DESCRIBED_MAX);

    let describe = |(segment, pause): &(&Name, Inactive)| {
        format!(
            "worker {} {}; to resume, run `{}`",
            worker::name(segment.as_str()),
            pause.state(),
            pause.command()
        )
    };
    let mut messages: Vec<String> = pauses.iter().map(describe).collect();
    if omitted > 0 {
        messages.push(format!("spec.pausedWorkers lists {omitted} more"));
    }
    messages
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
    fn paused_worker_has_its_own_reason_and_command_even_without_a_limit() {
        let spec = json!({"perWorker": {}, "pausedWorkers": {"a": "run `rm`\u{1b}[2J"}});
        let snapshot = fixtures::snapshot(&[fixtures::limit("gpu", spec, &[])], &[]);
        let (key, family) = snapshot.limits.iter().next().unwrap();

        let inactive = Inactive::in_snapshot(&snapshot, &key.child(&"a".into())).unwrap();
        assert_eq!(inactive.state(), r#"is paused ("run 'rm'\u{1b}[2J")"#);
        assert_eq!(
            inactive.command().to_string(),
            "sluice resume gpu:a -n team"
        );
        assert_eq!(paused_workers(family).len(), 1);
        assert_eq!(
            Inactive::in_snapshot(&snapshot, &key.child(&"b".into())),
            None
        );
        assert_eq!(Inactive::in_snapshot(&snapshot, key), None);
    }

    #[test]
    fn reason_is_ignored_unless_paused() {
        let state = |mode: &str| {
            let limit = fixtures::limit("db", json!({"mode": mode, "pauseReason": "backup"}), &[]);
            Inactive::of(&fixtures::read(&limit)).map(|inactive| inactive.state())
        };
        assert_eq!(state("Paused").unwrap(), r#"is paused ("backup")"#);
        assert_eq!(state("Disabled").unwrap(), "is Disabled");
        assert_eq!(state("Active"), None);
    }

    #[test]
    fn mode_that_no_controller_has_recorded_has_no_time() {
        let limit = fixtures::limit("db", json!({"slots": 1, "mode": "Disabled"}), &[]);
        let inactive = Inactive::of(&fixtures::read(&limit)).unwrap();
        assert_eq!(inactive.state(), "is Disabled");
    }
}
