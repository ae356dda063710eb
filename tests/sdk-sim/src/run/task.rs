//! Executes the steps of one task, and records what it observes.

use std::pin::pin;
use std::sync::MutexGuard;
use std::time::Duration;

use futures::future::select;
use sluice_client::AcquireError;
use tokio::time::sleep;

use super::request::Grant;
use super::{Context, locked};
use crate::outcome::{BackOff, Call, Failure, Outcome, Use};
use crate::workload::{Limit, Step};

/// The delay before a request for a missing limit is retried.
const MISSING_RETRY_DELAY: Duration = Duration::from_millis(500);

impl Context {
    fn outcome(&self) -> MutexGuard<'_, Outcome> {
        locked(&self.outcome)
    }

    /// Runs the task or loop with this index.
    pub(super) async fn run_task(&self, index: usize) {
        let process = &self.workload.processes[self.process];
        let Some(task) = process.all_tasks().nth(index) else {
            return;
        };
        let (id, is_loop) = ((self.process, index), index >= process.tasks.len());
        let count = if is_loop {
            usize::MAX
        } else {
            task.steps.len()
        };
        self.cluster.sleep_until(task.start).await;
        for (number, step) in task.steps.iter().enumerate().cycle().take(count) {
            if self.stop_loops.is_cancelled() {
                return;
            }
            if let Err(error) = self.run_step(id, number, step).await {
                return self.outcome().errors.push(format!("task {id:?}: {error}"));
            }
            if !step.delay.is_zero() {
                sleep(step.delay).await;
            }
        }
    }

    async fn run_step(
        &self,
        task: (usize, usize),
        number: usize,
        step: &Step,
    ) -> Result<(), String> {
        let call = self.outcome().calls.len();
        self.outcome().calls.push(Call {
            task,
            step: number,
            from: self.cluster.elapsed(),
            granted: None,
            finished: None,
        });
        let grant = self
            .acquire(task, call, step)
            .await
            .map_err(|error| error.to_string())?;
        let (from, first) = (self.cluster.elapsed(), self.outcome().uses.len());
        self.outcome().calls[call].granted = Some(from);
        for &(limit, amount) in &step.demand {
            let names = match (self.workload.limits[limit], &grant) {
                (Limit::Slots { named: true, .. }, Grant::Slots(slots)) => {
                    slots.names(&self.key(step, limit))
                }
                _ => Ok(Vec::new()),
            };
            self.outcome().uses.push(Use {
                task,
                call,
                limit,
                amount: amount - refund(step, amount),
                names: names.map_err(|error| error.to_string())?,
                from,
                until: None,
            });
        }
        let until = (from + step.work).max(step.hangs_until);
        if until > from {
            select(
                pin!(self.cluster.sleep_until(until)),
                pin!(self.stop_loops.cancelled()),
            )
            .await;
        }
        let finished = Some(self.cluster.elapsed());
        self.outcome().calls[call].finished = finished;
        for (offset, &(limit, amount)) in step.demand.iter().enumerate() {
            self.outcome().uses[first + offset].until = finished;
            self.report(step, limit, amount);
        }
        self.release(step, grant).await
    }

    /// Repeats attempts until one succeeds, or fails in a way that the workload does not provoke.
    async fn acquire(
        &self,
        task: (usize, usize),
        call: usize,
        step: &Step,
    ) -> Result<Grant, AcquireError> {
        let mut give_up = step.give_up;
        loop {
            let from = self.cluster.elapsed();
            let error = match self.attempt(step, give_up).await {
                Ok(grant) => return Ok(grant),
                Err(error) => error,
            };
            let until = self.cluster.elapsed();
            let delay = match error {
                AcquireError::Missing { .. } => Some(MISSING_RETRY_DELAY),
                AcquireError::Timeout { .. } | AcquireError::Cancelled { .. }
                    if give_up.is_some() =>
                {
                    self.outcome().gave_up.push((task, until));
                    give_up = give_up.filter(|_| step.retry_after.is_some());
                    step.retry_after
                }
                _ => return Err(error),
            };
            if !matches!(error, AcquireError::Cancelled { .. }) {
                self.outcome().failures.push(Failure {
                    call,
                    from,
                    until,
                    error,
                });
            }
            if let Some(delay) = delay {
                sleep(delay).await;
            }
        }
    }

    /// Reports the provider's response to a call on a rate limit.
    fn report(&self, step: &Step, limit: usize, amount: u32) {
        if step.refund_percent.is_some() || step.debt > 0 {
            self.spent(
                step,
                limit,
                i64::from(step.debt) - i64::from(refund(step, amount)),
            );
        }
        let Some((calls, time)) = step.back_off else {
            return;
        };
        for _ in 0..calls {
            self.back_off(step, limit, time);
        }
        let (from, uses_before) = (self.cluster.elapsed(), self.outcome().uses.len());
        self.outcome().back_offs.push(BackOff {
            process: self.process,
            limit,
            uses_before,
            from,
            until: from + time,
        });
    }
}

fn refund(step: &Step, amount: u32) -> u32 {
    amount * step.refund_percent.unwrap_or(0) / 100
}
