//! `sluice create`: creates a limit or lock. Omitted fields get the server's defaults.

mod disabled;
mod names;

use std::collections::BTreeMap;

use kube::Client;
use kube::api::{Api, DynamicObject};
use serde_json::{Map, Value, json};

use crate::api::key::{Key, quoted};
use crate::api::names::API_VERSION;
use crate::api::rate::Rate;
use crate::api::slot_names::SlotNames;
use crate::cli::acquire::acquisition::warnings;
use crate::cli::args::kind;
use crate::cli::args::names::{check_label, check_label_value};
use crate::cli::args::seconds;
use crate::cli::args::{Scope, Server, TargetArgs};
use crate::cli::command_line::CommandLine;
use crate::cli::command_line::changes::{self, set_slots};
use crate::cli::error::{CliError, failed, render_error};
use crate::cli::output::format;
use crate::cli::output::{Format, Output};
use crate::cli::query::read::{family, limits};
use crate::cli::query::report::named_slots;
use crate::ledger::{LimitKey, LimitKind};

/// Arguments of `sluice create`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  # Create a limit with three slots
  sluice create matlab --slots 3
  # Give each worker two slots, and worker-3 four
  sluice create build --slots 2 --per-worker --override worker-3=4
  # Give each holder one of the names
  sluice create staging --names amber,birch,cedar
  # Give each worker the names 0 to 3
  sluice create gpu --names 0..3 --per-worker
  # Share a limit with all namespaces, and release a slot only after a confirmed termination
  sluice create licences/matlab --slots 5 --allow-namespaces All --release-policy Confirmed
  # Create a rate limit that refills two slots per second
  sluice create api --slots 10 --decay 2/1s
  # Let at most five pods start concurrently
  sluice create warmup --slots 5 --until-ready
  # Create a lock
  sluice create lock/production --lease 30 --lock-delay 5
  # Write the manifest to a file instead
  sluice create matlab --slots 3 --dry-run > matlab.yaml")]
pub(crate) struct Arguments {
    #[command(flatten)]
    named: TargetArgs,
    /// Number of slots (per worker with --per-worker). Defaults to the number of --names.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..=1_000_000))]
    slots: Option<i32>,
    /// Slot names, such as amber,birch,cedar, or a range such as 0..3. Each granted slot has one
    /// of the names, and no two holders share one.
    #[arg(long, value_name = "NAMES")]
    names: Option<SlotNames>,
    /// Create a separate limit for each worker.
    #[arg(long)]
    per_worker: bool,
    /// Pod label that identifies the worker. Defaults to sluice.dev/worker.
    #[arg(long, value_name = "LABEL", requires = "per_worker")]
    pod_label: Option<String>,
    /// Number of slots for a specific worker. May be repeated.
    #[arg(long = "override", value_name = "WORKER=N", requires = "per_worker")]
    overrides: Vec<String>,
    /// Maximum number of active workers.
    #[arg(long, value_name = "N", requires = "per_worker")]
    max_workers: Option<i32>,
    /// Seconds without holders or waiting requests after which the lock, or a worker's limit, is
    /// deleted.
    #[arg(long, value_name = "TIME", value_parser = seconds::parse::<i32>)]
    idle_seconds: Option<i32>,
    /// Operating mode: Active grants slots, Paused stops new grants, Disabled lets every pod start.
    #[arg(long, value_parser = ["Active", "Paused", "Disabled"])]
    mode: Option<String>,
    /// Queue order: Backfill lets smaller requests overtake a blocked one, Strict does not.
    #[arg(long, value_parser = ["Strict", "Backfill"])]
    order: Option<String>,
    /// Seconds after which a blocked request can no longer be overtaken.
    #[arg(long, value_name = "TIME", value_parser = seconds::parse::<i32>)]
    reserve_after_seconds: Option<i32>,
    /// Sharing between namespaces: FirstCome grants the oldest request first, Fair prefers the
    /// namespace that holds the fewest slots.
    #[arg(long, value_parser = ["FirstCome", "Fair"])]
    sharing: Option<String>,
    /// Other namespaces allowed to use the limit or lock: Same (none), All, or labels such as
    /// team=a,tier=gold.
    #[arg(long, value_name = "WHICH")]
    allow_namespaces: Option<String>,
    /// Policy for a force-deleted pod: Presumed releases its slots after a delay, Confirmed waits for
    /// confirmation. For a lost node, see --terminating-timeout.
    #[arg(long, value_parser = ["Presumed", "Confirmed"])]
    release_policy: Option<String>,
    /// Delay before releasing the slots of a pod that is gone without confirming its termination.
    #[arg(long, value_name = "TIME", value_parser = seconds::parse::<i32>)]
    settle_seconds: Option<i32>,
    /// Time after its grace period at which a pod that is still terminating, as on a lost node, is
    /// presumed dead, such as 5m.
    #[arg(long, value_name = "TIME", value_parser = seconds::parse::<i32>)]
    terminating_timeout: Option<i32>,
    /// Release a pod's slots when it first becomes Ready. Creates a startup limit.
    #[arg(long, conflicts_with_all = ["names", "per_worker", "decay"])]
    until_ready: bool,
    /// Time after which a pod that is not Ready releases its slots, such as 5m. Defaults to 10m.
    #[arg(long, value_name = "TIME", requires = "until_ready", value_parser = seconds::parse::<i32>)]
    startup_timeout: Option<i32>,
    /// Refill rate, such as 2/s, 100/min or 5/90s. Creates a rate limit.
    #[arg(long, value_name = "N/TIME")]
    decay: Option<String>,
    /// Maximum number of slots that the pods and claims of one namespace may hold in total.
    #[arg(long, value_name = "N")]
    max_slots_per_namespace: Option<i32>,
    /// Maximum and default number of seconds that a claim stays granted without a renewal. A dead
    /// client blocks others for that long, unless it requested a shorter lease.
    #[arg(long, value_name = "TIME", value_parser = seconds::parse::<i32>)]
    lease: Option<i32>,
    /// Seconds that slots remain unavailable after a claim's lease expires.
    #[arg(long, value_name = "TIME", value_parser = seconds::parse::<i32>)]
    lock_delay: Option<i32>,
    /// Print the manifest without creating anything. The manifest includes a namespace only if you
    /// specify one.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    scope: Scope,
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), CliError> {
    // Validate the arguments before contacting the server. Without `--namespace`, the dry-run
    // manifest applies to any namespace, like that of `kubectl create --dry-run=client`.
    let target = arguments
        .named
        .target(arguments.scope.explicit_namespace().unwrap_or_default())?;
    let mut manifest = manifest(&arguments, &target).map_err(CliError::Usage)?;
    for warning in overridden_options(&arguments) {
        warnings::print(&warning);
    }

    if arguments.dry_run {
        let as_yaml = Output {
            format: match arguments.output.format {
                Format::Table => Format::Yaml,
                other => other,
            },
        };
        return as_yaml.one(&manifest, String::new);
    }

    let server = arguments.scope.open().await?;
    let target = arguments.named.target(&server.namespace)?;
    manifest["metadata"]["namespace"] = target.namespace.as_str().into();
    ensure_not_in_family(&server, &target).await?;

    let object: DynamicObject = serde_json::from_value(manifest).map_err(render_error)?;
    let api = limits::api(&server.client, &target);
    let created = post(&server.client, &api, &target, &object).await?;
    for warning in disabled::warnings(&server, &target, &created).await {
        warnings::print(&warning);
    }

    let text = || {
        let slots = created.data["spec"]["slots"]
            .as_u64()
            .map(|slots| format::counted(slots, "slot"));
        let with = match slots {
            Some(slots) if arguments.per_worker => format!(" with {slots} per worker"),
            Some(slots) => format!(" with {slots}"),
            None => String::new(),
        };
        let names = arguments
            .names
            .as_ref()
            .map(|names| format!(" (names: {})", named_slots::summary(names.names())))
            .unwrap_or_default();
        let refill = arguments
            .decay
            .as_ref()
            .map(|rate| format!(" and a refill rate of {}", rate.trim()))
            .unwrap_or_default();
        let startup = if arguments.until_ready {
            " for starting pods"
        } else {
            ""
        };
        format!("{target} created{with}{names}{refill}{startup}\n")
    };
    arguments.output.one(&created, text)
}

/// Creates a limit or lock. Outdated CRDs reject a field that they lack, instead of pruning it.
async fn post(
    client: &Client,
    api: &Api<DynamicObject>,
    target: &LimitKey,
    object: &DynamicObject,
) -> Result<DynamicObject, CliError> {
    // kube's `PostParams` has no field validation.
    let request = http::Request::post(format!("{}?fieldValidation=Strict", api.resource_url()))
        .header(http::header::CONTENT_TYPE, "application/json")
        .body(serde_json::to_vec(object).map_err(render_error)?);
    let created = async {
        client
            .request(request.map_err(kube::Error::HttpError)?)
            .await
    };
    match created.await {
        Ok(created) => Ok(created),
        Err(kube::Error::Api(status)) if status.is_already_exists() => {
            let mut message = already_exists_message(target);
            if let Some(note) = disabled::existing(api, target).await {
                message = format!("{message}. {note}");
            }
            Err(CliError::Conflict(message))
        }
        Err(source) => Err(failed(format!("failed to create {target}"), source)),
    }
}

/// Returns a warning for each option that another option overrides.
fn overridden_options(arguments: &Arguments) -> Vec<String> {
    let mut warnings = Vec::from_iter(
        arguments
            .names
            .as_ref()
            .and_then(named_slots::range_warning),
    );
    if arguments.reserve_after_seconds.is_some() && arguments.order.as_deref() == Some("Strict") {
        warnings.push("--reserve-after-seconds has no effect with --order Strict".to_owned());
    }
    let policy = arguments.release_policy.as_deref();
    if arguments.settle_seconds.is_some() && policy == Some("Confirmed") {
        warnings.push("--settle-seconds has no effect with --release-policy Confirmed".to_owned());
    }

    let mut overrides = BTreeMap::new();
    for (worker, slots) in arguments
        .overrides
        .iter()
        .filter_map(|entry| entry.split_once('='))
    {
        if let Some(earlier) = overrides
            .insert(worker, slots)
            .filter(|earlier| *earlier != slots)
        {
            warnings.push(format!(
                "--override {worker}={earlier} has no effect, because --override {worker}={slots} follows it"
            ));
        }
    }
    warnings
}

fn already_exists_message(target: &LimitKey) -> String {
    let hint = match target.kind {
        LimitKind::Limit => format!("use `{}` to change its slots", set_slots(target, "N")),
        LimitKind::Lock => format!(
            "use `{}` to inspect it",
            CommandLine::sluice("get").target(target)
        ),
    };
    format!("{target} already exists and was not changed; {hint}")
}

/// Fails if `target` belongs to a family, since a manually created limit would conflict with the
/// one that the family manages.
async fn ensure_not_in_family(server: &Server, target: &LimitKey) -> Result<(), CliError> {
    let Some(family) = family::family(server, target, None).await? else {
        return Ok(());
    };
    Err(CliError::Conflict(format!(
        "{} is a per-worker limit, and Sluice creates the limit for {} when a pod first needs \
         it; use `{}` to set its slots",
        family.target,
        family.worker,
        set_slots(target, "N")
    )))
}

/// Fails if an option does not apply to this kind of object, or a required option is missing.
fn check_options(arguments: &Arguments, target: &LimitKey) -> Result<(), String> {
    let key = target.short();
    // Only a family maps the names of workers, so no request could name such a limit.
    let written = target.label();
    Key::parse(&written).map_err(|cause| format!("invalid limit {written}: {cause}"))?;

    match target.kind {
        LimitKind::Lock if arguments.names.is_some() => {
            return Err(format!(
                "{key} is a lock: --names applies only to limits; remove it, or specify a limit"
            ));
        }
        LimitKind::Lock if arguments.until_ready => {
            return Err(format!(
                "{key} is a lock: --until-ready applies only to limits; to start pods one at a \
                 time, create a limit with --slots 1"
            ));
        }
        LimitKind::Limit
            if arguments.until_ready
                && arguments.release_policy.as_deref() == Some("Confirmed") =>
        {
            return Err(
                "--until-ready releases pods that are still running, so it cannot be \
                 combined with --release-policy Confirmed"
                    .to_owned(),
            );
        }
        LimitKind::Lock => {
            let only_limits = arguments.slots.is_some()
                || arguments.per_worker
                || arguments.decay.is_some()
                || arguments.max_slots_per_namespace.is_some()
                || arguments.sharing.is_some()
                || arguments.reserve_after_seconds.is_some();
            if only_limits {
                return Err(format!(
                    "{key} is a lock: --slots, --per-worker, --decay, --sharing, \
                     --max-slots-per-namespace and --reserve-after-seconds apply only to \
                     limits; remove them, or specify a limit"
                ));
            }
        }
        LimitKind::Limit if arguments.idle_seconds.is_some() && !arguments.per_worker => {
            return Err(format!(
                "{key} is a limit: --idle-seconds applies only to locks and to limits with --per-worker; remove it"
            ));
        }
        LimitKind::Limit if arguments.slots.is_none() && arguments.names.is_none() => {
            return Err(format!(
                "{key} needs a number of slots: `{}`. To create a lock, use `{}`",
                changes::create(target, arguments.per_worker),
                changes::create(&target.other_kind(), false)
            ));
        }
        LimitKind::Limit => {}
    }
    Ok(())
}

/// Builds the manifest of the object to create.
fn manifest(arguments: &Arguments, target: &LimitKey) -> Result<Value, String> {
    check_options(arguments, target)?;

    let slot_names = arguments.names.as_ref();
    let slots = arguments.slots.or(slot_names.map(SlotNames::count));
    let allowed = arguments.allow_namespaces.as_deref().map(allowed);
    let decay = arguments.decay.as_deref().map(decay);
    let idle = if arguments.per_worker {
        None
    } else {
        arguments.idle_seconds
    };
    let family = arguments.per_worker.then(|| family(arguments));
    let spec = json_object([
        ("slots", number(slots)),
        ("slotNames", slot_names.map(|names| names.entries().into())),
        ("mode", text(&arguments.mode)),
        ("order", text(&arguments.order)),
        (
            "reserveAfterSeconds",
            number(arguments.reserve_after_seconds),
        ),
        ("sharing", text(&arguments.sharing)),
        ("allowedNamespaces", allowed.transpose()?),
        ("releasePolicy", text(&arguments.release_policy)),
        ("settleSeconds", number(arguments.settle_seconds)),
        (
            "terminatingTimeoutSeconds",
            number(arguments.terminating_timeout),
        ),
        ("startup", arguments.until_ready.then(|| startup(arguments))),
        ("decay", decay.transpose()?),
        (
            "maxSlotsPerNamespace",
            number(arguments.max_slots_per_namespace),
        ),
        ("leaseDurationSeconds", number(arguments.lease)),
        ("lockDelaySeconds", number(arguments.lock_delay)),
        ("idleSeconds", number(idle)),
        ("perWorker", family.transpose()?),
    ]);
    if slot_names.is_some() {
        names::validate(target, &spec)?;
    }

    let metadata = json_object([
        ("name", Some(target.name.as_str().into())),
        (
            "namespace",
            Some(target.namespace.as_str().into()).filter(|namespace| namespace != ""),
        ),
    ]);
    Ok(json!({
        "apiVersion": API_VERSION,
        "kind": kind::resource(target.kind).kind,
        "metadata": metadata,
        "spec": spec,
    }))
}

/// Builds a JSON object from the fields that have a value.
fn json_object<const N: usize>(fields: [(&str, Option<Value>); N]) -> Value {
    Value::Object(
        fields
            .into_iter()
            .filter_map(|(name, value)| Some((name.to_owned(), value?)))
            .collect(),
    )
}

fn number(value: Option<i32>) -> Option<Value> {
    value.map(Value::from)
}

fn text(value: &Option<String>) -> Option<Value> {
    value.clone().map(Value::from)
}

fn startup(arguments: &Arguments) -> Value {
    json_object([
        ("until", Some("Ready".into())),
        ("timeoutSeconds", number(arguments.startup_timeout)),
    ])
}

fn family(arguments: &Arguments) -> Result<Value, String> {
    if let Some(label) = &arguments.pod_label {
        check_label(label).map_err(|reason| format!("--pod-label {label:?}: {reason}"))?;
    }

    let mut overrides = Map::new();
    for entry in &arguments.overrides {
        let (worker, slots) = entry
            .split_once('=')
            .and_then(|(worker, slots)| Some((worker, slots.parse::<u32>().ok()?)))
            .filter(|(worker, _)| !worker.is_empty())
            .ok_or_else(|| format!("--override {entry}: expected WORKER=N, such as worker-3=4"))?;
        crate::api::worker::segment(worker)
            .map_err(|why| format!("--override {entry}: invalid worker name {worker:?}; {why}"))?;
        overrides.insert(worker.to_owned(), slots.into());
    }

    // Server-side apply cannot take over an empty `perWorker` from client-side apply.
    let pod_label = arguments
        .pod_label
        .as_deref()
        .unwrap_or(crate::api::names::WORKER);
    Ok(json_object([
        ("podLabel", Some(pod_label.into())),
        (
            "overrides",
            (!overrides.is_empty()).then(|| overrides.into()),
        ),
        ("maxWorkers", number(arguments.max_workers)),
        ("idleSeconds", number(arguments.idle_seconds)),
    ]))
}

/// Parses a refill rate such as `2/1s` (two slots per second).
fn decay(text: &str) -> Result<Value, String> {
    let decay = text
        .parse::<Rate>()
        .and_then(Rate::decay)
        .map_err(|reason| format!("--decay {}: {reason}", quoted(text)))?;
    Ok(json!(decay))
}

/// Parses `Same`, `All` or a list of namespace labels.
fn allowed(text: &str) -> Result<Value, String> {
    if matches!(text, "Same" | "All") {
        return Ok(json!({"from": text}));
    }

    let invalid = |reason: &str| {
        format!(
            "--allow-namespaces {text:?}: {reason}expected Same, All, or labels such as team=a,tier=gold"
        )
    };
    let mut labels = Map::new();
    for pair in text.split(',') {
        let (name, value) = pair.split_once('=').ok_or_else(|| invalid(""))?;
        let name = name.trim();
        let value = value.trim();
        check_label(name).map_err(|reason| invalid(&format!("label {name:?}: {reason}; ")))?;
        check_label_value(value)
            .map_err(|reason| invalid(&format!("value {value:?}: {reason}; ")))?;
        if labels.insert(name.to_owned(), value.into()).is_some() {
            return Err(invalid(&format!("duplicate label {name}; ")));
        }
    }
    Ok(json!({"from": "Selector", "selector": {"matchLabels": labels}}))
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;

    #[derive(clap::Parser)]
    struct TestCli {
        #[command(flatten)]
        arguments: Arguments,
    }

    fn build_manifest(namespace: &str, line: &str) -> Result<Value, String> {
        let line = std::iter::once("create").chain(line.split(' '));
        let cli = TestCli::try_parse_from(line).map_err(|error| error.to_string())?;
        let target = cli.arguments.named.target(namespace).unwrap();
        manifest(&cli.arguments, &target)
    }

    #[test]
    fn manifest_has_only_the_given_fields() {
        assert_eq!(
            build_manifest("team", "gpu:a --slots 3").unwrap(),
            json!({
                "apiVersion": "sluice.dev/v1alpha1", "kind": "ConcurrencyLimit",
                "metadata": {"name": "gpu--a", "namespace": "team"}, "spec": {"slots": 3},
            })
        );
        let no_namespace = build_manifest("", "lock/deploy").unwrap();
        assert_eq!(no_namespace["metadata"], json!({"name": "deploy"}));
        let family = "ops/build --slots 2 --per-worker --override w=4 --max-workers 9";
        let family = build_manifest("team", family).unwrap();
        assert_eq!(family["metadata"]["namespace"], "ops");
        assert_eq!(
            family["spec"],
            json!({"slots": 2, "perWorker": {"podLabel": "sluice.dev/worker", "overrides": {"w": 4}, "maxWorkers": 9}})
        );
        let rate = "api --slots 10 --decay 100/1m --lease 30 --lock-delay 5";
        assert_eq!(
            build_manifest("team", rate).unwrap()["spec"],
            json!({"slots": 10, "decay": {"slots": 100, "perSeconds": 60},
                   "leaseDurationSeconds": 30, "lockDelaySeconds": 5})
        );
        let warmup = "warmup --slots 5 --until-ready --startup-timeout 2m";
        assert_eq!(
            build_manifest("team", warmup).unwrap()["spec"],
            json!({"slots": 5, "startup": {"until": "Ready", "timeoutSeconds": 120}})
        );
        let lock = "lock/deploy --mode Paused --allow-namespaces team=a,tier=gold";
        let lock = build_manifest("team", lock).unwrap();
        assert_eq!(lock["kind"], "Lock");
        let selector = json!({"matchLabels": {"team": "a", "tier": "gold"}});
        assert_eq!(
            lock["spec"],
            json!({"mode": "Paused", "allowedNamespaces": {"from": "Selector", "selector": selector}})
        );
    }

    #[test]
    fn rate_syntax_matches_sdks() {
        let table = include_str!("../../../tests/data/cases/spellings.json");
        let table: Value = serde_json::from_str(table).unwrap();
        for case in table["rates"].as_array().unwrap() {
            let parsed = decay(case[0].as_str().unwrap());
            let parsed = parsed.map_or(Value::Null, |it| json!([it["slots"], it["perSeconds"]]));
            assert_eq!(parsed, case[1], "{case}");
        }
    }

    #[test]
    fn slots_default_to_the_number_of_names() {
        for (line, spec) in [
            (
                "env --names a,b,c",
                json!({"slots": 3, "slotNames": ["a", "b", "c"]}),
            ),
            (
                "env --names a,b --slots 0",
                json!({"slots": 0, "slotNames": ["a", "b"]}),
            ),
            (
                "gpu --names 0..3 --per-worker",
                json!({"slots": 4, "slotNames": ["0..3"], "perWorker": {"podLabel": "sluice.dev/worker"}}),
            ),
        ] {
            assert_eq!(build_manifest("", line).unwrap()["spec"], spec);
        }
    }

    #[test]
    fn invalid_names_are_reported_with_the_entry() {
        let long_key = format!("{} --names a", "k".repeat(53));
        for (line, reason) in [
            ("env --names=", "is empty"),
            ("env --names a,,b", "slot name \"\""),
            ("env --names a,b!", "slot name \"b!\""),
            ("env --names a,b,a", "\"a\" is listed twice"),
            ("env --names 3..0", "\"3..0\" is reversed"),
            ("env --names 0..999999999", "has 1000000000 names"),
            ("env --names a,0..3", "\"0..3\" must be the only entry"),
            ("env --names a,b --slots 3", "3 slots need 3 names"),
            ("env --names a --per-worker --override big=2", "\"big\""),
            ("env --names a --decay 1/1s", "rate limit"),
            ("env --names a --mode Disabled", "cannot be disabled"),
            ("lock/env --names a", "--names applies only to limits"),
            (long_key.as_str(), "is too long"),
        ] {
            let error = build_manifest("", line).unwrap_err();
            assert!(error.contains(reason), "{line}: {error}");
        }
    }

    #[test]
    fn invalid_and_conflicting_arguments_are_explained() {
        for (line, reason) in [
            (
                "gpu",
                "gpu needs a number of slots: `sluice create gpu --slots N`.",
            ),
            ("ops/gpu", "`sluice create lock/gpu -n ops`"),
            ("lock/deploy --slots 3", "is a lock"),
            ("gpu --slots 3 --override w=4", "--per-worker"),
            (
                "gpu --slots 3 --per-worker --override w",
                "expected WORKER=N",
            ),
            (
                "gpu --slots 3 --allow-namespaces some",
                "expected Same, All",
            ),
            ("gpu --slots 3 --allow-namespaces team=a!", "value \"a!\""),
            ("gpu --slots 3 --allow-namespaces te~m=a", "label \"te~m\""),
            (
                "gpu --slots 3 --allow-namespaces team=a,team=b",
                "duplicate label team",
            ),
            (
                "gpu --slots 3 --per-worker --pod-label label!",
                "--pod-label \"label!\"",
            ),
            (
                "gpu --slots 3 --per-worker --override gpu:w=4",
                "invalid worker name",
            ),
            ("lock/deploy --until-ready", "a limit with --slots 1"),
            ("gpu --slots 3 --startup-timeout 1m", "--until-ready"),
            ("gpu --slots 3 --until-ready --decay 1/s", "--decay"),
            (
                "gpu --slots 3 --until-ready --release-policy Confirmed",
                "cannot be combined",
            ),
            ("gpu --slots -1", "-1"),
            ("gpu --slots 3 --decay 2", "--decay \"2\": "),
            ("gpu --slots 3 --decay x/1s", "--decay \"x/1s\": "),
            ("gpu --slots 2.5", "2.5"),
            ("gpu --slots 3 --lease 15.5", "15.5"),
            ("gpu --slots 3 --lock-delay 500ms", "500ms"),
            ("lock/deploy --decay 2/1s", "is a lock"),
            ("lock/deploy --sharing Fair", "is a lock"),
        ] {
            // The namespace is unknown until connected.
            let error = build_manifest("", line).unwrap_err();
            assert!(error.contains(reason), "{line}: {error}");
        }
    }
}
