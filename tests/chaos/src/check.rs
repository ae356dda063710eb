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

/// The most violations in a report.
const VIOLATIONS_TOLD: usize = 12;
/// The number of violations whose objects' stories are in a report.
const STORIES_TOLD: usize = 3;

/// Judges all segments, including the last one. Each belief comes with the number of its segment.
pub(crate) fn check_round(
    segments: &[&Segment],
    beliefs: &[(usize, HolderInterval)],
    assumptions: &Assumptions,
) -> Vec<String> {
    let mut findings = Vec::new();
    for (index, segment) in segments.iter().enumerate() {
        let mut violations = check(&segment.history, assumptions);
        let ours = beliefs.iter().filter(|(era, _)| *era == index);
        let ours: Vec<HolderInterval> = ours.map(|(_, belief)| belief.clone()).collect();
        violations.extend(check_holder_intervals(&segment.history, &ours, assumptions));
        if !violations.is_empty() {
            let told = told(&violations, &segment.history);
            findings.push(format!("segment {index} of the history: {told}"));
        }
    }
    findings.extend(tokens_go_on(segments));
    findings
}

/// Finds tokens that were issued after a restore, although higher ones had been issued before it.
fn tokens_go_on(segments: &[&Segment]) -> Vec<String> {
    let mut findings = Vec::new();
    let mut highest: BTreeMap<ObjectRef, i64> = BTreeMap::new();
    for segment in segments {
        let mut known = BTreeSet::new();
        let mut issued: BTreeMap<ObjectRef, i64> = BTreeMap::new();
        for version in segment.history.versions().iter().filter(|it| is_limit(it)) {
            let place = version.object_ref();
            let is_new = segment.branched_at.is_some_and(|at| version.revision > at);
            for token in tokens(version) {
                if !known.insert((place.clone(), token)) {
                    continue;
                }
                let floor = highest.get(&place).copied().unwrap_or_default();
                if is_new && token <= floor {
                    findings.push(format!(
                        "{place} issued token {token} at revision {} after a restore, but {floor} was issued before it",
                        version.revision
                    ));
                }
                let most = issued.entry(place.clone()).or_default();
                *most = token.max(*most);
            }
        }
        for (place, token) in issued {
            let most = highest.entry(place).or_default();
            *most = token.max(*most);
        }
    }
    findings
}

fn is_limit(version: &Version) -> bool {
    use sluice_checker::Kind;
    matches!(version.kind, Kind::Limit | Kind::Lock)
}

/// The tokens of the leases in a limit or lock. A token of 0 is left out: its holder was never told one.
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

/// A text with the violations and the stories of their objects.
pub(crate) fn told(violations: &[Violation], history: &History) -> String {
    let mut text = format!("{} violations\n", violations.len());
    for violation in violations.iter().take(VIOLATIONS_TOLD) {
        let _ = writeln!(text, "{violation}");
    }
    let mut about = BTreeSet::new();
    for violation in violations.iter().take(STORIES_TOLD) {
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
    fn a_token_from_before_a_restore_is_never_issued_again() {
        let before = segment(None, &[(3, 10), (5, 20)]);
        let after = segment(Some(4), &[(3, 10), (5, 30)]);
        assert_eq!(tokens_go_on(&[&before, &after]), Vec::<String>::new());
        let again = segment(Some(4), &[(3, 10), (6, 20)]);
        let findings = tokens_go_on(&[&before, &again]);
        assert_eq!(findings.len(), 1);
        assert!(
            findings[0].contains("token 20") && findings[0].contains("revision 6"),
            "{findings:?}"
        );
        // Tokens that are in the backup were not issued again.
        let same = segment(Some(4), &[(3, 10)]);
        assert_eq!(tokens_go_on(&[&before, &same]), Vec::<String>::new());
    }
}
