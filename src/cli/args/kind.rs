//! Command-line names of the kinds that KEY can refer to: limits and locks.

use kube::api::ApiResource;

use crate::api::{ConcurrencyLimit, Lock, names};
use crate::ledger::LimitKind;

/// Both kinds, in display order.
pub(crate) const ALL: [LimitKind; 2] = [LimitKind::Limit, LimitKind::Lock];

/// Returns the short command-line name of a kind.
pub(crate) fn short(kind: LimitKind) -> &'static str {
    match kind {
        LimitKind::Limit => "climit",
        LimitKind::Lock => "lock",
    }
}

pub(crate) fn resource(kind: LimitKind) -> ApiResource {
    match kind {
        LimitKind::Limit => ApiResource::erase::<ConcurrencyLimit>(&()),
        LimitKind::Lock => ApiResource::erase::<Lock>(&()),
    }
}

/// Parses the name of a kind, in any spelling that kubectl accepts.
pub(crate) fn parse(input: &str) -> Option<LimitKind> {
    let kinds = [(LimitKind::Limit, "climit"), (LimitKind::Lock, "slock")];
    let matches =
        |kind, short_name| matches_kind(input, &resource(kind).kind, names::GROUP, short_name);
    kinds
        .into_iter()
        .find_map(|(kind, short_name)| matches(kind, short_name).then_some(kind))
}

/// Returns whether `input` is `limit` or `limits`. Users mean the kind, but these are ordinary names
/// of limits and namespaces.
pub(crate) fn is_informal(input: &str) -> bool {
    ["limit", "limits"].contains(&input)
}

/// Returns whether `input` refers to the kind with this name, API group and short name.
///
/// Like kubectl, ignores case and accepts the plural and a group suffix, as in `deployment.apps`
/// and `jobs.v1.batch`.
pub(crate) fn matches_kind(input: &str, name: &str, group: &str, short: &str) -> bool {
    let input = input.to_lowercase();
    let name = name.to_lowercase();
    let (input, rest) = input.split_once('.').unwrap_or((input.as_str(), group));
    let is_version = |text: &str| text.starts_with('v') && text.ends_with('.');
    let version = rest.strip_suffix(group);
    version.is_some_and(|version| version.is_empty() || is_version(version))
        && (input == short || input.strip_suffix('s').unwrap_or(input) == name)
}
