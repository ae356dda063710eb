//! Describes the state that keeps workers without holders from being evicted.

use std::collections::BTreeMap;

use crate::data::{LimitKey, Name};

/// State that would be lost with a worker's limit.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum RetainedState {
    ManualSize,
    Quarantine,
    UsageReport,
    UnrefilledRate,
}

impl RetainedState {
    const fn describe(self) -> &'static str {
        match self {
            Self::ManualSize => "a manual size",
            Self::Quarantine => "a quarantine",
            Self::UsageReport => "a usage report",
            Self::UnrefilledRate => "a rate that has not refilled",
        }
    }
}

/// Returns a clause that names each state, or `None` if no worker has one. Only a request in the
/// family's namespace is shown the name of a worker.
pub(crate) fn retained_workers<'a>(
    workers: impl Iterator<Item = (&'a LimitKey, RetainedState)>,
    namespace: &Name,
) -> Option<String> {
    let mut examples = BTreeMap::new();
    for (worker, state) in workers {
        examples.entry(state).or_insert(worker);
    }
    let states = examples.into_iter().map(|(state, worker)| {
        if worker.namespace == *namespace {
            format!("{} (such as {})", state.describe(), worker.text())
        } else {
            state.describe().to_owned()
        }
    });
    let states = states.reduce(|all, state| format!("{all} or {state}"))?;
    Some(format!(
        "workers without holders stay active because of {states}"
    ))
}
