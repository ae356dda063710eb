//! Groups unhealthy holders by owner and problem, so that a description does not grow with their
//! number.

use std::collections::BTreeMap;

use super::{DESCRIBED_MAX, Unhealthy};
use crate::cli::output::format;
use crate::cli::query::model::diagnosis::Diagnosis;

/// The maximum number of groups that one explanation describes.
const EXPLAINED_MAX: usize = 2;

/// Holders of one limit that have the same owner, problem and remedy.
pub(crate) struct Group<'a> {
    /// The holder that the description names.
    pub(crate) first: &'a Unhealthy,
    pub(crate) others: Vec<&'a Unhealthy>,
}

impl Group<'_> {
    /// Returns the problem, and the remedy if there is one.
    pub(crate) fn diagnosis(&self) -> Diagnosis {
        let remedy = self.first.remedy().map(|remedy| remedy.advice);
        Diagnosis {
            facts: vec![self.first.summary(self.others.len())],
            ..remedy.unwrap_or_default()
        }
    }

    fn len(&self) -> usize {
        self.others.len().saturating_add(1)
    }
}

/// Groups holders, in the order of each group's first one.
pub(crate) fn groups(holders: &[Unhealthy]) -> Vec<Group<'_>> {
    let mut groups: Vec<Group<'_>> = Vec::new();
    let mut positions = BTreeMap::new();
    for holder in holders {
        // A command applies to only one holder.
        let command = holder.remedy().and_then(|remedy| remedy.command);
        let key = (
            &holder.limit,
            &holder.lease.namespace,
            &holder.problem.owner,
            &holder.problem.description,
            command.map(|command| command.to_string()),
        );
        let position = *positions.entry(key).or_insert(groups.len());
        match groups.get_mut(position) {
            Some(group) => group.others.push(holder),
            None => groups.push(Group {
                first: holder,
                others: Vec::new(),
            }),
        }
    }
    groups
}

/// Describes the first [`EXPLAINED_MAX`] groups, and counts the holders of the others.
pub(crate) fn diagnose(holders: &[Unhealthy]) -> Diagnosis {
    let groups = groups(holders);
    let mut diagnosis = Diagnosis::default();
    // The first group is the most urgent, so its link is retained.
    for group in groups.iter().take(EXPLAINED_MAX) {
        let mut next = group.diagnosis();
        next.link = diagnosis.link.take().or(next.link);
        diagnosis.merge(next);
    }
    diagnosis.facts.extend(omitted(&groups, EXPLAINED_MAX));
    diagnosis
}

/// Returns a message for each of the first [`DESCRIBED_MAX`] groups, and one that counts the holders
/// of the others.
pub(crate) fn messages(holders: &[Unhealthy]) -> Vec<String> {
    let groups = groups(holders);
    groups
        .iter()
        .take(DESCRIBED_MAX)
        .map(|group| group.diagnosis().to_string())
        .chain(omitted(&groups, DESCRIBED_MAX))
        .collect()
}

fn omitted(groups: &[Group<'_>], described: usize) -> Option<String> {
    let count: usize = groups.iter().skip(described).map(Group::len).sum();
    (count > 0).then(|| {
        let holders = format::counted(count, "more holder");
        format!("and {holders} with a problem")
    })
}
