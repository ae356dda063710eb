//! Types shared by requests and statuses: amounts, attempts, leases and grant records.
//!
//! JSON is parsed leniently, because a history may contain manual edits. Unparsable values are
//! reported, never guessed.

use std::fmt;

use serde_json::Value;

use super::limit::Decay;
use super::slot_names::read_names;
use super::version::{Kind, ObjectRef};

/// The number that stands for the attempt `timed-out`.
const LAST_ATTEMPT: u64 = 1 << 32;

/// How much of a limit or lock one holder has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Amount {
    /// This many slots of a limit.
    Slots(i64),
    /// A lock in shared mode.
    Shared,
    /// A lock in exclusive mode.
    Exclusive,
}

impl Amount {
    /// Reads `slots` or `mode` of a lease.
    fn read(lease: &Value) -> Option<Self> {
        match (&lease["slots"], lease["mode"].as_str()) {
            (slots, None) => slots.as_i64().map(Self::Slots),
            (Value::Null, Some("Shared")) => Some(Self::Shared),
            (Value::Null, Some("Exclusive")) => Some(Self::Exclusive),
            _ => None,
        }
    }

    /// Slots of a limit; a lease of a lock counts as one.
    pub(super) fn slots(self) -> i64 {
        match self {
            Self::Slots(slots) => slots,
            Self::Shared | Self::Exclusive => 1,
        }
    }

    /// Returns the total for `copies` acquisitions that each hold this amount.
    pub(super) fn times(self, copies: i64) -> Self {
        match self {
            Self::Slots(slots) => Self::Slots(slots.saturating_mul(copies)),
            Self::Shared | Self::Exclusive => self,
        }
    }

    /// Returns the share of each of `copies` acquisitions that together hold this amount.
    pub(super) fn shared_by(self, copies: i64) -> Self {
        match self {
            Self::Slots(slots) => Self::Slots(slots.checked_div(copies).unwrap_or(slots)),
            Self::Shared | Self::Exclusive => self,
        }
    }

    /// Merges two mentions of one limit or lock: slots add up, and of two modes the stronger one counts.
    pub(super) fn merged(self, other: Self) -> Self {
        match (self, other) {
            (Self::Slots(left), Self::Slots(right)) => Self::Slots(left.saturating_add(right)),
            (Self::Shared, Self::Shared) => Self::Shared,
            _ => Self::Exclusive,
        }
    }
}

impl fmt::Display for Amount {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Slots(1) => formatter.write_str("1 slot"),
            Self::Slots(slots) => write!(formatter, "{slots} slots"),
            Self::Shared => formatter.write_str("shared"),
            Self::Exclusive => formatter.write_str("exclusive"),
        }
    }
}

/// An attempt of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Attempt {
    /// 0 is the first attempt, also when there is no annotation.
    Number(u64),
    /// The request timed out. No other attempt follows.
    TimedOut,
}

impl Attempt {
    /// Reads the annotation; `None` when it is neither a number nor `timed-out`.
    pub(super) fn from_annotation(text: Option<&str>) -> Option<Self> {
        match text {
            None => Some(Self::Number(0)),
            Some("timed-out") => Some(Self::TimedOut),
            Some(number) => number.parse().ok().map(Self::Number),
        }
    }

    /// Reads the field of a lease, a record, or a claim's status.
    pub(super) fn from_field(value: &Value) -> Option<Self> {
        match value {
            Value::Null => Some(Self::Number(0)),
            Value::String(text) => Self::from_annotation(Some(text)),
            value => value.as_u64().map(|number| match number {
                LAST_ATTEMPT => Self::TimedOut,
                number => Self::Number(number),
            }),
        }
    }
}

impl fmt::Display for Attempt {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => write!(formatter, "attempt {number}"),
            Self::TimedOut => formatter.write_str("attempt timed-out"),
        }
    }
}

/// A lease or an adopted holder in a status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub uid: String,
    /// `Pod`, `Claim`, or a kind added by a later version.
    pub kind: String,
    /// Namespace of the holder, if the entry has one.
    pub namespace: Option<String>,
    pub name: String,
    pub amount: Amount,
    /// The last of its tokens.
    pub token: i64,
    /// Number of its tokens, one for each use.
    pub uses: i64,
    pub attempt: Attempt,
    /// Taken from a limit with `decay`, so it holds nothing.
    pub rate: bool,
    /// How long the entry stays after its claim is deleted, if set.
    pub linger_seconds: Option<i64>,
    /// The part of the limit's rate that only this holder may use.
    pub comes_back: Option<Decay>,
    /// The names of its slots. Empty if it has none.
    pub slot_names: Vec<String>,
}

impl Entry {
    pub(super) fn read(lease: &Value) -> Option<Self> {
        Some(Self {
            uid: lease["uid"].as_str()?.to_owned(),
            kind: lease["kind"].as_str().unwrap_or("Pod").to_owned(),
            namespace: lease["namespace"].as_str().map(ToOwned::to_owned),
            name: text(&lease["name"]),
            amount: Amount::read(lease)?,
            token: lease["token"].as_i64().unwrap_or(0),
            uses: lease["uses"].as_i64().unwrap_or(1),
            attempt: Attempt::from_field(&lease["attempt"])?,
            rate: lease["rate"] == true,
            linger_seconds: lease["lingerSeconds"].as_i64(),
            comes_back: Decay::read(&lease["comesBack"]),
            slot_names: read_names(&lease["slotNames"]),
        })
    }

    /// The first of its tokens.
    pub(super) fn first_token(&self) -> i64 {
        self.token.saturating_sub(self.uses.saturating_sub(1))
    }

    /// Returns a human-readable name for the holder.
    pub(super) fn holder(&self) -> String {
        match &self.namespace {
            Some(namespace) => format!("{namespace}/{} ({})", self.name, self.uid),
            None => format!("{} ({})", self.name, self.uid),
        }
    }
}

/// The record of a grant. It is written on a pod when its gate opens, or on a claim when it is granted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub attempt: Attempt,
    pub leases: Vec<RecordedLease>,
}

/// One lease in a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordedLease {
    /// The limit or lock that serves the key.
    pub limit: ObjectRef,
    /// UID of its incarnation.
    pub limit_uid: String,
    pub amount: Amount,
    pub token: i64,
    /// Taken from a limit with `decay`, so it holds nothing.
    pub rate: bool,
    /// The names of its slots. Empty if it has none.
    pub slot_names: Vec<String>,
}

impl Record {
    /// Parses the annotation of a pod in this namespace.
    pub(super) fn read(text: &str, namespace: &str) -> Result<Self, String> {
        let record: Value = serde_json::from_str(text).map_err(|error| error.to_string())?;
        let attempt =
            Attempt::from_field(&record["attempt"]).ok_or("its attempt cannot be parsed")?;
        let leases = record["leases"].as_array();
        Self::of(
            attempt,
            leases.ok_or("it has no list of leases")?,
            namespace,
        )
    }

    /// The record of a grant of these leases under this attempt.
    pub(super) fn of(attempt: Attempt, leases: &[Value], namespace: &str) -> Result<Self, String> {
        let leases = leases.iter();
        let leases: Option<_> = leases
            .map(|lease| RecordedLease::read(lease, namespace))
            .collect();
        let leases = leases.ok_or("one of its leases cannot be parsed")?;
        Ok(Self { attempt, leases })
    }

    /// Its lease on this limit or lock, of any incarnation.
    pub(super) fn lease_on(&self, limit: &ObjectRef) -> Option<&RecordedLease> {
        self.leases.iter().find(|lease| lease.limit == *limit)
    }
}

impl RecordedLease {
    fn read(lease: &Value, namespace: &str) -> Option<Self> {
        let kind = match lease["kind"].as_str()? {
            "ConcurrencyLimit" => Kind::Limit,
            "Lock" => Kind::Lock,
            _ => return None,
        };
        let namespace = lease["namespace"].as_str().unwrap_or(namespace);
        let name = lease["key"].as_str()?.replace(':', "--");
        Some(Self {
            limit: ObjectRef::new(kind, namespace, name),
            limit_uid: lease["uid"].as_str()?.to_owned(),
            amount: Amount::read(lease)?,
            token: lease["token"].as_i64()?,
            rate: lease["rate"] == true,
            slot_names: read_names(&lease["slotNames"]),
        })
    }
}

/// A string, or an empty one if there is none.
pub(super) fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_keys_resolve_to_objects() {
        let text = r#"{"attempt": 2, "leases": [
            {"kind": "ConcurrencyLimit", "namespace": "a", "key": "gpu:w1", "uid": "u", "slots": 2, "token": 7},
            {"kind": "Lock", "key": "db", "uid": "v", "mode": "Shared", "token": 9}]}"#;
        let record = Record::read(text, "b").unwrap();
        assert_eq!(record.attempt, Attempt::Number(2));
        let gpu = record
            .lease_on(&ObjectRef::new(Kind::Limit, "a", "gpu--w1"))
            .unwrap();
        assert_eq!((gpu.amount, gpu.token), (Amount::Slots(2), 7));
        let lock = record
            .lease_on(&ObjectRef::new(Kind::Lock, "b", "db"))
            .unwrap();
        assert_eq!(lock.amount, Amount::Shared);
    }

    #[test]
    fn invalid_record_is_rejected() {
        for text in [
            "",
            "{}",
            r#"{"attempt": "x", "leases": []}"#,
            r#"{"leases": [{"kind": "Pod"}]}"#,
        ] {
            assert!(Record::read(text, "ns").is_err(), "{text}");
        }
    }

    #[test]
    fn timed_out_is_the_last_attempt() {
        let read = Attempt::from_annotation;
        assert_eq!(read(None), read(Some("0")));
        assert!(read(Some("10")) > read(Some("9")));
        assert!(read(Some("timed-out")) > read(Some("10")));
        assert_eq!(read(Some("x")), None);
        let last = Value::from(LAST_ATTEMPT);
        assert_eq!(Attempt::from_field(&last), Some(Attempt::TimedOut));
    }
}
