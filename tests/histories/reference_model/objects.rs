//! Converts the model's manifests and requests to the ledger's data, as the controller's shell does.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::Value;
use sluice_core::testing::server::limit;
use sluice_core::testing::{claim, lock, pod};
use sluice_core::{
    Admits, Amount, Decay, FamilySpec, JobView, LOCK_SLOTS, Labels, LimitKey, LimitSpec, Mention,
    Micros, Mode, Name, NamedSlots, NamespaceShare, Operator, Order, ParsedRequest, ReleasePolicy,
    RequestView, Requirement, Sharing, Span,
};
use sluice_reference_model::{self as manual, IfMissing, Kind, Namespace, Request};

/// The name of [`Namespace::Guest`].
pub(super) const GUEST: &str = Namespace::Guest.name();
/// The lease that claims request. It outlasts a history, unless a limit shortens it.
const LEASE: Span = Span::seconds(3_600);

pub(super) fn key(key: &str) -> LimitKey {
    match key.strip_prefix("lock/") {
        Some(name) => lock(name),
        None => limit(&key.replace(':', "--")),
    }
}

pub(super) fn mode(mode: &str) -> Mode {
    match mode {
        "Paused" => Mode::Paused,
        "Disabled" => Mode::Disabled,
        _ => Mode::Active,
    }
}

fn seconds(value: &Value) -> Option<Span> {
    value.as_u64().map(Span::seconds)
}

fn small(value: &Value) -> Option<u32> {
    value.as_u64()?.try_into().ok()
}

fn fields(object: &Value) -> impl Iterator<Item = (Name, &Value)> {
    let fields = object.as_object().into_iter().flatten();
    fields.map(|(name, value)| (name.as_str().into(), value))
}

pub(super) fn spec(json: &Value) -> LimitSpec {
    let mut spec = LimitSpec::new(json["slots"].as_u64().unwrap_or(LOCK_SLOTS));
    spec.mode = mode(json["mode"].as_str().unwrap_or_default());
    if json["order"] == "Strict" {
        spec.order = Order::Strict;
    } else if let Some(reserve_after) = seconds(&json["reserveAfterSeconds"]) {
        spec.order = Order::Backfill { reserve_after };
    }
    if json["releasePolicy"] == "Confirmed" {
        spec.release = ReleasePolicy::Confirmed;
    } else if let Some(settle) = seconds(&json["settleSeconds"]) {
        spec.release = ReleasePolicy::Presumed { settle };
    }
    if json["sharing"] == "Fair" {
        spec.sharing = Sharing::Fair;
    }

    LimitSpec {
        admits: admits(&json["allowedNamespaces"]),
        terminating_timeout: seconds(&json["terminatingTimeoutSeconds"]),
        startup_timeout: seconds(&json["startup"]["timeoutSeconds"]),
        family: family(json),
        pause_reason: json["pauseReason"]
            .as_str()
            .filter(|_| spec.mode == Mode::Paused)
            .map(Arc::from),
        decay: decay(&json["decay"]),
        namespace_max: json["maxSlotsPerNamespace"].as_u64(),
        namespace_shares: fields(&json["namespaceShares"])
            .map(|(namespace, share)| {
                let (weight, max) = (share["weight"].as_u64(), share["maxSlots"].as_u64());
                (namespace, NamespaceShare { weight, max })
            })
            .collect(),
        lease: seconds(&json["leaseDurationSeconds"]),
        lock_delay: seconds(&json["lockDelaySeconds"]).unwrap_or_default(),
        idle: seconds(&json["idleSeconds"]),
        names: names(json).map(Arc::new),
        ..spec
    }
}

fn admits(allowed: &Value) -> Admits {
    let requirement = |(label, value): (Name, &Value)| Requirement {
        label,
        operator: Operator::In(value.as_str().map(Name::from).into_iter().collect()),
    };
    let labels = fields(&allowed["selector"]["matchLabels"]);
    match allowed["from"].as_str() {
        Some("All") => Admits::All,
        Some("Selector") => Admits::Selector(labels.map(requirement).collect()),
        _ => Admits::Same,
    }
}

fn family(spec: &Value) -> Option<FamilySpec> {
    let per_worker = &spec["perWorker"];
    let paused = fields(&spec["pausedWorkers"]);
    let paused = paused.map(|(worker, reason)| Some((worker, reason.as_str()?.into())));
    let overrides = fields(&per_worker["overrides"]);
    let overrides = overrides.map(|(worker, slots)| Some((worker, small(slots)?)));
    Some(FamilySpec {
        label: per_worker["podLabel"].as_str()?.into(),
        overrides: overrides.collect::<Option<_>>()?,
        paused: paused.collect::<Option<_>>()?,
        workers_max: per_worker["maxWorkers"].as_u64()?.try_into().ok()?,
        idle: seconds(&per_worker["idleSeconds"])?,
    })
}

fn decay(decay: &Value) -> Option<Decay> {
    Some(Decay {
        slots: small(&decay["slots"])?,
        period: seconds(&decay["perSeconds"])?,
    })
}

fn names(spec: &Value) -> Option<NamedSlots> {
    let list = spec["slotNames"].as_array()?.iter();
    let list = list.filter_map(Value::as_str).map(Name::from);
    let paused = fields(&spec["pausedNames"]).map(|(name, _)| (name, "".into()));
    Some(NamedSlots::new(list).with_paused(paused))
}

pub(super) fn labels(labels: &BTreeMap<String, String>) -> Labels {
    Labels::new(labels.iter().map(|(key, value)| (&**key, &**value)))
}

/// Converts a request. `start` is the server's time at the start of the history.
pub(super) fn request(request: &Request, start: Micros) -> RequestView {
    let mut view = match request.kind {
        Kind::Pod | Kind::Job => pod(&request.name, ""),
        Kind::Claim | Kind::Hold { .. } => claim(&request.name, ""),
    };
    view.job = (request.kind == Kind::Job).then(|| JobView {
        suspended: true,
        ..JobView::default()
    });
    if let Some(claim) = &mut view.claim {
        claim.lease = Some(LEASE);
        if let Kind::Hold { until } = request.kind {
            claim.until = Some(start.after(Span::seconds(until)));
        }
    }
    if request.namespace == Namespace::Guest {
        view.namespace = GUEST.into();
    }

    view.labels = Arc::new(labels(&request.labels));
    view.parsed = Ok(ParsedRequest {
        mentions: request.entries.iter().map(mention).collect(),
        ignore_missing: request.if_missing == IfMissing::Ignore,
        deny_missing: request.if_missing == IfMissing::Deny,
        ..ParsedRequest::default()
    });
    view
}

fn mention(entry: &manual::Entry) -> Mention {
    Mention {
        limit: key(&entry.key),
        amount: match entry.amount {
            manual::Amount::Slots(slots) => Amount::Slots(slots),
            manual::Amount::Rate(slots) => Amount::Rate(slots),
            manual::Amount::Shared => Amount::Shared,
            manual::Amount::Exclusive => Amount::Exclusive,
        },
    }
}

pub(super) fn amount(amount: Amount) -> manual::Amount {
    match amount {
        Amount::Slots(slots) => manual::Amount::Slots(slots),
        Amount::Rate(slots) => manual::Amount::Rate(slots),
        Amount::Shared => manual::Amount::Shared,
        Amount::Exclusive => manual::Amount::Exclusive,
    }
}
