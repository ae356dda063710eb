//! Keys: the names of limits and locks in annotations, and their mapping to object names.
//!
//! A [`Key`] is one or more segments joined by `:`, such as `gpu:worker-1`. Its object name has the
//! same segments joined by `--`, such as `gpu--worker-1`. No segment contains `--`, so the mapping
//! is one-to-one. A [`QualifiedKey`] can have a namespace prefix, such as `licences/matlab`.
//!
//! Parsing is purely syntactic, takes linear time, is bounded and never panics.
//! `tests/data/cases/annotations.yaml` has more test cases.

use std::fmt;
use std::str::FromStr;

/// The maximum length of an object name. A key has the same limit, with each `:` counted twice.
pub const MAX_NAME_LENGTH: usize = 253;
/// The maximum length of a namespace name.
pub const MAX_NAMESPACE_LENGTH: usize = 63;
/// An RE2 regular expression for one key segment: letters and digits, separated by a single `-` or
/// `.`.
pub const SEGMENT_PATTERN: &str = "[a-z0-9]+([-.][a-z0-9]+)*";
/// Segments that cannot end a lock's key, because an annotation would parse them as modes.
pub const LOCK_MODE_SEGMENTS: [&str; 2] = ["shared", "exclusive"];

/// The maximum number of characters of untrusted input that an error quotes.
const MAX_QUOTED: usize = 64;

/// The name of a limit or lock: segments joined by `:`.
///
/// The string is canonical, and every segment matches [`SEGMENT_PATTERN`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key(String);

/// A key with an optional namespace, which defaults to that of the request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QualifiedKey {
    /// The namespace before the `/`, if any.
    pub namespace: Option<String>,
    /// The key within the namespace.
    pub key: Key,
}

/// An error from parsing a key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadKey {
    /// A segment (or the whole key) is empty.
    #[error("a segment of the key is empty: each ':' needs a letter or digit on both sides")]
    EmptySegment,
    /// The key contains an invalid character.
    #[error(
        "{character:?} is not allowed: a key may contain a-z, 0-9, '-' and '.', with ':' between segments"
    )]
    Character {
        /// The first invalid character.
        character: char,
    },
    /// A segment starts or ends with `-` or `.`, or has two of them in a row.
    #[error(
        "segment {segment} is not allowed: each '-' or '.' must be between two letters or digits{}",
        object_name_hint(.segment)
    )]
    Punctuation {
        /// The segment, quoted.
        segment: String,
    },
    /// The key's object name would exceed [`MAX_NAME_LENGTH`].
    #[error(
        "too long: a key may have at most {MAX_NAME_LENGTH} characters, with each ':' counting as two"
    )]
    TooLong,
    /// The part before `/` is not a valid namespace name.
    #[error(
        "{namespace} is not a valid namespace: expected at most {MAX_NAMESPACE_LENGTH} characters a-z, 0-9 and '-', \
         starting and ending with a letter or digit{}",
        resource_hint(.namespace)
    )]
    Namespace {
        /// The part before `/`, quoted.
        namespace: String,
    },
    /// The last segment of a lock's key would be parsed as a mode.
    #[error("a lock's last segment may not be \"shared\" or \"exclusive\": these are modes")]
    LockMode,
}

impl Key {
    /// Parses a key, and returns the first error if it is invalid.
    pub fn parse(text: &str) -> Result<Self, BadKey> {
        Self::check(text)?;
        Ok(Self(text.to_owned()))
    }

    /// Converts an object name to its key. Fails if no key maps to that name.
    pub fn from_object_name(name: &str) -> Result<Self, BadKey> {
        check_segments(name, "--")?;
        let text = name.replace("--", ":");
        check_length(&text)?;
        Ok(Self(text))
    }

    /// Normalizes a string to the closest valid key, such as `DB_writes` to `db-writes`. Returns
    /// `None` if the result is still invalid, for example because a segment has no usable
    /// characters.
    pub fn like(text: &str) -> Option<Self> {
        let segment = |text: &str| {
            let mut segment = String::with_capacity(text.len());
            for character in text.chars().flat_map(char::to_lowercase) {
                match character {
                    'a'..='z' | '0'..='9' => segment.push(character),
                    _ if segment.is_empty() || segment.ends_with(['-', '.']) => {}
                    '.' => segment.push('.'),
                    _ => segment.push('-'),
                }
            }
            segment.trim_end_matches(['-', '.']).to_owned()
        };

        let segments: Vec<String> = text.split(':').map(segment).collect();
        Self::parse(&segments.join(":")).ok()
    }

    /// Returns the name of the object that this key refers to.
    pub fn object_name(&self) -> String {
        self.0.replace(':', "--")
    }

    /// Returns the key as it is written in annotations.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the segments in order. There is always at least one.
    pub fn segments(&self) -> impl DoubleEndedIterator<Item = &str> {
        self.0.split(':')
    }

    /// Returns the key of a worker in this family. Fails if `worker` is not a valid segment or the
    /// result is too long. `worker::segment` converts any label value to a segment.
    pub fn child(&self, worker: &str) -> Result<Self, BadKey> {
        check_segment(worker)?;
        let text = format!("{self}:{worker}");
        check_length(&text)?;
        Ok(Self(text))
    }

    /// Splits the key into the family's key and the worker's name, if it has more than one segment.
    pub fn split_last(&self) -> Option<(Self, &str)> {
        let (parent, worker) = self.0.rsplit_once(':')?;
        Some((Self(parent.to_owned()), worker))
    }

    /// Checks that this key is valid for a lock.
    pub fn check_lock(&self) -> Result<(), BadKey> {
        match self.segments().next_back() {
            Some(last) if LOCK_MODE_SEGMENTS.contains(&last) => Err(BadKey::LockMode),
            _ => Ok(()),
        }
    }

    /// Validates like [`Key::parse`], without copying the input.
    fn check(text: &str) -> Result<(), BadKey> {
        check_segments(text, ":")?;
        check_length(text)
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for Key {
    type Err = BadKey;

    fn from_str(text: &str) -> Result<Self, BadKey> {
        Self::parse(text)
    }
}

impl QualifiedKey {
    /// Validates like [`QualifiedKey::parse`], without copying the input.
    #[doc(hidden)]
    pub fn check(text: &str) -> Result<(), BadKey> {
        let (_, key) = Self::split(text)?;
        Key::check(key)
    }

    /// Parses `key` or `namespace/key`, and returns the first error if it is invalid.
    pub fn parse(text: &str) -> Result<Self, BadKey> {
        let (namespace, key) = Self::split(text)?;
        Ok(Self {
            namespace: namespace.map(str::to_owned),
            key: Key::parse(key)?,
        })
    }

    /// Splits the input into a validated namespace and an unvalidated key.
    fn split(text: &str) -> Result<(Option<&str>, &str), BadKey> {
        let Some((namespace, key)) = text.split_once('/') else {
            return Ok((None, text));
        };
        check_namespace(namespace)?;
        Ok((Some(namespace), key))
    }
}

impl fmt::Display for QualifiedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.namespace {
            Some(namespace) => write!(f, "{namespace}/{}", self.key),
            None => self.key.fmt(f),
        }
    }
}

impl FromStr for QualifiedKey {
    type Err = BadKey;

    fn from_str(text: &str) -> Result<Self, BadKey> {
        Self::parse(text)
    }
}

/// Quotes untrusted input for a message, escaped and truncated to fit in a condition.
#[doc(hidden)]
pub fn quoted(text: &str) -> String {
    let mut escaped: String = text
        .chars()
        .take(MAX_QUOTED)
        .flat_map(char::escape_debug)
        .collect();
    if text.chars().nth(MAX_QUOTED).is_some() {
        escaped.push('…');
    }
    format!("\"{escaped}\"")
}

/// Returns advice if the part before `/` is a domain, as in the extended resource `nvidia.com/gpu`.
fn resource_hint(namespace: &str) -> &'static str {
    if namespace.contains('.') {
        "; to request a resource of a node, use resources.limits in the container"
    } else {
        ""
    }
}

/// Returns advice if a quoted segment is an object name, as kubectl lists it.
fn object_name_hint(segment: &str) -> String {
    match Key::from_object_name(segment.trim_matches('"')) {
        Ok(key) => format!("; \"--\" is only for object names: write {key}"),
        Err(_) => String::new(),
    }
}

fn check_segments(text: &str, separator: &str) -> Result<(), BadKey> {
    if text.len() > MAX_NAME_LENGTH {
        return Err(BadKey::TooLong);
    }
    text.split(separator).try_for_each(check_segment)
}

/// Returns `true` if `text` matches [`SEGMENT_PATTERN`] and fits in a key.
pub(crate) fn is_segment(text: &str) -> bool {
    text.len() <= MAX_NAME_LENGTH && check_segment(text).is_ok()
}

/// Returns whether `text` has the syntax of a DNS subdomain, as object names do. Ignores its length.
#[doc(hidden)]
pub fn is_subdomain(text: &str) -> bool {
    let is_valid = |character| matches!(character, 'a'..='z' | '0'..='9' | '-');
    text.split('.').all(|label| {
        !label.is_empty() && label.trim_matches('-') == label && label.chars().all(is_valid)
    })
}

/// Checks that `segment` matches [`SEGMENT_PATTERN`].
fn check_segment(segment: &str) -> Result<(), BadKey> {
    if segment.is_empty() {
        return Err(BadKey::EmptySegment);
    }

    let punctuation = || BadKey::Punctuation {
        segment: quoted(segment),
    };
    let mut after_punctuation = true;
    for character in segment.chars() {
        match character {
            'a'..='z' | '0'..='9' => after_punctuation = false,
            '-' | '.' if !after_punctuation => after_punctuation = true,
            '-' | '.' => return Err(punctuation()),
            _ => return Err(BadKey::Character { character }),
        }
    }

    if after_punctuation {
        Err(punctuation())
    } else {
        Ok(())
    }
}

/// Checks that `namespace` is a DNS label.
fn check_namespace(namespace: &str) -> Result<(), BadKey> {
    let bytes = namespace.as_bytes();
    let is_alphanumeric = |b: &u8| b.is_ascii_lowercase() || b.is_ascii_digit();
    let edges =
        bytes.first().is_some_and(is_alphanumeric) && bytes.last().is_some_and(is_alphanumeric);
    if edges
        && bytes.len() <= MAX_NAMESPACE_LENGTH
        && bytes.iter().all(|b| is_alphanumeric(b) || *b == b'-')
    {
        return Ok(());
    }
    Err(BadKey::Namespace {
        namespace: quoted(namespace),
    })
}

/// Checks that the key's object name fits in [`MAX_NAME_LENGTH`].
fn check_length(text: &str) -> Result<(), BadKey> {
    let colons = text.bytes().filter(|b| *b == b':').count();
    if text.len() + colons > MAX_NAME_LENGTH {
        Err(BadKey::TooLong)
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn segment() -> impl Strategy<Value = String> {
        proptest::string::string_regex("[a-z0-9]{1,6}([-.][a-z0-9]{1,4}){0,2}").unwrap()
    }

    fn key() -> impl Strategy<Value = Key> {
        proptest::collection::vec(segment(), 1..5).prop_map(|s| Key::parse(&s.join(":")).unwrap())
    }

    #[test]
    fn key_converts_to_and_from_its_object_name() {
        let key = Key::parse("gpu:worker-1").unwrap();
        assert_eq!(key.object_name(), "gpu--worker-1");
        assert_eq!(Key::from_object_name("gpu--worker-1").unwrap(), key);
        assert_eq!(
            key.split_last().unwrap(),
            (Key::parse("gpu").unwrap(), "worker-1")
        );
        assert_eq!(Key::parse("gpu").unwrap().child("worker-1").unwrap(), key);
    }

    #[test]
    fn invalid_object_names_are_rejected() {
        for name in [
            "a---b", "-a", "a-", "a--", "--a", "a.-b", "a..b", "A", "", "a:b",
        ] {
            assert!(Key::from_object_name(name).is_err(), "{name}");
        }
    }

    #[test]
    fn invalid_key_suggests_a_similar_valid_one() {
        let cases = [
            ("DB_writes", Some("db-writes")),
            ("gpu", Some("gpu")),
            ("tag:My  Tag!", Some("tag:my-tag")),
            ("a._b", Some("a.b")),
            ("team/db", Some("team-db")),
            ("_", None),
            ("a:", None),
            ("é", None),
        ];
        for (text, expected) in cases {
            let like = Key::like(text);
            assert_eq!(like.as_ref().map(Key::as_str), expected, "{text}");
        }
        assert_eq!(Key::like(&"a".repeat(254)), None);
    }

    #[test]
    fn invalid_worker_names_are_rejected() {
        let gpu = Key::parse("gpu").unwrap();
        for worker in ["", "A100", "a_b", "a:b", "a--b", "a/b", "-a"] {
            assert!(gpu.child(worker).is_err(), "{worker}");
        }
        assert_eq!(
            gpu.child(&"a".repeat(248)).unwrap().object_name().len(),
            MAX_NAME_LENGTH
        );
        assert_eq!(gpu.child(&"a".repeat(249)), Err(BadKey::TooLong));
    }

    #[test]
    fn length_counts_each_colon_twice() {
        let fits = format!("{}:b", "a".repeat(250));
        assert_eq!(
            Key::parse(&fits).unwrap().object_name().len(),
            MAX_NAME_LENGTH
        );
        assert_eq!(Key::parse(&format!("a{fits}")), Err(BadKey::TooLong));
    }

    #[test]
    fn errors_truncate_and_escape_the_input() {
        let error = Key::parse(&format!("a-\u{0}{}", "x".repeat(300))).unwrap_err();
        assert_eq!(error, BadKey::TooLong);
        let error = QualifiedKey::parse(&format!("\u{1b}[31m{}/a", "x".repeat(300)))
            .unwrap_err()
            .to_string();
        assert!(error.len() < 250 && !error.contains('\u{1b}'), "{error}");
    }

    proptest! {
        #[test]
        fn display_then_parse_is_identity(key in key()) {
            prop_assert_eq!(Key::parse(&key.to_string()).unwrap(), key);
        }

        #[test]
        fn object_names_and_keys_map_one_to_one(a in key(), b in key()) {
            prop_assert_eq!(Key::from_object_name(&a.object_name()).unwrap(), a.clone());
            prop_assert_eq!(a == b, a.object_name() == b.object_name());
        }

        #[test]
        fn arbitrary_strings_round_trip_or_fail_as_keys(text in any::<String>()) {
            prop_assert_eq!(QualifiedKey::check(&text), QualifiedKey::parse(&text).map(drop));
            if let Ok(key) = QualifiedKey::parse(&text) {
                prop_assert_eq!(key.to_string(), text);
            }
        }

        #[test]
        fn almost_valid_keys_round_trip_or_fail(text in "[-a-bA.:/]{0,12}") {
            prop_assert_eq!(QualifiedKey::check(&text), QualifiedKey::parse(&text).map(drop));
            if let Ok(key) = Key::parse(&text) {
                prop_assert_eq!(Key::from_object_name(&key.object_name()).unwrap(), key);
            }
        }
    }
}
