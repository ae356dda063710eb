//! Parses the requested limits and locks with the grammar of pod annotations.

use std::collections::BTreeMap;

use crate::api::key::{Key, LOCK_MODE_SEGMENTS, quoted};
use crate::api::names;
use crate::api::request::{self, Amount, Mention, MentionKind, Problem};
use crate::api::worker::with_segments;
use crate::cli::args::{kind, target};
use crate::cli::error::CliError;
use crate::client::OnDemandLock;
use crate::ledger::LimitKind;

/// The syntax in which a request was written. Errors and advice use the same syntax.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Subcommand {
    /// `sluice run` and `sluice acquire`.
    #[default]
    Run,
    /// `sluice lock`.
    Lock,
    /// `sluice hold`.
    Hold,
    /// `sluice rate-limit`.
    RateLimit,
}

/// Options that apply to the requested locks.
#[derive(Clone, Copy, Debug, Default, PartialEq, clap::Args)]
#[command(next_help_heading = "Request")]
pub(crate) struct LockOptions {
    /// Create a missing lock, and have it deleted an hour after its last use. Its name may be any
    /// text, such as feature/ABC_12, and never includes a namespace or a mode.
    #[arg(long)]
    pub(crate) create: bool,
    /// Acquire the locks in shared mode.
    #[arg(long)]
    pub(crate) shared: bool,
}

/// Returns the key in request syntax, with its namespace if it has one.
pub(crate) fn key(mention: &Mention) -> String {
    match &mention.namespace {
        Some(namespace) => format!("{namespace}/{}", mention.key),
        None => mention.key.to_string(),
    }
}

/// The name that the user gave to each lock that is created on demand, by the lock's key.
pub(crate) type OnDemandNames = BTreeMap<Key, String>;

/// Parses the entries for limits and for locks.
pub(super) fn parse(
    subcommand: Subcommand,
    slots: &[String],
    locks: &[String],
    options: LockOptions,
) -> Result<(Vec<Mention>, OnDemandNames), CliError> {
    let (slots_label, locks_label) = match subcommand {
        Subcommand::Run => ("--slots", "--lock"),
        Subcommand::Lock => ("NAME", "NAME"),
        Subcommand::Hold | Subcommand::RateLimit => ("KEY", "KEY"),
    };
    for (flag, is_given) in [("--create", options.create), ("--shared", options.shared)] {
        if is_given && locks.is_empty() {
            return Err(CliError::Usage(format!(
                "{flag} applies only to locks, and no lock is requested; remove it"
            )));
        }
    }

    let slots: Vec<String> = slots
        .iter()
        .map(|entry| with_segments(entry).into_owned())
        .collect();
    let mut mentions = parse_list(names::SLOTS, slots_label, &slots)?;

    let mut on_demand = OnDemandNames::new();
    if options.create {
        for name in locks {
            let key = on_demand_key(name)?;
            on_demand.insert(key.clone(), name.clone());
            mentions.push(Mention {
                namespace: None,
                key,
                amount: Amount::Exclusive,
            });
        }
    } else {
        mentions.extend(parse_list(names::LOCKS, locks_label, locks)?);
    }
    if options.shared {
        let locks = mentions
            .iter_mut()
            .filter(|mention| mention.kind() == MentionKind::Lock);
        locks.for_each(|lock| lock.amount = Amount::Shared);
    }

    if mentions.is_empty() {
        let reason = "no slots and no locks requested: use --slots or --lock";
        return Err(CliError::Usage(reason.to_owned()));
    }
    Ok((mentions, on_demand))
}

/// Parses `entries` as the value of `annotation`. Errors name `label` instead of the annotation.
fn parse_list(annotation: &str, label: &str, entries: &[String]) -> Result<Vec<Mention>, CliError> {
    if entries.is_empty() {
        return Ok(Vec::new());
    }

    // An empty value is rejected rather than ignored. It usually comes from an unset variable, and
    // the command must not run with fewer slots than intended.
    let parsed = request::parse(&[(annotation.to_owned(), entries.join(","))].into());
    let spec = parsed.map_err(|error| {
        CliError::Usage(match error.problem {
            Problem::Empty { what } => {
                format!("{label}: is empty (is a variable unset?); specify at least one {what}")
            }
            problem @ Problem::Key { .. } if annotation == names::LOCKS => {
                format!("{label}: {problem}; to use any text as the name of a lock, add --create")
            }
            problem => format!("{label}: {problem}"),
        })
    })?;
    Ok(spec.map(|spec| spec.mentions).unwrap_or_default())
}

/// Returns the key of the lock that `--create` uses for `name`, which is the same in all SDKs.
fn on_demand_key(name: &str) -> Result<Key, CliError> {
    let invalid = |cause: &dyn std::fmt::Display| {
        CliError::Usage(format!("--create: lock {}: {cause}", quoted(name)))
    };
    let key = OnDemandLock::new(name)
        .key()
        .map_err(|error| invalid(&error))?;
    Key::parse(&key).map_err(|error| invalid(&error))
}

/// Returns a warning if a name for `--create` has a kind, a mode or the form of a list, all of
/// which become part of the name.
pub(super) fn literal_name_warning(name: &str) -> Option<String> {
    let prefix = name.split_once('/').map(|(prefix, _)| prefix);
    let has_kind = prefix.and_then(kind::parse) == Some(LimitKind::Lock);
    let advice = if resembles_list(name) {
        "to request several locks, repeat --lock with `sluice run` or `sluice acquire`, and \
         list limits before lock/ with `sluice hold`"
    } else if has_kind || mode_suffix(name).is_some() {
        "omit lock/, and use --shared to select the mode"
    } else {
        return None;
    };

    Some(format!(
        "with --create, all of {} is the name of a separate lock; {advice}",
        quoted(name)
    ))
}

/// Returns whether a name has commas, unless it reads as prose: each comma is followed by a space,
/// and the entries are not all valid keys.
fn resembles_list(name: &str) -> bool {
    let is_prose = || {
        let mut later_entries = name.split(',').skip(1);
        later_entries.all(|entry| entry.starts_with(' '))
            && split_by_kind(name, false, false).is_err()
    };
    name.contains(',') && !is_prose()
}

/// Returns the position of a `:shared` or `:exclusive` suffix.
fn mode_suffix(entry: &str) -> Option<usize> {
    let (key, mode) = entry.rsplit_once(':')?;
    LOCK_MODE_SEGMENTS.contains(&mode).then_some(key.len())
}

/// Splits a positional argument into the entries for limits and those for locks. Each key may have
/// any form that [`target`] accepts. With `is_lock`, the prefix `lock/` is optional. With
/// `is_on_demand`, everything after that prefix is one name.
pub(super) fn split_by_kind(
    text: &str,
    is_lock: bool,
    is_on_demand: bool,
) -> Result<(Vec<String>, Vec<String>), CliError> {
    let mut slots = Vec::new();
    let mut locks = Vec::new();
    let mut rest = Some(text);
    while let Some(text) = rest {
        let lock = text
            .trim_start()
            .split_once('/')
            .filter(|(prefix, _)| kind::parse(prefix) == Some(LimitKind::Lock))
            .map(|(_, name)| name)
            .or(is_lock.then_some(text));
        if is_on_demand && let Some(name) = lock {
            locks.push(name.to_owned());
            break;
        }

        let split = text.split_once(',');
        let entry = split.map_or(text, |(entry, _)| entry).trim();
        rest = split.map(|(_, rest)| rest);

        let suffix = entry.find('=').or_else(|| lock.and(mode_suffix(entry)));
        let (key, suffix) = entry.split_at(suffix.unwrap_or(entry.len()));
        let target = target::parse(key.trim_end(), is_lock, "")?;
        let entry = match target.namespace.as_str() {
            "" => format!("{}{suffix}", target.text()),
            namespace => format!("{namespace}/{}{suffix}", target.text()),
        };
        match target.kind {
            LimitKind::Limit => slots.push(entry),
            LimitKind::Lock => locks.push(entry),
        }
    }
    Ok((slots, locks))
}

#[cfg(test)]
mod tests {
    use serde_json::{Map, Value, json};

    use super::*;

    /// Returns the amount of each requested key, or null if the request is rejected.
    fn amounts(slots: &[String], locks: &[String], create: bool) -> Value {
        let options = LockOptions {
            create,
            shared: false,
        };
        let Ok((mentions, _)) = parse(Subcommand::Run, slots, locks, options) else {
            return Value::Null;
        };
        let amounts = mentions.iter().map(|it| match it.amount {
            Amount::Slots(slots) | Amount::Rate(slots) => (key(it), json!(slots)),
            mode => (key(it), json!(format!("{mode:?}"))),
        });
        amounts.collect::<Map<_, _>>().into()
    }

    #[test]
    fn key_syntax_matches_sdks() {
        let table = include_str!("../../../../tests/data/cases/spellings.json");
        let table: Value = serde_json::from_str(table).unwrap();
        let cases = |name: &str| {
            let cases = table[name].as_array().unwrap().iter();
            cases.map(|it| ([it[0].as_str().unwrap().to_owned()], it[1].clone()))
        };
        for (text, expected) in cases("limits") {
            assert_eq!(amounts(&text, &[], false), expected, "{text:?}");
        }
        for (text, expected) in cases("locks") {
            assert_eq!(amounts(&[], &text, false), expected, "{text:?}");
        }
        for (text, key) in cases("onDemand") {
            let expected = key
                .as_str()
                .map_or(Value::Null, |key| json!({key: "Exclusive"}));
            assert_eq!(amounts(&[], &text, true), expected, "{text:?}");
        }
    }

    #[test]
    fn name_that_resembles_a_request_causes_a_warning() {
        for (name, advice) in [
            ("production,deploy-main", Some("repeat --lock")),
            ("production,feature/ABC_12", Some("repeat --lock")),
            ("deploy, gpu=2", Some("repeat --lock")),
            ("schema:shared", Some("use --shared")),
            ("lock/deploy", Some("omit lock/")),
            ("fix, größe", None),
            ("feature/login", None),
        ] {
            match (literal_name_warning(name), advice) {
                (Some(warning), Some(advice)) => assert!(warning.contains(advice), "{warning}"),
                (warning, _) => assert_eq!(warning.as_deref(), advice, "{name}"),
            }
        }
    }

    #[test]
    fn positional_argument_is_split_by_kind() {
        for (text, is_on_demand, slots, locks) in [
            ("gpu=2, ops/db", false, "gpu=2 ops/db", ""),
            (
                "climit/gpu--a=3,slock/b:shared",
                false,
                "gpu:a=3",
                "b:shared",
            ),
            ("lock/ops/a,gpu:shared", false, "gpu:shared", "ops/a"),
            ("gpu,lock/feature/A_1,b", true, "gpu", "feature/A_1,b"),
        ] {
            let found = split_by_kind(text, false, is_on_demand).unwrap();
            assert_eq!(
                [found.0.join(" "), found.1.join(" ")],
                [slots, locks],
                "{text}"
            );
        }
        for text in ["", "gpu,", "GPU", "lock/"] {
            assert!(split_by_kind(text, false, false).is_err(), "{text}");
        }
    }
}
