//! The key of a limit or lock, and its user-facing notation.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::{Deref, Range};
use std::sync::Arc;

use super::ids::Name;

/// Distinguishes limits from locks. Both follow the same rules, except for the amount that a lease
/// takes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum LimitKind {
    /// A `ConcurrencyLimit`, which has a number of slots.
    Limit,
    /// A `Lock`, which has one exclusive holder or many shared holders.
    Lock,
}

impl LimitKind {
    /// Returns the lowercase name used in messages.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Limit => "limit",
            Self::Lock => "lock",
        }
    }
}

/// The key of a limit or lock: its kind, namespace and name. A key outlives deletion and
/// re-creation of the object.
///
/// Reference-counted, because keys are cloned and compared more often than any other value.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct LimitKey(Arc<LimitKeyParts>);

/// The fields of a [`LimitKey`].
#[derive(PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LimitKeyParts {
    /// Whether the object is a limit or a lock.
    pub kind: LimitKind,
    /// The namespace of the object.
    pub namespace: Name,
    /// The name of the object: the key's segments joined by `--`.
    pub name: Name,
    alias: Alias,
}

/// The user's own spelling of a key that contains a hash: the name of a lock on demand, or a family
/// with the name of its worker. It determines the key, so comparisons ignore it.
#[derive(Eq)]
struct Alias(Option<Name>);

impl PartialEq for Alias {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Ord for Alias {
    fn cmp(&self, _: &Self) -> Ordering {
        Ordering::Equal
    }
}

impl PartialOrd for Alias {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Hash for Alias {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl Deref for LimitKey {
    type Target = LimitKeyParts;

    fn deref(&self) -> &LimitKeyParts {
        &self.0
    }
}

impl Ord for LimitKey {
    /// Short-circuits on pointer equality, as `Arc` does for `==`.
    fn cmp(&self, other: &Self) -> Ordering {
        if Arc::ptr_eq(&self.0, &other.0) {
            return Ordering::Equal;
        }
        self.0.cmp(&other.0)
    }
}

impl PartialOrd for LimitKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// The number of characters of a lock's name that a message displays.
const LOCK_NAME_DISPLAYED_MAX: usize = 64;

/// The separator between a key's segments in an object name.
pub const SEGMENT_SEPARATOR: &str = "--";

impl LimitKey {
    /// Creates a key.
    pub fn new(kind: LimitKind, namespace: Name, name: Name) -> Self {
        Self(Arc::new(LimitKeyParts {
            kind,
            namespace,
            name,
            alias: Alias(None),
        }))
    }

    /// Returns the same key, which messages display as `alias`.
    pub fn with_alias(&self, alias: &str) -> Self {
        Self(Arc::new(LimitKeyParts {
            kind: self.kind,
            namespace: self.namespace.clone(),
            name: self.name.clone(),
            alias: Alias(Some(alias.into())),
        }))
    }

    /// Returns the user's own spelling, unescaped, if it is known and differs from the key.
    pub fn alias(&self) -> Option<&str> {
        self.alias.0.as_ref().map(Name::as_str)
    }

    /// Returns the [alias](Self::alias), or else the [text](Self::text).
    pub fn label(&self) -> String {
        self.alias().map_or_else(|| self.text(), str::to_owned)
    }

    /// Returns the key of this family's limit for `worker`.
    pub fn child(&self, worker: &Name) -> Self {
        let name = format!("{}{SEGMENT_SEPARATOR}{worker}", self.name);
        Self::new(self.kind, self.namespace.clone(), name.into())
    }

    /// Returns a range that contains the keys of all workers of this family.
    pub(crate) fn worker_range(&self) -> Range<Self> {
        // `~` sorts after all characters of a key.
        self.child(&"".into())..self.child(&"~".into())
    }

    /// Returns the last segment of a key in the [`worker_range`](Self::worker_range) of `family`,
    /// unless the key has further segments.
    pub(crate) fn worker_in(&self, family: &Self) -> Option<&str> {
        let worker = self
            .name
            .as_str()
            .strip_prefix(family.name.as_str())?
            .strip_prefix(SEGMENT_SEPARATOR)?;
        (!worker.contains(SEGMENT_SEPARATOR)).then_some(worker)
    }

    /// Returns the position of the last separator in the name.
    fn last_separator(&self) -> Option<usize> {
        // Most names contain no separator, and a byte scan detects that faster than a substring
        // search.
        let separator = SEGMENT_SEPARATOR.as_bytes();
        self.name
            .as_str()
            .as_bytes()
            .windows(separator.len())
            .rposition(|pair| pair == separator)
    }

    /// Returns `true` if this is a limit whose name has several segments.
    pub(crate) fn may_be_worker(&self) -> bool {
        self.kind == LimitKind::Limit && self.last_separator().is_some()
    }

    /// Returns the family and the worker, if this key has the form of a worker limit's key.
    pub fn parent(&self) -> Option<(Self, Name)> {
        let name = self.name.as_str();
        let at = self.last_separator()?;
        let parent = name.get(..at)?;
        let worker = name.get(at.saturating_add(SEGMENT_SEPARATOR.len())..)?;
        let key = Self::new(self.kind, self.namespace.clone(), parent.into());
        Some((key, worker.into()))
    }

    /// Returns a hint if a key such as `gpu:2` or `2` was probably meant as a slot count.
    pub fn meant_as_slots(&self) -> Option<String> {
        let is_number = |text: &Name| text.as_str().bytes().all(|byte| byte.is_ascii_digit());
        if self.kind == LimitKind::Lock {
            return None;
        }

        if is_number(&self.name) {
            let slots = &self.name;
            return Some(format!(
                "a slot count requires a limit name: write NAME={slots}"
            ));
        }

        let (family, slots) = self.parent().filter(|(_, slots)| is_number(slots))?;
        let name = family.text();
        Some(format!("for {slots} slots of {name} write {name}={slots}"))
    }

    /// Returns the hint for a request in `namespace` that adds a suffix such as `:read` to this lock.
    pub fn mode_hint(&self, namespace: &Name) -> String {
        let mut name = self.text();
        if self.namespace != *namespace {
            name = format!("{}/{name}", self.namespace);
        }
        format!("to request {self} in a mode, write {name}:shared or {name}:exclusive")
    }

    /// Returns the key of the lock with this limit's name, or vice versa.
    pub fn other_kind(&self) -> Self {
        let kind = match self.kind {
            LimitKind::Limit => LimitKind::Lock,
            LimitKind::Lock => LimitKind::Limit,
        };
        Self::new(kind, self.namespace.clone(), self.name.clone())
    }

    /// Returns the command-line notation without the namespace, such as `gpu` or `lock/deploy`. A
    /// lock's alias is omitted, because it may need quoting.
    pub fn short(&self) -> String {
        match self.kind {
            LimitKind::Limit => self.label(),
            LimitKind::Lock => format!("lock/{}", self.text()),
        }
    }

    /// Returns the name as users write it, with segments joined by `:`.
    pub fn text(&self) -> String {
        self.name.as_str().replace(SEGMENT_SEPARATOR, ":")
    }
}

impl fmt::Display for LimitKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = self.kind.word();
        let namespace = &self.namespace;
        match (self.kind, self.alias()) {
            (LimitKind::Lock, Some(name)) => {
                let start: String = name.chars().take(LOCK_NAME_DISPLAYED_MAX).collect();
                let start = if start == name { start } else { start + "…" };
                write!(formatter, "lock {start:?} in namespace {namespace}")
            }
            _ => write!(formatter, "{kind} {namespace}/{}", self.label()),
        }
    }
}

impl fmt::Debug for LimitKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{self}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn child_key_converts_back_to_its_parent() {
        let family = LimitKey::new(LimitKind::Limit, "ns".into(), "gpu".into());
        let child = family.child(&"worker-1".into());
        assert_eq!(child.name.as_str(), "gpu--worker-1");
        assert_eq!(child.text(), "gpu:worker-1");
        assert_eq!(child.parent(), Some((family, "worker-1".into())));
    }

    #[test]
    fn alias_changes_only_the_display() {
        let long = format!("lock \"{}…\" in namespace ns", "é".repeat(64));
        for (kind, alias, displayed) in [
            (LimitKind::Limit, "gpu:big_co", "limit ns/gpu:big_co"),
            (LimitKind::Lock, "a\"\n", r#"lock "a\"\n" in namespace ns"#),
            (LimitKind::Lock, &"é".repeat(65), &long),
        ] {
            let key = LimitKey::new(kind, "ns".into(), "hashed".into());
            let aliased = key.with_alias(alias);
            assert_eq!(aliased.to_string(), displayed);
            assert_eq!((&aliased, aliased.text()), (&key, key.text()));
            assert!(aliased.cmp(&key).is_eq());
        }
    }
}
