//! The annotations that the controller writes on a pod: the attempt and the grant record.
//!
//! Once the gate is open, [`Granted`] replaces the request. A tenant might have forged it, so it is
//! treated as untrusted input: the parser is bounded, never panics, and checks that each amount
//! matches its kind. The guard policies control who can write it, and the ledger checks it against
//! the leases.

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::key::{Key, QualifiedKey};
use crate::names::TIMED_OUT;
use crate::request::{Amount, MAX_ENTRIES, MAX_WEIGHT, Mention, MentionKind};
use crate::slot_names;
use crate::status::{LockMode, MAX_TOKEN, MAX_UID_LENGTH};
use crate::via::Via;

/// The maximum size of [`super::names::GRANTED`] in bytes. The largest request fits, even with
/// maximum-length names.
pub const MAX_GRANTED_BYTES: usize = 128 * 1024;
/// The maximum number of leases of one pod: every entry of the slots and locks annotations.
pub const MAX_GRANTED_LEASES: usize = 2 * MAX_ENTRIES;

/// The value of [`super::names::ATTEMPT`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum AttemptText {
    /// The number of times the request was aborted. 0 if the annotation is absent.
    Number(u32),
    /// The request timed out. This is final.
    TimedOut,
}

/// The value of [`super::names::GRANTED`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Granted {
    /// The attempt for which the gate was opened.
    pub attempt: u32,
    /// The pod's leases, with entries for the same limit merged. Empty if every entry was ignored
    /// or disabled.
    pub leases: Vec<GrantedLease>,
    /// The number of pods that a whole Job ran in parallel when it was granted: the smaller of its
    /// `parallelism` and `completions`. Admission denies raising it further.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parallel_pods: Option<u32>,
}

/// A granted limit or lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct GrantedLease {
    /// Kind of the object.
    pub kind: GrantedKind,
    /// Namespace of the object.
    pub namespace: String,
    /// Key of the object.
    pub key: String,
    /// UID of the object.
    pub uid: String,
    /// Number of slots. Set only for a limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slots: Option<u32>,
    /// Names of the slots, as recorded. Set only for a limit with `slotNames`. Use
    /// [`GrantedLease::valid_names`] if the record is untrusted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub slot_names: Vec<String>,
    /// Lock mode. Set only for a lock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<LockMode>,
    /// Fencing token.
    pub token: i64,
    /// How the request reached the limit. Set only if the key could be a worker's.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "Via::deserialize_if_known"
    )]
    pub via: Option<Via>,
}

/// The Kubernetes `kind` of a granted object.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
pub enum GrantedKind {
    /// A limit.
    ConcurrencyLimit,
    /// A lock.
    Lock,
}

/// An error from parsing a controller-owned annotation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadRecord {
    /// The attempt is neither a number nor `timed-out`.
    #[error("annotation sluice.dev/attempt is neither a whole number nor \"{TIMED_OUT}\"")]
    Attempt,
    /// The record exceeds [`MAX_GRANTED_BYTES`].
    #[error(
        "annotation sluice.dev/granted has {length} bytes; at most {MAX_GRANTED_BYTES} bytes are allowed"
    )]
    TooLong {
        /// The length in bytes.
        length: usize,
    },
    /// The record is not JSON of the expected shape.
    #[error("annotation sluice.dev/granted is malformed: {0}")]
    Form(String),
    /// A lease has an invalid field.
    #[error("lease {position} in annotation sluice.dev/granted has an invalid {field}")]
    Lease {
        /// The 1-based position of the lease.
        position: usize,
        /// The name of the invalid field.
        field: &'static str,
    },
}

impl FromStr for AttemptText {
    type Err = BadRecord;

    fn from_str(text: &str) -> Result<Self, BadRecord> {
        if text == TIMED_OUT {
            return Ok(Self::TimedOut);
        }

        // Only the canonical form is valid, because the patch that opens the gate tests for that
        // exact string.
        let number: u32 = text.parse().map_err(|_| BadRecord::Attempt)?;
        if number.to_string() == text {
            Ok(Self::Number(number))
        } else {
            Err(BadRecord::Attempt)
        }
    }
}

impl fmt::Display for AttemptText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => number.fmt(f),
            Self::TimedOut => f.write_str(TIMED_OUT),
        }
    }
}

impl Granted {
    /// Parses and validates the annotation.
    pub fn parse(text: &str) -> Result<Self, BadRecord> {
        if text.len() > MAX_GRANTED_BYTES {
            return Err(BadRecord::TooLong { length: text.len() });
        }

        let granted: Self =
            serde_json::from_str(text).map_err(|error| BadRecord::Form(error.to_string()))?;
        if granted.leases.len() > MAX_GRANTED_LEASES {
            return Err(BadRecord::Form(format!(
                "more than {MAX_GRANTED_LEASES} leases"
            )));
        }

        for (index, lease) in granted.leases.iter().enumerate() {
            lease.mention().map_err(|field| BadRecord::Lease {
                position: index + 1,
                field,
            })?;
        }
        Ok(granted)
    }

    /// Serializes the record as the annotation's value.
    pub fn render(&self) -> Result<String, serde_json::Error> {
        serde_json::to_string(self)
    }

    /// Returns the value of [`super::names::TOKENS`] or [`super::names::LOCK_TOKENS`] for a pod in
    /// `pod_namespace`, or `None` if the pod has no token of this kind.
    pub fn tokens(&self, kind: GrantedKind, pod_namespace: &str) -> Option<String> {
        // Token 0 means that the limit was disabled and did not count the pod, so there is no
        // fencing token.
        let of_kind = self
            .leases
            .iter()
            .filter(|lease| lease.kind == kind && lease.token > 0);
        let entries: Vec<String> = of_kind
            .map(|lease| match lease.namespace.as_str() {
                own if own == pod_namespace => format!("{}={}", lease.key, lease.token),
                other => format!("{other}/{}={}", lease.key, lease.token),
            })
            .collect();
        (!entries.is_empty()).then(|| entries.join(","))
    }

    /// Returns the annotations with the pod's slot names, as keys and values.
    pub fn slot_name_annotations(&self) -> impl Iterator<Item = (String, String)> {
        let grants = self
            .leases
            .iter()
            .map(|lease| (&*lease.namespace, &*lease.key, lease.slot_names.as_slice()));
        let groups = slot_names::group_names(grants, slot_names::annotation_key);
        groups
            .into_iter()
            .map(|(key, names)| (key, names.join(",")))
    }
}

impl GrantedLease {
    /// Returns the slot names, or none unless the lease has one valid, distinct name for each slot.
    ///
    /// A lease with invalid names still counts, as an unnamed holder. Copying its names to a status
    /// could make the API server reject every write to the limit.
    pub fn valid_names(&self) -> &[String] {
        match self.slots {
            Some(slots) if slot_names::is_valid_grant(&self.slot_names, slots) => &self.slot_names,
            _ => &[],
        }
    }

    /// Converts the lease to the equivalent request entry. The error is the name of the invalid
    /// field.
    pub fn mention(&self) -> Result<Mention, &'static str> {
        let qualified = QualifiedKey::parse(&format!("{}/{}", self.namespace, self.key));
        let QualifiedKey { namespace, .. } = qualified.map_err(|_| "namespace or key")?;
        let key = Key::parse(&self.key).map_err(|_| "key")?;
        if self.uid.is_empty() || self.uid.len() > MAX_UID_LENGTH {
            return Err("uid");
        }
        if !(0..=MAX_TOKEN).contains(&self.token) {
            return Err("token");
        }

        let max_slots = MAX_WEIGHT.saturating_mul(u32::try_from(MAX_ENTRIES).unwrap_or(u32::MAX));
        let amount = match (self.kind, self.slots, self.mode) {
            (GrantedKind::ConcurrencyLimit, Some(slots), None)
                if (1..=max_slots).contains(&slots) =>
            {
                Amount::Slots(slots)
            }
            (GrantedKind::Lock, None, Some(LockMode::Shared)) => Amount::Shared,
            (GrantedKind::Lock, None, Some(LockMode::Exclusive)) => Amount::Exclusive,
            (GrantedKind::ConcurrencyLimit, ..) => return Err("slots"),
            (GrantedKind::Lock, ..) => return Err("mode"),
        };

        Ok(Mention {
            namespace,
            key,
            amount,
        })
    }
}

impl From<MentionKind> for GrantedKind {
    fn from(kind: MentionKind) -> Self {
        match kind {
            MentionKind::Limit => Self::ConcurrencyLimit,
            MentionKind::Lock => Self::Lock,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn granted() -> Granted {
        let limit = |namespace: &str, key: &str, token| GrantedLease {
            kind: GrantedKind::ConcurrencyLimit,
            namespace: namespace.to_owned(),
            key: key.to_owned(),
            uid: "u1".to_owned(),
            slots: Some(2),
            slot_names: Vec::new(),
            mode: None,
            token,
            via: None,
        };
        let lock = GrantedLease {
            kind: GrantedKind::Lock,
            slots: None,
            mode: Some(LockMode::Shared),
            ..limit("a", "s", 7)
        };
        Granted {
            attempt: 3,
            leases: vec![
                limit("a", "gpu:worker-1", 41),
                limit("licences", "matlab", 42),
                lock,
            ],
            parallel_pods: None,
        }
    }

    #[test]
    fn granted_annotation_round_trips() {
        let text = granted().render().unwrap();
        assert!(text.starts_with(
            r#"{"attempt":3,"leases":[{"kind":"ConcurrencyLimit","namespace":"a","key":"gpu:worker-1","uid":"u1","slots":2,"token":41}"#
        ));
        assert_eq!(Granted::parse(&text), Ok(granted()));
    }

    #[test]
    fn tokens_qualify_limits_of_other_namespaces() {
        let granted = granted();
        let limits = granted.tokens(GrantedKind::ConcurrencyLimit, "a");
        assert_eq!(
            limits.as_deref(),
            Some("gpu:worker-1=41,licences/matlab=42")
        );
        assert_eq!(
            granted.tokens(GrantedKind::Lock, "a").as_deref(),
            Some("s=7")
        );
        assert_eq!(
            Granted {
                leases: vec![],
                ..granted
            }
            .tokens(GrantedKind::Lock, "a"),
            None
        );
    }

    fn named(namespace: &str, key: &str, names: &[&str]) -> GrantedLease {
        GrantedLease {
            namespace: namespace.to_owned(),
            key: key.to_owned(),
            slot_names: names.iter().map(ToString::to_string).collect(),
            ..granted().leases.remove(0)
        }
    }

    #[test]
    fn names_sharing_a_first_segment_are_concatenated() {
        let leases = vec![
            named("a", "gpu:worker-2", &["0", "1"]),
            named("b", "gpu:worker-1", &["6", "7"]),
            named("a", "gpu:worker-1", &["3", "2"]),
            named("a", "gpu.big", &["x", "y"]),
            named("a", "db", &[]),
        ];
        let record = Granted {
            leases,
            ..granted()
        };
        let annotations: Vec<_> = record.slot_name_annotations().collect();
        let expected = [
            ("sluice.dev/slot-names.gpu", "3,2,6,7,0,1"),
            ("sluice.dev/slot-names.gpu.big", "x,y"),
        ];
        assert_eq!(
            annotations,
            expected.map(|(key, names)| (key.to_owned(), names.to_owned()))
        );
    }

    #[test]
    fn lease_with_invalid_names_is_valid_but_unnamed() {
        assert_eq!(named("a", "gpu", &["x", "y"]).valid_names(), ["x", "y"]);
        let long = "x".repeat(slot_names::MAX_SLOT_NAME_LENGTH + 1);
        for names in [
            &["x"][..],
            &["x", "y", "z"],
            &["x", "x"],
            &["x", "a b"],
            &["x", "0..1"],
            &["x", &long],
        ] {
            let lease = named("a", "gpu", names);
            assert!(
                lease.mention().is_ok() && lease.valid_names().is_empty(),
                "{names:?}"
            );
        }
        for (slots, is_valid) in [(256, true), (257, false)] {
            let lease = GrantedLease {
                slots: Some(slots),
                slot_names: (0..slots).map(|number| number.to_string()).collect(),
                ..named("a", "gpu", &[])
            };
            assert_eq!(!lease.valid_names().is_empty(), is_valid, "{slots}");
        }
    }

    /// The chart reserves half of the API server's 256 KiB for the controller's annotations.
    #[test]
    fn largest_grant_fits_the_reserved_annotation_space() {
        let total = largest_grant_bytes(63);
        assert!(total <= 128 * 1024, "{total} bytes");
        // The exception in docs/internals/design.md.
        let total = largest_grant_bytes(crate::worker::MAX_MAPPED_LENGTH);
        assert!(total <= 138 * 1024, "{total} bytes");
    }

    fn largest_grant_bytes(worker_length: usize) -> usize {
        // Each request annotation has 64 keys of 63 characters, and a label adds a limit's worker.
        let (namespace, worker) = ("n".repeat(63), "w".repeat(worker_length));
        let lease = |key: String| GrantedLease {
            uid: "u".repeat(MAX_UID_LENGTH),
            slots: Some(MAX_WEIGHT),
            token: MAX_TOKEN,
            via: Some(Via::Label(u32::MAX)),
            ..named(&namespace, &key, &[])
        };
        let mut leases = Vec::new();
        for index in 0..MAX_ENTRIES {
            let names = 0..slot_names::MAX_GRANTED_NAMES / MAX_ENTRIES;
            leases.push(GrantedLease {
                slot_names: names.map(|name| format!("{name:063}")).collect(),
                ..lease(format!("{index:052}:{index:010}:{worker}"))
            });
            leases.push(lease(format!("{index:063}:{worker}")));
            leases.push(GrantedLease {
                kind: GrantedKind::Lock,
                slots: None,
                mode: Some(LockMode::Exclusive),
                via: None,
                ..lease(format!("{index:063}"))
            });
        }
        let record = Granted {
            attempt: u32::MAX,
            parallel_pods: None,
            leases,
        };
        let tokens = [GrantedKind::ConcurrencyLimit, GrantedKind::Lock];
        let tokens = tokens.map(|kind| record.tokens(kind, &namespace).unwrap().len());
        let names = record.slot_name_annotations();
        let names: usize = names.map(|(key, value)| key.len() + value.len()).sum();
        let other_keys_and_attempt = 200;
        record.render().unwrap().len() + tokens[0] + tokens[1] + names + other_keys_and_attempt
    }

    #[test]
    fn invalid_leases_are_rejected() {
        let assert_rejected = |field: &'static str, change: &dyn Fn(&mut GrantedLease)| {
            let mut granted = granted();
            change(&mut granted.leases[1]);
            let parsed = Granted::parse(&granted.render().unwrap());
            assert_eq!(parsed, Err(BadRecord::Lease { position: 2, field }));
        };
        assert_rejected("slots", &|lease| lease.slots = Some(0));
        assert_rejected("slots", &|lease| lease.slots = None);
        assert_rejected("slots", &|lease| lease.mode = Some(LockMode::Shared));
        assert_rejected("mode", &|lease| lease.kind = GrantedKind::Lock);
        assert_rejected("token", &|lease| lease.token = -1);
        assert_rejected("token", &|lease| lease.token = MAX_TOKEN + 1);
        assert_rejected("uid", &|lease| lease.uid = String::new());
        assert_rejected("namespace or key", &|lease| lease.key = "A".to_owned());
        assert_rejected("namespace or key", &|lease| {
            lease.namespace = "a/b".to_owned()
        });
    }

    #[test]
    fn only_canonical_attempts_parse() {
        assert_eq!("0".parse(), Ok(AttemptText::Number(0)));
        assert_eq!("timed-out".parse(), Ok(AttemptText::TimedOut));
        for text in ["", "00", "01", "+1", "-1", " 1", "4294967296", "Timed-Out"] {
            assert_eq!(
                text.parse::<AttemptText>(),
                Err(BadRecord::Attempt),
                "{text}"
            );
        }
    }

    #[test]
    fn overlong_or_deeply_nested_annotation_is_rejected() {
        let error = Granted::parse(&" ".repeat(MAX_GRANTED_BYTES + 1)).unwrap_err();
        assert_eq!(
            error,
            BadRecord::TooLong {
                length: MAX_GRANTED_BYTES + 1
            }
        );
        let deep = "[".repeat(MAX_GRANTED_BYTES);
        assert!(matches!(Granted::parse(&deep), Err(BadRecord::Form(_))));
    }

    proptest! {
        #[test]
        fn parsing_a_grant_record_never_panics(text in any::<String>(), number in any::<u32>()) {
            let _ = Granted::parse(&text);
            let _ = text.parse::<AttemptText>();
            prop_assert_eq!(number.to_string().parse(), Ok(AttemptText::Number(number)));
        }
    }
}
