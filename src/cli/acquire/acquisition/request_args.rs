//! Request arguments shared by `sluice run`, `lock`, `acquire`, `hold` and `rate-limit`.
//!
//! Keys use the same syntax as pod annotations, and are validated before anything is sent.

use std::time::Duration;

use super::keys::{self, LockOptions, OnDemandNames, Subcommand, key};
use super::outage::OutageOptions;
use crate::api::claim::{MAX_HOLDER_LENGTH, MIN_LEASE_DURATION_SECONDS};
use crate::api::duration::{parse_duration, parse_timeout};
use crate::api::request::{Amount, Mention, MentionKind};
use crate::api::{ClaimIfMissing, request};
use crate::cli::args::{ObjectName, Scope, target};
use crate::cli::error::CliError;
use crate::cli::output::table::printable;
use crate::client::OnDemandLock;
use crate::ledger::{LimitKey, LimitKind};

/// The requested limits and locks, and the options for acquiring them.
#[derive(Debug, Default, clap::Args)]
#[command(next_help_heading = "Request")]
pub(crate) struct RequestArgs {
    /// Slots to acquire, such as db=2,printer or licences/matlab.
    #[arg(long, value_name = "KEY[=N],…")]
    slots: Vec<String>,
    /// Locks to acquire, such as deploy-db, or schema:shared for a shared lock.
    #[arg(long, value_name = "KEY[:shared],…")]
    lock: Vec<String>,
    #[command(flatten)]
    terms: AcquireOptions,
    #[arg(skip)]
    subcommand: Subcommand,
}

/// Options that control an acquisition.
#[derive(Debug, Default, clap::Args)]
#[command(next_help_heading = "Request")]
pub(crate) struct AcquireOptions {
    /// Maximum time to wait, such as 90s or 1h30m. Use 0 to try once. If omitted, wait
    /// indefinitely.
    #[arg(long, value_name = "TIME")]
    pub(crate) timeout: Option<String>,
    /// Time that the slots stay held after this process is killed or disconnected, from 15s up to
    /// the limit's lease duration. Defaults to that duration, or 60s if the limit has none.
    #[arg(long, value_name = "TIME")]
    pub(crate) lease: Option<String>,
    /// Worker whose slots to use, for limits with perWorker. Defaults to SLUICE_WORKER, WORKER_ID or
    /// the pod's mounted label sluice.dev/worker.
    #[arg(long, value_name = "NAME")]
    pub(crate) worker: Option<String>,
    /// Queue priority; higher values go first. Values above 0 must be allowed by an administrator.
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    pub(crate) priority: Option<i32>,
    /// Description of the holder, displayed by `sluice holders`. Defaults to the host and program
    /// name.
    #[arg(long, value_name = "TEXT")]
    pub(crate) holder: Option<String>,
    /// Action to take if a limit or lock does not exist.
    #[arg(long, value_enum, value_name = "WHAT", default_value_t)]
    pub(crate) if_missing: IfMissing,
    /// Name of a group in which only the newest request waits. An older command that is still
    /// waiting exits with code 121.
    #[arg(long, value_name = "NAME")]
    pub(crate) only_latest: Option<String>,
    #[command(flatten)]
    pub(crate) locks: LockOptions,
}

/// Output and connection options shared by the commands that acquire slots.
#[derive(Debug, clap::Args)]
pub(crate) struct CommonOptions {
    /// Do not print progress, or an error if the slots are not granted in time; check the exit code
    /// instead.
    #[arg(short, long, help_heading = "Options")]
    pub(crate) quiet: bool,
    #[command(flatten)]
    pub(crate) scope: Scope,
}

/// The action to take if a limit or lock does not exist.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum IfMissing {
    /// Fail.
    #[default]
    Deny,
    /// Wait until it exists.
    Wait,
    /// Continue without it.
    Ignore,
}

impl From<IfMissing> for ClaimIfMissing {
    fn from(value: IfMissing) -> Self {
        match value {
            IfMissing::Deny => Self::Deny,
            IfMissing::Wait => Self::Wait,
            IfMissing::Ignore => Self::Ignore,
        }
    }
}

/// A request built from validated arguments.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct ValidatedRequest {
    pub(crate) subcommand: Subcommand,
    pub(crate) mentions: Vec<Mention>,
    pub(crate) on_demand: OnDemandNames,
    /// The claim name that the user chose.
    pub(crate) id: Option<ObjectName>,
    pub(crate) timeout: Option<Duration>,
    /// The time that logging in and connecting have taken. It counts towards the timeout.
    pub(crate) spent: Duration,
    pub(crate) lease: Option<Duration>,
    pub(crate) worker: Option<String>,
    /// The worker that the environment names, once the request is resolved without `--worker`.
    pub(crate) worker_from_environment: Option<String>,
    pub(crate) priority: Option<i32>,
    pub(crate) holder: String,
    pub(crate) if_missing: ClaimIfMissing,
    pub(crate) only_latest: Option<String>,
    pub(crate) outage: OutageOptions,
    /// Warnings about options that could not be applied as given.
    pub(crate) warnings: Vec<String>,
}

impl RequestArgs {
    /// Creates a request for locks only.
    pub(crate) fn locks(lock: String, terms: AcquireOptions) -> Self {
        Self {
            slots: Vec::new(),
            lock: vec![lock],
            terms,
            subcommand: Subcommand::Lock,
        }
    }

    /// Creates a request from a positional argument such as `gpu=2,lock/deploy`. With `is_lock`,
    /// every key is a lock.
    pub(crate) fn positional(
        subcommand: Subcommand,
        text: &str,
        is_lock: bool,
        terms: AcquireOptions,
    ) -> Result<Self, CliError> {
        let (slots, lock) = keys::split_by_kind(text, is_lock, terms.locks.create)?;
        Ok(Self {
            slots,
            lock,
            terms,
            subcommand,
        })
    }

    /// Validates the arguments. `default_holder` is used if `--holder` is not set.
    pub(crate) fn validate(self, default_holder: &str) -> Result<ValidatedRequest, CliError> {
        let terms = self.terms;
        if terms.locks.create && terms.if_missing != IfMissing::Deny {
            let reason = "--create conflicts with --if-missing; omit one of them";
            return Err(CliError::Usage(reason.to_owned()));
        }
        let (mentions, on_demand) =
            keys::parse(self.subcommand, &self.slots, &self.lock, terms.locks)?;

        let lease = terms
            .lease
            .as_deref()
            .map(|text| parse_time_flag("--lease", text))
            .transpose()?;
        let shortest = Duration::from_secs(u64::from(MIN_LEASE_DURATION_SECONDS.unsigned_abs()));
        if lease.is_some_and(|lease| lease < shortest || lease.subsec_nanos() != 0) {
            return Err(CliError::Usage(format!(
                "--lease: expected whole seconds, at least {} s",
                shortest.as_secs()
            )));
        }

        let only_latest = terms.only_latest.as_deref().map(|name| {
            let parsed = request::parse_only_latest(name);
            parsed.map_err(|reason| {
                let slug = slugify(name);
                let hint = match request::parse_only_latest(&slug) {
                    Ok(slug) => format!("; try --only-latest {slug}"),
                    Err(_) => String::new(),
                };
                CliError::Usage(format!("--only-latest: {reason}{hint}"))
            })
        });

        let mut warnings = Vec::new();
        if let Some(holder) = &terms.holder
            && holder.chars().count() > MAX_HOLDER_LENGTH
        {
            warnings.push(format!(
                "--holder is truncated to {MAX_HOLDER_LENGTH} characters"
            ));
        }
        warnings.extend(
            on_demand
                .values()
                .filter_map(|name| keys::literal_name_warning(name)),
        );

        let holder = terms.holder.unwrap_or_else(|| default_holder.to_owned());
        Ok(ValidatedRequest {
            subcommand: self.subcommand,
            mentions,
            on_demand,
            id: None,
            spent: Duration::ZERO,
            timeout: timeout(terms.timeout.as_deref())?,
            lease,
            worker: terms.worker,
            worker_from_environment: None,
            priority: terms.priority,
            holder: holder.chars().take(MAX_HOLDER_LENGTH).collect(),
            if_missing: terms.if_missing.into(),
            only_latest: only_latest.transpose()?,
            outage: OutageOptions::default(),
            warnings,
        })
    }
}

/// Converts `text` to a slug, such as `refs-heads-fix-1` for a branch name.
fn slugify(text: &str) -> String {
    let lower = text.to_lowercase();
    let words: Vec<&str> = lower
        .split(|character: char| !character.is_ascii_alphanumeric())
        .filter(|word| !word.is_empty())
        .collect();
    words.join("-")
}

/// Parses the value of `--timeout`, which may be 0.
fn timeout(value: Option<&str>) -> Result<Option<Duration>, CliError> {
    let parse = |text| {
        parse_timeout(text).map_err(|reason| CliError::Usage(format!("--timeout {text}: {reason}")))
    };
    value.map(parse).transpose()
}

fn parse_time_flag(flag: &str, text: &str) -> Result<Duration, CliError> {
    parse_duration(text).map_err(|reason| CliError::Usage(format!("{flag} {text}: {reason}")))
}

/// Returns the default holder description, `host: program`. Arguments are omitted because they may
/// contain secrets, and anyone who can read claims can read the description.
pub(crate) fn default_holder(program: &str) -> String {
    let host = nix::unistd::gethostname()
        .ok()
        .and_then(|name| name.into_string().ok())
        .unwrap_or_else(|| "unknown-host".to_owned());
    format!("{host}: {program}")
}

impl ValidatedRequest {
    /// Returns what is left of the timeout.
    pub(crate) fn remaining(&self) -> Option<Duration> {
        Some(self.timeout?.saturating_sub(self.spent))
    }

    /// Returns the lock that `--create` creates for `mention`, if any.
    pub(crate) fn on_demand_lock(&self, mention: &Mention) -> Option<OnDemandLock> {
        let lock = OnDemandLock::new(self.on_demand.get(&mention.key)?.as_str());
        match mention.amount {
            Amount::Exclusive => Some(lock),
            Amount::Shared => Some(lock.shared()),
            Amount::Slots(_) | Amount::Rate(_) => None,
        }
    }
}

impl std::fmt::Display for ValidatedRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let texts = self.mentions.iter().map(|mention| {
            let key = match self.on_demand.get(&mention.key) {
                Some(name) => printable(name),
                None => crate::api::worker::label(&key(mention)).into_owned(),
            };
            match mention.amount {
                Amount::Slots(1) | Amount::Rate(1) => key,
                Amount::Slots(slots) | Amount::Rate(slots) => format!("{key}={slots}"),
                Amount::Exclusive => format!("lock/{key}"),
                Amount::Shared => format!("lock/{key}:shared"),
            }
        });
        f.write_str(&texts.collect::<Vec<_>>().join(", "))
    }
}

/// Returns the limit or lock that `mention` refers to. `namespace` is the default namespace.
pub(crate) fn limit_key(mention: &Mention, namespace: &str) -> LimitKey {
    let kind = match mention.kind() {
        MentionKind::Limit => LimitKind::Limit,
        MentionKind::Lock => LimitKind::Lock,
    };
    let namespace = mention.namespace.as_deref().unwrap_or(namespace);
    target::of(kind, namespace, &mention.key)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request_args(slots: &[&str], lock: &[&str]) -> RequestArgs {
        let owned = |texts: &[&str]| texts.iter().map(|it| (*it).to_owned()).collect();
        RequestArgs {
            slots: owned(slots),
            lock: owned(lock),
            ..RequestArgs::default()
        }
    }

    #[test]
    fn request_arguments_use_annotation_syntax() {
        let request = request_args(
            &["gpu=2,db", "licences/matlab"],
            &["deploy", "schema:shared"],
        );
        let request = request.validate("host: make").unwrap();
        assert_eq!(
            request.to_string(),
            "gpu=2, db, licences/matlab, lock/deploy, lock/schema:shared"
        );
        assert_eq!(request.holder, "host: make");
        assert_eq!(request.if_missing, ClaimIfMissing::Deny);
    }

    /// `--slots "$SLOTS"` with an unset variable must not run the command without slots.
    #[test]
    fn empty_request_arguments_are_rejected() {
        for (slots, lock, reason) in [
            (&[][..], &[][..], "no slots and no locks requested"),
            (&[""], &[], "--slots: is empty"),
            (&["gpu"], &[""], "--lock: is empty"),
            (&["gpu", ""], &[], "entry 2 is empty"),
        ] {
            let error = request_args(slots, lock)
                .validate("x")
                .unwrap_err()
                .to_string();
            assert!(error.contains(reason), "{slots:?} {lock:?}: {error}");
            assert!(!error.contains("annotation"), "{error}");
        }
    }

    #[test]
    fn timeout_syntax_matches_sdks() {
        let table = include_str!("../../../../tests/data/cases/spellings.json");
        let table: serde_json::Value = serde_json::from_str(table).unwrap();
        for case in table["durations"].as_array().unwrap() {
            let millis = timeout(case[0].as_str())
                .ok()
                .flatten()
                .map(|it| it.as_millis());
            assert_eq!(millis, case[1].as_u64().map(u128::from), "{case}");
        }
    }

    #[test]
    fn error_names_the_invalid_flag() {
        let error_for = |slots: &str| {
            request_args(&[slots], &[])
                .validate("x")
                .unwrap_err()
                .to_string()
        };
        let error = error_for("GPU");
        assert!(
            error.contains("--slots") && error.contains("\"GPU\""),
            "{error}"
        );
        let error = error_for("gpu=0");
        assert!(error.contains("--slots"), "{error}");
        let mut arguments = request_args(&["gpu"], &[]);
        arguments.terms.only_latest = Some("refs/heads/Fix_1".to_owned());
        let error = arguments.validate("x").unwrap_err().to_string();
        assert!(
            error.ends_with("try --only-latest refs-heads-fix-1"),
            "{error}"
        );
        let with = |timeout: &str, lease: &str| {
            let mut arguments = request_args(&["gpu"], &[]);
            arguments.terms.timeout = Some(timeout.to_owned());
            arguments.terms.lease = Some(lease.to_owned());
            arguments.validate("x")
        };
        assert_eq!(with("0", "15s").unwrap().timeout, Some(Duration::ZERO));
        assert_eq!(
            with("1m30s", "1m").unwrap().timeout,
            Some(Duration::from_secs(90))
        );
        for (timeout, millis) in [("0ms", 0), ("1500ms", 1_500)] {
            let expected = Some(Duration::from_millis(millis));
            assert_eq!(with(timeout, "15s").unwrap().timeout, expected);
        }
        for (timeout, lease, reason) in [
            ("0.5s", "15s", "--timeout 0.5s"),
            ("soon", "15s", "--timeout soon"),
            ("1s", "14s", "at least 15 s"),
            ("1s", "15s500ms", "whole seconds"),
        ] {
            let error = with(timeout, lease).unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
        }
    }
}
