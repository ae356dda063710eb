//! `sluice pause --wait`: polls until a paused limit, lock, family or worker has no holders.
//!
//! An empty status proves nothing until it was written for the paused spec, because a grant may be
//! in flight. Statuses are written by compare-and-swap, so none can follow that write.
//!
//! A worker without a limit has no such status. Its family acknowledges the pause in
//! `status.pausedWorkers`, and lists every worker that may have a holder in `status.workers`. The
//! family is read first, so that the worker's state is at least as recent as the acknowledgement.
//! Tested in `tests/it/cli/pause.rs`.

use std::fmt;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use crate::api::{ConditionReason, ConditionType, worker};
use crate::backoff::Backoff;
use crate::cli::args::Server;
use crate::cli::command_line::{CommandLine, changes};
use crate::cli::error::{CliError, with_exit_code};
use crate::cli::exit;
use crate::cli::output::{self, format};
use crate::cli::query::model::leases;
use crate::cli::query::read::limits;
use crate::cli::query::read::loaded::LoadedLimit;
use crate::cli::query::report::named_slots;
use crate::client::store::{RESPONSE_TIMEOUT_MIN, Retry, Retryable as _, ServerStartup};
use crate::controller::translate;
use crate::ledger::{LimitKey, LimitObject, LimitState, Mode, Name};

/// The delays between polls. An idle limit is drained after one status write, and a busy one can
/// take hours.
const POLL_BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));
/// The time after which the wait reports its progress.
const PROGRESS_AFTER: Duration = Duration::from_secs(2);

/// The paused object.
pub(super) struct Drain<'a> {
    pub(super) key: &'a LimitKey,
    /// Whether the pause is stored in the family of `key`.
    pub(super) is_worker: bool,
    /// The name for messages.
    pub(super) label: String,
}

/// Why a drain is not complete.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Obstacle {
    /// The pause was removed, so the drain cannot complete.
    Resumed,
    /// No controller has written a status for the paused spec.
    Unacknowledged,
    /// The controller has observed the spec, and ignored its paused workers.
    OlderController,
    /// The holders are not counted, as the message of the `Ready` condition explains.
    NotReady(String),
    /// A registered worker has no limit. It may have holders that are not counted yet.
    WorkerPending(Name),
    /// The names of the remaining holders.
    Holders(Vec<String>),
    /// The API server is unavailable, as the message explains.
    Unreadable(String),
}

impl Drain<'_> {
    /// Waits until the drain is complete, for at most `max_wait` after `started`.
    pub(super) async fn wait(
        &self,
        server: &Server,
        started: Instant,
        max_wait: Option<Duration>,
    ) -> Result<(), CliError> {
        let remaining =
            || max_wait.map_or(Duration::MAX, |max| max.saturating_sub(started.elapsed()));
        let mut backoff = POLL_BACKOFF;
        let startup = ServerStartup::default();
        let mut reported = None;

        loop {
            let read = Retry::SHORT.run_with(&startup, || self.read_obstacle(server));
            let obstacle = match timeout(remaining().max(RESPONSE_TIMEOUT_MIN), read).await {
                Ok(Ok(None)) => break,
                Ok(Ok(Some(obstacle))) => obstacle,
                Ok(Err(error)) if error.is_transient() => Obstacle::Unreadable(error.to_string()),
                Ok(Err(error)) => return Err(error),
                Err(_) => Obstacle::Unreadable("the API server did not respond".to_owned()),
            };

            if obstacle == Obstacle::Resumed {
                let message = format!("failed to drain {}: {obstacle}", self.label);
                return Err(CliError::Conflict(message));
            }
            if remaining().is_zero() {
                return Err(self.timed_out(&obstacle));
            }
            if started.elapsed() >= PROGRESS_AFTER && reported.as_ref() != Some(&obstacle) {
                output::print_notes(&[format!("waiting: {obstacle}")]);
                reported = Some(obstacle);
            }
            sleep(backoff.pause(fastrand::f64()).min(remaining())).await;
        }

        output::print_line(&format!("{} is drained: it has no holders", self.label))
    }

    fn timed_out(&self, obstacle: &Obstacle) -> CliError {
        let message = format!(
            "timed out draining {}: {obstacle}. The pause remains; to remove it, run `{}`",
            self.label,
            changes::resume(self.key)
        );
        with_exit_code(exit::TIMEOUT, message)
    }

    async fn read_obstacle(&self, server: &Server) -> Result<Option<Obstacle>, CliError> {
        let family = self.key.parent().filter(|_| self.is_worker);
        let key = family.as_ref().map_or(self.key, |(family, _)| family);
        let Some(object) = limits::find(server, key).await? else {
            let message = format!("failed to drain {}: {key} was deleted", self.label);
            return Err(CliError::Missing(message));
        };
        let Some((_, worker)) = &family else {
            let loaded = LoadedLimit::with_workers(server, key.kind, object).await?;
            return Ok(limit_obstacle(&loaded.limit, &loaded.workers));
        };

        let family = translate::limit(key.kind, object);
        let own = limits::find(server, self.key).await?;
        let own = own.map(|object| translate::limit(key.kind, object));
        Ok(worker_obstacle(&family, worker, own.as_ref()))
    }
}

/// Returns the obstacle for a limit, lock or family whose mode was set to `Paused`.
fn limit_obstacle(limit: &LimitObject, workers: &[LimitObject]) -> Option<Obstacle> {
    let spec = limit.spec.read();
    if spec.is_some_and(|spec| spec.mode != Mode::Paused) {
        return Some(Obstacle::Resumed);
    }
    if spec.is_none_or(|spec| spec.family.is_none()) {
        return holders([limit]).or_else(|| status_obstacle(limit));
    }

    let Some(status) = current_status(limit) else {
        return Some(Obstacle::Unacknowledged);
    };
    let has_limit = |name: &Name| {
        let key = limit.key.child(name);
        workers.iter().any(|worker| worker.key == key)
    };
    let pending = status.workers.iter().find(|name| !has_limit(name));
    // A family that was a plain limit still records the holders of that time.
    holders(workers.iter().chain([limit]))
        .or_else(|| ready_obstacle(status, ConditionReason::Family))
        .or_else(|| workers.iter().find_map(status_obstacle))
        .or_else(|| pending.cloned().map(Obstacle::WorkerPending))
}

/// Returns the obstacle for a worker in `spec.pausedWorkers`, whose limit is `own` if it exists.
fn worker_obstacle(
    family: &LimitObject,
    worker: &Name,
    own: Option<&LimitObject>,
) -> Option<Obstacle> {
    let spec = family.spec.read();
    if spec.is_some_and(|spec| spec.worker_pause(worker).is_none()) {
        return Some(Obstacle::Resumed);
    }
    let Some(status) = current_status(family) else {
        return Some(Obstacle::Unacknowledged);
    };
    if let Some(obstacle) = ready_obstacle(status, ConditionReason::Family) {
        return Some(obstacle);
    }
    if !status.paused_workers.contains_key(worker) {
        return Some(Obstacle::OlderController);
    }

    match own {
        Some(own) => holders([own]).or_else(|| status_obstacle(own)),
        None if status.workers.contains(worker) => Some(Obstacle::WorkerPending(worker.clone())),
        None => None,
    }
}

/// Returns an obstacle unless the status was written for a paused spec, and counts every holder.
fn status_obstacle(limit: &LimitObject) -> Option<Obstacle> {
    let is_outdated = limit
        .spec
        .read()
        .is_some_and(|spec| spec.mode != Mode::Paused);
    match current_status(limit) {
        Some(status) if !is_outdated => ready_obstacle(status, ConditionReason::Paused),
        Some(_) | None => Some(Obstacle::Unacknowledged),
    }
}

/// Returns the status if it was written for the current spec.
fn current_status(limit: &LimitObject) -> Option<&LimitState> {
    let status = limit.status.read()?;
    (status.observed_generation == limit.generation).then_some(status)
}

fn ready_obstacle(status: &LimitState, expected: ConditionReason) -> Option<Obstacle> {
    match status.conditions.get(ConditionType::Ready.as_str()) {
        Some(ready) if *ready.reason == *expected.as_str() => None,
        Some(ready) => Some(Obstacle::NotReady(ready.message.to_string())),
        None => Some(Obstacle::Unacknowledged),
    }
}

fn holders<'a>(limits: impl IntoIterator<Item = &'a LimitObject>) -> Option<Obstacle> {
    let leases = limits.into_iter().flat_map(leases::entries);
    let mut names: Vec<String> = leases
        .map(|(lease, _)| named_slots::holder(lease))
        .collect();
    names.sort_unstable();
    names.dedup();
    (!names.is_empty()).then_some(Obstacle::Holders(names))
}

impl fmt::Display for Obstacle {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Resumed => formatter.write_str("it is no longer paused"),
            Self::Unacknowledged => write!(
                formatter,
                "the controller has not acknowledged the pause; if this persists, run `{}`",
                CommandLine::sluice("check")
            ),
            Self::OlderController => formatter.write_str(
                "the controller ignores spec.pausedWorkers, and may still grant on this worker; \
                 upgrade the controller",
            ),
            Self::NotReady(message) | Self::Unreadable(message) => formatter.write_str(message),
            Self::WorkerPending(segment) => write!(
                formatter,
                "the controller has not counted the holders of worker {}",
                worker::name(segment.as_str())
            ),
            Self::Holders(names) => write!(
                formatter,
                "it has {} ({})",
                format::counted(names.len(), "holder"),
                named_slots::summary(names)
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use kube::api::DynamicObject;
    use serde_json::{Value, json};

    use super::*;
    use crate::cli::fixtures;

    /// Parses an object at generation 2, with these additional fields in its status.
    fn with_status(mut object: DynamicObject, ready: &str, fields: &Value) -> LimitObject {
        object.metadata.generation = Some(2);
        let status = &mut object.data["status"];
        status["observedGeneration"] = json!(2);
        status["conditions"] = json!([{
            "type": "Ready", "status": "True", "reason": ready, "message": ready,
            "lastTransitionTime": "2026-11-21T09:00:00Z",
        }]);
        for (name, value) in fields.as_object().unwrap() {
            status[name] = value.clone();
        }
        fixtures::read(&object)
    }

    fn acknowledged(generation: i64) -> Value {
        let since = json!({"w": "2026-11-21T09:00:00Z"});
        json!({"pausedWorkers": {"observedGeneration": generation, "since": since}})
    }

    fn family(mode: &str, status: &Value) -> LimitObject {
        let spec = json!({"mode": mode, "perWorker": {}, "pausedWorkers": {"w": ""}});
        with_status(fixtures::limit("gpu", spec, &[]), "Family", status)
    }

    fn worker(mode: &str, ready: &str, holders: &[(&str, u32)], status: &Value) -> LimitObject {
        let object = fixtures::worker("gpu--w", json!({"mode": mode}), holders);
        with_status(object, ready, status)
    }

    /// Returns the states of a worker's limit, each with its obstacle.
    fn worker_states() -> [(LimitObject, Option<Obstacle>); 5] {
        let current = json!({});
        let stale = json!({"observedGeneration": 1});
        [
            (worker("Paused", "Paused", &[], &current), None),
            (
                worker("Paused", "Paused", &[("a", 1)], &current),
                Some(Obstacle::Holders(vec!["pod team/a".to_owned()])),
            ),
            (
                worker("Active", "Granting", &[], &current),
                Some(Obstacle::Unacknowledged),
            ),
            (
                worker("Paused", "Paused", &[], &stale),
                Some(Obstacle::Unacknowledged),
            ),
            (
                worker("Paused", "Recounting", &[], &current),
                Some(Obstacle::NotReady("Recounting".to_owned())),
            ),
        ]
    }

    #[test]
    fn absent_worker_is_drained_only_if_acknowledged_and_unregistered() {
        let obstacle = |mode, status| worker_obstacle(&family(mode, &status), &"w".into(), None);
        assert_eq!(obstacle("Active", acknowledged(2)), None);

        let mut registered = acknowledged(2);
        registered["workers"] = json!([{"worker": "w"}]);
        for (status, expected) in [
            (json!({"observedGeneration": 1}), Obstacle::Unacknowledged),
            (json!({}), Obstacle::OlderController),
            (acknowledged(1), Obstacle::OlderController),
            (registered, Obstacle::WorkerPending("w".into())),
        ] {
            assert_eq!(obstacle("Active", status), Some(expected));
        }
        assert_eq!(
            obstacle("Disabled", acknowledged(2)),
            Some(Obstacle::Resumed)
        );
    }

    #[test]
    fn limit_is_drained_only_if_its_own_status_is_paused_and_empty() {
        let active = family("Active", &acknowledged(2));
        let paused = family("Paused", &json!({"workers": [{"worker": "w"}]}));
        for (own, expected) in worker_states() {
            assert_eq!(worker_obstacle(&active, &"w".into(), Some(&own)), expected);
            assert_eq!(limit_obstacle(&paused, &[own]), expected);
        }
        assert_eq!(
            limit_obstacle(&paused, &[]),
            Some(Obstacle::WorkerPending("w".into()))
        );
        assert_eq!(limit_obstacle(&active, &[]), Some(Obstacle::Resumed));
    }
}
