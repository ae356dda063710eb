//! The layout that all explanations share: the facts, then the options, then one link.

use std::fmt;

/// The parts of an explanation. Displays as one line, for JSON and for lists.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Diagnosis {
    /// Clauses about objects that were read.
    pub(crate) facts: Vec<String>,
    /// Alternatives, each an imperative with its cost.
    pub(crate) options: Vec<String>,
    /// The address of a section of the manual.
    pub(crate) link: Option<String>,
}

impl Diagnosis {
    /// Creates a diagnosis that has only one fact.
    pub(crate) fn of_fact(fact: impl Into<String>) -> Self {
        Self {
            facts: vec![fact.into()],
            ..Self::default()
        }
    }

    /// Appends the parts of `other` that are new. Its link replaces the previous one.
    pub(crate) fn merge(&mut self, other: Self) {
        append_new(&mut self.facts, other.facts);
        append_new(&mut self.options, other.options);
        if other.link.is_some() {
            self.link = other.link;
        }
    }

    /// Returns the facts as one line.
    pub(crate) fn summary(&self) -> String {
        self.facts.join("; ")
    }

    /// Returns the options and the link as one line, which is empty if there are none.
    pub(crate) fn remedy(&self) -> String {
        let options = (!self.options.is_empty()).then(|| self.options.join(", or "));
        let parts: Vec<String> = options.into_iter().chain(self.reference()).collect();
        parts.join("; ")
    }

    /// Returns a line for each part. `command` is a suggested fix, which precedes the link.
    pub(crate) fn lines(&self, command: Option<&str>) -> Vec<String> {
        let mut lines = self.facts.clone();
        if !self.options.is_empty() {
            lines.push("options:".to_owned());
        }
        lines.extend(self.options.iter().map(|option| format!("  - {option}")));
        lines.extend(command.map(|command| format!("suggested fix: {command}")));
        lines.extend(self.reference());
        lines
    }

    fn reference(&self) -> Option<String> {
        self.link.as_ref().map(|link| format!("see {link}"))
    }
}

impl fmt::Display for Diagnosis {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = match (self.options.is_empty(), &self.link) {
            (false, _) => ": ",
            (true, Some(_)) => "; ",
            (true, None) => "",
        };
        write!(formatter, "{}{separator}{}", self.summary(), self.remedy())
    }
}

fn append_new(parts: &mut Vec<String>, more: Vec<String>) {
    for part in more {
        if !parts.contains(&part) {
            parts.push(part);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merged_diagnosis_has_facts_then_distinct_options_then_one_link() {
        let part = |fact: &str, option: &str, link: &str| Diagnosis {
            options: vec!["wait".to_owned(), option.to_owned()],
            link: Some(link.to_owned()),
            ..Diagnosis::of_fact(fact)
        };
        let mut diagnosis = part("a is full", "raise a", "first");
        diagnosis.merge(part("b is stuck", "fix b", "second"));

        assert_eq!(
            diagnosis.lines(Some("true")).join("\n"),
            "a is full\nb is stuck\noptions:\n  - wait\n  - raise a\n  - fix b\n\
             suggested fix: true\nsee second"
        );
        assert_eq!(
            diagnosis.to_string(),
            "a is full; b is stuck: wait, or raise a, or fix b; see second"
        );
        assert_eq!(Diagnosis::of_fact("a is full").to_string(), "a is full");
    }
}
