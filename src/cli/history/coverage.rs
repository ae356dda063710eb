//! Derives from the lines' sequence numbers which periods the input covers completely.
//!
//! A leader numbers its lines consecutively, so nothing is missing between two neighbouring
//! numbers. Every other period is a gap, including the time between two leaders: a leader that
//! crashed may have lost its last lines, and the log of another leader may be missing.

use crate::ledger::Micros;

/// The longest time between a line and the leader's next sign of life. After a longer silence the
/// process was suspended, and another leader may have been elected.
const SILENCE_MAX: Micros = Micros(90_000_000);

/// A leadership term, as an index, and the number of a line in it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Position {
    pub(super) term: usize,
    pub(super) sequence: u64,
}

/// A numbered line.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Mark {
    pub(super) position: Position,
    pub(super) at: Micros,
    /// Whether the line needs no write, so that a deposed leader can log it too.
    pub(super) is_heartbeat: bool,
}

/// Consecutive lines of one term.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Run {
    first: Position,
    last: Position,
    pub(super) from: Micros,
    pub(super) until: Micros,
}

/// A period in which grants and releases may be missing.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Gap {
    pub(super) from: Micros,
    pub(super) until: Micros,
    /// The number of missing lines, if the gap is within one term.
    pub(super) missing_lines: Option<u64>,
}

/// The period of the input, and its gaps.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Coverage {
    pub(super) from: Micros,
    pub(super) until: Micros,
    /// In chronological order.
    pub(super) gaps: Vec<Gap>,
    /// Ordered by position.
    runs: Vec<Run>,
}

impl Coverage {
    /// Computes the coverage of an input whose lines span `from` to `until`.
    pub(super) fn new(mut marks: Vec<Mark>, from: Micros, until: Micros) -> Self {
        marks.sort_unstable();
        marks.dedup_by_key(|mark| mark.position);

        let mut runs: Vec<Run> = Vec::new();
        for mark in marks {
            match runs.last_mut() {
                Some(run) if run.is_continued_by(&mark) => {
                    run.last = mark.position;
                    run.until = run.until.max(mark.at);
                }
                _ => runs.push(Run {
                    first: mark.position,
                    last: mark.position,
                    from: mark.at,
                    until: mark.at,
                }),
            }
        }

        Self {
            from,
            until,
            gaps: gaps(&runs, from, until),
            runs,
        }
    }

    /// Iterates over the terms whose first lines are missing, with the number of those lines and the
    /// time of the next one.
    pub(super) fn truncated_terms(&self) -> impl Iterator<Item = (u64, Micros)> {
        let truncated = self
            .runs
            .chunk_by(|a, b| a.first.term == b.first.term)
            .filter_map(<[Run]>::first)
            .filter(|run| run.first.sequence > 1);
        truncated.map(|run| (run.first.sequence - 1, run.from))
    }

    /// Returns the run that contains a line of the input.
    pub(super) fn run_of(&self, position: Position) -> Option<&Run> {
        let index = self.runs.partition_point(|run| run.last < position);
        self.runs.get(index)
    }
}

impl Run {
    fn is_continued_by(&self, mark: &Mark) -> bool {
        let is_late = mark.is_heartbeat && mark.at.0.saturating_sub(self.until.0) > SILENCE_MAX.0;
        mark.position.term == self.last.term
            && mark.position.sequence - self.last.sequence == 1
            && !is_late
    }
}

fn gaps(runs: &[Run], from: Micros, until: Micros) -> Vec<Gap> {
    let mut gaps = Vec::new();
    let mut terms = Vec::new();
    for term in runs.chunk_by(|a, b| a.first.term == b.first.term) {
        for (before, after) in term.iter().zip(term.iter().skip(1)) {
            let missing = after.first.sequence - before.last.sequence - 1;
            gaps.push(Gap {
                from: before.until,
                until: after.from.max(before.until),
                missing_lines: Some(missing).filter(|count| *count > 0),
            });
        }
        terms.extend(
            term.first()
                .zip(term.last())
                .map(|(a, b)| (a.from, b.until)),
        );
    }

    terms.sort_unstable();
    let mut covered = from;
    for (start, end) in terms.into_iter().chain([(until, until)]) {
        if start > covered {
            gaps.push(Gap {
                from: covered,
                until: start,
                missing_lines: None,
            });
        }
        covered = covered.max(end);
    }

    gaps.sort_unstable();
    gaps
}
