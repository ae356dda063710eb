//! Slot names: each holder has one distinct name per slot, and only names that are in service.

use std::collections::BTreeMap;
use std::time::Duration;

use super::holders::end_of;
use super::timeline::{RECALL_WITHIN, acquired_since};
use super::{Run, Violation};
use crate::outcome::Use;
use crate::workload::{Edit, Limit, Workload};

pub(super) fn check(run: Run<'_>) -> Result<(), Violation> {
    for (index, limit) in run.workload.limits.iter().enumerate() {
        if let Limit::Slots {
            slots,
            lock_delay,
            named: true,
        } = *limit
        {
            let uses = run.outcome.uses.iter().filter(|it| it.limit == index);
            check_limit(run.workload, slots, lock_delay, uses)?;
        }
    }
    Ok(())
}

fn check_limit<'a>(
    workload: &Workload,
    slots: u32,
    lock_delay: Duration,
    uses: impl Iterator<Item = &'a Use>,
) -> Result<(), Violation> {
    let mut in_use_until: BTreeMap<&str, Duration> = BTreeMap::new();
    for current in uses {
        if u32::try_from(current.names.len()) != Ok(current.amount) {
            return Err(Violation::NameCount(current.clone()));
        }
        for name in &current.names {
            let previous = in_use_until.insert(name, end_of(workload, current, lock_delay));
            if previous.is_some_and(|until| until > current.from) {
                return Err(Violation::SharedName(current.clone(), name.clone()));
            }
            if !name
                .parse()
                .is_ok_and(|name| is_available(workload, current, slots, name))
            {
                return Err(Violation::UnavailableName(current.clone(), name.clone()));
            }
        }
    }
    Ok(())
}

/// Returns whether a name was in service and not paused at some time that this use may rely on.
fn is_available(workload: &Workload, current: &Use, mut slots: u32, name: u32) -> bool {
    let since = acquired_since(workload, current);
    let changes = workload
        .changes
        .iter()
        .take_while(|it| it.at <= current.from);
    let mut is_paused = false;
    for change in changes.filter(|it| it.limit == current.limit) {
        if change.at + RECALL_WITHIN > since && name < slots && !is_paused {
            return true;
        }
        match change.edit {
            Edit::Resize(resized) => slots = resized,
            Edit::PauseName(paused) if paused == name => is_paused = true,
            Edit::ResumeName(resumed) if resumed == name => is_paused = false,
            _ => {}
        }
    }
    name < slots && !is_paused
}
