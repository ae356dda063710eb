//! Checks a round: runs the history checker on each segment with its holder logs, then checks
//! fencing tokens across segments.
//!
//! A segment is a complete history from the first revision, so a restore needs no special
//! assumptions: writes made after the backup are not part of the new segment. Only tokens must keep
//! increasing past those writes, because holders may still have them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use sluice_checker::{
    Assumptions, History, HolderInterval, ObjectRef, Version, Violation, check,
    check_holder_intervals,
};

use crate::store::Segment;

/// Maximum number of violations in a report.
const VIOLATIONS_MAX: usize = 12;
/// Number of violations whose object transcripts are included in a report.
const TRANSCRIPTS_MAX: usize = 3;

/// Checks all segments, including the last. Each holder interval is paired with the index of its segment.
pub(crate) fn check_round(
    segments: &[&Segment],
    intervals: &[(usize, HolderInterval)],
    assumptions: &Assumptions,
) -> Vec<String> {
    let mut findings = Vec::new();
    for (index, segment) in segments.iter().enumerate() {
        let mut violations = check(&segment.history, assumptions);
        let ours = intervals
            .iter()
            .filter(|(generation, _)| *generation == index);
        let ours: Vec<HolderInterval> = ours.map(|(_, interval)| interval.clone()).collect();
        violations.extend(check_holder_intervals(&segment.history, &ours, assumptions));
        if !violations.is_empty() {
            let description = describe(&violations, &segment.history);
            findings.push(format!("segment {index} of the history: {description}"));
        }
    }
    findings.extend(reissued_tokens(segments));
    findings
}

/// Finds tokens that were issued after a restore, although higher ones had been issued before it.
fn reissued_tokens(segments: &[&Segment]) -> Vec<String> {
    let mut findings = Vec::new();
    let mut highest: BTreeMap<ObjectRef, i64> = BTreeMap::new();
    for segment in segments {
        let mut known = BTreeSet::new();
        let mut issued: BTreeMap<ObjectRef, i64> = BTreeMap::new();
        for version in segment.history.versions().iter().filter(|it| is_limit(it)) {
            let object_ref = version.object_ref();
            let is_new = segment.branched_at.is_some_and(|at| version.revision > at);
            for token in tokens(version) {
                if !known.insert((object_ref.clone(), token)) {
                    continue;
                }
                let floor = highest.get(&object_ref).copied().unwrap_or_default();
                if is_new && token <= floor {
                    findings.push(format!(
                        "{object_ref} issued token {token} at revision {} after a restore, but {floor} was issued before it",
                        version.revision
                    ));
                }
                let most = issued.entry(object_ref.clone()).or_default();
                *most = token.max(*most);
            }
        }
        for (object_ref, token) in issued {
            let most = highest.entry(object_ref).or_default();
            *most = token.max(*most);
        }
    }
    findings
}

fn is_limit(version: &Version) -> bool {
    use sluice_checker::Kind;
    matches!(version.kind, Kind::Limit | Kind::Lock)
}

/// Returns the tokens of the leases in a limit or lock. Omits 0, which means that the holder never received a token.
fn tokens(version: &Version) -> Vec<i64> {
    let leases = version
        .object
        .as_ref()
        .and_then(|it| it.pointer("/status/leases")?.as_array());
    let tokens = leases
        .into_iter()
        .flatten()
        .filter_map(|lease| lease.get("token")?.as_i64());
    tokens.filter(|token| *token > 0).collect()
}

/// Formats the violations and the transcripts of their objects.
pub(crate) fn describe(violations: &[Violation], history: &History) -> String {
    let mut text = format!("{} violations\n", violations.len());
    for violation in violations.iter().take(VIOLATIONS_MAX) {
        let _ = writeln!(text, "{violation}");
    }
    let mut about = BTreeSet::new();
    for violation in violations.iter().take(TRANSCRIPTS_MAX) {
        about.insert(violation.object.name.as_str());
        // Finds the limits and locks in the message, which names them as "limit namespace/name".
        let words = violation.message.split([' ', ',', ':']);
        about.extend(
            words
                .filter_map(|word| word.split_once('/'))
                .map(|(_, name)| name),
        );
    }
    for name in about {
        let _ = writeln!(
            text,
            "--- what happened to {name}:\n{}",
            history.transcript(name)
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use sluice_checker::{Kind, Scope};

    use super::*;

    fn segment(branched_at: Option<i64>, tokens: &[(i64, i64)]) -> Segment {
        let gpu = ObjectRef::new(Kind::Limit, "ns", "gpu");
        let writes = tokens.iter().map(|(revision, token)| {
            let status = json!({"leases": [{"uid": "a", "token": token}]});
            (
                *revision,
                gpu.clone(),
                Some(json!({"metadata": {"uid": "g"}, "status": status})),
            )
        });
        Segment {
            history: History::from_writes(Scope::Everything, 99, writes),
            branched_at,
        }
    }

    #[test]
    fn token_reissued_after_restore_is_reported() {
        let before = segment(None, &[(3, 10), (5, 20)]);
        let after = segment(Some(4), &[(3, 10), (5, 30)]);
        assert_eq!(reissued_tokens(&[&before, &after]), Vec::<String>::new());
        let again = segment(Some(4), &[(3, 10), (6, 20)]);
        let findings = reissued_tokens(&[&before, &again]);
        assert_eq!(findings.len(), 1);
        assert!(
            findings[0].contains("token 20") && findings[0].contains("revision 6"),
            "{findings:?}"
        );
        // Tokens that are in the backup were not issued again.
        let same = segment(Some(4), &[(3, 10)]);
        assert_eq!(reissued_tokens(&[&before, &same]), Vec::<String>::new());
    }
}
