//! `sluice release`: force-releases a holder whose termination is unconfirmed, or releases the
//! caller's own claim ([`claim`]).
//!
//! A forced release first records an audit event with the user and the reason, and fails if it
//! cannot. It then adds the holder's uid to an annotation, which the controller acts on. The
//! controller does not recount a holder while its uid is listed, so the uid is only removed once
//! the lease is gone and the holder has terminated. Rerunning the command completes an interrupted
//! release.

mod annotation;
mod claim;
mod record;

use std::time::Instant;

use clap::builder::NonEmptyStringValueParser;
use kube::api::DynamicObject;

use crate::api::names;
use crate::apiserver;
use crate::cli::acquire::acquisition::warnings;
use crate::cli::acquire::script::owner;
use crate::cli::args::lock_name;
use crate::cli::args::target;
use crate::cli::args::{ObjectName, Scope, Server, seconds};
use crate::cli::change::unsupported;
use crate::cli::command_line::{CommandLine, changes};
use crate::cli::error::CliError;
use crate::cli::output;
use crate::cli::output::format;
use crate::cli::poll;
use crate::cli::query::model::{leases, request};
use crate::cli::query::read::loaded::LoadedLimit;
use crate::cli::query::read::{lookup, missing, released, requests};
use crate::cli::query::report::named_slots;
use crate::controller::translate;
use crate::ledger::{Amount, End, HolderKind, Lease, LimitKey, LimitObject, Name, Uid};
use annotation::annotate;
use record::record;

/// Maximum length of the reason, in characters. The API server limits the length of an event's
/// note.
const REASON_CHARS_MAX: usize = 500;

/// Arguments of `sluice release`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  # Release your own claim or hold
  sluice release claim/nightly-import
  # Release the claim that sluice acquire printed
  sluice release --claim \"$claim\"
  # Force the release of a pod
  sluice release matlab --holder render-2whwv --force --reason 'node was scrapped'
  # Force the release of a claim
  sluice release matlab --holder claim/nightly-import --force --reason 'its host is gone'
  # Select the holder by its UID
  sluice release lock/production -n team --holder 6f1c2c9e-6a3d-4d4e-9a55-1c6f3f0a7b11 --force --reason 'ticket 4711'

With --holder, the next pod in the queue may start immediately. Sluice does not stop the old holder
if it is still running (although `sluice run` stops its command); use fencing tokens to tell the two
apart. While the old holder might still be running, its uid stays in the limit's sluice.dev/release
annotation, and it is never counted again. Delete a Job or a pod that can restart instead.")]
pub(crate) struct Arguments {
    /// Your own claim (claim/NAME), or the limit or lock that --holder holds, such as matlab,
    /// build:worker-1 or lock/production.
    #[arg(value_name = "claim/NAME|KEY", required_unless_present = "claim")]
    key: Option<String>,
    /// Treat KEY as a lock, as if it started with lock/.
    #[arg(long, requires = "key")]
    lock: bool,
    /// Name of your own claim to release. Has no effect in a script that only inherited the name
    /// from the script that holds the claim.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["key", "holder", "force", "reason"])]
    claim: Option<String>,
    /// Name or uid of the holder: NAME, pod/NAME, claim/NAME or job/NAME. Use NAMESPACE/NAME if the
    /// name occurs in several namespaces.
    #[arg(long, value_name = "POD|CLAIM|UID", requires = "reason", value_parser = NonEmptyStringValueParser::new())]
    holder: Option<String>,
    /// Release the slots even though the holder may still be running.
    #[arg(long)]
    force: bool,
    /// Reason to record in an event.
    #[arg(long, value_name = "TEXT", requires = "holder")]
    reason: Option<String>,
    /// Succeed if the claim does not exist, as after a hold has ended.
    #[arg(long, conflicts_with = "holder")]
    ignore_not_found: bool,
    /// Time to wait for the API server to respond and a controller to act, such as 90 or 5m.
    #[arg(long, value_name = "TIME", default_value_t = 60, value_parser = seconds::parse::<u64>)]
    wait_seconds: u64,
    #[command(flatten)]
    scope: Scope,
}

/// The holder to release.
#[derive(Clone, PartialEq, Eq, Debug)]
struct ReleaseTarget {
    kind: HolderKind,
    uid: Uid,
    namespace: Name,
    name: Name,
    /// Description of the lease, such as `2 slots since …`. `None` if the lease is already gone.
    holds: Option<String>,
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), CliError> {
    let claim = arguments.own_claim()?;
    let server = arguments.scope.open().await?;
    let deadline = poll::deadline(arguments.wait_seconds);

    if let Some(name) = claim {
        for (flag, is_given) in [("--force", arguments.force), ("--lock", arguments.lock)] {
            if is_given {
                warnings::print(&format!("{flag} has no effect without --holder"));
            }
        }
        if arguments.claim.is_some() && owner::is_inherited(&name) {
            let name: &str = &name;
            output::print_notes(&[format!(
                "nothing was released: this script only inherited claim {name} from the process \
                 that started it; to release it anyway, run `{}`",
                changes::release_claim(name, &server.namespace)
            )]);
            return Ok(());
        }
        return claim::release(&server, &name, arguments.ignore_not_found, deadline).await;
    }

    let key = arguments.key.as_deref().unwrap_or_default();
    let resolve =
        async || lock_name::resolve(&server.client, key, arguments.lock, &server.namespace).await;
    let target = poll::retry(deadline, resolve).await?;

    let reason = arguments.reason.as_deref().unwrap_or_default().trim();
    if reason.is_empty() || reason.chars().count() > REASON_CHARS_MAX {
        return Err(CliError::Usage(format!(
            "--reason: expected 1 to {REASON_CHARS_MAX} characters"
        )));
    }

    let input = arguments.holder.as_deref().unwrap_or_default();
    let read = async || read_holding_limit(&server, &target, input).await;
    let LoadedLimit { object, limit, .. } = poll::retry(deadline, read).await?;
    let target = limit.key.clone();
    let holder = find(&limit, &target, input)?;
    if !arguments.force {
        return Err(CliError::Usage(
            missing_force_message(&server, &target, &holder).await,
        ));
    }

    if holder.holds.is_some() {
        advise_deletion(&server, &holder).await;
        let recorded = async || record(&server, &target, &object, &holder, reason).await;
        poll::retry(deadline, recorded).await?;
        let annotated = async || annotate(&server, &target, &limit.uid, &holder.uid, true).await;
        poll::retry(deadline, annotated).await?;
        wait(&server, &target, &limit.uid, &holder, deadline).await?;
        let text = format!(
            "{target}: the slots of {holder} are free; the reason is recorded in a ReleaseRequested event"
        );
        output::print_line(&text)?;
    } else {
        output::print_line(&format!("{target}: {holder} no longer holds any slots"))?;
    }

    let cleaned = async || clean_up_annotation(&server, &target, &limit.uid, &holder).await;
    poll::retry(deadline, cleaned).await
}

impl Arguments {
    /// Returns the name of the caller's own claim, if the arguments request its release.
    fn own_claim(&self) -> Result<Option<ObjectName>, CliError> {
        let key = self.key.as_deref().unwrap_or_default();
        let namespace = self.scope.explicit_namespace().unwrap_or_default();
        match request::parse_name(key) {
            _ if self.holder.is_some() => Ok(None),
            _ if self.claim.is_some() => self.claim.as_deref().map(parse_claim_name).transpose(),
            _ if key.is_empty() || key.ends_with('/') => parse_claim_name("").map(Some),
            Some((Some(HolderKind::Claim), name)) => parse_claim_name(name).map(Some),
            _ if self.lock || key.contains('/') => {
                let target = target::parse(key, self.lock, namespace)?;
                Err(CliError::Usage(unsupported::release_hint(&target)))
            }
            _ => Err(CliError::Usage(format!(
                "{key}: to release your own claim, run `{}`; to force-release a holder, add \
                 --holder, --reason and --force",
                changes::release_claim(key, namespace)
            ))),
        }
    }
}

/// Parses a claim name, with or without the kind prefix.
fn parse_claim_name(input: &str) -> Result<ObjectName, CliError> {
    let name = request::parse_name(input).map_or(input, |(_, name)| name);
    name.parse::<ObjectName>()
        .map_err(|reason| CliError::Usage(format!("invalid claim name {input:?}: {reason}")))
}

impl std::fmt::Display for ReleaseTarget {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.name.as_str() {
            "" => write!(f, "uid {}", self.uid),
            name => {
                let word = self.kind.word();
                write!(f, "{word} {}/{name} ({})", self.namespace, self.uid)
            }
        }
    }
}

/// Reads the limit or lock that has the holder's lease. For a family, that is a worker's limit.
async fn read_holding_limit(
    server: &Server,
    key: &LimitKey,
    input: &str,
) -> Result<LoadedLimit, CliError> {
    let loaded = LoadedLimit::read(server, key).await?;
    match holding_worker(&loaded, input)? {
        Some(worker) => LoadedLimit::read(server, worker).await,
        None => Ok(loaded),
    }
}

/// Returns the worker that lists a holder, unless the limit lists it itself.
fn holding_worker<'a>(
    loaded: &'a LoadedLimit,
    input: &str,
) -> Result<Option<&'a LimitKey>, CliError> {
    let lists_holder =
        |limit: &LimitObject| !matches!(find(limit, &limit.key, input), Err(CliError::Missing(_)));
    if lists_holder(&loaded.limit) {
        return Ok(None);
    }

    let keys: Vec<&LimitKey> = loaded
        .workers
        .iter()
        .filter(|worker| lists_holder(worker))
        .map(|worker| &worker.key)
        .collect();
    if keys.len() <= 1 {
        return Ok(keys.first().copied());
    }
    let names: Vec<String> = keys.iter().map(|key| key.short()).collect();
    Err(CliError::Usage(format!(
        "{input} is a holder of several workers of {}: {}; specify one of them as the key",
        loaded.limit.key,
        named_slots::summary(&names)
    )))
}

/// Finds a holder by name or uid.
fn find(limit: &LimitObject, target: &LimitKey, input: &str) -> Result<ReleaseTarget, CliError> {
    let (kind, name) = match request::parse_name(input) {
        Some((Some(kind), name)) => (Some(kind), name),
        _ => (None, input),
    };
    let found: Vec<ReleaseTarget> = leases::entries(limit)
        .map(|(lease, _)| lease)
        .filter(|lease| {
            let uid = lease.uid.as_str();
            let lease_name = lease.name.as_str();
            let full = format!("{}/{lease_name}", lease.namespace);
            let is_kind = kind.is_none_or(|kind| kind == lease.kind);
            is_kind && [uid, lease_name, full.as_str()].contains(&name)
        })
        .map(holder)
        .collect();

    match found.as_slice() {
        [one] => Ok(one.clone()),
        [] if limit.released.iter().any(|uid| uid.as_str() == name) => Ok(ReleaseTarget {
            kind: HolderKind::Pod,
            uid: name.into(),
            namespace: "".into(),
            name: "".into(),
            holds: None,
        }),
        [] => Err(CliError::Missing(format!(
            "{input} is not a holder of {target}; pass a uid, or a name from the NAME column of \
             `{}` (the HOLDER column is only a description)",
            CommandLine::sluice("holders").target(target)
        ))),
        several => Err(CliError::Usage(format!(
            "several holders of {target} are named {input}: {}; specify one by uid",
            several
                .iter()
                .map(ToString::to_string)
                .collect::<Vec<_>>()
                .join(", ")
        ))),
    }
}

fn holder(lease: &Lease) -> ReleaseTarget {
    let what = match lease.amount {
        Amount::Slots(slots) | Amount::Rate(slots) => format::counted(slots, "slot"),
        mode => format!("the lock ({})", format::amount(mode)),
    };
    ReleaseTarget {
        kind: lease.kind,
        uid: lease.uid.clone(),
        namespace: lease.namespace.clone(),
        name: lease.name.clone(),
        holds: Some(format!("{what} since {}", format::time(lease.granted_at))),
    }
}

/// Warns if the released holder can still run, or can never start.
async fn advise_deletion(server: &Server, holder: &ReleaseTarget) {
    let keys = [(
        holder.uid.clone(),
        (holder.namespace.clone(), holder.name.clone()),
    )]
    .into();
    let found = lookup::by_uid(&server.client, holder.kind, &keys).await;

    let Some(found) = found.values().flatten().next() else {
        return;
    };
    let kind = holder.kind.word();
    if !found.view.is_gate_open() && holder.kind != HolderKind::Claim {
        let cost = match holder.kind {
            HolderKind::Pod => ". A Job counts a deleted pod towards its backoffLimit",
            HolderKind::Job | HolderKind::Claim => "",
        };
        warnings::print(&format!(
            "{holder} has not started, and cannot start after its release; delete the {kind}{cost}"
        ));
    } else if released::can_run(&found.view) {
        let cause = match holder.kind {
            HolderKind::Job => "it can start further pods",
            _ => "its containers keep running, or restart if a lost node returns",
        };
        warnings::print(&format!(
            "{holder} can overlap with the next holder, because {cause}; to stop its work, \
             delete the {kind}"
        ));
    }
}

async fn missing_force_message(
    server: &Server,
    target: &LimitKey,
    holder: &ReleaseTarget,
) -> String {
    let key = (holder.namespace.clone(), holder.name.clone());
    let keys = [(holder.uid.clone(), key)].into();
    let holders = lookup::by_uid(&server.client, holder.kind, &keys).await;
    let phase = match holders.get(&holder.uid) {
        Some(Some(request)) => request.phase.as_str(),
        Some(None) => "Gone",
        None => "unknown",
    };

    let holds = holder.holds.as_deref().unwrap_or("no slots");
    format!(
        "nothing was released: {holder} holds {holds} of {target}, and its phase is {phase}. \
         After a release, the next holder may start while this one is still running. To release \
         it anyway, add --force"
    )
}

fn ensure_same_limit(target: &LimitKey, uid: &Uid, object: &DynamicObject) -> Result<(), CliError> {
    if object.metadata.uid.as_deref() == Some(uid.as_str()) {
        return Ok(());
    }
    Err(CliError::Unfinished(format!(
        "{target} was deleted and recreated during the release; check `{}` before you continue",
        CommandLine::sluice("holders").target(target)
    )))
}

/// Waits until the lease is gone.
async fn wait(
    server: &Server,
    target: &LimitKey,
    limit_uid: &Uid,
    holder: &ReleaseTarget,
    deadline: Instant,
) -> Result<(), CliError> {
    let free = poll::poll_until(deadline, async || {
        let object = poll::retry(deadline, async || missing::get(server, target).await).await?;
        ensure_same_limit(target, limit_uid, &object)?;
        let limit = translate::limit(target.kind, object);
        let holds = leases::entries(&limit).any(|(lease, _)| lease.uid == holder.uid);
        Ok::<_, CliError>((!holds).then_some(()))
    });

    free.await?.ok_or_else(|| {
        CliError::Unfinished(format!(
            "{target}: {holder} still has its slots, because no controller has processed the \
             {} annotation yet. To cancel the release, remove its uid from that annotation",
            names::RELEASE
        ))
    })
}

/// Removes the uid from the annotation, unless the holder could then be recounted.
async fn clean_up_annotation(
    server: &Server,
    target: &LimitKey,
    limit_uid: &Uid,
    holder: &ReleaseTarget,
) -> Result<(), CliError> {
    let reason = match holder.name.as_str() {
        "" => None,
        name => {
            let api = requests::api(&server.client, holder.kind, Some(holder.namespace.as_str()));
            match apiserver::get_opt(&api, name).await {
                Err(_) => Some("could not be read"),
                Ok(found) => found
                    .is_some_and(|request| may_be_recounted(holder.kind, &request, &holder.uid))
                    .then_some("has not terminated"),
            }
        }
    };

    let Some(reason) = reason else {
        return annotate(server, target, limit_uid, &holder.uid, false).await;
    };
    output::print_line(&format!(
        "the {word} {reason}. Its uid stays in the {} annotation, so that the {word} is not \
         counted again. Once the {word} has terminated, repeat this command with \
         --holder {} to remove the uid",
        names::RELEASE,
        holder.uid,
        word = holder.kind.word()
    ))
}

/// Returns `true` if a controller could recount `object`: it has this uid, and its termination is
/// unconfirmed by the controller's rules. An unparsable object is assumed to be recountable.
fn may_be_recounted(kind: HolderKind, object: &DynamicObject, uid: &Uid) -> bool {
    lookup::read(kind, object).map_or(true, |request| {
        request.view.uid == *uid && request.view.end() != End::Confirmed
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cli::fixtures;

    #[test]
    fn holder_is_named_by_pod_or_uid() {
        let target = target::parse("gpu", false, "team").unwrap();
        let object = fixtures::limit("gpu", json!({"slots": 9}), &[("a", 1), ("b", 2)]);
        let limit = fixtures::read(&object);
        for input in ["b", "pod/b", "team/b", "uid-b"] {
            let found = find(&limit, &target, input).unwrap();
            assert_eq!(found.to_string(), "pod team/b (uid-b)");
            assert!(found.holds.unwrap().starts_with("2 slots since 2026-"));
        }
        let error = find(&limit, &target, "c").unwrap_err().to_string();
        assert!(error.contains("sluice holders gpu -n team"), "{error}");
    }

    #[test]
    fn holder_of_a_family_is_found_in_its_worker() {
        let workers = [
            fixtures::worker("gpu--one", json!({"slots": 2}), &[("a", 1), ("both", 1)]),
            fixtures::worker("gpu--two", json!({"slots": 2}), &[("both", 1)]),
        ];
        let family = fixtures::limit("gpu", json!({"slots": 2, "perWorker": {}}), &[]);
        let family = LoadedLimit::for_test(family, &workers);

        let worker = holding_worker(&family, "a").unwrap();
        assert_eq!(worker.unwrap().short(), "gpu:one");
        assert_eq!(holding_worker(&family, "other").unwrap(), None);
        let error = holding_worker(&family, "both").unwrap_err().to_string();
        assert!(error.contains("gpu:one, gpu:two; specify one"), "{error}");
    }

    #[test]
    fn kind_disambiguates_claim_and_pod_names() {
        let target = target::parse("gpu", false, "team").unwrap();
        let mut object = fixtures::limit("gpu", json!({"slots": 9}), &[("a", 1), ("a", 2)]);
        object.data["status"]["leases"][1]["kind"] = "Claim".into();
        object.data["status"]["leases"][1]["uid"] = "uid-claim".into();
        let limit = fixtures::read(&object);
        let found = find(&limit, &target, "claim/a").unwrap();
        assert_eq!(found.to_string(), "claim team/a (uid-claim)");
        let found = find(&limit, &target, "pod/a").unwrap();
        assert_eq!(found.to_string(), "pod team/a (uid-a)");
        let error = find(&limit, &target, "a").unwrap_err().to_string();
        assert!(error.contains("several holders"), "{error}");
    }

    /// A holder can be recounted until the controller has confirmed its termination.
    #[test]
    fn holder_is_recountable_until_termination_is_confirmed() {
        let uid: Uid = "uid-a".into();
        let pod = |status: serde_json::Value, node: Option<&str>| {
            let mut pod = fixtures::waiting("a", 1, json!({"sluice.dev/slots": "gpu"}));
            pod.data["spec"]["schedulingGates"] = json!([]);
            if let Some(node) = node {
                pod.data["spec"]["nodeName"] = node.into();
            }
            pod.data["status"] = status;
            pod
        };
        let terminated = json!({"terminated": {"exitCode": 0}});
        let proven = json!({"phase": "Succeeded", "containerStatuses": [{"name": "c", "state": terminated}]});
        let unproven = json!({"phase": "Failed"});
        let is = |object: &DynamicObject| may_be_recounted(HolderKind::Pod, object, &uid);
        assert!(is(&pod(json!({"phase": "Running"}), Some("n"))));
        assert!(is(&pod(unproven.clone(), Some("n"))));
        assert!(!is(&pod(proven, Some("n"))));
        // The pod was never scheduled, so none of its containers ran.
        assert!(!is(&pod(unproven, None)));
        let mut deleting = pod(json!({"phase": "Pending"}), None);
        deleting.metadata.deletion_timestamp =
            Some(serde_json::from_value(json!("2026-11-21T10:05:00Z")).unwrap());
        assert!(!is(&deleting));
        let other: Uid = "uid-b".into();
        assert!(!may_be_recounted(
            HolderKind::Pod,
            &pod(json!({"phase": "Running"}), None),
            &other
        ));

        let claim = |status| fixtures::claim("a", 1, json!({"slots": [{"limit": "gpu"}]}), status);
        let is = |status| may_be_recounted(HolderKind::Claim, &claim(status), &uid);
        assert!(is(json!({"phase": "Granted"})));
        assert!(is(
            json!({"phase": "Revoked", "reason": "ReleasedByOperator"})
        ));
        assert!(!is(json!({"phase": "Released"})));
    }
}
