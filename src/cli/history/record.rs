//! One history line as a typed record, and its conversion from the fields of either log format.

use std::borrow::Cow;
use std::fmt;

use serde::Deserialize;
use serde::de::{Deserializer, Error, Visitor};

use super::usage::Capacity;
use crate::client::convert;
use crate::ledger::{LimitKey, LimitKind, Micros};

/// The log target of history lines.
pub(super) const TARGET: &str = "sluice::history";

/// One history line.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Record {
    pub(super) at: Micros,
    /// The leadership term and the line's number in it. A line without them proves nothing about
    /// the time around it.
    pub(super) position: Option<(String, u64)>,
    /// Whether the controller that wrote the line also logs ungranted requests.
    pub(super) logs_ungranted: bool,
    pub(super) event: Event,
}

/// The subject of a line.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Event {
    Lease(LimitKey, Box<Transition>),
    /// The limit was deleted together with its leases.
    Deleted(LimitKey),
    Ungranted(LimitKey, Box<Ungranted>),
    /// The leader was running. Includes the events of newer versions.
    Other,
}

/// A change of one lease.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Transition {
    pub(super) change: Change,
    pub(super) lease: LoggedLease,
    pub(super) capacity: Option<Capacity>,
    /// The leased slots of the limit after the change.
    pub(super) in_use: Option<u64>,
}

/// The kind of a [`Transition`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Change {
    Granted,
    Adopted,
    /// The lease is unchanged.
    Held,
    Released {
        cause: Option<String>,
    },
}

/// A lease as a line describes it. All strings are untrusted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct LoggedLease {
    /// `KIND NAMESPACE/NAME`.
    pub(super) holder: String,
    pub(super) uid: String,
    pub(super) token: u64,
    pub(super) slots: u64,
    pub(super) mode: Option<String>,
    pub(super) slot_names: Option<String>,
    pub(super) user: Option<String>,
    pub(super) description: Option<String>,
    pub(super) granted_at: Micros,
    pub(super) waited_seconds: Option<u64>,
}

/// Requests of one namespace that ended without a grant. All strings are untrusted.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Ungranted {
    pub(super) namespace: String,
    pub(super) cause: String,
    pub(super) count: u64,
    /// The longest of their waits.
    pub(super) waited_seconds: u64,
    /// `None` if the controller has omitted the requests, and logged only their count.
    pub(super) request: Option<LoggedRequest>,
}

/// The identity of an ungranted request.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct LoggedRequest {
    /// `KIND NAMESPACE/NAME`.
    pub(super) holder: String,
    pub(super) uid: String,
    pub(super) user: Option<String>,
    pub(super) description: Option<String>,
}

/// Splits the `holder` field into the kind, the namespace and the name.
pub(super) fn split_holder(holder: &str) -> (&str, &str, &str) {
    let (kind, qualified) = holder.split_once(' ').unwrap_or(("", holder));
    let (namespace, name) = qualified.split_once('/').unwrap_or(("", qualified));
    (kind, namespace, name)
}

/// The fields of a line. Deserialization rejects a repeated field and ignores unknown ones.
#[derive(Default, Deserialize)]
#[serde(default, bound(deserialize = "'de: 'a"))]
pub(super) struct Fields<'a> {
    event: Scalar<'a>,
    at: Scalar<'a>,
    kind: Scalar<'a>,
    limit: Scalar<'a>,
    holder: Scalar<'a>,
    uid: Scalar<'a>,
    user: Scalar<'a>,
    description: Scalar<'a>,
    slots: Scalar<'a>,
    mode: Scalar<'a>,
    slot_names: Scalar<'a>,
    token: Scalar<'a>,
    granted_at: Scalar<'a>,
    waited_seconds: Scalar<'a>,
    cause: Scalar<'a>,
    capacity: Scalar<'a>,
    paused: Scalar<'a>,
    in_use: Scalar<'a>,
    holder_namespace: Scalar<'a>,
    count: Scalar<'a>,
    version: Scalar<'a>,
    leader: Scalar<'a>,
    sequence: Scalar<'a>,
}

impl Fields<'_> {
    /// Returns the record, or `None` if a required field is missing or invalid. `timestamp` is the
    /// time of the log line, used if the fields have none.
    pub(super) fn record(&self, timestamp: &Scalar<'_>) -> Option<Record> {
        let event = match self.event.text()? {
            "granted" => self.transition(Change::Granted)?,
            "adopted" => self.transition(Change::Adopted)?,
            "held" => self.transition(Change::Held)?,
            "released" => self.transition(Change::Released {
                cause: self.cause.owned(),
            })?,
            "deleted" => Event::Deleted(self.limit()?),
            "ungranted" => Event::Ungranted(self.limit()?, Box::new(self.ungranted()?)),
            "omitted" => Event::Ungranted(self.limit()?, Box::new(self.omitted()?)),
            _ => Event::Other,
        };

        Some(Record {
            at: self.at.time().or_else(|| timestamp.time())?,
            position: self.leader.owned().zip(self.sequence.number()),
            logs_ungranted: self.version.number() >= Some(2),
            event,
        })
    }

    fn limit(&self) -> Option<LimitKey> {
        let kind = match self.kind.text() {
            None | Some("limit") => LimitKind::Limit,
            Some("lock") => LimitKind::Lock,
            Some(_) => return None,
        };
        let (namespace, key) = self.limit.text()?.split_once('/')?;
        let name = key.replace(':', "--");
        Some(LimitKey::new(kind, namespace.into(), name.into()))
    }

    fn transition(&self, change: Change) -> Option<Event> {
        let transition = Transition {
            change,
            lease: LoggedLease {
                holder: self.holder.owned()?,
                uid: self.uid.owned()?,
                token: self.token.number()?,
                slots: self.slots.number()?,
                mode: self.mode.owned(),
                slot_names: self.slot_names.owned(),
                user: self.user.owned(),
                description: self.description.owned(),
                granted_at: self.granted_at.time()?,
                waited_seconds: self.waited_seconds.number(),
            },
            capacity: self.capacity.number().map(|slots| Capacity {
                slots,
                paused: self.paused.number().unwrap_or(0),
            }),
            in_use: self.in_use.number(),
        };
        Some(Event::Lease(self.limit()?, Box::new(transition)))
    }

    fn ungranted(&self) -> Option<Ungranted> {
        let (_, namespace, _) = split_holder(self.holder.text()?);
        Some(Ungranted {
            namespace: namespace.to_owned(),
            cause: self.cause.owned()?,
            count: 1,
            waited_seconds: self.waited_seconds.number()?,
            request: Some(LoggedRequest {
                holder: self.holder.owned()?,
                uid: self.uid.owned()?,
                user: self.user.owned(),
                description: self.description.owned(),
            }),
        })
    }

    fn omitted(&self) -> Option<Ungranted> {
        Some(Ungranted {
            namespace: self.holder_namespace.owned()?,
            cause: self.cause.owned()?,
            count: self.count.number()?,
            waited_seconds: self.waited_seconds.number()?,
            request: None,
        })
    }
}

/// The value of a field. Log systems turn integers into strings or floats, so all three are
/// accepted as numbers.
#[derive(Default)]
pub(super) enum Scalar<'a> {
    #[default]
    Absent,
    Text(Cow<'a, str>),
    Number(u64),
}

impl Scalar<'_> {
    pub(super) fn text(&self) -> Option<&str> {
        match self {
            Self::Text(text) if !text.is_empty() => Some(text),
            _ => None,
        }
    }

    fn owned(&self) -> Option<String> {
        self.text().map(str::to_owned)
    }

    fn number(&self) -> Option<u64> {
        match self {
            Self::Number(number) => Some(*number),
            _ => self.text()?.parse().ok(),
        }
    }

    fn time(&self) -> Option<Micros> {
        convert::micros(self.text()?.parse().ok()?)
    }
}

impl<'de: 'a, 'a> Deserialize<'de> for Scalar<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ScalarVisitor)
    }
}

struct ScalarVisitor;

impl<'de> Visitor<'de> for ScalarVisitor {
    type Value = Scalar<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string or a number")
    }

    fn visit_borrowed_str<E: Error>(self, text: &'de str) -> Result<Self::Value, E> {
        Ok(Scalar::Text(text.into()))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Self::Value, E> {
        Ok(Scalar::Text(text.to_owned().into()))
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Self::Value, E> {
        Ok(Scalar::Number(number))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Self::Value, E> {
        // `Display` prints an integral float without a fraction or an exponent.
        Ok(Scalar::Text(number.to_string().into()))
    }

    fn visit_unit<E: Error>(self) -> Result<Self::Value, E> {
        Ok(Scalar::Absent)
    }
}

#[cfg(test)]
mod tests {
    use super::Scalar;

    #[test]
    fn token_written_as_a_float_is_exact() {
        let token: Scalar<'_> = serde_json::from_str("1801500000000001.0").unwrap();
        assert_eq!(token.number(), Some(1_801_500_000_000_001));
    }
}
