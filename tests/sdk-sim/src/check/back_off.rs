//! No call starts during a back-off: immediately in its process, and shortly afterwards in all others.

use super::timeline::RECALL_WITHIN;
use super::{Run, Violation};

pub(super) fn check(run: Run<'_>) -> Result<(), Violation> {
    let is_guest = |process: usize| run.workload.processes[process].is_guest;
    for back_off in &run.outcome.back_offs {
        let is_total = run.workload.settings(back_off.limit).quota.is_none();
        let later = run.outcome.uses[back_off.uses_before..].iter();
        let during = later.take_while(|it| it.from < back_off.until);
        for current in during.filter(|it| it.limit == back_off.limit) {
            let process = current.task.0;
            let is_own = process == back_off.process && !run.step_of(current.call).holds_rate;
            let is_suspended = is_total || is_guest(process) == is_guest(back_off.process);
            if is_own || is_suspended && current.from > back_off.from + RECALL_WITHIN {
                return Err(Violation::BackOff(Box::new(current.clone()), *back_off));
            }
        }
    }
    Ok(())
}
