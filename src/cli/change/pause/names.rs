//! `sluice pause --name` and `sluice resume --name`: edit `spec.pausedNames`.
//!
//! A worker's names are paused in its family, because the controller reverts edits to a worker's
//! limit and deletes it when idle. Each command patches only its own keys, so concurrent commands
//! do not overwrite each other.

use kube::api::DynamicObject;
use serde_json::{Map, Value, json};

use super::workers;
use crate::api::ConcurrencyLimitSpec;
use crate::api::slot_names::{SlotNames, split_paused_key};
use crate::cli::args::Server;
use crate::cli::command_line::{CommandLine, changes};
use crate::cli::error::CliError;
use crate::cli::output;
use crate::cli::query::model::leases;
use crate::cli::query::read::family::{self, Family};
use crate::cli::query::read::{limits, missing};
use crate::cli::query::report::named_slots;
use crate::controller::translate;
use crate::ledger::{LimitKey, LimitKind, LimitObject};

/// The names of a limit, and the object that stores their pauses.
struct PauseTarget {
    /// The limit that the user specified.
    key: LimitKey,
    /// That limit's object. A worker's limit may not exist.
    limit: Option<LimitObject>,
    /// The worker, if the limit belongs to a family.
    worker: Option<String>,
    /// The limit that stores the pauses: the family, or the limit itself.
    store: LimitKey,
    spec: ConcurrencyLimitSpec,
    names: SlotNames,
}

/// The changes to `spec.pausedNames`, and the output that describes them.
#[derive(Default, Debug)]
struct Change {
    /// A merge patch: a reason pauses a name, and null resumes it.
    entries: Map<String, Value>,
    lines: Vec<String>,
    notes: Vec<String>,
}

/// Pauses `names`. Without a reason, a name that is already paused keeps its own.
pub(super) async fn pause(
    server: &Server,
    key: LimitKey,
    names: &[String],
    reason: Option<&str>,
) -> Result<(), CliError> {
    let (mut target, object) = PauseTarget::read(server, key).await?;
    if let (Some(worker), None) = (&target.worker, &target.limit) {
        workers::ensure_no_similar_worker(&Family {
            target: target.store.clone(),
            object: object.clone(),
            worker: worker.as_str().into(),
        })?;
    }

    let change = target.pause(names, reason)?;
    apply(server, &target.store, &object, change).await
}

/// Resumes `names`.
pub(super) async fn resume(
    server: &Server,
    key: LimitKey,
    names: &[String],
) -> Result<(), CliError> {
    let (target, object) = PauseTarget::read(server, key).await?;
    apply(server, &target.store, &object, target.resume(names)?).await
}

async fn apply(
    server: &Server,
    store: &LimitKey,
    object: &DynamicObject,
    change: Change,
) -> Result<(), CliError> {
    if !change.entries.is_empty() {
        let patch = json!({"spec": {"pausedNames": change.entries}});
        limits::merge(server, store, object, patch).await?;
    }

    for line in &change.lines {
        output::print_line(line)?;
    }
    output::print_notes(&change.notes);
    Ok(())
}

impl PauseTarget {
    /// Reads the limit and its family. Also returns the object that stores the pauses.
    async fn read(server: &Server, key: LimitKey) -> Result<(Self, DynamicObject), CliError> {
        if key.kind == LimitKind::Lock {
            return Err(CliError::Usage(format!(
                "{key} is a lock and has no slot names; remove --name"
            )));
        }

        let own = limits::find(server, &key).await?;
        let family = family::family(server, &key, own.as_ref()).await?;
        let (store, object, worker) = match (family, &own) {
            (Some(family), _) => (
                family.target,
                family.object,
                Some(family.worker.to_string()),
            ),
            (None, Some(own)) => (key.clone(), own.clone(), None),
            (None, None) => return Err(missing::error(server, &key).await),
        };

        let spec = limits::typed_spec(&store, &object)?;
        let names = SlotNames::parse(&spec.slot_names).map_err(|_| {
            CliError::Usage(format!(
                "{store} has no slot names; remove --name, or add names with `{}`",
                changes::set_names(&store)
            ))
        })?;

        let limit = own.map(|object| translate::limit(key.kind, object));
        Ok((
            Self {
                key,
                limit,
                worker,
                store,
                spec,
                names,
            },
            object,
        ))
    }

    fn pause(&mut self, names: &[String], reason: Option<&str>) -> Result<Change, CliError> {
        let mut change = Change::default();
        for name in names {
            self.ensure_listed(name)?;
            let entry = named_slots::paused_key(self.worker.as_deref(), name);
            let previous = self.spec.paused_names.get(&entry);
            let state = if previous.is_some() {
                "already paused"
            } else {
                "paused"
            };
            let label = format!("name {name} of {}", self.key);
            let replaced = super::replaced_reason(&label, previous.map(String::as_str), reason);
            change.notes.extend(replaced);

            if previous.is_none() || reason.is_some() {
                let reason = reason.unwrap_or_default();
                change.entries.insert(entry.clone(), reason.into());
                self.spec.paused_names.insert(entry, reason.to_owned());
            }
            change.lines.push(format!(
                "{label} is {state}{}; to resume, run `{}`",
                self.describe_holders(name),
                changes::resume_name(&self.key, None, name)
            ));
        }

        self.spec.checked_names().map_err(|cause| {
            CliError::Usage(format!("cannot pause names of {}: {cause}", self.key))
        })?;
        if let (Some(worker), None) = (&self.worker, &self.limit) {
            change.notes.push(format!(
                "worker {worker} has no limit at the moment, because it is idle or misspelled; \
                 the pause applies when it is next used"
            ));
        }
        Ok(change)
    }

    fn resume(&self, names: &[String]) -> Result<Change, CliError> {
        let key = &self.key;
        let paused = &self.spec.paused_names;
        let mut change = Change::default();
        for name in names {
            if self.worker.is_some() && paused.contains_key(name) {
                return Err(CliError::Conflict(format!(
                    "name {name} is paused for all workers of {}, so nothing was changed; run `{}` first",
                    self.store,
                    changes::resume_name(&self.store, None, name)
                )));
            }

            let entry = named_slots::paused_key(self.worker.as_deref(), name);
            let workers = self.workers_pausing(name);
            // A name that was removed from the list may still have an entry.
            let state = if paused.contains_key(&entry) {
                change.entries.insert(entry, Value::Null);
                "resumed"
            } else {
                self.ensure_listed(name)?;
                if workers.is_empty() {
                    "not paused"
                } else {
                    "not paused for all workers"
                }
            };

            change
                .lines
                .push(format!("name {name} of {key} is {state}"));
            if !workers.is_empty() {
                change.notes.push(format!(
                    "name {name} is still paused for {}; to resume it there, run `{}`",
                    named_slots::summary(&workers),
                    changes::resume_name(key, Some("WORKER"), name)
                ));
            }
        }
        Ok(change)
    }

    /// Returns the workers with a separate pause of `name`, if the user specified the family.
    fn workers_pausing(&self, name: &str) -> Vec<String> {
        if self.worker.is_some() {
            return Vec::new();
        }

        self.spec
            .paused_names
            .keys()
            .map(|key| split_paused_key(key))
            .filter(|(_, paused)| *paused == name)
            .filter_map(|(worker, _)| worker.map(str::to_owned))
            .collect()
    }

    fn ensure_listed(&self, name: &str) -> Result<(), CliError> {
        let names = self.names.names();
        if names.iter().any(|listed| listed == name) {
            return Ok(());
        }
        Err(CliError::Usage(format!(
            "{} has no slot name {name:?}, so nothing was changed; its names are {}",
            self.key,
            named_slots::summary(names)
        )))
    }

    /// Describes the current holders of `name`, as a suffix for the output.
    fn describe_holders(&self, name: &str) -> String {
        if self.worker.is_none() && self.spec.per_worker.is_some() {
            return format!(
                " for all workers; current holders keep it (see `{}`)",
                CommandLine::sluice("get").target(&self.key)
            );
        }

        let holding = self
            .limit
            .iter()
            .flat_map(leases::entries)
            .map(|(lease, _)| lease)
            .filter(|lease| lease.names().iter().any(|held| held.as_str() == name));
        holding
            .map(|lease| {
                format!(
                    "; {} keeps it until it finishes",
                    named_slots::holder(lease)
                )
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::args::target;

    /// Returns the family `gpu` with the names 0 to 3, or one of its workers.
    fn gpu(worker: Option<&str>, paused: Value) -> PauseTarget {
        let key = |text: &str| target::parse(text, false, "team").unwrap();
        let spec =
            json!({"slots": 4, "slotNames": ["0..3"], "perWorker": {}, "pausedNames": paused});
        PauseTarget {
            key: worker.map_or_else(|| key("gpu"), |it| key(&format!("gpu:{it}"))),
            limit: None,
            worker: worker.map(str::to_owned),
            store: key("gpu"),
            spec: serde_json::from_value(spec).unwrap(),
            names: "0..3".parse().unwrap(),
        }
    }

    fn names(list: &str) -> Vec<String> {
        list.split(',').map(str::to_owned).collect()
    }

    #[test]
    fn repeated_pause_replaces_reason_only_if_given() {
        let target = || gpu(Some("w"), json!({"w:1": "ECC errors"}));
        let change = target().pause(&names("1,2"), None).unwrap();
        assert_eq!(Value::from(change.entries), json!({"w:2": ""}));
        assert!(
            change.lines[0].contains("is already paused"),
            "{:?}",
            change.lines
        );
        let change = target().pause(&names("1"), Some("fan")).unwrap();
        assert_eq!(Value::from(change.entries), json!({"w:1": "fan"}));
    }

    #[test]
    fn unknown_names_and_long_reasons_are_rejected() {
        let error = gpu(None, json!({})).pause(&names("1,4"), None).unwrap_err();
        assert_eq!(
            error.to_string(),
            "limit team/gpu has no slot name \"4\", so nothing was changed; its names are 0..3"
        );
        assert!(gpu(None, json!({})).resume(&names("w:1")).is_err());
        let error = gpu(None, json!({})).pause(&names("1"), Some(&"x".repeat(10_000)));
        assert!(error.unwrap_err().to_string().contains("is too long"));
    }

    #[test]
    fn resume_reports_pauses_that_remain_in_effect() {
        let paused = json!({"1": "", "w:1": "", "w:2": "", "removed": ""});
        let error = gpu(Some("w"), paused.clone())
            .resume(&names("1"))
            .unwrap_err();
        assert!(
            error
                .to_string()
                .contains("`sluice resume gpu --name 1 -n team`"),
            "{error}"
        );
        let change = gpu(None, paused).resume(&names("1,2,3,removed")).unwrap();
        assert_eq!(
            Value::from(change.entries),
            json!({"1": null, "removed": null})
        );
        let states = change
            .lines
            .iter()
            .map(|it| it.split_once(" is ").unwrap().1);
        assert_eq!(
            states.collect::<Vec<_>>(),
            [
                "resumed",
                "not paused for all workers",
                "not paused",
                "resumed"
            ]
        );
        assert_eq!(change.notes.len(), 2);
        assert!(change.notes[1].starts_with("name 2 is still paused for w;"));
    }
}
