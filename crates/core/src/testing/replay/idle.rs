//! Computes the cost of reservations from the start times of jobs, independently of the ledger.

use std::collections::BTreeSet;

use super::Workload;
use crate::{LimitKind, SlotCount};

/// Simultaneous events are applied in this order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    End,
    Arrival,
    Start,
}

/// Returns the percentage of slot-time, up to the last arrival, that was free although waiting jobs
/// would have fitted into it. Locks, rate limits and worker limits are not counted.
///
/// # Panics
/// If the start times exceed a limit.
pub fn idle_percent(workload: &Workload, starts: &[u64]) -> f64 {
    let jobs = &workload.jobs;
    let mut events = Vec::new();
    for (index, (job, start)) in jobs.iter().zip(starts).enumerate() {
        events.push((job.arrival, Event::Arrival, index));
        events.push((*start, Event::Start, index));
        events.push((start + job.duration, Event::End, index));
    }
    events.sort_unstable();
    let slots = |free: &[SlotCount]| -> SlotCount {
        let counted = workload.limits.iter().zip(free).filter(|((key, spec), _)| {
            key.kind == LimitKind::Limit && spec.decay.is_none() && spec.family.is_none()
        });
        counted.map(|(_, free)| free).sum()
    };
    let until = jobs.last().map_or(0, |job| job.arrival);
    let mut free = workload.capacities();
    let total = slots(&free) * until;
    let (mut waiting, mut time, mut idle) = (BTreeSet::<usize>::new(), 0, 0);
    for (at, event, index) in events {
        let elapsed = at.min(until) - time;
        time += elapsed;
        if elapsed > 0 {
            let mut unusable = free.clone();
            for job in waiting.iter().map(|index| &jobs[*index]) {
                if job.fits(&unusable) {
                    job.acquire(&mut unusable);
                }
            }
            idle += elapsed * (slots(&free) - slots(&unusable));
        }
        match event {
            Event::End => jobs[index].release(&mut free),
            Event::Arrival => drop(waiting.insert(index)),
            Event::Start => {
                assert!(jobs[index].fits(&free), "job {index} exceeds a limit");
                waiting.remove(&index);
                jobs[index].acquire(&mut free);
            }
        }
    }
    100.0 * idle as f64 / total.max(1) as f64
}
