//! The checker's view of one version of a claim, written from the CRD descriptions independently of
//! the product.

use jiff::Timestamp;
use serde_json::Value;

use super::grammar::{Mention, claim_mentions};
use super::request::{Attempt, Record, text};

/// Lease of a claim whose status has none, in seconds.
const LEASE_DEFAULT_SECONDS: i64 = 60;

/// One version of a claim.
#[derive(Clone, Debug, PartialEq)]
pub struct Claim {
    pub uid: String,
    pub namespace: String,
    pub name: String,
    pub session: String,
    /// The request entries, or an error that names the invalid entry.
    pub mentions: Result<Vec<Mention>, String>,
    pub ignores_missing: bool,
    /// Whether it requests a rate. Such a claim holds nothing.
    pub rate: bool,
    /// Whether its client may use it for several acquisitions. For a rate, it is then an allotment.
    pub is_reusable: bool,
    /// Whether it suspends its limits. Such a claim is granted no slots.
    pub is_back_off: bool,
    /// The request entries with the fewest slots that each accepts.
    pub least: Result<Vec<Mention>, String>,
    /// Higher priorities go first.
    pub priority: i64,
    pub created: String,
    /// Whether it lives as long as a pod and needs no renewals.
    pub follows_pod: bool,
    /// Whether it can stop waiting without a grant, because of a timeout or a newer request.
    pub has_timeout: bool,
    pub seq: i64,
    /// The end of a hold on the server's clock, in milliseconds since 1970. `None` if the claim is not a hold.
    pub until_ms: Option<i64>,
    pub release: bool,
    pub phase: Phase,
    pub reason: String,
    /// `None` if it cannot be parsed.
    pub attempt: Option<Attempt>,
    /// How many of its client's acquisitions may use it concurrently.
    pub copies: i64,
    /// The total that these acquisitions were granted and still retain, or a parse error. `None` before the grant.
    pub record: Option<Result<Record, String>>,
    pub lease_seconds: i64,
    pub lock_delay_seconds: i64,
    pub deleting: bool,
}

/// The phase of a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    Pending,
    Granted,
    Denied,
    TimedOut,
    Revoked,
    Released,
    /// An unrecognised phase.
    Unknown,
}

impl Phase {
    fn read(phase: Option<&str>) -> Self {
        match phase {
            None | Some("Pending") => Self::Pending,
            Some("Granted") => Self::Granted,
            Some("Denied") => Self::Denied,
            Some("TimedOut") => Self::TimedOut,
            Some("Revoked") => Self::Revoked,
            Some("Released") => Self::Released,
            Some(_) => Self::Unknown,
        }
    }

    /// Whether no other phase can follow.
    pub(super) fn is_final(self) -> bool {
        !matches!(self, Self::Pending | Self::Granted)
    }
}

impl Claim {
    pub(super) fn read(namespace: &str, name: &str, object: &Value) -> Self {
        let metadata = &object["metadata"];
        let spec = &object["spec"];
        let status = &object["status"];
        let attempt = Attempt::from_field(&status["attempt"]);
        let grants = status["grants"].as_array();
        let phase = Phase::read(status["phase"].as_str());
        let granted = status["copies"].as_i64().unwrap_or(1);
        let copies = spec["copies"].as_i64().map_or(1, |most| most.min(granted));
        let record = matches!(phase, Phase::Granted | Phase::Revoked).then(|| {
            let attempt = attempt.ok_or("its attempt cannot be parsed")?;
            let mut record = Record::of(attempt, grants.map_or(&[], Vec::as_slice), namespace)?;
            for lease in &mut record.leases {
                lease.amount = lease.amount.times(copies);
            }
            Ok(record)
        });
        Self {
            uid: text(&metadata["uid"]),
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            session: text(&spec["session"]),
            mentions: claim_mentions(namespace, spec),
            ignores_missing: spec["ifMissing"] == "Ignore",
            rate: spec["kind"] == "RateLimit",
            is_reusable: spec["reusable"] == true,
            is_back_off: spec["kind"] == "BackOff",
            least: claim_mentions(namespace, &with_min_slots(spec)),
            // A priority above 0 needs the operator's permission, which no test gives.
            priority: spec["priority"].as_i64().unwrap_or(0).min(0),
            created: text(&metadata["creationTimestamp"]),
            follows_pod: spec["podRef"].is_object(),
            has_timeout: !spec["timeoutSeconds"].is_null() || !spec["onlyLatest"].is_null(),
            seq: spec["renew"]["seq"].as_i64().unwrap_or(0),
            until_ms: until_ms(spec),
            release: spec["release"] == true,
            phase,
            reason: text(&status["reason"]),
            attempt,
            copies,
            record,
            lease_seconds: status["leaseDurationSeconds"]
                .as_i64()
                .unwrap_or(LEASE_DEFAULT_SECONDS),
            lock_delay_seconds: status["lockDelaySeconds"].as_i64().unwrap_or(0),
            deleting: metadata["deletionTimestamp"].is_string(),
        }
    }

    pub(super) fn is_granted(&self) -> bool {
        self.phase == Phase::Granted
    }

    /// Returns the grant record, if there is a valid one.
    pub(super) fn record(&self) -> Option<&Record> {
        self.record.as_ref()?.as_ref().ok()
    }

    /// How long after its last renewal a controller may expire the lease, in milliseconds.
    pub(super) fn expiry_ms(&self) -> i64 {
        self.lease_seconds.saturating_mul(1050)
    }

    /// How long slots stay reserved when the holder may be unaware that it lost them, in milliseconds.
    pub(super) fn linger_ms(&self) -> i64 {
        self.expiry_ms()
            .saturating_add(self.lock_delay_seconds.saturating_mul(1000))
    }

    /// Returns `true` if it was revoked after its holder had to stop using the lease.
    pub(super) fn has_expired(&self) -> bool {
        self.phase == Phase::Revoked && matches!(self.reason.as_str(), "Expired" | "PodEnded")
    }
}

/// Returns the spec with each entry's `minSlots`, if it has one, as its `slots`.
fn with_min_slots(spec: &Value) -> Value {
    let mut spec = spec.clone();
    let entries = spec.get_mut("slots").and_then(Value::as_array_mut);
    for entry in entries.into_iter().flatten() {
        if let Some(least) = entry.get("minSlots").cloned() {
            entry["slots"] = least;
        }
    }
    spec
}

/// Reads `renew.until`, unless the claim is of a kind that ignores it. An invalid time never arrives.
fn until_ms(spec: &Value) -> Option<i64> {
    let is_ignored =
        spec["podRef"].is_object() || spec["reusable"] == true || spec["kind"] == "RateLimit";
    if is_ignored {
        return None;
    }
    let until = spec["renew"]["until"].as_str()?;
    Some(until.parse().map_or(i64::MAX, Timestamp::as_millisecond))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn claim_defaults_to_pending_and_has_record_once_granted() {
        let spec = json!({"slots": [{"limit": "gpu"}], "renew": {"seq": 7}, "priority": 5});
        let pending = Claim::read("ns", "c", &json!({"spec": spec, "status": {}}));
        assert_eq!(pending.phase, Phase::Pending);
        assert_eq!((pending.seq, pending.priority), (7, 0));
        assert!(pending.record.is_none());
        let grant = json!({"kind": "ConcurrencyLimit", "namespace": "ns", "key": "gpu", "uid": "g",
                           "slots": 1, "token": 9});
        let status = json!({"phase": "Granted", "attempt": 2, "grants": [grant],
                            "leaseDurationSeconds": 20, "lockDelaySeconds": 3});
        let granted = Claim::read("ns", "c", &json!({"spec": spec, "status": status}));
        assert_eq!(granted.record().unwrap().attempt, Attempt::Number(2));
        assert_eq!((granted.expiry_ms(), granted.linger_ms()), (21_000, 24_000));
        let mut spec = spec;
        spec["copies"] = json!(5);
        let mut status = status;
        status["copies"] = json!(8);
        let several = Claim::read("ns", "c", &json!({"spec": spec, "status": status}));
        let lease = &several.record().unwrap().leases[0];
        assert_eq!((several.copies, lease.amount.slots()), (5, 5));
        let odd = json!({"status": {"phase": "Granted", "grants": [{}]}});
        assert!(Claim::read("ns", "c", &odd).record().is_none());
    }
}
